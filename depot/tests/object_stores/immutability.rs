//! Tests of locks on Azure and Google Cloud Storage, against mock servers.

use std::sync::Arc;

use strongroom_core::error::Code;
use strongroom_core::id::{DomainId, SourceId};
use strongroom_core::time::WallTime;
use strongroom_depot::backend::object::{ObjectBackend, ObjectLocation, StoreCheckError};
use strongroom_depot::backend::{
    Deletion, PackRetention as _, Repair as _, RepositoryReader as _, RepositoryWriter as _, StoredFile,
};
use strongroom_platform::clock::{Clock as _, SimClock, SystemClock};
use strongroom_testkit::emulator::{AZURE_ACCOUNT, Emulator, LockingBucket, azure_credentials};

use crate::proxy::{Proxy, header};
use crate::services::open;
use crate::suite::{self, large, pack, put, put_large};

const SOURCE: SourceId = SourceId([1; 16]);
const DAY_US: i64 = 86_400_000_000;

/// Sets the bucket's clock to `day` days from today, and opens the bucket with 30-day locks.
fn on_day(bucket: &LockingBucket, day: i64, mode: &str) -> ObjectBackend {
    bucket.control(&format!(r#"{{"clock_ahead": {}}}"#, day * 86_400));
    let location = ObjectLocation::parse(&format!("{}&lock={mode}&lock_days=30", bucket.url)).unwrap();
    let clock = SimClock::starting_at(WallTime(SystemClock.wall().0 + day * DAY_US));
    ObjectBackend::open(&location, Arc::new(clock)).unwrap()
}

/// Returns the number of days from today until the expiry of the lock that prevented a deletion.
fn last_day(deletion: Deletion) -> Option<i64> {
    let Deletion::Locked(until) = deletion else { return None };
    Some((until.0 - SystemClock.wall().0 + DAY_US / 2) / DAY_US)
}

fn count(bucket: &LockingBucket, name: &str) -> u64 {
    serde_json::from_str::<serde_json::Value>(&bucket.control("{}")).unwrap().get(name).unwrap().as_u64().unwrap()
}

#[test]
fn google_conforms() {
    let [_, google] = LockingBucket::both();
    suite::conforms(&open(&google.url));
}

#[test]
fn objects_are_locked_extended_and_then_deleted_with_all_versions() {
    for bucket in LockingBucket::both() {
        let backend = on_day(&bucket, 0, "compliance");
        put(&backend, pack(1), b"small").unwrap();
        put_large(&backend, pack(2), &large(1)).unwrap();
        backend.put_manifest(SOURCE, 1, b"corrupt").unwrap();
        backend.renew_locks(&[StoredFile::Manifest(SOURCE, 1)], 60).unwrap();
        backend.repair_manifest(SOURCE, 1, b"repaired").unwrap();
        backend.put_format(b"format").unwrap();
        backend.put_keyring(DomainId([1; 16]), b"first").unwrap();
        backend.put_keyring(DomainId([1; 16]), b"second").unwrap();
        assert_eq!(count(&bucket, "compliance"), 7);

        let files = [StoredFile::Pack(pack(1)), StoredFile::Pack(pack(2)), StoredFile::Manifest(SOURCE, 1)];
        let delete_on = |day| files.map(|file| last_day(on_day(&bucket, day, "compliance").delete(file).unwrap()));
        assert_eq!(delete_on(1), [Some(30); 3]);
        on_day(&bucket, 20, "compliance").extend_retention(&[pack(1)]).unwrap();
        assert_eq!(delete_on(31), [Some(50), None, Some(60)]);
        assert_eq!(backend.read_manifest(SOURCE, 1).unwrap(), b"repaired");
        bucket.control(r#"{"throttle": 1, "disconnect": 1}"#);
        assert_eq!(delete_on(61), [None; 3]);
        assert_eq!(count(&bucket, "versions"), 3, "the format and both keyrings");
        assert_eq!(backend.extend_retention(&[pack(1)]).unwrap_err().code(), Code::NotFound);
    }
}

#[test]
fn a_lock_is_never_shortened_or_weakened() {
    for bucket in LockingBucket::both() {
        let file = StoredFile::Pack(pack(1));
        put(&open(&bucket.url), pack(1), b"from before the locks").unwrap();
        on_day(&bucket, 0, "governance").renew_locks(&[file], 90).unwrap();
        for (day, mode, end, strict) in [(1, "governance", 90, 0), (2, "compliance", 90, 1), (70, "governance", 100, 1)]
        {
            let backend = on_day(&bucket, day, mode);
            backend.extend_retention(&[pack(1)]).unwrap();
            assert_eq!((last_day(backend.delete(file).unwrap()), count(&bucket, "compliance")), (Some(end), strict));
        }
    }
}

#[test]
fn an_erasure_waits_for_a_locked_old_version_and_names_a_hold() {
    for bucket in LockingBucket::both() {
        let backend = on_day(&bucket, 0, "compliance");
        backend.put_manifest(SOURCE, 1, b"old").unwrap();
        backend.repair_manifest(SOURCE, 1, b"new").unwrap();
        backend.put_erasures(SOURCE, b"list").unwrap();
        assert_eq!(last_day(backend.erase_hidden(SOURCE, false).unwrap()), Some(30));
        assert!(backend.read_erasures(SOURCE).unwrap().is_some());

        let backend = on_day(&bucket, 31, "compliance");
        bucket.control(r#"{"hold": true}"#);
        for refused in [backend.erase_hidden(SOURCE, false), backend.delete(StoredFile::Manifest(SOURCE, 1))] {
            assert!(refused.unwrap_err().to_string().starts_with("a legal hold in depot"));
        }
        bucket.control(r#"{"hold": false}"#);
        assert_eq!(backend.erase_hidden(SOURCE, false).unwrap(), Deletion::Done);
        assert_eq!(count(&bucket, "versions"), 1);
    }
}

#[test]
fn a_bucket_that_cannot_lock_is_refused_before_any_write() {
    let [azure, google] = LockingBucket::both();
    for (bucket, option) in [(&azure, "no_locks"), (&google, "no_locks"), (&google, "no_versioning")] {
        let backend = on_day(bucket, 0, "compliance");
        bucket.control(&format!(r#"{{"{option}": true}}"#));
        assert!(matches!(backend.check(), Err(StoreCheckError::NoObjectLock { .. })));
        bucket.control(&format!(r#"{{"{option}": false, "hide_settings": true}}"#));
        assert!(matches!(backend.check(), Err(StoreCheckError::ObjectLockUnknown { .. })));
        bucket.control(r#"{"hide_settings": false}"#);
        backend.check_lock().unwrap();
        assert_eq!(count(bucket, "versions"), 0);
    }
}

#[test]
fn slow_azurite_accepts_the_signature_of_a_locked_upload() {
    let Some(server) = Emulator::azure("object_stores::immutability::azurite") else { return };
    server.make_azure_container("depot");
    let (proxy, (_directory, credentials)) = (Proxy::before(server.address), azure_credentials());
    let backend = open(&format!(
        "az://depot/a?account={AZURE_ACCOUNT}&endpoint=http://{}/{AZURE_ACCOUNT}&credentials_file={credentials}\
         &lock=compliance&lock_days=1",
        proxy.address
    ));
    assert!(matches!(backend.check(), Err(StoreCheckError::NoObjectLock { .. })));
    put(&backend, pack(1), b"small").unwrap();
    put_large(&backend, pack(2), &large(1)).unwrap();
    assert_eq!(proxy.heads().iter().filter(|it| header(it, "x-ms-immutability-policy-mode").is_some()).count(), 2);
    assert_eq!(backend.delete(StoredFile::Pack(pack(1))).unwrap(), Deletion::Done);
}
