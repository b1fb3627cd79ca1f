//! Reading and restoring a source at a point in its journal.

use std::sync::Arc;

use strongroom_platform::clock::{Clock as _, SystemClock};

use super::database::Database;
use super::fixture::{Continuous, distant_time};
use crate::access::{by, requested};
use crate::harness::{Place, files_below};
use crate::hosts::{join, on, start};
use crate::mysql::assert_prints;
use crate::up::{Running, voters, wait_for};

const SCRIPT: &str = "CREATE TABLE device (id int PRIMARY KEY, name text); INSERT INTO device VALUES (1, 'a');";
const MASK: &str = "name = 'people'\nproduct = 'People'\n\n[classes.device]\npersonal = ['owner']\n";
const RESCUE: &str = "rescue --depot room --key room/keys/room.key";

fn names(it: &Continuous, database: &str) -> String {
    it.database.query(database, "SELECT name FROM device ORDER BY id").split_whitespace().collect()
}

/// Runs a restore into a new database, and returns the names in it.
#[track_caller]
fn restored(it: &Continuous, command: &str, database: &str, printed: &[&str]) -> String {
    assert_prints(&it.run(&format!("{command} --to {}", it.database.url(database))).done(), printed);
    names(it, database)
}

fn enrol_bob(it: &Continuous, role: &str) {
    it.run(&format!("operator add bob --role {role}")).done();
    std::fs::write(it.place.path("token"), it.run("operator token bob").done().out).unwrap();
    it.run("operator enrol bob --token-file token").done();
}

#[test]
fn slow_an_erased_record_is_masked_at_every_point() {
    for database in Database::postgres("an_erased_record_is_masked_at_every_point", SCRIPT) {
        let it = Continuous::up(database);
        it.database.commit("INSERT INTO device VALUES (2, 'planted-early')");
        let rename = it.database.commit("UPDATE device SET name = 'planted' WHERE id = 2");
        it.sync();
        it.run("backup cmdb").done();
        let deletion = it.database.commit("DELETE FROM device WHERE id = 2");
        it.sync();
        it.run("erasure add cmdb device:2 --column name --reason asked").done();
        for (point, database) in [(&rename, "early"), (&deletion, "late")] {
            let names = restored(&it, &format!("restore cmdb --before {point}"), database, &["Verified"]);
            assert!(names.len() > 1 && !names.contains("planted"), "{names}");
        }
        it.database.query("late", "UPDATE device SET name = 'planted' WHERE id = 2");
        let names =
            restored(&it, &format!("restore cmdb --before {deletion} --delta --yes"), "late", &["1 overwritten"]);
        assert!(!names.contains("planted"), "{names}");
        let logged =
            |record: &str| it.json(&format!("log cmdb --record {record}"))["transactions"].as_array().unwrap().len();
        assert_eq!((logged("device:2"), logged("device:name=planted")), (3, 0));
    }
}

#[test]
fn slow_every_reader_opens_the_same_point() {
    // A name of one letter can be its own pseudonym, so masking gets a longer value.
    let owner = "ALTER TABLE device ADD owner text DEFAULT 'planted-owner';";
    let script = format!("{SCRIPT} {owner} CREATE UNLOGGED TABLE cache (id int PRIMARY KEY)");
    for database in Database::postgres("every_reader_opens_the_same_point", &script) {
        let mut it = Continuous::up(database);
        it.database.commit("INSERT INTO device VALUES (2, 'b')");
        // The time must be outside the error bound of the commit.
        it.sync();
        let time = it.sync();
        let deletion = it.database.commit("DELETE FROM device WHERE id = 2; INSERT INTO device VALUES (3, 'c')");
        it.sync();
        let (at, before) = (format!("cmdb --at {time}"), format!("cmdb --before {deletion}"));
        let caveats = ["not checked", "cache: from the base snapshot", "±", "Verified"];
        assert_eq!(restored(&it, &format!("restore {at}"), "at", &caveats), "ab");
        assert_eq!(restored(&it, &format!("restore cmdb@{time}"), "snapshot", &["--at latest"]), "a");
        assert_eq!(restored(&it, &format!("restore {at} --delta"), "snapshot", &["1 created", "Verified"]), "ab");
        assert_eq!(restored(&it, &format!("restore {before} --from-agent room/up/agent"), "cached", &[]), "ab");
        assert_eq!(restored(&it, RESCUE, "rescued", &["last point found"]), "ac");
        std::fs::write(it.place.path("mask.toml"), MASK).unwrap();
        let masked = restored(&it, &format!("restore {at} --mask --mask-profile mask.toml"), "masked", &[]);
        let replaced = it.database.query("masked", "SELECT count(*) FROM device WHERE owner NOT LIKE '%planted%'");
        assert_eq!((masked.as_str(), replaced.trim()), ("ab", "2"));
        assert_eq!(it.json(&format!("find {before} device:2"))["records"][0]["fields"]["name"], "b");
        assert_prints(&it.run(&format!("export {at} --format jsonl")).done(), &["\"b\""]);
        for filter in ["", " --where name=b"] {
            assert_eq!(it.json(&format!("diff cmdb@before:{deletion}..at:latest{filter}"))["classes"][0]["removed"], 1);
        }
        it.run("show cmdb@at:latest").ended_with(2);
        it.run("find cmdb@latest --at latest device:1").ended_with(2);

        let done = it.json(&format!("restore {before} --record device:2 --to cmdb"));
        assert_eq!(names(&it, "cmdb"), "abc");
        it.run(&format!("restore --undo {} --to cmdb --yes", done["restore"].as_str().unwrap())).done();
        assert_eq!(names(&it, "cmdb"), "ac");
        wait_for(&it.place, "the audit event", || it.run("audit export").out.contains("through transaction"));

        it.run("backup cmdb").done();
        it.running = None;
        let done = it.json(&format!("restore {before} --to cmdb --replace --yes"));
        assert!(done["plan_findings"].to_string().contains("opens a gap"), "{done}");
        assert!(done["point"]["checked"] == true && done["point"]["first_excluded"]["id"] == deletion, "{done}");
        assert_eq!(names(&it, "cmdb"), "ab");
    }
}

#[test]
fn slow_a_lost_segment_ends_the_journal_and_the_nearest_point_is_restored() {
    for database in Database::mysql("a_lost_segment_ends_the_journal_and_the_nearest_point_is_restored", SCRIPT) {
        let mut it = Continuous::up(database);
        it.database.commit("INSERT INTO device VALUES (2, 'b')");
        it.sync();
        it.database.commit("INSERT INTO device VALUES (3, 'c')");
        let time = it.sync();
        it.running = None;
        let segments = files_below(&it.place.room().join("depot")).into_iter();
        std::fs::write(segments.filter(|it| it.extension().is_some_and(|it| it == "segment")).max().unwrap(), "torn")
            .unwrap();

        let refused = it.run(&format!("restore cmdb --at {time} --to {}", it.database.url("nearest")));
        assert_prints(&refused, &["gap", "nearest earlier point"]);
        let nearest = refused.err.split_whitespace().skip_while(|word| *word != "--at").nth(1).unwrap();
        assert_eq!(
            restored(&it, &format!("restore cmdb --at {}", nearest.trim_end_matches('.')), "nearest", &[]),
            "ab"
        );
        assert_eq!(restored(&it, RESCUE, "rescued", &["later changes are not included"]), "ab");
        assert_prints(&it.run(&format!("{RESCUE} --ls")), &["Last point found for", "a gap follows"]);
    }
}

#[test]
fn a_postgres_point_accepts_inserts_and_survives_damage_to_the_next_snapshot() {
    let script =
        "CREATE TABLE device (id serial PRIMARY KEY, name text); INSERT INTO device (name) VALUES ('a'), ('b')";
    for database in Database::postgres("a_postgres_point_accepts_inserts_and_survives_damage", script) {
        let it = Continuous::up(database);
        it.database.commit("INSERT INTO device (name) VALUES ('c')");
        let reset = it.database.commit("DELETE FROM device; SELECT setval('device_id_seq', 1)");
        it.sync();
        let packs = || {
            files_below(&it.place.room().join("depot")).into_iter().filter(|it| it.extension() == Some("pack".as_ref()))
        };
        let intact: Vec<_> = packs().collect();
        it.run("backup cmdb");
        packs().filter(|pack| !intact.contains(pack)).try_for_each(std::fs::remove_file).unwrap();

        assert_eq!(restored(&it, &format!("restore cmdb --before {reset}"), "back", &[]), "abc");
        it.database.query("back", "INSERT INTO device (name) VALUES ('d')");
        assert_eq!(names(&it, "back"), "abcd");
    }
}

mod slow {
    use super::*;

    #[test]
    fn a_failover_replays_the_journal_and_fences_its_writer() {
        const TEST: &str = "a_failover_replays_the_journal_and_fences_its_writer";
        for (database, standby) in Database::postgres(TEST, SCRIPT).zip(Database::postgres(TEST, "SELECT 1")) {
            let mut it = Continuous { running: None, site: None, place: Arc::new(Place::empty()), database };
            it.run("init --site berlin --region berlin --jurisdiction DE").done();
            it.running = Some(Running::up(&it.place));
            let hosts = [("bonn", "coordinator,depot,agent"), ("kiel", "coordinator")].map(|(site, roles)| {
                it.run(&format!("site add {site} --region {site} --jurisdiction DE")).done();
                join(&it.place, site, roles);
                start(&it.place, site)
            });
            wait_for(&it.place, "three voters", || voters(&it.place) == 3);
            let policy = format!("--continuous --copies 2 --regions 2 --at {}", distant_time());
            it.run(&format!("source add cmdb {} {policy}", it.database.url("cmdb"))).done();
            it.run("source set cmdb --standby bonn").done();
            on(&it.place, "bonn", &["source", "set", "cmdb", "--standby-url", &standby.url("standby")]).done();
            enrol_bob(&it, "operator");
            it.sync();
            let committed = SystemClock.monotonic();
            it.database.commit("INSERT INTO device VALUES (2, 'b')");
            it.sync();
            assert_eq!(restored(&it, "restore cmdb --at latest", "copy", &["1 transaction"]), "ab");
            let drill = "drill run cmdb --kind region-loss --identity bob --key room/keys/room.key";
            let ran = on(&it.place, "bonn", &drill.split(' ').collect::<Vec<_>>()).done();
            assert_prints(&ran, &["1 transaction", "is ready for the restore"]);

            it.running = None;
            let plan = "failover plan --region berlin --identity bob --timeout 2m --json";
            wait_for(&it.place, "a plan that counts the journal", || {
                let plan = on(&it.place, "bonn", &plan.split(' ').collect::<Vec<_>>()).documents().pop();
                let loss_ms = plan.and_then(|it| it["sources"][0]["data_loss_ms"].as_u64());
                loss_ms.is_some_and(|ms| u128::from(ms) <= SystemClock.monotonic().since(committed).as_millis())
            });

            // Berlin returns while it is cut off, journals one more transaction, and fails again.
            drop(hosts);
            it.running = Some(start(&it.place, "room"));
            let logged = || it.json("log cmdb --from-agent room/up/agent")["transactions"].as_array().unwrap().len();
            it.database.commit("INSERT INTO device VALUES (8, 'unsent')");
            wait_for(&it.place, "the segment in the spool", || logged() == 2);
            it.running = None;
            let _hosts = ["bonn", "kiel"].map(|site| start(&it.place, site));
            let failover = "failover run --region berlin --identity bob --key room/keys/room.key --timeout 2m --yes";
            let ran = on(&it.place, "bonn", &failover.split(' ').collect::<Vec<_>>()).done();
            assert_prints(&ran, &["Recovery point", "1 transaction"]);

            it.database.commit("INSERT INTO device VALUES (9, 'fenced')");
            it.running = Some(start(&it.place, "room"));
            wait_for(&it.place, "the former agent to drop its slot", || {
                it.database.query("cmdb", "SELECT count(*) FROM pg_replication_slots").trim() == "0"
            });
            it.sync();
            standby.query("standby", "INSERT INTO device VALUES (3, 'c')");
            it.sync();
            assert_eq!(restored(&it, "restore cmdb --at latest", "continued", &[]), "abc");
            assert_eq!(it.json("log cmdb")["transactions"].as_array().unwrap().len(), 2);

            let is_reported = || it.run("status --json").out.contains("unsent_transactions");
            wait_for(&it.place, "the finding", is_reported);
            assert_eq!(it.json("log cmdb --from-agent room/up/agent")["transactions"].as_array().unwrap().len(), 2);
            it.run("failover discard cmdb --yes").done();
            wait_for(&it.place, "the end of the finding", || !is_reported());
        }
    }

    #[test]
    fn an_approval_covers_one_point() {
        for database in Database::postgres("an_approval_covers_one_point", SCRIPT) {
            let it = Continuous::up(database);
            enrol_bob(&it, "security-officer");
            it.run("access set --approvals on").done();
            let first = it.database.commit("INSERT INTO device VALUES (2, 'b')");
            it.sync();
            let latest = "restore cmdb --at latest --to cmdb --replace --yes";
            let approve = format!("approve {} --yes --key room/keys/room.key", requested(&it.place, latest));
            assert_prints(&by(&it.place, "bob", &approve).done(), &[&format!("up to {first}")]);
            let second = it.database.commit("DELETE FROM device");
            it.sync();
            assert_prints(&it.run(latest).ended_with(23), &[&format!("cmdb@after:{second}")]);
            it.run("restore cmdb@latest --to cmdb --replace --yes").ended_with(23);
            it.run(&format!("restore cmdb@after:{first} --to cmdb --replace --yes")).done();
            assert_eq!(names(&it, "cmdb"), "ab");
        }
    }

    #[test]
    fn drills_and_recovery_sets_use_the_journal() {
        for database in Database::postgres("drills_and_recovery_sets_use_the_journal", SCRIPT) {
            let it = Continuous::up(database);
            it.place.source("notes", "CREATE TABLE note (id INTEGER PRIMARY KEY)");
            it.run("set add all cmdb notes").done();
            it.run("backup notes").done();
            it.database.commit("INSERT INTO device VALUES (2, 'b')");
            it.sync();
            let targets = format!("--to cmdb={} --to notes=sqlite:back.db", it.database.url("back"));
            assert_prints(
                &it.run(&format!("restore --set all --at latest {targets}")).done(),
                &["notes is not continuous"],
            );
            assert_eq!(names(&it, "back"), "ab");
            for subject in ["cmdb", "cmdb --kind records", "--set all"] {
                let result = &it.json(&format!("drill run {subject}"))["sources"][0];
                assert!(result["records"] == 2 && result["point"]["transactions"] == 1, "{result}");
            }
        }
    }
}
