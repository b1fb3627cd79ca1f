//! Tests that an erasure does not count as done while Azure or Google Cloud Storage keeps a soft-deleted copy. No
//! emulator supports soft delete, so the proxy fakes the responses of Azure's `List Blobs` and Google's `objects.list`.

use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_core::time::WallTime;
use strongroom_depot::backend::{Deletion, PackRetention as _, RepositoryWriter as _};
use strongroom_testkit::emulator::{AZURE_ACCOUNT, Emulator, azure_credentials};

use crate::proxy::{Fault, Proxy, Rule};
use crate::services::open;

const SOURCE: SourceId = SourceId([1; 16]);
const PACKS: &str = "prefix=a%2Fpacks%2F";

const fn once(method: &'static str, path: &'static str, answer: &'static str) -> Rule {
    Rule { method, path, times: 1, fault: Fault::Answer(answer) }
}

fn azure_page(blob: &str, next: &str) -> Rule {
    let blobs = format!("<Blobs><Blob><Name>a/packs/00/0.pack</Name>{blob}</Blob></Blobs>");
    let page =
        format!("200 OK\n\n\u{feff}<EnumerationResults>{blobs}<NextMarker>{next}</NextMarker></EnumerationResults>");
    once("GET", PACKS, page.leak())
}

fn azure_deleted(day: &str) -> Rule {
    let times =
        format!("<DeletedTime>{day} 00:00:00 GMT</DeletedTime><RemainingRetentionDays>6</RemainingRetentionDays>");
    azure_page(&format!("<Deleted>true</Deleted><Properties>{times}</Properties>"), "")
}

#[test]
fn azure_versions_are_deleted_and_soft_deleted_blobs_are_awaited() {
    let Some(server) = Emulator::azure("object_stores::soft_delete::azure") else { return };
    server.make_azure_container("depot");
    let (proxy, (_directory, credentials)) = (Proxy::before(server.address), azure_credentials());
    let backend = open(&format!(
        "az://depot/a?account={AZURE_ACCOUNT}&endpoint=http://{}/{AZURE_ACCOUNT}&credentials_file={credentials}",
        proxy.address
    ));
    let is_done = |is_shared, rules: &[Rule]| {
        proxy.set(rules);
        let deletion = backend.erase_hidden(SOURCE, is_shared).unwrap();
        assert_eq!(proxy.set(&[]), rules.len());
        deletion == Deletion::Done
    };
    // Without faked responses, the request reaches Azurite, which checks its signature and lists a blob that is not
    // deleted.
    backend.put_manifest(SOURCE, 1, b"live").unwrap();
    assert!(is_done(false, &[]));

    let (earlier, later) = (azure_deleted("Wed, 01 Jan 2020"), azure_deleted("Fri, 01 Jan 2100"));
    let current = azure_page("<VersionId>v2</VersionId><IsCurrentVersion>true</IsCurrentVersion>", "next");
    assert!(!is_done(false, &[current, Rule { path: "marker=next", ..earlier }]));
    let version = azure_page("<VersionId>v1</VersionId>", "");
    let delete = once("DELETE", "/depot/a/packs/00/0.pack?versionid=v1", "202 Accepted");
    assert!(is_done(false, &[version, delete]));
    assert!(!is_done(false, &[version, delete, earlier]));

    // In a shared repository, other sources' object versions are kept, and blobs that are soft-deleted after the
    // erasure don't delay its completion.
    assert!(is_done(true, &[version]));
    assert!(!is_done(true, &[earlier]));
    assert!(is_done(true, &[later]));

    proxy.set(&[version, once("DELETE", "versionid", "409 Conflict")]);
    assert_eq!(backend.erase_hidden(SOURCE, false).unwrap_err().code(), Code::DepotRefused);
}

#[test]
fn google_versions_are_deleted_and_soft_deleted_objects_are_awaited() {
    let (unused, directory) = (std::net::TcpListener::bind("127.0.0.1:0").unwrap(), tempfile::tempdir().unwrap());
    let (proxy, file) = (Proxy::before(unused.local_addr().unwrap()), directory.path().join("credentials"));
    let account = r#"{"private_key": "", "private_key_id": "", "client_email": "", "disable_oauth": true}"#;
    std::fs::write(&file, format!("GOOGLE_SERVICE_ACCOUNT_KEY={account}\nGOOGLE_BEARER_TOKEN=dummy\n")).unwrap();
    let backend = open(&format!("gs://depot/a?endpoint=http://{}&credentials_file={}", proxy.address, file.display()));
    let erase = |rules: &[Rule]| {
        proxy.set(&[rules, &[Rule { times: usize::MAX, ..once("", "", "200 OK\n\n{}") }]].concat());
        backend.erase_hidden(SOURCE, false)
    };
    let page = |path, fields: &str| {
        let object = format!(r#"{{"name": "a/packs/00/0.pack", "generation": "7", "size": "9", {fields}}}"#);
        once("GET", path, format!("200 OK\n\n{{\"items\": [{object}]}}").leak())
    };
    let version = page("versions=true&prefix=a%2Fpacks", r#""timeDeleted": "2030-01-01T00:00:00Z""#);
    assert_eq!(erase(&[version]).unwrap(), Deletion::Done);
    let delete = "DELETE /storage/v1/b/depot/o/a%2Fpacks%2F00%2F0.pack?generation=7 ";
    assert!(proxy.heads().iter().any(|it| it.starts_with(delete) && it.contains("Bearer dummy")));

    let first = once("GET", "softDeleted=true&prefix=a%2Fpacks", "200 OK\n\n{\"nextPageToken\": \"next\"}");
    let second = page("softDeleted=true&pageToken=next", r#""hardDeleteTime": "2030-01-08T00:00:00.000Z""#);
    assert_eq!(erase(&[first, second]).unwrap(), Deletion::Locked(WallTime::parse("2030-01-08T00:00:00Z").unwrap()));

    let disabled = "400 Bad Request\n\nSoft delete policy is required to list soft-deleted versions";
    assert_eq!(erase(&[once("GET", "softDeleted", disabled)]).unwrap(), Deletion::Done);
    assert_eq!(erase(&[once("GET", "softDeleted", "403 Forbidden")]).unwrap_err().code(), Code::DepotRefused);
}
