//! A group with depots and agents, all of them processes of the program: snapshots are taken, protected and restored.

mod delta_manifests;
mod jobs;
mod kills;
mod modes;
pub(crate) mod site;
mod same_answers;
mod faults;

use std::sync::Arc;

use rusqlite::Connection;
use site::Site;
use strongroom_platform::clock::{Clock as _, SystemClock};

use crate::harness::{Place, files_below, holding, metrics, sample, stands_in, unpacked};
use crate::support::daemons::Daemons;

/// A group of one member, two depots, and an agent that protects a sample CMDB.
pub(crate) fn installed() -> Site {
    let place = Arc::new(Place::empty());
    sample(&place);
    let daemons = Daemons::found(Arc::clone(&place), "m0");
    let mut site = Site::new(place, daemons);
    for depot in ["v1", "v2"] {
        site.enrol_depot(depot);
    }
    site.enrol_agent("a1");
    site.protect("cmdb", &site.place.url("cmdb.db"), "a1", 2);
    site
}

#[test]
fn slow_a_run_is_told_under_one_id_by_all_who_take_part_in_it() {
    let site = installed();
    // The group orders the first run by itself; the one that is asked for is the next.
    site.wait_for("cmdb", 1);
    site.place.day(1);
    let run = site.run("cmdb", 2);
    for name in ["a1", "v1", "v2", "m0"] {
        site.daemons.wait_for("a run that all tell of", |_| site.log(name).contains(&run));
        for line in site.log(name).lines().filter(|line| line.contains(&run)) {
            let line: serde_json::Value = serde_json::from_str(line).unwrap();
            assert!(line["timestamp"].is_string() && line["message"].is_string(), "{line}");
        }
    }
}

#[test]
fn a_snapshot_goes_from_a_source_to_two_depots_and_back_with_nothing_but_a_folder_and_a_key() {
    let mut site = installed();
    for snapshots in 1..4 {
        site.run("cmdb", snapshots);
        site.place.day(snapshots as u64);
    }
    site.run("cmdb", 4);
    site.stop_all();
    for depot in ["v1", "v2"] {
        let target = format!("sqlite:{}", site.place.path(&format!("{depot}.db")).display());
        let folder = site.depot_of(depot, "cmdb").display().to_string();
        let restored = site.place.json(&["rescue", "--depot", &folder, "--key", "keys/DE.key", "--to", &target]);
        assert_eq!(restored["root_equal"], true, "{restored}");
    }
}

#[test]
fn a_host_restores_what_its_agent_took_while_nobody_else_is_there() {
    let mut site = installed();
    site.wait_for("cmdb", 1);
    for snapshots in 2..4 {
        site.run("cmdb", snapshots);
        site.place.day(snapshots as u64);
    }
    let shown = site.daemons.json(&["show", "cmdb@latest", "--key", "keys/DE.key"]);
    assert_eq!((&shown["protected"], shown["places"].as_array().map(Vec::len)), (&true.into(), Some(2)), "{shown}");
    site.stop_all();
    site.daemons.kill("m0");
    let (place, agent) = (&site.place, site.place.path("a1").display().to_string());
    let to = |name: &str| format!("sqlite:{}", place.path(name).display());
    let listed = place.json(&["snapshots", "cmdb", "--from-agent", &agent]);
    assert!(
        listed.as_array().unwrap().len() >= 3 && listed.to_string().contains(shown["snapshot"].as_str().unwrap()),
        "{listed}"
    );
    let plan = place.json(&["restore", "cmdb@latest", "--from-agent", &agent, "--to", &to("whole.db"), "--plan"]);
    assert!(plan["findings"].to_string().contains("needs no depot"), "{plan}");
    assert!(!place.path("whole.db").exists());
    let restored = place.json(&["restore", "cmdb@latest", "--from-agent", &agent, "--to", &to("whole.db")]);
    assert_eq!(restored["root_equal"], true, "{restored}");

    // Of what it lacks the plan tells, and nothing is begun.
    let cache = place.path("a1/cache");
    let packs = files_below(&cache).into_iter().filter(|file| file.extension().is_some_and(|it| it == "pack"));
    packs.for_each(|pack| std::fs::remove_file(pack).unwrap());
    let refused = place.run(&["restore", "cmdb@latest", "--from-agent", &agent, "--to", &to("other.db")]);
    assert!(refused.err.contains("only depots have"), "{}", refused.err);
    let plan = place.run(&["restore", "cmdb@latest", "--from-agent", &agent, "--to", &to("other.db"), "--plan"]);
    assert!(plan.err.contains("only depots have"), "{}{}", plan.out, plan.err);
    assert!(!place.path("other.db").exists());
}

#[test]
fn slow_no_file_of_members_and_depots_names_what_lies_below_a_source() {
    let mut site = installed();
    let planted = site.place.plant();
    site.protect("word-of-an-operator", &site.place.url(planted), "a1", 2);
    site.run("word-of-an-operator", 1);
    site.place.change(planted, "INSERT INTO planted_class VALUES (2, 'another planted value')");
    site.run_until_protected("word-of-an-operator");
    std::fs::remove_file(site.place.path(planted)).unwrap();
    site.daemons.wait_for("a run that has failed", |daemons| {
        daemons.ask(&["schedule", "run", "word-of-an-operator"]);
        site.log("m0").contains("Failed { code")
    });

    // Members join by the log; after a recovery they can't, and get the state.
    site.daemons.join("m1");
    let knows = |it: &Daemons, name: &str| it.ask_at(name, &["source", "ls"]).out.contains("word-of-an-operator");
    site.daemons.wait_for("a member that knows the source", |it| knows(it, "m1"));
    let backup = site.place.path("group.state").display().to_string();
    site.daemons.ask(&["coordinator", "backup", "--out", &backup]).done();
    for name in ["m0", "m1"] {
        site.daemons.kill(name);
    }
    site.recover("m0", "anew", &backup);
    site.daemons.join("m2");
    site.daemons.wait_for("a member that has received the state", |it| {
        knows(it, "m2") && site.log("m2").contains("a snapshot was installed")
    });
    site.stop_all();
    for name in ["m0", "m1", "anew", "m2", "v1", "v2", "a1"] {
        site.daemons.kill(name);
        assert_eq!(holding(&site.place.path(name), "planted"), Vec::<String>::new());
        let is_member = !["v1", "v2", "a1"].contains(&name);
        assert_eq!(!holding(&site.place.path(name), "word-of-an-operator").is_empty(), is_member, "{name}");
        assert!(!is_member || !stands_in("planted", site.log(name).as_bytes()), "the log of {name}");
    }
    // A depot's copy may be older than the source.
    assert!(stands_in("word-of-an-operator", &unpacked(backup.as_ref())));
    let copies = files_below(&site.place.path("v1/group/states")).into_iter().chain([backup.into()]);
    for copy in copies {
        assert!(!stands_in("planted", &unpacked(&copy)), "{}", copy.display());
    }
}

#[test]
fn slow_a_group_that_comes_back_from_an_old_copy_gets_its_newest_snapshots_back_from_its_depots() {
    let mut site = installed();
    site.wait_for("cmdb", 1);
    let backup = site.place.path("group.state").display().to_string();
    site.daemons.ask(&["coordinator", "backup", "--out", &backup]).done();
    // Depots keep copies by themselves, one an hour, and a recovery finds them in their folders.
    let states = |site: &Site, depot: &str| files_below(&site.place.path(depot).join("group/states")).len();
    site.daemons.wait_for("a copy in each depot", |_| states(&site, "v1") > 0 && states(&site, "v2") > 0);
    for snapshots in 2..4 {
        site.place.day(snapshots as u64);
        site.run("cmdb", snapshots);
    }
    let before: Vec<String> = site.snapshots("cmdb").iter().map(|it| it["snapshot"].to_string()).collect();
    let vault = site.place.path("v1").display().to_string();
    let found = site.place.json(&["coordinator", "recover", "--plan", "--depot", &vault]);
    assert_eq!((&found["plan"]["epoch"], &found["lacking"][0]["last"]), (&2.into(), &before.len().into()), "{found}");

    site.daemons.kill("m0");
    std::fs::remove_dir_all(site.daemons.folder("m0")).unwrap();
    site.recover("m0", "anew", &backup);
    site.wait_for("cmdb", before.len());
    let after: Vec<String> = site.snapshots("cmdb").iter().map(|it| it["snapshot"].to_string()).collect();
    assert_eq!(after, before);
    site.place.day(4);
    site.run_until_protected("cmdb");
    assert!(site.snapshots("cmdb").len() > before.len());
}

#[test]
fn slow_a_group_that_is_lost_with_all_copies_of_its_state_is_put_together_from_its_depots() {
    let mut site = installed();
    site.wait_for("cmdb", 1);
    for snapshots in 2..4 {
        site.run("cmdb", snapshots);
        site.place.day(snapshots as u64);
    }
    let known = |site: &Site| -> Vec<(String, String)> {
        site.snapshots("cmdb").iter().map(|it| (it["snapshot"].to_string(), it["root"].to_string())).collect()
    };
    let before = known(&site);
    site.daemons.kill("m0");
    for lost in ["m0", "ann", "root"] {
        std::fs::remove_dir_all(site.place.path(lost)).unwrap();
    }
    site.begin_anew("m1");
    site.protect("cmdb", &site.place.url("cmdb.db"), "a1", 2);
    site.wait_for("cmdb", before.len());
    // The new group may have ordered a run already.
    assert_eq!(known(&site)[..before.len()], before);
    site.run_until_protected("cmdb");
}

#[test]
fn slow_a_depot_that_stays_away_does_not_fill_the_spool_for_all_others() {
    let mut site = installed();
    let in_spool = |site: &Site| -> u64 {
        files_below(&site.place.path("a1/spool"))
            .iter()
            .filter_map(|file| file.metadata().ok())
            .map(|it| it.len())
            .sum()
    };
    site.kill("v2");
    site.run_until_committed("cmdb", 1);
    let first = in_spool(&site);
    assert!(first > 0, "it is kept for the depot that is away");
    site.configure("a1", &[&format!("spool_bytes_max = {first}")]);
    for snapshots in 2..5 {
        site.place.day(snapshots as u64);
        site.run_until_committed("cmdb", snapshots);
    }
    assert!(in_spool(&site) <= first);
    site.start("v2");
    site.wait_for("cmdb", 4);
}

/// Rows of all tables that one database has and the other lacks.
fn rows_lacking(site: &Site, from: &str, of: &str) -> i64 {
    let connection = Connection::open(site.place.path(from)).unwrap();
    connection.execute("ATTACH ?1 AS other", [site.place.path(of).to_str().unwrap()]).unwrap();
    let mut tables = connection.prepare("SELECT name FROM other.sqlite_schema WHERE type = 'table'").unwrap();
    let names: Vec<String> = tables.query_map([], |row| row.get(0)).unwrap().map(Result::unwrap).collect();
    assert!(!names.is_empty());
    let lacking = |name: &String| {
        let query =
            format!("SELECT count(*) FROM (SELECT * FROM other.\"{name}\" EXCEPT SELECT * FROM main.\"{name}\")");
        connection.query_row(&query, [], |row| row.get::<_, i64>(0)).unwrap()
    };
    names.iter().map(lacking).sum()
}

#[test]
fn slow_an_operator_reads_and_restores_over_the_network_and_a_new_depot_is_filled_up() {
    let mut site = installed();
    site.run("cmdb", 1);
    let before = site.place.copy_of("cmdb.db", "before.db");
    site.place.day(1);
    site.run("cmdb", 2);
    site.enrol_depot("v3");
    site.daemons.ask(&["schedule", "set", "cmdb", "--copies", "3"]).done();
    site.daemons.wait_for("a third copy of all snapshots", |_| {
        site.snapshots("cmdb").iter().all(|it| it["places"].as_array().unwrap().len() == 3)
    });
    site.kill("v1");
    site.kill("v2");
    let listed = site.daemons.json(&["depot", "lose", "v1", "--yes"]);
    assert_eq!((listed["from"].as_str(), listed["done"].as_bool()), (Some("active"), Some(true)));
    let states = |site: &Site| {
        let listed = site.daemons.json(&["depot", "ls"]);
        let depots = listed["depots"].as_array().unwrap().iter().map(|it| it["state"].as_str().unwrap().to_owned());
        depots.collect::<Vec<_>>()
    };
    assert_eq!(states(&site).iter().filter(|state| *state == "lost").count(), 1);
    // Only the depot that nobody has brought anything to is left.
    let key = ["--key", "keys/DE.key"];
    let whole =
        site.daemons.json(&[&["restore", "cmdb@latest", "--to", &site.place.url("whole.db")], &key[..]].concat());
    assert_eq!(whole["root_equal"], true, "{whole}");
    assert_eq!(rows_lacking(&site, "cmdb.db", "whole.db"), 0);
    let differences = |site: &Site| {
        let first = site.snapshots("cmdb")[0]["snapshot"].as_str().unwrap().to_owned();
        site.daemons.json(&[&["diff", &first, "cmdb@latest", "--records"], &key[..]].concat())
    };
    let differing = differences(&site);
    let changed = differing["records"].as_array().unwrap().iter().find(|it| it["change"] == "changed").unwrap();
    let record = format!("{}:{}", changed["class"].as_str().unwrap(), changed["key"].as_str().unwrap());
    let found = site.daemons.json(&[&["find", "cmdb@latest", &record], &key[..]].concat());
    assert_eq!(found["records"][0]["fields"], changed["after"], "{found}");
    // One record goes into a database that is in use, and back.
    let to = site.place.url(&before);
    let restored = site.daemons.json(
        &[
            &["restore", "cmdb@latest", "--record", &record, "--on-conflict", "overwrite", "--yes", "--to", &to],
            &key[..],
        ]
        .concat(),
    );
    assert_eq!(restored["records_written"], 1, "{restored}");
    let undone = restored["restore"].as_str().unwrap();
    site.daemons.json(&["restore", "--undo", undone, "--yes", "--to", &to]);
}

#[test]
fn slow_an_agent_without_a_coordinator_keeps_its_promises_and_catches_up() {
    let mut site = installed();
    site.daemons.ask(&["schedule", "set", "cmdb", "--every", "1m", "--rpo", "10m"]).done();
    site.run("cmdb", 1);
    site.configure("a1", &["alone_after_s = 1"]);
    site.daemons.wait_for("what is promised", |_| {
        std::fs::read_to_string(site.place.path("a1/promises.json")).is_ok_and(|text| text.contains("\"minutes\":1}"))
    });
    let known = site.snapshots("cmdb").len();
    site.daemons.kill("m0");
    site.place.day(5);
    let in_spool = |site: &Site| {
        let files = files_below(&site.place.path("a1/spool"));
        files.iter().filter(|file| file.extension().is_some_and(|it| it == "manifest")).count()
    };
    let before = in_spool(&site);
    site.daemons.wait_for("a snapshot that nobody ordered", |_| in_spool(&site) > before);
    site.daemons.start("m0");
    site.wait_for("cmdb", known + 1);
}

#[test]
fn slow_an_agent_goes_by_its_settings_and_tells_what_it_knows_of_the_time() {
    let mut site = installed();
    site.wait_for("cmdb", 1);
    let read = site.snapshots("cmdb")[0]["records"].as_u64().unwrap();
    let pages = ["a1", "v1"].map(|name| site.place.address_of(name));
    site.configure("v1", &[&format!("health = '{}'", pages[1])]);
    let hook = format!("hooks.cmdb.after = ['/bin/touch', '{}']", site.place.path("hooked").display());
    // No record is shorter than 16 bytes, so that it takes two seconds at least, of which one is granted at once.
    site.configure("a1", &[&format!("health = '{}'", pages[0]), &format!("read_bytes_s_max = {}", read * 8), &hook]);
    for address in pages {
        site.daemons.wait_for("a clock that is measured", |_| {
            metrics(&address).is_ok_and(|page| page.contains("\nstrongroom_clock_error_seconds 0."))
        });
    }
    let before = jiff::Timestamp::from_microsecond(SystemClock.wall().0).unwrap();
    site.run("cmdb", 2);
    let shown = site.daemons.json(&["show", "cmdb@latest", "--key", "keys/DE.key"]);
    let [lo, hi] = ["lo", "hi"].map(|end| shown["interval"][end].as_str().unwrap().parse::<jiff::Timestamp>().unwrap());
    assert!(before < hi && lo < hi && lo.as_microsecond() < SystemClock.wall().0, "{shown}");
    assert!(shown["duration_ms"].as_u64().unwrap() > 1_000, "{shown}");
    assert!(site.place.path("hooked").exists());
}
