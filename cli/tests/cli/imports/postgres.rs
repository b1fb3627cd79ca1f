//! The files of `pg_dump`, and other scripts for PostgreSQL.

use strongroom_testkit::postgres::{clusters, logical_clusters};

use super::{DEVICES, compress, devices, edit, pg_dump, room, run, write};
use crate::mysql::assert_prints;

/// Definitions and values that look like the end of a statement, or like a command.
pub(super) const AWKWARD: &str = r#"
    CREATE EXTENSION citext;
    CREATE TABLE "a;'b" (id serial PRIMARY KEY, name citext, body text, data bytea);
    INSERT INTO "a;'b" (name, body, data) VALUES ('gr' || chr(246) || 'sse', E'x'';\n\\.\n\\echo y\r\n-- z\\', '\x00ff');
    CREATE FUNCTION one() RETURNS int LANGUAGE plpgsql AS $f$ BEGIN -- it's $$;
        RETURN 1;
    END $f$;
    CREATE TABLE log (n int);
    INSERT INTO log VALUES (1), (1);
    CREATE RULE twice AS ON DELETE TO "a;'b" DO (INSERT INTO log VALUES (1); INSERT INTO log VALUES (2));
    CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM log;
    ALTER TABLE log ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
    SELECT lo_from_bytea(4711, 'large');"#;

#[test]
fn a_dump_gets_no_rights_and_what_is_skipped_is_listed() {
    let Some(cluster) = clusters("a_dump_gets_no_rights").into_iter().next() else { return };
    let script = format!("{DEVICES} CREATE EXTENSION file_fdw; GRANT SELECT ON device TO pg_monitor");
    let (place, database) = (room(), cluster.database("cmdb", &script));
    let import = |added: &str| {
        pg_dump(&cluster, &database, &place, "cmdb.sql", &[]);
        edit(&place, "cmdb.sql", "COPY public", &format!("{added}\nCOPY public"));
        run(&place, "import cmdb.sql --source old --taken 2024-03-05")
    };
    for statement in ["COPY public.device TO PROGRAM 'true';", "SELECT pg_read_file('PG_VERSION');"] {
        assert_prints(&import(statement).ended_with(1), &["42501"]);
    }
    assert_prints(&run(&place, "snapshots").done(), &["No snapshots"]);
    let rows = "COPY cron.job (id) FROM stdin;\n1\n\\.";
    let ran =
        import(&format!("\\! touch {}\n\\connect - postgres\nSET ROLE postgres;\n{rows}", place.path("ran").display()));
    let listed = [
        "owners: not captured: postgres",
        "to pg_monitor",
        "file_fdw",
        "cron.job",
        "client commands",
        "SET ROLE postgres",
    ];
    assert_prints(&ran.done(), &listed);
    assert_prints(&run(&place, "show old@latest").done(), &listed);
    assert!(!place.path("ran").exists());
}

#[test]
fn a_script_of_a_newer_version_is_tried_on_the_installed_server() {
    let Some(cluster) = clusters("a_script_of_a_newer_version").into_iter().next() else { return };
    let (place, database) = (room(), cluster.database("cmdb", DEVICES));
    pg_dump(&cluster, &database, &place, "2024-03-05.sql", &[]);
    edit(&place, "2024-03-05.sql", "database version ", "database version 9");
    let import = || run(&place, "import 2024-03-05.sql --source old");
    edit(&place, "2024-03-05.sql", "CREATE TABLE public.", "CREATE FUTURE TABLE public.");
    assert_prints(&import().ended_with(1), &["syntax error", "from a newer PostgreSQL"]);
    edit(&place, "2024-03-05.sql", "CREATE FUTURE TABLE public.", "CREATE TABLE public.");
    assert_prints(&import().done(), &["this host's newest server"]);
    assert_prints(&run(&place, "export old@latest --format csv --class device").done(), &["id,name 1,"]);
}

#[test]
fn slow_a_profile_omits_columns_of_a_dump() {
    let Some(cluster) = clusters("a_profile_omits_columns_of_a_dump").into_iter().next() else { return };
    let (place, database) = (room(), cluster.database("cmdb", DEVICES));
    pg_dump(&cluster, &database, &place, "2020-01-01.sql", &[]);
    let profile = "name = 'assets'\nproduct = 'Assets'\nrecords = [{ classes = ['device'], omit = ['name'] }]";
    std::fs::write(place.path("p.toml"), profile).unwrap();
    run(&place, "import 2020-01-01.sql --source old --profile p.toml").done();
    assert_prints(&run(&place, "export old@latest --format csv --class device").done(), &["id,name 1, 2,"]);
}

#[test]
fn slow_a_truncated_or_damaged_file_stores_nothing() {
    let Some(cluster) = clusters("a_truncated_or_damaged_file").into_iter().next() else { return };
    let script = format!("{DEVICES} INSERT INTO device SELECT n, md5(n::text) FROM generate_series(3, 2000) n");
    let (place, database) = (room(), cluster.database("cmdb", &script));
    pg_dump(&cluster, &database, &place, "2020-01-01.sql", &[]);
    let plain = ["gzip", "zstd", "xz", "bzip2", "lz4"].map(|program| ("-Fp", Some(program)));
    for (format, program) in plain.into_iter().chain(["-Fp", "-Fc", "-Ft"].map(|format| (format, None))) {
        pg_dump(&cluster, &database, &place, "2020-01-02", &[format]);
        if let Some(program) = program {
            compress(&place, "2020-01-02", program);
        }
        let whole = std::fs::read(place.path("2020-01-02")).unwrap();
        let mut zeroed = whole.clone();
        zeroed[whole.len() / 2..][..512].fill(0);
        for bytes in [&whole[..whole.len() / 2], &zeroed] {
            std::fs::write(place.path("2020-01-02"), bytes).unwrap();
            let ran = run(&place, "import 2020-01-01.sql 2020-01-02 --source old");
            assert_prints(&ran.ended_with(1), &["can't import 2020-01-02"]);
        }
    }
    edit(&place, "2020-01-01.sql", "2\tcore", "2core");
    assert_prints(&run(&place, "import 2020-01-01.sql --source old").ended_with(1), &["the statement in line"]);
    assert!(!run(&place, "source ls").done().out.contains("old"));
}

#[test]
fn one_database_of_a_server_is_imported_and_queried_with_the_case_rules_of_unicode() {
    let Some(cluster) = logical_clusters("one_database_of_a_server").next() else { return };
    let place = room();
    let script = "CREATE TABLE device (id int, name text); INSERT INTO device VALUES (1, 'MÜNCHEN'), (2, 'münchen')";
    cluster.psql("postgres", "CREATE DATABASE \"it's one\" TEMPLATE template0 ENCODING 'UTF8' LOCALE 'C'");
    cluster.psql("it's one", script);
    cluster.psql("postgres", "ALTER DATABASE \"it's one\" SET timezone TO 'Asia/Tokyo'");
    cluster.psql("postgres", DEVICES);
    let all = cluster.client_tool("pg_dumpall").arg("--clean").output().unwrap().stdout;
    write(&place, "2024-03-05.sql", [&all[..], b"backup finished\n"].concat());
    let import = ["import", "2024-03-05.sql", "--source", "old"];
    assert_prints(&place.run(&import).ended_with(1), &["more than one database", "it's one"]);
    place.run(&[&import[..], &["--database", "it's one"]].concat()).done();
    assert_eq!(devices(&place, "old@latest").split(' ').filter(|it| it.to_lowercase().ends_with("münchen")).count(), 2);
    assert_prints(&place.run(&["query", "old@latest", "SELECT 1"]).done(), &["SET TIME ZONE 'Asia/Tokyo'"]);
    run(&place, "import 2024-03-05.sql --source other --database postgres").done();
    assert_eq!(devices(&place, "other@latest"), "1,edge 2,core");
    write(&place, "2024-03-05.sql", &all[..all.len() - 60]);
    assert_prints(&run(&place, "import 2024-03-05.sql --source cut --database postgres").ended_with(1), &["truncated"]);

    pg_dump(&cluster, "it's one", &place, "2024-03-06.sql", &[]);
    run(&place, "import 2024-03-06.sql --source plain").done();
    let ran = place.run(&["query", "plain@latest", "SELECT count(*) + 40 FROM device WHERE name ILIKE 'münchen'"]);
    assert_prints(&ran.done(), &["42", "locale was unknown"]);
}

#[test]
fn the_script_of_an_admin_tool_keeps_its_rows_beside_a_skipped_statement() {
    if clusters("the_script_of_an_admin_tool").is_empty() {
        return;
    }
    let (place, text) = (
        room(),
        "/* Source Server Type: PostgreSQL\n Date: 25/03/2024 02:00:00 */\n\\connect \"cmdb\";
        drop table device; create or replace function one() returns int language sql as 'select 1';
        create table device (id int default one() primary key, name text); alter table device owner to app; begin;
        insert into device (name) values ('a;'); create extension file_fdw; commit; select setval('gone', 5);",
    );
    write(&place, "a.sql", text);
    let listed = ["2024-03-25 02:00", "owners: not captured: app", "file_fdw", "setval", "not confirmed"];
    assert_prints(&run(&place, "import a.sql --source old").done(), &listed);
    assert_eq!(devices(&place, "old@latest"), "1,\"a;\"");
}
