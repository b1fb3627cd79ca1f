//! Sources that move to a standby: refusals, interruptions, and the former agent's return.

use strongroom_testkit::wait;

use super::storage::{findings, wait_for_finding};
use crate::cluster::installed;
use crate::cluster::site::Site;
use crate::harness::{Ran, kill};

/// The source at `here`, with copies there and in Paris, and a standby in Paris.
pub(super) fn with_standby() -> Site {
    let mut site = installed();
    site.daemons.ask(&["site", "add", "paris", "--region", "paris", "--jurisdiction", "FR"]).done();
    site.enrol_depot_at("v-paris", "paris");
    site.enrol("agent", "a2", "paris", &[]);
    let policy = ["--jurisdictions", "DE,FR", "--copies", "3", "--standby", "a2"];
    site.daemons.ask(&[&["source", "set", "cmdb"], &policy[..]].concat()).done();
    site.daemons.ask(&["backup", "cmdb", "--timeout", "2m"]).done();
    site
}

pub(super) const RUN: [&str; 9] =
    ["failover", "run", "--region", "here", "--yes", "--agent", "a2", "--key", "keys/DE.key"];

fn set_target(site: &Site) {
    site.daemons
        .ask(&["source", "set", "cmdb", "--agent", "a2", "--standby-url", &site.place.url("standby.db")])
        .done();
}

fn move_to(site: &Site, agent: &str, options: &[&str]) -> Ran {
    site.daemons
        .ask(&[&["source", "move", "cmdb", "--yes", "--agent", agent, "--key", "keys/DE.key"], options].concat())
}

fn cached(site: &Site, agent: &str) -> usize {
    site.place.json(&["snapshots", "cmdb", "--from-agent", agent]).as_array().unwrap().len()
}

#[test]
fn a_source_keeps_its_profile_and_thresholds_there_and_back() {
    let site = with_standby();
    site.place.change(
        "cmdb.db",
        "CREATE TABLE snmp (id INTEGER PRIMARY KEY, a, b); INSERT INTO snmp VALUES (1, 'in-a', 'in-b')",
    );
    let set = |agent: &str, columns: &str, threshold: &str| {
        let profile = format!("name = 'own'\nproduct = 'Own'\n[[records]]\nclasses = ['snmp']\nomit = [{columns}]");
        let file = format!("{agent}.toml");
        std::fs::write(site.place.path(&file), profile).unwrap();
        site.daemons
            .ask(&["source", "set", "cmdb", "--agent", agent, "--profile", &file, "--threshold", threshold])
            .done();
        site.daemons.ask(&["backup", "cmdb", "--timeout", "2m"]).done();
    };
    let moved = |agent: &str| {
        let ran = move_to(&site, agent, &["--no-restore", "--url", &site.place.url("cmdb.db")]).done();
        assert!(ran.err.contains("keeps the profile of its newest snapshot, own"), "{ran:?}");
        let stored =
            site.daemons.ask(&["export", "cmdb@latest", "--format", "jsonl", "--key", "keys/DE.key"]).done().out;
        let settings = site.daemons.ask(&["config", "show", "--agent", agent]).done().out;
        (stored.contains("in-a"), stored.contains("in-b"), settings)
    };
    set("a1", "'a'", "removed=7%");
    let (has_a, has_b, settings) = moved("a2");
    assert!(!has_a && has_b && settings.contains("removed=7%"), "{settings}");
    set("a2", "'a', 'b'", "removed=9%");
    let (has_a, has_b, settings) = moved("a1");
    assert!(!has_a && !has_b && settings.contains("removed=9%"), "{settings}");
}

#[test]
fn slow_a_failover_that_can_not_work_fences_nobody() {
    let site = with_standby();
    let refused = |arguments: &[&str], text: &str| {
        let ran = site.daemons.ask(arguments);
        assert!(ran.code != Some(0) && ran.err.contains(text), "{text}: {ran:?}");
    };
    refused(&RUN, "--standby-url");
    set_target(&site);
    refused(&["failover", "plan", "--region", "rome"], "here, paris");
    refused(&[&RUN[..6], &["a1", "--key", "keys/DE.key"]].concat(), "its standby is a2");
    refused(&RUN[..7], "--key");
    refused(&["source", "set", "cmdb", "--agent", "a1", "--standby-url", "sqlite:x.db"], "standby's host");
    refused(&["agent", "rm", "a1", "--yes"], "still has sources");
    site.place.json(&["key", "create", "other", "--recovery", "DE"]);
    refused(&[&RUN[..8], &["other/DE.key"]].concat(), "does not decrypt");
    site.place.change("standby.db", "CREATE TABLE kept (a); INSERT INTO kept VALUES (1)");
    refused(&RUN, "--replace");
    refused(&["failover", "discard", "cmdb", "--yes", "--agent", "a1"], "has not left");
    assert_eq!(findings(&site), [""; 0]);
    site.daemons.ask(&["backup", "cmdb"]).done();
}

#[test]
fn a_killed_failover_is_stopped_or_resumed() {
    let site = with_standby();
    set_target(&site);
    let interrupt = || {
        // The plan waits until the agent is connected. The command then waits for the stopped agent after the fence.
        site.daemons.ask(&[&RUN[..], &["--plan"]].concat()).done();
        site.signal("a2", rustix::process::Signal::STOP);
        let mut running = site.daemons.command(&RUN).spawn().unwrap();
        wait::until("the fence", || {
            findings(&site).iter().any(|it| it == "move_unfinished source cmdb")
                || running.try_wait().unwrap().is_some()
        });
        assert!(running.try_wait().unwrap().is_none(), "{:?}", running.wait_with_output());
        kill(running);
        site.signal("a2", rustix::process::Signal::CONT);
    };
    interrupt();
    assert_ne!(site.daemons.ask(&["backup", "cmdb"]).code, Some(0));
    assert_eq!(site.daemons.json(&["failover", "stop", "--region", "here"])["sources"][0]["agent"], "a1");
    site.daemons.ask(&["backup", "cmdb", "--timeout", "2m"]).done();

    for file in ["standby.db", "standby.db-wal", "standby.db-shm"] {
        drop(std::fs::remove_file(site.place.path(file)));
    }
    interrupt();
    let moved = site.daemons.json(&RUN)["sources"][0].clone();
    assert!(moved["done"] == true && moved["rto_ms"].is_u64(), "{moved}");
    assert_eq!(site.snapshots("cmdb").pop().unwrap()["snapshot"], moved["next_snapshot"]);
    site.daemons.ask(&["verify", "--read-data", "--key", "keys/DE.key"]).done();
}

#[test]
fn slow_a_former_agent_that_returns_keeps_its_unsent_snapshots_to_itself() {
    let mut site = with_standby();
    set_target(&site);
    let (depots, known) = (["v1", "v2", "v-paris"], site.snapshots("cmdb").len());
    for depot in depots {
        site.kill(depot);
    }
    site.place.change("cmdb.db", "CREATE TABLE late (id INTEGER PRIMARY KEY); INSERT INTO late VALUES (1)");
    let before = cached(&site, "a1");
    site.daemons.ask(&["schedule", "run", "cmdb"]).done();
    site.daemons.wait_for("an unsent snapshot", |_| cached(&site, "a1") > before);
    site.kill("a1");
    for depot in depots {
        site.start(depot);
    }
    site.daemons.wait_for("a failover", |daemons| daemons.ask(&RUN).code == Some(0));

    site.start("a1");
    wait_for_finding(&site, "unsent_snapshots source cmdb");
    assert!(site.daemons.ask(&["status"]).out.contains("--from-agent"));
    site.place.json(&["restore", "cmdb@latest", "--from-agent", "a1", "--to", &site.place.url("late.db")]);
    site.place.change("late.db", "SELECT * FROM late WHERE 0");
    site.wait_for("cmdb", known + 1);
    assert!(!site.daemons.ask(&["ls", "cmdb@latest", "--key", "keys/DE.key"]).done().out.contains("late "));

    assert!(move_to(&site, "a1", &["--replace"]).ended_with(1).err.contains("--discard-unsent"));
    site.daemons.ask(&["failover", "discard", "cmdb", "--yes", "--agent", "a1"]).done();
    assert_eq!(findings(&site), ["standby_unavailable source cmdb"], "it runs on its own standby");
    move_to(&site, "a1", &["--replace"]).done();
    site.daemons.ask(&["verify", "--read-data", "--key", "keys/DE.key"]).done();

    // The same database is handed to another agent, and a depot alone still restores the whole history.
    move_to(&site, "a2", &["--no-restore", "--url", &site.place.url("cmdb.db")]).done();
    site.wait_for("cmdb", known + 4);
    let folder = site.depot_of("v1", "cmdb").display().to_string();
    let rescued =
        site.place.json(&["rescue", "--depot", &folder, "--key", "keys/DE.key", "--to", &site.place.url("r.db")]);
    assert_eq!(rescued["root_equal"], true);
}

#[test]
fn slow_a_standby_that_is_down_is_reported_until_it_returns() {
    let mut site = with_standby();
    site.daemons.wait_for("the standby", |_| findings(&site).is_empty());
    site.kill("a2");
    wait_for_finding(&site, "standby_unavailable source cmdb");
    site.start("a2");
    site.daemons.wait_for("its return", |_| findings(&site).is_empty());
}

#[test]
fn slow_an_agent_runs_a_scheduled_drill_of_its_region_s_loss() {
    let mut site = with_standby();
    set_target(&site);
    let add =
        ["drill", "add", "cmdb", "--kind", "region-loss", "--every", "4w", "--agent", "a2", "--key", "keys/DE.key"];
    site.daemons.wait_for("the standby", |_| findings(&site).is_empty());
    site.daemons.ask(&add).done();
    // As if it had been added long ago.
    let path = site.place.path("a2/drills/cmdb.region-loss.json");
    let mut scheduled: serde_json::Value = serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
    scheduled["added"] = serde_json::to_value(strongroom_core::time::WallTime(0)).unwrap();
    std::fs::write(&path, scheduled.to_string()).unwrap();
    let results = || site.daemons.json(&["drill", "ls"])["results"].as_array().unwrap().clone();
    site.daemons.wait_for("the scheduled drill", |_| !results().is_empty());
    assert!(results()[0]["passed"] == true && results()[0]["kind"] == "region-loss", "{:?}", results());

    site.kill("v1");
    site.kill("v2");
    let drilled = site.daemons.ask(&["drill", "run", "cmdb", "--kind", "region-loss", "--key", "keys/DE.key"]).done();
    assert!(drilled.out.contains("the standby a2 can take over") && drilled.out.contains("no quorum"), "{drilled:?}");
    assert!(drilled.out.contains("run the drill on the host of a2"), "{drilled:?}");
}
