//! `protected` and `status` are true: a copy counts only if it is complete, and where the policy allows it.

use serde_json::json;

use crate::cluster::installed;
use crate::cluster::site::Site;
use crate::mysql::assert_prints;

#[test]
fn a_depot_that_has_every_pack_but_not_the_manifest_does_not_count() {
    let mut site = installed();
    site.wait_for("cmdb", 1);
    let known = site.snapshots("cmdb").len();
    site.kill("v2");
    // The source has not changed, so the snapshot needs no pack that the depot lacks.
    site.run_until_committed("cmdb", known + 1);
    let newest = || site.snapshots("cmdb").pop().unwrap();
    site.daemons.wait_for("the copy in the running depot", |_| newest()["places"] == json!(["v1"]));
    assert_eq!(newest()["protected"], false);

    site.start("v2");
    site.wait_for("cmdb", known + 1);
}

#[test]
fn slow_status_names_a_dead_depot_until_it_returns() {
    let mut site = installed();
    let silent = |daemons: &crate::support::daemons::Daemons| {
        let status = daemons.ask(&["status", "--json"]).documents().remove(0);
        let findings = status["findings"].as_array().unwrap().iter().filter(|it| it["kind"] == "depot_down");
        let up = status["depots"].as_array().unwrap().iter().filter(|it| it["liveness"] == "up").count();
        (up, findings.map(|it| it["about"].as_str().unwrap().to_owned()).collect::<Vec<_>>())
    };
    site.daemons.wait_for("two depots that are up", |it| silent(it) == (2, vec![]));
    site.kill("v2");
    site.daemons.wait_for("a suspect depot", |it| silent(it) == (1, vec!["depot v2".to_owned()]));
    assert!(site.daemons.ask(&["status"]).ended_with(1).out.contains("1 not responding"));
    site.start("v2");
    site.daemons.wait_for("its return", |it| silent(it) == (2, vec![]));
}

#[test]
fn giving_up_a_depot_names_the_snapshots_that_only_it_has() {
    let mut site = installed();
    site.wait_for("cmdb", 1);
    let last_copies = |daemons: &crate::support::daemons::Daemons, verb: &str| {
        daemons.json(&["depot", verb, "v1", "--plan"])["last_copies"].clone()
    };
    assert_eq!(last_copies(&site.daemons, "mark-lost"), json!([]));

    site.daemons.ask(&["schedule", "pause", "cmdb"]).done();
    site.kill("v2");
    site.daemons.ask(&["depot", "mark-lost", "v2", "--yes"]).done();
    let expected = json!([{ "source": "cmdb", "snapshots": site.snapshots("cmdb").len() }]);
    assert_eq!(last_copies(&site.daemons, "mark-lost"), expected);
    let marked = site.daemons.ask(&["depot", "mark-lost", "v1", "--yes"]).done();
    assert_prints(&marked, &["no other depot has an intact copy of", "of cmdb", "strongroom depot drain v1"]);
    assert_eq!(last_copies(&site.daemons, "rm"), expected);

    // The advice works: the depot returns, and a new one copies its snapshots.
    assert_prints(&site.daemons.ask(&["depot", "rm", "v1", "--plan"]).done(), &["strongroom depot activate v1"]);
    site.daemons.ask(&["depot", "activate", "v1"]).done();
    assert_eq!(last_copies(&site.daemons, "mark-lost"), expected);
    site.daemons.wait_for("its copies", |_| site.snapshots("cmdb").iter().all(|it| it["places"] == json!(["v1"])));
    site.daemons.ask(&["depot", "drain", "v1"]).done();
    site.enrol_depot("v3");
    site.daemons.wait_for("copies in the new depot", |daemons| {
        site.snapshots("cmdb").iter().all(|it| it["places"].as_array().unwrap().contains(&json!("v3")))
            && last_copies(daemons, "mark-lost") == json!([])
    });
}

#[test]
fn history_that_went_with_a_depot_is_reported_until_it_is_forgotten() {
    let mut site = installed();
    site.wait_for("cmdb", 1);
    let lost = site.snapshots("cmdb").len();
    site.daemons.ask(&["schedule", "set", "cmdb", "--copies", "1"]).done();
    for depot in ["v1", "v2"] {
        site.kill(depot);
        site.daemons.ask(&["depot", "mark-lost", depot, "--yes"]).done();
        site.daemons.ask(&["depot", "rm", depot, "--yes"]).done();
    }
    site.enrol_depot("v3");
    site.place.day(1);
    site.run_until_committed("cmdb", lost + 1);
    site.daemons.wait_for("a protected snapshot", |_| site.snapshots("cmdb").pop().unwrap()["protected"] == true);

    assert_prints(&site.daemons.ask(&["snapshots", "cmdb"]).done(), &["no copy"]);
    let oldest = site.snapshots("cmdb")[0]["snapshot"].as_str().unwrap().to_owned();
    let read = site.daemons.ask(&["ls", &oldest, "--key", "keys/DE.key"]).ended_with(1);
    assert!(read.err.contains("in a depot that is lost or removed"), "{}", read.err);
    assert_prints(&site.daemons.ask(&["status"]).ended_with(1), &["can't be restored", "forget cmdb --damaged"]);
    site.daemons.ask(&["forget", "cmdb", "--damaged", "--yes"]).done();
    // A further run may have been ordered, and its snapshot may still be on its way.
    site.daemons.wait_for("only snapshots in the new depot", |_| {
        site.snapshots("cmdb").iter().all(|it| it["places"] == json!(["v3"]))
    });
    let status = site.daemons.ask(&["status", "--json"]).documents().remove(0);
    assert!(!status["findings"].to_string().contains("snapshots_lost"), "{status}");
}

#[test]
fn a_few_snapshots_without_a_copy_are_noticed_among_many() {
    let mut site = installed();
    site.wait_for("cmdb", 1);
    site.daemons.ask(&["schedule", "pause", "cmdb"]).done();
    let back_up = |site: &Site, until: usize| {
        while site.snapshots("cmdb").len() < until {
            site.daemons.ask(&["backup", "cmdb", "--timeout", "2m"]).done();
        }
    };
    let give_up = |site: &mut Site, depot: &str| {
        site.kill(depot);
        site.daemons.ask(&["depot", "mark-lost", depot, "--yes"]).done();
    };
    back_up(&site, 4);
    site.daemons.ask(&["schedule", "set", "cmdb", "--copies", "1"]).done();
    give_up(&mut site, "v2");
    site.place.day(1);
    back_up(&site, 6);
    give_up(&mut site, "v1");
    site.start("v2");
    site.daemons.ask(&["depot", "activate", "v2", "--yes"]).done();
    back_up(&site, 17);
    let lost = site.daemons.ask(&["snapshots", "cmdb"]).done().out.matches("no copy").count();
    assert!(lost > 1);
    assert_prints(&site.daemons.ask(&["status"]).ended_with(1), &[&format!("{lost} snapshots can't be restored")]);
}
