//! Erasures and masking in a cluster, also when it loses its coordinator.

use std::sync::Arc;

use crate::cluster::site::Site;
use crate::harness::{Place, Ran, stands_in};
use crate::support::daemons::Daemons;

const KEY: &str = "--key keys/DE.key";
const NAMES: [&str; 3] = ["Zenobia", "Orrinder", "Quillon"];

fn ask(site: &Site, line: &str) -> Ran {
    site.daemons.ask(&line.split(' ').collect::<Vec<_>>())
}

fn run(site: &Site, line: &str) -> Ran {
    site.place.run(&line.split(' ').collect::<Vec<_>>())
}

fn cluster() -> Site {
    let place = Arc::new(Place::empty());
    let script = "CREATE TABLE guest (id INTEGER PRIMARY KEY, name TEXT);
        INSERT INTO guest (name) VALUES ('Zenobia'), ('Orrinder'), ('Quillon')";
    place.change("hr.db", script);
    let mut site = Site::new(Arc::clone(&place), Daemons::found(place, "m0"));
    site.enrol_depot("v1");
    site.enrol_agent("a1");
    site.protect("hr", &site.place.url("hr.db"), "a1", 1);
    site.wait_for("hr", 1);
    site
}

fn erase(site: &Site, id: u8) {
    ask(site, &format!("erasure add hr guest:{id} --column name --reason asked --timeout 2m {KEY}")).done();
}

/// Which of the guests an export names.
fn exported(site: &Site) -> [bool; 3] {
    let records = ask(site, &format!("export hr@latest --format jsonl {KEY}")).done().out;
    NAMES.map(|name| records.contains(name))
}

fn query(site: &Site, file: &str, sql: &str) -> String {
    rusqlite::Connection::open(site.place.path(file)).unwrap().query_row(sql, [], |row| row.get(0)).unwrap()
}

#[test]
fn slow_erasures_and_withdrawals_return_to_a_recovered_and_to_a_new_cluster() {
    let mut site = cluster();
    let backup = site.place.path("cluster.state").display().to_string();
    erase(&site, 1);
    ask(&site, &format!("coordinator backup --out {backup}")).done();
    erase(&site, 2);
    ask(&site, &format!("erasure rm hr guest:1 --yes --timeout 2m {KEY}")).done();
    let listed = |site: &Site| {
        let all = site.daemons.json(&["erasure", "ls"]);
        let fields = |it: &serde_json::Value| ["erasure", "added", "pending_depots"].map(|name| it[name].clone());
        all.as_array().unwrap().iter().map(fields).collect::<Vec<_>>()
    };
    let before = listed(&site);

    site.daemons.kill("m0");
    std::fs::remove_dir_all(site.daemons.folder("m0")).unwrap();
    site.recover("m0", "m1", &backup);
    site.daemons.wait_for("the lost changes", |_| listed(&site) == before);
    assert_eq!(exported(&site), [true, false, true]);

    site.daemons.kill("m1");
    for lost in ["m1", "ann", "root"] {
        std::fs::remove_dir_all(site.place.path(lost)).unwrap();
    }
    site.begin_anew("m2");
    site.protect("hr", &site.place.url("hr.db"), "a1", 1);
    site.wait_for("hr", 1);
    assert_eq!(exported(&site), [true, false, true]);
    site.daemons.wait_for("the depot's confirmation", |_| listed(&site) == before);
}

#[test]
fn slow_with_guards_an_undo_needs_the_coordinator_on_another_host_than_the_agent_s() {
    let mut site = cluster();
    let cluster = format!("--endpoint {} --identity ann --timeout 2s", site.daemons.running().join(","));
    site.place.change("hr.db", "DELETE FROM guest WHERE id = 3");
    let line = format!("restore hr@latest --record guest:3 --to sqlite:hr.db --yes --json {KEY}");
    let report = ask(&site, &line).done().documents().pop().unwrap();
    site.daemons.kill("m0");
    let undo = format!("restore --undo {} --to sqlite:hr.db --yes {cluster}", report["restore"].as_str().unwrap());
    assert!(run(&site, &undo).ended_with(27).err.contains("nothing was undone"));
}

#[test]
fn slow_without_a_coordinator_an_undo_works_unless_the_source_has_erasures() {
    let mut site = cluster();
    ask(&site, "policy guards off").done();
    let cluster = format!("--endpoint {} --identity ann --timeout 2s", site.daemons.running().join(","));
    site.place
        .change("hr.db", "UPDATE guest SET name = 'Orrinder Vexley' WHERE id = 2; DELETE FROM guest WHERE id = 3");
    site.run_until_protected("hr");
    let first = site.snapshots("hr")[0]["snapshot"].as_str().unwrap().to_owned();
    let [of_erased, of_other] = [2, 3].map(|id| {
        let line = format!("restore {first} --record guest:{id} --to sqlite:hr.db --yes --json {KEY}");
        let report = ask(&site, &line).done().documents().pop().unwrap();
        let id = report["restore"].as_str().unwrap();
        format!("restore --undo {id} --to sqlite:hr.db --on-conflict overwrite --yes")
    });
    let names = |site: &Site| query(site, "hr.db", "SELECT group_concat(name) FROM guest");
    let restart = |site: &mut Site| {
        site.daemons.start("m0");
        site.daemons.wait_for("a read", |_| ask(site, &format!("find hr@latest guest:1 {KEY}")).code == Some(0));
    };
    site.daemons.kill("m0");
    run(&site, &format!("{of_other} {cluster}")).done();
    restart(&mut site);
    erase(&site, 2);

    site.daemons.kill("m0");
    assert!(run(&site, &format!("{of_erased} {cluster}")).ended_with(27).err.contains("nothing was undone"));
    assert_eq!(names(&site), "Zenobia,Orrinder");
    restart(&mut site);
    ask(&site, &format!("{of_erased} {KEY}")).done();
    assert_eq!(names(&site), "Zenobia,Orrinder");
}

#[test]
fn slow_a_restore_is_masked_and_the_cache_needs_a_key_for_an_erasure_of_a_new_epoch() {
    let site = cluster();
    let profile = "name = 'hr'\nproduct = 'HR'\n[classes.guest]\npersonal = ['name']";
    std::fs::write(site.place.path("hr.toml"), profile).unwrap();
    ask(&site, &format!("restore hr@latest --to sqlite:masked.db --mask --mask-profile hr.toml {KEY}")).done();
    let file = std::fs::read(site.place.path("masked.db")).unwrap();
    assert_eq!(NAMES.map(|name| stands_in(name, &file)), [false; 3]);
    assert_eq!(query(&site, "masked.db", "SELECT count(DISTINCT name) || '' FROM guest"), "3");

    ask(&site, &format!("key rotate --new-epoch --keyring keys/domain.keyring --timeout 2m {KEY}")).done();
    erase(&site, 1);
    let cached = "find hr@latest guest:1 guest:2 --from-agent a1";
    assert!(run(&site, cached).ended_with(12).err.contains("--key"));
    let found = run(&site, &format!("{cached} {KEY}")).done().out;
    assert!(!found.contains("Zenobia") && found.contains("Orrinder"), "{found}");
    assert_eq!(exported(&site), [false, true, true]);
}
