//! After a change of column types, a restored record equals the one that the engine converted itself.

use rusqlite::Connection;
use strongroom_testkit::mysql::servers;
use strongroom_testkit::postgres::clusters;

use crate::harness::Place;
use crate::mysql::{Protected, assert_prints};
use crate::partial::postgres::Live;

#[test]
fn postgres_values_are_converted() {
    for cluster in clusters("postgres_values_are_converted") {
        let script =
            "CREATE TABLE t (id int PRIMARY KEY, a timestamp, b timestamptz, c date, d int, e char(32), f char(3));
            INSERT INTO t VALUES (1, '2026-06-01 09:00', '2026-06-01 09:00+00', '2026-06-01', 1, md5(''), 'x')";
        let live = Live::new(&cluster, "types", script);
        live.change(&format!("ALTER DATABASE {} SET TimeZone TO 'Europe/Berlin'", live.database));
        live.change(
            "SET TimeZone TO 'Europe/Berlin';
             ALTER TABLE t ALTER a TYPE timestamptz, ALTER b TYPE timestamp, ALTER c TYPE timestamp,
                ALTER d TYPE bool USING d::bool, ALTER e TYPE uuid USING e::uuid, ALTER f TYPE char(5)",
        );
        let migrated = live.query("SELECT t FROM t");
        live.change("DELETE FROM t");
        live.restore(&["--record", "t:1"]).done();
        assert_eq!(live.query("SELECT t FROM t"), migrated);
    }
}

#[test]
fn mysql_values_are_converted_or_refused() {
    for server in servers("mysql_values_are_converted_or_refused") {
        let script = "SET GLOBAL time_zone = '+02:00';
            CREATE TABLE t (id int PRIMARY KEY, a datetime, b decimal(8,2), c varchar(9) CHARSET latin2, d time);
            INSERT INTO t VALUES (1, '2026-06-01 09:00', 1.5, _latin2 X'b361', '10:00')";
        let protected = Protected::new(&server, script);
        let restore_after = |sql: &str| {
            protected.query(&format!("DELETE FROM t; {sql}"));
            protected.restore(&server.url("cmdb"), &["--record", "t:1"])
        };
        let migrated = protected.query(
            "ALTER TABLE t MODIFY a timestamp(3) NULL, MODIFY b decimal(20,4), MODIFY c text CHARSET utf8mb4,
                MODIFY d time(3); SELECT * FROM t",
        );
        restore_after("").done();
        assert_eq!(protected.query("SELECT * FROM t"), migrated);
        for (narrower, reason) in [("text CHARSET cp1251", "without loss"), ("char(1) CHARSET utf8mb4", "truncated")] {
            assert_prints(&restore_after(&format!("ALTER TABLE t MODIFY c {narrower}")), &[reason]);
            assert_eq!(protected.query("SELECT COUNT(*) FROM t"), "0");
        }
    }
}

#[test]
fn sqlite_values_take_the_new_affinity() {
    let place = Place::empty();
    place.run(&["init"]).done();
    place.source(
        "cmdb",
        "CREATE TABLE t (id INTEGER PRIMARY KEY, a TEXT, b INT, c INT);
         INSERT INTO t VALUES (1, '7', 8, 9), (2, '007', 8, 9)",
    );
    place.run(&["backup", "cmdb"]).done();
    place.change("cmdb.db", "DROP TABLE t; CREATE TABLE t (id INTEGER PRIMARY KEY, a INT, b TEXT, c REAL)");
    let restore = |record: &str| place.run(&["restore", "latest", "--to", "cmdb", "--record", record]);
    restore("t:1").done();
    assert_ne!(restore("t:2").code, Some(0), "the leading zeros would be lost");
    let rows = Connection::open(place.path("cmdb.db"))
        .unwrap()
        .query_row("SELECT group_concat(quote(a) || quote(b) || quote(c)) FROM t", [], |row| row.get::<_, String>(0))
        .unwrap();
    assert_eq!(rows, "7'8'9.0");
}
