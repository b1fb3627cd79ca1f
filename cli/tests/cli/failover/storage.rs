//! Storage fails over without a command, and never outside the policy.

use serde_json::{Value, json};

use crate::cluster::installed;
use crate::cluster::site::Site;
use crate::harness::{files_below, metrics};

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
fn slow_the_next_backup_after_a_kill_is_protected_in_a_substitute() {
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
fn slow_a_source_whose_only_depot_dies_continues_with_a_full_snapshot() {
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
fn slow_copies_wait_for_a_compliant_depot_and_for_the_repair_delay() {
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
fn slow_with_automatic_failover_off_nothing_moves_and_an_emptied_depot_is_refilled() {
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
fn slow_a_full_depot_takes_no_more_and_another_takes_its_place() {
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
fn slow_a_snapshot_larger_than_the_spool_reaches_a_substitute() {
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

#[test]
fn slow_metrics_show_the_loss_and_repair_takes_the_highest_priority_first_at_its_rate() {
    let mut site = installed();
    let (config, health) = (site.daemons.folder("m0").join("config.toml"), site.place.address_of("health"));
    std::fs::write(&config, format!("health = '{health}'\n{}", std::fs::read_to_string(&config).unwrap())).unwrap();
    site.daemons.ask(&["failover", "set", "--repair-delay", "0", "--repair-rate", "200kB"]).done();
    let priorities = [("second", "70"), ("first", "90"), ("third", "60")];
    for (name, priority) in priorities {
        let file = format!("{name}.db");
        site.place
            .change(&file, "CREATE TABLE t (id INTEGER PRIMARY KEY, b); INSERT INTO t VALUES (1, randomblob(400000))");
        site.protect(name, &site.place.url(&file), "a1", 2);
        site.daemons.ask(&["source", "set", name, "--priority", priority]).done();
        site.wait_for(name, 1);
    }
    site.hit("m0");
    let shows = |text: &str| metrics(&health).is_ok_and(|page| page.contains(text));
    site.daemons.wait_for("a depot that is up", |_| shows("name=\"v2\",region=\"here\",state=\"up\"} 1"));
    site.kill("v2");
    site.daemons.wait_for("a depot that is down", |_| shows("name=\"v2\",region=\"here\",state=\"down\"} 1"));
    let page = metrics(&health).unwrap();
    let reachable = page.lines().filter(|line| line.starts_with("strongroom_copies_reachable{"));
    assert_eq!(reachable.map(|line| line.rsplit(' ').next().unwrap()).collect::<Vec<_>>(), ["1"; 4]);

    site.enrol_depot("v3");
    let copied_at = |name: &str| {
        site.wait_for(name, 1);
        let id = site.depot_of("v3", name).file_name().unwrap().to_str().unwrap().to_owned();
        let line =
            || site.log("v3").lines().find(|it| it.contains("replicated") && it.contains(&id)).map(str::to_owned);
        site.daemons.wait_for("a log line", |_| line().is_some());
        let line: Value = serde_json::from_str(&line().unwrap()).unwrap();
        line["timestamp"].as_str().unwrap().parse::<jiff::Timestamp>().unwrap().as_millisecond()
    };
    let [first, second, third] = ["first", "second", "third"].map(copied_at);
    assert!(second - first > 1_900 && third - second > 1_900, "{first} {second} {third}");
}

#[test]
fn slow_a_bundle_from_a_cluster_refills_a_depot_after_every_copy_was_lost() {
    let mut site = installed();
    site.wait_for("cmdb", 1);
    site.daemons.ask(&["bundle", "create", "-o", "tape"]).ended_with(21);
    site.daemons.ask(&["bundle", "create", "-o", "tape", "--destination", "US"]).ended_with(21);
    site.daemons.ask(&["bundle", "create", "-o", "tape", "--destination", "here"]).done();
    for depot in ["v1", "v2"] {
        site.kill(depot);
        std::fs::remove_dir_all(site.depot_of(depot, "cmdb")).unwrap();
    }
    site.place.run(&["bundle", "import", "tape", "--depot", "v1"]).done();
    site.start("v1");
    site.start("v2");
    site.daemons.wait_for("a refilled depot", |_| packs_in(&site, "v2") == packs_in(&site, "v1"));
    wait_for_places(&site, "v1,v2");
    let restore = ["restore", "cmdb@latest", "--to", &site.place.url("copy.db"), "--key", "keys/DE.key"];
    assert_eq!(site.daemons.json(&restore)["root_equal"], true);

    site.place.run(&["bundle", "import", "tape", "--key", "keys/DE.key"]).done();
    assert_eq!(site.place.json(&["restore", "cmdb@latest", "--to", &site.place.url("room.db")])["root_equal"], true);
}
