//! Further stores of one host.

use strongroom_testkit::emulator::{Emulator, s3_credentials};

use crate::harness::{Place, files_below};
use crate::mysql::assert_prints;
use crate::support::webhook::Webhook;
use crate::up::{Running, wait_for};

pub(super) fn wait_for_copies(place: &Place, snapshots: usize, copies: usize) {
    wait_for(place, "the copies", || {
        let listed = place.json(&["snapshots", "cmdb"]);
        let listed = listed.as_array().unwrap();
        listed.len() >= snapshots && listed.iter().all(|it| it["places"].as_array().unwrap().len() == copies)
    });
}

#[test]
fn a_later_store_gets_all_history_and_its_absence_is_an_outage() {
    let place = Place::with_sample_in(&["--jurisdiction", "DE"]);
    place.run(&["schedule", "pause", "cmdb"]).done();
    for day in 0..2 {
        place.day(day);
        place.run(&["backup", "cmdb"]).done();
    }
    let webhook = Webhook::start();
    place.run(&["notify", "set", "--webhook", &webhook.url()]).done();
    let _running = Running::up(&place);
    let add = ["depot", "add", "nas", "nas", "--jurisdiction", "fr"];
    assert_eq!(place.json(&[&add[..], &["--plan"]].concat())["done"], false);
    assert!(!place.path("nas").exists());
    assert_prints(&place.run(&add).done(), &["strongroom source set cmdb --copies 2 --jurisdictions DE,FR"]);
    assert_eq!(place.json(&[&add[..], &["--yes"]].concat())["copies_raised"], true);
    wait_for_copies(&place, 2, 2);

    std::fs::rename(place.path("nas"), place.path("unmounted")).unwrap();
    std::fs::create_dir(place.path("nas")).unwrap();
    wait_for(&place, "the outage", || place.run(&["status"]).out.contains("is not mounted"));
    place.day(3);
    place.run(&["backup", "cmdb", "--timeout", "5"]).ended_with(4);
    wait_for(&place, "the alert", || webhook.events("warning").iter().any(|it| it["kind"] == "store_unavailable"));
    assert!(!place.run(&["status"]).out.contains("strongroom token"));
    let written: Vec<_> = std::fs::read_dir(place.path("nas")).unwrap().collect();
    assert!(written.is_empty(), "{written:?}");
    std::fs::rename(place.path("unmounted"), place.path("nas")).unwrap();
    wait_for_copies(&place, 3, 2);
    wait_for(&place, "the end of the outage", || !place.run(&["status"]).out.contains("is not mounted"));

    place.run(&["source", "set", "cmdb", "--copies", "1"]).done();
    place.run(&["depot", "mark-lost", "nas", "--yes"]).done();
    place.run(&["depot", "rm", "nas", "--yes"]).done();
    assert!(!place.room().join("stores/nas").exists() && place.path("nas/format").exists());
}

#[test]
fn a_file_without_copies_keeps_the_copy_in_a_further_store() {
    let place = Place::with_sample();
    let shown = place.run(&["config", "show"]).done().out;
    let lines: Vec<&str> =
        shown.lines().filter(|it| !it.starts_with("copies") && !it.starts_with("jurisdictions")).collect();
    std::fs::write(place.path("all.toml"), lines.join("\n")).unwrap();
    place.run(&["depot", "add", "nas", "nas", "--yes"]).done();
    place.run(&["apply", "all.toml", "--yes"]).done();
    assert_prints(&place.run(&["config", "show"]).done(), &["copies = 2"]);
}

#[test]
fn a_first_depot_in_a_directory_is_never_filled_while_it_is_not_mounted() {
    let place = Place::with_sample_in(&["--depot", "nas"]);
    place.run(&["backup", "cmdb"]).done();
    assert!(!place.room().join("depot").exists());
    std::fs::rename(place.path("nas"), place.path("unmounted")).unwrap();
    std::fs::create_dir(place.path("nas")).unwrap();
    assert_prints(&place.run(&["backup", "cmdb"]).ended_with(10), &["is not mounted"]);
    assert_eq!(files_below(&place.path("nas")).len(), 0);
    std::fs::rename(place.path("unmounted"), place.path("nas")).unwrap();
    place.run(&["backup", "cmdb"]).done();
    assert_eq!(place.snapshots().len(), 2);
}

#[test]
fn a_bundle_fills_an_empty_store_only_if_it_is_named_and_backups_then_continue() {
    let place = Place::with_sample_in(&["--depot", "nas"]);
    place.run(&["backup", "cmdb"]).done();
    place.run(&["bundle", "create", "cmdb", "--output", "offline"]).done();
    place.run(&["bundle", "import", "offline"]).done();
    std::fs::remove_dir_all(place.path("nas")).unwrap();
    assert_prints(&place.run(&["bundle", "import", "offline"]).ended_with(10), &["is not mounted", "--depot"]);
    std::fs::create_dir(place.path("nas")).unwrap();
    place.run(&["bundle", "import", "offline"]).ended_with(10);
    place.run(&["bundle", "import", "offline", "--depot", "nas/", "--plan"]).done();
    assert_eq!(std::fs::read_dir(place.path("nas")).unwrap().count(), 0);

    place.run(&["bundle", "import", "offline", "--depot", "nas"]).done();
    place.day(1);
    place.run(&["backup", "cmdb"]).done();
    assert_eq!(place.snapshots().len(), 2);
    place.run(&["verify", "--read-data"]).done();
    assert!(place.path("nas/host/recovery").exists());
}

#[test]
fn a_store_that_cannot_be_used_is_refused() {
    let (place, other) = (Place::with_sample(), Place::with_sample_in(&["--depot", "nas"]));
    let add = |name: &str, location: &str| place.run(&["depot", "add", name, location]);
    assert_prints(&add("nas", "missing/nas").ended_with(2), &["that its volume is mounted"]);
    assert_prints(&add("nas", "room/depot").ended_with(2), &["already uses"]);
    assert_prints(&add("local", "nas").ended_with(2), &["already exists"]);
    assert_prints(&add("nas", other.path("nas").to_str().unwrap()), &["backups of another installation"]);
    assert_ne!(add("nas", "cmdb.db").code, Some(0));
    assert_prints(&add("nas", "nas").done(), &["same volume"]);
    place.run(&["source", "set", "cmdb", "--copies", "2"]).done();
    assert_prints(&place.run(&["status"]), &["Start `strongroom up`"]);
    assert_prints(&place.run(&["depot", "ls"]).done(), &["starts with `strongroom up`", "not set"]);
    place.run(&["depot", "rm", "nas"]).done();
    assert!(!place.run(&["depot", "ls"]).done().out.contains("nas"));
}

#[test]
fn a_bucket_is_a_further_store_if_it_has_the_lock_that_is_asked_for() {
    let Some(moto) = Emulator::moto("a_bucket_is_a_further_store", &[]) else { return };
    moto.make_bucket("plain", "");
    moto.make_bucket("locked", "x-amz-bucket-object-lock-enabled: true\r\n");
    let (_directory, credentials) = s3_credentials();
    let options =
        format!("endpoint=http://{}&credentials_file={credentials}&lock=governance&lock_days=30", moto.address);
    let (place, new) = (Place::with_sample(), Place::empty());
    let add = |bucket: &str| place.run(&["depot", "add", "cloud", &format!("s3://{bucket}/cmdb?{options}"), "--yes"]);
    assert_ne!(add("missing").code, Some(0));
    assert_ne!(add("plain").code, Some(0));
    add("locked").done();
    let running = Running::up(&place);
    wait_for_copies(&place, 1, 2);
    wait_for(&place, "the recovery file", || moto.ask("GET", "/locked?list-type=2", "").1.contains("host/recovery"));
    drop(running);
    let key = place.room().join("keys/room.key");
    new.run(&["init", "--depot", &format!("s3://locked/cmdb?{options}"), "--key", key.to_str().unwrap()]).done();
    assert_eq!(new.json(&["restore", "cmdb@latest", "--to", &new.url("back.db")])["root_equal"], true);
}

#[test]
fn doctor_claims_no_right_to_write_that_it_has_not_checked() {
    let other_volume = tempfile::tempdir_in("/dev/shm").unwrap();
    let (depot, key) = (other_volume.path().join("depot"), other_volume.path().join("copy.key"));
    let (place, webhook) = (Place::with_sample_in(&["--depot", depot.to_str().unwrap()]), Webhook::start());
    place.run(&["notify", "set", "--webhook", &webhook.url()]).done();
    place.run(&["backup", "cmdb"]).done();
    place.run(&["drill", "run", "cmdb"]).done();
    std::fs::copy(place.room().join("keys/room.key"), &key).unwrap();
    let doctor = place.run(&["doctor", "--key", key.to_str().unwrap()]).done();
    assert_prints(&doctor, &["the right to write into it was not checked"]);
}
