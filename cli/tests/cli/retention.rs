//! Retention, holds, garbage collection and erasure, in a stopped room, in an object store and with daemons.

mod history;
mod tags;
mod pruning;

use serde_json::{Value, json};
use strongroom_testkit::emulator::{Emulator, s3_credentials};

use crate::harness::{Place, files_below};
use crate::hosts::{join, start};
use crate::up::{Running, wait_for};

const TABLE: &str = "CREATE TABLE ci (id INTEGER PRIMARY KEY, name TEXT);
    WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 200) INSERT INTO ci SELECT i, hex(randomblob(8)) FROM n";

fn room(options: &[&str], keep: &str) -> Place {
    let place = Place::empty();
    place.run(&[&["init"], options].concat()).done();
    place.source("cmdb", TABLE);
    place.run(&["source", "set", "cmdb", "--keep", keep]).done();
    place
}

/// Changes a record and takes a snapshot, whose id it returns.
fn back_up(place: &Place, options: &[&str]) -> String {
    place.change("cmdb.db", "UPDATE ci SET name = hex(randomblob(8)) WHERE id = 1");
    place.json(&[&["backup", "cmdb"], options].concat())["snapshot"].as_str().unwrap().to_owned()
}

/// Two chains of two snapshots.
fn two_chains(place: &Place) -> [String; 4] {
    [&[][..], &[], &["--full"], &[]].map(|options| back_up(place, options))
}

fn packs(place: &Place, host: &str) -> usize {
    files_below(&place.path(host)).iter().filter(|path| path.to_string_lossy().contains("/packs/")).count()
}

fn column(rows: &Value, key: &str) -> Value {
    rows.as_array().unwrap().iter().map(|row| row[key].clone()).collect()
}

fn restores(place: &Place, snapshot: &str) {
    let restored = place.json(&["restore", snapshot, "--to", &place.url(&format!("{snapshot}.db"))]);
    assert_eq!(restored["root_equal"], true);
}

fn rescued(place: &Place) -> Value {
    place.json(&["rescue", "--depot", "room/depot", "--key", "room/keys/room.key", "--ls", "--read-data"])
}

#[test]
fn slow_a_forgotten_snapshot_can_be_brought_back_until_its_chain_is_collected() {
    let place = room(&[], "last=1");
    let ids = two_chains(&place);
    let plan = place.json(&["forget", "cmdb", "--plan"]);
    assert_eq!(column(&plan["sources"][0]["snapshots"], "reason"), json!(["no_rule", "no_rule", "no_rule", "newest"]));
    assert_eq!(column(&plan["sources"][0]["snapshots"], "goes_tomorrow"), json!([false, false, false, true]));
    place.run(&["forget", "cmdb"]).ended_with(2);
    assert!(place.run(&["forget", "cmdb@latest", "--yes"]).ended_with(20).err.contains("SR0105"));
    assert_eq!(place.snapshots(), ids);

    let stored = packs(&place, "room/depot");
    place.run(&["forget", "--yes"]).done();
    assert_eq!(place.snapshots(), ids[3..]);
    assert!(place.run(&["show", &ids[0]]).ended_with(1).err.contains("SR0104"));
    assert_eq!(column(&rescued(&place)["snapshots"], "forgotten"), json!([true, true, true, false]));
    assert_eq!(place.json(&["gc"])["sources"][0]["freed_bytes"], 0);
    assert_eq!(place.json(&["forget", "--undo", &ids[0]])["forgotten_again"], true);
    restores(&place, &ids[0]);
    place.run(&["forget", &ids[0], "--yes"]).done();

    // Time alone does not empty the trash of a stopped room.
    place.set_clocks_ahead(4);
    let plan = place.json(&["gc", "--plan"]);
    assert_eq!(plan["sources"][0]["freed_bytes"], 0);
    assert!(
        plan["sources"][0]["in_trash_bytes"].as_u64() > Some(0)
            && plan["sources"][0]["in_chain_bytes"].as_u64() > Some(0)
    );
    assert!(plan["sources"][0]["recoverable_until"].is_string());
    for _ in 0..2 {
        place.run(&["backup", "cmdb"]).done();
    }
    assert_eq!(packs(&place, "room/depot"), stored);
    place.run(&["backup", "cmdb"]).done();
    assert!(packs(&place, "room/depot") < stored);
    assert!(place.run(&["forget", "--undo", &ids[2]]).ended_with(1).err.contains("SR0104"));
    assert_eq!(rescued(&place)["deleted"], 2);
    assert_eq!(place.json(&["verify", "--read-data"])["forgotten"], 4);
    restores(&place, "latest");

    let before = place.snapshots();
    std::fs::remove_dir_all(place.room().join("state/coordinator")).unwrap();
    assert_eq!(place.snapshots(), before, "a rebuilt coordinator knows what was forgotten");
    assert_eq!(place.json(&["backup", "cmdb"])["protected"], true);
    assert_eq!(place.json(&["verify"])["ok"], true);

    let pack = files_below(&place.room().join("depot/packs")).remove(0);
    std::fs::remove_file(pack).unwrap();
    assert_eq!(
        place.run(&["verify", "--json"]).documents().pop().unwrap()["ok"],
        false,
        "a missing pack is still a fault"
    );
}

#[test]
fn a_hold_beats_rules_single_deletions_and_erasure() {
    let place = room(&[], "last=1");
    let ids = two_chains(&place);
    place.run(&["forget", &ids[1], "--yes"]).done();
    let hold = place.json(&["hold", "add", &ids[1], "--reason", "case 4711"]);
    assert_eq!(place.snapshots(), ids, "it came out of the trash");
    place.run(&["hold", "add", "cmdb", "--until", "2001-01-01", "--reason", "nothing so old"]).done();
    assert_eq!(column(&place.json(&["hold", "ls"]), "snapshots"), json!([1, 0]));
    assert!(place.run(&["forget", &ids[1], "--yes"]).ended_with(20).err.contains("case 4711"));
    place.run(&["forget", "--yes"]).done();
    assert_eq!(place.json(&["gc", "--trash-period", "0s", "--yes"])["sources"][0]["freed_bytes"], 0);
    restores(&place, &ids[1]);

    assert!(place.run(&["source", "erase", "cmdb", "--yes"]).ended_with(20).err.contains("still registered"));
    place.run(&["source", "rm", "cmdb", "--yes"]).done();
    assert!(place.run(&["source", "erase", "cmdb", "--yes"]).ended_with(20).err.contains("2 holds"));
    for id in column(&place.json(&["hold", "ls"]), "hold").as_array().unwrap() {
        place.run(&["hold", "release", id.as_str().unwrap(), "--reason", "closed", "--yes"]).done();
    }
    std::fs::create_dir(place.room().join("depot/damaged")).unwrap();
    std::fs::write(place.room().join("depot/damaged/old.pack"), "evidence").unwrap();
    let pack = files_below(&place.room().join("depot/packs")).remove(0);
    let quarantined = place.room().join("depot/damaged").join(pack.file_name().unwrap());
    std::fs::copy(pack, &quarantined).unwrap();
    assert_eq!(place.json(&["source", "erase", "cmdb", "--yes"])["done"], true);
    assert_eq!((packs(&place, "room/depot"), files_below(&place.room().join("depot/manifests")).len()), (0, 0));
    assert!(place.room().join("depot/damaged/old.pack").exists() && !quarantined.exists());
    place.run(&["audit", "export", "--output", "audit.jsonl"]).done();
    let log = std::fs::read_to_string(place.path("audit.jsonl")).unwrap();
    for expected in
        [&format!("{} number 2: case 4711", hold["hold"].as_str().unwrap()), "snapshot.forget", "erasure.confirm"]
    {
        assert!(log.contains(expected), "{expected}: {log}");
    }
}

#[test]
fn a_clock_jump_and_a_mass_deletion_pause_deletion_until_an_operator_resumes_it() {
    let place = room(&[], "last=1");
    let paused = |why: &str, snapshots: usize| {
        let status = place.run(&["status"]).out;
        assert!(status.contains("deletion is paused") && status.contains(why), "{status}");
        place.run(&["forget", "cmdb", "--yes"]).ended_with(20);
        assert_eq!(place.snapshots().len(), snapshots);
        place.run(&["forget", "cmdb", "--resume", "--yes"]).done();
        assert_eq!(place.snapshots().len(), 1);
    };
    two_chains(&place);
    place.set_clocks_ahead(3_650);
    back_up(&place, &[]);
    paused("jumped forward", 5);
    place.change("cmdb.db", "DELETE FROM ci WHERE id > 20");
    back_up(&place, &[]);
    paused("from 200 to 20 records", 2);
}

#[test]
fn slow_gaps_that_a_stopped_room_tolerates_are_no_clock_jump_once_it_is_up() {
    let place = room(&[], "daily=30");
    back_up(&place, &[]);
    // Before the first `up`, and between two later ones.
    for (days, is_first) in [(5, true), (10, false)] {
        place.set_clocks_ahead(days);
        if !is_first {
            back_up(&place, &[]);
        }
        let _up = if is_first { Running::up(&place) } else { Running::again(&place) };
        back_up(&place, &[]);
        let status = place.run(&["status"]).out;
        assert!(status.contains("cmdb") && !status.contains("deletion is paused"), "{status}");
    }
}

#[test]
fn retention_stays_inactive_until_forget_is_run_and_then_goes_by_the_manifests_times() {
    let place = room(&[], "last=1");
    let ids = two_chains(&place);
    // A rebuilt coordinator, like an upgraded one, has never applied retention.
    place.set_clocks_ahead(10);
    std::fs::remove_dir_all(place.room().join("state/coordinator")).unwrap();
    place.run(&["source", "set", "cmdb", "--keep", "days_max=5"]).done();
    let newest = back_up(&place, &[]);
    assert!(place.run(&["status"]).done().out.contains("Retention is inactive for cmdb"));
    place.run(&["gc"]).done();
    assert_eq!(place.snapshots()[..4], ids);
    assert_eq!(place.json(&["forget", "cmdb", "--yes"])["sources"][0]["activates"], true);
    assert_eq!(place.snapshots(), [newest]);
    assert!(!place.run(&["status"]).done().out.contains("inactive"));
}

#[test]
fn slow_gc_deletes_orphans_expired_safety_copies_and_removed_sources_that_have_run_out() {
    let place = room(&[], "daily=2");
    back_up(&place, &[]);
    let (copy, before) = (place.copy(), packs(&place, "room/depot"));
    back_up(&copy, &["--full"]);
    for pack in files_below(&copy.room().join("depot/packs")) {
        let here = place.room().join(pack.strip_prefix(copy.room()).unwrap());
        std::fs::create_dir_all(here.parent().unwrap()).unwrap();
        std::fs::write(here, std::fs::read(pack).unwrap()).unwrap();
    }
    let planned = place.json(&["gc", "--plan"])["sources"][0]["freed_bytes"].clone();
    assert!(planned.as_u64() > Some(0) && packs(&place, "room/depot") > before);
    assert_eq!(place.json(&["gc"])["sources"][0]["freed_bytes"], planned);
    assert_eq!(packs(&place, "room/depot"), before);

    place.change("cmdb.db", "DELETE FROM ci WHERE id = 7");
    place.run(&["restore", "cmdb@latest", "--record", "ci:7", "--to", &place.url("cmdb.db"), "--yes"]).done();
    place.run(&["source", "rm", "cmdb", "--yes"]).done();
    assert_eq!(place.json(&["gc"])["safety_copies"], 0);
    assert_eq!(place.json(&["forget", "--plan"])["sources"][0]["snapshots"][0]["keep"], true);
    place.set_clocks_ahead(31);
    place.run(&["forget", "--yes"]).done();
    assert_eq!(place.json(&["gc", "--trash-period", "0s", "--yes"])["safety_copies"], 1);
    assert_eq!((packs(&place, "room/depot"), files_below(&place.room().join("state/restores")).len()), (0, 0));
}

#[test]
fn slow_policies_take_presets_a_chain_age_and_a_quota_and_wrong_input_is_refused() {
    let place = room(&[], "GDPR,daily=7");
    assert!(place.run(&["schedule", "show", "cmdb"]).done().out.contains("daily=7,days_max=28"));
    assert_eq!(column(&place.json(&["forget", "--presets"]), "preset"), json!(["sox", "hipaa", "gdpr"]));
    assert_eq!(
        place.run(&["status", "--json"]).documents()[0]["sources"][0]["retention"]["quota_bytes"],
        100_u64 << 30
    );
    place.run(&["source", "set", "cmdb", "--full-every", "2d"]).done();
    back_up(&place, &[]);
    let increment = place.json(&["backup", "cmdb"])["bytes_stored"].as_u64().unwrap();
    place.set_clocks_ahead(2);
    assert!(place.json(&["backup", "cmdb"])["bytes_stored"].as_u64().unwrap() > increment + 1_000);
    place.run(&["source", "set", "cmdb", "--quota", "1kB"]).done();
    assert!(place.run(&["backup", "cmdb"]).err.contains("--quota"));
    assert!(place.run(&["status"]).out.contains("of its quota"));
    place.run(&["source", "set", "cmdb", "--quota", "unlimited"]).done();
    back_up(&place, &[]);
    let wrong: [(&[&str], i32); 9] = [
        (&["source", "set", "cmdb", "--keep", "pci"], 2),
        (&["source", "set", "cmdb", "--keep", "days_min=9,days_max=3"], 2),
        (&["source", "set", "cmdb", "--full-every", "36h"], 2),
        (&["gc", "--trash-period", "soon"], 2),
        (&["hold", "add", "cmdb", "--reason", " "], 2),
        (&["hold", "add", "cmdb", "--reason", "x", "--from", "2020-02-01", "--until", "2020-01-01"], 2),
        (&["hold", "release", "zz", "--reason", "x"], 1),
        (&["forget", "nothing"], 1),
        (&["forget", "--undo", "cmdb@latest"], 1),
    ];
    for (arguments, code) in wrong {
        place.run(arguments).ended_with(code);
    }
}

#[test]
fn slow_an_object_store_loses_every_version_but_nothing_that_is_locked() {
    let Some(moto) = Emulator::moto("cli::retention::an_object_store", &[]) else { return };
    let (_folder, credentials) = s3_credentials();
    let lockable = "x-amz-bucket-object-lock-enabled: true\r\n";
    for (bucket, header, lock) in
        [("plain", "", ""), ("versioned", lockable, ""), ("locked", lockable, "&lock=governance&lock_days=3")]
    {
        moto.make_bucket(bucket, header);
        let url = format!("s3://{bucket}/cmdb?endpoint=http://{}&credentials_file={credentials}{lock}", moto.address);
        let place = room(&["--depot", &url], "last=2");
        let ids = two_chains(&place);
        let versions = || moto.ask("GET", &format!("/{bucket}?versions"), "").1.matches(".pack</Key>").count();
        let before = versions();
        place.run(&["forget", "--yes"]).done();
        let collected = place.json(&["gc", "--trash-period", "0s", "--yes"]);
        assert_eq!(collected["sources"][0]["locked_until"].is_string(), !lock.is_empty(), "{bucket}");
        assert_eq!(versions(), if lock.is_empty() { before / 2 } else { before }, "{bucket}");
        let manifests = moto.ask("GET", &format!("/{bucket}?versions"), "").1.matches(".manifest</Key>").count();
        assert_eq!(manifests, if lock.is_empty() { 3 } else { 4 }, "{bucket}");
        restores(&place, &ids[2]);
        assert_eq!(place.json(&["verify"])["ok"], true);
        if !lock.is_empty() {
            place.run(&["source", "set", "cmdb", "--keep", "days_min=400"]).done();
            place.run(&["gc"]).done();
            place.run(&["source", "rm", "cmdb", "--yes"]).done();
            let pending =
                place.run(&["source", "erase", "cmdb", "--yes", "--json"]).ended_with(3).documents().remove(0);
            let year = |time: &Value| time.as_str().unwrap()[..4].to_owned();
            let (extended, short) = (&pending["depots"][0]["locked_until"], &collected["sources"][0]["locked_until"]);
            assert!(year(extended) > year(short), "the lock follows days_min: {extended} {short}");
        }
    }
}

#[test]
fn slow_daemons_apply_retention_on_a_schedule_and_a_depot_that_was_away_follows() {
    let place = Place::empty();
    place.run(&["init", "--site", "berlin", "--jurisdiction", "DE"]).done();
    place.run(&["site", "add", "bonn", "--region", "bonn", "--jurisdiction", "DE"]).done();
    place.source("cmdb", TABLE);
    let first = back_up(&place, &[]);
    let _berlin = Running::up(&place);
    join(&place, "bonn", "depot");
    let bonn = start(&place, "bonn");
    place.run(&["source", "set", "cmdb", "--copies", "2", "--regions", "2", "--keep", "last=1"]).done();
    wait_for(&place, "a second copy", || packs(&place, "bonn") > 0);
    let chain = packs(&place, "bonn");
    wait_for(&place, "a protected full snapshot", || place.run(&["backup", "cmdb", "--full"]).code == Some(0));
    drop(bonn);

    place.run(&["gc", "--trash-period", "2s", "--yes"]).done();
    wait_for(&place, "a deletion", || packs(&place, "room/depot") == chain);
    assert!(!place.snapshots().contains(&first) && packs(&place, "bonn") > chain);
    let bonn = start(&place, "bonn");
    wait_for(&place, "a deletion in Bonn", || packs(&place, "bonn") == chain);
    wait_for(&place, "a verification", || place.run(&["verify", "--read-data"]).code == Some(0));
    assert_eq!(packs(&place, "room/depot"), chain);
    restores(&place, "latest");

    drop(bonn);
    wait_for(&place, "a removal", || place.run(&["source", "rm", "cmdb", "--yes"]).code == Some(0));
    assert!(place.run(&["source", "erase", "cmdb", "--yes", "--timeout", "2"]).ended_with(3).err.contains("bonn"));
    let _bonn = start(&place, "bonn");
    wait_for(&place, "all confirmations", || place.run(&["source", "erase", "cmdb"]).code == Some(0));
    assert_eq!((packs(&place, "room/depot"), packs(&place, "bonn")), (0, 0));
}
