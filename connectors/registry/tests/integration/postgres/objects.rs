//! What a database holds beside plain rows: numbers of columns, and objects that a restore may lose.

use strongroom_connector::fingerprint::Fingerprint;
use strongroom_connector::source::CaptureOptions;
use strongroom_connector_postgres::LARGE_OBJECT_CLASS;
use strongroom_core::error::Code;
use strongroom_core::record::{ColumnId, KeySpec};
use strongroom_testkit::postgres::clusters;

use crate::postgres::harness::{Capture, capture, options, restore, source, try_capture};

#[test]
fn columns_keep_their_ids_through_changes_of_the_table() {
    for cluster in clusters("columns_keep_their_ids_through_changes_of_the_table") {
        let database = cluster.database(
            "ids",
            "CREATE TABLE t (a int PRIMARY KEY, b text, c date); INSERT INTO t VALUES (1, 'x', '2020-01-01')",
        );
        let first = capture(&cluster.url(&database));
        cluster.psql(&database, "ALTER TABLE t RENAME b TO renamed; ALTER TABLE t ADD d int; ALTER TABLE t DROP c");
        let earlier = first.schemas.iter().map(|schema| (schema.name.clone(), schema.clone())).collect();
        let options = CaptureOptions { earlier, ..options() };
        let second = try_capture(&source(&cluster.url(&database)), &options).unwrap();
        let ids = |capture: &Capture| {
            let columns = capture.schema("public.t").columns.iter();
            columns.map(|column| (column.id.0, column.name.clone())).collect::<Vec<_>>()
        };
        assert_eq!(ids(&first), [(1, "a".into()), (2, "b".into()), (3, "c".into())]);
        assert_eq!(ids(&second), [(1, "a".into()), (2, "renamed".into()), (4, "d".into())]);
    }
}

/// `NetBox` 4.7 deletes what hangs on a record by triggers; dumps that were restored without them looked whole.
#[test]
fn what_a_restore_loses_beside_its_rows_is_told_by_the_fingerprint() {
    for cluster in clusters("what_a_restore_loses_beside_its_rows_is_told_by_the_fingerprint") {
        let script = "CREATE TABLE site (id int PRIMARY KEY, name text);
            CREATE TABLE device (id int PRIMARY KEY, site int CONSTRAINT of_site REFERENCES site);
            CREATE FUNCTION cascade() RETURNS trigger LANGUAGE plpgsql AS
                'BEGIN DELETE FROM device WHERE site = OLD.id; RETURN OLD; END';
            CREATE TRIGGER cascade BEFORE DELETE ON site FOR EACH ROW EXECUTE FUNCTION cascade();
            CREATE VIEW sites AS SELECT name FROM site; COMMENT ON TABLE site IS 'where';
            INSERT INTO site VALUES (1, 'Bremen'); INSERT INTO device VALUES (1, 1)";
        let losses = [
            ("DROP TRIGGER cascade ON site", "cascade"),
            ("ALTER TABLE site DISABLE TRIGGER cascade", "cascade"),
            (
                "CREATE OR REPLACE FUNCTION cascade() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN OLD; END'",
                "cascade",
            ),
            ("ALTER TABLE device DROP CONSTRAINT of_site", "of_site"),
            ("DROP VIEW sites", "sites"),
            ("COMMENT ON TABLE site IS NULL", "site"),
            ("GRANT SELECT ON device TO PUBLIC", "device"),
        ];
        let whole = capture(&cluster.url(&cluster.database("whole", script)));
        let fingerprint = |capture: &Capture| Fingerprint::from_blob(capture.blob("fingerprint")).unwrap();
        for (loss, named) in losses {
            let lost = capture(&cluster.url(&cluster.database("lost", &format!("{script}; {loss}"))));
            let differences = fingerprint(&whole).differences(&fingerprint(&lost));
            assert!(!differences.is_empty(), "{loss}");
            assert!(differences.iter().all(|difference| difference.object.contains(named)), "{loss}: {differences:?}");
        }
    }
}

/// A login that may read all data reads the server's pages, and any other one calls its functions for each object.
#[test]
fn large_objects_are_the_same_by_pages_and_by_calls() {
    for cluster in clusters("large_objects_are_the_same_by_pages_and_by_calls") {
        let role = cluster.name("clerk");
        let script = format!(
            "CREATE ROLE {role} LOGIN;
             SELECT lo_create(6), lo_from_bytea(7, 'short'), lo_from_bytea(8, decode(repeat('ab', 700000), 'hex')),
                 lo_from_bytea(9, decode(repeat('00', 600000), 'hex')), lo_create(10);
             SELECT lo_put(10, 1000000, 'behind a hole');
             GRANT SELECT ON LARGE OBJECT 6, 7, 8, 9, 10 TO {role};"
        );
        let database = cluster.database("objects", &script);
        let url = cluster.url_as(&role, &database);
        let records_only = CaptureOptions { records_only: true, ..options() };
        let pages = try_capture(&source(&cluster.url(&database)), &records_only).unwrap();
        let calls = try_capture(&source(&url), &records_only).unwrap();
        assert_eq!(pages.rows[LARGE_OBJECT_CLASS].len(), 7);
        assert_eq!(pages.rows, calls.rows);

        let refusal = |options: &CaptureOptions| {
            let error = try_capture(&source(&url), options).err().unwrap();
            assert_eq!(error.code(), Code::SourcePrivilege, "{error}");
            error.to_string()
        };
        let no_right = format!("ALTER LARGE OBJECT 8 OWNER TO {role}; REVOKE ALL ON LARGE OBJECT 8 FROM {role}");
        cluster.psql(&database, &no_right);
        assert!(refusal(&records_only).ends_with("pg_catalog.pg_largeobject): 8"), "an owner may not read it either");

        // What an earlier release took is compared object by object, whoever may read the pages.
        cluster.psql(&database, &format!("GRANT SELECT ON pg_catalog.pg_largeobject TO {role}"));
        assert_eq!(try_capture(&source(&url), &records_only).unwrap().rows, pages.rows);
        let mut whole = pages.schema(LARGE_OBJECT_CLASS).clone();
        whole.columns.remove(1);
        whole.key = KeySpec::Columns(vec![ColumnId(1)]);
        let earlier = [(whole.name.clone(), whole)].into();
        let told = refusal(&CaptureOptions { earlier, ..records_only.clone() });
        assert!(told.contains("take a backup first"), "{told}");
    }
}

#[test]
fn an_object_reaches_beyond_two_gigabytes_by_a_hole() {
    for cluster in clusters("an_object_reaches_beyond_two_gigabytes_by_a_hole") {
        let database = cluster.database("hole", "SELECT lo_create(5); SELECT lo_put(5, 5368709120, 'end')");
        let first = capture(&cluster.url(&database));
        assert_eq!(first.column(LARGE_OBJECT_CLASS, "offset"), [b"5368709120"]);
        let copy = cluster.name("copy");
        restore(&first, &cluster.url(&copy), false, "t0ken").unwrap();
        assert_eq!(cluster.query(&copy, "SELECT encode(lo_get(5, 5368709120, 9), 'escape')"), "end");
    }
}
