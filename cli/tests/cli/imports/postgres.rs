//! The files of `pg_dump`.

use strongroom_testkit::postgres::clusters;

use super::{DEVICES, compress, edit, pg_dump, room, run};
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
