//! The warnings about issuers and the root, their renewal, and the denial of an issuer.

use super::{
    HOSTS, OFFLINE_KEY, ROOT_KEY, assert_backup_arrives_and_restores, assert_healthy, finding, single_host,
    start_on_day, take_root_key_offline, three_sites,
};
use crate::harness::{Place, Ran};
use crate::hosts::{join, on, start};
use crate::support::webhook::Webhook;
use crate::up::{Running, wait_for};

fn renew(place: &Place, options: &[&str]) -> Ran {
    place.run(&[&["coordinator", "issuer", "renew", "--root-key", OFFLINE_KEY], options].concat())
}

#[test]
fn an_expiring_issuer_is_reported_and_renewed_while_the_host_runs() {
    let (place, _running) = single_host();
    take_root_key_offline(&place);
    renew(&place, &["--days", "61"]).done();
    assert_eq!(finding(&place, "issuer_expiring"), None);
    renew(&place, &["--days", "59"]).done();
    assert!(renew(&place, &["--plan"]).done().out.contains("Would renew the issuer of"));
    assert!(finding(&place, "issuer_expiring").unwrap()["next"].as_str().unwrap().contains("issuer renew --root-key"));
    renew(&place, &["--days", "0"]).ended_with(2);
    place.run(&["coordinator", "issuer", "renew", "--root-key", "room/keys/room.key"]).ended_with(12);
    assert_eq!(renew(&place, &["--plan", "--json"]).done().documents()[0]["done"], false);
    renew(&place, &[]).done();
    assert_eq!(finding(&place, "issuer_expiring"), None);
}

#[test]
fn slow_issuers_that_have_expired_are_renewed_without_a_quorum_or_by_a_root_key_on_a_host() {
    let ((place, hosts), webhook) = (three_sites(), Webhook::start());
    place.run(&["notify", "set", "--webhook", &webhook.url()]).done();
    take_root_key_offline(&place);
    assert_eq!(renew(&place, &["--days", "30"]).done().out.matches("Renewed the issuer of").count(), 3);
    wait_for(&place, "a notification", || webhook.events("warning").iter().any(|it| it["kind"] == "issuer_expiring"));
    drop(hosts);

    let berlin = start_on_day(&place, 40, &["room"]);
    let refused = place.run(&["status", "--timeout", "2"]).ended_with(27).err;
    assert!(refused.contains("expired") && refused.contains("issuer renew"), "{refused}");
    let partial = renew(&place, &[]).ended_with(3).err;
    assert!(partial.contains("not renewed: ") && partial.contains("Renewed the issuer of"), "{partial}");
    let _others = [berlin, start_on_day(&place, 40, &HOSTS[1..])];
    assert_backup_arrives_and_restores(&place, 40);
    wait_for(&place, "the other issuers", || {
        finding(&place, "issuer_expiring")
            .is_some_and(|it| ["paris", "ohio"].iter().all(|name| it.to_string().contains(name)))
    });

    std::fs::rename(place.path(OFFLINE_KEY), place.path(ROOT_KEY)).unwrap();
    assert_healthy(&place);
}

#[test]
fn slow_an_offline_root_is_announced_a_year_ahead_and_renewed_without_touching_other_hosts() {
    let (place, running) = single_host();
    place.run(&["site", "add", "edge", "--region", "eu-central"]).done();
    drop(running);
    take_root_key_offline(&place);
    // The first issuer has expired, so `up` can't start until the stopped member is renewed.
    place.set_clocks_ahead(3_000);
    assert!(place.run(&["up"]).ended_with(12).err.contains("issuer renew"));
    assert!(renew(&place, &[]).done().out.contains("No member is running"));
    let running = start_on_day(&place, 3_300, &["room"]);
    wait_for(&place, "a warning", || finding(&place, "root_expiring").is_some());
    assert!(renew(&place, &[]).done().out.contains("Renewed the root certificate"));
    assert_healthy(&place);
    drop(running);

    let _running = start_on_day(&place, 3_690, &["room"]);
    assert_backup_arrives_and_restores(&place, 3_690);
    join(&place, "edge", "agent");
    place.run(&["token", "--site", "edge", "--roles", "coordinator", "--root-key", OFFLINE_KEY]).done();
}

#[test]
fn slow_the_issuer_of_a_removed_member_can_be_denied() {
    let (place, mut hosts): (Place, Vec<Running>) = three_sites();
    let plan = || place.json(&["coordinator", "remove", "ohio", "--plan"]);
    wait_for(&place, "the issuer's name", || plan()["issuer"].is_string());
    let issuer = plan()["issuer"].as_str().unwrap().to_owned();
    let deny = |issuer: &str| place.run(&["coordinator", "deny-issuer", issuer, "--yes"]);
    assert!(deny(&issuer).ended_with(20).err.contains("coordinator remove ohio"));
    deny("ohio").ended_with(2);

    drop(hosts.pop());
    let removed = place.run(&["coordinator", "remove", "ohio", "--yes"]).done();
    assert!(removed.out.contains(&format!("deny-issuer {issuer}")), "{}", removed.out);
    deny(&issuer).done();
    wait_for(&place, "the signed audit event", || {
        let log = place.run(&["audit", "export"]).done().out;
        log.lines().any(|line| line.contains("identity.revoke") && line.contains(&issuer))
    });

    // The host returns under its name, with its depot's data and a new member.
    let token = ["token", "--renew", "ohio", "--roles", "coordinator", "--root-key", ROOT_KEY];
    std::fs::write(place.path("host.token"), place.run(&token).done().out).unwrap();
    on(&place, "ohio", &["join", "host.token"]).done();
    let _ohio = start(&place, "ohio");
    wait_for(&place, "three voters", || crate::up::voters(&place) == 3);
    assert_healthy(&place);
}
