//! Recovery sets in a room.

mod cluster;

use crate::harness::Place;
use crate::mysql::assert_prints;
use crate::up::Running;

const TABLE: &str = "CREATE TABLE item (id INTEGER PRIMARY KEY); INSERT INTO item VALUES (1);";

/// Adds the sources `db` and `index` as the set `catalog`.
fn add_set(place: &Place) {
    for name in ["index", "db"] {
        place.source(name, TABLE);
        place.run(&["schedule", "pause", name]).done();
    }
    place.run(&["set", "add", "catalog", "db", "index"]).done();
}

fn room() -> Place {
    let place = Place::empty();
    place.run(&["init"]).done();
    place
}

/// Gives every source hooks that append to a log, and returns a function that takes the log's lines.
fn log_hooks(place: &Place) -> impl Fn() -> Vec<String> + use<> {
    let log = place.path("hooks.log");
    let hook =
        |name: &str, source: &str| format!("{name} = ['sh', '-c', 'echo {name} {source} >> {}']\n", log.display());
    let hooks = |source| format!("[hooks.{source}]\n{}{}", hook("freeze", source), hook("thaw", source));
    std::fs::write(place.room().join("agent.toml"), ["db", "index"].map(hooks).concat()).unwrap();
    move || {
        let lines = std::fs::read_to_string(&log).unwrap().lines().map(str::to_owned).collect();
        std::fs::remove_file(&log).unwrap();
        lines
    }
}

fn captures_and_restores(place: &Place, take_log: &dyn Fn() -> Vec<String>) {
    let taken = place.json(&["backup", "--set", "catalog"]);
    assert!(taken["complete"] == true && taken["window_ms"].as_f64() > Some(0.0), "{taken:#}");
    let steps: Vec<String> = take_log().iter().map(|line| line.split(' ').next().unwrap().to_owned()).collect();
    assert_eq!(steps, ["freeze", "freeze", "thaw", "thaw"]);

    // A later snapshot of one member is not part of the set's.
    place.change("db.db", "DELETE FROM item");
    place.run(&["backup", "db"]).done();
    take_log();
    assert_eq!(place.json(&["set", "ls", "catalog"])[0]["snapshots"][0]["id"], taken["id"]);
    place.run(&["restore", "--set", "catalog", "--replace", "--freeze", "--yes"]).done();
    assert_eq!(take_log(), ["freeze db", "freeze index", "thaw index", "thaw db"]);
    assert_eq!(place.json(&["backup", "db"])["records"], 1);
    take_log();
}

#[test]
fn a_set_is_captured_and_restored_between_its_hooks() {
    let place = room();
    add_set(&place);
    captures_and_restores(&place, &log_hooks(&place));
}

#[test]
fn slow_a_set_works_in_a_room_that_is_up_and_in_one_that_is_stopped() {
    let place = room();
    let take_log = log_hooks(&place);
    add_set(&place);
    let running = Running::up(&place);
    captures_and_restores(&place, &take_log);
    drop(running);
    assert_eq!(place.json(&["backup", "--set", "catalog"])["complete"], true);
}

#[test]
fn retention_keeps_a_day_s_snapshot_of_the_set_although_each_member_was_backed_up_later() {
    let place = Place::empty();
    let start_day = |day: i64| place.set_clocks_to(1_900_000_000 - 1_900_000_000 % 86_400 + day * 86_400 + 8 * 3_600);
    start_day(0);
    place.run(&["init"]).done();
    add_set(&place);
    let mut newest = Vec::new();
    for day in 0..4 {
        start_day(day);
        place.run(&["backup", "--set", "catalog"]).done();
        newest.push(place.json(&["backup", "--set", "catalog"])["id"].clone());
        for name in ["db", "index"] {
            place.run(&["backup", name]).done();
        }
    }
    for name in ["db", "index"] {
        place.run(&["source", "set", name, "--keep", "daily=3", "--yes"]).done();
    }
    place.run(&["forget", "--yes"]).done();
    let listed = place.json(&["set", "ls", "catalog"]);
    let kept = listed[0]["snapshots"].as_array().unwrap().iter().filter(|it| it["complete"] == true);
    assert_eq!(kept.map(|it| it["id"].clone()).collect::<Vec<_>>(), newest[1..]);
    assert_eq!(place.json(&["snapshots", "db"]).as_array().unwrap().len(), 6);
}

#[test]
fn a_snapshot_without_every_member_is_incomplete_and_is_not_restored() {
    let place = room();
    add_set(&place);
    let complete = place.json(&["backup", "--set", "catalog"]);
    std::fs::remove_file(place.path("index.db")).unwrap();
    let failed = place.run(&["backup", "--set", "catalog"]);
    assert!(failed.code != Some(0), "{failed:#?}");
    let listed = &place.json(&["set", "ls", "catalog"])[0]["snapshots"];
    assert_eq!((&listed[0]["id"], &listed[1]["complete"]), (&complete["id"], &false.into()));
    let restore = |selector: &str| {
        place.run(&["restore", "--set", "catalog", selector, "--to", "db=sqlite:a.db", "--to", "index=sqlite:b.db"])
    };
    assert_prints(&restore(listed[1]["id"].as_str().unwrap()).ended_with(2), &["lacks index"]);
    assert_prints(&restore("latest").done(), &["an earlier one is used"]);
    assert!(place.path("a.db").exists() && place.path("b.db").exists());
}

#[test]
fn a_restore_stops_at_the_first_member_that_fails_and_thaws() {
    let place = room();
    add_set(&place);
    place.run(&["backup", "--set", "catalog"]).done();
    // The first target becomes unusable between the plan and the restore.
    let [target, thawed] = ["a.db", "thawed"].map(|name| place.path(name));
    let hooks =
        format!("[hooks.db]\nfreeze = ['mkdir', '{}']\nthaw = ['touch', '{}']", target.display(), thawed.display());
    std::fs::write(place.room().join("agent.toml"), hooks).unwrap();
    let ran =
        place.run(&["restore", "--set", "catalog", "--freeze", "--to", "db=sqlite:a.db", "--to", "index=sqlite:b.db"]);
    assert_prints(&ran, &["index was not restored; its snapshot in this set is"]);
    assert!(ran.code != Some(0) && thawed.exists() && !place.path("b.db").exists(), "{ran:#?}");
}

#[test]
fn slow_wrong_requests_change_nothing() {
    let place = room();
    add_set(&place);
    place.source("other", TABLE);
    place.run(&["backup", "--set", "catalog"]).done();
    for (line, text) in [
        ("set add second other missing", "missing"),
        ("set add second other db", "catalog"),
        ("set add second other other", "other"),
        ("set rm second", "second"),
        ("backup --set second", "second"),
        ("restore --set catalog --to db=sqlite:a.db", "--replace"),
        ("restore --set catalog --to sqlite:a.db", "SOURCE=URL"),
        ("restore --set catalog --to db=sqlite:a.db --to index=sqlite:b.db --freeze", "no freeze hook"),
    ] {
        let refused = place.run(&line.split(' ').collect::<Vec<_>>());
        assert!(refused.code != Some(0) && refused.err.contains(text), "{line}: {refused:#?}");
    }
    assert!(!place.path("a.db").exists());
    assert_eq!(place.json(&["set", "ls"]).as_array().unwrap().len(), 1);
    place.run(&["set", "rm", "catalog"]).done();
    assert_eq!((place.json(&["set", "ls"]).as_array().unwrap().len(), place.snapshots().len()), (0, 2));
}
