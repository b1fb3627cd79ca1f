//! Destinations that reach every coordinator host, and the recipients of single sources.

use super::move_file;
use crate::harness::{Place, holding};
use crate::support::webhook::Webhook;
use crate::unattended::three_sites;
use crate::up::wait_for;

#[test]
fn slow_a_webhook_that_is_set_once_hears_of_the_first_sites_loss_in_one_message() {
    let ((place, mut hosts), webhook) = (three_sites(), Webhook::start());
    place.run(&["notify", "set", "--webhook", &format!("{}#grouped", webhook.url())]).done();
    for host in ["paris", "ohio"] {
        wait_for(&place, "the settings", || place.path(host).join("notifications/routes.json").exists());
    }
    drop(hosts.remove(0));
    let losses =
        || -> Vec<_> { webhook.events("warning").into_iter().filter(|it| it["kind"] == "region_down").collect() };
    wait_for(&place, "an alert", || !losses().is_empty());
    let [loss] = losses().try_into().unwrap();
    assert!(loss["related"].as_array().unwrap().iter().any(|it| it["kind"] == "depot_down"), "{loss}");
    drop(hosts);
    assert_eq!(holding(&place.path("paris/coordinator"), "secret-path"), Vec::<String>::new());
}

#[test]
fn a_sources_webhook_gets_only_its_events_and_is_part_of_the_configuration() {
    let (place, common, own) = (Place::with_sample(), Webhook::start(), Webhook::start());
    std::fs::copy(place.path("cmdb.db"), place.path("other.db")).unwrap();
    place.run(&["source", "add", "other", &place.url("other.db")]).done();
    place.run(&["notify", "set", "--webhook", &common.url()]).done();
    place.run(&["notify", "set", "--source", "cmdb", "--webhook", &own.url()]).done();
    for source in ["cmdb", "other"] {
        place.run(&["backup", source]).done();
        move_file(&place, &format!("{source}.db"), "away.db");
        place.run(&["backup", source]).ended_with(1);
        move_file(&place, "away.db", &format!("{source}.db"));
    }
    let [event] = own.events("run_failed").try_into().unwrap();
    assert!(event["about"] == "source cmdb" && common.events("run_failed").len() == 2, "{event}");

    let show = || place.run(&["config", "show"]).done().out;
    assert!(show().contains("[notifications.sources.cmdb]") && !show().contains("secret-path"), "{}", show());
    std::fs::write(
        place.path("file.toml"),
        show().replace("notifications.sources.cmdb", "notifications.sources.other"),
    )
    .unwrap();
    place.run(&["apply", "file.toml"]).done();
    place.run(&["notify", "set", "--source", "cmdb", "--webhook", "none"]).done();
    assert!(show().contains("[notifications.sources.other]") && !show().contains("[notifications.sources.cmdb]"));
}

#[test]
fn recipients_that_would_get_nothing_are_refused() {
    let place = Place::with_sample();
    for (source, flag, value, exit, expected) in [
        ("cmbd", "--webhook", "http://127.0.0.1:1/", 1, "does not exist"),
        ("cmdb", "--email", "dba@example.net", 2, "no mail server"),
        ("cmdb", "--email", "dba", 2, "not a list of mail addresses"),
        ("cmdb", "--syslog", "tcp://127.0.0.1:1", 2, "can't have its own syslog server"),
    ] {
        let refused = place.run(&["notify", "set", "--source", source, flag, value, "--plan"]).ended_with(exit);
        assert!(refused.err.contains(expected), "{refused:?}");
    }
}
