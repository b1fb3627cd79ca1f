//! Records by name: `search`, selectors by column, and names in differences and plans.

mod record_rules;

use serde_json::Value;
use strongroom_testkit::corpora::netbox;
use strongroom_testkit::postgres::clusters;

use crate::harness::Place;
use crate::partial::postgres::Live;

const SCRIPT: &str = "
    CREATE TABLE device (id INTEGER PRIMARY KEY, name TEXT, serial TEXT, site TEXT, notes TEXT);
    CREATE TABLE port (id INTEGER PRIMARY KEY, device_id INTEGER NOT NULL REFERENCES device ON DELETE CASCADE, name TEXT);
    CREATE TABLE setting (k TEXT PRIMARY KEY, v TEXT);
    INSERT INTO device VALUES (1, 'old-core-sw', 'S1', 'a', ''), (2, 'Core-SW', 'S2', 'a', ''),
        (3, 'core-sw-2', 'S3', 'b, c', ''), (4, 'edge', 'CORE-SW-9', 'b', ''), (5, 'edge', 'S5', 'c', 'core-sw');
    INSERT INTO port VALUES (1, 3, 'eth0'), (2, 3, 'eth1');
    INSERT INTO setting VALUES ('v=1', 'literal'), ('other', '1');";

fn room() -> (Place, String) {
    let place = Place::empty();
    place.run(&["init"]).done();
    place.source("cmdb", SCRIPT);
    let first = place.json(&["backup", "cmdb"])["snapshot"].as_str().unwrap().to_owned();
    (place, first)
}

fn column<'v>(rows: &'v Value, field: &str) -> Vec<&'v str> {
    rows.as_array().unwrap().iter().map(|row| row[field].as_str().unwrap()).collect()
}

#[test]
fn search_ranks_the_matches_in_name_like_columns() {
    let (place, _) = room();
    let found = place.json(&["search", "latest", "core-sw"]);
    assert_eq!(column(&found["matches"], "key"), ["2", "3", "4", "1"], "notes are not names");
    assert_eq!(column(&found["matches"], "column"), ["name", "name", "serial", "name"]);
    let limited = place.json(&["search", "latest", "core-sw", "--limit", "1", "--class", "device"]);
    assert_eq!((column(&limited["matches"], "name"), &limited["total"]), (vec!["Core-SW"], &4.into()));
    assert!(place.run(&["search", "latest", "firewall"]).ended_with(1).err.contains("--deleted"));
    place.run(&["search", "latest", " "]).ended_with(2);
}

#[test]
fn a_limited_search_counts_every_match_and_finds_a_better_one_late() {
    let place = Place::empty();
    place.run(&["init"]).done();
    let table = |name: &str, rows: &str| {
        format!("CREATE TABLE {name} (id INTEGER PRIMARY KEY, name TEXT); INSERT INTO {name} (name) VALUES {rows};")
    };
    place.source("cmdb", &[table("a", &["('x-sw')"; 9].join(",")), table("b", "('y-sw'), ('sw'), ('z-sw')")].concat());
    place.run(&["backup", "cmdb"]).done();
    let found = place.json(&["search", "latest", "sw", "--limit", "2"]);
    assert_eq!((column(&found["matches"], "selector"), &found["total"]), (vec!["b:2", "a:1"], &12.into()));
}

#[test]
fn deleted_records_are_found_with_the_last_snapshot_that_had_them() {
    let (place, first) = room();
    let mut snapshots = vec![first];
    for change in [
        "DELETE FROM device WHERE id IN (1, 2)",
        "INSERT INTO device VALUES (1, 'old-core-sw', 'S1', 'a', ''), (2, 'took the id', '', '', '')",
        "PRAGMA foreign_keys = ON; DELETE FROM device WHERE id = 3",
    ] {
        place.change("cmdb.db", change);
        snapshots.push(place.json(&["backup", "cmdb"])["snapshot"].as_str().unwrap().to_owned());
    }
    let found = place.json(&["search", "cmdb@latest", "core-sw", "--deleted"]);
    assert_eq!(column(&found["matches"], "name"), ["Core-SW", "core-sw-2"], "the first is back");
    assert_eq!(column(&found["matches"], "snapshot"), [&snapshots[0], &snapshots[2]]);
    let difference = place.run(&["diff", "cmdb@latest~1", "cmdb@latest", "--records"]).done().out;
    assert!(difference.contains("removed device:3 (core-sw-2)"), "{difference}");

    let restore = ["restore", &snapshots[2], "--record", "device:name=core-sw-2", "--to", "cmdb"];
    let plan = place.run(&[&restore[..], &["--plan"]].concat()).done().out;
    assert!(plan.contains("device:3 (core-sw-2)") && plan.contains("not restored: 2 in port"), "{plan}");
    let restored = place.run(&[&restore[..], &["--with-owned"]].concat()).done().out;
    assert!(
        restored.contains("Restored 3 records")
            && restored.contains("--to cmdb\n")
            && !restored.contains("not restored"),
        "{restored}"
    );
}

#[test]
fn deleted_records_are_found_by_any_text_and_namesakes_have_their_parent() {
    let place = Place::empty();
    place.run(&["init"]).done();
    place.source(
        "ipam",
        "CREATE TABLE subnet (id INTEGER PRIMARY KEY, about TEXT);
         CREATE TABLE host (id INTEGER PRIMARY KEY, subnet_id INTEGER NOT NULL REFERENCES subnet, name TEXT, note TEXT);
         CREATE TABLE audit_log (id INTEGER PRIMARY KEY, name TEXT);
         INSERT INTO subnet VALUES (1, 'The office net'), (2, 'Office annex');
         INSERT INTO host VALUES (1, 1, 'gateway', 'office'), (2, 2, 'gateway', hex(zeroblob(40000)) || ' attic'),
             (3, 2, 'printer', 'gateway');
         INSERT INTO audit_log VALUES (1, 'office');",
    );
    place.run(&["backup", "ipam"]).done();
    let change =
        "DELETE FROM host; DELETE FROM audit_log; DELETE FROM subnet WHERE id = 1; UPDATE subnet SET about = ''";
    place.change("ipam.db", change);
    place.run(&["backup", "ipam"]).done();
    let find = |text: &str| place.json(&["search", "latest", text, "--deleted"])["matches"].take();
    assert_eq!(column(&find("office"), "selector"), ["subnet:1", "host:1", "audit_log:1"]);
    assert_eq!(column(&find("attic"), "value"), [format!("…{} attic", "0".repeat(29))]);
    assert_eq!(column(&find("gateway"), "column"), ["name", "name", "note"]);
    let listed = place.run(&["search", "ipam", "gateway"]).done().out;
    assert!(listed.contains("gateway (Subnet 1)") && listed.contains("gateway (Subnet 2)"), "{listed}");
}

#[test]
fn without_a_profile_trashed_purged_and_keyless_records_are_restored() {
    let place = Place::empty();
    place.run(&["init"]).done();
    place.source(
        "app",
        "CREATE TABLE obj (id INTEGER PRIMARY KEY, obj__title TEXT, is_deleted INTEGER, hidden INTEGER);
         CREATE TABLE tag (word TEXT);
         INSERT INTO obj VALUES (1, 'pc-a', 0, 0), (2, 'pc-b', 0, 0), (3, 'pc-c', 0, 0), (4, 'pc-d', 1, 0);
         INSERT INTO tag VALUES ('prod'), ('test');",
    );
    let first = place.json(&["backup", "app"])["snapshot"].take();
    for change in [
        "UPDATE obj SET is_deleted = id <> 3, hidden = id = 3; DELETE FROM tag WHERE word = 'prod'",
        "DELETE FROM obj WHERE id = 2",
    ] {
        place.change("app.db", change);
        place.run(&["backup", "app"]).done();
    }
    let found = place.json(&["search", "app", "pc-", "--deleted"])["matches"].take();
    assert_eq!(column(&found, "name"), ["pc-b", "pc-a"]);
    assert_eq!(column(&found, "deletion"), ["removed", "soft_deleted"]);
    assert_eq!(column(&found, "snapshot"), [first.as_str().unwrap(); 2]);
    assert_eq!(place.json(&["search", "app", "pc-a"])["total"], 1);
    for text in ["pc-a", "pc-b", "prod"] {
        let found = place.run(&["search", "app", text, "--deleted"]).done().out;
        let (_, command) = found.split_once("To restore the first: strongroom ").expect(&found);
        place.run(&command.split_whitespace().chain(["--yes"]).collect::<Vec<_>>()).done();
    }
    assert_eq!(place.json(&["backup", "app"])["records"], 6);
    place.run(&["search", "app", "pc-", "--deleted"]).ended_with(1);
}

#[test]
fn selectors_take_columns_and_names_and_a_key_wins() {
    let (place, _) = room();
    for (selector, keys) in [
        ("device:name=edge", &["4", "5"][..]),
        ("device:name=edge,site=b", &["4"]),
        ("device:site=b, c", &["3"]),
        ("device:core-sw", &["2"]),
        ("setting:v=1", &["v=1"]),
        ("setting:v=literal", &["v%3D1"]),
    ] {
        assert_eq!(column(&place.json(&["find", "latest", selector])["records"], "key"), keys, "{selector}");
    }
    assert!(place.run(&["find", "latest", "device:nme=edge"]).ended_with(1).err.contains("Its columns are id, name"));
    let restore = |record, to| place.run(&["restore", "latest", "--record", record, "--to", to, "--plan"]);
    assert!(restore("device:name=edge", "cmdb").err.contains("2 records match"));
    assert!(restore("device:name=gone", "cmdb").ended_with(1).err.contains("--deleted"));
    assert!(restore("device:1", "cmbd").ended_with(2).err.contains("neither a URL nor a source"));
    place.change("cmdb.db", "DROP TABLE setting");
    assert!(restore("setting:other", "cmdb").ended_with(1).out.contains("refused:"), "a plan fails like the restore");
}

#[test]
fn a_deleted_netbox_device_is_found_and_restored_in_two_commands() {
    let test = "a_deleted_netbox_device_is_found_and_restored_in_two_commands";
    let Some(corpus) = netbox(test) else { return };
    let Some(cluster) = clusters(test).pop() else { return };
    let live = Live::of(&cluster, corpus.load(&cluster));
    let state = "SELECT count(*), min(d::text) FROM dcim_device d JOIN dcim_interface i ON i.device_id = d.id
        WHERE d.name = 'dmi01-akron-rtr01'";
    let before = live.query(state);
    let device = live.query("SELECT id FROM dcim_device WHERE name = 'dmi01-akron-rtr01'");
    let parts = ["interface", "consoleport", "powerport"]
        .map(|part| format!("DELETE FROM dcim_{part} WHERE device_id = {device};"));
    live.change(&format!(
        "SET session_replication_role TO replica; {} DELETE FROM dcim_device WHERE id = {device}",
        parts.concat()
    ));
    live.place.run(&["backup", "live"]).done();

    let found = live.place.run(&["search", "live@latest", "akron-rtr", "--deleted"]).done().out;
    let (_, command) = found.split_once("To restore the first: strongroom ").expect(&found);
    let restored = live.place.run(&command.split_whitespace().collect::<Vec<_>>()).done().out;
    assert!(restored.contains(&format!("dcim_device:{device} (dmi01-akron-rtr01)")), "{restored}");
    assert_eq!(live.query(state), before);
}

#[test]
fn a_deleted_record_keeps_its_history_and_a_reused_name_is_not_its_target() {
    let place = Place::empty();
    place.run(&["init"]).done();
    place.source("crm", "CREATE TABLE device (id INTEGER PRIMARY KEY, name TEXT); INSERT INTO device VALUES (7, 'rt')");
    let first = place.json(&["backup", "crm"])["snapshot"].as_str().unwrap().to_owned();
    place.change("crm.db", "DELETE FROM device");
    place.run(&["backup", "crm"]).done();
    for record in ["device:name=rt", "device:rt"] {
        let found = place.json(&["find", "crm@latest", record, "--history"]);
        assert_eq!(found["records"][0]["key"], "7");
        assert_eq!(found["records"][0]["history"][1]["change"], "removed");
    }
    place.run(&["find", "crm@latest", "device:name=other", "--history"]).ended_with(1);

    assert!(place.run(&["search", &first, "rt"]).done().out.contains("--to crm"));
    place.run(&["source", "rm", "crm", "--yes"]).done();
    place.run(&["source", "add", "crm", &place.url("other.db")]).done();
    assert!(place.run(&["search", &first, "rt"]).done().out.contains("--to URL"));
}
