//! A host whose memory of a source was lost or put back from an old copy, and clones of one.

use std::path::PathBuf;

use serde_json::Value;
use strongroom_testkit::copy_dir::copy_dir;
use strongroom_testkit::not_run::not_run;

use crate::harness::{Place, files_below};
use crate::sweeps::system_calls::{CUT_OFF, Sweep, can_trace};

/// A place with some snapshots of its sample, a day apart.
fn with_snapshots(number: u64) -> Place {
    let place = Place::with_sample();
    for day in 1..=number {
        place.run(&["backup", "cmdb"]).done();
        place.day(day);
    }
    place
}

fn ledger(place: &Place) -> PathBuf {
    place.find("state/agent", "ledger")
}

/// What the ledgers of a place hold, sealed.
fn ledgers(place: &Place) -> Vec<(PathBuf, Vec<u8>)> {
    let files = files_below(&place.room().join("state/agent")).into_iter();
    let ledgers = files.filter(|path| path.to_string_lossy().contains("ledger"));
    ledgers.map(|path| (path.clone(), std::fs::read(path).unwrap())).collect()
}

/// The state of a check of `doctor`, and all that it says.
fn checked(place: &Place, name: &str) -> (String, String) {
    let report: Value = serde_json::from_str(&place.run(&["doctor", "--json"]).out).unwrap();
    let check = report["checks"].as_array().unwrap().iter().find(|check| check["check"] == name).unwrap();
    (check["state"].as_str().unwrap().to_owned(), check.to_string())
}

/// The next backup follows the newest snapshot, and everything before and after is whole and comparable.
#[track_caller]
fn assert_goes_on(place: &Place, sequence: u64) {
    let taken = place.json(&["backup", "cmdb"]);
    assert_eq!((&taken["sequence"], &taken["protected"]), (&sequence.into(), &true.into()), "{taken:#}");
    assert_eq!(place.json(&["verify", "--read-data"])["ok"], true);
    assert_eq!(place.json(&["doctor"])["ok"], true);
    assert_eq!(checked(place, "ledger").0, "ok");
    let ids = place.snapshots();
    let difference = place.json(&["diff", &ids[0], ids.last().unwrap()]);
    assert!(difference["classes"].as_array().unwrap().iter().any(|class| class["changed"].as_u64() > Some(0)));
    for (number, id) in ids.iter().enumerate() {
        let restored = place.json(&["restore", id, "--to", &place.url(&format!("back-{sequence}-{number}.db"))]);
        assert_eq!(restored["verdict_equal"], true, "snapshot {number}");
    }
    // What follows is an increment again.
    place.day(90 + sequence);
    let next = place.json(&["backup", "cmdb"]);
    assert!(next["bytes_stored"].as_u64() < place.json(&["show", &ids[0]])["bytes_stored"].as_u64(), "{next:#}");
}

#[test]
fn a_host_that_lost_its_ledger_goes_on_where_the_depot_is() {
    let place = with_snapshots(2);
    std::fs::remove_file(ledger(&place)).unwrap();
    let refused = place.run(&["backup", "cmdb"]).ended_with(1);
    assert!(refused.err.contains("SR0020") && refused.err.contains("source readopt"), "{}", refused.err);
    assert!(place.run(&["drift", "cmdb"]).ended_with(1).err.contains("SR0020"));
    let (state, told) = checked(&place, "ledger");
    assert!(state == "failed" && told.contains("strongroom source readopt cmdb"), "{told}");

    // Nobody is there to ask, and a plan changes nothing.
    let refused = place.run(&["source", "readopt", "cmdb"]).ended_with(2);
    assert!(refused.err.contains("clone") && refused.err.contains("--yes"), "{}", refused.err);
    let planned = place.json(&["source", "readopt", "cmdb", "--plan"]);
    assert_eq!((&planned["readopted"], &planned["remembered"]), (&false.into(), &Value::Null));
    assert!(ledgers(&place).is_empty());

    let readopted = place.json(&["source", "readopt", "cmdb", "--yes"]);
    assert_eq!((&readopted["readopted"], &readopted["sequence"]), (&true.into(), &2.into()));
    assert_eq!(place.json(&["source", "readopt", "cmdb", "--yes"])["readopted"], false, "there is nothing to do");
    assert_goes_on(&place, 3);
}

#[test]
fn slow_a_room_put_back_by_two_snapshots_goes_on_in_spite_of_a_pending_ledger() {
    let place = with_snapshots(1);
    let old = place.copy();
    for day in 10..12 {
        place.run(&["backup", "cmdb"]).done();
        place.day(day);
    }
    // The depot is on a volume of its own; the rest of the room comes back from an image that was made in a run.
    for folder in ["state", "cache"] {
        std::fs::remove_dir_all(place.room().join(folder)).unwrap();
        copy_dir(&old.room().join(folder), &place.room().join(folder));
    }
    std::fs::copy(ledger(&place), ledger(&place).with_file_name("ledger-pending")).unwrap();
    place.run(&["backup", "cmdb"]).ended_with(1);
    let readopted = place.json(&["source", "readopt", "cmdb", "--yes"]);
    assert_eq!((&readopted["remembered"], &readopted["sequence"]), (&1.into(), &3.into()));
    assert_eq!(ledgers(&place).len(), 1, "nothing is pending");
    assert_goes_on(&place, 4);
}

#[test]
fn a_newest_manifest_that_is_damaged_is_not_followed() {
    let place = with_snapshots(2);
    let newest = files_below(&place.room().join("depot/manifests")).pop().unwrap();
    let sound = std::fs::read(&newest).unwrap();
    std::fs::remove_file(ledger(&place)).unwrap();
    for at in [60, sound.len() - 9] {
        let mut damaged = sound.clone();
        damaged[at] ^= 1;
        std::fs::write(&newest, damaged).unwrap();
        let refused = place.run(&["source", "readopt", "cmdb", "--yes"]).ended_with(1);
        assert!(refused.err.contains("SR0015") && refused.err.contains("manifest 2 of cmdb"), "{}", refused.err);
    }
    // The group has committed it, so that the one before is not taken for the newest.
    std::fs::remove_file(&newest).unwrap();
    assert!(place.run(&["source", "readopt", "cmdb", "--yes"]).ended_with(1).err.contains("SR0078"));
    assert!(ledgers(&place).is_empty());
    std::fs::write(&newest, sound).unwrap();
    place.run(&["source", "readopt", "cmdb", "--yes"]).done();
    assert_goes_on(&place, 3);
}

#[test]
fn slow_of_a_host_and_its_clone_one_is_refused_each_time() {
    let place = with_snapshots(1);
    let clone = place.copy();
    std::fs::remove_dir_all(clone.room().join("depot")).unwrap();
    std::os::unix::fs::symlink(place.room().join("depot"), clone.room().join("depot")).unwrap();
    clone.run(&["backup", "cmdb"]).done();
    place.day(20);
    assert!(place.run(&["backup", "cmdb"]).ended_with(1).err.contains("SR0020"));
    place.run(&["source", "readopt", "cmdb", "--yes"]).done();
    assert_goes_on(&place, 3);
    let before = place.snapshots();
    assert!(clone.run(&["backup", "cmdb"]).ended_with(1).err.contains("SR0020"));
    assert_eq!(place.snapshots(), before);
}

#[test]
fn a_clone_that_went_on_in_a_depot_that_was_put_back_is_not_forked() {
    let place = with_snapshots(1);
    let clone = place.copy();
    place.run(&["backup", "cmdb"]).done();
    place.day(20);
    clone.run(&["backup", "cmdb"]).done();
    std::fs::remove_dir_all(place.room().join("depot")).unwrap();
    copy_dir(&clone.room().join("depot"), &place.room().join("depot"));
    let before = place.snapshots();
    assert!(place.run(&["backup", "cmdb"]).ended_with(1).err.contains("SR0020"));
    assert_eq!(place.snapshots(), before);
    assert!(place.run(&["source", "readopt", "cmdb", "--yes"]).ended_with(1).err.contains("SR0078"));

    // The lost snapshot is in no copy: the source begins anew, or the room forgets what the depot lacks.
    let other = place.copy();
    other.run(&["source", "rm", "cmdb", "--yes"]).done();
    other.run(&["source", "add", "cmdb", &place.url("cmdb.db")]).done();
    assert_eq!(other.json(&["backup", "cmdb"])["sequence"], 1);
    std::fs::rename(place.room().join("state/coordinator"), place.path("coordinator")).unwrap();
    place.run(&["source", "readopt", "cmdb", "--yes"]).done();
    assert_goes_on(&place, 3);
}

#[test]
fn what_follows_a_depot_that_was_put_back_rests_on_nothing_that_was_lost() {
    let place = with_snapshots(1);
    let kept = place.copy();
    place.run(&["backup", "cmdb"]).done();
    place.day(20);
    std::fs::remove_dir_all(place.room().join("depot")).unwrap();
    copy_dir(&kept.room().join("depot"), &place.room().join("depot"));

    // Where the room has forgotten the lost snapshot, too, nobody could show what the next one follows.
    let other = place.copy();
    std::fs::remove_dir_all(other.room().join("state/coordinator")).unwrap();
    let refused = other.run(&["backup", "cmdb"]).ended_with(1).err;
    assert!(refused.contains("SR0078") && refused.contains("strongroom source readopt cmdb"), "{refused}");
    other.run(&["source", "readopt", "cmdb", "--yes"]).done();
    let next = other.json(&["backup", "cmdb"]);
    assert_eq!((&next["sequence"], &next["protected"]), (&2.into(), &true.into()), "{next:#}");

    let first = place.json(&["show", &place.snapshots()[0]])["bytes_stored"].as_u64().unwrap();
    for (day, sequence, is_whole) in [(21, 3, true), (22, 4, false)] {
        let taken = place.json(&["backup", "cmdb"]);
        assert_eq!(taken["findings"].to_string().contains("everything is stored again"), is_whole, "{taken:#}");
        assert_eq!((&taken["sequence"], &taken["protected"]), (&sequence.into(), &true.into()), "{taken:#}");
        assert_eq!(taken["bytes_stored"].as_u64().unwrap() * 2 > first, is_whole, "{taken:#}");
        let to = place.url(&format!("back-{sequence}.db"));
        let id = taken["snapshot"].as_str().unwrap();
        assert_eq!(place.json(&["restore", id, "--to", &to])["verdict_equal"], true);
        place.day(day);
    }
}

#[test]
fn slow_a_sweep_of_kills_leaves_a_readoption_done_or_repeatable() {
    let test = "a_sweep_of_kills_leaves_a_readoption_done_or_repeatable";
    if !can_trace() {
        return not_run(test, "strace, and the right to use it");
    }
    let place = with_snapshots(2);
    std::fs::remove_file(ledger(&place)).unwrap();
    let words = ["source", "readopt", "cmdb", "--yes"];
    let outcomes = Sweep { name: "readoption process", faults: &CUT_OFF, most: 20 }.run(
        &place,
        |_| words.map(str::to_owned).to_vec(),
        |place, point| {
            let next = place.run(&["backup", "cmdb"]);
            if next.code != Some(0) {
                assert!(next.err.contains("SR0020"), "{point}: {next:#?}");
                place.run(&words).done();
                place.run(&["backup", "cmdb"]).done();
            }
            let verified = place.json(&["verify", "--read-data"]);
            assert_eq!((&verified["ok"], &verified["snapshots"]), (&true.into(), &3.into()), "{point}");
        },
    );
    assert!(outcomes.of("killed") > 2);
}
