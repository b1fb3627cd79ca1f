//! Failed runs: what `runs` and `status` say about them, and the notifications that follow.

mod destinations;
mod incidents;
mod receivers;
mod routing;
mod settings;

use crate::harness::{Place, holding, sample};
use crate::support::webhook::Webhook;
use crate::up::{Running, wait_for};

fn move_file(place: &Place, from: &str, to: &str) {
    std::fs::rename(place.path(from), place.path(to)).unwrap();
}

#[test]
fn a_failed_run_explains_itself_and_a_new_url_continues_the_history() {
    let place = Place::with_sample();
    place.run(&["backup", "cmdb"]).done();
    move_file(&place, "cmdb.db", "planted.db");
    let failed = place.run(&["backup", "cmdb"]).ended_with(1);
    let runs = place.json(&["runs"]);
    let [last, first] = runs["runs"].as_array().unwrap().as_slice() else { panic!("{runs}") };
    assert_eq!(
        (&last["state"], &last["detailed"], &first["state"]),
        (&"failed".into(), &true.into(), &"succeeded".into())
    );
    let (code, reason) = (last["code"].as_str().unwrap(), last["reason"].as_str().unwrap());
    assert!(failed.err.contains(code) && reason.contains("cmdb.db"), "{runs}");
    let status = place.run(&["status"]).ended_with(1).out;
    assert!(status.contains(&format!("({code}: {reason})")) && !status.contains("No problems"), "{status}");
    assert_eq!(holding(&place.room(), "cmdb.db"), Vec::<String>::new(), "the reason is stored encrypted");

    let refused = place.run(&["source", "set", "cmdb", "--url", "file:."]).ended_with(2);
    assert!(refused.err.contains("can't change from sqlite to files"), "{refused:?}");
    place.run(&["source", "set", "cmdb", "--url", &place.url("planted.db"), "--plan"]).done();
    place.run(&["backup", "cmdb"]).ended_with(1);
    let changed = place.json(&["source", "set", "cmdb", "--url", &place.url("planted.db"), "--owner", "NOC"]);
    assert_eq!(changed["changes"].as_array().unwrap().len(), 2, "{changed}");
    let next = place.json(&["backup", "cmdb"]);
    assert_eq!((&next["sequence"], &next["added"]), (&2.into(), &0.into()), "{next}");
    assert_eq!(place.json(&["status"])["sources"][0]["owner"], "NOC");
}

#[test]
fn status_reports_a_policy_that_the_depots_can_not_meet() {
    let place = Place::with_sample();
    place.run(&["backup", "cmdb"]).done();
    let set = place.run(&["schedule", "set", "cmdb", "--copies", "3"]).done();
    assert!(set.err.contains("it requires 3 copies, but 1 active depot is in its jurisdictions"), "{set:?}");
    let status = place.run(&["status", "--json"]).ended_with(1).documents().remove(0);
    assert_eq!(status["findings"][0]["kind"], "policy_unmet", "{status}");
}

#[test]
fn a_stopped_room_notifies_after_each_command_and_retries() {
    let (place, webhook) = (Place::with_sample(), Webhook::start());
    place.run(&["notify", "test"]).ended_with(1);
    place.run(&["notify", "set", "--webhook", "hooks.example"]).ended_with(2);
    let set =
        place.run(&["notify", "set", "--webhook", &webhook.url(), "--heartbeat", &webhook.heartbeat_url()]).done();
    assert!(!format!("{set:?}").contains("secret-path") && webhook.events("test").len() == 1, "{set:?}");
    place.run(&["backup", "cmdb"]).done();
    assert_eq!(webhook.pings(), 1);

    move_file(&place, "cmdb.db", "away.db");
    webhook.set_failing(true);
    let failed = place.run(&["backup", "cmdb"]).ended_with(1);
    assert!(failed.err.contains("will be retried") && !failed.err.contains("secret-path"), "{failed:?}");
    assert!(place.run(&["status"]).out.contains("the webhook did not get the latest one"));
    assert!(place.run(&["notify", "test"]).ended_with(1).err.contains("SR0101"));
    webhook.set_failing(false);
    place.run(&["backup", "cmdb"]).ended_with(1);
    let [failure] = &webhook.events("run_failed")[..] else { panic!("one message for both failures") };
    assert!(failure["about"] == "source cmdb" && !failure.to_string().contains("cmdb.db"), "{failure}");
    assert_eq!(webhook.pings(), 1, "no heartbeat while backups fail");

    move_file(&place, "away.db", "cmdb.db");
    place.run(&["backup", "cmdb"]).done();
    assert_eq!((webhook.events("recovered").len(), webhook.pings()), (1, 2));
    place.run(&["restore", "latest", "--to", &place.url("copy.db")]).done();
    let restores = webhook.events("restore");
    assert!(
        restores.len() == 1 && restores[0]["message"].as_str().unwrap().ends_with("by operator local succeeded"),
        "{restores:?}"
    );
    place.run(&["status"]).done();

    let create = "CREATE TABLE spare (id INTEGER PRIMARY KEY); INSERT INTO spare VALUES (1), (2), (3), (4)";
    for change in [create, "DELETE FROM spare WHERE id < 3"] {
        place.change("cmdb.db", change);
        place.run(&["backup", "cmdb"]).done();
    }
    place.run(&["restore", "cmdb@latest~1", "--record", "spare:1", "--to", "cmdb", "--yes"]).done();
    let partial = webhook.events("restore").pop().unwrap();
    assert!(partial["message"].as_str().unwrap().ends_with("succeeded: 1 record written, 1 left alone"), "{partial}");
}

#[test]
fn a_new_source_that_is_missing_gives_an_alert_and_then_a_recovery() {
    let (place, webhook) = (Place::empty(), Webhook::start());
    place.run(&["init"]).done();
    place.run(&["source", "add", "cmdb", &place.url("cmdb.db"), "--rpo", "4h"]).done();
    place.run(&["notify", "set", "--webhook", &webhook.url()]).done();
    let _running = Running::up(&place);
    wait_for(&place, "an alert", || !webhook.events("run_failed").is_empty());
    let status = place.run(&["status"]).ended_with(1).out;
    assert!(status.contains("cmdb.db") && status.contains("Next attempt at 20"), "{status}");
    assert!(place.run(&["schedule", "show", "cmdb"]).done().out.contains("every 2 h"));
    sample(&place);
    place.run(&["backup", "cmdb"]).done();
    wait_for(&place, "a recovery", || !webhook.events("recovered").is_empty());
    let log = std::fs::read_to_string(place.path("up.log")).unwrap();
    assert!(["run started", "run failed", "run succeeded"].iter().all(|line| log.contains(line)), "{log}");
}
