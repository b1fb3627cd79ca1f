//! Commands that go through an agent, and the features of daemons that rooms have too.

use std::sync::Arc;

use strongroom_testkit::copy_dir::copy_dir;
use strongroom_testkit::emulator::{Emulator, s3_credentials};

use super::installed;
use super::site::Site;
use crate::harness::{Place, files_below, holding, sample};
use crate::support::daemons::Daemons;

const KEY: &str = "--key=keys/DE.key";

fn empty() -> Site {
    let place = Arc::new(Place::empty());
    Site::new(Arc::clone(&place), Daemons::found(place, "m0"))
}

/// A cluster with the paused source `crm`, which has a snapshot and whose names all contain `planted`.
fn with_source(depots: &[&str]) -> Site {
    let mut site = empty();
    for depot in depots {
        site.enrol_depot(depot);
    }
    site.enrol_agent("a1");
    site.protect("crm", &site.place.url(site.place.plant()), "a1", u8::try_from(depots.len()).unwrap());
    site.daemons.ask(&["schedule", "pause", "crm"]).done();
    site.daemons.ask(&["backup", "crm"]).done();
    site
}

#[test]
fn slow_names_and_errors_of_a_source_are_shown_only_with_a_key() {
    let mut site = with_source(&["d1"]);
    site.place.change("planted-file.db", "INSERT INTO planted_class VALUES (2, 'more')");
    let drift = site.daemons.json(&["drift", "crm"]);
    assert_eq!((&drift["equal"], &drift["totals"]["added"]), (&false.into(), &1.into()));
    assert_eq!(site.daemons.json(&["source", "inspect", "crm"])["redacted"], true);
    site.place.json(&["key", "create", "other-keys", "--recovery", "DE"]);
    let check = |command: &[&str], code| {
        for key in [&[][..], &["--key=other-keys/DE.key"]] {
            let hidden = site.daemons.ask(&[command, key].concat()).ended_with(code);
            assert!(!format!("{hidden:?}").contains("planted") && hidden.err.contains("--key"), "{hidden:#?}");
        }
        let shown = site.daemons.ask(&[command, &[KEY]].concat()).ended_with(code);
        assert!(format!("{shown:?}").contains("planted"), "{shown:#?}");
    };
    check(&["drift", "crm"], 0);
    check(&["source", "inspect", "crm"], 0);
    std::fs::remove_file(site.place.path("planted-file.db")).unwrap();
    let in_room = site.place.run(&["source", "inspect", &site.place.url("planted-file.db")]).code.unwrap();
    check(&["backup", "crm"], in_room);
    check(&["drift", "crm"], in_room);
    check(&["source", "test", "crm", "--details"], 26);
    assert!(!site.log("m0").contains("planted"));
    site.daemons.kill("m0");
    assert_eq!(holding(&site.place.path("m0"), "planted"), Vec::<String>::new());
}

#[test]
fn slow_wrong_requests_and_an_absent_agent_get_a_specific_error() {
    let mut site = with_source(&["d1"]);
    std::fs::write(site.place.path("own.toml"), site.place.run(&["profile", "show", "netbox"]).done().out).unwrap();
    for (command, code, text) in [
        (&["backup", "erp"][..], 1, "The sources are: crm."),
        (&["backup", "sqlite:other.db"], 2, "--agent DIR"),
        (&["backup", "crm", "--profile", "own.toml"], 2, "built-in profile"),
        (&["verify", "--live", "crm", "--against", "crm@latest", KEY], 2, "--agent DIR"),
        (&["source", "readopt", "crm"], 2, "--agent DIR"),
    ] {
        let refused = site.daemons.ask(command).ended_with(code);
        assert!(refused.err.contains(text), "{refused:#?}");
    }
    let snapshots = site.snapshots("crm").len();
    site.kill("a1");
    for command in ["backup", "drift"] {
        let refused = site.daemons.ask(&[command, "crm", "--patience", "3"]).ended_with(1);
        assert!(refused.err.contains("SR0100"), "{refused:#?}");
    }
    site.start("a1");
    // The refused backup left no run behind.
    assert_eq!(site.daemons.json(&["backup", "crm"])["sequence"], snapshots + 1);
}

#[test]
fn verify_reads_every_copy_and_names_the_depot_with_a_corrupt_one() {
    let site = with_source(&["d1", "d2"]);
    site.wait_for("crm", 1);
    assert_eq!(site.daemons.json(&["verify", "--read-data", KEY])["depots"].as_array().unwrap().len(), 2);
    let packs = files_below(&site.depot_of("d2", "crm").join("packs"));
    let mut bytes = std::fs::read(&packs[0]).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&packs[0], bytes).unwrap();
    let found = site.daemons.ask(&["verify", "--read-data", KEY]);
    assert!(found.err.contains("verification found faults"), "{found:#?}");
    assert!(found.out.contains("depot d2") && !found.out.contains("depot d1"), "{found:#?}");
}

const READOPT: [&str; 6] = ["source", "readopt", "crm", "--agent=a1", KEY, "--yes"];

/// Leaves the agent stopped, in its state from before the newest snapshot. Returns that snapshot's sequence number.
fn put_agent_back(site: &mut Site) -> u64 {
    let (agent, old) = (site.place.path("a1"), tempfile::tempdir().unwrap());
    site.kill("a1");
    copy_dir(&agent, old.path());
    site.start("a1");
    site.place.change("planted-file.db", "INSERT INTO planted_class VALUES (2, 'later')");
    let newest = site.daemons.json(&["backup", "crm"])["sequence"].as_u64().unwrap();
    site.kill("a1");
    for part in ["sources", "spool", "cache"] {
        std::fs::remove_dir_all(agent.join(part)).unwrap();
        copy_dir(&old.path().join(part), &agent.join(part));
    }
    newest
}

#[test]
fn slow_an_agent_restored_from_an_old_copy_continues_after_readopt() {
    let mut site = with_source(&["d1"]);
    let newest = put_agent_back(&mut site);
    site.start("a1");
    site.daemons.ask(&["source", "inspect", "crm"]).done();
    assert!(site.daemons.ask(&READOPT).ended_with(11).err.contains("Stop the agent"));
    site.kill("a1");
    assert_eq!(site.daemons.json(&READOPT)["readopted"], true);
    site.start("a1");
    assert_eq!(site.daemons.json(&["backup", "crm"])["sequence"], newest + 1);
    assert_eq!(site.daemons.json(&["verify", KEY])["ok"], true);
}

#[test]
fn readopt_continues_after_a_snapshot_that_no_depot_has() {
    let mut site = with_source(&["d1"]);
    let newest = put_agent_back(&mut site);
    let manifests = files_below(&site.depot_of("d1", "crm").join("manifests"));
    std::fs::remove_file(manifests.iter().max().unwrap()).unwrap();
    site.place.run(&["depot", "scrub", "d1"]).done();
    site.daemons.wait_for("the loss", |_| site.snapshots("crm").iter().any(|it| it["damaged"] == true));

    let readopted = site.daemons.ask(&READOPT).done();
    assert!(format!("{readopted:?}").contains(&format!("intact copy of snapshot {newest}")), "{readopted:#?}");
    site.start("a1");
    let next = site.daemons.json(&["backup", "crm"]);
    assert_eq!((&next["sequence"], &next["protected"]), (&(newest + 1).into(), &true.into()));
    assert!(site.daemons.ask(&["export", "crm@latest", "--format=jsonl", KEY]).done().out.contains("later"));
}

#[test]
fn slow_rescue_takes_the_top_directory_of_a_depot() {
    let mut site = with_source(&["d1"]);
    sample(&site.place);
    site.protect("cmdb", &site.place.url("cmdb.db"), "a1", 1);
    site.daemons.ask(&["backup", "cmdb"]).done();
    site.stop_all();
    let rescue = ["rescue", "--depot", "d1", KEY, "--to", &site.place.url("back.db")];
    let ambiguous = site.place.run(&rescue);
    assert!(ambiguous.err.contains("holds 2 sources") && ambiguous.err.contains("crm"), "{ambiguous:#?}");
    assert_eq!(site.place.json(&[&rescue[..], &["--source", "crm"]].concat())["records_written"], 1);
    let listed = site.place.run(&["rescue", "--depot", "d1", KEY, "--ls"]).done().out;
    assert!(listed.contains("crm") && listed.contains("cmdb"), "{listed}");
}

#[test]
fn slow_a_scheduled_fips_backup_reaches_seaweedfs_through_a_depot_daemon() {
    let Some(store) = Emulator::seaweedfs("a_scheduled_fips_backup_reaches_seaweedfs_through_a_depot_daemon") else {
        return;
    };
    store.make_bucket("depot", "");
    let (_directory, credentials) = s3_credentials();
    let url = format!("s3://depot/d1?endpoint=http://{}&credentials_file={credentials}", store.address);
    let mut site = empty();
    let address = site.place.address_of("d1");
    site.enrol("depot", "d1", "here", &["--listen", &address, "--capacity", "1000000000", "--store", &url, "--fips"]);
    site.enrol("agent", "a1", "here", &["--fips"]);
    sample(&site.place);
    let add = ["source", "add", "cmdb", &site.place.url("cmdb.db"), "--agent=a1"];
    let mixed = site.daemons.ask(&[&add[..], &["--keyring=keys/domain.keyring"]].concat()).ended_with(2);
    assert!(mixed.err.contains("key create --fips"), "{mixed:#?}");
    site.place.json(&["key", "create", "fips", "--recovery", "DE", "--fips"]);
    site.daemons.ask(&[&add[..], &["--keyring=fips/domain.keyring"]].concat()).done();
    // Nobody requests this run: the scheduler starts it.
    site.wait_for("cmdb", 1);
    assert_eq!(site.daemons.json(&["verify", "--read-data", "--key=fips/DE.key"])["ok"], true);
    assert_eq!(site.daemons.json(&["source", "inspect", "cmdb", "--key=fips/DE.key"])["redacted"], false);
    site.stop_all();
    let rescued =
        site.place.json(&["rescue", "--depot", &url, "--key=fips/DE.key", "--to", &site.place.url("back.db")]);
    assert_eq!(rescued["root_equal"], true);
}

#[test]
fn slow_removing_a_source_deletes_its_files_on_the_agent() {
    let site = installed();
    site.run("cmdb", 1);
    let id = site.daemons.json(&["source", "ls"])[0]["id"].as_str().unwrap().to_owned();
    let files = || {
        let all = files_below(&site.place.path("a1")).into_iter().map(|it| it.display().to_string());
        all.filter(|it| it.contains(&id) && !it.contains("/residency/")).collect::<Vec<_>>()
    };
    assert!(files().iter().any(|it| it.contains("/cache/")));
    site.daemons
        .wait_for("a removal", |it| it.ask(&["source", "rm", "cmdb", "--agent", "a1", "--yes"]).code == Some(0));
    assert_eq!(files(), Vec::<String>::new());
}

#[test]
fn slow_a_backup_beyond_the_quota_says_how_to_raise_it() {
    let site = installed();
    site.run("cmdb", 1);
    site.daemons.ask(&["schedule", "set", "cmdb", "--quota", "1kB"]).done();
    site.place.day(1);
    let failed = site.daemons.ask(&["backup", "cmdb", "--key", "keys/DE.key"]).ended_with(1);
    assert!(failed.err.contains("--quota"), "{}", failed.err);
}
