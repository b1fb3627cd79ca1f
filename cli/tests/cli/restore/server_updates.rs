//! A difference that the engine's own dump and load would also leave is a note. One that somebody made is still found.

use std::os::unix::fs::PermissionsExt as _;

use strongroom_testkit::mysql::servers;
use strongroom_testkit::postgres::clusters;

use super::{REPRINTED, backed_up, restore};
use crate::harness::Place;
use crate::mysql::{Protected, assert_prints};

/// A view with eight columns, beside definitions that a second dump prints differently.
fn with_wide_view(script: &str) -> String {
    let columns: Vec<String> = (1..=8).map(|n| format!("id AS c{n}")).collect();
    format!(
        "{REPRINTED} CREATE VIEW wide AS SELECT {} FROM device WHERE status IN ('a', 'b'); {script}",
        columns.join(", ")
    )
}

/// Gives each column of the view an option that no server knows. `pg_dump` writes no options for a view's columns.
const STAMP: &str = "UPDATE pg_attribute SET attoptions = ARRAY['future_stamp=' || attrelid::int + attnum]
    WHERE attrelid = 'public.wide'::regclass;";

/// Runs statements in the target alone, when the restore builds an index.
fn during_the_restore(statements: &str) -> String {
    format!(
        "CREATE FUNCTION edit() RETURNS void LANGUAGE plpgsql AS $$ BEGIN
            IF current_database() NOT LIKE '%source%' THEN {statements} END IF; END $$;
        CREATE FUNCTION hook(id int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN PERFORM public.edit(); RETURN id; END';
        CREATE TABLE hooked AS SELECT 1 AS id;
        CREATE INDEX ON hooked (hook(id));"
    )
}

#[test]
fn an_unknown_postgres_attribute_that_pg_dump_omits_is_one_note() {
    for cluster in clusters("an_unknown_postgres_attribute_that_pg_dump_omits_is_one_note") {
        for planted in [STAMP.to_owned(), during_the_restore(STAMP)] {
            let (place, source) = backed_up(&cluster, &with_wide_view(&planted));
            assert!(!cluster.dump_lines(&source).iter().any(|line| line.contains("SET (future_stamp")));
            let live = cluster.database("live", "CREATE TABLE device (id int)");
            let ran = restore(&place, &cluster.url(&live), &["--replace", "--strict"]).done();
            assert_prints(&ran, &["note: column public.wide.c1 (and 7 similar): adapted", "pg_dump does not carry"]);
            assert_eq!(format!("{}{}", ran.out, ran.err).matches("future_stamp").count(), 1);
            assert_eq!(cluster.query(&live, "SELECT count(*) FROM device"), "2");
        }
    }
}

#[test]
fn postgres_definitions_that_somebody_changes_during_the_restore_are_differences() {
    let options = (1..=8).map(|n| format!("ALTER TABLE public.plain ALTER c{n} SET (n_distinct = {n});"));
    let edits = options.collect::<Vec<_>>().concat()
        + "ALTER TABLE public.other SET (fillfactor = 50);
           CREATE OR REPLACE FUNCTION public.added() RETURNS int LANGUAGE sql AS 'SELECT 1';";
    let script = with_wide_view(&format!(
        "CREATE TABLE plain AS TABLE wide; CREATE TABLE other (); {}",
        during_the_restore(&edits)
    ));
    for cluster in clusters("postgres_definitions_that_somebody_changes_during_the_restore_are_differences") {
        let (place, _) = backed_up(&cluster, &script);
        let ran = restore(&place, &cluster.url(&cluster.name("copy")), &[]).ended_with(3);
        let listed = ["column public.plain.c1 (and 7 similar) differs", "relation public.other differs"];
        assert_prints(&ran, &[&listed[..], &["function public.added() exists", "correct the target by hand"]].concat());
        let (differences, _) = super::incomplete(&place, &cluster.url(&cluster.name("copy")), &[]);
        assert_eq!(differences.len(), 10, "{differences:#?}");
    }
}

#[test]
fn column_stamps_that_an_older_pg_dump_writes_are_not_sent_to_postgres() {
    for cluster in clusters("column_stamps_that_an_older_pg_dump_writes_are_not_sent_to_postgres") {
        let source = cluster.database("source", "CREATE TABLE t (a int); ALTER TABLE t ALTER a SET (n_distinct = -1)");
        let (place, real) = (Place::empty(), cluster.client_tool("pg_dump").get_program().display().to_string());
        let older = format!("#!/bin/sh\n'{real}' \"$@\" | sed 's/SET (n_distinct/SET (pg_attver=7, n_distinct/'\n");
        std::fs::write(place.path("pg_dump"), older).unwrap();
        std::fs::set_permissions(place.path("pg_dump"), std::fs::Permissions::from_mode(0o755)).unwrap();
        place.run(&["init"]).done();
        place.run(&["source", "add", "cmdb", &cluster.url(&source)]).done();
        place.run(&["backup", "cmdb", "--pg-dump", "./pg_dump"]).done();

        let copy = cluster.name("copy");
        restore(&place, &cluster.url(&copy), &[]).done();
        let options = "SELECT attoptions FROM pg_attribute WHERE attrelid = 't'::regclass AND attname = 'a'";
        let options = cluster.query(&copy, options);
        assert!(options.contains("n_distinct=-1") && !options.contains("pg_attver=7,"), "{options}");
        let script = place.run(&["export", "cmdb@latest", "--format", "sql"]).done().out;
        assert!(script.contains("SET (n_distinct=-1)") && !script.contains("pg_attver"), "{script}");
    }
}

#[test]
fn what_mariadb_changes_when_it_loads_its_own_dump_is_one_note() {
    let tables: Vec<String> = (1..=8).map(|n| format!("CREATE TABLE t{n} (id int PRIMARY KEY);")).collect();
    let test = "what_mariadb_changes_when_it_loads_its_own_dump_is_one_note";
    for server in servers(test).filter(|server| server.installation.is_mariadb()) {
        let source = Protected::new(&server, &tables.concat());
        source.query("SET GLOBAL innodb_compression_default = ON");
        server.create("reloaded", server.dump("cmdb", &[]));
        assert_ne!(server.dump_lines("cmdb"), server.dump_lines("reloaded"));
        let ran = source.restore(&server.url("copy"), &["--strict"]).done();
        assert_prints(&ran, &["note: table t1 (and 7 similar): adapted: the server adds `PAGE_COMPRESSED`='ON'"]);
        assert_eq!(server.dump_lines("copy"), server.dump_lines("reloaded"));
    }
}

#[test]
fn a_statement_that_sqlite_stores_differently_loses_no_table_and_is_a_note() {
    let place = Place::empty();
    place.run(&["init"]).done();
    place.source(
        "cmdb",
        "CREATE TABLE ci (id INTEGER PRIMARY KEY, name TEXT); INSERT INTO ci VALUES (1, 'a');
        PRAGMA writable_schema = ON;
        UPDATE sqlite_schema SET sql = replace(sql, 'CREATE TABLE', 'create table if not exists');",
    );
    place.run(&["backup", "cmdb"]).done();
    let ran = restore(&place, "sqlite:copy.db", &["--strict"]).done();
    assert_prints(&ran, &["Restored 1 record", "note: table ci: adapted", "as it does when it loads a dump"]);
}
