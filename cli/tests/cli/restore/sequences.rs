//! `--replace` does not move sequences back.

use rusqlite::Connection;
use strongroom_testkit::mysql::servers;
use strongroom_testkit::postgres::clusters;

use crate::harness::Place;
use crate::mysql::{Protected, assert_prints};
use crate::partial::postgres::Live;

#[test]
fn postgres_sequences_stay_ahead() {
    for cluster in clusters("postgres_sequences_stay_ahead") {
        let script = "CREATE TABLE a (id serial PRIMARY KEY); CREATE TABLE b (id int GENERATED ALWAYS AS IDENTITY);
            CREATE SEQUENCE down INCREMENT -1; CREATE SEQUENCE rewound; SELECT setval('rewound', 50);
            CREATE SEQUENCE narrow MAXVALUE 9";
        let live = Live::new(&cluster, "ahead", script);
        live.change(
            "INSERT INTO a DEFAULT VALUES; INSERT INTO b DEFAULT VALUES; ALTER SEQUENCE a_id_seq RENAME TO renamed;
             SELECT setval('down', -7), setval('rewound', 1); ALTER SEQUENCE narrow MAXVALUE 99 RESTART 20",
        );
        let replaced = live.restore(&["--replace", "--yes"]).done();
        assert_prints(&replaced, &["kept ahead of the snapshot", "public.narrow could not be kept ahead"]);
        let next = "SELECT nextval('a_id_seq'), nextval('b_id_seq'), nextval('down'), nextval('rewound')";
        assert_eq!(live.query(next), "2|2|-8|51");
    }
}

#[test]
fn mysql_counters_stay_ahead() {
    for server in servers("mysql_counters_stay_ahead") {
        let protected = Protected::new(&server, "CREATE TABLE a (id int AUTO_INCREMENT PRIMARY KEY)");
        protected.query("INSERT INTO a VALUES (7)");
        assert_prints(&protected.restore(&server.url("cmdb"), &["--replace"]).done(), &["kept ahead of the snapshot"]);
        assert_eq!(protected.query("INSERT INTO a VALUES (); SELECT id FROM a"), "8");
    }
}

#[test]
fn sqlite_counters_stay_ahead_and_a_damaged_file_is_still_replaced() {
    let place = Place::empty();
    place.run(&["init"]).done();
    place.source("cmdb", "CREATE TABLE a (id INTEGER PRIMARY KEY AUTOINCREMENT)");
    place.run(&["backup", "cmdb"]).done();
    let replace = || place.run(&["restore", "latest", "--to", "cmdb", "--replace", "--yes"]).done();
    place.change("cmdb.db", "INSERT INTO a VALUES (7)");
    assert_prints(&replace(), &["kept ahead of the snapshot"]);
    place.change("cmdb.db", "INSERT INTO a DEFAULT VALUES");
    let ids = Connection::open(place.path("cmdb.db"))
        .unwrap()
        .query_row("SELECT group_concat(id) FROM a", [], |row| row.get::<_, String>(0))
        .unwrap();
    assert_eq!(ids, "8");
    std::fs::write(place.path("cmdb.db"), [b'x'; 4096]).unwrap();
    assert_prints(&replace(), &["could not be kept ahead"]);
}
