//! A new host continues from the store and the key of a lost one.

use std::path::Path;

use strongroom_testkit::copy_dir::copy_dir;
use strongroom_testkit::emulator::{Emulator, s3_credentials};

use super::stores::wait_for_copies;
use crate::harness::{Place, Ran, contents};
use crate::mysql::assert_prints;
use crate::up::{Running, wait_for};

fn take_over(new: &Place, store: &str, key: &Path) -> Ran {
    new.run(&["init", "--depot", store, "--key", key.to_str().unwrap()])
}

/// A room with two snapshots, a hold, an erasure and a retention of its own.
fn with_history(options: &[&str]) -> Place {
    let place = Place::empty();
    place.run(&[&["init"], options].concat()).done();
    place.source(
        "cmdb",
        "CREATE TABLE ci (id INTEGER PRIMARY KEY, name TEXT, note TEXT);
                          INSERT INTO ci VALUES (1, 'edge-1', 'kept'), (2, 'edge-2', 'private'), (3, 'edge-3', '')",
    );
    place.run(&["backup", "cmdb"]).done();
    place.change("cmdb.db", "DELETE FROM ci WHERE id = 1");
    place.run(&["backup", "cmdb"]).done();
    place.run(&["hold", "add", "cmdb@latest~1", "--reason", "case 4711"]).done();
    place.run(&["erasure", "add", "cmdb", "ci:2", "--column", "note", "--reason", "asked"]).done();
    place.run(&["source", "set", "cmdb", "--keep", "yearly=7,daily=9"]).done();
    place
}

fn assert_continues(new: &Place) {
    assert_prints(&new.run(&["hold", "ls"]).done(), &["case 4711"]);
    assert_prints(&new.run(&["config", "show"]).done(), &["yearly=7"]);
    assert_prints(&new.run(&["search", "cmdb", "edge-1"]).done(), &["ci:1", "To restore"]);
    assert!(!new.run(&["find", "cmdb", "ci:2"]).done().out.contains("private"));
    new.change("new.db", "CREATE TABLE ci (id INTEGER PRIMARY KEY, name TEXT, note TEXT)");
    new.run(&["source", "set", "cmdb", "--url", &new.url("new.db")]).done();
    new.run(&["restore", "cmdb@latest~1", "--record", "ci:1", "--to", "cmdb"]).done();
    assert_eq!(new.json(&["backup", "cmdb"])["sequence"], 3);
    new.run(&["verify", "--read-data"]).done();
    new.run(&["audit", "export", "--output", "audit.log"]).done();
    assert!(std::fs::read_to_string(new.path("audit.log")).unwrap().contains("hold.add"));
}

#[test]
fn a_bucket_is_taken_over_and_the_old_host_leaves_it_alone() {
    let Some(moto) = Emulator::moto("a_bucket_is_taken_over", &[]) else { return };
    moto.make_bucket("depot", "");
    let (_directory, credentials) = s3_credentials();
    let url = format!("s3://depot/cmdb?endpoint=http://{}&credentials_file={credentials}", moto.address);
    let (old, new) = (with_history(&["--depot", &url]), Place::empty());
    assert_prints(&new.run(&["init", "--depot", &url]), &["--key FILE"]);
    take_over(&new, &url, &Place::with_sample().room().join("keys/room.key")).ended_with(12);
    assert!(!new.room().exists());
    assert_prints(&take_over(&new, &url, &old.room().join("keys/room.key")).done(), &["cmdb: 2 snapshots"]);
    assert_continues(&new);
    for command in [&["backup", "cmdb"][..], &["key", "rotate"]] {
        let refused = old.run(command);
        assert_ne!(refused.code, Some(0));
        assert_prints(&refused, &["has taken over"]);
    }
    new.run(&["verify", "--read-data"]).done();
}

#[test]
fn a_host_that_returns_does_not_touch_its_further_store() {
    let (old, new) = (with_history(&[]), Place::empty());
    old.run(&["schedule", "pause", "cmdb"]).done();
    old.run(&["depot", "add", "nas", "nas", "--yes"]).done();
    let running = Running::up(&old);
    wait_for_copies(&old, 2, 2);
    wait_for(&old, "the recovery file", || old.path("nas/host/recovery").exists());
    drop(running);
    take_over(&new, old.path("nas").to_str().unwrap(), &old.room().join("keys/room.key")).done();
    assert_prints(&new.run(&["hold", "ls"]).done(), &["case 4711"]);

    assert_prints(&old.run(&["status"]).ended_with(1), &["has taken over"]);
    let (before, _returned) = (contents(&old.path("nas")), Running::again(&old));
    wait_for(&old, "the finding", || old.run(&["status"]).out.contains("has taken over"));
    old.run(&["backup", "cmdb", "--timeout", "5"]).ended_with(4);
    assert_eq!(contents(&old.path("nas")), before);

    let _running = Running::up(&new);
    wait_for_copies(&new, 2, 2);
    assert_eq!(new.json(&["backup", "cmdb"])["sequence"], 3);
    new.run(&["verify", "--read-data"]).done();
}

#[test]
fn the_golden_store_is_taken_over_and_a_damaged_recovery_file_is_refused() {
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/host-recovery-1");
    let (key, [whole, bare]) = (golden.join("room.key"), [Place::empty(), Place::empty()]);
    for place in [&whole, &bare] {
        copy_dir(&golden, &place.path(""));
    }
    take_over(&whole, "store", &key).done();
    assert_continues(&whole);

    let (file, bytes) = (bare.path("store/host/recovery"), std::fs::read(golden.join("store/host/recovery")).unwrap());
    for damaged in [&bytes[..0], &bytes[..bytes.len() - 1], &[&bytes[..], b"more"].concat(), b"strongroom recovery 2\n"]
    {
        std::fs::write(&file, damaged).unwrap();
        assert_ne!(take_over(&bare, "store", &key).code, Some(0));
        assert!(!bare.room().exists());
    }
    std::fs::remove_dir_all(bare.path("store/host")).unwrap();
    assert_prints(&take_over(&bare, "store", &key).done(), &["no recovery file", "source add cmdb URL"]);
    assert_prints(&bare.run(&["search", "cmdb@latest", "edge-1", "--deleted"]).done(), &["ci:1"]);
    bare.source("cmdb", "CREATE TABLE ci (id INTEGER PRIMARY KEY)");
    bare.run(&["backup", "cmdb"]).done();
    assert_eq!(bare.snapshots().len(), 3);
}

#[test]
fn a_lost_first_depot_is_replaced_by_taking_another_store_over() {
    let (old, new) = (with_history(&["--depot", "first"]), Place::empty());
    old.run(&["schedule", "pause", "cmdb"]).done();
    old.run(&["depot", "add", "second", "second", "--yes"]).done();
    let running = Running::up(&old);
    wait_for_copies(&old, 2, 2);
    std::fs::remove_dir_all(old.path("first")).unwrap();
    wait_for(&old, "the outage", || old.run(&["status"]).out.contains("is not mounted"));
    assert_prints(&old.run(&["depot", "rm", "local", "--yes"]).ended_with(2), &["--key FILE"]);
    old.run(&["hold", "add", "cmdb@latest", "--reason", "during the outage"]).done();
    // Two rewrites, because the first may have read the state before the hold.
    for reason in ["one", "two"] {
        let before = std::fs::read(old.path("second/host/recovery")).ok();
        old.run(&["hold", "add", "cmdb@latest", "--reason", reason]).done();
        wait_for(&old, "the recovery file", || std::fs::read(old.path("second/host/recovery")).ok() != before);
    }
    drop(running);
    assert_prints(&old.run(&["status"]).ended_with(10), &["take the other over"]);
    take_over(&new, old.path("second").to_str().unwrap(), &old.room().join("keys/room.key")).done();
    assert_prints(&new.run(&["hold", "ls"]).done(), &["case 4711", "during the outage"]);
    new.run(&["forget", "cmdb", "--plan"]).done();
}
