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
        (2, 'example-gone', 'planted-6', NULL, NULL)";
const ACCIDENT: &str = "UPDATE person SET team = 'ops', pin = pin || 'b'; DELETE FROM feed WHERE id = 2;
    UPDATE feed SET client_secret = 'planted-7', address = 'https://ann:planted-8@db', settings = '{\"token\": \"planted-9\"}'";

/// The arguments of the commands that read records. Any other command gets the source's name, if it takes an argument.
const READS: &[(&str, &[&str])] = &[
    ("ls", &["app@latest person", "app@latest feed"]),
    ("find", &["app@latest person:1 person:2 feed:1 --history"]),
    ("diff", &["app@latest~1 app@latest --records"]),
    ("search", &["app example", "app example --deleted"]),
    ("timeline", &["app person:1", "app feed:1"]),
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

fn search_outputs(roles: &[&str]) {
    let options: Vec<String> = roles.iter().map(|role| format!("--role {role}")).collect();
    let (place, _running) = staffed(&roles.iter().copied().zip(options.iter().map(String::as_str)).collect::<Vec<_>>());
    let profile =
        "name = 'app'\nproduct = 'App'\n[classes.person]\ndisplay = ['name']\npersonal = ['name']\nsecret = ['pin']";
    std::fs::write(place.path("app.toml"), profile).unwrap();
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
    let exports = || run(&place, "audit export").done().out.matches("\"snapshot.export\"").count();
    for role in roles {
        for (name, lines) in commands() {
            let formats = if READS.iter().any(|(it, _)| *it == name) { &["", " --json"][..] } else { &[" --json"] };
            for line in lines.iter().flat_map(|it| formats.iter().map(move |format| format!("{it}{format}"))) {
                let (line, before) = (
                    format!("{name}{line} --key room/keys/room.key"),
                    DISCLOSING.contains(&name.as_str()).then(exports),
                );
                let line = if name.contains(' ') && !line.contains("erasure") {
                    line.replace(" --key room/keys/room.key", "")
                } else {
                    line
                };
                let ran = by(&place, role, &line);
                assert!(
                    ran.code == Some(0)
                        || *role != "operator"
                        || formats.len() == 1
                        || line.ends_with("--json --key room/keys/room.key"),
                    "{line}: {}",
                    ran.err
                );
                let is_audited =
                    before.is_some_and(|before| ran.out.contains(SECRET) && (0..50).any(|_| exports() > before));
                check(format!("`{line}` as {role}"), &(ran.out + &ran.err), is_audited);
            }
        }
        let (_console, url) = Running::console(&place, &["--identity", role, "--key", "room/keys/room.key"]);
        let visitor = Visitor::at(&url);
        for route in routes() {
            check(format!("{route} as {role}"), &visitor.get(&route).html, false);
        }
    }
    assert!(leaks.is_empty(), "{}", leaks.join("\n"));
    assert!(hidden > 10, "only {hidden} outputs had a secret column");
}

#[test]
fn no_command_or_page_shows_a_secret_or_an_erased_name_to_those_who_restore() {
    search_outputs(&ROLES[..2]);
}

#[test]
fn no_command_or_page_shows_a_secret_or_an_erased_name_to_the_other_roles() {
    search_outputs(&ROLES[2..]);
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
