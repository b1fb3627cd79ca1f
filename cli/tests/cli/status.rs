//! `status` and `schedule` against a member that runs as a process, and in a stopped room.

mod outages;
mod protection;

use crate::audit::Member;
use crate::harness::Place;
use crate::support::schema::check;

#[test]
fn a_group_that_is_well_has_a_status_without_findings() {
    let member = Member::start();
    let status = member.run(&["status"]).done().documents().pop().unwrap();
    check(&status);
    assert_eq!((&status["ok"], &status["findings"]), (&true.into(), &serde_json::json!([])));
    assert_eq!(status["members"][0]["role"], "leader");
    assert_eq!(status["members"][0]["version"], crate::releases::version::reported());
    let page = member.plainly(&["status"]).done().out;
    assert!(page.contains("leader m1") && page.contains("No problems found."), "{page}");
}

#[test]
fn the_clocks_of_one_machine_agree() {
    let member = Member::start();
    let clocks = member.run(&["status", "clocks"]).done().documents().pop().unwrap();
    check(&clocks);
    assert_eq!((&clocks["ok"], clocks["clocks"].as_array().unwrap().len()), (&true.into(), 2), "{clocks}");
    assert!(clocks["clocks"][0]["ahead_ms"].as_i64().unwrap().abs() < 500, "{clocks}");
}

#[test]
fn a_group_that_does_not_answer_has_no_status() {
    let mut member = Member::start();
    member.run(&["status"]).done();
    member.kill();
    let ran = member.run(&["status", "--patience", "1"]).ended_with(27);
    assert!(ran.err.contains("SR0069"), "{ran:#?}");
}

#[test]
fn an_installation_without_sources_has_no_schedules() {
    let member = Member::start();
    for verb in ["ls", "next"] {
        check(&member.run(&["schedule", verb]).done().documents().pop().unwrap());
    }
    member.run(&["schedule", "show", "cmdb"]).ended_with(20);
    member.run(&["schedule", "run", "cmdb", "--plan"]).ended_with(20);
    let both = ["schedule", "set", "cmdb", "--file", "x", "--rpo", "1h"];
    member.run(&both).ended_with(2);
    std::fs::write(member.place.path("contract.toml"), "rpo_s = 3600\nrto_s = \"long\"\n").unwrap();
    let ran = member.run(&["schedule", "set", "cmdb", "--file", "contract.toml"]).ended_with(2);
    assert!(ran.err.contains("contract.toml:2:9: rto_s: "), "{ran:#?}");
}

#[test]
fn a_stopped_room_judges_its_snapshots_by_the_current_policy() {
    let place = Place::with_sample();
    place.run(&["backup", "cmdb"]).done();
    for (copies, is_protected) in [("2", false), ("1", true)] {
        place.run(&["schedule", "set", "cmdb", "--copies", copies]).done();
        assert_eq!(place.json(&["show", "latest"])["protected"], is_protected, "{copies} copies");
    }
}

#[test]
fn a_usage_error_in_json_names_the_argument() {
    let error = Place::empty().run(&["status", "--json", "--verbos"]).ended_with(2).documents().pop().unwrap();
    assert_eq!(error["causes"], serde_json::json!(["unexpected argument '--verbos' found"]));
}
