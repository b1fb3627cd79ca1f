//! Detection around a restore, and what it stores. The rules are tested against the backup engine.

use crate::harness::{Place, holding};

const SCHEMA: &str = "create table rack (id integer primary key, name text);
    create table appliance (id integer primary key, custodian text, rack integer references rack);
    with recursive n(i) as (select 1 union all select i + 1 from n where i < 200)
        insert into rack select i, 'rack-' || i from n;
    insert into appliance select id, 'team-' || id, id from rack";

fn source() -> Place {
    let place = Place::empty();
    place.run(&["init"]).done();
    place.source("cmdb", SCHEMA);
    backup_after(&place, "");
    place
}

fn backup_after(place: &Place, script: &str) -> String {
    place.change("cmdb.db", &format!("pragma foreign_keys = off; {script}"));
    let ran = place.run(&["backup", "cmdb"]).done();
    ran.out + &ran.err
}

fn revert(place: &Place) {
    place.run(&["revert", "cmdb@latest", "--to", "cmdb", "--yes"]).done();
}

#[test]
fn damage_that_returns_before_the_first_backup_after_a_revert_is_reported_once() {
    let place = source();
    let damage = "update appliance set custodian = '' where id < 3; delete from appliance where id = 3;
        insert into appliance values (900, 'stray', 1)";
    backup_after(&place, &format!("{damage}; update appliance set custodian = '' where id = 9"));
    revert(&place);
    let output = backup_after(&place, &format!("{damage}; update appliance set custodian = 'edited' where id = 9"));
    assert!(output.contains("appliance: 4 of 5 checked after a restore are damaged again"), "{output}");
    let reminder = backup_after(&place, "update appliance set rack = 1 where id = 50");
    assert_eq!(reminder.matches("damaged again").count(), 1, "{reminder}");
    assert_eq!(holding(&place.room(), "custodian"), [""; 0]);
}

#[test]
fn a_repaired_column_that_is_renamed_is_not_damaged_again() {
    let place = source();
    backup_after(&place, "update appliance set custodian = null where id = 1");
    revert(&place);
    let output = backup_after(&place, "alter table appliance rename column custodian to keeper");
    assert!(!output.contains("damaged again"), "{output}");
}

#[test]
fn reverting_an_unremarkable_import_is_not_a_mass_deletion() {
    let place = source();
    backup_after(&place, "insert into appliance select id + 200, 'new', id from rack where id <= 40");
    revert(&place);
    backup_after(&place, "");
    place.run(&["status"]).done();
}

#[test]
fn only_references_that_break_after_a_restore_are_reported() {
    let place = source();
    assert!(!backup_after(&place, "delete from rack where id = 1").contains("broken"));
    backup_after(&place, "delete from appliance where id = 7");
    revert(&place);
    for script in ["delete from rack where id in (2, 3)", ""] {
        let output = backup_after(&place, script);
        assert!(output.contains("2 broken references since a recent restore"), "{output}");
    }
    assert!(!backup_after(&place, "insert into rack values (2, 'a'), (3, 'b')").contains("broken"));
}

#[test]
fn a_change_that_is_copied_from_one_template_is_ordinary() {
    const TABLES: &str = "CREATE TABLE host (id INTEGER PRIMARY KEY);
        CREATE TABLE probe (id INTEGER PRIMARY KEY, host INT REFERENCES host, origin INT REFERENCES probe,
            name TEXT, delay TEXT, unit TEXT, note TEXT);
        CREATE TABLE label (probe INTEGER PRIMARY KEY REFERENCES probe, name TEXT);
        WITH RECURSIVE n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n WHERE i < 120) INSERT INTO host SELECT i FROM n;
        INSERT INTO probe SELECT id, id, iif(id, 0, NULL), 'load', '1m', 'ms', 'text' FROM host;
        INSERT INTO label SELECT id, 'system' FROM probe;
        CREATE TABLE area (id INTEGER PRIMARY KEY, host INT REFERENCES host, parent INT REFERENCES area,
            name TEXT, kind TEXT, state TEXT);
        INSERT INTO area SELECT id, id, iif(id, 0, NULL), 'area-' || id, 'room', 'open' FROM host";
    const ORDINARY: &str = "UPDATE probe SET delay = '5m';
        INSERT INTO probe SELECT id + 200, host, origin + 200, 'ping', delay, unit, note FROM probe;
        INSERT INTO label SELECT probe + 200, name FROM label";
    let place = Place::empty();
    place.run(&["init"]).done();
    place.source("cmdb", TABLES);
    backup_after(&place, "");
    let ordinary = backup_after(&place, ORDINARY);
    assert!(!ordinary.contains("overwritten") && !ordinary.contains("added to"), "{ordinary}");
    for (accident, expected) in [
        ("UPDATE probe SET unit = 's'", "unit overwritten in 242"),
        ("UPDATE probe SET note = '' WHERE name = 'load'", "note blanked in 121"),
        ("UPDATE probe SET delay = '1s' WHERE origin = 0", "delay overwritten in 120"),
        ("UPDATE area SET state = 'closed'", "state overwritten in 121"),
        ("INSERT INTO probe SELECT id + 400, id, 200, 'ping', '5m', 's', 'text' FROM host", "121 added to 242"),
    ] {
        let found = backup_after(&place, accident);
        assert!(found.contains(expected), "{accident}: {found}");
    }
}
