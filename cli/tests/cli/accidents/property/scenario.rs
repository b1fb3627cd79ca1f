//! Generates an inventory, bad changes and later changes as SQL.
//!
//! The two kinds of change are independent. Each field or JSON member of a device belongs to one of them, and neither
//! touches a row that the other may delete.

use super::database::Engine;

/// The tables and their columns.
pub(super) const TABLES: [(&str, &str); 4] = [
    ("site", "id name"),
    ("team", "id name"),
    ("device", "id site_id team_id name status size doc body"),
    ("port", "device_id slot label"),
];

/// `doc` has the engine's JSON type, and `body` is JSON in a text column.
const SCHEMA: &str = "
    CREATE TABLE site (id integer PRIMARY KEY, name varchar(40) NOT NULL UNIQUE);
    CREATE TABLE team (id integer PRIMARY KEY, name varchar(40));
    CREATE TABLE device (id integer PRIMARY KEY, site_id integer NOT NULL, team_id integer,
        name varchar(40) NOT NULL UNIQUE, status varchar(40), size integer, doc json, body text,
        FOREIGN KEY (site_id) REFERENCES site (id) ON DELETE CASCADE,
        FOREIGN KEY (team_id) REFERENCES team (id) ON DELETE SET NULL);
    CREATE TABLE port (device_id integer NOT NULL, slot integer NOT NULL, label varchar(40),
        PRIMARY KEY (device_id, slot), FOREIGN KEY (device_id) REFERENCES device (id) ON DELETE CASCADE);
    INSERT INTO site VALUES (1, 'kiel'), (2, 'wismar'), (3, 'stade'), (4, 'emden');
    INSERT INTO team VALUES (1, 'network'), (2, 'storage'), (3, 'compute');";

const DOCUMENT: &str = r#"{"os": "linux", "tags": ["a", "b"], "hw": {"cpu": 4, "disk": {"size": 1.5, "kind": null}}}"#;
const MEMBERS: [&str; 7] = ["os", "tags", "added", "hw.cpu", "hw.added", "hw.disk.size", "hw.disk.kind"];
const JSON_VALUES: [&str; 8] = ["null", "7", "2.25", "true", r#""größe""#, r#"["b"]"#, "{}", r#"{"x": {"y": 1}}"#];
const COLUMNS: [&str; 4] = ["name", "status", "size", "site_id"];

/// The devices form three groups of this size, which the following constants identify by their first ids.
const GROUP: usize = 8;
/// Both kinds of change edit these, at sites 1 and 2.
const SHARED: usize = 1;
/// Bad changes edit and delete these, and their sites 3 and 4.
const LOST: usize = SHARED + GROUP;
/// Later changes delete these.
const RETIRED: usize = LOST + GROUP;

/// A column of a device, or a member of its JSON value.
#[derive(Clone, Copy)]
struct Field {
    device: usize,
    column: &'static str,
    member: Option<&'static str>,
}

pub(super) struct Scenario<'a> {
    engine: Engine<'a>,
    random: u64,
    last_id: usize,
    bad_fields: Vec<Field>,
    later_fields: Vec<Field>,
}

impl<'a> Scenario<'a> {
    pub(super) fn new(engine: Engine<'a>, seed: u64) -> Self {
        let mut scenario = Self { engine, random: seed, last_id: 0, bad_fields: Vec::new(), later_fields: Vec::new() };
        for device in SHARED..RETIRED {
            let members = MEMBERS.into_iter().flat_map(|it| [("doc", Some(it)), ("body", Some(it))]);
            for (column, member) in members.chain(COLUMNS.map(|it| (it, None))) {
                let is_bad = device >= LOST || scenario.below(2) == 0;
                let fields = if is_bad { &mut scenario.bad_fields } else { &mut scenario.later_fields };
                fields.push(Field { device, column, member });
            }
        }
        scenario
    }

    pub(super) fn initial(&mut self) -> String {
        let json = if matches!(self.engine, Engine::Postgres(_)) { "jsonb" } else { "json" };
        let mut script = SCHEMA.replace("json", json);
        for id in SHARED..RETIRED + GROUP {
            let site = self.below(2) + if (LOST..RETIRED).contains(&id) { 3 } else { 1 };
            let team = if id < RETIRED { self.pick(&["1", "2", "3"]) } else { "NULL" };
            script.push_str(&self.insert_device(site, team));
        }
        script
    }

    pub(super) fn bad_change(&mut self) -> String {
        (0..80).map(|_| self.bad_statement()).collect()
    }

    pub(super) fn later_change(&mut self) -> String {
        (0..30).map(|_| self.later_statement()).collect()
    }

    fn bad_statement(&mut self) -> String {
        let (shared, lost) = (SHARED + self.below(GROUP), LOST + self.below(GROUP));
        match self.below(80) {
            0 => format!("DELETE FROM site WHERE id = {};", 3 + self.below(2)),
            1 | 2 => format!("DELETE FROM team WHERE id = {};", 1 + self.below(2)),
            3 => format!("DELETE FROM device WHERE id = {lost};"),
            4 | 5 => format!("DELETE FROM port WHERE device_id = {shared} AND slot = 1;"),
            6 => format!("UPDATE port SET label = NULL WHERE device_id < {RETIRED} AND slot = 1;"),
            7 => format!("UPDATE device SET {} = NULL WHERE id = {lost};", self.pick(&["doc", "body"])),
            8 | 9 => {
                let site = self.next_id();
                format!("INSERT INTO site VALUES ({site}, 'site{site}'); {}", self.insert_device(site, "3"))
            }
            // A new device takes the unique name of a deleted one.
            10 => format!(
                "DELETE FROM device WHERE name = 'device{lost}'; {} UPDATE device SET name = 'device{lost}' WHERE id = {};",
                self.insert_device(1, "NULL"),
                self.last_id
            ),
            _ => {
                let at = self.below(self.bad_fields.len());
                self.update(self.bad_fields[at])
            }
        }
    }

    fn later_statement(&mut self) -> String {
        let shared = SHARED + self.below(GROUP);
        match self.below(20) {
            0 => format!("DELETE FROM device WHERE id = {};", RETIRED + self.below(GROUP)),
            1 => format!("DELETE FROM port WHERE device_id = {shared} AND slot = 2;"),
            2 => format!("INSERT INTO port VALUES ({shared}, {}, 'later');", self.next_id()),
            3 => self.insert_device(2, "3"),
            _ => {
                let at = self.below(self.later_fields.len());
                self.update(self.later_fields[at])
            }
        }
    }

    fn insert_device(&mut self, site: usize, team: &str) -> String {
        let (id, status) = (self.next_id(), self.pick(&["'active'", "NULL"]));
        format!(
            "INSERT INTO device VALUES ({id}, {site}, {team}, 'device{id}', {status}, {id}, '{DOCUMENT}', '{DOCUMENT}');
             INSERT INTO port VALUES ({id}, 1, 'uplink{id}'), ({id}, 2, NULL);"
        )
    }

    fn update(&mut self, Field { device, column, member }: Field) -> String {
        let value = match (column, member) {
            (_, Some(member)) => self.json_edit(column, member),
            ("name", _) => format!("'renamed{}'", self.next_id()),
            ("status", _) => self.pick(&["NULL", "''", "'offline'", "'it''s new'"]).to_owned(),
            ("size", _) => self.pick(&["NULL", "0", "-1"]).to_owned(),
            _ => self.pick(&["1", "2"]).to_owned(),
        };
        format!("UPDATE device SET {column} = {value} WHERE id = {device};")
    }

    /// An expression that sets or removes a member.
    fn json_edit(&mut self, column: &str, member: &str) -> String {
        let (value, path) = (self.pick(&JSON_VALUES), member.replace('.', ","));
        let is_removed = self.below(4) == 0;
        match self.engine {
            Engine::Postgres(_) if is_removed => format!("{column}::jsonb #- '{{{path}}}'"),
            Engine::Postgres(_) => format!("jsonb_set({column}::jsonb, '{{{path}}}', '{value}')"),
            _ if is_removed => format!("json_remove({column}, '$.{member}')"),
            Engine::Sqlite(_) => format!("json_set({column}, '$.{member}', json('{value}'))"),
            Engine::Mysql(_) => format!("json_set({column}, '$.{member}', json_extract('{value}', '$'))"),
        }
    }

    const fn next_id(&mut self) -> usize {
        self.last_id += 1;
        self.last_id
    }

    fn pick(&mut self, items: &[&'static str]) -> &'static str {
        items[self.below(items.len())]
    }

    fn below(&mut self, limit: usize) -> usize {
        self.random = self.random.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(0x1405_7b7e_f767_814f);
        usize::try_from(self.random >> 33).unwrap() % limit
    }
}
