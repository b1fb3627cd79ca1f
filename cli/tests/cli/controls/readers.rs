//! Looks for a planted secret and an erased name in the output of every command and console route, for each role.

use super::*;
use crate::access::{by, staffed};
use crate::console::visitor::Visitor;

const SECRET: &str = "planted-";
const ERASED: &str = "Quillfeather";
const ROLES: [&str; 6] = ["operator", "restore-operator", "backup-operator", "security-officer", "auditor", "viewer"];
const PEOPLE: &str = "CREATE TABLE person (id INTEGER PRIMARY KEY, name TEXT, team TEXT, pin TEXT);
    INSERT INTO person VALUES (1, 'Ada Quillfeather', 'net', 'planted-1'), (2, 'Bo Example', 'net', 'planted-2');
    CREATE TABLE feed (id INTEGER PRIMARY KEY, name TEXT, client_secret TEXT, address TEXT, settings TEXT);
    INSERT INTO feed VALUES (1, 'example', 'planted-3', 'https://ann:planted-4@db', '{\"token\": \"planted-5\"}'),
        (2, 'example-gone', 'planted-6', NULL, NULL);
    CREATE TABLE change (id INTEGER PRIMARY KEY, at TEXT, kind TEXT, record INTEGER, name TEXT, old TEXT, new TEXT)";
const PROFILE: &str = "name = 'app'\nproduct = 'App'
    [classes.person]\ndisplay = ['name']\npersonal = ['name']\nsecret = ['pin']
    [[changes]]\nclass = 'change'\ntime = 'at'\nwhat = ['kind', 'name']
    [[records]]\nclasses = ['change']
    [records.log]\ntype = 'kind'\nid = ['record']\nname = ['name']\nbefore = 'old'\nafter = ['new']";
const ACCIDENT: &str = "INSERT INTO change SELECT id, datetime('now'), 'person', id, name,
        json_object('name', name, 'team', team), json_object('name', name, 'team', 'ops') FROM person;
    UPDATE person SET team = 'ops', pin = pin || 'b'; DELETE FROM feed WHERE id = 2;
    UPDATE feed SET client_secret = 'planted-7', address = 'https://ann:planted-8@db', settings = '{\"token\": \"planted-9\"}'";

/// The arguments of the commands that read records. Any other command gets the source's name, if it takes an argument.
const READS: &[(&str, &[&str])] = &[
    ("ls", &["app@latest person", "app@latest feed"]),
    ("find", &["app@latest person:1 person:2 feed:1 --history"]),
    ("diff", &["app@latest~1 app@latest --records"]),
    ("search", &["app example", "app example --deleted"]),
    ("timeline", &["app --from 1h"]),
    ("restore", &["app@latest~1 --to app --class person --class feed --on-conflict overwrite --plan"]),
    ("revert", &["app@latest --to app --plan", "app@latest --to app --plan --csv"]),
    ("export", &["app@latest --format jsonl"]),
    ("query", &["app@latest SELECT*FROM`person`"]),
    ("erasure ls", &["app"]),
];
/// These hand over the data, if the role may and the audit log has recorded it.
const DISCLOSING: [&str; 2] = ["export", "query"];
/// Daemons, and commands that work on other installations than this one.
const UNRELATED: [&str; 12] = [
    "up",
    "console",
    "demo",
    "init",
    "join",
    "rescue",
    "simulate",
    "agent run",
    "depot run",
    "coordinator run",
    "notify run",
    "manual",
];

/// Each command in the reference, which is generated from the program, with the arguments to try.
fn commands() -> Vec<(String, Vec<String>)> {
    let sections = include_str!("../../../../docs/reference/commands.md").split("\n## `strongroom ").skip(1);
    let sections: Vec<(&str, &str)> = sections.map(|it| it.split_once('`').unwrap()).collect();
    assert!(READS.iter().all(|(name, _)| sections.iter().any(|(it, _)| it == name)));
    let is_group = |name: &str| sections.iter().any(|(it, _)| it.starts_with(&format!("{name} ")));
    let leaves =
        sections.iter().filter(|(name, _)| !is_group(name) && !UNRELATED.iter().any(|it| name.starts_with(it)));
    let arguments = |name: &str, text: &str| {
        if let Some((_, lines)) = READS.iter().find(|(it, _)| *it == name) {
            return lines.iter().map(|it| format!(" {it}")).collect();
        }
        let source = if text.contains("\n| `<") || text.contains("\n| `[") { " app" } else { "" };
        vec![format!("{source}{}", if text.contains("`--plan`") { " --plan" } else { "" })]
    };
    leaves.map(|(name, text)| ((*name).to_owned(), arguments(name, text))).collect()
}

/// Each path in the console's router, with a query that selects a record.
fn routes() -> Vec<String> {
    let patterns =
        include_str!("../../../../console/src/router.rs").split(", [").filter_map(|it| Some(it.split_once("])")?.0));
    let segment = |it: &str| if it.starts_with('"') { it.trim_matches('"').to_owned() } else { "app".to_owned() };
    let paths: std::collections::BTreeSet<String> = patterns
        .filter(|it| !it.contains('\n'))
        .map(|it| it.split(", ").map(segment).collect::<Vec<_>>().join("/"))
        .collect();
    assert!(paths.len() > 30 && paths.contains("sources/app/record"), "{paths:?}");
    let queries = |path: &String| {
        let records = if path.starts_with("sources/") { &["person:1", "feed:1"][..] } else { &["person:1"] };
        let query = |it: &&str| {
            format!("/{path}?snapshot=app@latest~1&record={it}&class={}&q=example", it.split(':').next().unwrap())
        };
        records.iter().map(query).collect::<Vec<_>>()
    };
    paths.iter().flat_map(queries).collect()
}

/// Returns how many outputs have hidden something.
fn search_outputs(roles: &[&str]) -> usize {
    let options: Vec<String> = roles.iter().map(|role| format!("--role {role}")).collect();
    let (place, _running) = staffed(&roles.iter().copied().zip(options.iter().map(String::as_str)).collect::<Vec<_>>());
    std::fs::write(place.path("app.toml"), PROFILE).unwrap();
    place.change("app.db", PEOPLE);
    run(&place, &format!("source add app {} --profile app.toml", place.url("app.db"))).done();
    run(&place, "schedule pause app").done();
    run(&place, "backup app").done();
    place.change("app.db", ACCIDENT);
    run(&place, "backup app").done();
    run(&place, "erasure add app person:1 --reason asked --yes").done();
    place.change("app.db", "UPDATE person SET pin = pin || 'c', name = name || '.' WHERE id = 2");

    let (mut leaks, mut hidden) = (Vec::new(), 0);
    let mut check = |what: String, output: &str, may_disclose: bool| {
        hidden += usize::from(output.contains("(hidden)"));
        let words = [ERASED].into_iter().chain((!may_disclose).then_some(SECRET));
        leaks.extend(words.filter(|word| output.contains(word)).map(|word| format!("{word} in {what}")));
    };
    let mut disclosures = 0;
    for role in roles {
        for (name, lines) in commands() {
            let is_read = READS.iter().any(|(it, _)| *it == name);
            let key = if name.contains(' ') && !is_read { "" } else { " --key room/keys/room.key" };
            let formats = if is_read { &["", " --json"][..] } else { &[" --json"] };
            for (line, format) in lines.iter().flat_map(|line| formats.iter().map(move |format| (line, format))) {
                let line = format!("{name}{line}{format}{key}");
                let ran = by(&place, role, &line);
                assert!(ran.code == Some(0) || *role != "operator" || !format.is_empty(), "{line}: {}", ran.err);
                let is_disclosure = DISCLOSING.contains(&name.as_str()) && ran.code == Some(0);
                disclosures += usize::from(is_disclosure);
                check(format!("`{line}` as {role}"), &(ran.out + &ran.err), is_disclosure);
            }
        }
        let options = ["--identity", role, "--key", "room/keys/room.key", "--listen", "127.0.0.1:0"];
        let (_console, url) = Running::console(&place, &options);
        let visitor = Visitor::at(&url);
        for route in routes() {
            check(format!("{route} as {role}"), &visitor.get(&route).html, false);
        }
    }
    assert!(leaks.is_empty(), "{}", leaks.join("\n"));
    let exports = || run(&place, "audit export").done().out.matches("\"snapshot.export\"").count();
    crate::up::wait_for(&place, "an audit event for each disclosure", || exports() >= disclosures);
    hidden
}

#[test]
fn no_command_or_page_shows_a_secret_or_an_erased_name_to_those_who_restore() {
    assert!(search_outputs(&ROLES[..2]) > 20);
}

#[test]
fn no_command_or_page_shows_a_secret_or_an_erased_name_to_the_other_roles() {
    assert_eq!(search_outputs(&ROLES[2..]), 0, "they read no records at all");
}

#[test]
fn a_source_without_a_profile_has_secrets_too_and_a_guard_hides_them_from_programs() {
    let place = Place::empty();
    run(&place, "init").done();
    place.source("app", PEOPLE);
    let backup = run(&place, "backup app").done();
    assert!((backup.out + &backup.err).contains("feed.client_secret"));
    let shows = |line: &str| run(&place, &format!("find app@latest feed:1{line}")).done().out.matches(SECRET).count();
    assert_eq!((shows(""), shows(" --json"), shows(" --json --show-secrets")), (0, 0, 3));
    run(&place, "policy guards off").done();
    assert_eq!((shows(""), shows(" --json")), (0, 3));
}

#[test]
fn the_replacement_of_an_erased_name_is_the_same_whatever_the_name_was() {
    let place = Place::empty();
    run(&place, "init").done();
    place.source("app", PEOPLE);
    for name in ["Ada Quillfeather", "Ada von Quillfeather-Lovelace"] {
        place.change("app.db", &format!("UPDATE person SET name = '{name}'"));
        run(&place, "backup app").done();
    }
    run(&place, "erasure add app person:1 --column name --column team --reason asked --yes").done();
    run(&place, "hold add app --reason case-1").done();
    let name = |snapshot: &str| place.json(&["find", snapshot, "person:1"])["records"][0]["fields"]["name"].to_string();
    assert_eq!(name("app@latest~1"), name("app@latest"));
    assert!(!name("app@latest").contains(ERASED));
}
