//! The stream gives the records of a scan, and exactly the transactions that the snapshot lacks.

use strongroom_connector_postgres::LARGE_OBJECT_CLASS;
use strongroom_journal::{Change, Entry, Operation, TransactionId};
use strongroom_testkit::postgres::logical_clusters;

use super::follower::{DEVICES, Follower, POLL};
use crate::postgres::values::{VALUES, encoded_database};

/// Deletes and inserts every row again. With a full identity, old tuples have every type too.
const REWRITE_ROWS: &str = r"SELECT format('WITH d AS (DELETE FROM %I t RETURNING t AS r) INSERT INTO %1$I SELECT (r).* FROM d',
    tablename) FROM pg_tables WHERE schemaname = 'public' \gexec";
const FULL_IDENTITY: &str = r"SELECT format('ALTER TABLE %I REPLICA IDENTITY FULL', tablename)
    FROM pg_tables WHERE schemaname = 'public' \gexec";

const UNUSUAL_SETTINGS: &str = "timezone = 'Asia/Kathmandu'\ndatestyle = 'German'\nintervalstyle = sql_standard\n\
    extra_float_digits = -3\nbytea_output = escape\nquote_all_identifiers = on";

#[test]
fn every_type_and_encoding_gives_the_records_of_a_scan() {
    for cluster in logical_clusters("every_type_and_encoding_gives_the_records_of_a_scan") {
        let domains = "CREATE DOMAIN yes AS bool; CREATE DOMAIN mask AS varbit;
            CREATE TABLE domains AS SELECT true::yes, B'10'::mask, '-Infinity'::float4, 'null'::text;";
        let script = [VALUES, include_str!("../sql/edges.sql"), domains, FULL_IDENTITY].concat();
        let database = cluster.database("types", &script);
        cluster.configure(UNUSUAL_SETTINGS, "");
        let mut follower = Follower::start(&cluster.url(&database));
        cluster.psql(&database, REWRITE_ROWS);
        follower.assert_equals_scan();
        assert_eq!(follower.transactions(), 11);

        // The last one has no equivalent in Unicode, so its table is stored unconverted.
        for (encoding, bytes) in [
            ("SQL_ASCII", "ff5c27"),
            ("LATIN1", "e98f27e9"),
            ("EUC_JP", "a4a25c8eb18fb0a1"),
            ("EUC_TW", "c4a18ea2a1a127"),
            ("WIN1252", "81805c"),
        ] {
            let script = format!(
                "SET client_encoding TO UTF8; CREATE TABLE \"§\" AS SELECT w AS \"°\", ARRAY[w], to_jsonb(w)
                FROM convert_from('\\x{bytes}', '{encoding}') w; {FULL_IDENTITY}"
            );
            let database = encoded_database(&cluster, encoding, &script);
            follower = Follower::start(&cluster.url(&database));
            cluster.psql(&database, REWRITE_ROWS);
            follower.assert_equals_scan();
            assert_eq!(follower.transactions(), 1, "{encoding}");
        }
    }
}

const SHAPES: &str = r#"CREATE TABLE toasted (id text PRIMARY KEY, body text, n int);
    ALTER TABLE toasted ALTER id SET STORAGE EXTERNAL, ALTER body SET STORAGE EXTERNAL;
    INSERT INTO toasted VALUES ('a', repeat('x', 90000), 1), (repeat('k', 2300), repeat('y', 9000), 1);
    CREATE TABLE keyless (LIKE toasted INCLUDING STORAGE);
    ALTER TABLE keyless REPLICA IDENTITY FULL, ALTER id DROP NOT NULL;
    INSERT INTO keyless TABLE toasted UNION ALL TABLE toasted UNION ALL SELECT NULL, NULL, NULL;
    ALTER TABLE keyless ADD later int DEFAULT 5;
    CREATE TABLE generated (gone int, n int, id int GENERATED ALWAYS AS (n * 2) STORED PRIMARY KEY,
        other int GENERATED ALWAYS AS (n * 3) STORED);
    ALTER TABLE generated DROP gone;
    SELECT 'ALTER TABLE generated ADD lazy int GENERATED ALWAYS AS (n) VIRTUAL' WHERE :SERVER_VERSION_NUM >= 180000 \gexec
    CREATE TABLE indexed (id int NOT NULL UNIQUE); ALTER TABLE indexed REPLICA IDENTITY USING INDEX indexed_id_key;
    CREATE TABLE parted (id int PRIMARY KEY, v text) PARTITION BY RANGE (id);
    CREATE TABLE low PARTITION OF parted FOR VALUES FROM (0) TO (10);
    CREATE TABLE high (v text, id int NOT NULL); ALTER TABLE parted ATTACH PARTITION high DEFAULT;
    CREATE TABLE router (ports int, PRIMARY KEY (id)) INHERITS (device);
    CREATE TABLE "a.b: ""c"", d" ("select" int PRIMARY KEY REFERENCES device ON DELETE CASCADE, " new-tuple:[" text);
    CREATE UNLOGGED TABLE scratch (id int); SELECT lo_create(9);"#;

const CHANGES: &str = r#"UPDATE toasted SET n = 2; UPDATE toasted SET id = 'b' WHERE id = 'a';
    UPDATE keyless SET n = 2; DELETE FROM keyless WHERE ctid = (SELECT min(ctid) FROM keyless);
    INSERT INTO generated (n) VALUES (1), (2); UPDATE generated SET n = n + 5; DELETE FROM generated WHERE n = 6;
    INSERT INTO indexed VALUES (1); UPDATE indexed SET id = 2;
    INSERT INTO parted VALUES (3, 'x'), (30, 'y'); TRUNCATE parted, scratch;
    INSERT INTO parted VALUES (1, 'a'), (2, 'b'); UPDATE parted SET id = 11 WHERE id = 1;
    INSERT INTO router (name, ports) VALUES ('r', 8); UPDATE device SET name = upper(name);
    INSERT INTO "a.b: ""c"", d" VALUES (1, 'it''s'), (2, ''); DELETE FROM device WHERE id = 2;
    INSERT INTO device VALUES (1, 'a'), (50, 'b') ON CONFLICT (id) DO UPDATE SET name = NULL;
    BEGIN; SAVEPOINT s; DELETE FROM device; ROLLBACK TO s; INSERT INTO device DEFAULT VALUES; COMMIT;
    BEGIN; INSERT INTO device DEFAULT VALUES; PREPARE TRANSACTION 'yes'; COMMIT PREPARED 'yes';
    BEGIN; DELETE FROM device; PREPARE TRANSACTION 'no'; ROLLBACK PREPARED 'no';
    SELECT pg_logical_emit_message(true, 'a', 'COMMIT 1'), pg_logical_emit_message(false, 'a', '\xff'::bytea);
    INSERT INTO scratch VALUES (1); SELECT lo_put(9, 0, 'x'), lo_create(10);"#;

#[test]
fn toast_partitions_inheritance_and_generated_keys_replay_to_a_scan() {
    for cluster in logical_clusters("toast_partitions_inheritance_and_generated_keys_replay_to_a_scan") {
        let database = cluster.database("shapes", &[DEVICES, SHAPES].concat());
        let mut follower = Follower::start(&cluster.url(&database));
        cluster.psql(&database, CHANGES);
        follower.assert_equals_scan();
        assert!(follower.entries.iter().any(|entry| matches!(entry,
            Entry::Change(Change { operation: Operation::Update { old: Some(_), unchanged, .. }, .. }) if unchanged.len() == 1)));
        let uncovered: Vec<String> = follower.reader().coverage().uncovered.into_keys().collect();
        assert_eq!(uncovered, [LARGE_OBJECT_CLASS, "public.scratch"]);

        // An excluded class leaves no trace, and resuming repeats nothing.
        follower.options.schemas.remove("public.toasted");
        follower.reconnect().unwrap();
        follower.entries.clear();
        cluster.psql(&database, "DELETE FROM toasted; TRUNCATE toasted");
        follower.catch_up().unwrap();
        assert_eq!(follower.entries.len(), 1);
    }
}

#[test]
fn transactions_are_aligned_with_the_snapshot_by_id() {
    for cluster in logical_clusters("transactions_are_aligned_with_the_snapshot_by_id") {
        let database = cluster.database("aligned", DEVICES);
        drop(Follower::start(&cluster.url(&database)));
        cluster.configure("synchronous_commit = off\nsynchronous_standby_names = absent", "");
        let insert = "INSERT INTO device DEFAULT VALUES;";
        let mut open = cluster.hold(&database, &format!("BEGIN; SAVEPOINT s; {insert} RELEASE s;"));
        // This commit is in the WAL before the snapshot, but invisible while it waits for the standby.
        let mut waiting = cluster.hold(&database, "SET synchronous_commit TO on; SET statement_timeout TO '1min';");
        waiting.go_on(insert);
        let waiter = "FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
        cluster.wait_for(&database, &format!("SELECT 1 {waiter}"));
        let xid = cluster.query(&database, &format!("SELECT backend_xid {waiter}")).parse().unwrap();
        // These later ones are in the snapshot, so they are skipped, and cause no gap.
        cluster.psql(&database, &format!("{insert} CREATE TABLE gone AS SELECT 1; DELETE FROM gone; DROP TABLE gone"));

        let mut follower = Follower::after_snapshot(&cluster.url(&database));
        follower.reader().request_mark().unwrap();
        let early = follower.reader().next(POLL * 6);
        cluster.psql(&database, &format!("SELECT pg_cancel_backend(pid) {waiter}"));
        assert_eq!((early.unwrap(), follower.read()), (None, Entry::Begin(TransactionId::Xid(xid))));
        assert!(waiting.finish());

        // An open transaction delays nothing, and a mark covers commits that are not flushed yet.
        cluster.psql(&database, insert);
        let mark = follower.assert_equals_scan();
        assert!(follower.entries.iter().all(|entry| !matches!(entry, Entry::Commit(it) if it.time > mark.time)));
        follower.reader().acknowledge(mark.position).unwrap();
        follower.reconnect().unwrap();
        open.go_on("COMMIT;");
        assert!(open.finish());
        follower.assert_equals_scan();
        assert_eq!(follower.transactions(), 3);
    }
}
