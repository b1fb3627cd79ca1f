//! The runbooks for a lost region and for a cluster that was powered off, followed on real processes.

mod moves;
mod standby_access;
mod storage;
mod warm;

use std::path::Path;
use std::process::Command;

use crate::harness::{Place, Ran, files_below, sample};
use crate::hosts::{join, on, start};
use crate::up::{Running, voters, wait_for};

/// The shell blocks of a page, in order.
fn blocks(page: &str) -> std::vec::IntoIter<String> {
    let blocks = page.split("```sh\n").skip(1).map(|block| block.split("```").next().unwrap().trim().to_owned());
    blocks.collect::<Vec<_>>().into_iter()
}

/// Berlin, which has the source, with members in Paris and Ohio, and a third compliant depot in Lyon.
fn cluster() -> (Place, Running, Vec<Running>) {
    let place = Place::empty();
    sample(&place);
    place.run(&["init", "--site", "berlin", "--region", "eu-central", "--jurisdiction", "DE"]).done();
    let others =
        [("paris", "FR", "coordinator,depot,agent"), ("ohio", "US", "coordinator,depot"), ("lyon", "FR", "depot")];
    for (site, country, _) in others {
        place.run(&["site", "add", site, "--region", site, "--jurisdiction", country]).done();
    }
    let berlin = Running::up(&place);
    let hosts = others.map(|(site, _, roles)| {
        join(&place, site, roles);
        start(&place, site)
    });
    wait_for(&place, "three voters", || voters(&place) == 3);
    place.run(&["source", "add", "cmdb", &place.url("cmdb.db")]).done();
    place.run(&["source", "set", "cmdb", "--jurisdictions", "DE,FR"]).done();
    (place, berlin, hosts.into())
}

/// Runs a block on the host that its first line names, with this machine's paths and addresses.
fn follow(place: &Place, block: &str) -> Ran {
    let host = if block.starts_with("# in Berlin") { "room" } else { "paris" };
    let members = std::fs::read_to_string(place.path("paris/coordinator/config.toml")).unwrap();
    let endpoint = members.lines().find_map(|line| line.strip_prefix("advertise = ")).unwrap();
    let script = block
        .replace("paris.acme.example:7411", endpoint)
        .replace("/srv/standby/cmdb.db", place.path("standby.db").to_str().unwrap())
        .replace("/var/lib/strongroom", "room");
    let programs = Path::new(env!("CARGO_BIN_EXE_strongroom")).parent().unwrap().display();
    let mut shell = Command::new("bash");
    shell.args(["-eo", "pipefail", "-c", &script]).current_dir(place.path("")).env_clear();
    shell.env("PATH", format!("{programs}:{}", std::env::var("PATH").unwrap())).env("HOME", place.path(""));
    shell.env("STRONGROOM_ROOM", place.path(host)).stdin(std::process::Stdio::null()).output().unwrap().into()
}

fn notes(place: &Place, file: &str) -> String {
    let database = rusqlite::Connection::open(place.path(file)).unwrap();
    database.query_row("SELECT group_concat(text) FROM note", [], |row| row.get(0)).unwrap()
}

/// Follows the runbook up to the end of the failover. Returns the hosts that are left, and the remaining blocks.
fn fail_over() -> (Place, Vec<Running>, std::vec::IntoIter<String>) {
    let (place, berlin, hosts) = cluster();
    let mut steps = blocks(include_str!("../../../docs/runbooks/region-loss.md"));
    let mut next = || steps.next().unwrap();
    follow(&place, &next()).done();
    std::fs::copy(place.room().join("keys/room.key"), place.path("room.key")).unwrap();
    follow(&place, &next()).done();
    place.change(
        "cmdb.db",
        "CREATE TABLE note (id INTEGER PRIMARY KEY, text TEXT); INSERT INTO note VALUES (1, 'saved')",
    );
    place.change(
        "cmdb.db",
        "CREATE TABLE guest (id INTEGER PRIMARY KEY, name TEXT); INSERT INTO guest VALUES (1, 'Zenobia')",
    );
    place.run(&["backup", "cmdb", "--timeout", "2m"]).done();
    place.run(&["key", "rotate", "--new-epoch", "--timeout", "2m"]).done();
    place.run(&["erasure", "add", "cmdb", "guest:1", "--column", "name", "--reason", "asked"]).done();
    assert!(follow(&place, &next()).done().out.contains("Fail over cmdb from berlin to paris"));
    assert!(!place.path("standby.db").exists());

    let scenario = place.run(&["simulate", "export"]).done().out;
    let fault = "[[faults]]\nregion = \"eu-central\"\nis = \"gone\"\nat = \"02:00\"";
    std::fs::write(place.path("scenario.toml"), format!("{scenario}\n{fault}")).unwrap();
    assert_eq!(place.json(&["simulate", "scenario.toml"])["sources"][0]["agent_after"], "paris");

    place.change("cmdb.db", "INSERT INTO note VALUES (2, 'lost')");
    drop(berlin);
    let status = next();
    wait_for(&place, "a region that is down", || follow(&place, &status).out.contains("region eu-central: it is down"));
    assert!(follow(&place, &next()).done().out.contains("berlin → paris"));
    let run = next();
    assert!(follow(&place, &run).done().out.contains("has moved to agent paris. RPO"));
    assert_eq!(notes(&place, "standby.db"), "saved");
    assert!(!crate::harness::stands_in("Zenobia", &std::fs::read(place.path("standby.db")).unwrap()));
    assert!(follow(&place, &next()).done().out.contains("No problems found"));
    let export = next();
    wait_for(&place, "a signed audit event", || follow(&place, &export).out.contains("rto_ms="));
    assert!(follow(&place, &run).done().out.contains("No source is left"));
    wait_for(&place, "a protected snapshot in France", || {
        let listed = on(&place, "paris", &["snapshots", "cmdb", "--json"]).done().documents().remove(0);
        listed.as_array().unwrap().last().unwrap()["protected"] == true
    });
    (place, hosts, steps)
}

#[test]
fn the_region_loss_runbook_works_as_written_there_and_back() {
    let (place, _hosts, mut steps) = fail_over();
    place.change("standby.db", "INSERT INTO note VALUES (3, 'written in Paris')");
    let _berlin = start(&place, "room");
    wait_for(&place, "Berlin's return", || {
        let status = place.run(&["status", "--json"]).documents();
        let findings = status.first().and_then(|it| it["findings"].as_array());
        findings.is_some_and(|it| it.len() == 1 && it[0]["kind"] == "standby_unavailable")
    });
    // Berlin has nothing unsent, so its agent deletes its cache, and the step for unsent snapshots finds none.
    let step = steps.next().unwrap();
    wait_for(&place, "the deletion of the cache", || follow(&place, &step).err.contains("no cached snapshot"));
    assert!(follow(&place, &steps.next().unwrap()).done().out.contains("has moved to agent berlin"));
    assert_eq!(notes(&place, "cmdb.db"), "saved,written in Paris");
    wait_for(&place, "a healthy cluster", || place.run(&["status"]).code == Some(0));

    place.run(&["verify", "--read-data"]).done();
    let listed = place.json(&["snapshots", "cmdb"]);
    let sequences: Vec<u64> = listed.as_array().unwrap().iter().map(|it| it["sequence"].as_u64().unwrap()).collect();
    assert!(sequences.iter().copied().eq(1..=sequences.len() as u64), "{listed}");
    for (at, file) in [(0, "first.db"), (sequences.len() - 2, "paris.db")] {
        place.run(&["restore", listed[at]["snapshot"].as_str().unwrap(), "--to", &place.url(file)]).done();
    }
    assert!(files_below(&place.path("ohio")).iter().all(|file| file.extension().is_none_or(|it| it != "pack")));
    assert_eq!(steps.count(), 1);
}

#[test]
fn slow_the_region_loss_runbook_removes_a_region_that_does_not_return() {
    let (place, _hosts, steps) = fail_over();
    follow(&place, &steps.last().unwrap()).done();
    let status = || on(&place, "paris", &["status"]).out;
    wait_for(&place, "a cluster without Berlin", || !status().contains("berlin") && !status().contains("eu-central"));
    wait_for(&place, "two copies of every snapshot", || {
        let listed = on(&place, "paris", &["snapshots", "cmdb", "--json"]).done().documents().remove(0);
        listed.as_array().unwrap().iter().all(|it| it["protected"] == true)
    });
}

#[test]
fn slow_a_cluster_that_was_powered_off_for_two_years_comes_back_by_its_runbook() {
    let (place, berlin, hosts) = cluster();
    place.run(&["source", "set", "cmdb", "--copies", "3"]).done();
    place.run(&["backup", "cmdb", "--timeout", "2m"]).done();
    drop((berlin, hosts));
    place.set_clocks_ahead(730);
    let [_status, extend, reset] =
        blocks(include_str!("../../../docs/runbooks/powered-off.md")).collect::<Vec<_>>().try_into().unwrap();
    let start_after = |script: &str| {
        for member in ["room/up/coordinator", "paris/coordinator", "ohio/coordinator"] {
            assert!(
                Command::new("bash").args(["-ec", script]).current_dir(place.path(member)).status().unwrap().success()
            );
        }
        let hosts = ["room", "paris", "ohio", "lyon"].map(|host| start(&place, host));
        wait_for(&place, "a healthy cluster", || {
            place.run(&["forget", "--resume", "--yes"]);
            let ran = place.run(&["status", "--json"]);
            std::fs::write(place.path("status.log"), format!("{}{}", ran.out, ran.err)).unwrap();
            let is_up = |status: &serde_json::Value, kind: &str| {
                status[kind].as_array().unwrap().iter().all(|it| it["liveness"] == "up")
            };
            ran.code == Some(0) && ["depots", "agents"].iter().all(|kind| is_up(&ran.documents()[0], kind))
        });
        hosts
    };
    drop(start_after(&extend));
    let _hosts = start_after(&reset);
    place.day(1);
    assert_eq!(place.json(&["backup", "cmdb", "--timeout", "2m"])["protected"], true);
    place.run(&["restore", &place.snapshots()[0], "--to", &place.url("before.db")]).done();
}
