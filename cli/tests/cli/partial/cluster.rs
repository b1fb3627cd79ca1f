//! Record restores and reverts through a remote cluster, on a source that others have changed since.

use std::sync::Arc;

use rusqlite::Connection;

use crate::cluster::site::Site;
use crate::harness::Place;
use crate::support::daemons::Daemons;

const INVENTORY: &str = "CREATE TABLE device (id INTEGER PRIMARY KEY, name TEXT UNIQUE, owner TEXT);
    CREATE TABLE port (id INTEGER PRIMARY KEY, name TEXT, device_id INTEGER NOT NULL REFERENCES device);
    WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 100)
    INSERT INTO device SELECT i, 'sw' || i, 'team' || i FROM n;
    INSERT INTO port VALUES (1, 'eth0', 100)";

#[test]
fn slow_a_bad_change_is_reverted_and_a_deleted_object_returns_under_a_new_key() {
    let place = Arc::new(Place::empty());
    place.change("cmdb.db", INVENTORY);
    let mut site = Site::new(Arc::clone(&place), Daemons::found(Arc::clone(&place), "m0"));
    site.enrol_depot("d1");
    site.enrol_agent("a1");
    site.protect("cmdb", &place.url("cmdb.db"), "a1", 1);
    let config = place.path("a1/config.toml");
    let hook = "\n[hooks.cmdb]\nafter_restore = ['sh', '-c', 'echo ran >> hook.log']\n";
    std::fs::write(&config, std::fs::read_to_string(&config).unwrap() + hook).unwrap();
    site.wait_for("cmdb", 1);
    let run = |line: &str| site.daemons.ask(&line.split(' ').collect::<Vec<_>>()).done();
    let back_up = |change: &str| {
        place.change("cmdb.db", change);
        run("backup cmdb");
    };
    let write = |line: &str| run(&format!("{line} --to cmdb --yes --key=keys/DE.key --agent=a1"));
    let database = Connection::open(place.path("cmdb.db")).unwrap();
    let text = |sql: &str| database.query_row(sql, [], |row| row.get::<_, String>(0)).unwrap();

    back_up("UPDATE device SET owner = NULL");
    place.change("cmdb.db", "UPDATE device SET name = 'renamed' WHERE id = 1");
    write("revert cmdb@last-good..cmdb@latest");
    assert_eq!(text("SELECT name || ' ' || owner FROM device WHERE id = 1"), "renamed team1");
    run("backup cmdb");

    back_up("DELETE FROM port; DELETE FROM device WHERE id = 100");
    back_up("INSERT INTO device VALUES (100, 'printer', 'office')");
    write("restore cmdb@latest~2 --record device:100 --with-owned --new-keys");
    assert_eq!(text("SELECT d.id || ' ' || d.name FROM port JOIN device d ON d.id = device_id"), "101 sw100");
    assert_eq!(text("SELECT name FROM device WHERE id = 100"), "printer");
    assert_eq!(std::fs::read_to_string(place.path("hook.log")).unwrap(), "ran\nran\n");
}
