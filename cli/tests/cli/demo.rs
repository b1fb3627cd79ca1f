//! The demonstration, from its first sentence to its proof.

use std::process::Command;

use strongroom_testkit::not_run::not_run;
use strongroom_testkit::postgres::is_installed;

use crate::console::visitor::{Visitor, serve};
use crate::harness::{Place, Ran};

#[test]
fn the_demonstration_proves_what_it_shows() {
    let place = Place::empty();
    let ran = place.run(&["demo", "--keep", "kept", "--json"]).done();
    let summary = ran.documents().pop().unwrap();
    for check in ["proven", "root_equal", "damaged", "reverted"] {
        assert_eq!(summary[check], true, "{check}");
    }
    assert!(summary["items"].as_u64() >= Some(50_000));
    assert!(place.path("kept/room/state/room.toml").exists() && place.path("kept/cmdb-paris.db").exists());
    place.run(&["demo", "--keep", "kept"]).ended_with(2);
}

/// Told as to a person at a terminal, who sees how far each run is.
#[test]
fn the_demonstration_on_a_server_proves_the_same() {
    if !is_installed() {
        return not_run("the_demonstration_on_a_server_proves_the_same", "a PostgreSQL server: install postgresql");
    }
    let place = Place::empty();
    let told = at_a_terminal(&place.command(&["demo", "--postgres"])).done().out;
    assert!(told.contains("PostgreSQL") && told.contains("Verified: the restored data equals the backup"), "{told}");
    assert!(told.contains("suspect") && told.contains("later edits kept: 6 of 6"), "{told}");
    let bars = told.split(['\r', '\n']).filter(|line| line.contains("backing up cmdb") && line.contains(" %: "));
    assert!(bars.count() > 0, "{told}");
}

#[test]
fn the_console_demo_has_three_sites_weeks_of_history_and_one_incident() {
    visit_the_console_demo(&["--keep", "kept"]);
}

#[test]
fn slow_the_console_demo_on_a_server_has_the_same() {
    if !is_installed() {
        return not_run("the_console_demo_on_a_server_has_the_same", "a PostgreSQL server: install postgresql");
    }
    visit_the_console_demo(&["--postgres"]);
}

fn visit_the_console_demo(options: &[&str]) {
    let place = Place::empty();
    let (demo, link) = serve(&place, &[&["demo", "--console"], options].concat());
    let user = Visitor::at(&link);
    let (overview, incident) = (user.get("/"), user.get("/sources/cmdb/incident"));
    let listed = user.get("/sources/cmdb?all=1");
    let plan = user.get("/sources/cmdb/revert?before=cmdb@latest~1&after=cmdb@latest&select=suspect");
    demo.terminate();
    overview.has(&["1 problem needs", "Open the incident", "Site berlin", "Site paris", "Site ohio"]);
    incident.has(&["nightly-import"]);
    plan.has(&["Nothing has been written yet"]);
    assert!(listed.html.matches("/browse?snapshot=").count() > 21);
}

/// Runs a command at a terminal of its own.
fn at_a_terminal(command: &Command) -> Ran {
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    let line: Vec<String> = words.map(|word| format!("'{}'", word.to_str().unwrap())).collect();
    let mut terminal = Command::new("script");
    terminal.args(["--quiet", "--return", "--command", &line.join(" "), "/dev/null"]).env("TERM", "xterm");
    for (name, _) in command.get_envs().filter(|(_, value)| value.is_none()) {
        terminal.env_remove(name);
    }
    terminal.stdin(std::process::Stdio::null()).output().unwrap().into()
}
