//! Prerequisites, the life cycle of the slot, and that neither it nor its reader harms the server.

use std::time::Duration;

use strongroom_connector::log::TransactionLog as _;
use strongroom_connector_postgres::{PostgresLog, PostgresOptions};
use strongroom_core::error::Code;
use strongroom_journal::Entry;
use strongroom_testkit::postgres::{clusters, logical_clusters};

use super::follower::{DEVICES, Follower, SOURCE, log_of};
use crate::postgres::harness::{capture, restore};

const SLOTS: &str = "SELECT database FROM pg_replication_slots";
const RELEASED: &str = "SELECT 1 FROM pg_replication_slots WHERE NOT active";

#[track_caller]
fn assert_log_lost(follower: &mut Follower, reason: &str) {
    let gap = follower.reconnect().unwrap_err();
    assert!(gap.is_log_lost && gap.reason.contains(reason), "{gap}");
}

#[test]
fn slow_the_printed_remedies_make_a_server_ready() {
    for cluster in clusters("the_printed_remedies_make_a_server_ready") {
        let cluster = cluster.again();
        let script = "CREATE ROLE \"Backup\" LOGIN; ALTER SYSTEM SET max_wal_senders = 0;
            ALTER SYSTEM SET max_replication_slots = 0";
        cluster.psql("postgres", script);
        cluster.restart("fast");
        let log = log_of(&cluster.url_as("Backup", "postgres"));
        let missing = log.check(SOURCE).unwrap().missing;
        assert_eq!(missing.len(), 5, "{missing:?}");
        assert_eq!(log.create(SOURCE).unwrap_err().code(), Code::ContinuousNotReady);
        log.remove(SOURCE).unwrap();
        for prerequisite in missing {
            cluster.psql("postgres", &prerequisite.remedy);
        }
        cluster.restart("fast");
        assert_eq!(log.check(SOURCE).unwrap().missing, []);
        assert_eq!(cluster.query("postgres", SLOTS), "");
        log.create(SOURCE).unwrap();
        cluster.recover("standby.signal");
        assert_eq!(log.check(SOURCE).unwrap().missing[0].problem, "the server is a standby");
    }
}

#[test]
fn the_slot_retains_no_wal_and_delays_no_commit_or_shutdown() {
    for cluster in logical_clusters("the_slot_retains_no_wal_and_delays_no_commit_or_shutdown") {
        let database = cluster.database("idle", DEVICES);
        let url = cluster.url(&database);
        let options = PostgresOptions { lock_wait: Duration::from_millis(100), ..PostgresOptions::default() };
        let log = PostgresLog::new(&url, &options).unwrap();
        let mut writer = cluster.hold(&database, "BEGIN; DELETE FROM device;");
        let pid = cluster.query(&database, "SELECT pid FROM pg_stat_activity WHERE state = 'idle in transaction'");
        assert_eq!(log.check(SOURCE).unwrap().missing, []);
        let error = log.create(SOURCE).unwrap_err();
        assert!(
            error.code() == Code::SourceLocked && error.to_string().contains(&format!("process {pid} ")),
            "{error}"
        );
        assert_eq!(cluster.query("postgres", SLOTS), "");
        let mut reports = 0;
        let mut waiting = |_| {
            reports += 1;
            reports != 2 || writer.finish()
        };
        log.create_waiting(SOURCE, &mut waiting).unwrap();
        assert!(reports >= 2);

        // Another database is busy.
        let mut follower = Follower::start(&url);
        let end = cluster.query("postgres", "CREATE TABLE busy AS SELECT 1; SELECT pg_switch_wal()");
        strongroom_testkit::wait::until("the slot to release the WAL", || {
            let position = follower.catch_up().unwrap().position;
            follower.reader().acknowledge(position).unwrap();
            cluster.query("postgres", &format!("CHECKPOINT; SELECT restart_lsn > '{end}' FROM pg_replication_slots"))
                == "t"
        });

        // The server shuts down although this transaction is never acknowledged.
        cluster.psql(&database, "DELETE FROM device WHERE id = 1");
        follower.catch_up().unwrap();
        std::thread::scope(|scope| {
            scope.spawn(|| cluster.restart("fast"));
            assert_eq!(follower.failure().code(), Code::SourceLost);
        });
        cluster.psql(&database, "DELETE FROM device");
        cluster.restart("immediate");
        follower.reconnect().unwrap();
        follower.assert_equals_scan();

        for (name, harmful, safe) in [("max_slot_wal_keep_size", "-1", "1GB"), ("synchronous_standby_names", "*", "")] {
            follower = Follower::start(&url);
            cluster.configure(&format!("{name} = '{harmful}'"), "");
            assert!(matches!(follower.read(), Entry::Gap(gap) if gap.is_log_lost && gap.reason.contains(name)));
            assert_eq!(cluster.query("postgres", "SELECT pid FROM pg_stat_replication WHERE sync_state = 'sync'"), "");
            assert_eq!(log.create(SOURCE).unwrap_err().code(), Code::ContinuousNotReady);
            assert_eq!(cluster.query("postgres", SLOTS), "");
            cluster.configure(&format!("{name} = '{safe}'"), "");
        }
    }
}

#[test]
fn unlimited_wal_is_accepted_on_request_with_a_warning() {
    for cluster in logical_clusters("unlimited_wal_is_accepted_on_request_with_a_warning") {
        cluster.configure("max_slot_wal_keep_size = -1", "");
        let url = cluster.url(&cluster.database("unlimited", DEVICES));
        assert!(log_of(&url).check(SOURCE).unwrap().missing[0].remedy.contains("unlimited_wal=allow"));
        let url = format!("{url}&unlimited_wal=allow");
        let readiness = log_of(&url).check(SOURCE).unwrap();
        assert!(readiness.missing.is_empty() && readiness.findings[0].message.contains("no limit on the WAL"));
        Follower::start(&url).assert_equals_scan();
    }
}

#[test]
fn a_lost_or_recreated_slot_and_another_server_are_gaps() {
    for cluster in logical_clusters("a_lost_or_recreated_slot_and_another_server_are_gaps") {
        let database = cluster.database("lost", DEVICES);
        let url = cluster.url(&database);
        let mut follower = Follower::start(&url);
        log_of(&url).remove(SOURCE).unwrap();
        assert_log_lost(&mut follower, "does not exist");
        cluster.psql(&database, "DELETE FROM device");
        log_of(&url).create(SOURCE).unwrap();
        assert_log_lost(&mut follower, "recreated");

        follower = Follower::start(&url);
        follower.reader = None;
        cluster.recover("recovery.signal");
        assert_log_lost(&mut follower, "timeline");

        follower = Follower::start(&url);
        let base = follower.options.base.clone();
        follower.options.base.insert("system_identifier".into(), "1".into());
        assert_log_lost(&mut follower, "server was replaced");
        follower.options.base = base;

        cluster.wait_for("postgres", RELEASED);
        cluster.configure("max_slot_wal_keep_size = 0", "");
        cluster.psql(&database, &"SELECT pg_switch_wal(); CHECKPOINT;".repeat(2));
        assert_log_lost(&mut follower, "invalidated");
        Follower::start(&url).assert_equals_scan();
    }
}

#[test]
fn slow_a_replacing_restore_succeeds_and_leaves_no_slot_on_the_old_database() {
    for cluster in logical_clusters("a_replacing_restore_succeeds_and_leaves_no_slot_on_the_old_database") {
        let roles = "CREATE ROLE app LOGIN CREATEDB; CREATE ROLE backup LOGIN REPLICATION IN ROLE app;";
        cluster.psql("postgres", &format!("{roles} CREATE DATABASE cmdb OWNER app"));
        cluster.psql("cmdb", &format!("SET ROLE app; {DEVICES}"));
        let url = cluster.url_as("backup", "cmdb");
        let snapshot = capture(&url);
        // The owner may neither end the reader's connections nor drop its slot.
        for (login, leaves_slot) in [("app", true), ("postgres", false)] {
            let mut follower = Follower::start(&url);
            let findings = std::thread::scope(|scope| {
                scope.spawn(|| follower.failure());
                restore(&snapshot, &cluster.url_as(login, "cmdb"), true, login).unwrap()
            });
            assert_eq!(findings.iter().any(|it| it.message.contains("slot")), leaves_slot, "{findings:?}");
            assert_log_lost(&mut follower, if leaves_slot { "database was replaced" } else { "does not exist" });
            log_of(&url).create(SOURCE).unwrap();
            assert_eq!(cluster.query("postgres", SLOTS), "cmdb");
            let old = cluster.query("postgres", "SELECT datname FROM pg_database WHERE datname ~ 'before'");
            cluster.psql("postgres", &format!("DROP DATABASE \"{old}\""));
        }
        cluster.psql("postgres", "ALTER DATABASE cmdb RENAME TO retired");
        log_of(&url).remove(SOURCE).unwrap();
        assert_eq!(cluster.query("postgres", SLOTS), "");
    }
}
