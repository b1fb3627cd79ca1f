//! Hosts that join with one token and run with `up`, and the tutorial that uses them.

mod roles;

use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use rustix::process::{Pid, Signal, kill_process_group};

use crate::harness::{Place, Ran, holding};
use crate::support::webhook::Webhook;
use crate::up::{Running, free_address, voters, wait_for};

const ROOT_KEY: &str = "room/up/coordinator/root/root-key.pem";

#[test]
fn the_three_site_tutorial_works_as_written_in_sixteen_commands() {
    let page = include_str!("../../../docs/start/three-sites.md");
    let mut script: String = page.split("```sh\n").skip(1).map(|block| block.split("```").next().unwrap()).collect();
    assert!(script.split_whitespace().filter(|word| *word == "strongroom").count() <= 16, "{script}");
    script = script.replace("kill $(jobs -p)", "strongroom status\nkill $(jobs -p)");
    for port in [17411, 17421, 17431, 17511, 17521, 17531] {
        script = script.replace(&format!("127.0.0.1:{port}"), &free_address());
    }
    let place = Place::empty();
    let programs = Path::new(env!("CARGO_BIN_EXE_strongroom")).parent().unwrap().display();
    let mut shell = Command::new("timeout");
    shell.args(["150", "bash", "-ec", &format!("exec > tutorial.log 2>&1\n{script}")]).current_dir(place.path(""));
    shell.env_clear().env("PATH", format!("{programs}:{}", std::env::var("PATH").unwrap())).process_group(0);
    let mut shell = shell.spawn().unwrap();
    let status = shell.wait().unwrap();
    // A failed script leaves its background jobs behind.
    kill_process_group(Pid::from_child(&shell), Signal::KILL).ok();
    let log = std::fs::read_to_string(place.path("tutorial.log")).unwrap();
    assert!(status.success(), "{log}");
    for expected in [
        "No problems found",
        "\nberlin/depot/packs/",
        "\nparis/depot/",
        "3|core-sw-2",
        "Fail over cmdb from berlin to paris",
    ] {
        assert!(log.contains(expected), "{expected}: {log}");
    }
    assert!(!log.contains("\nohio/"), "{log}");
}

/// Runs a command on a host that has joined.
pub(crate) fn on(place: &Place, host: &str, arguments: &[&str]) -> Ran {
    place.program_under(&[]).args(["--room", host]).args(arguments).output().unwrap().into()
}

/// Has a host join at the site of the same name.
pub(crate) fn join(place: &Place, site: &str, roles: &str) {
    let (mut token, mut join) = (vec!["token", "--site", site, "--roles", roles], vec!["join", "host.token"]);
    let (coordinator, depot) = (free_address(), free_address());
    if roles.contains("coordinator") {
        token.extend(["--root-key", ROOT_KEY]);
        join.extend(["--listen", &coordinator]);
    }
    if roles.contains("depot") {
        join.extend(["--depot-listen", &depot, "--capacity", "4TB"]);
    }
    std::fs::write(place.path("host.token"), place.run(&token).done().out).unwrap();
    on(place, site, &[&join[..], &["--json"]].concat()).done().documents();
}

pub(crate) fn start(place: &Place, host: &str) -> Running {
    let log = std::fs::File::options().create(true).append(true).open(place.path(&format!("{host}.log"))).unwrap();
    Running::of(place.program_under(&[]).args(["--room", host, "up"]).stderr(log).spawn().unwrap())
}

/// A room at Berlin that is `up`, and the sites of three more hosts.
fn berlin() -> (Place, Running) {
    let place = Place::empty();
    place.run(&["init", "--site", "berlin", "--jurisdiction", "DE"]).done();
    for site in ["paris", "lyon", "db"] {
        place.run(&["site", "add", site, "--region", site, "--jurisdiction", "FR"]).done();
    }
    let running = Running::up(&place);
    (place, running)
}

#[test]
fn slow_one_file_configures_a_source_on_another_host_without_its_url_reaching_the_coordinator() {
    let (place, _berlin) = berlin();
    join(&place, "db", "agent");
    let _db = start(&place, "db");
    let file = |database: &str| {
        let text =
            format!("[sources.cmdb]\nagent = \"db\"\nurl = \"{}\"\njurisdictions = \"EU\"\n", place.url(database));
        std::fs::write(place.path("strongroom.toml"), text).unwrap();
    };
    file(place.plant());
    let apply = ["apply", "strongroom.toml"];
    wait_for(&place, "a connected agent", || place.run(&apply).done().out.contains("lacks its connection details"));
    assert!(on(&place, "db", &apply).done().out.contains("create connection details of cmdb"));
    assert!(place.run(&apply).done().out.contains("create source cmdb"));
    assert_eq!(place.json(&["backup", "cmdb"])["protected"], true);
    assert!(!place.run(&["config", "show"]).done().out.contains("url"));
    assert!(on(&place, "db", &["config", "show"]).done().out.contains("planted-file.db"));
    std::fs::write(place.path("empty.toml"), "").unwrap();
    let prune = || on(&place, "db", &["apply", "empty.toml", "--prune", "--yes"]).done().out;
    assert!(prune().contains("source cmdb: it is still registered"));

    std::fs::rename(place.path("planted-file.db"), place.path("planted-moved.db")).unwrap();
    place.run(&["backup", "cmdb"]).ended_with(1);
    wait_for(&place, "the reason", || place.run(&["runs", "--failed"]).done().out.contains("planted-file.db"));
    assert!(on(&place, "db", &["runs", "cmdb", "--failed"]).done().out.contains("planted-file.db"));
    assert!(
        place.run(&["source", "set", "cmdb", "--url", "sqlite:x.db"]).ended_with(1).err.contains("host of its agent")
    );
    file("planted-moved.db");
    assert!(on(&place, "db", &apply).done().out.contains("change connection details of cmdb"));
    assert_eq!(place.json(&["backup", "cmdb"])["added"], 0, "the history continues, without a restart");
    assert_eq!(holding(&place.room().join("state"), "planted"), Vec::<String>::new());

    wait_for(&place, "a removal", || place.run(&["source", "rm", "cmdb", "--yes"]).code == Some(0));
    assert_eq!(place.json(&["snapshots"])[0]["former_name"], "cmdb");
    place.run(&["restore", "cmdb@latest", "--to", &place.url("copy.db")]).done();
    place.run(&["verify"]).done();
    place.run(&["audit", "export", "--output", "audit.jsonl"]).done();
    assert!(place.run(&apply).ended_with(20).err.contains("still has the keys of the removed source"));
    assert!(prune().contains("remove connection details of cmdb"));
}

#[test]
fn slow_a_wrong_token_or_option_changes_nothing() {
    let (place, _berlin) = berlin();
    let token = |options: &[&str]| place.run(&[&["token", "--site"], options].concat());
    assert!(token(&["rome", "--roles", "agent"]).ended_with(1).err.contains("strongroom site add rome"));
    token(&["db", "--roles", "agent,printer"]).ended_with(2);
    token(&["db", "--roles", "agent", "--root-key", ROOT_KEY]).ended_with(2);
    token(&["db", "--roles", "agent", "--name", "berlin"]).ended_with(2);
    token(&["db", "--roles", "coordinator", "--root-key", "room/keys/room.key"]).ended_with(12);
    let text = token(&["db", "--roles", "Agent", "--life", "10m"]).done().out;
    assert!(on(&place, "db", &["join", &text[..100]]).ended_with(2).err.contains("truncated"));
    on(&place, "db", &["join", text.trim(), "--capacity", "1TB"]).ended_with(2);
    assert!(!place.path("db").exists());
    assert!(place.run(&["join", text.trim()]).err.contains("a room already exists"));
    on(&place, "db", &["join", text.trim()]).done();
    assert!(on(&place, "db", &["join", text.trim()]).err.contains("has already joined"));
    assert!(on(&place, "again", &["join", text.trim()]).ended_with(20).err.contains("works once"));
    assert_eq!(place.json(&["token", "--site", "db", "--roles", "agent", "--plan"])["name"], "db-2");
}

#[test]
fn slow_after_the_first_site_is_lost_one_host_alerts_and_certificates_are_renewed() {
    let ((place, berlin), webhook) = (berlin(), Webhook::start());
    place.run(&["notify", "set", "--webhook", &webhook.url()]).done();
    // Its token knows only Berlin.
    join(&place, "db", "agent");
    let mut hosts = Vec::new();
    for site in ["paris", "lyon"] {
        join(&place, site, "coordinator,depot");
        hosts.push(start(&place, site));
    }
    wait_for(&place, "three voters", || voters(&place) == 3);
    hosts.push(start(&place, "db"));
    let members = || std::fs::read_to_string(place.path("db/agent/members")).unwrap_or_default();
    wait_for(&place, "a list of members", || members().lines().count() == 3);
    // This write commits after the last membership change, which needs Berlin.
    place.run(&["site", "add", "nice", "--region", "lyon"]).done();
    drop(berlin);
    let is_alerted = || webhook.events("warning").iter().any(|event| event["about"] == "member berlin");
    wait_for(&place, "an alert", is_alerted);
    let status = on(&place, "lyon", &["status", "--json"]).ended_with(1).documents().remove(0);
    assert!(
        status["agents"].as_array().unwrap().iter().any(|it| it["name"] == "db" && !it["heard_ago_ms"].is_null()),
        "{status}"
    );

    drop(hosts);
    let identities = || {
        ["db/agent", "paris/depot", "lyon/coordinator/identity"]
            .map(|it| std::fs::read(place.path(it).join("identity.pem")).unwrap())
    };
    let before = identities();
    place.set_clocks_ahead(1);
    let _hosts = ["paris", "lyon", "db"].map(|host| start(&place, host));
    wait_for(&place, "new certificates", || identities().iter().zip(&before).all(|(now, before)| now != before));
}
