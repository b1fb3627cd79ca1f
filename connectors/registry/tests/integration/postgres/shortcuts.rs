//! Which tables an increment reads by row version, and the reasons that it gives for the others.

use strongroom_backup::capture::scan::Scan;
use strongroom_connector::source::Source;
use strongroom_core::error::Code;
use strongroom_testkit::postgres::clusters;

use crate::postgres::harness::{options, source};
use strongroom_testkit::engine::differential::Differential;

const DOUBTFUL: &str = "CREATE TABLE named AS SELECT; CREATE VIEW old AS SELECT;
    CREATE DOMAIN names AS regclass[]; CREATE TYPE wrapper AS (inside names); CREATE TYPE span AS RANGE (subtype = regclass);
    CREATE TABLE nested AS SELECT ARRAY[ROW('{old}')::wrapper] AS value;
    CREATE TABLE ranged AS SELECT '[old,old]'::span AS value;
    CREATE TABLE acl AS SELECT acldefault('r', 10) AS value;
    CREATE ACCESS METHOD other TYPE TABLE HANDLER heap_tableam_handler;
    CREATE TABLE columnar USING other AS SELECT 1 AS id;
    CREATE TABLE reindexed (id int PRIMARY KEY); INSERT INTO reindexed VALUES (1);
    CREATE FUNCTION twice(int) RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT 2 * $1';
    CREATE TABLE indexed AS SELECT 1 AS id; CREATE INDEX ON indexed (twice(id));
    SELECT lo_from_bytea(7, 'old')";

/// Why a class was read in full; empty if it was not.
fn reason<'a>(scan: &'a Scan, class: &str) -> &'a str {
    scan.full_scans.iter().find(|it| it.classes.iter().any(|name| name == class)).map_or("", |it| &it.reason)
}

#[test]
fn only_doubtful_tables_are_read_in_full() {
    for cluster in clusters("only_doubtful_tables_are_read_in_full") {
        let database = cluster.database("doubtful", DOUBTFUL);
        let version = cluster.version();
        if version >= 14 {
            cluster.psql(&database, "ALTER TABLE ranged ALTER value TYPE span_multirange USING multirange(value)");
        }
        if version >= 18 {
            cluster.psql(&database, "ALTER TABLE indexed ADD next int GENERATED ALWAYS AS (id + 1) VIRTUAL");
        }
        let (source, mut differential) = (source(&cluster.url(&database)), Differential::new());
        differential.step(&source);
        cluster.psql(
            &database,
            "ALTER VIEW old RENAME TO new; SELECT lo_put(7, 0, 'new'); INSERT INTO named DEFAULT VALUES",
        );
        let reindexing = cluster.hold(&database, "BEGIN; REINDEX TABLE reindexed;");
        let scan = differential.step(&source);
        for (class, expected) in [
            ("public.nested", "regclass"),
            ("public.ranged", "regclass"),
            ("public.acl", "aclitem"),
            ("public.columnar", "not heap"),
            ("public.reindexed", "an index is locked"),
            ("pg_catalog.pg_largeobject", "large objects"),
        ] {
            assert!(reason(&scan, class).contains(expected), "{class}: {scan:?}");
        }
        assert_eq!([reason(&scan, "public.named"), reason(&scan, "public.indexed")], ["", ""]);
        drop(reindexing);
        assert_ne!(reason(&differential.step(&source), "public.reindexed"), "");
    }
}

#[test]
fn slow_an_ordinary_login_reads_only_changed_rows_also_on_a_standby() {
    for cluster in clusters("an_ordinary_login_reads_only_changed_rows_also_on_a_standby") {
        let cluster = cluster.again();
        // One row per block, so that the versions take several queries.
        let script = "CREATE TABLE t (id int PRIMARY KEY, pad char(500)) WITH (fillfactor = 10);
            INSERT INTO t SELECT n, '' FROM generate_series(1, 1100) n; ALTER TABLE t ENABLE ROW LEVEL SECURITY;
            CREATE ROLE reader LOGIN BYPASSRLS; GRANT SELECT ON t TO reader";
        let database = cluster.database("ordinary", script);
        let (source, mut differential) = (source(&cluster.url_as("reader", &database)), Differential::new());
        let mut step = |sql: &str| {
            cluster.psql(&database, sql);
            differential.step(&source)
        };
        step("");
        assert_eq!(step("").records_read, 0);
        assert_eq!(
            step("UPDATE t SET pad = 'x' WHERE id IN (1, 1024, 1025); DELETE FROM t WHERE id = 9").records_read,
            3
        );
        assert!(reason(&step("REVOKE SELECT ON pg_stat_archiver FROM PUBLIC"), "public.t").contains("may not read"));
        step("GRANT SELECT ON pg_stat_archiver TO reader");

        let copy = cluster.copy_of(&database);
        cluster.psql("postgres", &format!("DROP DATABASE {database}; ALTER DATABASE {copy} RENAME TO {database}"));
        assert_eq!(reason(&step(""), "public.t"), "the database was replaced");

        cluster.recover("standby.signal");
        assert!(reason(&step(""), "public.t").contains("standby"));
        assert_eq!(step("").records_read, 0);
        assert_eq!(step("SELECT pg_promote()").records_read, 1099);
    }
}

#[test]
fn a_backup_fails_if_a_type_prints_differently_before_it_ends() {
    for cluster in clusters("a_backup_fails_if_a_type_prints_differently_before_it_ends") {
        let script = "CREATE TYPE e AS ENUM ('a'); CREATE TYPE c AS (a int); CREATE TABLE t (e e, c c)";
        let database = cluster.database("altered", script);
        for (change, expected) in [
            ("ALTER TYPE e ADD VALUE 'b'", None),
            ("ALTER TYPE e RENAME VALUE 'a' TO 'z'", Some(Code::SourceChanged)),
            ("ALTER TYPE c ADD ATTRIBUTE b int", Some(Code::SourceChanged)),
        ] {
            let view = source(&cluster.url(&database)).open(&options()).unwrap();
            cluster.psql(&database, change);
            assert_eq!(view.close().err().map(|error| error.code()), expected, "{change}");
        }
    }
}
