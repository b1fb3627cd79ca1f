//! Rows without a key, rows that were replaced under a new key, and namesakes.

use super::{conflicts, document, drift, restore, with};
use crate::continuous::database::Database;
use crate::harness::{Place, Ran};
use crate::mysql::assert_prints;
use crate::tiers::{run, sqlite};

const KEYLESS: &str = "CREATE TABLE printer (id int PRIMARY KEY);
    CREATE TABLE property (printer_id int, name varchar(9), doc json,
        FOREIGN KEY (printer_id) REFERENCES printer (id) ON DELETE CASCADE);
    CREATE TABLE edge (a int, b int, flag int, UNIQUE (a, b));
    CREATE TABLE pair (a int, b int);
    INSERT INTO printer VALUES (1), (2), (3), (4), (5);
    INSERT INTO property VALUES (1, 'x', '[1]'), (1, 'x', '[1]'), (1, NULL, NULL), (2, 'y', '[2]');
    INSERT INTO edge VALUES (1, NULL, 1), (1, NULL, 1), (1, 2, 1);
    INSERT INTO pair SELECT p.id, q.id FROM printer p, printer q;";

const DELETION: &str = "DELETE FROM property WHERE printer_id = 1; DELETE FROM printer WHERE id = 1;";

const ADDITIONS: &str = "INSERT INTO printer VALUES (6); UPDATE edge SET flag = 0; INSERT INTO pair SELECT * FROM pair;
    INSERT INTO property VALUES (2, 'y', '[2]'), (2, 'Y', '[2]'), (6, 'z', NULL), (6, 'z', NULL);";

fn write(place: &Place, line: &str) -> Ran {
    run(place, &format!("{line} --to live --yes"))
}

fn repair_keyless_rows(place: &Place, change: &dyn Fn(&str)) {
    let written = |line: &str| document(&write(place, &format!("{line} --json")).done());
    change(DELETION);
    assert_eq!(written("restore live@latest --record printer:1 --with-owned")["records_written"], 4);
    assert_eq!(drift(place, "live"), []);

    change(&[DELETION, ADDITIONS].concat());
    run(place, "backup live").done();
    let reverted = written("revert live@latest");
    let all = "restore live@latest~1 --class printer --class property --class edge --class pair --delete-extra";
    assert_eq!(reverted["records_written"], 39);
    assert_eq!(written("revert live@latest")["records_written"], 0);
    assert_eq!(written(all)["records_written"], 0);
    written(&format!("restore --undo {}", reverted["restore"].as_str().unwrap()));
    assert_eq!(drift(place, "live"), []);

    change("INSERT INTO pair VALUES (1, 1)");
    assert_eq!(written("revert live@latest --class pair")["records_written"], 25, "the later copy stays");
    assert_eq!(written(all)["records_written"], 15);
}

#[test]
fn keyless_rows_are_a_multiset_in_sqlite() {
    let place = with(KEYLESS);
    repair_keyless_rows(&place, &|script| place.change("live.db", script));
}

#[test]
fn slow_keyless_rows_are_a_multiset_on_servers() {
    let name = "keyless_rows_are_a_multiset_on_servers";
    for database in Database::postgres(name, KEYLESS).chain(Database::mysql(name, KEYLESS)) {
        let place = Place::empty();
        for line in ["init", &format!("source add live {}", database.url("cmdb")), "backup live"] {
            run(&place, line).done();
        }
        repair_keyless_rows(&place, &|script| drop(database.query("cmdb", script)));
    }
}

#[test]
fn a_replaced_row_does_not_come_back_beside_later_work() {
    let place = with(
        "CREATE TABLE person (id INTEGER PRIMARY KEY); INSERT INTO person VALUES (1), (2), (3), (4);
         CREATE TABLE property (id TEXT PRIMARY KEY, person_id INT NOT NULL REFERENCES person, name TEXT, value TEXT);
         INSERT INTO property SELECT 'a' || id, id, 'unit', 'old' FROM person",
    );
    let values = || sqlite(&place, "live.db", "SELECT person_id || value FROM property ORDER BY 1").replace('\n', " ");
    place.change("live.db", "UPDATE property SET id = 'b' || person_id, value = 'bad'");
    run(&place, "backup live").done();
    place.change(
        "live.db",
        "UPDATE property SET id = 'c2', value = 'replaced' WHERE id = 'b2';
         UPDATE property SET value = 'edited' WHERE id = 'b3'; DELETE FROM property WHERE id = 'b4'",
    );
    write(&place, "revert live@latest").ended_with(3);
    assert_eq!(values(), "1old 2replaced 3edited");
    write(&place, "revert live@latest --on-conflict overwrite").done();
    assert_eq!(values(), "1old 2old 3old 4old");
}

#[test]
fn a_rediscovered_asset_is_a_namesake_until_its_serial_number_changes() {
    let place = with(
        "CREATE TABLE asset (id INTEGER PRIMARY KEY, name TEXT, serial TEXT);
         CREATE TABLE disk (id INTEGER PRIMARY KEY, asset_id INT NOT NULL REFERENCES asset);
         INSERT INTO asset SELECT value, 'pc', 'S' || value FROM json_each('[1, 2, 3, 4, 5]');
         INSERT INTO disk VALUES (1, 1)",
    );
    place.change("live.db", "DELETE FROM disk; UPDATE asset SET id = 9 WHERE id = 1");
    let asset = |options: &[&str]| restore(&place, &[&["--record", "asset:1", "--with-owned"], options].concat());
    assert_prints(&asset(&["--yes"]).ended_with(1), &["asset:9"]);
    let plan = document(&asset(&["--on-conflict", "skip", "--plan", "--json"]));
    assert!(conflicts(&plan).contains(&"namesake") && plan["counts"]["create"] == 0, "{plan}");
    place.change("live.db", "UPDATE asset SET serial = 'S9' WHERE id = 9");
    asset(&["--yes"]).done();
    assert_eq!(drift(&place, "live"), [("asset".to_owned(), 1, 0, 0)]);
}

#[test]
fn a_plan_does_not_depend_on_the_order_of_the_targets_rows() {
    let place = with(
        "CREATE TABLE rack (id INTEGER PRIMARY KEY);
         CREATE TABLE slot (name TEXT NOT NULL PRIMARY KEY, rack_id INT REFERENCES rack)",
    );
    place.change("live.db", "INSERT INTO rack VALUES (1)");
    let [one, other] = ["('a', 1), ('b', 1)", "('b', 1), ('a', 1)"].map(|rows| {
        place.change("live.db", &format!("DELETE FROM slot; INSERT INTO slot VALUES {rows}"));
        restore(&place, &["--class", "rack", "--delete-extra", "--plan", "--json"]).restore_plan()
    });
    assert!(conflicts(&one).contains(&"referred"));
    assert_eq!(one["plan"], other["plan"]);
}

#[test]
fn postgres_finds_a_namesake_by_its_mac_address_in_an_index() {
    const SCRIPT: &str = "CREATE TABLE asset (id int PRIMARY KEY, mac_address macaddr);
        INSERT INTO asset SELECT n, lpad(to_hex(n), 12, '0')::macaddr FROM generate_series(1, 2000) AS n;
        CREATE INDEX by_mac ON asset (mac_address); ANALYZE asset";
    for cluster in strongroom_testkit::postgres::clusters("postgres_finds_a_namesake_by_its_mac_address_in_an_index") {
        let live = super::postgres::Live::new(&cluster, "mac", SCRIPT);
        live.change("UPDATE asset SET id = 9000 WHERE id = 7");
        assert_prints(&live.restore_as("postgres", &["--record", "asset:7"]).ended_with(1), &["asset:9000"]);
        let is_used = "SELECT 1 FROM pg_stat_user_indexes WHERE indexrelname = 'by_mac' AND idx_scan > 0";
        cluster.wait_for(&live.database, is_used);
    }
}
