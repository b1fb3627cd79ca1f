//! Binary `COPY` gives the records that text `COPY` gives, so roots equal those of earlier releases.

use strongroom_connector::source::RowWriter;
use strongroom_connector_postgres::{copy_options, raw_encoding, read_copy_text};
use strongroom_core::record::Encoded;
use strongroom_testkit::postgres::{Cluster, clusters};

use crate::postgres::harness::{Capture, capture, ids, text};
use crate::postgres::values::{VALUES, encoded_database};

const SETTINGS: &str =
    "SET search_path TO ''; SET TimeZone TO UTC; SET IntervalStyle TO iso_8601; SET lc_monetary TO 'C'";

fn assert_equal_to_text_copy(cluster: &Cluster, database: &str, client_encoding: &str) -> Capture {
    let captured = capture(&cluster.url(database));
    for schema in &captured.schemas {
        let copy = format!("COPY {} TO STDOUT{}", schema.name, copy_options(schema));
        let mut psql = cluster.client_tool("psql");
        psql.env("PGCLIENTENCODING", client_encoding).args(["-Xq", "-d", database, "-c", SETTINGS, "-c", &copy]);
        let output = psql.output().unwrap();
        assert!(output.status.success(), "{}", text(&output.stderr));
        let mut expected = Vec::new();
        let mut collect = |row: &Encoded<'_>| {
            expected.push((row.key.to_vec(), row.record.to_vec()));
            Ok(())
        };
        let mut writer = RowWriter::new(ids(), schema, &mut collect);
        read_copy_text(&schema.name, schema.columns.len(), &[&output.stdout], &mut writer).unwrap();
        expected.sort();
        let found = &captured.rows[&schema.name];
        assert_eq!(found.len(), expected.len(), "{}", schema.name);
        for (row, (key, record)) in found.iter().zip(expected) {
            assert!(
                row.key == key && row.record == record,
                "{}: {:?}, not {:?}",
                schema.name,
                text(&row.record),
                text(&record)
            );
        }
    }
    captured
}

#[test]
fn every_type_and_encoding_gives_the_records_of_text_copy() {
    for cluster in clusters("every_type_and_encoding_gives_the_records_of_text_copy") {
        let database = cluster.database("edges", &[VALUES, include_str!("sql/edges.sql")].concat());
        assert_equal_to_text_copy(&cluster, &database, "UTF8");
        for (encoding, bytes, is_raw) in [
            ("SQL_ASCII", "ff5c09", false),
            ("LATIN1", "e95c09", false),
            ("EUC_JP", "a4a25c", false),
            ("WIN1252", "81805c", true),
        ] {
            let script = format!(
                "CREATE TABLE t AS SELECT 1 AS id, w, w::char(5) AS padded, w::name AS name, ARRAY[w] AS list, to_json(w),
                    to_jsonb(w), textsend('x'), NULL::text AS missing FROM convert_from('\\x{bytes}', '{encoding}') w"
            );
            let database = encoded_database(&cluster, encoding, &script);
            let client_encoding = if encoding == "SQL_ASCII" { encoding } else { "UTF8" };
            let captured = assert_equal_to_text_copy(&cluster, &database, client_encoding);
            assert_eq!(raw_encoding(captured.schema("public.t")).is_some(), is_raw, "{encoding}");
        }
    }
}
