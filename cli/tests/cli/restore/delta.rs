//! `restore --delta` gives what a full restore gives, or says that one is needed.

use std::process::Stdio;
use std::time::Duration;

use serde_json::Value;
use strongroom_testkit::postgres::clusters;
use strongroom_testkit::wait;

use super::REPRINTED;
use crate::continuous::database::Database;
use crate::harness::{Place, Ran, kill};
use crate::mysql::assert_prints;
use crate::tiers::{protect, run, sqlite};

/// `SERIAL` stands for the engine's counted primary key.
const TABLES: &str = "
    CREATE TABLE device (id SERIAL, name varchar(20) UNIQUE, notes text, up int, FOREIGN KEY (up) REFERENCES device (id));
    CREATE TABLE port (id SERIAL, device int NOT NULL, FOREIGN KEY (device) REFERENCES device (id) ON DELETE CASCADE);
    CREATE TABLE tag (word varchar(20));
    CREATE TABLE edge (a int, b int, flag int, UNIQUE (a, b));
    CREATE VIEW named AS SELECT name FROM device;";
const ROWS: &str = "
    INSERT INTO port (device) SELECT id FROM device; INSERT INTO tag SELECT name FROM device;
    INSERT INTO tag VALUES ('twice'), ('twice'); INSERT INTO edge VALUES (0, NULL, 0), (0, NULL, 0), (1, 2, 0);";
const CONTENTS: [&str; 4] = [
    "SELECT concat('device ', id, ' ', coalesce(name, '-'), ' ', coalesce(notes, '-'), ' ', coalesce(up, 0)) FROM device",
    "SELECT concat('port ', id, ' ', device) FROM port",
    "SELECT concat('tag ', word) FROM tag",
    "SELECT concat('edge ', a, ' ', coalesce(b, 0), ' ', flag) FROM edge",
];
const SQLITE_KEY: &str = "INTEGER PRIMARY KEY AUTOINCREMENT";
const NO_RULES: &str = "name = \"plain\"\nproduct = \"Plain\"\n";

fn script(key: &str) -> String {
    let devices: Vec<String> = (1..=60).map(|number| format!("('d{number}')")).collect();
    format!("{} INSERT INTO device (name) VALUES {}; {ROWS}", TABLES.replace("SERIAL", key), devices.join(", "))
}

/// A server, or SQLite files in the place.
struct Engine<'a> {
    place: &'a Place,
    server: Option<Database>,
}

impl Engine<'_> {
    fn url(&self, database: &str) -> String {
        self.server.as_ref().map_or_else(|| self.place.url(database), |server| server.url(database))
    }

    fn change(&self, database: &str, script: &str) {
        match &self.server {
            Some(server) => drop(server.query(database, script)),
            None => self.place.change(database, script),
        }
    }

    fn query(&self, database: &str, sql: &str) -> String {
        self.server.as_ref().map_or_else(|| sqlite(self.place, database, sql), |server| server.query(database, sql))
    }

    fn contents(&self, database: &str) -> String {
        self.query(database, &format!("{} ORDER BY 1", CONTENTS.join(" UNION ALL ")))
    }

    fn delta(&self, snapshot: &str, database: &str) -> Value {
        let line = format!("restore {snapshot} --delta --to {} --yes --json", self.url(database));
        run(self.place, &line).done().documents().pop().unwrap()
    }
}

struct Dice(u64);

impl Dice {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % limit
    }

    /// Statements that are valid in any state. The first ten devices are never deleted.
    fn edits(&mut self) -> String {
        let mut edit = |kind| {
            let (id, kept, word) = (11 + self.below(50), 1 + self.below(10), self.below(1_000_000));
            match kind {
                0 => format!("UPDATE device SET name = 'n{word}', up = {kept} WHERE id = {id};"),
                1 => format!("DELETE FROM port WHERE device = {id}; DELETE FROM device WHERE id = {id};"),
                2 => format!(
                    "INSERT INTO device (name) VALUES ('x{word}'); INSERT INTO port (device) SELECT max(id) FROM device;"
                ),
                3 => format!("UPDATE port SET device = {kept} WHERE device = {id};"),
                4 => format!("INSERT INTO tag VALUES ('twice'); DELETE FROM tag WHERE word = 'd{id}';"),
                5 => format!("UPDATE edge SET flag = {word} WHERE a = {};", word % 2),
                _ => format!("UPDATE device SET notes = '{}' WHERE id = {kept};", word.to_string().repeat(5_000)),
            }
        };
        (0..7).map(&mut edit).collect()
    }
}

/// Both databases drift apart at random. A delta restore is killed at a random time, and run again.
fn follow_a_source(engine: &Engine<'_>, seed: u64) {
    let (place, mut dice) = (engine.place, Dice(seed));
    let (first, copy) = (engine.contents("cmdb"), engine.url("copy"));
    protect(place, &engine.url("cmdb"), NO_RULES);
    run(place, &format!("restore cmdb@latest --to {copy}")).done();
    engine.change(
        "cmdb",
        "UPDATE device SET name = NULL WHERE id = 1; UPDATE device SET name = 'd1' WHERE id = 2;
         UPDATE device SET name = 'd2' WHERE id = 1;",
    );
    for round in 0..2 {
        engine.change("cmdb", &dice.edits());
        engine.change(
            "cmdb",
            "INSERT INTO device (name) VALUES ('gone'), (NULL); DELETE FROM device WHERE name = 'gone' OR name IS NULL",
        );
        run(place, "backup cmdb").done();
        let full = format!("full{round}");
        run(place, &format!("restore cmdb@latest --to {}", engine.url(&full))).done();
        engine.change("copy", &dice.edits());
        let (before, wanted) = (engine.contents("copy"), engine.contents(&full));
        let mut command = place.command(&["restore", "cmdb@latest", "--delta", "--to", &copy, "--yes"]);
        let process = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        let _ = wait::holds_within(Duration::from_millis(100 + dice.below(900)), || false);
        kill(process);
        assert!([&before, &wanted].contains(&&engine.contents("copy")), "seed {seed}, round {round}");
        assert_eq!(engine.delta("cmdb@latest", "copy")["root_equal"], true);
        assert_eq!(engine.contents("copy"), wanted, "seed {seed}, round {round}");
    }
    assert_eq!(engine.delta("cmdb@latest", "copy")["records_written"], 0);
    let [own, full] = ["copy", "full1"].map(|database| {
        engine.change(database, "INSERT INTO device (name) VALUES ('next')");
        engine.query(database, "SELECT concat(max(id), '') FROM device").parse::<u64>().unwrap()
    });
    assert!(own >= full, "the id {own} was issued before");

    let newest = engine.contents("cmdb");
    let restore = engine.delta("cmdb@latest~2", "cmdb")["restore"].as_str().unwrap().to_owned();
    assert_eq!(engine.contents("cmdb"), first);
    run(place, &format!("restore --undo {restore} --to cmdb --yes")).done();
    assert_eq!(engine.contents("cmdb"), newest);

    engine.change("copy", "DROP VIEW named; CREATE VIEW named AS SELECT name FROM device WHERE id > 1");
    needs_full_restore(&run(place, &format!("restore cmdb@latest --delta --to {copy} --yes")), "named differs");
}

fn needs_full_restore(ran: &Ran, reason: &str) {
    assert_eq!(ran.code, Some(1), "{ran:#?}");
    assert_prints(ran, &["a full restore is needed", reason, "--replace instead of --delta"]);
}

#[test]
fn a_killed_and_repeated_delta_equals_a_full_restore_in_sqlite() {
    let place = Place::empty();
    place.change("cmdb", &script(SQLITE_KEY));
    follow_a_source(&Engine { place: &place, server: None }, 1);
}

#[test]
fn a_killed_and_repeated_delta_equals_a_full_restore_in_postgres() {
    for server in Database::postgres("a_killed_and_repeated_delta_in_postgres", &script("serial PRIMARY KEY")) {
        follow_a_source(&Engine { place: &Place::empty(), server: Some(server) }, 2);
    }
}

#[test]
fn a_killed_and_repeated_delta_equals_a_full_restore_in_mysql() {
    for server in Database::mysql("a_killed_and_repeated_delta_in_mysql", &script("int AUTO_INCREMENT PRIMARY KEY")) {
        follow_a_source(&Engine { place: &Place::empty(), server: Some(server) }, 3);
    }
}

#[test]
fn a_delta_asks_first_keeps_what_the_profile_leaves_out_and_refuses_too_much() {
    let place = Place::empty();
    place.change("cmdb", &(script(SQLITE_KEY) + "UPDATE device SET notes = 'secret'"));
    let rules = "classes.edge.role = \"transient\"\nrecords = [{ classes = [\"device\"], omit = [\"notes\"] }]";
    protect(&place, "sqlite:cmdb", &[NO_RULES, rules].concat());
    let delta = |options: &str| run(&place, format!("restore cmdb@latest --delta --to cmdb {options}").trim_end());
    let state =
        || sqlite(&place, "cmdb", "SELECT concat(name, notes, (SELECT count(*) FROM edge)) FROM device WHERE id = 1");
    place.change("cmdb", "UPDATE device SET name = 'wrong' WHERE id = 1; DELETE FROM edge WHERE a = 1");
    assert_eq!(delta("--plan --json").restore_plan()["counts"]["overwrite"], 1);
    assert_prints(&delta(""), &["--yes"]);
    assert_eq!(state(), "wrongsecret2");
    assert_prints(&delta("--yes").done(), &["1 overwritten", "the target keeps its own", "except for what is listed"]);
    assert_eq!(state(), "d1secret2");

    place.change("cmdb", "DELETE FROM port; DELETE FROM tag");
    needs_full_restore(&delta("--plan"), "most records differ (122 of 182)");
    delta("--class port").ended_with(2);
    let missing = run(&place, "restore cmdb@latest --delta --to sqlite:none").ended_with(1);
    assert_prints(&missing, &["Check the path", "leave --delta out"]);
}

#[test]
fn postgres_compares_definitions_by_meaning_and_notices_what_triggers_write() {
    const MORE: &str = "
        INSERT INTO device SELECT n, 'active', 1 FROM generate_series(3, 20) n;
        CREATE MATERIALIZED VIEW total AS SELECT sum(height) FROM device;
        CREATE TABLE log (what text);
        CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO log VALUES (TG_OP); RETURN NULL; END';
        CREATE TRIGGER note AFTER DELETE ON device FOR EACH ROW EXECUTE FUNCTION note();
        CREATE TRIGGER quiet BEFORE UPDATE ON device FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger();";
    for cluster in clusters("postgres_compares_definitions_by_meaning_and_notices_what_triggers_write") {
        cluster.psql("postgres", "CREATE ROLE app LOGIN CREATEDB");
        cluster.psql("postgres", "CREATE DATABASE cmdb OWNER app");
        cluster.psql("cmdb", &format!("SET ROLE app; {REPRINTED} {MORE}"));
        let (place, as_admin) = (Place::empty(), cluster.url("copy"));
        let as_owner = cluster.url_as("app", "copy");
        protect(&place, &cluster.url("cmdb"), NO_RULES);
        run(&place, &format!("restore cmdb@latest --to {as_owner}")).done();
        let delta = |url: &str| run(&place, &format!("restore cmdb@latest --delta --to {url} --yes"));
        let state = || {
            cluster.query("copy", "SELECT sum, (SELECT count(*) FROM device), (SELECT count(*) FROM log) FROM total")
        };

        cluster.psql("copy", "UPDATE device SET height = 50 WHERE id = 1; REFRESH MATERIALIZED VIEW total");
        let first = delta(&as_owner).done();
        assert_prints(&first, &["Verified"]);
        assert_eq!(state(), "24|20|0");
        let undo = first.out.lines().find_map(|line| line.split_once("strongroom restore --undo ")).unwrap().1;
        let undo = format!("restore --undo {} --to {as_owner} --yes", undo.split(' ').next().unwrap());
        assert_prints(&run(&place, &undo).done(), &["REFRESH MATERIALIZED VIEW"]);
        delta(&as_owner).done();
        assert_prints(&delta(&as_owner).done(), &["20 unchanged", "sequences"]);

        cluster.psql("copy", "INSERT INTO device VALUES (21, 'active', 1)");
        assert_prints(&delta(&as_owner).ended_with(1), &["public.log differs", "--replace instead of --delta"]);
        assert_eq!(state(), "24|21|0");
        delta(&as_admin).done();
        assert_eq!(state(), "24|20|0");

        cluster.psql(
            "copy",
            "CREATE OR REPLACE VIEW running AS SELECT id FROM device WHERE status IN ('planned', 'staged')",
        );
        needs_full_restore(&delta(&as_admin), "running differs");
    }
}
