//! Released MySQL, LDAP and Atlas snapshots restore into new servers, and their sources take another backup there.

use serde_json::Value;
use strongroom_testkit::mysql::installations;
use strongroom_testkit::slapd::{Slapd, sorted_entries};
use strongroom_testkit::standin::StandIn;

use super::fixture::Installation;
use super::releases_with;

/// A recorded snapshot of a source.
struct Snapshot<'a> {
    room: &'a Installation,
    source: &'a str,
    id: &'a str,
    /// What the source held at the time.
    expected: String,
}

impl Snapshot<'_> {
    /// Restores it, and backs the source up from there. The target is a URL and its options.
    fn restore_and_back_up(&self, target: &str) {
        let Self { room, source, id, .. } = self;
        room.run(&format!("restore {id} --to {target} --yes")).done();
        room.run(&format!("source set {source} --url {target}")).done();
        assert_eq!(room.json(&format!("backup {source}"))["protected"], true);
    }
}

fn for_each_snapshot(source: &str, check: impl Fn(&Snapshot<'_>)) {
    for release in releases_with("sources") {
        let room = Installation::unpack(&release, "sources");
        room.assert_query_fields_kept();
        let snapshots: Vec<_> =
            room.record["snapshots"].as_array().unwrap().iter().filter(|it| it["source"] == source).collect();
        assert_eq!(snapshots.len(), 2);
        for recorded in snapshots {
            let expected = std::fs::read_to_string(room.place.path(recorded["expected"].as_str().unwrap())).unwrap();
            check(&Snapshot { room: &room, source, id: recorded["snapshot"].as_str().unwrap(), expected });
        }
        room.run("verify --read-data").done();
    }
}

#[test]
fn released_mariadb_snapshots_equal_their_dumps() {
    for installation in installations("released_mariadb_snapshots_equal_their_dumps") {
        for_each_snapshot("assets", |snapshot| {
            let server = installation.start(&[]);
            snapshot.restore_and_back_up(&server.url("assets"));
            server.create("expected", &snapshot.expected);
            assert_eq!(server.dump_lines("assets"), server.dump_lines("expected"));
        });
    }
}

#[test]
fn released_ldap_snapshots_equal_their_entries() {
    for_each_snapshot("directory", |snapshot| {
        let Some(server) = Slapd::start("released_ldap_snapshots_equal_their_entries") else { return };
        snapshot.restore_and_back_up(&format!("{} --password-file password", server.url()));
        assert_eq!(server.entries(), sorted_entries(&snapshot.expected));
    });
}

#[test]
fn released_atlas_snapshots_hold_their_entities() {
    for_each_snapshot("catalog", |snapshot| {
        let server = StandIn::start("atlas");
        snapshot.restore_and_back_up(&server.url());
        for expected in serde_json::from_str::<Vec<Value>>(&snapshot.expected).unwrap() {
            let path = format!("/api/atlas/v2/entity/guid/{}", expected["guid"].as_str().unwrap());
            let found: Value = serde_json::from_str(&server.http.send("GET", &path, "")).unwrap();
            assert!(includes(&found["entity"], &expected), "expected {expected}, found {found}");
        }
    });
}

/// Whether a document has all expected values. The server adds fields of its own.
fn includes(found: &Value, expected: &Value) -> bool {
    match (found, expected) {
        (_, Value::Object(fields)) => fields.iter().all(|(name, value)| includes(&found[name], value)),
        (Value::Array(found), Value::Array(items)) => {
            found.len() == items.len() && found.iter().zip(items).all(|(found, item)| includes(found, item))
        }
        _ => found == expected,
    }
}
