//! No one person, stolen host or recovery can destroy or expose the backups.

mod deletion_delay;
mod readers;
mod recovery;
mod traces;

use serde_json::Value;

use crate::access::run;
use crate::harness::{Place, files_below};
use crate::hosts::{on, start};
use crate::up::{Running, free_address};

const ROOT_KEY: &str = "room/up/coordinator/root/root-key.pem";
const TABLE: &str = "CREATE TABLE ci (id INTEGER PRIMARY KEY, name TEXT); INSERT INTO ci VALUES (1, 'rtr-1')";

/// A room in Berlin that is `up`, with the sites Paris and Lyon.
fn berlin() -> (Place, Running) {
    let place = Place::empty();
    run(&place, "init --site berlin --jurisdiction DE").done();
    for site in ["paris", "lyon"] {
        run(&place, &format!("site add {site} --region {site} --jurisdiction FR")).done();
    }
    let running = Running::up(&place);
    (place, running)
}

/// Starts a host at the site of the same name.
fn host(place: &Place, site: &str, roles: &str, options: &[&str]) -> Running {
    let (depot, member) = (free_address(), free_address());
    let (mut token, mut join) =
        (vec!["token", "--site", site, "--roles", roles], vec!["join", "host.token", "--depot-listen", &depot]);
    if roles.contains("coordinator") {
        token.extend(["--root-key", ROOT_KEY]);
        join.extend(["--listen", &member]);
    }
    std::fs::write(place.path("host.token"), place.run(&token).done().out).unwrap();
    on(place, site, &[&join[..], options].concat()).done();
    start(place, site)
}

fn packs(place: &Place, directory: &str) -> usize {
    files_below(&place.path(directory)).iter().filter(|it| it.extension().is_some_and(|it| it == "pack")).count()
}

/// The findings of `status` that have a kind.
fn findings(place: &Place, kind: &str) -> Vec<Value> {
    let status = run(place, "status --json").documents().into_iter().next().unwrap_or_default();
    status["findings"].as_array().into_iter().flatten().filter(|it| it["kind"] == kind).cloned().collect()
}
