//! `protected` and `status` are true: a copy counts only if it is complete, and where the policy allows it.

use super::installed;

#[test]
fn a_depot_that_has_every_pack_but_not_the_manifest_does_not_count() {
    let mut site = installed();
    site.wait_for("cmdb", 1);
    let known = site.snapshots("cmdb").len();
    site.kill("v2");
    // The source has not changed, so the snapshot needs no pack that the depot lacks.
    site.run_until_committed("cmdb", known + 1);
    let newest = || site.snapshots("cmdb").pop().unwrap();
    site.daemons.wait_for("the copy in the running depot", |_| newest()["places"] == serde_json::json!(["v1"]));
    assert_eq!(newest()["protected"], false);

    site.start("v2");
    site.wait_for("cmdb", known + 1);
}

#[test]
fn status_names_a_dead_depot_until_it_returns() {
    let mut site = installed();
    let silent = |daemons: &crate::daemons::Daemons| {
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
