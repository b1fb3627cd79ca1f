//! Columns that a profile leaves out of snapshots and the journal.

use super::database::Database;
use super::fixture::Continuous;
use crate::harness::Place;
use crate::mysql::assert_prints;
use crate::tiers::{protect, run, sqlite};

const PLAIN: &str = "name = 'assets'\nproduct = 'Assets'\nclasses.'*'.tier = 2\n";
const SCRIPT: &str = "
    CREATE TABLE device (id int NOT NULL PRIMARY KEY, name text NOT NULL, scan text, manual text,
        checked int CHECK (checked IS NOT NULL));
    CREATE TABLE keyless (word text, scan text); INSERT INTO keyless VALUES ('a', 'planted'), ('a', 'planted too');
    INSERT INTO device VALUES (1, 'a', 'planted', NULL, 1), (2, 'b', 'planted', NULL, 1);";

fn omitting() -> String {
    format!("{PLAIN}records = [{{ classes = ['*'], omit = ['scan', 'id', 'name', 'checked', 'typo'] }}]")
}

fn life_cycle(place: &Place, [source, target]: [&str; 2], query: impl Fn(&str) -> String) {
    let long = "x".repeat(60_000);
    query(&format!("UPDATE device SET scan = 'planted{long}', manual = '{long}' WHERE id = 2"));
    let warnings = ["part of the key", "it is NOT NULL", "a constraint", "typo in the profile's"];
    assert_prints(&protect(place, source, &omitting()), &warnings);
    assert_prints(&run(place, "source inspect cmdb").done(), &warnings);
    query("UPDATE device SET scan = 'planted later' WHERE id = 1");
    assert_eq!(place.json(&["drift", "cmdb"])["classes"], serde_json::json!([]));
    query("UPDATE device SET name = 'wrong' WHERE id = 1");
    run(place, "backup cmdb").done();
    let export = run(place, "export latest --format sql").done().out;
    assert!(export.contains("wrong") && export.contains(&long) && !export.contains("planted"));
    run(place, "verify cmdb@latest").done();
    assert_prints(&run(place, &format!("restore latest --to {target}")).done(), &["device.scan", "not captured"]);
    for (command, name) in [("revert cmdb@latest", "a"), ("restore latest --class device", "wrong")] {
        run(place, &format!("{command} --to cmdb --yes")).done();
        assert_eq!(query("SELECT name FROM device WHERE scan = 'planted later'"), name);
    }
    assert_prints(&run(place, "restore latest --field device.scan --to cmdb").ended_with(2), &["omitted its values"]);
    std::fs::write(place.path("p.toml"), PLAIN).unwrap();
    run(place, "backup cmdb").done();
    assert!(run(place, "export latest --format sql").done().out.contains("planted too"));
}

#[test]
fn omitted_values_are_neither_stored_nor_overwritten_on_sqlite() {
    let place = Place::empty();
    place.change("cmdb.db", SCRIPT);
    life_cycle(&place, ["sqlite:cmdb.db", "sqlite:new.db"], |sql| sqlite(&place, "cmdb.db", sql));
}

#[test]
fn commands_that_show_omitted_values_as_null_say_so() {
    let place = Place::empty();
    place.change("cmdb.db", SCRIPT);
    protect(&place, "sqlite:cmdb.db", &omitting());
    for line in ["export latest --format csv --class device", "find latest device:1"] {
        assert_prints(&run(&place, line).done(), &["omits the values of device.scan, so"]);
    }
    for line in ["export latest --format sql", "query latest VALUES(1)"] {
        assert_prints(&run(&place, line).done(), &["omits the values of device.scan, keyless.scan, so"]);
    }
}

#[test]
fn changing_the_rule_is_no_change_of_the_data() {
    let place = Place::empty();
    place.change("cmdb.db", SCRIPT);
    place.change("cmdb.db", "WITH n (i) AS (SELECT 3 UNION ALL SELECT i + 1 FROM n WHERE i < 99) INSERT INTO device SELECT i, 'c', 's', NULL, 1 FROM n");
    protect(&place, "sqlite:cmdb.db", PLAIN);
    place.change("cmdb.db", "UPDATE device SET scan = NULL WHERE id = 1");
    for profile in [omitting(), PLAIN.to_owned()] {
        std::fs::write(place.path("p.toml"), profile).unwrap();
        run(&place, "backup cmdb").done();
        assert!(!run(&place, "snapshots").done().out.contains("suspect"));
        assert_prints(&run(&place, "diff cmdb@latest~1 cmdb@latest"), &["omits scan"]);
        run(&place, "revert cmdb@latest --class device --to cmdb --yes").done();
        assert_eq!(sqlite(&place, "cmdb.db", "SELECT name FROM device WHERE scan IS NULL"), "a");
    }
}

mod slow {
    use super::*;

    #[test]
    fn omitted_values_are_neither_stored_nor_overwritten_on_servers() {
        let test = "omitted_values_are_neither_stored_nor_overwritten_on_servers";
        for database in Database::postgres(test, SCRIPT).chain(Database::mysql(test, SCRIPT)) {
            life_cycle(&Place::empty(), [&database.url("cmdb"), &database.url("again")], |sql| {
                database.query("cmdb", sql)
            });
        }
    }

    #[test]
    fn the_journal_lacks_omitted_values() {
        let (test, postgres) =
            ("the_journal_lacks_omitted_values", format!("{SCRIPT} ALTER TABLE keyless REPLICA IDENTITY FULL"));
        for database in Database::postgres(test, &postgres).chain(Database::mysql(test, SCRIPT)) {
            let it = Continuous::up(database);
            std::fs::write(it.place.path("p.toml"), omitting()).unwrap();
            it.run("source set cmdb --profile p.toml").done();
            it.run("backup cmdb").done();
            it.database.commit(
                "INSERT INTO device VALUES (3, 'c', 'planted', NULL, 1); DELETE FROM keyless WHERE scan = 'planted'",
            );
            let rename = it.database.commit("UPDATE device SET name = 'z', scan = 'new' WHERE id = 1");
            it.sync();
            let url = it.database.url("again");
            assert_prints(&it.run(&format!("restore cmdb --at latest --tier 1 --to {url}")).done(), &["cmdb@after:"]);
            it.run(&format!("restore cmdb@after:{rename} --after-tier 1 --to {url}")).done();
            assert_eq!(it.database.query("again", "SELECT count(*), count(scan), max(name) FROM device"), "3|0|z");
            it.run(&format!("revert cmdb --transaction {rename} --to cmdb --yes")).done();
            assert_eq!(it.database.query("cmdb", "SELECT name, scan FROM device WHERE id = 1"), "a|new");
            it.run("backup cmdb").done();
            assert_prints(&it.run("show cmdb@latest --json").done(), &["passed"]);
        }
    }
}
