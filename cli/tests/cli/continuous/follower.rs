//! The agent's follower: absorbed intervals, restarts, and the life cycle of the slot.

use super::database::Database;
use super::fixture::Continuous;
use crate::harness::{files_below, holding};
use crate::up::{Running, wait_for};

const SCRIPT: &str = "CREATE TABLE ci (id serial PRIMARY KEY, name text); INSERT INTO ci (name) VALUES ('first');
                      CREATE TABLE session (token text)";

/// The databases that have a slot.
fn slots(it: &Continuous) -> String {
    it.database.query("postgres", "SELECT database FROM pg_replication_slots").trim().to_owned()
}

fn insert(it: &Continuous, name: &str) -> String {
    it.database.commit(&format!("INSERT INTO ci (name) VALUES ('{name}')"))
}

#[track_caller]
fn backup_passes_its_check(it: &Continuous) {
    it.run("backup cmdb").done();
    let journal = &it.json("show cmdb@latest")["journal"];
    assert_eq!(journal["check"], "passed", "{journal}");
}

#[track_caller]
fn names_before(it: &Continuous, transaction: &str) -> String {
    let name = format!("before_{transaction}");
    it.run(&format!("restore cmdb --before {transaction} --to {}", it.database.url(&name))).done();
    it.database.query(&name, "SELECT string_agg(left(name, 20), ' ' ORDER BY id) FROM ci").trim().to_owned()
}

#[test]
fn slow_a_stopped_room_absorbs_the_postgres_log_and_drops_its_slot() {
    for database in Database::postgres("a_stopped_room_absorbs_the_postgres_log_and_drops_its_slot", SCRIPT) {
        let mut it = Continuous::up(database);
        let files = files_below(&it.place.room());
        assert!(!files.iter().any(|file| file.extension().is_some_and(|it| it == "segment")), "it was idle");
        insert(&it, "online");
        backup_passes_its_check(&it);
        insert(&it, "before-the-kill");
        it.running = None;
        let offline = insert(&it, "offline");
        backup_passes_its_check(&it);
        assert_eq!(names_before(&it, &offline), "first online before-the-kill");
        assert_eq!(holding(&it.place.room(), "before-the-kill"), [""; 0]);

        let written =
            it.database.query("cmdb", "INSERT INTO ci (name) VALUES ('last') RETURNING pg_current_wal_insert_lsn()");
        backup_passes_its_check(&it);
        let advanced = format!("SELECT confirmed_flush_lsn > '{}' FROM pg_replication_slots", written.trim());
        assert_eq!(it.database.query("cmdb", &advanced).trim(), "t");
        it.run("source set cmdb --no-continuous").done();
        assert_eq!(slots(&it), "");
    }
}

mod slow {
    use super::*;

    fn status_shows(it: &Continuous, text: &str) {
        wait_for(&it.place, text, || it.run("status --json").out.contains(text));
    }

    #[test]
    fn the_slot_follows_the_pause_the_url_and_the_removal() {
        for database in Database::postgres("the_slot_follows_the_pause_the_url_and_the_removal", SCRIPT).take(1) {
            let mut it = Continuous::up(database);
            it.run("schedule pause cmdb").done();
            assert_eq!(slots(&it), "");
            it.database.query("postgres", "CREATE DATABASE moved TEMPLATE cmdb; CREATE ROLE reader LOGIN SUPERUSER");
            it.run("schedule resume cmdb").done();
            wait_for(&it.place, "a new slot", || slots(&it) == "cmdb");
            let Database::Postgres(server) = &it.database else { unreachable!() };
            it.run(&format!("source set cmdb --url {}", server.url_as("reader", "moved"))).done();
            wait_for(&it.place, "the slot to move", || slots(&it) == "moved");
            it.run("backup cmdb").done();

            it.running = None;
            it.database.query("postgres", "ALTER ROLE reader NOLOGIN");
            let removed = it.run("source rm cmdb --yes").done();
            assert!(removed.err.contains("still retains WAL"), "{}", removed.err);
            status_shows(&it, "pg_drop_replication_slot");
            it.running = Some(Running::again(&it.place));
            status_shows(&it, "slot_not_dropped");
            it.database.query("postgres", "ALTER ROLE reader LOGIN");
            wait_for(&it.place, "the slot to be dropped", || slots(&it).is_empty());
        }
    }

    #[test]
    fn a_full_spool_and_a_failed_backup_lose_nothing_in_a_cluster() {
        for database in Database::postgres("a_full_spool_and_a_failed_backup_lose_nothing_in_a_cluster", SCRIPT).take(1)
        {
            let mut it = Continuous::cluster(database);
            let configure = |it: &mut Continuous, lines: &[&str]| it.site.as_mut().unwrap().configure("a1", lines);
            configure(&mut it, &["spool_bytes_max = 100"]);
            insert(&it, "spool");
            status_shows(&it, "can't add the journal to its spool");
            configure(&mut it, &["spool_bytes_max = 100000000", "spool_free_bytes_min = 1000000000000000"]);
            insert(&it, "volume");
            status_shows(&it, "volume_full");
            configure(&mut it, &["spool_free_bytes_min = 0", "pg_dump = \"/bin/false\""]);
            it.sync();
            it.run("backup cmdb --full").ended_with(24);
            let last = insert(&it, "last");
            it.sync();
            assert_eq!(names_before(&it, &last), "first spool volume");
            it.run("source rm cmdb --yes").done();
            wait_for(&it.place, "the slot to be dropped", || slots(&it).is_empty());
        }
    }

    #[test]
    fn a_move_hands_over_the_slot() {
        for database in Database::postgres("a_move_hands_over_the_slot", SCRIPT).take(1) {
            let mut it = Continuous::cluster(database);
            it.site.as_mut().unwrap().enrol_agent("a2");
            let grants = "GRANT SELECT ON ci, ci_id_seq, session TO reader";
            it.database.query("cmdb", &format!("CREATE ROLE reader LOGIN REPLICATION; {grants}"));
            let Database::Postgres(server) = &it.database else { unreachable!() };
            let url = server.url_as("reader", "cmdb");
            it.run(&format!("source move cmdb --yes --agent a2 --no-restore --url {url}")).done();
            wait_for(&it.place, "a1 to let go", || files_below(&it.place.path("a1/sources/slots")).is_empty());
            it.sync();
            insert(&it, "moved");
            backup_passes_its_check(&it);
            assert_eq!(slots(&it), "cmdb");
        }
    }

    #[test]
    fn an_unlogged_mysql_write_fails_the_check() {
        let script = "CREATE TABLE ci (id int AUTO_INCREMENT PRIMARY KEY, name text)";
        for database in Database::mysql("an_unlogged_mysql_write_fails_the_check", script) {
            let it = Continuous::up(database);
            insert(&it, "first");
            backup_passes_its_check(&it);
            it.database.query("cmdb", "SET sql_log_bin = 0; UPDATE ci SET name = 'hidden'");
            let last = insert(&it, "last");
            it.run("backup cmdb --full").done();
            assert_eq!(it.json("show cmdb@latest")["journal"]["check"], "failed");
            status_shows(&it, "journal_mismatch");
            let refused = it.run(&format!("restore cmdb --before {last} --to {}", it.database.url("back")));
            assert_ne!(refused.code, Some(0), "{}", refused.out);
        }
    }

    #[test]
    fn a_gap_is_closed_without_a_coordinator() {
        for database in Database::postgres("a_gap_is_closed_without_a_coordinator", SCRIPT).take(1) {
            let mut it = Continuous::cluster(database);
            let site = it.site.as_mut().unwrap();
            let spooled =
                |site: &crate::cluster::site::Site| site.log("a1").matches("a snapshot is in the spool").count();
            site.daemons.kill("m0");
            site.configure("a1", &["alone_after_s = 10"]);
            let before = spooled(site);
            it.database.commit("ALTER TABLE ci ADD COLUMN rack int");
            wait_for(&it.place, "a snapshot", || spooled(site) > before);
            insert(&it, "offline");
            let last = insert(&it, "last");
            it.site.as_mut().unwrap().daemons.start("m0");
            it.sync();
            assert_eq!(names_before(&it, &last), "first offline");
            backup_passes_its_check(&it);
        }
    }

    #[test]
    fn excluded_classes_and_a_lost_cache_leave_no_wrong_journal() {
        for database in Database::postgres("excluded_classes_and_a_lost_cache_leave_no_wrong_journal", SCRIPT).take(1) {
            let it = Continuous::up(database);
            let profile = "name = \"own\"\nproduct = \"Own\"\nabout = \"\"\n[classes.session]\nrole = \"transient\"\n";
            std::fs::write(it.place.path("own.toml"), profile).unwrap();
            it.run("source set cmdb --profile own.toml").done();
            it.run("backup cmdb").done();
            it.database.commit("INSERT INTO session VALUES ('a'); UPDATE session SET token = 'b'");
            backup_passes_its_check(&it);
            assert!(!it.run("log cmdb").done().out.contains("session"));

            insert(&it, "kept");
            let last = insert(&it, "last");
            it.sync();
            for entry in std::fs::read_dir(it.place.room().join("cache")).unwrap().map(Result::unwrap) {
                std::fs::rename(entry.path(), it.place.path("").join(entry.file_name())).unwrap();
            }
            wait_for(&it.place, "a new interval", || {
                it.run("backup cmdb").done();
                it.json("show cmdb@latest")["journal"]["check"] == "passed"
            });
            assert_eq!(names_before(&it, &last), "first kept");
        }
    }
}
