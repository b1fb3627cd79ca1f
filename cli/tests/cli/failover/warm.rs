//! Warm standbys: their refreshes, other writers, erasures, residency, and the failover to them.

use serde_json::Value;
use strongroom_testkit::{mysql, postgres};

use super::moves::{RUN, with_standby};
use super::standby_access::protected;
use super::storage::{findings, wait_for_finding};
use crate::cluster::site::Site;
use crate::harness::{Ran, stands_in};

const TABLES: &str = "CREATE TABLE device (id int PRIMARY KEY, name varchar(20)); CREATE TABLE tag (word varchar(20));
    INSERT INTO device VALUES (1, 'a'), (2, 'b'), (3, 'c'), (4, 'd'), (5, 'e'), (6, 'f'), (7, 'g'), (8, 'h');
    INSERT INTO tag VALUES ('x'), ('x'), ('y');";
const NAMES: &str = "SELECT name FROM device WHERE id < 4 ORDER BY id";

fn set(site: &Site, source: &str, options: &[&str]) -> Ran {
    site.daemons.ask(&[&["source", "set", source], options, &RUN[5..]].concat())
}

/// The last refresh in the status.
fn refresh(site: &Site) -> Value {
    let status = site.daemons.ask(&["status", "--json"]).documents().remove(0);
    let drills = status["sources"][0]["drills"].as_array().cloned().unwrap_or_default();
    drills.into_iter().find(|it| it["kind"] == "warm-standby").unwrap_or_default()
}

/// Takes a backup, and waits until the standby holds it.
fn back_up(site: &Site, source: &str) {
    let snapshot = site.daemons.json(&["backup", source, "--timeout", "2m"])["snapshot"].clone();
    site.daemons.wait_for("a refresh", |_| refresh(site)["snapshot"] == snapshot);
}

/// `home` and `standby` run SQL in the two databases.
fn follow_and_fail_over(mut site: Site, home: &dyn Fn(&str), standby: &dyn Fn(&str) -> String) {
    let names = || standby(NAMES).split_whitespace().collect::<String>();
    set(&site, "app", &["--warm-standby"]).done();
    assert_eq!(names(), "abc");
    home("UPDATE device SET name = 'A' WHERE id = 1; DELETE FROM tag WHERE word = 'y'");
    back_up(&site, "app");
    assert_eq!((names(), standby("SELECT count(*) FROM tag").trim()), ("Abc".to_owned(), "2"));
    assert_eq!(findings(&site), [""; 0]);

    standby("UPDATE device SET name = 'foreign' WHERE id = 3");
    back_up(&site, "app");
    assert_eq!(names(), "Abc");
    assert_eq!(findings(&site), ["warm_standby_modified source app"]);

    home("ALTER TABLE device ADD COLUMN rack int; UPDATE device SET name = 'B' WHERE id = 2");
    back_up(&site, "app");
    assert_eq!((names(), findings(&site)), ("ABc".to_owned(), Vec::new()));
    site.daemons.ask(&[&RUN[..], &["--plan"]].concat()).done();

    // The agent can't refresh with a key that is gone, so the failover has a snapshot to apply.
    std::fs::copy(site.place.path("keys/DE.key"), site.place.path("lost.key")).unwrap();
    site.daemons.ask(&["source", "set", "app", "--warm-standby", "--agent", "a2", "--key", "lost.key"]).done();
    std::fs::remove_file(site.place.path("lost.key")).unwrap();
    home("UPDATE device SET name = 'C' WHERE id = 3");
    site.daemons.ask(&["backup", "app", "--timeout", "2m"]).done();
    wait_for_finding(&site, "warm_standby_failed source app");
    site.kill("a1");
    let ran = site.daemons.ask(&RUN).done();
    assert!(!ran.err.contains("restored in full") && !ran.err.contains("loaded again"), "{ran:?}");
    assert_eq!((names(), refresh(&site)), ("ABC".to_owned(), Value::Null));
    assert!(!site.place.path("a2/warm-standbys/app.json").exists());
}

#[test]
fn a_postgres_warm_standby_follows_is_corrected_and_takes_over() {
    let Some(shared) = postgres::clusters("a warm standby").into_iter().find(|it| it.version() >= 14) else { return };
    let (home, standby) = (shared.again(), shared.again());
    home.psql("postgres", "CREATE ROLE app LOGIN; CREATE ROLE backup LOGIN IN ROLE pg_read_all_data");
    home.psql("postgres", "CREATE DATABASE app OWNER app");
    home.psql("app", &format!("SET ROLE app; {TABLES}"));
    standby.psql("postgres", "CREATE ROLE app LOGIN; CREATE ROLE restore LOGIN CREATEDB IN ROLE app");
    let site = protected(&home.url_as("backup", "app"), &standby.url_as("restore", "app"));
    follow_and_fail_over(site, &|sql| home.psql("app", sql), &|sql| standby.query("app", sql));
    assert_eq!(standby.query("postgres", "SELECT count(*) FROM pg_database WHERE datname LIKE 'app%'").trim(), "1");
}

#[test]
fn slow_a_mysql_warm_standby_follows_is_corrected_and_takes_over() {
    let Some(installation) = mysql::installations("a warm standby").pop() else { return };
    let (home, standby) = (installation.start(&[]), installation.start(&[]));
    home.create("app", TABLES);
    let site = protected(&home.url("app"), &standby.url("app"));
    follow_and_fail_over(site, &|sql| drop(home.query("app", sql)), &|sql| standby.query("app", sql));
}

#[test]
fn a_warm_standby_obeys_erasures_and_residency_and_its_figures_are_used() {
    let site = with_standby();
    let (file, url) = (site.place.path("standby.db"), site.place.url("standby.db"));
    let turn_on = ["--standby-url", &url, "--warm-standby"];
    site.place.change(
        "cmdb.db",
        "CREATE TABLE guest (id INTEGER PRIMARY KEY, name); INSERT INTO guest VALUES (1, 'Zenobia')",
    );
    site.daemons.ask(&["backup", "cmdb", "--timeout", "2m"]).done();
    site.place.change("standby.db", "CREATE TABLE kept (a); INSERT INTO kept VALUES (1)");
    assert!(set(&site, "cmdb", &turn_on).err.contains("starts from an empty database"));
    std::fs::remove_file(&file).unwrap();
    assert!(site.daemons.ask(&["source", "set", "cmdb", "--warm-standby", "--agent", "a2"]).err.contains("--key"));
    set(&site, "cmdb", &[&turn_on[..], &["--plan"]].concat()).done();
    assert!(!file.exists());
    set(&site, "cmdb", &turn_on).done();
    let has_guest = || std::fs::read(&file).map(|bytes| stands_in("Zenobia", &bytes)).ok();
    assert_eq!(has_guest(), Some(true));

    back_up(&site, "cmdb");
    let measured = refresh(&site);
    let plan = site.daemons.json(&["failover", "plan", "--region", "here"]);
    assert_eq!(plan["sources"][0]["recovery_ms"], measured["rto_ms"]);
    assert!(site.daemons.ask(&["status"]).done().out.contains("WARM STANDBY HOLDS"));
    let drill = site.daemons.json(&[&["drill", "run", "cmdb", "--kind", "region-loss"], &RUN[5..]].concat());
    assert_eq!((&drill["passed"], &drill["sources"][0]["rto_ms"]), (&Value::Bool(true), &measured["rto_ms"]));
    assert!(site.daemons.ask(&["simulate", "export"]).done().out.contains("[warm_standbys]\ncmdb = "));

    let erase = ["erasure", "add", "cmdb", "guest:1", "--column", "name", "--reason", "asked", "--key", "keys/DE.key"];
    site.daemons.ask(&erase).done();
    site.daemons.wait_for("the erasure", |_| refresh(&site)["time"] != measured["time"] && has_guest() == Some(false));

    site.daemons
        .ask(&["source", "set", "cmdb", "--standby", "none", "--jurisdictions", "DE", "--copies", "2", "--yes"])
        .done();
    wait_for_finding(&site, "warm_standby_failed source cmdb");
    assert_eq!(has_guest(), None);
    set(&site, "cmdb", &["--no-warm-standby"]).done();
    assert!(findings(&site).iter().all(|it| !it.contains("warm") && !it.contains("drill")));
}
