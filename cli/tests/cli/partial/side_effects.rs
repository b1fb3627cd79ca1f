//! A partial restore changes no row outside its plan.

use rusqlite::Connection;
use strongroom_testkit::mysql::servers;
use strongroom_testkit::postgres::clusters;

use crate::harness::Place;
use crate::mysql::Protected;
use crate::partial::postgres::{Live, conflicts};

const PLAN: [&str; 5] = ["--class", "host", "--delete-extra", "--plan", "--json"];

/// A plan's conflicts, without `changed`, which every row that was added after the snapshot has.
fn blocking(plan: &serde_json::Value) -> Vec<String> {
    conflicts(plan).into_iter().filter(|kind| kind != "changed").collect()
}

#[test]
fn postgres_referrers_that_a_lookup_misses_are_conflicts() {
    for cluster in clusters("postgres_referrers_that_a_lookup_misses_are_conflicts") {
        let script = "CREATE TABLE host (id int PRIMARY KEY, twice int GENERATED ALWAYS AS (id * 2) STORED UNIQUE)";
        let (live, role) = (Live::new(&cluster, "referrers", script), cluster.name("clerk"));
        live.change(&format!("CREATE ROLE {role} LOGIN; GRANT ALL ON host TO {role}; INSERT INTO host VALUES (0)"));
        for (column, access) in [
            ("id", ""),
            ("id", "GRANT SELECT ON bill TO PUBLIC; ALTER TABLE bill ENABLE ROW LEVEL SECURITY"),
            ("twice", "GRANT SELECT ON bill TO PUBLIC"),
        ] {
            live.change(&format!(
                "CREATE TABLE bill (id int PRIMARY KEY REFERENCES host ({column}) ON DELETE CASCADE);
                 INSERT INTO bill VALUES (0); {access}"
            ));
            assert_eq!(blocking(&live.restore_as(&role, &PLAN).restore_plan()), ["referred"], "{access}");
            live.change("DROP TABLE bill");
        }
        if cluster.version() >= 18 {
            assert_temporal_keys_are_followed(&cluster);
        }
    }
}

fn assert_temporal_keys_are_followed(cluster: &strongroom_testkit::postgres::Cluster) {
    let script = "CREATE TABLE host (id int4range, valid int4range, PRIMARY KEY (id, valid WITHOUT OVERLAPS));
        CREATE TABLE bill (id int PRIMARY KEY, host int4range, valid int4range,
            FOREIGN KEY (host, PERIOD valid) REFERENCES host);
        INSERT INTO host VALUES ('[1,2)', '[1,9)'); INSERT INTO bill VALUES (1, '[1,2)', '[3,4)')";
    let live = Live::new(cluster, "temporal", script);
    assert!(!live.place.run(&["verify", "latest"]).done().out.contains("R01"));
    let both = ["--class", "bill", "--class", "host", "--delete-extra"];
    live.there("DELETE FROM bill; DELETE FROM host", &both);
    live.change("INSERT INTO host VALUES ('[2,3)', '[1,9)'); INSERT INTO bill VALUES (2, '[2,3)', '[3,4)')");
    assert_eq!(blocking(&live.restore(&PLAN).restore_plan()), ["referred"]);
    live.there("DELETE FROM bill WHERE id = 1", &both);
}

#[test]
fn mysql_does_not_cascade_into_another_database() {
    for server in servers("mysql_does_not_cascade_into_another_database") {
        let protected = Protected::new(&server, "CREATE TABLE host (id int PRIMARY KEY)");
        server.create(
            "billing",
            "CREATE TABLE bill (host int, FOREIGN KEY (host) REFERENCES cmdb.host (id) ON DELETE CASCADE);
             INSERT INTO cmdb.host VALUES (1), (2); INSERT INTO bill VALUES (2);
             CREATE USER app@localhost; GRANT ALL ON cmdb.* TO app@localhost",
        );
        assert_eq!(blocking(&protected.restore(&server.url("cmdb"), &PLAN).restore_plan()), ["referred"]);
        // The catalog hides the foreign key from this login.
        protected.restore(&server.url_as("app", "cmdb"), &["--class", "host", "--delete-extra"]).done();
        assert_eq!(server.query("billing", "SELECT host FROM bill"), "2");
    }
}

#[test]
fn sqlite_conflict_clauses_replace_no_row() {
    let place = Place::empty();
    place.run(&["init"]).done();
    place.source(
        "cmdb",
        "CREATE TABLE host (id INTEGER PRIMARY KEY, name, folded AS (lower(name)) UNIQUE ON CONFLICT REPLACE);
         INSERT INTO host VALUES (1, 'a')",
    );
    place.run(&["backup", "cmdb"]).done();
    place.change("cmdb.db", "UPDATE host SET id = 2, name = 'A'");
    for option in ["--plan", "--yes"] {
        place.run(&["restore", "latest", "--to", "cmdb", "--record", "host:1", option]).ended_with(1);
    }
    let names = Connection::open(place.path("cmdb.db"))
        .unwrap()
        .query_row("SELECT group_concat(name) FROM host", [], |row| row.get::<_, String>(0))
        .unwrap();
    assert_eq!(names, "A");
}
