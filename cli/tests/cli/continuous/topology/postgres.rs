//! One event at a time, on PostgreSQL.

use strongroom_core::time::WallTime;
use strongroom_platform::clock::{Clock as _, SystemClock};
use strongroom_testkit::copy_dir::copy_dir;
use strongroom_testkit::postgres::Cluster;

use super::lost_commits;
use crate::continuous::database::Database;
use crate::continuous::fixture::Continuous;
use crate::mysql::assert_prints;
use crate::support::webhook::Webhook;
use crate::up::{Running, wait_for};

const SCRIPT: &str = "CREATE TABLE ci (id serial PRIMARY KEY, name text); INSERT INTO ci (name) VALUES ('first');
    CREATE UNLOGGED TABLE cache (key text)";
const NAMES: &str = "SELECT string_agg(name, ' ' ORDER BY id) FROM ci";
const SLOTS: &str = "SELECT count(*) FROM pg_replication_slots WHERE slot_name ~ '^strongroom'";

fn server(it: &Continuous) -> &Cluster {
    let Database::Postgres(server) = &it.database else { unreachable!() };
    server
}

/// A continuous source with a read-only login, whose URL lists a primary and its standby, and that standby.
fn with_standby(database: Database) -> (Continuous, Cluster) {
    start_with_standby(database, Continuous::up_at)
}

fn start_with_standby(database: Database, start: fn(Database, &str) -> Continuous) -> (Continuous, Cluster) {
    let Database::Postgres(primary) = &database else { unreachable!() };
    primary.psql("cmdb", "CREATE ROLE backup LOGIN REPLICATION; GRANT SELECT ON ci, ci_id_seq, cache TO backup");
    let standby = primary.standby();
    let url = standby.url_with(primary, "cmdb").replace("user=postgres", "user=backup");
    (start(database, &url), standby)
}

fn insert(server: &Cluster, name: &str) {
    server.psql("cmdb", &format!("INSERT INTO ci (name) VALUES ('{name}')"));
}

/// A recoverable time that is after every commit so far, by more than the error of the server's clock.
fn settled_time(it: &Continuous) -> String {
    it.sync();
    it.sync()
}

#[track_caller]
fn names_at(it: &Continuous, server: &Cluster, time: &str) -> String {
    let name = server.name("restored");
    it.run(&format!("restore cmdb --at {time} --to {}", server.url(&name))).done();
    server.query(&name, NAMES)
}

#[test]
fn commits_that_a_failover_loses_are_reported_and_applied_again() {
    for database in Database::postgres("commits_that_a_failover_loses_are_reported_and_applied_again", SCRIPT) {
        let (it, standby) = with_standby(database);
        let webhook = Webhook::start();
        it.run(&format!("notify set --webhook {}", webhook.url())).done();
        it.run(&format!("source set cmdb --write-url {}", standby.url_with(server(&it), "cmdb"))).done();
        insert(server(&it), "replicated");
        it.sync();
        standby.catch_up_with(server(&it));
        standby.stop("fast");
        insert(server(&it), "lost-1");
        it.run("backup cmdb").done();
        insert(server(&it), "lost-2");
        server(&it).psql("cmdb", "UPDATE ci SET name = 'renamed' WHERE id = 1");
        let before = settled_time(&it);
        server(&it).stop("immediate");
        standby.resume();
        standby.promote();

        let (message, command) = lost_commits(&it);
        assert!(message.contains("has lost 3 committed transactions. "), "{message}");
        wait_for(&it.place, "a notification", || webhook.events("warning").iter().any(|it| it["message"] == message));
        it.sync();
        // These use the ids of the lost transactions again, and that of one lost row.
        standby.psql("cmdb", "INSERT INTO ci VALUES (4, 'reused');");
        standby.psql("cmdb", &"UPDATE ci SET name = name WHERE id = 2;".repeat(20));
        it.sync();
        assert_eq!(it.json("log cmdb --limit 0")["transactions"].as_array().unwrap().len(), 25);
        assert_prints(&it.run("log cmdb"), &["new timeline", &command]);
        assert_eq!(names_at(&it, &standby, &before), "renamed replicated lost-1 lost-2");

        let applied = it.run(&format!("{command} --yes"));
        assert_prints(&applied, &["conflict", "public.ci:4"]);
        assert_eq!(standby.query("cmdb", NAMES), "renamed replicated lost-1 reused");
    }
}

#[test]
fn slow_a_cluster_reports_lost_commits_and_the_classes_that_its_journal_lacks() {
    for database in Database::postgres("a_cluster_reports_lost_commits_and_the_classes_that_its_journal_lacks", SCRIPT)
    {
        let (it, standby) = start_with_standby(database, Continuous::cluster_at);
        assert_prints(&it.run("status"), &["public.cache", "unlogged"]);
        let without_key = it.site.as_ref().unwrap().daemons.ask(&["status"]);
        assert_prints(&without_key, &["1 class; --key shows the names"]);
        assert!(!without_key.out.contains("public.cache"));

        standby.catch_up_with(server(&it));
        standby.stop("fast");
        insert(server(&it), "lost");
        let before = settled_time(&it);
        server(&it).stop("immediate");
        standby.resume();
        standby.promote();
        let (message, command) = lost_commits(&it);
        assert!(message.contains("has lost 1 committed transaction. "), "{message}");
        it.sync();
        assert_eq!(names_at(&it, &standby, &before), "first lost");
        let writer = standby.url_with(server(&it), "cmdb");
        it.run(&format!("source set cmdb --agent a1 --write-url {writer}")).done();
        it.run(&format!("{command} --agent a1 --yes")).done();
        assert_eq!(standby.query("cmdb", NAMES), "first lost");
    }
}

#[test]
fn a_database_that_is_put_back_is_not_mixed_with_its_later_history() {
    for database in Database::postgres("a_database_that_is_put_back_is_not_mixed_with_its_later_history", SCRIPT) {
        let mut it = Continuous::up(database);
        server(&it).stop("fast");
        server(&it).save_image();
        server(&it).resume();
        insert(server(&it), "undone");
        let before = settled_time(&it);
        assert_eq!(it.json("log cmdb")["gaps"].as_array().unwrap().len(), 0, "a restart is no gap");
        assert_eq!(it.json("status")["not_in_journal"][0]["class"], "public.cache");

        it.running.take().unwrap().terminate();
        server(&it).stop("immediate");
        server(&it).revert_to_image();
        server(&it).resume();
        insert(server(&it), "instead");
        server(&it).psql("postgres", "SELECT pg_switch_wal(); CREATE TABLE beyond_the_journal ()");
        it.running = Some(Running::again(&it.place));
        it.sync();
        assert_eq!(names_at(&it, server(&it), "latest"), "first instead");
        assert_eq!(names_at(&it, server(&it), &before), "first undone");
        assert_prints(&it.run("log cmdb"), &["reset to an earlier state"]);
    }
}

#[test]
fn an_idle_database_that_is_put_back_loses_no_commit_with_a_reused_id() {
    for database in Database::postgres("an_idle_database_that_is_put_back_loses_no_commit_with_a_reused_id", SCRIPT) {
        let mut it = Continuous::up(database);
        server(&it).stop("fast");
        server(&it).save_image();
        server(&it).resume();
        server(&it)
            .psql("postgres", "DO $$ BEGIN FOR n IN 1..200 LOOP PERFORM txid_current(); COMMIT; END LOOP; END $$");
        it.run("backup cmdb").done();
        it.sync();

        it.running.take().unwrap().terminate();
        server(&it).stop("immediate");
        server(&it).revert_to_image();
        server(&it).resume();
        server(&it).psql("postgres", "SELECT pg_switch_wal(); CREATE TABLE beyond_the_journal ()");
        insert(server(&it), "instead");
        it.running = Some(Running::again(&it.place));
        it.sync();
        assert_eq!(names_at(&it, server(&it), "latest"), "first instead");
        assert_prints(&it.run("log cmdb"), &["reset to an earlier state"]);
    }
}

#[test]
fn the_gap_after_an_agent_is_put_back_begins_where_the_depots_journal_ends() {
    for database in Database::postgres("the_gap_after_an_agent_is_put_back_begins_where_the_journal_ends", SCRIPT) {
        let mut it = Continuous::up(database);
        let folders = ["cache", "spool", "state/agent"].map(|name| (it.place.room().join(name), it.place.path(name)));
        it.running.take().unwrap().terminate();
        for (folder, image) in &folders {
            copy_dir(folder, image);
        }
        server(&it).stop("fast");
        server(&it).save_image();
        server(&it).resume();
        it.running = Some(Running::again(&it.place));
        insert(server(&it), "undone");
        it.sync();

        it.running.take().unwrap().terminate();
        let stopped = SystemClock.wall();
        for (folder, image) in &folders {
            std::fs::remove_dir_all(folder).unwrap();
            copy_dir(image, folder);
        }
        server(&it).stop("immediate");
        server(&it).revert_to_image();
        server(&it).resume();
        insert(server(&it), "instead");
        it.running = Some(Running::again(&it.place));
        // The snapshot that the agent requests would wait for a minute.
        let status = || it.run("status --json").documents().into_iter().next();
        wait_for(&it.place, "the gap", || {
            status().is_some_and(|status| status["sources"][0]["journal"]["gaps"][0].is_object())
        });
        it.run("backup cmdb").done();
        it.sync();
        let gap = &it.json("status")["sources"][0]["journal"]["gaps"][0];
        assert!(WallTime::parse(gap["from"].as_str().unwrap()).unwrap() < stopped, "{gap}");
        assert_eq!(names_at(&it, server(&it), "latest"), "first instead");
    }
}

#[test]
fn the_journal_follows_a_cutover_and_leaves_no_slot() {
    for database in Database::postgres("the_journal_follows_a_cutover_and_leaves_no_slot", SCRIPT) {
        let (it, standby) = with_standby(database);
        server(&it).configure("default_transaction_read_only = on", "local replication all trust");
        standby.catch_up_with(server(&it));
        standby.promote();
        insert(&standby, "moved");
        it.sync();
        assert_eq!(names_at(&it, &standby, "latest"), "first moved");
        wait_for(&it.place, "the former slot to be dropped", || server(&it).query("postgres", SLOTS) == "0");
        assert!(!it.run("status").out.contains("has lost"));
    }
}

#[test]
fn a_restore_writes_to_the_primary() {
    for database in Database::postgres("a_restore_writes_to_the_primary", SCRIPT) {
        let Database::Postgres(primary) = &database else { unreachable!() };
        let (standby, place) = (primary.standby(), crate::harness::Place::empty());
        let url = standby.url_with(primary, "cmdb").replace("read-write", "any");
        place.run(&["init"]).done();
        place.run(&["source", "add", "cmdb", &url]).done();
        place.run(&["backup", "cmdb"]).done();
        primary.psql("cmdb", "DELETE FROM ci");
        place.run(&["restore", "cmdb@latest", "--record", "public.ci:1", "--to", "cmdb"]).done();
        assert_eq!(primary.query("cmdb", NAMES), "first");
    }
}

#[test]
fn slow_an_agent_that_is_put_back_with_its_database_starts_a_new_interval() {
    for database in Database::postgres("an_agent_that_is_put_back_with_its_database_starts_a_new_interval", SCRIPT) {
        let mut it = Continuous::cluster(database);
        let (agent, image) = (it.place.path("a1"), it.place.path("a1-image"));
        it.site.as_mut().unwrap().kill("a1");
        server(&it).stop("fast");
        server(&it).save_image();
        assert!(std::process::Command::new("cp").arg("-a").arg(&agent).arg(&image).status().unwrap().success());
        server(&it).resume();
        it.site.as_mut().unwrap().start("a1");
        insert(server(&it), "undone");
        let before = settled_time(&it);
        // Only the agent knows that an idle source has not changed since its last segment.
        insert(server(&it), "last");
        it.sync();

        it.site.as_mut().unwrap().kill("a1");
        server(&it).stop("immediate");
        server(&it).revert_to_image();
        std::fs::remove_dir_all(&agent).unwrap();
        std::fs::rename(&image, &agent).unwrap();
        server(&it).resume();
        it.site.as_mut().unwrap().start("a1");
        it.site.as_ref().unwrap().wait_for("cmdb", 3);
        it.sync();
        assert_eq!(names_at(&it, server(&it), "latest"), "first");
        assert_eq!(names_at(&it, server(&it), &before), "first undone");
    }
}

#[test]
fn slow_a_synchronised_failover_slot_needs_no_gap() {
    let test = "a_synchronised_failover_slot_needs_no_gap";
    for database in Database::postgres(test, SCRIPT) {
        let Database::Postgres(primary) = &database else { unreachable!() };
        if primary.version() < 17 {
            strongroom_testkit::not_run::not_run(test, "PostgreSQL 17: run scripts/check.sh --full topology");
            continue;
        }
        let (it, standby) = with_standby(database);
        server(&it).psql("postgres", "SELECT pg_create_physical_replication_slot('standby', true)");
        standby.configure("primary_slot_name = standby\nhot_standby_feedback = on\nsync_replication_slots = on", "");
        wait_for(&it.place, "the standby to copy the slot", || {
            server(&it).psql("cmdb", "UPDATE ci SET name = name; CHECKPOINT");
            standby.query("postgres", &format!("{SLOTS} AND synced AND NOT temporary")) == "1"
        });
        insert(server(&it), "before");
        server(&it).stop("fast");
        standby.promote();
        insert(&standby, "after");
        it.sync();
        assert_eq!(names_at(&it, &standby, "latest"), "first before after");
        it.run("backup cmdb").done();
        assert_eq!(it.json("show cmdb@latest")["journal"]["check"], "passed");
        assert_eq!(it.json("log cmdb")["gaps"].as_array().unwrap().len(), 0);
    }
}
