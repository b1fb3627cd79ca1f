//! What the stream does not describe is a gap, and routine maintenance is not.

use strongroom_connector::log::TransactionLog as _;
use strongroom_testkit::postgres::logical_clusters;

use super::follower::{DEVICES, Follower, SOURCE, log_of};
use crate::postgres::values::encoded_database;

const OBJECTS: &str = "CREATE TYPE state AS ENUM ('up'); CREATE TABLE port (id int PRIMARY KEY, state state);
    INSERT INTO port VALUES (1, 'up'); CREATE MATERIALIZED VIEW ids AS SELECT id FROM device; CREATE UNIQUE INDEX ON ids (id);";

const MAINTENANCE: &str = "VACUUM (FREEZE, ANALYZE); REINDEX TABLE device; REFRESH MATERIALIZED VIEW ids;
    TRUNCATE device; INSERT INTO device DEFAULT VALUES; REFRESH MATERIALIZED VIEW CONCURRENTLY ids;
    CREATE TEMP TABLE work (id serial PRIMARY KEY, v text CHECK (v > '')); CREATE TEMP VIEW seen AS TABLE work;
    INSERT INTO work DEFAULT VALUES; ANALYZE work; BEGIN; DROP TABLE port; ROLLBACK; CREATE ROLE somebody;";

#[test]
fn ddl_opens_a_gap_and_maintenance_does_not() {
    for cluster in logical_clusters("ddl_opens_a_gap_and_maintenance_does_not") {
        let database = encoded_database(&cluster, "WIN1252", &[DEVICES, OBJECTS].concat());
        let url = cluster.url(&database);
        let mut follower = Follower::start(&url);
        let session = cluster.hold(&database, MAINTENANCE);
        follower.catch_up().unwrap();
        drop(session);
        follower.reconnect().unwrap();
        follower.assert_equals_scan();
        drop(follower);

        for statement in [
            "CREATE PUBLICATION everything FOR ALL TABLES",
            "TRUNCATE device RESTART IDENTITY",
            "VACUUM FULL port",
            "CREATE INDEX ON port (state); COMMENT ON TABLE port IS 'x'; GRANT SELECT ON port TO somebody",
            "CREATE VIEW seen AS SELECT state FROM port; DROP VIEW seen",
        ] {
            let mut follower = Follower::after_snapshot(&url);
            cluster.psql(&database, &format!("{statement}; INSERT INTO device DEFAULT VALUES"));
            follower.catch_up().expect(statement);
            follower.assert_equals_scan();
        }

        for (statement, reason) in [
            ("ALTER TYPE state RENAME VALUE 'up' TO 'on'", "schema changed"),
            ("ALTER TABLE device ADD size int DEFAULT 4", "schema changed"),
            ("ALTER TABLE port ALTER id TYPE int USING id + 1", "schema changed"),
            ("ALTER TABLE port RENAME TO other; DELETE FROM other; ALTER TABLE other RENAME TO port", "schema changed"),
            ("CREATE TABLE brief AS SELECT 1; DROP TABLE brief", "schema changed"),
            ("ALTER TABLE port SET UNLOGGED; DELETE FROM port; ALTER TABLE port SET LOGGED", "public.port"),
            (r"INSERT INTO device (name) VALUES (E'\x81')", "Unicode (public.device)"),
            ("DROP TABLE port", "schema changed"),
        ] {
            let mut follower = Follower::after_snapshot(&url);
            follower.catch_up().unwrap();
            cluster.psql(&database, statement);
            let gap = follower.catch_up().expect_err(statement);
            assert!(gap.to_string().contains(reason) && !gap.is_log_lost, "{statement}: {gap}");
            // An agent that was stopped at the time finds it too.
            assert!(follower.reconnect().and_then(|()| follower.catch_up()).is_err(), "{statement}");
        }
    }
}

#[test]
fn tables_without_replica_identity_stay_writable_and_are_listed() {
    for cluster in logical_clusters("tables_without_replica_identity_stay_writable_and_are_listed") {
        let script = "CREATE TABLE a (id int); CREATE TABLE b (id int NOT NULL UNIQUE);
            CREATE TABLE c (id int PRIMARY KEY DEFERRABLE); CREATE TABLE d (id int PRIMARY KEY, n serial UNIQUE);
            ALTER TABLE d REPLICA IDENTITY USING INDEX d_n_key; CREATE UNLOGGED TABLE e ();";
        let database = cluster.database("identity", &[DEVICES, script].concat());
        let (url, before) = (cluster.url(&database), cluster.dump_lines(&database));
        let findings = log_of(&url).check(SOURCE).unwrap().findings;
        log_of(&url).create(SOURCE).unwrap();
        assert_eq!(cluster.dump_lines(&database), before, "no publication, and no altered table");
        assert_eq!(findings.len(), 5);
        assert!(findings[4].message.contains("unlogged"));
        for (finding, change) in findings[..4].iter().zip(["UPDATE # SET id = 2", "DELETE FROM #"].iter().cycle()) {
            assert!(finding.message.contains("REPLICA IDENTITY FULL"));
            let mut follower = Follower::after_snapshot(&url);
            cluster.psql(&database, &format!("INSERT INTO {} VALUES (1)", finding.subject));
            follower.catch_up().unwrap();
            cluster.psql(&database, &change.replace('#', &finding.subject));
            assert_eq!(follower.catch_up().unwrap_err().class.as_ref(), Some(&finding.subject));
        }
    }
}

#[test]
fn slow_an_oversized_row_is_a_gap_unless_its_class_is_excluded() {
    for cluster in logical_clusters("an_oversized_row_is_a_gap_unless_its_class_is_excluded") {
        let database = cluster.database("oversized", &format!("{DEVICES} CREATE TABLE file (content text)"));
        let mut follower = Follower::start(&cluster.url(&database));
        cluster.psql(&database, "INSERT INTO file VALUES (repeat(repeat('x', 1024), 50000)); DELETE FROM device");
        assert!(follower.catch_up().unwrap_err().reason.contains("too large"));
        follower.options.schemas.remove("public.file");
        follower.reconnect().unwrap();
        follower.catch_up().unwrap();
        assert_eq!(follower.transactions(), 1);
    }
}
