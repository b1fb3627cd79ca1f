//! Batches with bad files, and files that are added later.

use strongroom_testkit::postgres::clusters;

use super::{devices, room, run, shell, write};
use crate::harness::Ran;
use crate::mysql::assert_prints;

fn script(name: &str) -> String {
    format!(
        "-- PostgreSQL\nCREATE TABLE device (id int PRIMARY KEY, name text);\nINSERT INTO device VALUES (1, {name});\n"
    )
}

#[test]
fn all_bad_files_are_listed_and_can_be_added_later() {
    let Some(cluster) = clusters("all_bad_files_are_listed").into_iter().next() else { return };
    let (directory, psql) = (tempfile::tempdir_in("/tmp").unwrap(), cluster.client_tool("psql"));
    let (programs, binaries) = (directory.path(), std::path::Path::new(psql.get_program()).parent().unwrap());
    let (place, files) = (room(), ["01-03-2024", "02-03-2024", "03-03-2024", "25-03-2024"]);
    let import = format!("import {} --source old", files.join(" "));
    for (file, name) in files.into_iter().zip(["'a'", "'cut", "unknown()", "'d'"]) {
        write(&place, file, script(name));
    }
    assert_prints(&run(&place, "import 01-03-2024 --source old").ended_with(2), &["ambiguous: 2024-03-01"]);
    let causes = ["2 of 4 files", "nothing was imported", "02-03-2024: the dump: it is truncated", "unknown()"];
    assert_prints(&run(&place, &import).ended_with(1), &causes);
    assert!(place.snapshots().is_empty());

    write(&place, files[1], script("'b'"));
    assert_prints(&run(&place, &import).ended_with(1), &["1 of 4 files", "the others were imported"]);
    write(&place, files[2], script("'c'"));
    let late = "import 03-03-2024 --source old";
    assert_prints(
        &run(&place, &format!("{late} --taken 2024-03-25")).ended_with(2),
        &["has the same date as snapshot"],
    );
    run(&place, "source set old --keep last=3 --yes").done();
    assert_prints(&run(&place, late).ended_with(2), &["retention would forget some", "--keep last=100000"]);
    run(&place, "source set old --keep last=100000").done();
    shell(&place, "rm 25-03-2024");
    // The second sandbox, for the later dump, fails to start.
    let initdb = format!("#!/bin/sh\nmkdir {0}/once && exec {1}/initdb \"$@\"", programs.display(), binaries.display());
    write(&place, "initdb", initdb);
    shell(
        &place,
        &format!(
            "install -m 755 initdb {0}; ln -s {1}/postgres {0}; chmod 777 {0}",
            programs.display(),
            binaries.display()
        ),
    );
    let mut failing = place.command(&late.split(' ').collect::<Vec<_>>());
    assert_prints(&Ran::from(failing.env("STRONGROOM_PG_BIN", programs).output().unwrap()).ended_with(1), &["again"]);
    assert_prints(&run(&place, "show old@latest").ended_with(2), &["has not ended"]);
    assert_prints(&run(&place, "status"), &["out of order"]);
    assert!(!run(&place, late).done().err.contains("clock") && !run(&place, "status").out.contains("out of order"));
    let history = ["old@latest~3", "old@2024-03-02", "old@2024-03-24", "old@latest"].map(|it| devices(&place, it));
    assert_eq!((history, place.snapshots().len()), (["1,a", "1,b", "1,c", "1,d"].map(str::to_owned), 4));

    run(&place, "hold add old@latest --reason audit").done();
    assert_prints(&run(&place, &format!("{late} --taken 2024-03-04")).ended_with(20), &["under hold"]);
    assert_eq!(place.snapshots().len(), 4);
}

#[test]
fn the_servers_decide_on_sql_without_a_sign_of_its_engine() {
    let test = "the_servers_decide_on_sql";
    if clusters(test).is_empty() || strongroom_testkit::mysql::installations(test).is_empty() {
        return;
    }
    let place = room();
    for (source, column) in [("unsigned", "int unsigned"), ("array", "int[]")] {
        write(
            &place,
            "a.sql",
            format!("create table device (id int, n {column}); insert into device (id) values (7);"),
        );
        run(&place, &format!("import a.sql --source {source} --taken 2024-03-05")).done();
        assert_eq!(devices(&place, &format!("{source}@latest")), "7,");
    }
    for (text, causes) in [
        ("create table device (id nothing);", &["as postgresql", "as mysql"][..]),
        ("id;name\n1;it's", &["no statement that creates a table"]),
    ] {
        write(&place, "a.sql", text);
        let ran = run(&place, "import a.sql --source other --taken 2024-03-05").ended_with(1);
        assert_prints(&ran, causes);
        assert!(!ran.err.contains("truncated"), "{ran:?}");
    }
}

#[test]
fn slow_a_line_past_the_limit_is_refused_without_being_held() {
    let place = room();
    shell(&place, "head -c 1100M /dev/zero | tr '\\0' x | zstd -1 >2024-03-05.sql.zst");
    let arguments = ["import", "2024-03-05.sql.zst", "--source", "old"];
    let ran = Ran::from(place.command_under(&["prlimit", "--data=536870912"], &arguments).output().unwrap());
    assert_prints(&ran.ended_with(1), &["line 1 exceeds the limit of 1 GiB"]);
}
