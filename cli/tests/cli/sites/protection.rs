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
fn status_reports_copies_that_a_narrowed_policy_forbids() {
    let mut site = installed();
    site.daemons.ask(&["site", "add", "ohio", "--region", "ohio", "--jurisdiction", "US"]).done();
    site.enrol_depot_at("v-ohio", "ohio");
    let set_policy = |jurisdictions: &str, copies: &str| {
        site.daemons.ask(&["schedule", "set", "cmdb", "--jurisdictions", jurisdictions, "--copies", copies]).done();
    };
    set_policy("DE,US", "3");
    site.daemons.wait_for("a copy in Ohio", |_| {
        site.snapshots("cmdb").iter().any(|snapshot| snapshot["places"].to_string().contains("v-ohio"))
    });
    let is_reported = || site.daemons.ask(&["status"]).out.contains("depot v-ohio holds copies");
    assert!(!is_reported());

    set_policy("DE", "2");
    assert!(is_reported());
}
