//! What `diff` and `drift` say about an accident.

mod authors;

use serde_json::Value;
use strongroom_testkit::mysql::servers;
use strongroom_testkit::postgres::clusters;

use crate::harness::Place;
use crate::mysql::assert_prints;
use crate::partial::postgres::Live;
use crate::up::Running;

const CI: &str = "CREATE TABLE ci (id integer PRIMARY KEY, name text, data text);";
const FILL: &str = "DELETE FROM ci; WITH RECURSIVE s(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < 900)
    INSERT INTO ci (id, name, data) SELECT n, 'ci' || n, json_object('rack', n, 'text', hex(zeroblob(200))) FROM s;";
const DAMAGE: &str = "UPDATE ci SET name = 'wrong' WHERE id = 2; DELETE FROM ci WHERE id IN (1, 500, 900);
    UPDATE ci SET data = json_set(data, '$.rack', 0) WHERE id IN (2, 3); INSERT INTO ci (id, name) VALUES (0, 'new');";

/// A room with the SQLite source `app`, and a snapshot after each script.
fn history(scripts: &[&str]) -> Place {
    let place = Place::empty();
    place.run(&["init"]).done();
    place.source("app", scripts[0]);
    place.run(&["backup", "app"]).done();
    for script in &scripts[1..] {
        place.change("app.db", script);
        place.run(&["backup", "app"]).done();
    }
    place
}

/// Some members of each item of a list, on one line.
fn lines(list: &Value, members: &[&str]) -> Vec<String> {
    let line =
        |item: &Value| members.iter().map(|it| item[it].to_string().replace('"', "")).collect::<Vec<_>>().join(" ");
    list.as_array().unwrap().iter().map(line).collect()
}

/// Added, removed and changed records by class, then changes by field.
fn summary(place: &Place, arguments: &[&str]) -> Vec<String> {
    let found = place.json(&[&["diff"], arguments].concat());
    [
        lines(&found["classes"], &["class", "added", "removed", "changed"]),
        lines(&found["fields"], &["field", "changed"]),
    ]
    .concat()
}

#[test]
fn diff_crosses_an_emptied_table_in_both_directions_and_filters() {
    let first = format!("{CI} INSERT INTO ci VALUES (1, '', '')");
    let place = history(&[&first, FILL, "DELETE FROM ci", &format!("{FILL} {DAMAGE}")]);
    let range = "app@latest~2..latest";
    assert_eq!(summary(&place, &[range]), ["ci 1 3 2", "data.rack 2", "name 1"]);
    assert_eq!(summary(&place, &["app@latest", "app@latest~2"])[0], "ci 3 1 2");
    assert_eq!(summary(&place, &[range, "--field", "data.rack", "--where", "name=wrong"]), ["ci 0 0 1", "data.rack 1"]);
    assert_eq!(summary(&place, &[range, "--only", "removed"]), ["ci 0 3 0"]);
    assert_prints(&place.run(&["diff", range, "--by", "ann"]).ended_with(2), &["change log"]);
    assert_prints(&place.run(&["diff", "app@latest"]).ended_with(2), &["two snapshots"]);
}

#[test]
fn slow_diff_matches_the_columns_of_two_sources_by_name() {
    let log = "CREATE TABLE log (line text); INSERT INTO log VALUES ('a'), ('a'), (hex(zeroblob(200000)));";
    let place = history(&[&format!("{CI} {FILL} {log}")]);
    let reordered = "CREATE TABLE ci (data text, name text, id integer PRIMARY KEY);";
    place.source("stage", &format!("{reordered} {FILL} {log}"));
    place.run(&["backup", "stage"]).done();
    assert!(summary(&place, &["app@latest", "stage@latest"]).is_empty());
    place.change("stage.db", &format!("{DAMAGE} INSERT INTO log VALUES ('a')"));
    place.run(&["backup", "stage"]).done();
    let _running = Running::up(&place);
    assert_eq!(summary(&place, &["app@latest", "stage@latest"]), ["ci 1 3 2", "log 1 0 0", "data.rack 2", "name 1"]);
    assert_eq!(summary(&place, &["app@latest", "stage@latest", "--field", "name"]), ["ci 0 0 1", "name 1"]);
}

#[test]
fn diff_follows_a_changed_key() {
    let rekeyed = "DROP TABLE ci; CREATE TABLE ci (id integer, name text PRIMARY KEY, data text) WITHOUT ROWID;";
    let unrelated =
        "DROP TABLE ci; CREATE TABLE ci (a blob, b blob, c blob, d integer PRIMARY KEY); INSERT INTO ci (d) VALUES (1)";
    let place = history(&[&format!("{CI} {FILL}"), &format!("{rekeyed} {FILL} {DAMAGE}"), unrelated]);
    assert_eq!(summary(&place, &["app@latest~2", "app@latest~1"]), ["ci 2 4 1", "data.rack 1"]);
    assert_prints(&place.run(&["diff", "app@latest~1", "app@latest"]).done(), &["its key has changed"]);
}

const TOKEN: &str = "CREATE TABLE token (id int PRIMARY KEY, old int, value varchar(9));
    CREATE INDEX by_value ON token (value); CREATE VIEW live AS SELECT id FROM token;";
const REDEFINE: &str =
    "ALTER TABLE token DROP COLUMN old; DROP VIEW live; CREATE VIEW live AS SELECT id FROM token WHERE id > 5;";

/// `drift` before the next backup, and `diff` after it, name the same definitions.
fn assert_definitions(place: &Place, source: &str, expected: &[&str]) {
    let drift = place.json(&["drift", source]);
    assert_eq!(drift["equal"], false);
    assert_eq!(lines(&drift["definitions"], &["change", "object"]), expected);
    place.run(&["backup", source]).done();
    assert_eq!(place.json(&["diff", &format!("{source}@latest~1..latest")])["definitions"], drift["definitions"]);
    assert_prints(&place.run(&["drift", source]), &["equals"]);
}

#[test]
fn slow_changed_definitions_are_named_in_sqlite_also_through_an_agent() {
    let place = history(&[TOKEN]);
    place.change("app.db", REDEFINE);
    assert_definitions(&place, "app", &["removed column token.old", "changed view live"]);
    place.run(&["schedule", "pause", "app"]).done();
    let _running = Running::up(&place);
    place.change("app.db", "DROP INDEX by_value");
    assert_definitions(&place, "app", &["removed index by_value"]);
}

#[test]
fn slow_changed_definitions_are_named_in_postgres() {
    for cluster in clusters("changed_definitions_are_named_in_postgres") {
        cluster.psql("postgres", "CREATE DATABASE redefined");
        cluster.psql("redefined", TOKEN);
        let live = Live::of(&cluster, "redefined".to_owned());
        live.change(&format!("{REDEFINE} DROP INDEX by_value; GRANT SELECT ON token TO PUBLIC"));
        let expected = [
            "removed column public.token.old",
            "added grant on table public.token",
            "removed index public.by_value",
            "changed view public.live",
        ];
        assert_definitions(&live.place, "live", &expected);
    }
}

#[test]
fn slow_changed_definitions_are_named_in_mysql() {
    for server in servers("changed_definitions_are_named_in_mysql") {
        server.create("app", TOKEN);
        let place = Place::empty();
        place.run(&["init"]).done();
        place.run(&["source", "add", "app", &server.url("app")]).done();
        place.run(&["backup", "app"]).done();
        server.query("app", format!("{REDEFINE} DROP INDEX by_value ON token"));
        assert_definitions(
            &place,
            "app",
            &["removed column token.old", "removed index token.by_value", "changed view live"],
        );
        server.query("app", "CREATE USER guest; GRANT SELECT ON token TO guest");
        assert_prints(&place.run(&["drift", "app"]), &["added grant on", "guest"]);
    }
}
