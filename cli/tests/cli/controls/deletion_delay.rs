//! A depot with `--delete-after` keeps its data against every order.

use super::*;
use crate::support::webhook::Webhook;
use crate::up::wait_for;

fn pending(place: &Place, directory: &str) -> Vec<String> {
    let document = place.json(&["depot", "deletions", directory]);
    document["pending"].as_array().unwrap().iter().map(|it| it["order"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn a_site_with_a_delay_restores_every_snapshot_after_the_first_host_was_used_against_it() {
    let ((place, _berlin), webhook) = (berlin(), Webhook::start());
    place.run(&["notify", "set", "--webhook", &webhook.url()]).done();
    let _hosts = [host(&place, "paris", "depot", &["--delete-after", "7d"]), host(&place, "lyon", "depot", &[])];
    place.change("cmdb.db", TABLE);
    let policy = "--jurisdictions DE,FR --copies 3 --regions 3 --keep daily=30,days_min=30";
    run(&place, &format!("source add cmdb {} {policy}", place.url("cmdb.db"))).done();
    let mut snapshots = Vec::new();
    for (version, options) in ["", "", " --full", ""].into_iter().enumerate() {
        place.change("cmdb.db", &format!("UPDATE ci SET name = 'version-{version}'"));
        let backup =
            run(&place, &format!("backup cmdb --json --timeout 2m{options}")).done().documents().pop().unwrap();
        snapshots.push(backup["snapshot"].as_str().unwrap().to_owned());
    }
    wait_for(&place, "the report of the delay", || {
        !run(&place, "doctor").out.contains("no depot reports a deletion delay")
    });
    std::fs::copy(place.path("room/keys/room.key"), place.path("original.key")).unwrap();
    let stored = packs(&place, "paris");

    for line in [
        "schedule pause cmdb",
        "gc --trash-period 0s --yes",
        &format!("forget {} --yes", snapshots[0]),
        "schedule set cmdb --keep last=1 --yes",
        "forget cmdb --yes",
        "gc --yes",
        "key add intruder.key --create --jurisdiction DE",
        "key revoke room/keys/room.key --key intruder.key --yes",
        "source set cmdb --jurisdictions DE --forbidden FR --copies 1 --regions 1 --yes",
    ] {
        run(&place, line).done();
    }
    wait_for(&place, "the order to remove the copy", || {
        packs(&place, "lyon") == 0 && pending(&place, "paris").contains(&"delete its forbidden copy".to_owned())
    });
    assert!(run(&place, "placement cmdb").done().out.contains("forbidden, locked until"));
    run(&place, "source rm cmdb --yes").done();
    let erased = run(&place, "source erase cmdb --yes");
    assert!(erased.code != Some(0) && erased.out.contains("locked until"), "{}{}", erased.out, erased.err);
    wait_for(&place, "the end of the other copies", || packs(&place, "room") == 0);

    let messages = |kind: &str| -> String {
        webhook.events("warning").iter().filter(|it| it["kind"] == kind).map(|it| it["text"].to_string()).collect()
    };
    wait_for(&place, "the alerts", || {
        messages("deletion_pending").contains("depot paris") && messages("sensitive_change").contains("erased all")
    });
    run(&place, "notify set --webhook none").done();
    for deed in ["forgot snapshots", "revoked a key", "removed it", "the webhook was removed"] {
        assert!(messages("sensitive_change").contains(deed), "{deed}: {}", messages("sensitive_change"));
    }
    run(&place, "depot mark-lost paris --yes").done();
    run(&place, "depot rm paris --yes").done();

    assert_eq!(packs(&place, "paris"), stored);
    assert!(pending(&place, "paris").contains(&"remove a key".to_owned()));
    for (version, snapshot) in snapshots.iter().enumerate() {
        let target = format!("rescued-{version}.db");
        run(
            &place,
            &format!(
                "rescue --depot paris/depot --key original.key --snapshot {snapshot} --to {} --yes",
                place.url(&target)
            ),
        )
        .done();
        assert!(crate::harness::stands_in(&format!("version-{version}"), &std::fs::read(place.path(&target)).unwrap()));
    }
}

#[test]
fn slow_a_deletion_is_carried_out_after_the_delay_unless_it_is_withdrawn_on_the_host() {
    let (place, _berlin) = berlin();
    place.source("cmdb", TABLE);
    assert!(run(&place, "depot add nas nas --delete-after 30").ended_with(2).err.contains("with its unit"));
    run(&place, "depot add nas nas --delete-after 10s --yes").done();
    assert!(run(&place, "depot add nas nas --delete-after 1s").ended_with(2).err.contains("config.toml"));
    wait_for(&place, "a second copy", || run(&place, "backup cmdb").code == Some(0) && packs(&place, "nas") > 0);
    run(&place, "depot deletions room/stores/nas --withdraw").done();
    wait_for(&place, "a removal", || run(&place, "source rm cmdb --yes").code == Some(0));
    run(&place, "source erase cmdb --yes");
    wait_for(&place, "the finding", || !findings(&place, "deletion_withdrawn").is_empty());
    let is_deleted = || packs(&place, "nas") == 0;
    assert!(!strongroom_testkit::wait::holds_within(std::time::Duration::from_secs(15), is_deleted));

    run(&place, "depot deletions room/stores/nas --resume").done();
    wait_for(&place, "the erasure", || run(&place, "source erase cmdb --yes").code == Some(0));
    assert_eq!((packs(&place, "nas"), pending(&place, "room/stores/nas")), (0, Vec::new()));
}
