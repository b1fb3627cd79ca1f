//! After a bad change and later independent ones, `revert` gives the state that the later ones alone give in a twin
//! database. `STRONGROOM_REVERT_SEEDS` sets the number of seeds.

mod batches;
mod database;
mod scenario;

use serde_json::Value;
use strongroom_testkit::mysql::servers;
use strongroom_testkit::postgres::clusters;

use self::database::{Database, Engine};
use self::scenario::Scenario;
use crate::harness::Place;

/// Each combination of one or several bad snapshots with later changes that a backup has or has not seen.
const SEEDS: u64 = 4;

#[test]
fn a_revert_leaves_only_the_later_changes_on_sqlite() {
    check_seeds(Engine::Sqlite(&Place::empty()));
}

#[test]
fn a_revert_leaves_only_the_later_changes_on_postgresql() {
    for cluster in clusters("a_revert_leaves_only_the_later_changes_on_postgresql") {
        check_seeds(Engine::Postgres(&cluster));
    }
}

#[test]
fn a_revert_leaves_only_the_later_changes_on_mysql() {
    for server in servers("a_revert_leaves_only_the_later_changes_on_mysql") {
        check_seeds(Engine::Mysql(&server));
    }
}

fn check_seeds(engine: Engine<'_>) {
    let seeds = std::env::var("STRONGROOM_REVERT_SEEDS").map_or(SEEDS, |it| it.parse().unwrap());
    for seed in 0..seeds {
        check(engine, seed);
    }
}

fn check(engine: Engine<'_>, seed: u64) {
    let mut scenario = Scenario::new(engine, seed);
    let (script, source) = (scenario.initial(), format!("seed{seed}"));
    let (live, twin) = (engine.create(&source, &script), engine.create(&format!("twin{seed}"), &script));
    let place = live.room(&source);
    let backup = || place.json(&["backup", &source])["snapshot"].as_str().unwrap().to_owned();
    let mut bad_snapshot = || {
        live.execute(&scenario.bad_change());
        backup()
    };
    let good = backup();
    let mut range = bad_snapshot();
    for _ in 0..seed % 2 * 2 {
        range = format!("{good}..{}", bad_snapshot());
    }
    for is_backed_up in [seed % 4 >= 2, false] {
        let later = scenario.later_change();
        live.execute(&later);
        twin.execute(&later);
        if is_backed_up {
            backup();
        }
    }

    let (damaged, expected) = (rows(&live), normalised(&rows(&twin)));
    assert_ne!(normalised(&damaged), expected, "seed {seed}");
    let revert = || place.json(&["revert", &range, "--to", &source, "--yes"]);
    let summary = revert();
    let reverted = rows(&live);
    assert_same(&expected, &normalised(&reverted), &format!("seed {seed}, revert"));
    assert_eq!(revert()["records_written"], 0, "seed {seed}");
    assert_same(&reverted, &rows(&live), &format!("seed {seed}, second revert"));
    place.json(&["restore", "--undo", summary["restore"].as_str().unwrap(), "--to", &source, "--yes"]);
    assert_same(&damaged, &rows(&live), &format!("seed {seed}, undo"));
}

fn rows(database: &Database<'_>) -> Vec<String> {
    scenario::TABLES.iter().flat_map(|(table, columns)| database.rows(table, columns)).collect()
}

/// The rows with sorted members and without spaces in their JSON values.
fn normalised(rows: &[String]) -> Vec<String> {
    let field = |text: &str| {
        let mut value = serde_json::from_str(text).unwrap_or_else(|_| Value::from(text));
        value.sort_all_objects();
        value
    };
    rows.iter().map(|row| row.split('|').map(field).collect::<Value>().to_string()).collect()
}

#[track_caller]
fn assert_same(expected: &[String], found: &[String], step: &str) {
    let missing: Vec<_> = expected.iter().filter(|row| !found.contains(row)).collect();
    let unexpected: Vec<_> = found.iter().filter(|row| !expected.contains(row)).collect();
    assert!(missing.is_empty() && unexpected.is_empty(), "{step}\nmissing: {missing:#?}\nunexpected: {unexpected:#?}");
}
