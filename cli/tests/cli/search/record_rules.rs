//! `search` and selectors under a profile's record rules: further columns, qualified names and deletions.

use serde_json::{Value, json};

use super::column;
use crate::harness::Place;
use crate::mysql::assert_prints;

const PROFILE: &str = "
name = 'catalog'
product = 'Catalog'
[classes.dataset]
display = ['name']
[classes.account]
secret = ['pin']
[[entities]]
label = 'entity'
class = 'aspect'
name = 'urn'
grouped = true
[[records]]
classes = ['dataset']
search = ['serial']
qualified_by = 'db_id.name'
deleted = { field = 'state', values = ['deleted'] }
[[records]]
classes = ['aspect']
deleted = { field = 'body.removed', values = ['true'], when = { kind = 'status' } }
";

const SCRIPT: &str = "
    CREATE TABLE db (id INTEGER PRIMARY KEY, name TEXT);
    CREATE TABLE dataset (id INTEGER PRIMARY KEY, db_id INTEGER NOT NULL REFERENCES db, name TEXT, serial TEXT,
        state TEXT, created TEXT);
    CREATE TABLE aspect (urn TEXT NOT NULL, kind TEXT NOT NULL, body TEXT, PRIMARY KEY (urn, kind));
    CREATE TABLE link (id INTEGER PRIMARY KEY, weight INTEGER);
    CREATE TABLE account (id INTEGER PRIMARY KEY, pin TEXT, settings TEXT);
    INSERT INTO db VALUES (1, 'sales'), (2, 'archive');
    INSERT INTO dataset VALUES (1, 1, 'orders', 'routes', 'active', '2020'), (2, 2, 'orders', 'SN-2', 'active', '2021'),
        (3, 1, 'routes', 'SN-3', 'active', '2022'), (4, 1, 'stale', 'SN-4', 'deleted', '2023');
    INSERT INTO aspect VALUES ('urn:(a b)', 'key', '{}'), ('urn:(a b)', 'tags', '{}'),
        ('urn:c', 'key', '{}'), ('urn:c', 'status', '{}');
    INSERT INTO link VALUES (7, 30), (17, 40);";

fn room() -> (Place, String) {
    let place = Place::empty();
    place.run(&["init"]).done();
    place.source("app", SCRIPT);
    std::fs::write(place.path("catalog.toml"), PROFILE).unwrap();
    let first = backup_after(&place, "");
    (place, first)
}

fn backup_after(place: &Place, change: &str) -> String {
    place.change("app.db", change);
    place.json(&["backup", "app", "--profile", "catalog.toml"])["snapshot"].as_str().unwrap().to_owned()
}

fn matches(place: &Place, arguments: &[&str]) -> Value {
    place.json(&[&["search", "latest"], arguments].concat())["matches"].take()
}

#[track_caller]
fn assert_deleted(place: &Place, arguments: &[&str], deletion: &str, snapshot: &str) {
    let found = matches(place, arguments);
    assert_eq!((column(&found, "deletion"), column(&found, "snapshot")), (vec![deletion], vec![snapshot]));
}

/// Pastes the command that `search --deleted` prints into a shell.
fn restore_first(place: &Place, text: &str) {
    let found = place.run(&["search", "latest", text, "--deleted"]).done().out;
    let (_, line) = found.split_once("To restore the first: strongroom ").unwrap();
    let words = std::process::Command::new("sh").args(["-c", &format!("printf '%s\\n' {line}")]).output().unwrap();
    place.run(&String::from_utf8(words.stdout).unwrap().lines().chain(["--yes"]).collect::<Vec<_>>()).done();
    backup_after(place, "");
}

#[test]
fn search_columns_and_qualified_names_find_records_and_a_name_wins() {
    let (place, first) = room();
    assert_eq!(column(&matches(&place, &["routes"]), "key"), ["3", "1"]);
    assert_eq!(column(&matches(&place, &["Archive.ord"]), "value"), ["archive.orders"]);
    for (selector, key) in
        [("dataset:routes", "3"), ("dataset:sn-2", "2"), ("archive.orders", "2"), ("dataset:sales.orders", "1")]
    {
        let plan = place.run(&["restore", "latest", "--record", selector, "--to", "app", "--plan"]).done();
        assert_prints(&plan, &[&format!("dataset:{key} (")]);
    }
    backup_after(&place, "DELETE FROM dataset WHERE id = 2; DELETE FROM db WHERE id = 2");
    for text in ["archive.orders", "SN-2"] {
        assert_deleted(&place, &[text, "--deleted"], "removed", &first);
    }
}

#[test]
fn slow_a_soft_deleted_record_leads_to_its_last_active_snapshot_even_after_a_purge() {
    let (place, _) = room();
    let active = backup_after(&place, "UPDATE link SET weight = 1");
    backup_after(&place, "UPDATE dataset SET state = 'deleted' WHERE id = 3");
    backup_after(&place, "UPDATE link SET weight = 2");
    assert_deleted(&place, &["SN-3"], "soft_deleted", &active);
    assert_deleted(&place, &["SN-3", "--deleted"], "soft_deleted", &active);
    backup_after(&place, "DELETE FROM dataset WHERE id = 3");
    assert_deleted(&place, &["SN-3", "--deleted"], "removed", &active);
    restore_first(&place, "SN-3");
    place.run(&["search", "latest", "SN-3", "--deleted"]).ended_with(1);

    let never_active = place.run(&["search", "latest", "stale"]).done().out;
    assert!(never_active.contains("in every snapshot") && !never_active.contains("To restore"), "{never_active}");
}

#[test]
fn slow_a_flag_in_one_record_marks_its_whole_group() {
    let (place, first) = room();
    let mark = r#"REPLACE INTO aspect SELECT urn, 'status', '{"removed":true}' FROM aspect WHERE kind = 'key'"#;
    backup_after(&place, mark);
    for (urn, is_added) in [("urn:(a b)", true), ("urn:c", false)] {
        assert_deleted(&place, &[urn, "--limit", "1"], "soft_deleted", &first);
        assert_eq!(matches(&place, &[urn, "--deleted"])[0]["delete_extra"], json!(is_added));
    }
    backup_after(&place, "DELETE FROM aspect WHERE urn = 'urn:c'");
    assert_deleted(&place, &["urn:c", "--deleted"], "removed", &first);
    restore_first(&place, "urn:c");
    restore_first(&place, "urn:(a b)");
    place.run(&["search", "latest", "urn:", "--deleted"]).ended_with(1);
}

#[test]
fn a_reused_key_is_a_deletion_and_a_rename_is_not() {
    let (place, first) = room();
    backup_after(&place, "REPLACE INTO dataset VALUES (3, 2, 'printers', 'P', 'active', '2026')");
    backup_after(&place, "UPDATE dataset SET name = 'invoices' WHERE name = 'orders'");
    place.run(&["search", "latest", "orders", "--deleted"]).ended_with(1);
    assert_deleted(&place, &["routes", "--deleted"], "key_reused", &first);
    restore_first(&place, "routes");
    assert_eq!(column(&matches(&place, &["printers"]), "key"), ["3"]);
    assert_eq!(column(&matches(&place, &["SN-3"]), "name"), ["routes"]);

    let before = backup_after(&place, "");
    backup_after(&place, "REPLACE INTO db VALUES (2, 'scratch')");
    assert_deleted(&place, &["archive", "--deleted"], "renamed_or_key_reused", &before);
}

#[test]
fn a_record_without_a_name_is_found_by_its_key_or_a_column() {
    let (place, first) = room();
    assert_eq!(column(&matches(&place, &["7", "--class", "link"]), "selector"), ["link:7"]);
    backup_after(&place, "DELETE FROM link WHERE id = 7");
    for text in ["7", "weight=30"] {
        assert_deleted(&place, &[text, "--class", "link", "--deleted"], "removed", &first);
    }
}

#[test]
fn the_text_of_removed_and_marked_records_is_searched_without_secrets() {
    let (place, _) = room();
    let active = backup_after(
        &place,
        r#"INSERT INTO account VALUES (1, 'planted', '{"password":"planted","team":"Night shift"}');
           UPDATE aspect SET body = '{"about":"Quarterly revenue"}' WHERE urn = 'urn:c' AND kind = 'key'"#,
    );
    backup_after(
        &place,
        r#"DELETE FROM account; UPDATE dataset SET state = 'deleted' WHERE id = 3;
           UPDATE aspect SET body = '{"removed":true}' WHERE kind = 'status'"#,
    );
    assert_eq!(column(&matches(&place, &["night", "--deleted"]), "value"), ["Night shift"]);
    place.run(&["search", "latest", "planted", "--deleted"]).ended_with(1);
    for text in ["2022", "revenue"] {
        assert_deleted(&place, &[text, "--deleted"], "soft_deleted", &active);
    }
    backup_after(&place, "DELETE FROM aspect");
    assert_deleted(&place, &["revenue", "--deleted"], "removed", &active);
}
