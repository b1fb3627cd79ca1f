//! The console of `up` through the years, and when the cluster refuses its identity.

use super::absences::enrol;
use super::{assert_backup_arrives_and_restores, assert_healthy, finding, single_host};
use crate::console::visitor::{Visitor, serve};
use crate::harness::Place;
use crate::up::wait_for;

const AS_OWNER: [&str; 3] = ["up", "--console-listen", "127.0.0.1:0"];
const AS_PORTAL: [&str; 3] = ["up", "--console-settings", "console.toml"];

fn add_portal(place: &Place) {
    place.run(&["operator", "add", "portal", "--role", "operator"]).done();
    enrol(place, "portal", "portal");
}

/// A stopped host whose console has an operator of its own.
fn host() -> Place {
    let (place, _running) = single_host();
    add_portal(&place);
    std::fs::write(place.path("console.toml"), "listen = '127.0.0.1:0'\nidentity = 'portal'").unwrap();
    place
}

#[test]
fn slow_the_console_works_after_each_year_with_either_identity() {
    let place = host();
    for (day, command) in [(365, AS_PORTAL), (700, AS_OWNER), (730, AS_PORTAL)] {
        place.change("cmdb.db", &format!("INSERT INTO ci VALUES ({day})"));
        place.set_clocks_ahead(day);
        let (_up, link) = serve(&place, &command);
        assert_backup_arrives_and_restores(&place, day);
        let listed = place.json(&["snapshots", "cmdb"]);
        let snapshot = listed.as_array().unwrap().last().unwrap()["snapshot"].as_str().unwrap();
        place.change("cmdb.db", &format!("DELETE FROM ci WHERE day = {day}"));
        let user = Visitor::at(&link);
        let plan = user.get(&format!("/sources/cmdb/restore?snapshot={snapshot}&record=ci:{day}"));
        user.press(&plan, "Restore 1 record", &[]).has(&["1 record was written"]);
        assert_healthy(&place);
    }
}

#[test]
fn slow_a_console_that_nobody_visits_renews_its_certificate() {
    let place = host();
    let file = place.path("portal/identity.pem");
    let old = std::fs::read(&file).unwrap();
    place.set_clocks_ahead(2);
    let _up = serve(&place, &AS_PORTAL);
    // The clock of a running process can't be stepped, so it gets its expired certificate back.
    std::fs::write(&file, &old).unwrap();
    wait_for(&place, "a renewal", || std::fs::read(&file).unwrap() != old);
}

#[test]
fn slow_a_refused_identity_is_a_finding_until_it_is_replaced() {
    let place = host();
    let (_up, link) = serve(&place, &AS_PORTAL);
    place.run(&["operator", "rm", "portal", "--yes"]).done();
    wait_for(&place, "the finding", || finding(&place, "console_failed").is_some());
    assert_eq!(place.run(&["status"]).out.matches("its console does not work").count(), 1);
    place.run(&["backup", "cmdb"]).done();
    std::fs::remove_dir_all(place.path("portal")).unwrap();
    add_portal(&place);
    assert_healthy(&place);
    Visitor::at(&link).get("/").has(&["Sites and copies"]);
}
