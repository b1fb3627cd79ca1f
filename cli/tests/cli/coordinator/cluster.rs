//! Sources, schedules, agents and members of a group whose members run as processes, administered by the program.

mod agent;

use std::collections::BTreeMap;
use std::sync::Arc;

use agent::Agent;
use serde_json::Value;
use strongroom_agent::orders::{RunCause, RunEnd};

use crate::harness::{Place, files_below, stands_in, unpacked};
use crate::support::daemons::Daemons;

const KEYRING: &str = "--keyring=keys/domain.keyring";
const CRM: &str = "postgres://ann:s3cret@db.acme.example/crm";
const ERP: &str = "postgres://ann@DB.acme.example:5432/erp";
const OTHER: &str = "postgres://ann@other.acme.example/cmdb";

fn founded() -> (Arc<Place>, Daemons) {
    let place = Arc::new(Place::empty());
    let daemons = Daemons::found(Arc::clone(&place), "m0");
    (place, daemons)
}

/// A group with one agent, which has these sources.
fn with_sources(sources: &[(&str, &str)]) -> (Arc<Place>, Daemons, Agent) {
    let (place, daemons) = founded();
    let agent = Agent::join(&place, &daemons, "a1");
    place.json(&["key", "create", "keys", "--recovery", "DE"]);
    for (name, url) in sources {
        daemons.ask(&["source", "add", name, url, &agent.option(), KEYRING]).done();
    }
    (place, daemons, agent)
}

/// The registered sources by name.
fn listed(daemons: &Daemons, options: &[&str]) -> BTreeMap<String, Value> {
    let listed = daemons.json(&[&["source", "ls"], options].concat());
    let named = |it: &Value| (it["source"].as_str().unwrap().to_owned(), it.clone());
    listed.as_array().unwrap().iter().map(named).collect()
}

/// Why each source runs or does not.
fn reasons(daemons: &Daemons) -> BTreeMap<String, String> {
    let next = daemons.json(&["schedule", "next"]);
    let text = |it: &Value, key: &str| it[key].as_str().unwrap().to_owned();
    next["runs"].as_array().unwrap().iter().map(|it| (text(it, "name"), text(it, "because"))).collect()
}

fn is_for(daemons: &Daemons, name: &str, because: &str) -> bool {
    reasons(daemons).get(name).is_some_and(|reason| reason == because)
}

#[test]
fn slow_neither_servers_nor_logins_stand_in_any_file_of_three_members_or_in_a_backup_of_their_state() {
    let (place, mut daemons, agent) = with_sources(&[("crm", CRM), ("erp", ERP)]);
    for name in ["m1", "m2"] {
        daemons.join(name);
    }
    daemons.wait_for("three voters", has_three_voters);
    daemons.ask(&["source", "add", "other", OTHER, &agent.option(), KEYRING]).done();
    let backup = place.path("group.state");
    daemons.ask(&["coordinator", "backup", "--out", &backup.display().to_string()]).done();
    for name in ["m0", "m1", "m2"] {
        daemons
            .wait_for("a member that knows all", |it| it.ask_at(name, &["source", "ls"]).done().out.contains("other"));
    }
    let mut places: Vec<(String, Vec<u8>)> = vec![("the backup".to_owned(), unpacked(&backup))];
    for name in ["m0", "m1", "m2"] {
        daemons.kill(name);
        let files = [files_below(&place.path(name)), vec![place.path(&format!("{name}.log"))]].concat();
        let read = |file: &std::path::PathBuf| (file.display().to_string(), std::fs::read(file).unwrap());
        let of_member: Vec<_> = files.iter().map(read).collect();
        assert!(
            of_member.iter().any(|(_, bytes)| stands_in("other", bytes)),
            "names are found where they stand: {name}"
        );
        places.extend(of_member);
    }
    assert!(stands_in("crm", &places[0].1), "names stand in the backup");
    places.extend(
        files_below(&agent.folder).iter().map(|file| (file.display().to_string(), std::fs::read(file).unwrap())),
    );
    for (place, bytes) in places {
        for secret in ["acme.example", "s3cret"] {
            assert!(!stands_in(secret, &bytes), "{secret} stands in {place}");
        }
    }
}

#[test]
fn a_group_knows_sources_by_ids_and_their_agent_the_rest() {
    let (_place, daemons, agent) = with_sources(&[("crm", CRM), ("erp", ERP), ("other", OTHER)]);
    let unkept = daemons.ask(&["source", "add", "new", CRM]).ended_with(2);
    assert!(unkept.err.contains("--agent"), "{unkept:#?}");
    daemons.ask(&["source", "add", "crm", OTHER, &agent.option(), KEYRING]).ended_with(2);
    daemons.ask(&["source", "add", "new", OTHER, "--agent", "ann", KEYRING]).ended_with(2);

    let known = listed(&daemons, &[]);
    let (crm, erp, other) = (&known["crm"], &known["erp"], &known["other"]);
    assert_eq!((&crm["url"], &crm["engine"]), (&Value::Null, &"postgresql".into()));
    assert_eq!(crm["host_group"], erp["host_group"], "they share a server");
    assert_ne!(crm["host_group"], other["host_group"]);
    assert_eq!((&crm["domain"], &crm["agent"]), (&other["domain"], &other["agent"]));
    let kept = listed(&daemons, &[&agent.option()]);
    assert_eq!(kept["crm"]["url"], "postgres://ann:***@db.acme.example/crm");

    assert_eq!(agent.sources().map(|it| it.len()), Some(3));
    let planned = daemons.json(&["source", "rm", "other", "--plan"]);
    assert_eq!((&planned["removed"], &planned["url"]), (&false.into(), &Value::Null));
    let removed = daemons.json(&["source", "rm", "other", "--yes", &agent.option()]);
    assert_eq!((&removed["removed"], &removed["snapshots"]), (&true.into(), &0.into()));
    assert_eq!(listed(&daemons, &[]).into_keys().collect::<Vec<_>>(), ["crm", "erp"]);
    daemons.ask(&["source", "rm", "other", "--yes", &agent.option()]).ended_with(1);
    // Without the folder the group alone forgets; what the agent keeps goes with a second word.
    daemons.ask(&["source", "rm", "erp", "--yes"]).done();
    daemons.ask(&["source", "rm", "erp", "--yes"]).ended_with(1);
    let again = daemons.ask(&["source", "add", "erp", ERP, &agent.option(), KEYRING]).ended_with(20);
    assert!(again.err.contains("strongroom source rm erp --agent"), "{again:#?}");
    assert_eq!(daemons.json(&["source", "rm", "erp", "--yes", &agent.option()])["url"], ERP);
    // Its name is free, and the agent begins anew under it.
    daemons.ask(&["source", "add", "other", ERP, "--host-group", "shared", &agent.option(), KEYRING]).done();
    assert_ne!(listed(&daemons, &[])["other"]["host_group"], crm["host_group"]);
}

#[test]
fn slow_what_is_promised_for_a_source_is_set_shown_and_paused() {
    let (place, daemons, _agent) = with_sources(&[("crm", CRM)]);
    let before = daemons.json(&["schedule", "show", "crm"]);
    assert_eq!((&before["contract"]["rpo_s"], &before["paused"]), (&86_400.into(), &false.into()));
    let set = ["schedule", "set", "crm", "--rpo", "2h", "--every", "1h"];
    let planned = daemons.json(&[&set[..], &["--plan"]].concat());
    assert_eq!((&planned["done"], planned["changes"].as_array().unwrap().len()), (&false.into(), 2));
    assert_eq!(daemons.json(&["schedule", "show", "crm"]), before);
    assert_eq!(daemons.json(&set)["done"], true);
    let after = daemons.json(&["schedule", "show", "crm"]);
    assert_eq!((&after["contract"]["rpo_s"], &after["terms_version"]), (&7_200.into(), &1.into()));
    // The whole of it goes through a file, too.
    let toml = daemons.ask(&["schedule", "show", "crm", "--toml"]).done().out;
    std::fs::write(place.path("crm.toml"), toml.replace("rpo_s = 7200", "rpo_s = 10800")).unwrap();
    daemons.ask(&["schedule", "set", "crm", "--file", "crm.toml"]).done();
    assert_eq!(daemons.json(&["schedule", "show", "crm"])["contract"]["rpo_s"], 10_800);
    daemons.ask(&["schedule", "set", "crm", "--jurisdictions", "nordics"]).ended_with(2);

    daemons.ask(&["schedule", "pause", "crm"]).done();
    assert_eq!(daemons.json(&["schedule", "show", "crm"])["paused"], true);
    daemons.wait_for("a paused source", |it| is_for(it, "crm", "paused"));
    daemons.ask(&["schedule", "resume", "crm"]).done();
    daemons.wait_for("a source whose agent is away", |it| is_for(it, "crm", "unattended"));
    // Nothing runs, and nothing waits.
    daemons.ask(&["schedule", "stop", "crm"]).ended_with(1);
    assert_eq!(daemons.json(&["schedule", "run", "crm"])["done"], true);
    assert_eq!(daemons.json(&["schedule", "stop", "crm"])["done"], true);
    daemons.ask(&["schedule", "stop", "crm"]).ended_with(1);
}

#[test]
fn slow_a_cap_binds_between_sources_on_one_server_and_no_others() {
    let (_place, daemons, agent) = with_sources(&[("crm", CRM), ("erp", ERP), ("other", OTHER)]);
    let work = agent.follow();
    let mut begun = vec![work.begins(), work.begins()];
    daemons.wait_for("one run on each server", |it| {
        let reasons = reasons(it);
        let mut shared = [reasons["crm"].as_str(), reasons["erp"].as_str()];
        shared.sort_unstable();
        shared == ["host-group-full", "running"] && reasons["other"] == "running"
    });
    daemons.ask(&["schedule", "cap", "crm", "2"]).done();
    begun.push(work.begins());
    daemons.wait_for("three runs", |it| reasons(it).values().all(|because| because == "running"));

    // Called off, and by hand from then on.
    daemons.ask(&["schedule", "pause", "crm"]).done();
    let crm = listed(&daemons, &[])["crm"]["id"].as_str().unwrap().to_owned();
    let at = begun.iter().position(|(order, _)| order.source.to_string() == crm).unwrap();
    let (order, handle) = begun.swap_remove(at);
    assert_eq!(order.cause, RunCause::Schedule);
    let stop = handle.stop();
    assert_eq!(daemons.json(&["schedule", "stop", "crm"])["run"], order.run.to_string());
    daemons.wait_for("an agent that was told", |_| *stop.borrow());
    handle.end(RunEnd::CalledOff);
    daemons.wait_for("a paused source", |it| is_for(it, "crm", "paused"));
    let asked = daemons.json(&["schedule", "run", "crm"]);
    let (order, _handle) = work.begins();
    assert_eq!((order.cause, &asked["run"]), (RunCause::Manual, &order.run.to_string().into()));
    daemons.wait_for("a run by hand", |it| is_for(it, "crm", "running"));
    drop(work);
}

#[test]
fn an_agent_that_is_revoked_is_let_in_no_more() {
    let (_place, daemons, agent) = with_sources(&[("crm", CRM)]);
    assert_eq!(agent.sources(), Some(vec!["crm".to_owned()]));
    let planned = daemons.json(&["agent", "revoke", "a1", "--plan"]);
    assert_eq!((&planned["done"], &planned["kind"]), (&false.into(), &"agent".into()));
    assert!(agent.sources().is_some());
    assert_eq!(daemons.json(&["agent", "revoke", "a1", "--yes"])["done"], true);
    daemons.wait_for("an agent that is shut out", |_| agent.sources().is_none());
}

/// Who leads, and the names of all members.
fn members(daemons: &Daemons) -> (String, Vec<String>) {
    let listed = daemons.json(&["coordinator", "members"]);
    let listed = listed["members"].as_array().unwrap();
    let name = |it: &Value| it["name"].as_str().unwrap().to_owned();
    // They are listed by id, which is drawn.
    let mut names: Vec<String> = listed.iter().map(name).collect();
    names.sort_unstable();
    (listed.iter().find(|it| it["leads"] == true).map(name).unwrap(), names)
}

fn voters(daemons: &Daemons) -> usize {
    let listed = daemons.json(&["coordinator", "members"]);
    listed["members"].as_array().unwrap().iter().filter(|it| it["part"] == "voter").count()
}

fn has_three_voters(daemons: &Daemons) -> bool {
    voters(daemons) == 3
}

#[test]
fn what_counts_as_agreed_and_where_the_leader_is_to_be_are_said_by_an_operator() {
    let (_place, daemons) = founded();
    assert_eq!(daemons.json(&["coordinator", "prefer", "here"])["preferred"], serde_json::json!(["here"]));
    daemons.ask(&["coordinator", "prefer", "nowhere"]).ended_with(20);
    daemons.ask(&["coordinator", "prefer"]).ended_with(2);
    let unasked = daemons.ask(&["coordinator", "commit-rule", "any-majority"]).ended_with(2);
    assert!(unasked.out.contains("may then be lost") && unasked.err.contains("--yes"), "{unasked:#?}");
    let off = daemons.json(&["coordinator", "commit-rule", "any-majority", "--yes"]);
    // What was said before stands: neither the refused region nor the refused word changed anything.
    assert_eq!((&off["commit"], &off["preferred"]), (&"any-majority".into(), &serde_json::json!(["here"])));
    let on = daemons.json(&["coordinator", "commit-rule", "across-regions"]);
    assert_eq!(on["commit"], "across-regions");
    let any = daemons.json(&["coordinator", "prefer", "--any"]);
    assert_eq!((&any["commit"], &any["preferred"]), (&"across-regions".into(), &serde_json::json!([])));
}

#[test]
fn slow_leadership_goes_to_whom_it_is_given_and_a_member_can_be_removed() {
    let (_place, mut daemons) = founded();
    for name in ["m1", "m2"] {
        daemons.join(name);
    }
    daemons.wait_for("three voters", has_three_voters);
    let to = if members(&daemons).0 == "m1" { "m2" } else { "m1" };
    let moved = daemons.json(&["coordinator", "transfer", to]);
    assert_eq!((&moved["action"], &moved["done"]), (&"transfer".into(), &true.into()));
    assert_eq!(members(&daemons).0, to);

    let planned = daemons.json(&["coordinator", "remove", "m0", "--plan"]);
    assert_eq!((&planned["done"], members(&daemons).1.len()), (&false.into(), 3));
    assert_eq!(daemons.json(&["coordinator", "remove", "m0", "--yes"])["done"], true);
    // The change is agreed on; the leader leaves the joint configuration by itself.
    daemons.wait_for("two members", |it| members(it).1 == ["m1", "m2"]);
    daemons.ask(&["coordinator", "remove", "m0", "--yes"]).ended_with(1);
    // The two that are left decide.
    daemons.ask(&["site", "add", "here-2", "--region", "here"]).done();
}

#[test]
fn a_new_policy_field_is_refused_until_every_member_reports_support() {
    let (_place, mut daemons, agent) = with_sources(&[]);
    // m2 is promoted last, so that the others have a quorum even if it dies in the joint configuration.
    daemons.join("m1");
    daemons.wait_for("two voters", |it| voters(it) == 2);
    daemons.join("m2");
    daemons.wait_for("three voters", has_three_voters);
    daemons.kill("m2");
    daemons.ask(&["source", "add", "crm", CRM, &agent.option(), KEYRING]).done();
    assert!(daemons.ask(&["status"]).out.contains("Retention is inactive for crm"));
    let set = ["schedule", "set", "crm", "--environment", "staging"];
    let refused = daemons.ask(&set).ended_with(20);
    assert!(refused.err.contains("m2 does not answer"), "{refused:#?}");
    daemons.ask(&["schedule", "set", "crm", "--priority", "9"]).done();
    daemons.start("m2");
    daemons.wait_for("a cluster that takes the field", |it| it.ask(&set).code == Some(0));
    // The level is in the log, so members need not be asked again.
    daemons.kill("m1");
    daemons.ask(&["schedule", "set", "crm", "--snapshot-tag", "nightly"]).done();
    assert_eq!(daemons.json(&["schedule", "show", "crm"])["contract"]["environment"], "staging");
    daemons.start("m1");
    // The agent asks only m0.
    daemons.wait_for("m0 as the leader", |it| {
        it.ask(&["coordinator", "transfer", "m0"]).code == Some(0) || members(it).0 == "m0"
    });
    let policy = &agent.policies().unwrap()[0];
    assert_eq!((&policy["priority"], policy.get("environment"), policy.get("tags")), (&9.into(), None, None));
}

#[test]
fn an_agent_that_takes_no_jobs_still_takes_a_plain_backup_order() {
    let (_place, daemons, agent) = with_sources(&[("crm", CRM)]);
    daemons.ask(&["schedule", "pause", "crm"]).done();
    let work = agent.follow();
    for command in [&["drift", "crm"][..], &["backup", "crm", "--tag", "x"]] {
        assert!(daemons.ask(command).ended_with(1).err.contains("too old"));
    }
    std::thread::scope(|scope| {
        let backup = scope.spawn(|| daemons.ask(&["backup", "crm"]));
        let (order, handle) = work.begins();
        assert_eq!(order.cause, RunCause::Forced);
        handle.end(RunEnd::Failed(94));
        assert!(backup.join().unwrap().ended_with(1).err.contains("SR0094"));
    });
}

#[test]
fn an_operator_enrols_with_the_complete_output_of_the_token_command() {
    let (place, mut daemons) = founded();
    daemons.ask(&["operator", "add", "bob", "--role", "operator"]).done();
    let printed = daemons.ask(&["operator", "token", "bob"]).done().out;
    assert!(printed.lines().count() > 1, "an explanation follows the token");
    std::fs::write(place.path("bob.token"), printed).unwrap();
    place.run(&["operator", "enrol", "bob", "--token-file", "bob.token", "--endpoint", &daemons.running()[0]]).done();
    daemons.use_identity(&place.path("bob"));
    daemons.ask(&["site", "add", "here-2", "--region", "here"]).done();
}
