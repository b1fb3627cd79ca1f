//! Restores, drills and alarms by tier, and the owners of classes.

use crate::continuous::database::Database;
use crate::harness::{Place, Ran};
use crate::mysql::assert_prints;

const PROFILE: &str = r#"name = "assets"
product = "Assets"
classes = { "*" = { tier = 3 }, device = { tier = 1 }, port = { tier = 2 } }
references.conventional = [{ class = "device", column = "vendor", target = "vendor" }]
records = [{ classes = ["device"], owner = "network team" }]
"#;

/// `SERIAL` stands for the engine's counted primary key.
const SCRIPT: &str = "
    CREATE TABLE site (id SERIAL, name text); CREATE TABLE vendor (id SERIAL, name text); CREATE TABLE keyless (word text);
    CREATE TABLE device (id SERIAL, name text, state text, vendor int, site int, FOREIGN KEY (site) REFERENCES site (id));
    CREATE TABLE port (id SERIAL, name text, device int, FOREIGN KEY (device) REFERENCES device (id));
    CREATE TABLE note (id SERIAL, body text, reply int, FOREIGN KEY (reply) REFERENCES note (id));
    INSERT INTO site (name) VALUES ('kiel'); INSERT INTO vendor (name) VALUES ('acme'); INSERT INTO keyless VALUES ('a');
    INSERT INTO device (name, vendor, site) VALUES ('sw1', 1, 1), ('sw2', 1, 1);
    INSERT INTO port (name, device) VALUES ('p1', 1), ('p2', 2); INSERT INTO note (body) VALUES ('old');";
const SQLITE_KEY: &str = "INTEGER PRIMARY KEY AUTOINCREMENT";

/// Runs a command line, which is split at spaces.
pub(super) fn run(place: &Place, line: &str) -> Ran {
    place.run(&line.split(' ').map(|word| word.trim_matches('\'')).collect::<Vec<_>>())
}

/// Adds the source `cmdb` to a new room, and backs it up.
pub(super) fn protect(place: &Place, url: &str, profile: &str) -> Ran {
    std::fs::write(place.path("p.toml"), profile).unwrap();
    run(place, "init").done();
    run(place, &format!("source add cmdb {url} --profile p.toml")).done();
    run(place, "backup cmdb").done()
}

/// Runs one statement, and returns the texts in its first column.
pub(super) fn sqlite(place: &Place, file: &str, sql: &str) -> String {
    let connection = rusqlite::Connection::open(place.path(file)).unwrap();
    let mut statement = connection.prepare(sql).unwrap();
    statement.query_map([], |row| row.get(0)).unwrap().map(Result::unwrap).collect::<Vec<String>>().join("\n")
}

fn sqlite_room(more: &str) -> Place {
    let place = Place::empty();
    place.change("cmdb.db", &(SCRIPT.replace("SERIAL", SQLITE_KEY) + more));
    protect(&place, "sqlite:cmdb.db", PROFILE);
    place
}

fn next_command(ran: &Ran) -> &str {
    ran.out.lines().find_map(|it| it.strip_prefix("To add")?.split_once(": strongroom ")).unwrap().1
}

fn restore_in_steps(place: &Place, url: &str, query: impl Fn(&str) -> String) {
    let first = run(place, &format!("restore cmdb@latest --tier 1 --to {url}")).done();
    assert_prints(&first, &["left out: 3 records in", "except for what is listed as left out"]);
    assert_eq!(query("SELECT name FROM vendor UNION ALL SELECT name FROM port"), "acme");
    query("INSERT INTO port (name, device) VALUES ('new', 1)");
    query("UPDATE device SET state = 'edited'");
    query("DELETE FROM device WHERE id = 2");
    run(place, &format!("{} --plan", next_command(&first))).done();
    let second = run(place, &format!("{} --tier 2", next_command(&first))).ended_with(3);
    assert_prints(&second, &["port:2", "1 record was skipped", "lacks an earlier tier"]);
    assert_eq!(query("SELECT name FROM port ORDER BY id"), "p1\nnew");
    assert_eq!(query("SELECT state FROM device UNION ALL SELECT body FROM note"), "edited");
    assert_prints(&run(place, next_command(&second)).done(), &["Added 1 of"]);
    assert_prints(&run(place, next_command(&second)).done(), &["Added 0 of"]);
    query("UPDATE note SET body = 'edited'");
    run(place, next_command(&second)).ended_with(3);
    assert_eq!(query("SELECT body FROM note"), "edited");
}

#[test]
fn later_tiers_keep_the_work_in_between_on_sqlite() {
    let place = sqlite_room("CREATE TABLE uncounted (id INTEGER PRIMARY KEY); INSERT INTO uncounted VALUES (1)");
    restore_in_steps(&place, "sqlite:new.db", |sql| sqlite(&place, "new.db", sql));
    for wrong in ["--tier 4", "--after-tier 1", "--after-tier 3", "--tier 1 --class port", "--tier 1 --mask"] {
        run(&place, &format!("restore cmdb@latest --to sqlite:new.db {wrong}")).ended_with(2);
    }
    run(&place, "backup cmdb --profile none").done();
    assert_prints(&run(&place, "restore latest --to sqlite:x.db --tier 1").ended_with(2), &["without a profile"]);
}

#[test]
fn later_tiers_keep_the_work_in_between_on_servers() {
    let test = "later_tiers_keep_the_work_in_between_on_servers";
    let postgres = SCRIPT.replace("SERIAL", "serial PRIMARY KEY")
        + "CREATE TABLE zone (id int PRIMARY KEY) PARTITION BY RANGE (id); CREATE TABLE z1 PARTITION OF zone DEFAULT;
           INSERT INTO zone VALUES (1); ALTER TABLE site ADD zone int DEFAULT 1 REFERENCES zone;
           CREATE TABLE cost (id int PRIMARY KEY); INSERT INTO cost VALUES (1);
           CREATE TABLE fee (id int PRIMARY KEY); INSERT INTO fee VALUES (1);
           CREATE FUNCTION fees() RETURNS bigint LANGUAGE sql SET search_path = public AS 'SELECT sum(id) FROM Fee';
           CREATE MATERIALIZED VIEW charged AS SELECT fees();
           CREATE MATERIALIZED VIEW total AS SELECT sum(id) FROM cost; SELECT lo_from_bytea(0, 'a');";
    let mysql = SCRIPT.replace("SERIAL", "int PRIMARY KEY AUTO_INCREMENT")
        + "CREATE TABLE plain (id int PRIMARY KEY) ENGINE = MyISAM; INSERT INTO plain VALUES (1);
           CREATE TABLE logged (id int PRIMARY KEY); INSERT INTO logged VALUES (1);
           CREATE TRIGGER t AFTER INSERT ON logged FOR EACH ROW INSERT INTO keyless VALUES ('b');";
    for database in Database::postgres(test, &postgres).chain(Database::mysql(test, &mysql)) {
        let place = Place::empty();
        protect(&place, &database.url("cmdb"), PROFILE);
        restore_in_steps(&place, &database.url("again"), |sql| database.query("again", sql));
    }
}

#[test]
fn a_drill_measures_each_tier() {
    let place = sqlite_room("");
    let playbook = "source = 'cmdb'\ntier_rto = ['1h']\nquery = [{ name = 'notes', sql = 'SELECT body FROM note' }]";
    std::fs::write(place.path("staged.toml"), playbook).unwrap();
    let report = place.json(&["drill", "run", "staged.toml"]);
    let tiers = report["sources"][0]["tiers"].as_array().unwrap();
    let numbers = |field: &str| tiers.iter().map(|it| it[field].as_u64().unwrap()).collect::<Vec<_>>();
    assert_eq!((numbers("records"), numbers("rto_limit_ms")[0]), (vec![5, 2, 1], 3_600_000));
    assert!(numbers("rto_ms").is_sorted());
    assert_prints(&run(&place, "drill run cmdb --tiers").done(), &["rto tier 1", "rto tier 3"]);
    run(&place, "drill run cmdb --tiers --kind records").ended_with(2);
}

fn rows(table: &str, count: u32) -> String {
    format!(
        "WITH n (i) AS (SELECT 3 UNION ALL SELECT i + 1 FROM n WHERE i < {count}) INSERT INTO {table} (id) SELECT i FROM n;"
    )
}

#[test]
fn tier_1_has_lower_thresholds_and_findings_name_the_owner() {
    let place = sqlite_room(&(rows("device", 1000) + &rows("port", 1000)));
    place.change("cmdb.db", "DELETE FROM device WHERE id > 970; DELETE FROM port WHERE id > 970; DELETE FROM vendor");
    run(&place, "backup cmdb").done();
    let status = run(&place, "status").ended_with(1);
    assert_prints(&status, &["device (owner: network team): 30 of 1,000 deleted"]);
    assert!(!status.out.contains("port: 30"), "{status:?}");
    assert_prints(&run(&place, "report incident cmdb --format csv").done(), &["device,30,0,0,network team"]);
    for command in ["verify cmdb@latest", "verify --live cmdb"] {
        assert_prints(&run(&place, command), &["(owner: network team)"]);
    }
}

mod slow {
    use super::*;

    #[test]
    fn a_tier_may_exceed_one_transaction_and_have_cycles() {
        let place = sqlite_room(&(rows("note", 60_000) + "UPDATE note SET reply = 60001 - id WHERE id IN (1, 60000)"));
        let first = run(&place, "restore latest --tier 2 --to sqlite:new.db").done();
        assert_eq!(run(&place, next_command(&first)).done().out.matches("--undo").count(), 2);
        assert_eq!(sqlite(&place, "new.db", "SELECT count(*) || ' ' || count(reply) FROM note"), "59999 2");
    }
}
