//! Manifests of a source with many classes follow the change, in a room and in a cluster.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::site::Site;
use crate::harness::{Place, files_below};
use crate::support::daemons::Daemons;

const SMALL_BYTES: u64 = 2_000;

fn place_with_tables() -> Place {
    let table = "CREATE TABLE kind_# (id INTEGER PRIMARY KEY, name TEXT); INSERT INTO kind_# VALUES (1, 'item');";
    let tables: String = (0..40).map(|it: u32| table.replace('#', &it.to_string())).collect();
    let place = Place::empty();
    place.change("cmdb.db", &format!("BEGIN; {tables} COMMIT"));
    place
}

/// The manifests below a directory, the oldest first.
fn manifests(directory: &Path) -> Vec<PathBuf> {
    let mut files = files_below(directory);
    files.retain(|it| it.extension().is_some_and(|it| it == "manifest"));
    files.sort();
    files
}

fn newest_bytes(directory: &Path) -> u64 {
    manifests(directory).last().unwrap().metadata().unwrap().len()
}

fn corrupt(file: &Path) {
    let mut bytes = std::fs::read(file).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    std::fs::remove_file(file).unwrap();
    std::fs::write(file, bytes).unwrap();
}

#[test]
fn a_room_writes_small_manifests_and_leaves_a_corrupt_base_behind() {
    let place = place_with_tables();
    let (run, depot) = (|line: &str| place.run(&line.split(' ').collect::<Vec<_>>()), place.room().join("depot"));
    run("init").done();
    place.run(&["source", "add", "cmdb", &place.url("cmdb.db")]).done();
    run("backup cmdb").done();
    let excludes_older_releases =
        || std::fs::read_to_string(depot.join("format")).unwrap().contains("\"incompatible\": 1");
    assert!(!excludes_older_releases());
    for change in ["UPDATE kind_1 SET name = 'changed'; CREATE TABLE added (id INTEGER PRIMARY KEY)", ""] {
        place.change("cmdb.db", change);
        run("backup cmdb").done();
        assert!(newest_bytes(&depot) <= SMALL_BYTES);
    }
    assert!(excludes_older_releases());
    assert_eq!(place.json(&["snapshots"])[2]["classes"], 41);
    assert!(!run("drift cmdb").done().out.contains("kind_"));
    run("verify").done();

    corrupt(&manifests(&depot)[0]);
    run("backup cmdb").done();
    assert!(run("export cmdb@latest --format jsonl").done().out.contains("changed"));
    let verified = run("verify --json").out;
    assert!(verified.matches("a difference from manifest 1,").count() >= 2, "{verified}");
}

#[test]
fn a_room_warns_if_a_selector_passes_over_a_corrupt_manifest() {
    let place = place_with_tables();
    let run = |line: &str| place.run(&line.split(' ').collect::<Vec<_>>());
    run("init").done();
    place.run(&["source", "add", "cmdb", &place.url("cmdb.db")]).done();
    for _ in 0..3 {
        run("backup cmdb --full").done();
    }
    let warnings = || run("export cmdb@latest~1 --format jsonl").done().err;
    assert!(!warnings().contains("manifest"));
    corrupt(&manifests(&place.room().join("depot"))[1]);
    let warned = warnings();
    assert!(warned.contains("manifest 2 of cmdb is corrupt or missing"), "{warned}");
}

#[test]
fn slow_a_cluster_writes_small_manifests_and_leaves_a_corrupt_base_behind() {
    let place = Arc::new(place_with_tables());
    let mut site = Site::new(Arc::clone(&place), Daemons::found(Arc::clone(&place), "m0"));
    site.enrol_depot("d1");
    site.enrol_depot("d2");
    site.enrol_agent("a1");
    site.protect("cmdb", &place.url("cmdb.db"), "a1", 2);
    site.wait_for("cmdb", 1);
    let run = |line: &str| site.daemons.ask(&line.split(' ').collect::<Vec<_>>()).done();
    let export = || run("export cmdb@latest --format jsonl --key=keys/DE.key").out;
    place.change("cmdb.db", "UPDATE kind_1 SET name = 'changed'");
    run("backup cmdb");
    site.wait_for("cmdb", 2);
    assert!(newest_bytes(&place.path("d1")) <= SMALL_BYTES);
    assert!(export().contains("changed"));

    // No depot has an intact base, so a full snapshot follows.
    for depot in ["d1", "d2"] {
        corrupt(&manifests(&place.path(depot))[0]);
    }
    for _ in 0..2 {
        run("backup cmdb");
    }
    assert!(newest_bytes(&place.path("d1")) <= SMALL_BYTES);

    // One intact copy of the base is enough.
    let stored = manifests(&place.path("d1"));
    corrupt(stored.iter().rfind(|it| it.metadata().unwrap().len() > SMALL_BYTES).unwrap());
    assert!(export().contains("changed"));
}
