//! A small inventory on PostgreSQL, with a profile that describes its application.

use strongroom_testkit::postgres::{Cluster, clusters};

use crate::harness::{Place, Ran};
use crate::partial::postgres::conflicts;

const SCHEMA: &str = "
    CREATE TABLE kind (id serial PRIMARY KEY, model text NOT NULL UNIQUE);
    CREATE TABLE field (id serial PRIMARY KEY, name text NOT NULL, type text, kind_id int REFERENCES kind);
    CREATE TABLE region (id serial PRIMARY KEY, name text NOT NULL, parent_id int REFERENCES region, path text);
    CREATE TABLE site (id serial PRIMARY KEY, name text NOT NULL UNIQUE, note text,
        region_id int REFERENCES region ON DELETE SET NULL);
    CREATE TABLE device (id serial PRIMARY KEY, name text NOT NULL, site_id int NOT NULL REFERENCES site ON DELETE CASCADE,
        position int, height int DEFAULT 2, price numeric(6, 2), custom jsonb NOT NULL DEFAULT '{}', _sort text,
        created timestamptz DEFAULT clock_timestamp());
    CREATE UNIQUE INDEX ON device (lower(name));
    CREATE TABLE cable (id serial PRIMARY KEY, label text);
    CREATE TABLE port (id serial PRIMARY KEY, name text NOT NULL, device_id int NOT NULL REFERENCES device ON DELETE CASCADE,
        cable_id int REFERENCES cable, cable_end text NOT NULL DEFAULT '', note text, _site_id int, UNIQUE (device_id, name));
    CREATE TABLE address (id serial PRIMARY KEY, address inet, kind_id int REFERENCES kind, object_id int);
    CREATE TABLE memo (id serial PRIMARY KEY, title text, state text, device_id int REFERENCES device ON DELETE CASCADE);
    CREATE TABLE tag (id serial PRIMARY KEY, name text UNIQUE);
    CREATE TABLE tagged (tag_id int REFERENCES tag ON DELETE CASCADE, device_id int REFERENCES device ON DELETE CASCADE,
        PRIMARY KEY (tag_id, device_id));
    CREATE TABLE nesting (box_id int REFERENCES tag ON DELETE CASCADE, item_id int PRIMARY KEY REFERENCES tag ON DELETE CASCADE);
    CREATE FUNCTION compute() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
        NEW.path := concat_ws('/', (SELECT name FROM public.region WHERE id = NEW.parent_id), NEW.name); RETURN NEW; END $$;
    CREATE TRIGGER compute_path BEFORE INSERT OR UPDATE ON region FOR EACH ROW EXECUTE FUNCTION compute();";

const DATA: &str = r#"
    INSERT INTO kind (model) VALUES ('port'), ('site'), ('device');
    INSERT INTO field (name, type, kind_id) VALUES ('fans', 'integer', NULL), ('spare_at', 'object', 2);
    INSERT INTO region (name, parent_id) VALUES ('north', NULL), ('coast', 1), ('harbour', 2), ('south', NULL);
    INSERT INTO site (name, region_id) VALUES ('kiel', 3), ('wismar', 2), ('stade', 2);
    INSERT INTO device (name, site_id, position, price, custom, _sort) VALUES
        ('sw1', 1, 10, 1.25, '{"fans": 1, "spare_at": 1}', 'sw01'), ('sw2', 1, 20, 2, '{"fans": 4}', 'sw02');
    INSERT INTO cable (label) VALUES ('uplink');
    INSERT INTO port (name, device_id, cable_id, cable_end, note, _site_id) VALUES
        ('eth0', 1, NULL, '', NULL, 1), ('eth0', 2, 1, 'A', 'old', 1);
    INSERT INTO address (address, kind_id, object_id) VALUES ('192.0.2.1/24', 1, 1);
    INSERT INTO memo (title, state, device_id) VALUES ('manual', 'active', 1);
    INSERT INTO tag (name) VALUES ('core'), ('a'), ('a.b'), ('a.b.c'); INSERT INTO nesting VALUES (2, 3), (3, 4);
    INSERT INTO tagged VALUES (1, 1), (1, 2);"#;

const PROFILE: &str = r#"
name = "inventory"
product = "Inventory"
classes = { "*" = { tier = 1 } }

[references]
types = { class = "kind", key = "id", name = "{model}" }
generic = [{ class = "address", type = "kind_id", id = "object_id" }]
owners = [{ class = "port", by = "device_id" }, { class = "address", by = "object_id" }]
[[references.embedded]]
class = "device"
column = "custom"
holds.fields = { class = "field", name = "name", kind = "type", kinds = ["object"], type = "kind_id" }

[[records]]
classes = ["*"]
derived = ["_sort", "path"]
triggers = ["compute_*"]
defaults = { "*_count" = "0" }
copied = { _site_id = "device_id.site_id" }
cleared_with = { cable_id = ["cable_end"] }
contains = { column = "item_id" }
deleted = { field = "state", values = ["deleted"] }
moved = [{ from = "device_id", to = ["subject_id"], type = "subject_kind_id" }]
extracted = [{ from = "note", class = "remark", columns = { text = "note", port_id = "id" }, reference = "remark_id" }]
unique = [
  { columns = ["address"], host_address = true },
  { columns = ["site_id"], range = { start = "position", length = "height" } },
]
"#;

/// Deletes the first device as the application would.
pub(super) const DELETE_DEVICE: &str = "DELETE FROM address; DELETE FROM device WHERE id = 1;";

pub(super) struct Inventory<'a> {
    place: Place,
    pub(super) cluster: &'a Cluster,
    database: String,
    pub(super) login: String,
}

/// Runs a test on each server, with a snapshot of the inventory.
pub(super) fn with_inventory(name: &str, test: impl Fn(&mut Inventory<'_>)) {
    for cluster in clusters(name) {
        let (place, database) = (Place::empty(), cluster.database("inventory", &format!("{SCHEMA}{DATA}")));
        let profile = place.path("inventory.toml");
        std::fs::write(&profile, PROFILE).unwrap();
        place.run(&["init"]).done();
        place.run(&["source", "add", "live", &cluster.url(&database), "--profile", profile.to_str().unwrap()]).done();
        place.run(&["backup", "live"]).done();
        test(&mut Inventory { place, cluster: &cluster, database, login: "postgres".to_owned() });
    }
}

impl Inventory<'_> {
    pub(super) fn change(&self, script: &str) {
        self.cluster.psql(&self.database, script);
    }

    /// The rows of a query, separated by spaces.
    pub(super) fn query(&self, sql: &str) -> String {
        self.cluster.query(&self.database, sql).replace('\n', " ")
    }

    /// All rows of all tables.
    pub(super) fn dump(&self) -> String {
        let tables = "field region site device cable port address memo tag tagged nesting".split(' ');
        let selects: Vec<_> = tables.map(|it| format!("SELECT '{it}' || t::text FROM {it} t")).collect();
        self.query(&format!("{} ORDER BY 1", selects.join(" UNION ALL ")))
    }

    /// Makes another instance of the application the target.
    pub(super) fn use_other_instance(&mut self, data: &str) {
        self.database = self.cluster.database("other", &format!("{SCHEMA}{data}"));
    }

    pub(super) fn run(&self, arguments: &[&str]) -> Ran {
        self.place.run(&[&["restore", "--to", &self.cluster.url_as(&self.login, &self.database)], arguments].concat())
    }

    /// Makes a change, and takes a snapshot of it.
    pub(super) fn change_and_back_up(&self, script: &str) {
        self.change(script);
        self.place.run(&["backup", "live"]).done();
    }

    /// Reverts what the newest snapshot first saw.
    pub(super) fn revert(&self, options: &[&str]) -> Ran {
        self.place.run(&[&["revert", "live@latest", "--to", "live", "--yes"], options].concat())
    }

    /// Restores a record as `search` proposes.
    pub(super) fn restore(&self, record: &str, options: &[&str]) -> Ran {
        self.run(&[&["latest", "--record", record, "--with-owned", "--with-references"], options].concat())
    }

    pub(super) fn conflicts(&self, record: &str) -> Vec<String> {
        conflicts(&self.restore(record, &["--plan", "--json"]).restore_plan())
    }

    pub(super) fn undo(&self, restored: &Ran) -> Ran {
        let id = restored.out.split_once("--undo ").unwrap().1.split(' ').next().unwrap();
        self.run(&["--undo", id, "--yes"])
    }
}

#[track_caller]
pub(super) fn assert_says(ran: &Ran, text: &str) {
    assert!(ran.out.contains(text) || ran.err.contains(text), "{text} is missing in {ran:?}");
}
