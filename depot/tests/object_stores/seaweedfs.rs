//! S3 tests against `SeaweedFS`, which verifies what moto does not: signatures, and retentions of multipart uploads.

use strongroom_core::error::Code;
use strongroom_core::id::{DomainId, SourceId};
use strongroom_depot::backend::{PackRetention as _, RepositoryReader as _, RepositoryWriter as _};
use strongroom_testkit::emulator::{Emulator, s3_credentials};

use crate::lock::versions;
use crate::proxy::header;
use crate::services::open;
use crate::suite::{self, large, pack, put, put_large};

#[test]
fn slow_seaweedfs_conforms_and_refuses_a_wrong_secret() {
    let Some(server) = Emulator::seaweedfs("object_stores::seaweedfs::seaweedfs_conforms") else { return };
    server.make_bucket("depot", "");
    let (_directory, credentials) = s3_credentials();
    let url = format!("s3://depot/a/b?endpoint=http://{}&credentials_file={credentials}", server.address);
    let backend = open(&url);
    suite::conforms(&backend);
    assert!(backend.facts().unwrap().conditional_puts);

    std::fs::write(&credentials, "AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=wrong\n").unwrap();
    assert_eq!(open(&url).list_packs().unwrap_err().code(), Code::DepotRefused);
}

#[test]
fn slow_seaweedfs_locks_every_object_and_retentions_only_grow() {
    let Some(server) = Emulator::seaweedfs("object_stores::seaweedfs::seaweedfs_locks_every_object") else { return };
    server.make_bucket("locked", "x-amz-bucket-object-lock-enabled: true\r\n");
    let (_directory, credentials) = s3_credentials();
    let url = format!("s3://locked/p?endpoint=http://{}&credentials_file={credentials}", server.address);
    let locking = |days: u32| open(&format!("{url}&lock=compliance&lock_days={days}"));
    let backend = locking(30);
    backend.put_format(b"format").unwrap();
    put(&backend, pack(1), b"small").unwrap();
    put_large(&backend, pack(2), &large(1)).unwrap();
    backend.put_manifest(SourceId([1; 16]), 1, b"manifest").unwrap();
    backend.put_keyring(DomainId([1; 16]), b"keyring").unwrap();

    let stored = versions(&server);
    assert_eq!(stored.len(), 5, "{stored:?}");
    for (key, version) in &stored {
        let (status, answer) = server.ask("DELETE", &format!("/locked/{key}?versionId={version}"), "");
        assert!(status == 403 && answer.contains("AccessDenied"), "{key}: {answer}");
    }

    let extended: Vec<_> = stored.iter().filter(|(key, _)| key.contains(".pack") || key.contains(".keyring")).collect();
    let retentions = || -> Vec<String> {
        let answers = extended.iter().map(|(key, _)| server.ask("HEAD", &format!("/locked/{key}"), "").1);
        answers.map(|answer| header(&answer, "x-amz-object-lock-retain-until-date").unwrap().to_owned()).collect()
    };
    let before = retentions();
    locking(60).extend_retention(&[pack(1), pack(2)]).unwrap();
    let after = retentions();
    assert!(
        after.len() == 3 && before.iter().zip(&after).all(|(before, after)| before < after),
        "{before:?} {after:?}"
    );

    locking(10).extend_retention(&[pack(1), pack(2)]).unwrap();
    assert_eq!(retentions(), after);
    assert_eq!(versions(&server), stored, "extending a retention stores no new version");
}
