//! Residency with real processes: narrowing, a coordinator that orders a forbidden placement, and readers elsewhere.

use serde_json::Value;
use strongroom_platform::clock::{Clock as _, SystemClock};

use crate::cluster::installed;
use crate::cluster::site::Site;
use crate::harness::{Ran, files_below};

/// Two depots in Germany with a protected snapshot, and an empty one in Ohio.
fn with_ohio() -> Site {
    let mut site = installed();
    ask(&site, "site add ohio --region ohio --jurisdiction US").done();
    site.enrol_depot_at("v-ohio", "ohio");
    site.wait_for("cmdb", 1);
    site
}

fn ask(site: &Site, line: &str) -> Ran {
    site.daemons.ask(&line.split(' ').collect::<Vec<_>>())
}

/// An export ends at the newest checkpoint, which the leader signs up to ten seconds after an event.
fn wait_for_audit_event(site: &Site, text: &str) {
    site.daemons.wait_for(text, |_| ask(site, "audit export").done().out.contains(text));
}

fn packs(site: &Site, depot: &str) -> usize {
    files_below(&site.place.path(depot)).iter().filter(|path| path.to_string_lossy().contains("/packs/")).count()
}

fn copy_in_ohio(site: &Site, options: &[&str]) -> Value {
    let placement = site.daemons.json(&[&["placement", "cmdb"], options].concat());
    placement["copies"].as_array().unwrap().iter().find(|it| it["depot"] == "v-ohio").cloned().unwrap_or_default()
}

fn findings(site: &Site, kind: &str) -> String {
    let status = ask(site, "status --json").documents().remove(0);
    status["findings"].as_array().unwrap().iter().filter(|it| it["kind"] == kind).map(Value::to_string).collect()
}

#[test]
fn slow_narrowing_completes_the_compliant_copies_and_then_removes_the_others() {
    let mut site = with_ohio();
    let before = SystemClock.wall().to_rfc3339();
    let plan = ask(&site, "schedule set cmdb --jurisdictions DE,US --copies 3").done().out;
    assert!(plan.contains("will be copied to v-ohio (US)"), "{plan}");
    site.daemons.wait_for("an inventory from Ohio", |_| copy_in_ohio(&site, &[])["packs"].as_u64() > Some(0));

    // The newest snapshot has one copy in Germany.
    site.kill("v2");
    site.place.day(1);
    let known = site.snapshots("cmdb").len();
    site.run_until_committed("cmdb", known + 1);
    site.daemons.wait_for("the newest snapshot in Ohio", |_| {
        site.snapshots("cmdb").iter().all(|it| it["places"].to_string().contains("v-ohio"))
    });
    let during = SystemClock.wall().to_rfc3339();
    let plan = ask(&site, "schedule set cmdb --jurisdictions DE --copies 2").done().out;
    assert!(plan.contains("v-ohio (US) will be deleted"), "{plan}");
    site.daemons.wait_for("a depot that is missed", |_| !findings(&site, "depot_down").is_empty());
    assert!(findings(&site, "forbidden_copy").contains("v-ohio") && packs(&site, "v-ohio") > 0);

    site.start("v2");
    site.daemons.wait_for("a signed removal", |_| copy_in_ohio(&site, &[])["removal_signature"].is_string());
    assert_eq!((packs(&site, "v-ohio"), findings(&site, "forbidden_copy")), (0, String::new()));
    assert!(site.snapshots("cmdb").iter().all(|it| it["protected"] == true));
    assert!(copy_in_ohio(&site, &["--at", &before]).is_null());
    let then = copy_in_ohio(&site, &["--at", &during]);
    assert!(then["jurisdiction"] == "US" && then["removed"].is_null(), "{then}");
    wait_for_audit_event(&site, "adds storage=US");
}

#[test]
fn agent_and_depot_refuse_a_forbidden_placement_under_a_locked_policy() {
    let mut site = with_ohio();
    ask(&site, "policy lock cmdb --policy-key owner.key --create-key --yes").done();
    site.daemons.wait_for("a lock that all hosts have pinned", |it| {
        it.json(&["policy", "explain", "cmdb"])["lock"]["pinned_by"].as_array().unwrap().len() == 4
    });
    for host in ["a1", "v-ohio"] {
        site.hit(host);
    }

    // Someone who controls the coordinator, but lacks the owner's key, makes it assign the depot in Ohio.
    ask(&site, "policy lock cmdb --policy-key intruder.key --create-key --replace-key --yes");
    ask(&site, "schedule set cmdb --jurisdictions DE,US --copies 3 --policy-key intruder.key").done();
    site.place.day(1);
    let known = site.snapshots("cmdb").len();
    site.run_until_committed("cmdb", known + 1);
    site.daemons.wait_for("both refusals in the status", |_| {
        let found = findings(&site, "policy_refused");
        ["agent a1", "depot v-ohio"].iter().all(|host| found.contains(&format!("{host} refuses copies in v-ohio")))
    });
    site.daemons.wait_for("a refused replication", |_| site.log("v-ohio").contains("a copy in this depot is refused"));
    assert_eq!(packs(&site, "v-ohio"), 0);
    assert_ne!(ask(&site, "status").code, Some(0));
    wait_for_audit_event(&site, "policy.refuse");

    // The owner takes the lock back.
    ask(&site, "schedule set cmdb --jurisdictions DE --copies 2 --policy-key intruder.key").done();
    site.daemons.wait_for("every host's report on that lock", |it| {
        it.json(&["policy", "explain", "cmdb"])["lock"]["waiting_for"].as_array().unwrap().is_empty()
    });
    ask(&site, "policy lock cmdb --policy-key owner.key --replace-key --yes").done();
    site.run_until_protected("cmdb");
    site.daemons.wait_for("a status without refusals", |_| findings(&site, "policy_refused").is_empty());
    assert_eq!(packs(&site, "v-ohio"), 0);
}

#[test]
fn slow_a_remote_reader_must_declare_a_site_that_may_decrypt() {
    let site = with_ohio();
    ask(&site, "schedule set cmdb --restore-in DE").done();
    let restore = "restore cmdb@latest --key keys/DE.key --to sqlite:restored.db";
    assert!(ask(&site, restore).ended_with(21).err.contains("--reader-site"));
    assert!(ask(&site, &format!("{restore} --reader-site ohio")).ended_with(21).err.contains("`restore_in = DE`"));
    ask(&site, &format!("{restore} --reader-site here")).done();

    site.place.change("hr.db", "CREATE TABLE person (id INTEGER PRIMARY KEY)");
    let add = "source add hr sqlite:hr.db --agent a1 --keyring keys/domain.keyring --jurisdictions US";
    assert!(ask(&site, add).ended_with(21).err.contains("`jurisdictions = US`"));
}
