//! The help command, and variables that have two names.

use crate::harness::{Place, Ran};

#[test]
fn help_is_grouped_and_the_help_command_prints_the_full_page() {
    let place = Place::empty();
    let page = |arguments: &[&str]| place.run(arguments).done().out;
    let overview = page(&["help"]);
    let parts = ["\nDaily commands:\n  status ", "\nSetup commands:\n  init ", "\nGlobal options:", "--room"];
    assert!(parts.map(|part| overview.find(part).unwrap()).is_sorted(), "{overview}");
    assert!(page(&["help", "source", "add"]).contains("--jitter"));
    let short = page(&["source", "add", "-h"]);
    assert!(short.contains("--rpo") && !short.contains("--jitter") && !short.contains("[env:"), "{short}");
    assert!(place.run(&["help", "restor"]).ended_with(2).err.contains("restor"));
}

#[test]
fn both_names_of_a_variable_are_read() {
    let place = Place::empty();
    for (variable, flag) in [
        ("STRONGROOM_TIMEOUT", "--timeout"),
        ("STRONGROOM_PATIENCE", "--timeout"),
        ("STRONGROOM_REPLACE", "--replace"),
        ("STRONGROOM_OVER", "--replace"),
    ] {
        let mut command = place.command(&["restore", "latest", "--to", &place.url("target.db")]);
        let error = Ran::from(command.env(variable, "perhaps").output().unwrap()).ended_with(2).err;
        assert!(error.contains("perhaps") && error.contains(flag), "{variable}: {error}");
    }
}
