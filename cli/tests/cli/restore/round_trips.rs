//! Whole databases of CMDBs through all that is done with one: backed up, changed, compared, restored, and exported;
//! what comes of it is compared with the original by PostgreSQL's own tools.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use strongroom_testkit::corpora::{nautobot, netbox, sample};
use strongroom_testkit::postgres::{Cluster, clusters};

use crate::harness::{Place, Ran};

/// Kind, class and statement of each change.
type Changes = [(&'static str, &'static str, &'static str); 3];

/// What happens to a CMDB that is made with Django.
const DJANGO: Changes = [
    ("changed", "public.dcim_interface", "UPDATE dcim_interface SET description = 'moved' WHERE name LIKE '%1'"),
    ("removed", "public.django_migrations", "DELETE FROM django_migrations WHERE app = 'extras'"),
    ("added", "public.django_content_type", "INSERT INTO django_content_type (app_label, model) VALUES ('a', 'b')"),
];

/// What happens to the sample.
const SAMPLE: Changes = [
    ("changed", "inventory.device", "UPDATE inventory.device SET size = 1 WHERE slots = 7"),
    ("removed", "inventory.event_note", "DELETE FROM inventory.event_note WHERE event_at < '2021-01-01'"),
    ("added", "inventory.log", "INSERT INTO inventory.log VALUES ('same', 1), ('another', 1)"),
];

/// A database that was changed between two snapshots, and is equal to the second.
struct Changed<'a> {
    place: Place,
    cluster: &'a Cluster,
    database: String,
}

impl<'a> Changed<'a> {
    /// Backs up, changes, backs up again, and compares.
    fn new(cluster: &'a Cluster, database: String, changes: &Changes) -> Self {
        let place = Place::empty();
        place.run(&["init"]).done();
        place.run(&["source", "add", "cmdb", &cluster.url(&database)]).done();
        let backup = || place.json(&["backup", "cmdb", "--profile", "none"]);
        let first = backup();
        let mut expected: BTreeMap<String, Value> = BTreeMap::new();
        for (kind, class, statement) in changes {
            let count = format!("WITH done AS ({statement} RETURNING 1) SELECT count(*) FROM done");
            let count: u64 = cluster.query(&database, &count).parse().unwrap();
            assert!(count > 0, "{statement}");
            let mut counts = json!({"added": 0, "removed": 0, "changed": 0});
            counts[kind] = count.into();
            expected.insert((*class).to_owned(), counts);
        }
        let second = backup();
        assert_eq!((&first["complete"], &second["complete"]), (&true.into(), &true.into()), "{second:#}");
        let difference = place.json(&["diff", first["snapshot"].as_str().unwrap(), "latest"]);
        let classes = difference["classes"].as_array().unwrap().iter();
        let counts =
            |class: &Value| json!({"added": class["added"], "removed": class["removed"], "changed": class["changed"]});
        let found: BTreeMap<_, _> =
            classes.map(|class| (class["class"].as_str().unwrap().to_owned(), counts(class))).collect();
        assert_eq!(found, expected);
        Self { place, cluster, database }
    }

    /// Restores into a new database, which must have the snapshot's roots and dump as the original does.
    fn assert_restored(&self) -> String {
        let copy = self.cluster.name("restored");
        let restored = self.place.json(&["restore", "latest", "--to", &self.cluster.url(&copy)]);
        let verdict = ["root_equal", "verdict_equal", "published"].map(|name| &restored[name]);
        assert_eq!(verdict, [&Value::Bool(true); 3], "{restored:#}");
        self.cluster.assert_same_dump(&self.database, &copy);
        copy
    }

    fn delta(&self, snapshot: &str, database: &str) -> Ran {
        self.place.run(&["restore", snapshot, "--delta", "--yes", "--to", &self.cluster.url(database)])
    }

    /// Takes a restored copy to the first snapshot and back. It must then dump as the original does.
    fn assert_deltas(&self, copy: &str) {
        for snapshot in ["cmdb@latest~1", "cmdb@latest"] {
            assert!(self.delta(snapshot, copy).done().out.contains("Undo it with"));
        }
        self.cluster.assert_same_dump(&self.database, copy);
    }

    /// Exports, and loads that with `psql` into a new database, which must dump as the original does.
    fn assert_exported(&self) {
        let file = self.place.path("export.sql");
        self.place.run(&["export", "latest", "--format", "sql", "--output", file.to_str().unwrap()]).done();
        let loaded = self.cluster.database("loaded", &std::fs::read_to_string(file).unwrap());
        self.cluster.assert_same_dump(&self.database, &loaded);
    }
}

#[test]
fn slow_netbox_is_backed_up_changed_compared_and_restored() {
    let test = "netbox_is_backed_up_changed_compared_and_restored";
    let Some(corpus) = netbox(test) else { return };
    for cluster in clusters(test) {
        let changed = Changed::new(&cluster, corpus.load(&cluster), &DJANGO);
        changed.assert_deltas(&changed.assert_restored());
        changed.assert_exported();
    }
}

#[test]
fn slow_nautobot_is_backed_up_changed_compared_and_restored() {
    let test = "nautobot_is_backed_up_changed_compared_and_restored";
    let Some(corpus) = nautobot(test) else { return };
    for cluster in clusters(test) {
        let changed = Changed::new(&cluster, corpus.load(&cluster), &DJANGO);
        changed.assert_deltas(&changed.assert_restored());
        changed.assert_exported();
    }
}

#[test]
fn a_database_with_everything_is_backed_up_changed_compared_and_restored() {
    let test = "a_database_with_everything_is_backed_up_changed_compared_and_restored";
    for cluster in clusters(test) {
        let changed = Changed::new(&cluster, sample(&cluster, test).load(&cluster), &SAMPLE);
        let shown = changed.place.json(&["show", "latest"]);
        let classes = shown["class_list"].as_array().unwrap();
        let class = |name: &str| classes.iter().find(|class| class["class"] == name);
        assert_eq!(class("inventory.log").unwrap()["records"], 12, "equal rows of a class without a key are all there");
        assert_eq!(class("inventory.child").unwrap()["records"], 2, "rows of inheriting tables are their own");
        assert_eq!(class("inventory.event"), None, "only leaves have rows");
        assert!(class("inventory.remote").unwrap()["reason"].as_str().unwrap().contains("foreign table"));
        let findings = shown["findings"].as_array().unwrap();
        let unlogged = findings.iter().find(|finding| finding["subject"] == "inventory.cache").unwrap();
        assert!(unlogged["message"].as_str().unwrap().contains("unlogged"));

        let copy = changed.assert_restored();
        // The server has to check this table's references, so its trigger fires too.
        assert!(changed.delta("cmdb@latest~1", &copy).ended_with(1).err.contains("a trigger or rule"));
        cluster.psql(&copy, "DELETE FROM inventory.log; DELETE FROM inventory.event_note; DELETE FROM inventory.child");
        changed.delta("cmdb@latest", &copy).done();
        cluster.assert_same_dump(&changed.database, &copy);
        changed.assert_exported();
        let lines = changed.place.run(&["export", "latest", "--format", "jsonl"]).done().out;
        assert_eq!(lines.lines().count() as u64, shown["records"].as_u64().unwrap());

        // Both go on as one would: sequences, triggers and generated columns work in the copy.
        let next = "INSERT INTO inventory.device (slots) VALUES (4) RETURNING id, total";
        let touched = "UPDATE inventory.device SET size = 1 WHERE id = 1000 RETURNING updated IS NOT NULL";
        assert_eq!(cluster.query(&copy, next), cluster.query(&changed.database, next));
        assert_eq!(cluster.query(&copy, touched), "t");
    }
}
