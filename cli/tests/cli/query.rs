//! `query` on each engine, and `export` as CSV.

use serde_json::{Value, json};
use strongroom_testkit::mysql::{Installation, installations};
use strongroom_testkit::postgres::clusters;

use crate::harness::{Place, Ran, holding};
use crate::mysql::{Protected, assert_prints};
use crate::partial::postgres::Live;

const CSV: &str = "id,name,data\r\n-1,\"'=1+1\",\\x00ff\r\n2,\"\",\r\n3,\"a,\"\"b\"\"\nü\",-1.5\r\n";

fn room() -> Place {
    let place = Place::empty();
    place.run(&["init"]).done();
    let script = "CREATE TABLE ci (id INTEGER PRIMARY KEY, name TEXT, data);
        INSERT INTO ci VALUES (-1, '=1+1', x'00ff'), (2, '', NULL), (3, 'a,\"b\"\nü', -1.5)";
    place.source("cmdb", script);
    place.run(&["backup", "cmdb"]).done();
    place.change("cmdb.db", "DELETE FROM ci");
    place
}

/// Runs a query in a directory that a server's own user can reach, and checks that nothing is left.
fn query(place: &Place, arguments: &[&str]) -> Ran {
    let parent = tempfile::tempdir_in("/tmp").unwrap();
    std::fs::set_permissions(parent.path(), std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
    let ran = place.run(&[&["query", "latest", "--sandbox-dir", parent.path().to_str().unwrap()], arguments].concat());
    assert_eq!(std::fs::read_dir(parent.path()).unwrap().count(), 0, "{ran:?}");
    ran
}

fn rows(place: &Place, sql: &str) -> Value {
    let ran = query(place, &[sql, "--json"]).done();
    assert!(!ran.err.contains("creates the role"), "{ran:?}");
    let report = ran.documents().remove(0);
    report["results"].as_array().unwrap().iter().map(|it| it["rows"].clone()).collect()
}

#[test]
fn sqlite_is_queried_in_each_format_and_audited() {
    let place = room();
    assert_eq!(query(&place, &["SELECT id, data FROM ci WHERE id = 2"]).done().out, "ID  DATA\n 2  NULL\n(1 row)\n");
    assert_eq!(query(&place, &["SELECT * FROM ci", "--format", "csv"]).done().out, CSV);
    assert_eq!(rows(&place, "SELECT count(*) AS confidential FROM ci; SELECT 1 WHERE 0; -- end"), json!([[["3"]], []]));
    assert_eq!(place.run(&["audit", "export"]).done().out.matches("format=query").count(), 3);
    assert_eq!(holding(&place.room(), "AS confidential"), [""; 0]);

    std::fs::write(place.path("script.sql"), "SELECT\nhex(zeroblob(40000)) AS wide;\n").unwrap();
    let script = std::fs::File::open(place.path("script.sql")).unwrap();
    assert_prints(&Ran::from(place.command(&["query", "latest"]).stdin(script).output().unwrap()).done(), &["WIDE"]);
    for (sql, why) in [("DELETE FROM ci", "readonly"), ("VACUUM INTO 'copy.db'", "attached"), (" ", "no SQL")] {
        assert_prints(&query(&place, &[sql]).ended_with(2), &[why]);
    }
}

#[test]
fn a_class_is_exported_as_csv() {
    let place = room();
    let export = |options: &[&str]| place.run(&[&["export", "latest", "--format", "csv"], options].concat());
    assert_prints(&export(&[]).ended_with(2), &["--class"]);
    assert_prints(&export(&["--class", "ci", "-o", "ci.csv"]).done(), &["3 records", "before 1 value"]);
    assert_eq!(std::fs::read_to_string(place.path("ci.csv")).unwrap(), CSV);
    assert_eq!(export(&["--class", "ci", "--verbatim"]).done().out, CSV.replace("\"'=1+1\"", "=1+1"));
    assert_eq!(place.run(&["audit", "export"]).done().out.matches("format=csv").count(), 2);
}

#[test]
fn postgres_shows_every_row_to_a_login_that_only_reads() {
    let Some(cluster) = clusters("postgres_shows_every_row").into_iter().next() else { return };
    cluster.psql("postgres", "CREATE DATABASE queried");
    let script = "CREATE SCHEMA \"A b\"; CREATE TABLE \"A b\".ci (id int PRIMARY KEY, data bytea);
        INSERT INTO \"A b\".ci VALUES (1, '\\x41'), (2, NULL); ALTER TABLE \"A b\".ci ENABLE ROW LEVEL SECURITY;
        ALTER DATABASE queried SET search_path TO \"A b\"; REVOKE CONNECT ON DATABASE queried FROM PUBLIC;
        CREATE ROLE queried_owner; ALTER TABLE \"A b\".ci OWNER TO queried_owner";
    cluster.psql("queried", script);
    let place = Live::of(&cluster, "queried".to_owned()).place;
    let found = rows(&place, "SELECT * FROM ci ORDER BY id; SHOW is_superuser");
    assert_eq!(found, json!([[["1", "\\x41"], ["2", null]], [["off"]]]));
    assert_prints(&query(&place, &["BEGIN READ WRITE; DELETE FROM ci"]).ended_with(2), &["permission denied"]);
    assert_prints(&query(&place, &["COPY ci TO STDOUT"]).ended_with(2), &["--format csv"]);
}

#[test]
fn mariadb_shows_every_row_to_a_login_that_only_reads() {
    let Some(installation) = installations("mariadb_shows_every_row").into_iter().find(Installation::is_mariadb) else {
        return;
    };
    let server = installation.start(&[]);
    let script = "CREATE TABLE ci (id int PRIMARY KEY, data blob); INSERT INTO ci VALUES (1, 'A'), (2, NULL);
        CREATE VIEW total AS SELECT count(*) AS n FROM ci";
    let place = Protected::new(&server, script).place;
    let found = rows(&place, "SET @a = 1; SELECT * FROM ci; SELECT 1 FROM ci WHERE 0; SELECT n FROM total");
    assert_eq!(found, json!([[["1", "\\x41"], ["2", null]], [], [["2"]]]));
    let write = "SELECT 1; SET SESSION TRANSACTION READ WRITE; DELETE FROM ci";
    assert_prints(&query(&place, &[write]).ended_with(2), &["denied"]);
}
