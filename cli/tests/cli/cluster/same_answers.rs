//! One room gives the same answers when it is stopped, while it is `up`, and to a remote client.

use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt as _;

use serde_json::Value;

use crate::harness::{Place, Ran};
use crate::up::Running;

/// Each line, and its exit code. `+key` and `+keyring` stand for the options that only a remote client needs.
const QUERIES: &[(&str, i32)] = &[
    ("snapshots", 0),
    ("snapshots cmdb", 0),
    ("snapshots cmbd", 1),
    ("source ls", 0),
    ("show latest +key", 0),
    ("show cmdb@latest~1 +key", 0),
    ("show latest~1 +key", 1),
    ("show cmbd@latest +key", 1),
    ("show cmdb@last-good +key", 0),
    ("show last-good +key", 2),
    ("accept cmdb@latest", 2),
    ("show cmdb +key", 0),
    ("show 0123456789 +key", 1),
    ("show cmdb@never +key", 2),
    ("show empty@latest +key", 1),
    ("ls latest +key", 0),
    ("ls latest no_class +key", 1),
    ("find latest item:1 +key", 0),
    ("search latest first +key", 0),
    ("diff cmdb@latest~1 cmdb@latest +key", 0),
    ("diff catalog@latest cmdb@latest +key", 0),
    ("diff cmdb@latest cmbd@latest +key", 1),
    ("drift cmdb +key", 0),
    ("drift cmbd +key", 1),
    ("drift empty +key", 1),
    ("verify +key", 0),
    ("verify cmbd@latest +key", 1),
    ("verify --live cmbd", 1),
    ("backup cmbd", 1),
    ("source inspect cmbd", 1),
    ("source rm cmbd --yes", 1),
    ("source rm cmdb --plan", 0),
    ("source set cmbd --owner noc", 1),
    ("restore latest --to sqlite:copy.db --plan +key", 0),
    ("restore cmbd@latest --to sqlite:copy.db +key", 1),
    ("runs cmbd", 1),
    ("forget cmbd --plan", 1),
    ("placement cmbd", 1),
    ("hold ls", 0),
    ("key ls +keyring", 0),
    ("site ls", 0),
];

/// Measurements of the command itself. A stopped room has a stored index, so its `opening` takes fewer reads.
const MEASURED: &[&str] = &["duration_ms", "bytes_read", "reads", "elapsed_ms", "opening"];
/// What only the host's own files say.
const LOCAL: &[&str] = &["started", "finished", "bytes_stored", "url", "profile", "added"];

fn without(value: &Value, keys: &[&str]) -> Value {
    match value {
        Value::Object(fields) => fields
            .iter()
            .map(|(key, it)| (key.clone(), if keys.contains(&key.as_str()) { Value::Null } else { without(it, keys) }))
            .collect(),
        Value::Array(items) => items.iter().map(|it| without(it, keys)).collect(),
        other => other.clone(),
    }
}

/// The document of each query, or its error code.
fn answers(is_remote: bool, run: impl Fn(&[&str]) -> Ran) -> Vec<Value> {
    let answer = |(line, _): &(&str, i32)| {
        let words = line.split(' ').filter_map(|word| match word {
            "+key" => is_remote.then_some("--key=room/keys/room.key"),
            "+keyring" => is_remote.then_some("--keyring=room/up/domain.keyring"),
            _ => Some(word),
        });
        let ran = run(&words.chain(["--json"]).collect::<Vec<_>>());
        let last = ran.documents().pop().unwrap();
        let shown = if ran.code == Some(0) { without(&last, MEASURED) } else { last["code"].as_str().unwrap().into() };
        serde_json::json!([ran.code, shown])
    };
    QUERIES.iter().map(answer).collect()
}

fn room() -> Place {
    let place = Place::empty();
    place.run(&["init"]).done();
    for name in ["cmdb", "catalog", "empty"] {
        place.source(name, "CREATE TABLE item (id INTEGER PRIMARY KEY, name); INSERT INTO item VALUES (1, 'first')");
        place.run(&["schedule", "pause", name]).done();
    }
    place.run(&["backup", "cmdb"]).done();
    place.change("cmdb.db", "INSERT INTO item VALUES (2, 'second')");
    place.run(&["backup", "cmdb"]).done();
    place.run(&["backup", "catalog"]).done();
    place
}

#[test]
fn slow_queries_and_wrong_names_give_the_same_documents_and_exit_codes() {
    let place = room();
    let stopped = answers(false, |words| place.run(words));
    let running = Running::up(&place);
    let up = answers(false, |words| place.run(words));
    let endpoint = place.json(&["token", "--site", "local", "--roles", "agent", "--plan"])["endpoints"][0].clone();
    let cluster = ["--endpoint", endpoint.as_str().unwrap(), "--identity", "room/up/coordinator/operator"];
    let remote = answers(true, |words| place.program_under(&[]).args(words).args(cluster).output().unwrap().into());
    drop(running);
    let stopped_again = answers(false, |words| place.run(words));
    let mut differences = Vec::new();
    for (at, (line, exit)) in QUERIES.iter().enumerate() {
        differences.extend((stopped[at][0] != *exit).then(|| format!("`{line}`: {}", stopped[at])));
        for (mode, other, ignored) in
            [("up", &up, &[][..]), ("remote", &remote, LOCAL), ("stopped again", &stopped_again, &[])]
        {
            let [expected, found] = [&stopped[at], &other[at]].map(|it| without(it, ignored));
            differences.extend((expected != found).then(|| format!("`{line}`, {mode}:\n{expected}\n{found}")));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[test]
fn slow_doctor_runs_the_same_checks_while_up_runs() {
    let place = room();
    std::fs::set_permissions(place.room().join("keys/room.key"), std::fs::Permissions::from_mode(0o644)).unwrap();
    let checks = || -> BTreeSet<(String, bool)> {
        let report = place.run(&["doctor", "--json"]).ended_with(1).documents().remove(0);
        let checks = report["checks"].as_array().unwrap().iter().filter(|it| it["check"] != "status");
        checks.map(|it| (it["check"].as_str().unwrap().to_owned(), it["state"] == "failed")).collect()
    };
    let stopped = checks();
    for (name, has_failed) in [("keys", true), ("free space", false), ("catalogue", false), ("ledger", false)] {
        assert!(stopped.contains(&(name.to_owned(), has_failed)), "{stopped:?}");
    }
    let _running = Running::up(&place);
    assert_eq!(checks(), stopped);
}

#[test]
fn slow_a_stopped_room_is_read_and_backed_up_after_its_owner_was_removed() {
    let place = room();
    let running = Running::up(&place);
    place.run(&["operator", "add", "ann", "--role", "operator"]).done();
    place.run(&["operator", "rm", "local", "--yes"]).done();
    drop(running);
    assert_eq!(place.snapshots().len(), 3);
    assert_eq!(place.run(&["backup", "cmdb", "--json"]).done().documents().pop().unwrap()["protected"], true);
    place.run(&["source", "rm", "cmdb", "--yes"]).ended_with(20);
    place.run(&["verify"]).done();
    place.run(&["restore", "latest", "--to", &place.url("copy.db")]).done();
}
