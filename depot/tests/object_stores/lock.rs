//! Tests of Object Lock: an object stored with a retention can't be deleted, whatever the credentials allow.

use strongroom_core::error::Code;
use strongroom_core::id::{DomainId, PackId, SourceId};
use strongroom_depot::backend::object::{BucketLock, RetentionMode};
use strongroom_depot::backend::{
    Deletion, PackRetention as _, RepositoryReader as _, RepositoryWriter as _, StoredFile,
};
use strongroom_testkit::emulator::{Emulator, s3_credentials};

use crate::proxy::{Fault, Proxy, Rule, header};
use crate::services::open;
use crate::suite::{large, pack, put, put_large};

/// Moto requires an `Authorization` header, but does not verify it.
const AUTHORIZATION: &str = "Authorization: AWS4-HMAC-SHA256 Credential=id/20260101/us-east-1/s3/aws4_request, \
    SignedHeaders=host, Signature=0\r\n";

const DENIED: &str = "403 Forbidden\nContent-Type: application/xml\n\n<Error><Code>AccessDenied</Code></Error>";

/// Lists the object versions in the bucket, as path and version id.
pub(crate) fn versions(server: &Emulator) -> Vec<(String, String)> {
    let (status, answer) = server.ask("GET", "/locked?versions", "");
    assert_eq!(status, 200, "{answer}");
    let text = |part: &str, name: &str| {
        let (_, rest) = part.split_once(&format!("<{name}>")).unwrap();
        rest.split_once('<').unwrap().0.to_owned()
    };
    let parts = answer.split("<Version>").skip(1);
    parts.map(|part| (text(part, "Key"), text(part, "VersionId"))).collect()
}

#[test]
fn an_object_put_with_a_retention_cannot_be_deleted() {
    let Some(moto) = Emulator::moto("object_stores::lock::what_was_put_with_a_retention", &[]) else { return };
    moto.make_bucket("locked", "x-amz-bucket-object-lock-enabled: true\r\n");
    let proxy = Proxy::before(moto.address);
    let (_folder, credentials) = s3_credentials();
    let url = format!(
        "s3://locked/p?endpoint=http://{}&credentials_file={credentials}&lock=compliance&lock_days=30",
        proxy.address
    );
    let backend = open(&url);
    backend.put_format(b"format").unwrap();
    put(&backend, pack(1), b"small").unwrap();
    put_large(&backend, pack(2), &large(1)).unwrap();
    backend.put_manifest(SourceId([1; 16]), 1, b"manifest").unwrap();
    backend.put_keyring(DomainId([1; 16]), b"keyring").unwrap();
    assert!(matches!(backend.facts().unwrap().lock, BucketLock::On { default: None }));
    assert_eq!(
        backend.retention().map(|retention| (retention.mode, retention.days)),
        Some((RetentionMode::Compliance, 30))
    );

    let found = versions(&moto);
    assert_eq!(found.len(), 5);
    // Skip the pack that was uploaded in parts, because moto ignores the retention of a multipart upload. The checks
    // below show that the retention is requested in signed headers.
    let in_parts = format!("{}.pack", pack(2));
    for (key, version) in found.iter().filter(|(key, _)| !key.ends_with(&in_parts)) {
        let (status, answer) = moto.ask("DELETE", &format!("/locked/{key}?versionId={version}"), "");
        assert_eq!(status, 403, "{key}: {answer}");
    }
    assert_eq!(versions(&moto), found);

    // S3 refuses `x-amz-*` headers that the signature does not cover; moto does not check this.
    let heads = proxy.heads();
    let stamped: Vec<_> = heads.iter().filter(|head| header(head, "x-amz-object-lock-mode").is_some()).collect();
    assert!(stamped.len() >= 4, "{heads:#?}");
    let is_begun = |head: &&&String| head.starts_with("POST ") && head.contains("uploads");
    assert_eq!(stamped.iter().filter(is_begun).count(), 1, "the upload in parts has a retention from its beginning");
    for head in stamped {
        let signed = header(head, "authorization").unwrap();
        assert!(signed.contains("x-amz-object-lock-mode;x-amz-object-lock-retain-until-date"), "{head}");
        assert!(header(head, "x-amz-sdk-checksum-algorithm").is_some() || head.starts_with("POST "), "{head}");
    }
}

#[test]
fn packs_that_a_later_snapshot_needs_are_retained_as_long_as_the_snapshot() {
    let Some(moto) = Emulator::moto("object_stores::lock::what_a_later_snapshot_needs", &[]) else { return };
    moto.make_bucket("locked", "x-amz-bucket-object-lock-enabled: true\r\n");
    let proxy = Proxy::before(moto.address);
    let (_folder, credentials) = s3_credentials();
    // A longer retention simulates the time that passes between two snapshots.
    let locking = |days: u32| {
        open(&format!(
            "s3://locked/p?endpoint=http://{}&credentials_file={credentials}&lock=compliance&lock_days={days}",
            proxy.address
        ))
    };
    let ends = |pack: PackId| {
        let (first, id) = (pack.to_string(), pack.to_string());
        let (status, answer) = moto.ask("GET", &format!("/locked/p/packs/{}/{id}.pack", &first[..2]), AUTHORIZATION);
        assert_eq!(status, 200, "{answer}");
        header(&answer, "x-amz-object-lock-retain-until-date").unwrap().to_owned()
    };
    let packs = [pack(1), pack(2), pack(3)];
    for pack in packs {
        put(&locking(30), pack, b"records").unwrap();
    }
    let before = packs.map(ends);
    proxy.set(&[]);
    locking(60).extend_retention(&packs[..2]).unwrap();
    let after = packs.map(ends);
    assert!(after[0] > before[0] && after[1] > before[1], "{before:?} {after:?}");
    assert_eq!(after[2], before[2], "an unneeded pack's lock is not extended");
    assert_eq!(locking(30).read_pack(packs[0], 0, 7).unwrap(), b"records");

    // S3 requires a checksum of the body, and a signature over every `x-amz-*` header; moto does not check this.
    let heads = proxy.heads();
    let asked: Vec<_> =
        heads.iter().filter(|head| head.starts_with("PUT ") && head.contains(".pack?retention")).collect();
    assert_eq!(asked.len(), 2, "{heads:#?}");
    for head in asked {
        let signed = header(head, "authorization").unwrap();
        assert!(signed.contains("x-amz-checksum-sha256") && signed.contains("x-amz-sdk-checksum-algorithm"), "{head}");
    }

    // If the store refuses because the new retention would be shorter than the current one, the extension counts as
    // successful. Any other refusal means that the depot lacks permission to change retentions.
    let denied = Rule { method: "PUT", path: "retention", times: usize::MAX, fault: Fault::Answer(DENIED) };
    proxy.set(&[denied]);
    locking(30).extend_retention(&packs[..2]).unwrap();
    let error = locking(60).extend_retention(&packs).unwrap_err();
    assert_eq!(error.code(), Code::DepotRefused);
    assert_eq!(packs.map(ends), after);
    // MinIO refuses to change a retention with this response instead.
    let invalid = "400 Bad Request\nContent-Type: application/xml\n\n<Error><Code>InvalidRequest</Code></Error>";
    proxy.set(&[Rule { fault: Fault::Answer(invalid), ..denied }]);
    locking(30).extend_retention(&packs[..2]).unwrap();
    locking(60).extend_retention(&packs).unwrap_err();
    proxy.set(&[]);
    assert!(locking(60).extend_retention(&[pack(9)]).is_err(), "a missing pack can't be locked");
}

#[test]
fn keyrings_are_extended_and_a_store_that_ignores_retentions_overwrites_nothing() {
    let Some(moto) = Emulator::moto("object_stores::lock::keyrings_are_extended", &[]) else { return };
    moto.make_bucket("locked", "x-amz-bucket-object-lock-enabled: true\r\n");
    let proxy = Proxy::before(moto.address);
    let (_folder, credentials) = s3_credentials();
    let url = format!("s3://locked/p?endpoint=http://{}&credentials_file={credentials}", proxy.address);
    let domain = DomainId([1; 16]);
    open(&url).put_keyring(domain, b"keyring").unwrap();
    let backend = open(&format!("{url}&lock=compliance&lock_days=30"));
    put(&backend, pack(1), b"records").unwrap();

    let fault = Fault::Answer("200 OK\nETag: \"1\"\n\n");
    proxy.set(&[Rule { method: "PUT", path: "retention", times: usize::MAX, fault }]);
    assert_eq!(backend.extend_retention(&[pack(1)]).unwrap_err().code(), Code::DepotRefused);
    let heads = proxy.heads();
    let asked: Vec<_> = heads.iter().filter(|head| head.contains("?retention")).collect();
    assert!(!asked.is_empty() && asked.iter().all(|head| head.contains("/retention-probe?")), "{asked:#?}");

    proxy.set(&[]);
    backend.extend_retention(&[]).unwrap();
    let (_, answer) = moto.ask("GET", &format!("/locked/p/keys/{domain}.keyring"), AUTHORIZATION);
    assert_eq!(header(&answer, "x-amz-object-lock-mode"), Some("COMPLIANCE"), "{answer}");
}

#[test]
fn a_deletion_names_a_legal_hold_and_survives_transient_faults() {
    let Some(moto) = Emulator::moto("object_stores::lock::a_deletion_names_a_legal_hold", &[]) else { return };
    moto.make_bucket("locked", "x-amz-bucket-object-lock-enabled: true\r\n");
    let (proxy, (_folder, credentials)) = (Proxy::before(moto.address), s3_credentials());
    let backend = open(&format!("s3://locked/p?endpoint=http://{}&credentials_file={credentials}", proxy.address));
    put(&backend, pack(1), b"records").unwrap();
    let once = |method, fault| Rule { method, path: ".pack", times: 1, fault };

    proxy.set(&[once("HEAD", Fault::Answer("200 OK\nx-amz-object-lock-legal-hold: ON\n\n"))]);
    let error = backend.delete(StoredFile::Pack(pack(1))).unwrap_err();
    assert!(error.code() == Code::DepotRefused && error.to_string().starts_with("a legal hold in locked"), "{error}");

    proxy.set(&[
        once("HEAD", Fault::Answer("429 Too Many Requests")),
        once("DELETE", Fault::Answer("503 Service Unavailable")),
        once("DELETE", Fault::LoseAnswer),
    ]);
    assert_eq!(backend.delete(StoredFile::Pack(pack(1))).unwrap(), Deletion::Done);
    assert_eq!((proxy.set(&[]), versions(&moto).len()), (3, 0));
}

#[test]
fn a_change_of_the_mode_keeps_the_stricter_mode_and_the_later_end() {
    let Some(moto) = Emulator::moto("object_stores::lock::a_change_of_the_mode", &[]) else { return };
    moto.make_bucket("locked", "x-amz-bucket-object-lock-enabled: true\r\n");
    let (proxy, (_folder, credentials)) = (Proxy::before(moto.address), s3_credentials());
    let url = format!("s3://locked/p?endpoint=http://{}&credentials_file={credentials}", proxy.address);
    let [strict, long] =
        ["compliance&lock_days=1", "governance&lock_days=90"].map(|it| open(&format!("{url}&lock={it}")));
    let lock_of = |number: u8| {
        let (_, answer) = moto.ask("GET", &format!("/locked/p/packs/0{number}/{}.pack", pack(number)), AUTHORIZATION);
        ["mode", "retain-until-date"].map(|it| header(&answer, &format!("x-amz-object-lock-{it}")).unwrap().to_owned())
    };
    put(&long, pack(3), b"records").unwrap();
    for (number, before, after) in [(1, &strict, &long), (2, &long, &strict)] {
        put(before, pack(number), b"records").unwrap();
        proxy.set(&[Rule { method: "PUT", path: ".pack?retention", times: 1, fault: Fault::Answer(DENIED) }]);
        after.extend_retention(&[pack(number)]).unwrap();
        let [mode, ends] = lock_of(number);
        assert!(mode == "COMPLIANCE" && ends >= lock_of(3)[1], "{mode} {ends}");
    }
}
