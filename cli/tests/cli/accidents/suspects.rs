//! A suspect snapshot from its alert to its end: listings, retention, `last-good`, `accept` and thresholds.

use serde_json::{Value, json};

use crate::harness::{Place, holding};
use crate::support::webhook::Webhook;
use crate::up::{Running, wait_for};

const TABLES: &str = "CREATE TABLE gadget (id INTEGER PRIMARY KEY, name TEXT);
    CREATE TABLE port (id INTEGER PRIMARY KEY, name TEXT);
    WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 2000) INSERT INTO port SELECT i, 'p' || i FROM n;
    INSERT INTO gadget SELECT * FROM port WHERE id <= 200";

/// A room and its first snapshot.
fn room() -> (Place, String) {
    let place = Place::empty();
    place.run(&["init"]).done();
    place.source("cmdb", TABLES);
    let first = back_up(&place, "");
    (place, first)
}

fn back_up(place: &Place, change: &str) -> String {
    place.change("cmdb.db", change);
    place.json(&["backup", "cmdb"])["snapshot"].as_str().unwrap().to_owned()
}

fn column(rows: &Value, key: &str) -> Value {
    rows.as_array().unwrap().iter().map(|row| row[key].clone()).collect()
}

fn comparisons(place: &Place) -> Value {
    column(&place.json(&["snapshots"]), "comparison")
}

fn last_good(place: &Place) -> Value {
    place.json(&["show", "cmdb@last-good"])["snapshot"].clone()
}

/// Runs the command that `status` prints.
fn revert_as_advised(place: &Place) {
    let status = place.run(&["status"]).ended_with(1).out;
    let command = status.lines().find_map(|line| line.split_once("To revert it: strongroom ")).unwrap().1;
    place.run(&command.split(' ').chain(["--yes"]).collect::<Vec<_>>()).done();
}

#[test]
fn a_suspect_snapshot_shows_everywhere_and_keeps_both_sides_until_it_is_accepted() {
    let (place, good) = room();
    let bad = back_up(&place, "DELETE FROM gadget");
    back_up(&place, "");
    let newest = back_up(&place, "");
    assert_eq!(comparisons(&place), json!(["not_compared", "suspect", "affected", "affected"]));
    assert!(place.run(&["status"]).ended_with(1).out.contains("gadget: 200 of 200 deleted"));
    assert_eq!(place.json(&["runs"])["runs"][2]["comparison"], "suspect");
    assert_eq!(last_good(&place), good);
    let plan = place.json(&["restore", "cmdb@latest", "--to", &place.url("copy.db"), "--plan"]);
    assert!(plan["findings"].to_string().contains("follows a suspect snapshot"), "{plan}");
    assert!(place.json(&["report", "incident", "cmdb", "--section", "last_good"]).to_string().contains(&good));
    assert!(place.run(&["drill", "run", "cmdb"]).done().out.contains("suspect"));
    let rescue = ["rescue", "--depot", "room/depot", "--key", "room/keys/room.key", "--ls"];
    assert_eq!(column(&place.json(&rescue)["snapshots"], "comparison"), comparisons(&place));

    place.run(&["source", "set", "cmdb", "--keep", "last=1"]).done();
    let decisions = &place.json(&["forget", "cmdb", "--yes"])["sources"][0]["snapshots"];
    assert_eq!(column(decisions, "reason"), json!(["before_suspect", "suspect", "no_rule", "newest"]));
    place.run(&["forget", "cmdb@last-good", "--yes"]).ended_with(20);
    assert!(place.run(&["accept", "cmdb@latest"]).ended_with(2).err.contains(&bad[..8]));
    assert_eq!(place.json(&["accept", &bad, "--plan"])["done"], false);
    assert_eq!(place.json(&["accept", &bad])["snapshots"][0]["totals"]["removed"], 200);
    assert_eq!(last_good(&place), newest);
    place.run(&["forget", "cmdb", "--yes"]).done();
    assert_eq!(place.snapshots(), [newest]);
}

#[test]
fn each_accident_is_announced_once_without_names_and_its_repair_ends_the_pause() {
    let ((place, good), webhook) = (room(), Webhook::start());
    place.run(&["notify", "set", "--webhook", &webhook.url()]).done();
    back_up(&place, "DELETE FROM gadget");
    assert_eq!(webhook.events("warning").len(), 1);
    back_up(&place, "DELETE FROM port");
    assert!(place.run(&["status"]).out.contains("deletion is paused"));
    revert_as_advised(&place);
    back_up(&place, "");
    assert_eq!(last_good(&place), good);
    revert_as_advised(&place);
    back_up(&place, "");
    place.run(&["status"]).done();
    assert_eq!(comparisons(&place), json!(["not_compared", "repaired", "repaired", "affected", "normal"]));
    assert_eq!((webhook.events("warning").len(), webhook.events("recovered").len()), (2, 1));
    assert!(!json!(webhook.events("warning")).to_string().contains("gadget"));
    assert_eq!(holding(&place.room(), "gadget"), Vec::<String>::new());
}

#[test]
fn slow_a_finding_outlasts_the_loss_of_the_coordinator_and_then_of_the_cache() {
    let (place, good) = room();
    back_up(&place, "DELETE FROM gadget");
    back_up(&place, "");
    std::fs::remove_dir_all(place.room().join("state/coordinator")).unwrap();
    assert_eq!(last_good(&place), good);
    std::fs::remove_dir_all(place.room().join("cache")).unwrap();
    back_up(&place, "");
    assert_eq!(last_good(&place), good);
    place.run(&["accept", "cmdb@latest", "--with-earlier"]).done();
    assert_eq!(comparisons(&place)[3], "not_compared");
    // The guard has outlasted the rebuild too.
    assert!(place.run(&["status"]).out.contains("the agent's cache was lost"));
    place.run(&["forget", "cmdb", "--resume", "--yes"]).done();
    place.run(&["status"]).done();
}

#[test]
fn thresholds_are_set_by_a_command_or_a_file() {
    let (place, _) = room();
    place.run(&["source", "set", "cmdb", "--threshold", "removed=lots"]).ended_with(2);
    place.run(&["source", "set", "cmdb", "--threshold", "gadget:off"]).done();
    back_up(&place, "DELETE FROM gadget");
    let file = place.run(&["config", "show"]).done().out.replace("gadget:off", "port:removed=3");
    std::fs::write(place.path("file.toml"), file).unwrap();
    place.run(&["apply", "file.toml"]).done();
    back_up(&place, "DELETE FROM port WHERE id < 6");
    assert_eq!(comparisons(&place), json!(["not_compared", "normal", "suspect"]));
}

#[test]
fn slow_under_up_restored_records_that_are_damaged_again_are_reported() {
    let (place, good) = room();
    let _up = Running::up(&place);
    wait_for(&place, "a backup", || place.run(&["backup", "cmdb"]).code == Some(0));
    back_up(&place, "DELETE FROM gadget WHERE id = 7");
    place.run(&["restore", &good, "--record", "gadget:7", "--to", "cmdb", "--yes"]).done();
    let repaired = back_up(&place, "");
    back_up(&place, "DELETE FROM gadget WHERE id = 7");
    assert_eq!(last_good(&place), repaired);
    assert_eq!(place.json(&["accept", "cmdb@latest"])["snapshots"][0]["totals"]["damaged_again"], 1);
}

#[test]
fn slow_a_rollback_to_a_damaged_snapshot_is_suspect_and_the_finding_outlasts_its_source() {
    let (place, first) = room();
    let bad = back_up(&place, "DELETE FROM gadget");
    let [good, _] = [first, bad].map(|snapshot| {
        place.run(&["restore", &snapshot, "--to", "cmdb", "--replace", "--yes"]).done();
        back_up(&place, "")
    });
    assert_eq!(comparisons(&place), json!(["not_compared", "repaired", "normal", "suspect"]));
    assert!(place.run(&["source", "rm", "cmdb", "--yes"]).done().err.contains("--with-earlier"));
    place.run(&["forget", "cmdb", "--yes"]).done();
    assert_eq!(last_good(&place), good);
    assert!(!place.run(&["accept", "postgres://ann:secret@127.0.0.1/cmdb"]).ended_with(1).err.contains("secret"));
    place.run(&["accept", "cmdb@latest", "--with-earlier"]).done();
    place.run(&["forget", &good, "--yes"]).done();
}
