//! What is announced, what needs a second person, and what is left on disk.

use super::*;
use crate::access::{approved, staffed};
use crate::harness::holding;
use crate::support::webhook::Webhook;
use crate::up::wait_for;

#[test]
fn changes_that_are_not_harmless_go_through_once_they_are_approved() {
    let (place, _running) = staffed(&[("bob", "--role operator")]);
    run(&place, "key add first.key --create --jurisdiction DE").done();
    run(&place, "site add paris --region paris --jurisdiction FR").done();
    run(&place, "access set --approvals on").done();
    for (line, shown) in [
        ("key add second.key --create --jurisdiction DE", "add the key"),
        ("token --site paris --roles depot,agent", "create a token for the depot paris"),
        ("source set cmdb --environment staging --yes", "environment"),
    ] {
        assert!(approved(&place, line).contains(shown), "{line}");
    }
    for line in
        ["hold add cmdb --reason case-1", "schedule resume hr", "backup cmdb", "source set hr --owner ann@example.org"]
    {
        run(&place, line).done();
    }
}

#[test]
fn the_checkpoints_in_notifications_verify_an_export_and_refute_an_older_one() {
    let ((place, _running), webhook) = (staffed(&[]), Webhook::start());
    place.run(&["notify", "set", "--webhook", &webhook.url()]).done();
    run(&place, "audit export --output early.jsonl").done();
    let header: Value =
        serde_json::from_str(std::fs::read_to_string(place.path("early.jsonl")).unwrap().lines().next().unwrap())
            .unwrap();
    let verify = |export: &str| {
        run(&place, &format!("audit verify {export} --key {} --earlier received", header["keys"][0].as_str().unwrap()))
    };
    wait_for(&place, "a checkpoint that is newer than the export", || {
        run(&place, "hold add cmdb --reason case-1").done();
        strongroom_testkit::wait::holds_within(std::time::Duration::from_secs(4), || {
            let received: Vec<_> = webhook.events("warning").iter().map(|it| format!("received: {it}\n")).collect();
            std::fs::write(place.path("received"), received.concat()).unwrap();
            verify("early.jsonl").err.contains("does not match its signed checkpoints")
        })
    });
    run(&place, "audit export --output late.jsonl").done();
    verify("late.jsonl").done();
}

#[test]
fn the_next_query_removes_a_sandbox_that_a_crash_has_left_and_no_other() {
    let place = Place::empty();
    run(&place, "init").done();
    place.source("cmdb", TABLE);
    run(&place, "backup cmdb").done();
    let mut locks = Vec::new();
    for name in ["crashed", "running"] {
        let sandbox = place.path(&format!("tmp/strongroom-drill-{name}"));
        std::fs::create_dir_all(&sandbox).unwrap();
        std::fs::write(sandbox.join("data"), name).unwrap();
        locks.push(std::fs::File::create(sandbox.join("sandbox.lock")).unwrap());
    }
    locks[1].lock().unwrap();
    let in_tmp = |arguments: &[&str]| {
        String::from_utf8(place.command(arguments).env("TMPDIR", place.path("tmp")).output().unwrap().stdout).unwrap()
    };
    assert!(in_tmp(&["doctor"]).contains("strongroom-drill-crashed"));
    assert!(in_tmp(&["query", "cmdb@latest", "SELECT name FROM ci"]).contains("rtr-1"));
    assert_eq!((holding(&place.path("tmp"), "crashed").len(), holding(&place.path("tmp"), "running").len()), (0, 1));
}
