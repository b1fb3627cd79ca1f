//! `query` on each engine, and `export` as CSV.

use serde_json::{Value, json};
use strongroom_testkit::mysql::{Installation, installations};
use strongroom_testkit::postgres::clusters;

use crate::continuous::database::Database;
use crate::first_host::on_terminal;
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

const LINKED: &str = "CREATE TABLE site (id int PRIMARY KEY); CREATE TABLE note (id int PRIMARY KEY);
    CREATE TABLE rack (id int PRIMARY KEY, site_id int, FOREIGN KEY (site_id) REFERENCES site (id));
    CREATE VIEW racks AS SELECT count(*) AS n FROM rack; CREATE VIEW summary AS SELECT n FROM racks;
    INSERT INTO site VALUES (1); INSERT INTO rack VALUES (1, 1), (2, 1); INSERT INTO note VALUES (1), (2), (3);";

/// Runs a query for one number. Returns it, and what else was printed.
fn number(place: &Place, sql: &str) -> (String, String) {
    let ran = query(place, &[sql, "--format", "csv"]).done();
    (ran.out.lines().last().unwrap().to_owned(), ran.err)
}

#[test]
fn only_the_tables_behind_a_view_are_loaded_and_a_routine_gets_all() {
    let test = "only_the_tables_behind_a_view_are_loaded";
    let postgres = "CREATE MATERIALIZED VIEW share AS SELECT 6 / count(*) AS n FROM note;
        CREATE FUNCTION hidden() RETURNS int LANGUAGE plpgsql AS
        'DECLARE n int; BEGIN EXECUTE ''SELECT count(*) FROM no'' || ''te'' INTO n; RETURN n; END'";
    let mariadb = "CREATE FUNCTION hidden() RETURNS int READS SQL DATA RETURN (SELECT count(*) FROM note)";
    let [postgres, mariadb] = [postgres, mariadb].map(|more| [LINKED, more].concat());
    let is_mariadb = |it: &Database| matches!(it, Database::Mysql(server) if server.installation.is_mariadb());
    for database in
        Database::postgres(test, &postgres).take(1).chain(Database::mysql(test, &mariadb).filter(is_mariadb))
    {
        let place = Place::empty();
        for arguments in [&["init"][..], &["source", "add", "cmdb", &database.url("cmdb")], &["backup", "cmdb"]] {
            place.run(arguments).done();
        }
        let (found, notes) = number(&place, "SELECT n FROM summary");
        assert!(
            found == "2" && notes.contains("Loading 1 of 3 tables") && !notes.contains("warning"),
            "{found} {notes}"
        );
        assert_eq!(number(&place, "SELECT hidden()").0, "3");
        if matches!(database, Database::Postgres(_)) {
            assert_eq!(number(&place, "SELECT n FROM share").0, "2");
        } else {
            let typed = "SET @more = 40;\nSELECT count(*) + @more FROM note;\nexit\n";
            assert_prints(
                &on_terminal(&place, &["query", "latest", "--sandbox-dir", "/tmp"], typed).done(),
                &["43 (1 row)"],
            );
        }
    }
}

#[test]
fn the_prompt_loads_more_tables_on_demand() {
    let place = Place::empty();
    place.run(&["init"]).done();
    let index = "CREATE VIRTUAL TABLE found USING fts5(text); INSERT INTO found VALUES ('a')";
    place.source("cmdb", &[LINKED, index].concat());
    place.run(&["backup", "cmdb"]).done();
    let typed =
        "SELECT n + 10 FROM summary;\nSELECT count(*) + 20 FROM note, rack;\nSELECT 30 + id FROM rack LIMIT 1;\nexit\n";
    let ran = on_terminal(&place, &["query", "latest"], typed).done();
    assert_prints(&ran, &["Loading 6 of 8 tables", "12 (1 row)", "Loading 7 of 8 tables", "26 (1 row)", "31 (1 row)"]);
    assert!(ran.out.matches("Loading").count() == 2 && !ran.out.contains("warning"), "{ran:?}");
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
fn a_scan_that_names_its_columns_answers_as_the_source_does() {
    let Some(cluster) = clusters("a_scan_that_names_its_columns").into_iter().next() else { return };
    cluster.psql("postgres", "CREATE DATABASE scanned");
    let script = "CREATE DOMAIN required AS text NOT NULL;
        CREATE TABLE ci (id int PRIMARY KEY, name text NOT NULL UNIQUE, status text, attributes jsonb NOT NULL,
            note text, size int CHECK (size IS NOT NULL), twice int GENERATED ALWAYS AS (size * 2) STORED);
        CREATE INDEX ON ci (status); CREATE INDEX ON ci USING gin (attributes);
        INSERT INTO ci SELECT n, 'n' || n, 's' || n % 2, jsonb_build_object('a', n), 'x' || n, n FROM generate_series(1, 9) n;
        CREATE TABLE site (id int PRIMARY KEY, city required); INSERT INTO site VALUES (1, 'Bonn')";
    cluster.psql("scanned", script);
    let place = Live::of(&cluster, "scanned".to_owned()).place;
    for sql in [
        "SELECT count(*) FROM ci WHERE status = 's1'",
        "SELECT sum(twice) FROM ci",
        "SELECT max(NOTE || (attributes->>'a')) FROM ci",
        "SELECT t FROM ci t WHERE id = 3",
        "SELECT to_json(ci) FROM ci WHERE id = 3",
        "SELECT count(*) FROM site",
    ] {
        let ran = query(&place, &[sql]).done();
        assert!(!ran.err.contains("warning"), "{ran:?}");
        assert_eq!(rows(&place, sql), json!([[[cluster.query("scanned", sql).trim()]]]), "{sql}");
    }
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

#[test]
fn mariadb_answers_with_the_case_rules_and_settings_of_the_source() {
    let found = installations("mariadb_answers_with_the_case_rules").into_iter().find(Installation::is_mariadb);
    let Some(server) = found.map(|it| it.start_with_lower_case_names()) else { return };
    let script = "SET GLOBAL sql_mode = 'PIPES_AS_CONCAT', div_precision_increment = 1, time_zone = '+02:00';
        CREATE TABLE Ci (id int PRIMARY KEY); INSERT INTO Ci VALUES (1)";
    let (place, sql) = (Protected::new(&server, script).place, "SELECT 'a' || id / 3 FROM CI");
    let (found, notes) = number(&place, sql);
    assert_eq!(found, server.query("cmdb", sql).trim());
    assert!(notes.contains("the source uses +02:00"), "{notes}");
}

#[test]
fn postgres_sorts_by_a_locale_that_the_host_has_not_generated() {
    let test = "postgres_sorts_by_a_locale";
    if !std::path::Path::new("/usr/share/i18n/locales/sv_SE").exists() {
        return strongroom_testkit::not_run::not_run(test, "the definitions of locales: install the package locales");
    }
    let (place, Some(_)) = (Place::empty(), clusters(test).into_iter().next()) else { return };
    let script = "CREATE DATABASE cmdb WITH LOCALE = 'sv_SE.UTF-8';\n\\connect cmdb
        CREATE TABLE site (name text); INSERT INTO site VALUES ('Öland'), ('Zürich'), ('arvika'), ('Åre');";
    std::fs::write(place.path("2024-03-05.sql"), script).unwrap();
    place.run(&["init"]).done();
    place.run(&["import", "2024-03-05.sql", "--source", "cmdb"]).done();
    let (found, notes) = number(&place, "SELECT string_agg(lower(name), ' ' ORDER BY name) FROM site");
    assert!(found == "arvika zürich åre öland" && !notes.contains("locale"), "{found} {notes}");
}
