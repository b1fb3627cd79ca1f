//! A recovery set whose members are on different agents.

use std::sync::Arc;

use crate::cluster::site::Site;
use crate::harness::Place;
use crate::support::daemons::Daemons;

const KEY: &str = "--key=keys/DE.key";

#[test]
fn slow_members_on_two_agents_are_scheduled_captured_and_restored_together() {
    let place = Arc::new(Place::empty());
    let mut site = Site::new(Arc::clone(&place), Daemons::found(Arc::clone(&place), "m0"));
    site.enrol_depot("d1");
    for (source, agent) in [("db", "a1"), ("index", "a2")] {
        site.enrol_agent(agent);
        place.change(source, "CREATE TABLE item (id INTEGER PRIMARY KEY); INSERT INTO item VALUES (1)");
        site.protect(source, &place.url(source), agent, 1);
        site.wait_for(source, 1);
    }
    site.daemons.ask(&["set", "add", "catalog", "db", "index"]).done();
    let taken = site.daemons.json(&["backup", "--set", "catalog"]);
    assert_eq!(taken["complete"], true, "{taken:#}");

    // Only one member's schedule is due.
    site.daemons.ask(&["schedule", "set", "db", "--rpo", "1m"]).done();
    site.daemons.wait_for("a scheduled snapshot of the set", |daemons| {
        let listed = daemons.json(&["set", "ls", "catalog", KEY]);
        listed[0]["snapshots"].as_array().unwrap().iter().filter(|it| it["complete"] == true).count() > 1
    });
    site.daemons
        .ask(&["restore", "--set", "catalog", "--to", "db=sqlite:a.db", "--to", "index=sqlite:b.db", KEY])
        .done();
    assert!(place.path("a.db").exists() && place.path("b.db").exists());
}
