//! Storage fails over without a command, and never outside the policy.

use serde_json::{Value, json};

use super::installed;
use super::site::Site;
use crate::harness::files_below;

/// The kinds and subjects of what `status` reports.
pub(super) fn findings(site: &Site) -> Vec<String> {
    let status = site.daemons.ask(&["status", "--json"]).documents().remove(0);
    let text = |it: &Value| format!("{} {}", it["kind"].as_str().unwrap(), it["about"].as_str().unwrap());
    status["findings"].as_array().unwrap().iter().map(text).collect()
}

pub(super) fn wait_for_finding(site: &Site, finding: &str) {
    site.daemons.wait_for(finding, |_| findings(site).iter().any(|it| it == finding));
}

fn wait_until_down(site: &Site, depot: &str) {
    site.daemons.wait_for("a depot that is down", |daemons| {
        let status = daemons.ask(&["status", "--json"]).documents().remove(0);
        status["depots"].as_array().unwrap().iter().any(|it| it["name"] == depot && it["liveness"] == "down")
    });
}

fn packs_in(site: &Site, depot: &str) -> usize {
    files_below(&site.place.path(depot)).iter().filter(|file| file.extension().is_some_and(|it| it == "pack")).count()
}

fn back_up(site: &Site) -> Value {
    site.daemons.json(&["backup", "cmdb", "--timeout", "2m"])
}

/// The reachable depots of each snapshot, sorted and joined by commas.
fn places(site: &Site) -> Vec<String> {
    let names = |it: &Value| {
        let mut names: Vec<&str> = it["places"].as_array().unwrap().iter().map(|name| name.as_str().unwrap()).collect();
        names.sort_unstable();
        names.join(",")
    };
    site.snapshots("cmdb").iter().map(names).collect()
}

#[track_caller]
fn wait_for_places(site: &Site, depots: &str) {
    site.daemons.wait_for("the copies", |_| places(site).iter().all(|it| it == depots));
}

#[test]
fn the_next_backup_after_a_kill_is_protected_in_a_substitute() {
    let mut site = installed();
    site.wait_for("cmdb", 1);
    site.enrol_depot("v3");
    site.kill("v2");
    site.place.day(1);
    assert_eq!(back_up(&site)["protected"], true);
    wait_for_places(&site, "v1,v3");
    assert_eq!(site.snapshots("cmdb")[0]["unreachable_places"], json!(["v2"]));

    site.start("v2");
    site.daemons.wait_for("a verified depot", |_| places(&site)[0] == "v1,v2,v3");
    assert!(site.log("v2").contains("data is verified"));
    site.place.day(2);
    back_up(&site);
    assert_eq!(places(&site).pop().unwrap(), "v1,v3", "the source does not move back");
}

#[test]
fn a_source_whose_only_depot_dies_continues_with_a_full_snapshot() {
    let mut site = installed();
    site.wait_for("cmdb", 1);
    site.daemons.ask(&["depot", "drain", "v2"]).done();
    site.daemons.ask(&["source", "set", "cmdb", "--copies", "1"]).done();
    site.enrol_depot("v3");
    site.place.day(1);
    back_up(&site);
    site.kill("v1");
    site.kill("v2");
    site.place.day(2);
    let taken = back_up(&site);
    assert!(taken["protected"] == true && taken["added"] == taken["records"], "{taken}");
    let restore = ["restore", "cmdb@latest", "--to", &site.place.url("copy.db"), "--key", "keys/DE.key"];
    assert_eq!(site.daemons.json(&restore)["root_equal"], true);

    site.start("v1");
    site.daemons.wait_for("every snapshot", |_| site.snapshots("cmdb").iter().all(|it| it["protected"] == true));
}

#[test]
fn copies_wait_for_a_compliant_depot_and_for_the_repair_delay() {
    let mut site = installed();
    site.wait_for("cmdb", 1);
    site.daemons.ask(&["site", "add", "ohio", "--region", "ohio", "--jurisdiction", "US"]).done();
    site.enrol_depot_at("v-ohio", "ohio");
    site.kill("v2");
    wait_for_finding(&site, "no_compliant_depot source cmdb");
    assert_eq!(site.snapshots("cmdb")[0]["protected"], false);

    site.enrol_depot("v3");
    site.daemons.wait_for("a third depot", |_| !findings(&site).contains(&"no_compliant_depot source cmdb".to_owned()));
    assert_eq!(packs_in(&site, "v3"), 0);
    site.daemons.ask(&["failover", "set", "--repair-delay", "1s", "--repair-rate", "200kB"]).done();
    site.hit("v3");
    wait_for_places(&site, "v1,v3");
    assert_eq!(packs_in(&site, "v-ohio"), 0);

    site.daemons.ask(&["depot", "rm", "v1", "--yes"]).ended_with(20);
    site.daemons.ask(&["depot", "rm", "v2", "--yes"]).done();
    assert_eq!(findings(&site), [""; 0]);
}

#[test]
fn with_automatic_failover_off_nothing_moves_and_an_emptied_depot_is_refilled() {
    let mut site = installed();
    site.wait_for("cmdb", 1);
    site.daemons.ask(&["failover", "set", "--automatic", "off", "--repair-delay", "0"]).done();
    site.enrol_depot("v3");
    site.kill("v2");
    std::fs::remove_dir_all(site.depot_of("v2", "cmdb")).unwrap();
    wait_until_down(&site, "v2");
    site.place.day(1);
    site.run_until_committed("cmdb", site.snapshots("cmdb").len() + 1);
    wait_for_places(&site, "v1");
    assert_eq!(packs_in(&site, "v3"), 0);

    site.daemons.ask(&["depot", "drain", "v3"]).done();
    site.start("v2");
    wait_for_places(&site, "v1,v2");
    assert!(site.log("v2").contains("is missing or corrupt"));
    assert_eq!(packs_in(&site, "v2"), packs_in(&site, "v1"));
}

#[test]
fn a_full_depot_takes_no_more_and_another_takes_its_place() {
    let mut site = installed();
    site.wait_for("cmdb", 1);
    site.configure("v2", &["capacity_bytes = 1000"]);
    wait_for_finding(&site, "depot_full depot v2");
    let before = packs_in(&site, "v2");
    site.place.day(1);
    site.run_until_committed("cmdb", site.snapshots("cmdb").len() + 1);
    wait_for_finding(&site, "no_compliant_depot source cmdb");

    site.enrol_depot("v3");
    site.daemons.wait_for("a substitute", |_| places(&site).pop().unwrap() == "v1,v3");
    assert_eq!(packs_in(&site, "v2"), before);
}

#[test]
fn a_snapshot_larger_than_the_spool_reaches_a_substitute() {
    let mut site = installed();
    site.wait_for("cmdb", 1);
    site.enrol_depot("v3");
    // A backup writes to two packs of 64 MiB at once.
    site.configure("a1", &["spool_bytes_max = 140000000"]);
    let fill = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 1600) SELECT i, randomblob(100000) FROM n";
    site.place.change("cmdb.db", &format!("CREATE TABLE big (id INTEGER PRIMARY KEY, b); INSERT INTO big {fill}"));
    site.kill("v2");
    let taken = back_up(&site);
    assert!(taken["protected"] == true && taken["bytes_stored"].as_u64() > Some(160_000_000), "{taken}");
    wait_for_places(&site, "v1,v3");
}
