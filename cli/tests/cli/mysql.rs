//! MySQL and MariaDB through the command line.

mod access;
mod connections;
mod differential;
mod faults;
mod galera;
mod increments;
mod lost_commits;
mod partial;
mod products;
mod replicas;
mod settings;
mod targets;
mod cluster;

use serde_json::Value;
use strongroom_testkit::mysql::Server;

use crate::harness::{Place, Ran};

/// A room in which the database `cmdb` of a server is registered under that name, and has a snapshot.
pub(crate) struct Protected<'a> {
    pub(crate) place: Place,
    pub(crate) server: &'a Server,
    /// The run of the first backup.
    pub(crate) backup: Ran,
    snapshot: String,
}

impl<'a> Protected<'a> {
    /// Creates the database from a script.
    pub(crate) fn new(server: &'a Server, script: &(impl AsRef<[u8]> + ?Sized)) -> Self {
        server.create("cmdb", script);
        let place = room_with_source(&server.url("cmdb"));
        let backup = place.run(&["backup", "cmdb"]).done();
        Self { snapshot: place.snapshots().remove(0), place, server, backup }
    }

    #[track_caller]
    pub(crate) fn query(&self, sql: &str) -> String {
        self.server.query("cmdb", sql)
    }

    /// Restores the first snapshot, or a part of it.
    pub(crate) fn restore(&self, url: &str, arguments: &[&str]) -> Ran {
        self.place.run(&[&["restore", &self.snapshot, "--to", url, "--yes"], arguments].concat())
    }

    /// Runs `damage`, and checks that a partial restore repairs it, and that an undo brings it back.
    #[track_caller]
    pub(crate) fn assert_repairs(&self, damage: &str, arguments: &[&str]) {
        let rows = || -> Vec<String> {
            self.server.dump_lines("cmdb").into_iter().filter(|line| line.starts_with("INSERT")).collect()
        };
        let (url, intact) = (self.server.url("cmdb"), rows());
        self.query(damage);
        let damaged = rows();
        assert_ne!(intact, damaged, "{damage}");
        let undo = |of: &Value| {
            self.place.json(&["restore", "--undo", of["restore"].as_str().unwrap(), "--to", &url, "--yes"])
        };
        let summary = self.restore(&url, &[arguments, &["--json"]].concat()).done().documents().pop().unwrap();
        assert_same(&intact, &rows());
        let undone = undo(&summary);
        assert_same(&damaged, &rows());
        undo(&undone);
        assert_same(&intact, &rows());
    }
}

/// A new room with the source `cmdb`.
pub(crate) fn room_with_source(url: &str) -> Place {
    let place = Place::empty();
    place.run(&["init"]).done();
    place.run(&["source", "add", "cmdb", url]).done();
    place
}

/// Compares two sorted lists of lines, and shows only the differences.
#[track_caller]
fn assert_same(expected: &[String], found: &[String]) {
    let only = |one: &[String], other: &[String]| -> Vec<String> {
        one.iter().filter(|line| other.binary_search(line).is_err()).take(20).cloned().collect()
    };
    assert!(expected == found, "missing: {:#?}\nunexpected: {:#?}", only(expected, found), only(found, expected));
}

/// Checks that a run printed each text, on either stream.
#[track_caller]
pub(crate) fn assert_prints(ran: &Ran, texts: &[&str]) {
    let printed = format!("{} {}", ran.out, ran.err).split_whitespace().collect::<Vec<_>>().join(" ");
    for text in texts {
        assert!(printed.contains(text), "{text:?} is not in:\n{}\n{}", ran.out, ran.err);
    }
}
