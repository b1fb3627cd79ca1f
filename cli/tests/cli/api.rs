//! Sources behind an API, through the command line.

mod alation;
mod atlas;
mod atlas_archives;
mod axon;
mod clocks;
mod http;
pub(crate) mod installation;
mod ldap;
mod rules;
mod search_indices;
mod servicenow;
mod source_test;
mod cluster;

use std::fmt::Debug;

use serde_json::{Value, json};
use strongroom_testkit::http::Http;
use strongroom_testkit::standin::StandIn;

use crate::harness::{Place, Ran};

/// A room with one source, `app`. The file `password` holds the password of the test servers.
struct Room(Place);

impl Room {
    fn new(url: &str, options: &[&str]) -> Self {
        let place = Place::empty();
        std::fs::write(place.path("password"), "secret\n").unwrap();
        place.run(&["init"]).done();
        place.run(&[&["source", "add", "app", url], options].concat()).done();
        Self(place)
    }

    /// A room with a first, complete snapshot.
    #[track_caller]
    fn backed_up(url: &str, options: &[&str]) -> Self {
        let room = Self::new(url, options);
        room.backup().done();
        room
    }

    fn run(&self, arguments: &[&str]) -> Ran {
        self.0.run(arguments)
    }

    fn backup(&self) -> Ran {
        self.run(&["backup", "app"])
    }

    /// Restores the first snapshot, or a part of it.
    fn restore(&self, target: &str, arguments: &[&str]) -> Ran {
        self.run(&[&["restore", &self.0.snapshots()[0], "--to", target, "--yes"], arguments].concat())
    }

    /// The records of the newest snapshot.
    fn records(&self) -> Vec<Value> {
        let exported = self.run(&["export", "app@latest", "--format", "jsonl"]).done();
        exported.out.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    /// Checks that a masked export has all records and the text `kept`, and none of the `personal` texts.
    #[track_caller]
    fn assert_masks(&self, personal: &[&str], kept: &str) {
        let plain = self.run(&["export", "app@latest", "--format", "jsonl"]).done().out;
        let masked = self.run(&["export", "app@latest", "--format", "jsonl", "--mask"]).done().out;
        assert!(masked.contains(kept) && masked.lines().count() == plain.lines().count(), "{masked}");
        for text in personal {
            assert!(plain.contains(text) && !masked.contains(text), "{text}: {masked}");
        }
    }

    /// Checks that a revert takes `damage` back and keeps a later edit, and that an undo brings the damage back. `edit` sets
    /// a field that `damage` leaves alone.
    #[track_caller]
    fn assert_reverts<S: PartialEq + Debug>(&self, state: impl Fn() -> S, damage: impl FnOnce(), edit: impl Fn(&str)) {
        edit("later");
        let expected = state();
        edit("earlier");
        assert_ne!(state(), expected);
        self.backup().done();
        damage();
        self.backup().done();
        edit("later");
        let damaged = state();
        assert_ne!(damaged, expected);
        let revert = || self.0.json(&["revert", "app@latest", "--to", "app", "--yes"]);
        let summary = revert();
        assert_eq!(state(), expected);
        assert_eq!(revert()["records_written"], 0);
        self.0.json(&["restore", "--undo", summary["restore"].as_str().unwrap(), "--to", "app", "--yes"]);
        assert_eq!(state(), damaged);
    }

    /// Checks that a namesake stops the restore of a record, and then replaces the namesake.
    #[track_caller]
    fn assert_replaces_namesake(&self, record: &str) {
        let plan = self.restore("app", &["--record", record, "--plan"]).ended_with(1);
        crate::mysql::assert_prints(&plan, &["has taken its place"]);
        self.restore("app", &["--record", record, "--on-conflict", "overwrite"]).done();
    }

    /// Checks that a partial restore repairs what `damage` does to `state`, and that an undo brings the damage back.
    #[track_caller]
    fn assert_repairs<S: PartialEq + Debug>(&self, state: impl Fn() -> S, damage: impl FnOnce(), arguments: &[&str]) {
        let intact = state();
        damage();
        let damaged = state();
        assert_ne!(intact, damaged);
        let undo =
            |of: &Value| self.0.json(&["restore", "--undo", of["restore"].as_str().unwrap(), "--to", "app", "--yes"]);
        let summary = self.restore("app", &[arguments, &["--json"]].concat()).done().documents().pop().unwrap();
        assert_eq!(state(), intact);
        let undone = undo(&summary);
        assert_eq!(state(), damaged);
        undo(&undone);
        assert_eq!(state(), intact);
    }
}

/// The JSON that a request returns; `null` if it has no body.
#[track_caller]
fn call(http: Http, method: &str, path: &str, body: &Value) -> Value {
    serde_json::from_str(&http.send(method, path, &if body.is_null() { String::new() } else { body.to_string() }))
        .unwrap_or_default()
}

#[track_caller]
fn get(http: Http, path: &str) -> Value {
    call(http, "GET", path, &Value::Null)
}

/// Sets options of a stand-in, or runs its actions.
fn control(server: &StandIn, options: &Value) {
    call(server.http, "POST", "/_standin", options);
}

fn counter(server: &StandIn, name: &str) -> u64 {
    call(server.http, "POST", "/_standin", &json!({}))[name].as_u64().unwrap_or(0)
}
