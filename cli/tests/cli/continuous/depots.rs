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
fn slow_depots_complete_each_other_and_the_agent_refills_them() {
    for database in Database::postgres("depots_complete_each_other_and_the_agent_refills_them", SCRIPT) {
        let mut it = Continuous::cluster(database);
        let depots = ["d1", "d2"].map(|name| it.site.as_ref().unwrap().depot_of(name, "cmdb"));
        it.database.commit("INSERT INTO device VALUES (1)");
        it.sync();
        let second = it.database.commit("INSERT INTO device VALUES (2)");
        it.sync();
        it.site.as_mut().unwrap().kill("a1");
        let delete = |numbers: [usize; 2]| {
            let lost = [0, 1].map(|at| segments(&depots[at]).remove(numbers[at]));
            lost.iter().try_for_each(std::fs::remove_file).unwrap();
            lost
        };
        let lost = delete([0, 1]);
        it.run(&format!("restore cmdb --before {second} --to {}", it.database.url("back"))).done();
        assert_eq!(it.database.query("back", "SELECT id FROM device").trim(), "1");
        wait_for(&it.place, "the copies of the other depot", || lost.iter().all(|file| file.exists()));

        let lost = delete([0, 0]);
        let report = it.run("verify").ended_with(26).out;
        assert!(report.contains("journal segment 1 after snapshot") && report.contains("d1"), "{report}");
        it.site.as_mut().unwrap().start("a1");
        wait_for(&it.place, "the lost segments", || lost.iter().all(|file| file.exists()));
        it.run("verify").done();
    }
}

#[test]
fn slow_a_corrupt_segment_is_repaired_from_the_other_depot() {
    for database in Database::postgres("a_corrupt_segment_is_repaired_from_the_other_depot", SCRIPT) {
        let mut it = Continuous::cluster(database);
        it.database.commit("INSERT INTO device VALUES (1)");
        it.sync();
        it.site.as_mut().unwrap().kill("a1");
        let file = segments(&it.site.as_ref().unwrap().depot_of("d1", "cmdb")).remove(0);
        let intact = std::fs::read(&file).unwrap();
        let mut corrupt = intact.clone();
        corrupt[intact.len() / 2] ^= 1;
        std::fs::write(&file, corrupt).unwrap();
        assert!(it.run("verify").ended_with(26).out.contains("journal segment"));
        wait_for(&it.place, "the repair", || std::fs::read(&file).is_ok_and(|now| now == intact));
        it.run("verify").done();
    }
}

#[test]
fn a_point_is_read_from_the_other_depot_if_its_base_is_corrupt() {
    for database in Database::postgres("a_point_is_read_from_the_other_depot_if_its_base_is_corrupt", SCRIPT) {
        let it = Continuous::cluster(database);
        it.database.commit("INSERT INTO device VALUES (1)");
        it.sync();
        // Either depot may be the one that is read first.
        for depot in ["d1", "d2"] {
            let packs = files_below(&it.site.as_ref().unwrap().depot_of(depot, "cmdb").join("packs"));
            let intact: Vec<_> = packs.iter().map(|pack| std::fs::read(pack).unwrap()).collect();
            for (pack, bytes) in packs.iter().zip(&intact) {
                std::fs::write(pack, bytes.iter().map(|byte| !byte).collect::<Vec<_>>()).unwrap();
            }
            it.run(&format!("restore cmdb --at latest --to {}", it.database.url(depot))).done();
            assert_eq!(it.database.query(depot, "SELECT id FROM device").trim(), "1");
            it.run("verify --read-data");
            let is_repaired = |(pack, bytes)| std::fs::read(pack).is_ok_and(|now| now == bytes);
            wait_for(&it.place, "the repair", || packs.iter().zip(intact.clone()).all(is_repaired));
        }
    }
}

#[test]
fn slow_earlier_states_are_read_while_the_only_depot_with_the_newest_snapshot_is_down() {
    let name = "earlier_states_are_read_while_the_only_depot_with_the_newest_snapshot_is_down";
    for database in Database::postgres(name, SCRIPT) {
        let mut it = Continuous::cluster(database);
        it.database.commit("INSERT INTO device VALUES (1)");
        let early = it.sync();
        it.database.commit("INSERT INTO device VALUES (2)");
        it.sync();
        let site = it.site.as_mut().unwrap();
        site.kill("d2");
        it.database.commit("INSERT INTO device VALUES (3)");
        site.run_until_committed("cmdb", site.snapshots("cmdb").len() + 1);
        site.daemons.wait_for("the copy in the running depot", |_| {
            site.snapshots("cmdb").pop().unwrap()["places"] == serde_json::json!(["d1"])
        });
        site.kill("a1");
        site.kill("d1");
        site.start("d2");
        let newest = site.snapshots("cmdb").pop().unwrap()["snapshot"].as_str().unwrap().to_owned();
        wait_for(&it.place, "a read of the other depot", || {
            it.run("export cmdb@latest --format jsonl").code == Some(0)
        });

        for (target, time, ids) in [("early", early.as_str(), "1"), ("late", "latest", "1\n2")] {
            let restored = it.run(&format!("restore cmdb --at {time} --to {}", it.database.url(target))).done();
            assert!(restored.err.contains(&format!("{newest} of cmdb is not in any reachable")), "{}", restored.err);
            assert_eq!(it.database.query(target, "SELECT id FROM device ORDER BY id").trim(), ids);
        }
        let refused = it.run(&format!("export {newest} --format jsonl")).ended_with(1);
        assert!(refused.err.contains("SR0025"), "{}", refused.err);
    }
}

#[test]
fn slow_a_corrupt_manifest_makes_no_selector_pass_over_its_snapshot() {
    for database in Database::postgres("a_corrupt_manifest_makes_no_selector_pass_over_its_snapshot", SCRIPT) {
        let it = Continuous::cluster(database);
        it.database.commit("INSERT INTO device VALUES (1)");
        it.run("backup cmdb").done();
        let second = it.database.commit("INSERT INTO device VALUES (2)");
        it.sync();
        it.run("backup cmdb --full").done();
        let mut switches = 0;
        // Either depot may be the one that is read first.
        for (depot, selector) in ["d1", "d2"].into_iter().flat_map(|depot| {
            ["cmdb@latest~1".to_owned(), format!("cmdb --before {second}")].map(|selector| (depot, selector))
        }) {
            let mut manifests = files_below(&it.site.as_ref().unwrap().depot_of(depot, "cmdb").join("manifests"));
            manifests.sort();
            let (file, target) = (&manifests[manifests.len() - 2], format!("{depot}_{}", selector.len()));
            let intact = std::fs::read(file).unwrap();
            std::fs::write(file, intact.iter().map(|byte| !byte).collect::<Vec<_>>()).unwrap();
            let restored = it.run(&format!("restore {selector} --to {}", it.database.url(&target))).done();
            switches += usize::from(restored.err.contains("another one is read instead"));
            assert_eq!(it.database.query(&target, "SELECT id FROM device").trim(), "1", "{selector}");
            it.run("verify --read-data");
            wait_for(&it.place, "the repair", || std::fs::read(file).is_ok_and(|now| now == intact));
            wait_for(&it.place, "the check of the repair", || {
                !it.run("snapshots cmdb --json").out.contains("damaged_places")
            });
        }
        assert_eq!(switches, 2);
    }
}

#[test]
fn slow_an_absorbed_interval_outlives_its_segments_and_erasure_leaves_none() {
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
        let hold = |what: &str| it.json(&format!("hold add {what} --reason case"))["hold"].as_str().unwrap().to_owned();
        let (covering, later) = (hold("cmdb@latest~1"), hold("cmdb@latest"));
        it.run("gc --trash-period 0s --yes").done();
        assert!(absorbed.iter().all(|file| file.exists()), "deleted under a hold");
        it.run(&format!("hold release {covering} --reason closed --yes")).done();
        it.run("gc --trash-period 0s --yes").done();
        assert!(!absorbed.iter().any(|file| file.exists()));
        it.run(&format!("hold release {later} --reason closed --yes")).done();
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

mod slow {
    use super::*;

    fn packs(depot: &Path) -> Vec<PathBuf> {
        files_below(&depot.join("packs"))
    }

    /// Restores the state before a transaction from one depot alone.
    fn rescued(it: &Continuous, depot: &Path, transaction: &str, database: &str) -> String {
        let (depot, target) = (depot.display(), it.database.url(database));
        let line = format!("rescue --depot {depot} --key keys/DE.key --before {transaction} --to {target}");
        it.place.run(&line.split(' ').collect::<Vec<_>>()).done();
        it.database.query(database, "SELECT id FROM device").trim().to_owned()
    }

    #[test]
    fn a_journal_is_replicated_repaired_and_removed_from_a_forbidden_depot() {
        for database in Database::postgres("a_journal_is_replicated_repaired_and_removed", SCRIPT) {
            let mut it = Continuous::cluster(database);
            let [first, ohio] = ["d1", "d3"].map(|name| it.site.as_ref().unwrap().depot_of(name, "cmdb"));
            it.database.commit("INSERT INTO device VALUES (1)");
            let absorbed = it.database.commit("DELETE FROM device");
            it.sync();
            it.run("backup cmdb").done();
            it.database.commit("INSERT INTO device VALUES (2)");
            let open = it.database.commit("DELETE FROM device");
            it.sync();

            it.run("site add ohio --region ohio --jurisdiction US").done();
            it.site.as_mut().unwrap().enrol_depot_at("d3", "ohio");
            it.run("schedule set cmdb --jurisdictions DE,US --copies 3").done();
            wait_for(&it.place, "a third copy", || {
                let snapshots = it.site.as_ref().unwrap().snapshots("cmdb");
                snapshots.iter().all(|it| it["places"].to_string().contains("d3")) && !segments(&ohio).is_empty()
            });
            it.sync();
            assert_eq!(rescued(&it, &ohio, &absorbed, "replicated"), "1");
            assert_eq!(rescued(&it, &ohio, &open, "refilled"), "2");

            let intact: Vec<_> = packs(&ohio).into_iter().map(|file| (std::fs::read(&file).unwrap(), file)).collect();
            for (mut bytes, file) in intact.clone() {
                let middle = bytes.len() / 2;
                bytes[middle] ^= 1;
                std::fs::remove_file(&file).unwrap();
                std::fs::write(file, bytes).unwrap();
            }
            it.place.run(&["depot", "scrub", "d3"]).done();
            wait_for(&it.place, "the repair", || {
                intact.iter().all(|(bytes, file)| std::fs::read(file).is_ok_and(|found| found == *bytes))
            });
            assert_eq!(rescued(&it, &ohio, &absorbed, "repaired"), "1");

            it.run("schedule set cmdb --jurisdictions DE --copies 2").done();
            wait_for(&it.place, "the removal while the source is written", || {
                it.database.commit("INSERT INTO device VALUES (3); DELETE FROM device");
                let placement = it.json("placement cmdb");
                let mut copies = placement["copies"].as_array().unwrap().iter();
                copies.any(|it| it["depot"] == "d3" && it["removal_signature"].is_string())
            });
            it.database.commit("INSERT INTO device VALUES (4)");
            let later = it.database.commit("DELETE FROM device");
            it.sync();
            assert_eq!([segments(&ohio), packs(&ohio)].concat(), Vec::<PathBuf>::new());
            assert_eq!(rescued(&it, &first, &later, "narrowed"), "4");
        }
    }

    #[test]
    fn unabsorbed_segments_are_scrubbed_bundled_and_moved_without_their_agent() {
        for database in Database::postgres("unabsorbed_segments_are_scrubbed_bundled_and_moved", SCRIPT) {
            let mut it = Continuous::cluster(database);
            let [first, second, ohio] = ["d1", "d2", "d3"].map(|name| it.site.as_ref().unwrap().depot_of(name, "cmdb"));
            it.database.commit("INSERT INTO device VALUES (1)");
            let deletion = it.database.commit("DELETE FROM device");
            it.sync();
            it.site.as_mut().unwrap().kill("a1");
            it.run("hold add cmdb --reason case").done();

            let file = segments(&first).remove(0);
            let intact = std::fs::read(&file).unwrap();
            std::fs::write(&file, "torn").unwrap();
            it.run("bundle create cmdb --output tape --destination DE").done();
            it.place.run(&["bundle", "verify", "tape"]).done();
            assert_eq!(rescued(&it, Path::new("tape"), &deletion, "bundled"), "1");
            it.place.run(&["depot", "scrub", "d1"]).done();
            wait_for(&it.place, "the repair", || std::fs::read(&file).unwrap() == intact);

            it.run("site add ohio --region ohio --jurisdiction US").done();
            it.site.as_mut().unwrap().enrol_depot_at("d3", "ohio");
            it.run("schedule set cmdb --jurisdictions US --copies 1").done();
            wait_for(&it.place, "the removal", || segments(&first).is_empty() && segments(&second).is_empty());
            assert_eq!(rescued(&it, &ohio, &deletion, "moved"), "1");

            let file = segments(&ohio).remove(0);
            std::fs::write(&file, "torn").unwrap();
            it.place.run(&["depot", "scrub", "d3"]).done();
            wait_for(&it.place, "the finding", || it.run("status --json").out.contains("depot_damaged"));
            it.site.as_mut().unwrap().kill("d3");
            it.place.run(&["bundle", "import", "tape", "--depot", &ohio.display().to_string()]).done();
            assert_eq!(std::fs::read(&file).unwrap(), intact);
        }
    }

    #[test]
    fn a_corrupt_segment_is_no_finding_once_its_base_is_in_the_trash() {
        for database in Database::postgres("a_corrupt_segment_is_no_finding_in_the_trash", SCRIPT) {
            let it = Continuous::cluster(database);
            let site = it.site.as_ref().unwrap();
            it.database.commit("INSERT INTO device VALUES (1)");
            it.sync();
            let files = ["d1", "d2"].map(|name| segments(&site.depot_of(name, "cmdb")).pop().unwrap());
            for _ in 0..2 {
                it.run("backup cmdb").done();
            }
            files.iter().try_for_each(|file| std::fs::write(file, "torn")).unwrap();
            let is_reported = || it.run("status --json").out.contains("depot_damaged");
            // Without the snapshot that absorbed it, the segment is needed again.
            it.run("forget cmdb@latest~1 --yes").done();
            it.place.run(&["depot", "scrub", "d1"]).done();
            wait_for(&it.place, "the finding", is_reported);

            it.run("forget cmdb@latest~1 --yes").done();
            wait_for(&it.place, "the end of the finding", || !is_reported());
        }
    }

    #[test]
    fn a_forbidden_depot_hands_over_the_only_copy_of_its_segments() {
        for database in Database::postgres("a_forbidden_depot_hands_over_the_only_copy", SCRIPT) {
            let mut it = Continuous::cluster(database);
            let [first, second, ohio] = ["d1", "d2", "d3"].map(|name| it.site.as_ref().unwrap().depot_of(name, "cmdb"));
            it.database.commit("INSERT INTO device VALUES (1)");
            let deletion = it.database.commit("DELETE FROM device");
            it.sync();
            it.run("site add ohio --region ohio --jurisdiction US").done();
            let site = it.site.as_mut().unwrap();
            site.enrol_depot_at("d3", "ohio");
            site.kill("a1");
            site.kill("d3");

            // The state of a substitute that received the journal while the replicas were down.
            for file in files_below(&first) {
                let relative = file.strip_prefix(&first).unwrap();
                if !relative.starts_with("packs") && !relative.starts_with("manifests") {
                    std::fs::create_dir_all(ohio.join(relative).parent().unwrap()).unwrap();
                    std::fs::copy(&file, ohio.join(relative)).unwrap();
                }
            }
            let lost = [segments(&first), segments(&second)].concat();
            lost.iter().try_for_each(std::fs::remove_file).unwrap();
            site.start("d3");
            wait_for(&it.place, "the removal", || segments(&ohio).is_empty());
            assert!(lost.iter().all(|file| file.exists()));
            assert_eq!(rescued(&it, &second, &deletion, "kept"), "1");
        }
    }

    #[test]
    fn a_journal_obeys_the_quota_and_a_hold_on_its_period() {
        let script = "CREATE TABLE device (id int PRIMARY KEY, name text)";
        for database in Database::postgres("a_journal_obeys_the_quota_and_a_hold_on_its_period", script) {
            let it = Continuous::up(database);
            it.run("source set cmdb --quota 100kB").done();
            it.database
                .commit("INSERT INTO device SELECT 1, string_agg(md5(i::text), '') FROM generate_series(1, 10000) i");
            let stored = || -> u64 {
                segments(&it.place.room().join("depot")).iter().map(|file| file.metadata().unwrap().len()).sum()
            };
            wait_for(&it.place, "a segment that uses up the quota", || stored() > 100_000);
            let before = stored();
            let refused = it.database.commit("DELETE FROM device");
            wait_for(&it.place, "the advice", || it.run("status").out.contains("source set cmdb --quota SIZE"));
            assert_eq!(stored(), before);
            it.run("source set cmdb --quota 1GB").done();
            let (from, until) = (it.sync(), it.sync());

            it.sync();
            it.run("backup cmdb").done();
            it.run("backup cmdb --full").done();
            assert_eq!(it.json(&format!("hold add cmdb --from {from} --until {until} --reason case"))["snapshots"], 2);
            it.run("source set cmdb --no-continuous --keep last=1").done();
            for line in ["forget cmdb@latest~1 --plan", "forget cmdb@latest~2 --yes"] {
                assert!(it.run(line).ended_with(20).err.contains("is needed to recover the period under hold"));
            }
            it.run("forget cmdb --yes").done();
            it.run(&format!("restore cmdb --before {refused} --to {}", it.database.url("back"))).done();
            assert_eq!(it.database.query("back", "SELECT id FROM device").trim(), "1");
        }
    }
}
