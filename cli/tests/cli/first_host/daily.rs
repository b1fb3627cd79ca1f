//! Logins, names, retention and advice in daily use.

use serde_json::{Value, json};

use super::{BLANKED, PASSWORD, Postgres, on_terminal, printed};
use crate::harness::{Place, Ran, holding};
use crate::mysql::assert_prints;
use crate::support::webhook::Webhook;
use crate::up::{Running, wait_for};

fn run_line(place: &Place, line: &str) -> Ran {
    place.run(&line.split(' ').map(|it| it.trim_matches('\'')).collect::<Vec<_>>())
}

fn advice(place: &Place) -> Vec<Value> {
    place.run(&["status", "--json"]).documents()[0]["advice"]
        .as_array()
        .unwrap()
        .iter()
        .map(|it| it["kind"].clone())
        .collect()
}

#[test]
fn a_source_that_only_reads_is_repaired_with_a_given_a_typed_or_a_stored_login() {
    let Some(server) = Postgres::start("a_source_that_only_reads_is_repaired") else { return };
    let (place, backup) = server.after_accident();
    assert!(advice(&place).contains(&json!("write-login")));
    let filled = printed(&backup, "revert").replace("WRITER_PASSWORD_FILE", "password").replace("WRITER", "restore");
    let reverted = run_line(&place, &format!("{filled} --yes")).done();
    assert_eq!(server.sql(BLANKED), "0");
    run_line(&place, &format!("{} --yes", printed(&reverted, "restore --undo"))).done();

    let revert = ["revert", "latest", "--to", "cmdb", "--yes"];
    for command in [&revert[..], &["restore", "latest", "--to", "cmdb/beside"]] {
        let refused = place.run(command);
        assert_ne!(refused.code, Some(0));
        assert_prints(&refused, &["--write-url"]);
    }
    assert_prints(&on_terminal(&place, &revert, "restore\nwrong\n").ended_with(1), &["Check the user name"]);
    let reverted = on_terminal(&place, &revert, &format!("restore\n{PASSWORD}\n")).done();
    assert_eq!(server.sql(BLANKED), "0");
    let undo = format!("{} --yes", printed(&reverted, "restore --undo"));
    assert_ne!(run_line(&place, &undo).code, Some(0), "a typed login is not stored");

    let set =
        |url: &str| place.run(&["source", "set", "cmdb", "--write-url", url, "--write-password-file", "password"]);
    set(&server.url("restore").replace("netbox", "postgres")).ended_with(2);
    assert_prints(&set(&server.url("backup")).done(), &["may only read"]);
    set(&server.url("restore")).done();
    run_line(&place, &undo).done();
    assert_eq!(server.sql(BLANKED), "500");
    assert!(!advice(&place).contains(&json!("write-login")));
    assert_eq!(holding(&place.room(), PASSWORD), [""; 0]);
    place.run(&["restore", "cmdb@last-good", "--to", "cmdb", "--replace", "--yes"]).done();
    assert_eq!(server.sql(BLANKED), "0");
    place.run(&["source", "set", "cmdb", "--write-url", "none"]).done();
    assert!(advice(&place).contains(&json!("write-login")));
}

#[test]
fn a_source_that_has_never_worked_is_corrected_by_the_same_command() {
    let place = Place::empty();
    let unset = place.program_under(&[]).arg("status").env("XDG_DATA_HOME", place.path("")).output().unwrap();
    assert_prints(&Ran::from(unset).ended_with(2), &["strongroom init"]);
    place.run(&["init"]).done();
    place.change("cmdb.db", "CREATE TABLE ci (id INTEGER PRIMARY KEY)");
    let add = |file: &str| place.run(&["source", "add", "cmdb", &place.url(file), "--time-zone", "Europe/Berlin"]);
    add("typo.db").done();
    add("cmdb.db").done();
    assert_prints(&place.run(&["config", "show"]).done(), &["cmdb.db", "Europe/Berlin"]);
    assert_prints(&add("cmdb.db").ended_with(2), &["already exists"]);
    place.run(&["backup", "cmdb"]).done();
}

#[test]
fn latest_belongs_to_the_target_and_a_name_alone_is_only_read() {
    let place = Place::empty();
    place.run(&["init"]).done();
    for name in ["prod", "test"] {
        place.source(
            name,
            &format!("CREATE TABLE ci (id INTEGER PRIMARY KEY, name TEXT); INSERT INTO ci VALUES (1, '{name}-1')"),
        );
        place.run(&["backup", name]).done();
    }
    for line in ["restore latest --to prod --replace --yes", "restore latest --to prod --record ci:1 --yes"] {
        assert_prints(&run_line(&place, line).done(), &["of prod"]);
    }
    for line in
        ["ls prod ci", "find prod ci:1", "search prod prod", "export prod --format jsonl", "diff prod test --records"]
    {
        assert_prints(&run_line(&place, line).done(), &["prod-1"]);
    }
    assert_prints(&place.run(&["query", "prod", "SELECT name FROM ci"]).done(), &["prod-1"]);
    assert_eq!(place.json(&["show", "prod"])["source"], "prod");
    assert_eq!(place.json(&["verify", "prod"])["snapshots"], 1);
    assert_ne!(run_line(&place, "restore prod --to test --replace --yes").code, Some(0));
}

#[test]
fn a_shorter_retention_counts_asks_notifies_and_keeps_the_snapshots_for_thirty_days() {
    let (place, webhook) = (Place::with_sample(), Webhook::start());
    for day in 0..4 {
        place.set_clocks_ahead(day);
        place.run(&["backup", "cmdb"]).done();
    }
    let file = place.run(&["config", "show"]).done().out;
    place.run(&["notify", "set", "--webhook", &webhook.url()]).done();
    std::fs::write(place.path("shorter.toml"), format!("{file}keep = 'last=1'\n")).unwrap();
    for line in ["source set cmdb --keep last=1", "schedule set cmdb --keep last=1", "apply shorter.toml"] {
        assert_prints(&run_line(&place, &format!("{line} --plan")).done(), &["drops 3 of 4 snapshots", "30 days"]);
    }
    let declined = on_terminal(&place, &["source", "set", "cmdb", "--keep", "last=1"], "n\n").ended_with(2);
    assert_prints(&declined, &["Drop those snapshots?", "nothing was changed"]);
    run_line(&place, "source set cmdb --keep last=1").done();
    place.set_clocks_ahead(5);
    place.run(&["backup", "cmdb"]).done();
    let events = webhook.events("warning");
    assert!(events.iter().any(|it| it["kind"] == "retention_shortened"), "{events:?}");

    place.set_clocks_ahead(25);
    for _ in 0..3 {
        place.run(&["backup", "cmdb"]).done();
    }
    place.run(&["gc", "--yes"]).done();
    run_line(&place, "source set cmdb --keep last=20").done();
    place.run(&["forget", "cmdb", "--undo"]).done();
    assert_eq!(place.snapshots().len(), 8);
    place.run(&["verify", "--read-data"]).done();
}

#[test]
fn advice_changes_no_exit_code_and_doctor_keeps_what_is_dismissed() {
    let place = Place::with_sample();
    place.run(&["backup", "cmdb"]).done();
    let status = place.run(&["status"]).done().out;
    assert!(status.starts_with("SOURCE") && !status.contains("voter"), "{status}");
    assert!(place.run(&["status", "-v"]).done().out.contains("voter"));
    assert_eq!(advice(&place), ["second-copy", "key-copy", "alerts", "drill"]);
    place.run(&["status", "--dismiss", "alerts"]).done();
    place.run(&["drill", "run", "cmdb"]).done();
    assert_eq!(advice(&place), ["second-copy", "key-copy"]);
    assert_prints(&place.run(&["doctor"]).done(), &["nobody is notified", "the only copy", "the only key"]);
    let refused = place.run(&["source", "set", "cmdb", "--drill", "often"]).ended_with(2);
    assert!(refused.err.contains("--drill") && !refused.err.contains("--every"), "{refused:#?}");
    assert_ne!(place.run(&["source", "set", "other", "--drill", "weekly"]).code, Some(0));
}

#[test]
fn a_new_version_of_the_server_brings_the_drill_forward() {
    let place = Place::with_sample();
    place.run(&["source", "set", "cmdb", "--drill", "weekly"]).done();
    let drilled = || place.run(&["status", "--json"]).documents()[0]["sources"][0]["drills"][0]["time"].clone();
    let running = Running::up(&place);
    wait_for(&place, "the first drill", || !drilled().is_null());
    let first = drilled();
    running.terminate();
    // As if the last drill had seen an earlier snapshot, from an earlier server.
    std::fs::write(place.find("drills", ".version"), "00 3.8.0").unwrap();
    let _running = Running::again(&place);
    wait_for(&place, "another drill", || drilled() != first);
}

#[test]
fn a_terminal_asks_again_for_a_passphrase_and_offers_the_parts_of_a_record() {
    let place = Place::empty();
    assert!(place.command(&["init"]).env("STRONGROOM_PASSPHRASE", "right").output().unwrap().status.success());
    place.source(
        "cmdb",
        "CREATE TABLE site (id INTEGER PRIMARY KEY); CREATE TABLE rack (id INTEGER PRIMARY KEY, site REFERENCES site);
                          INSERT INTO site VALUES (1); INSERT INTO rack VALUES (1, 1)",
    );
    place.run(&["backup", "cmdb"]).done();
    place.change("cmdb.db", "DELETE FROM rack; DELETE FROM site");
    let restored =
        on_terminal(&place, &["restore", "latest", "--record", "rack:1", "--to", "cmdb"], "\nwrong\nright\n");
    assert_prints(&restored.done(), &["Try again", "Restored 2 records"]);
}
