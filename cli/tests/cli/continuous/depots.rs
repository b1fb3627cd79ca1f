//! Journal segments in depots: shipping, verification, bundles and deletion.

use std::path::{Path, PathBuf};

use super::database::Database;
use super::fixture::Continuous;
use crate::harness::files_below;
use crate::up::wait_for;

const SCRIPT: &str = "CREATE TABLE device (id int PRIMARY KEY);";

fn segments(directory: &Path) -> Vec<PathBuf> {
    let mut files = files_below(directory);
    files.retain(|file| file.extension().is_some_and(|it| it == "segment"));
    files
}

#[test]
fn depots_complete_each_other_and_the_agent_refills_them() {
    for database in Database::postgres("depots_complete_each_other_and_the_agent_refills_them", SCRIPT) {
        let mut it = Continuous::cluster(database);
        let depots = ["d1", "d2"].map(|name| it.site.as_ref().unwrap().depot_of(name, "cmdb"));
        it.database.commit("INSERT INTO device VALUES (1)");
        it.sync();
        let second = it.database.commit("INSERT INTO device VALUES (2)");
        it.sync();
        it.site.as_mut().unwrap().kill("a1");
        let lost = [segments(&depots[0]).remove(0), segments(&depots[1]).remove(1)];
        for file in &lost {
            std::fs::remove_file(file).unwrap();
        }
        let report = it.run("verify").ended_with(26).out;
        assert!(report.contains("journal segment 1 after snapshot") && report.contains("d1"), "{report}");
        it.run(&format!("restore cmdb --before {second} --to {}", it.database.url("back"))).done();
        assert_eq!(it.database.query("back", "SELECT id FROM device").trim(), "1");

        it.site.as_mut().unwrap().start("a1");
        wait_for(&it.place, "the lost segments", || lost.iter().all(|file| file.exists()));
        it.run("verify").done();
    }
}

#[test]
fn an_absorbed_interval_outlives_its_segments_and_erasure_leaves_none() {
    for database in Database::postgres("an_absorbed_interval_outlives_its_segments_and_erasure_leaves_none", SCRIPT) {
        let mut it = Continuous::up(database);
        it.database.commit("INSERT INTO device VALUES (1)");
        let deletion = it.database.commit("DELETE FROM device");
        it.sync();
        let absorbed = segments(&it.place.room().join("depot"));
        assert!(!absorbed.is_empty());
        it.run("backup cmdb").done();
        it.run("backup cmdb --full").done();
        it.database.commit("INSERT INTO device VALUES (2)");
        it.sync();
        it.running = None;

        it.run("gc --yes").done();
        assert!(absorbed.iter().all(|file| file.exists()), "deleted within the trash period");
        it.run("gc --trash-period 0s --yes").done();
        assert!(!absorbed.iter().any(|file| file.exists()));
        assert!(!segments(&it.place.room().join("depot")).is_empty(), "the open interval was deleted");
        it.run("verify --read-data").done();
        it.run("bundle create cmdb --all-snapshots --output tape").done();
        let (key, target) = (it.place.room().join("keys/room.key"), it.database.url("back"));
        it.run(&format!("rescue --depot tape --key {} --before {deletion} --to {target}", key.display())).done();
        assert_eq!(it.database.query("back", "SELECT id FROM device").trim(), "1");

        it.run("source rm cmdb --yes").done();
        it.run("source erase cmdb --yes").done();
        assert_eq!(segments(&it.place.room()), Vec::<PathBuf>::new());
    }
}
