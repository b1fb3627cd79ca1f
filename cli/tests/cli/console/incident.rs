//! From an incident to its repair, and the pages that list records.

use super::visitor::{Page, Visitor};
use crate::harness::Place;
use crate::mysql::assert_prints;
use crate::up::Running;

const LISTEN: [&str; 2] = ["--listen", "127.0.0.1:0"];
const PROFILE: &str = "name = 'inhouse'
product = 'In-house'
classes.ci = { label = 'server', display = ['name'], secret = ['token'] }
classes.port = { label = 'port', display = ['ci_id', 'name'] }";
const SCHEMA: &str = "CREATE TABLE site (id INTEGER PRIMARY KEY, name TEXT, staffed BOOLEAN);
CREATE TABLE ci (id INTEGER PRIMARY KEY, name TEXT, status TEXT, site_id INTEGER REFERENCES site, note TEXT, token TEXT);
CREATE TABLE port (id INTEGER PRIMARY KEY, ci_id INTEGER REFERENCES ci, name TEXT);
INSERT INTO site VALUES (1, 'Berlin', 1), (2, 'Paris', 0);
WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 300)
INSERT INTO ci SELECT i, 'host-' || i, 'active', 1, NULL, 'planted-' || i FROM n;
INSERT INTO port SELECT id, id, 'eth0' FROM ci";
/// An accident, and one ordinary edit.
const ACCIDENT: &str = "UPDATE ci SET status = 'offline', site_id = 2 WHERE id <= 250;
DELETE FROM port WHERE id > 50;
UPDATE ci SET note = 'wanted', token = 'planted-again' WHERE id = 3";

fn with_incident() -> Place {
    let (place, edit) = (Place::empty(), "UPDATE ci SET note = 'usual' WHERE id = 300");
    place.run(&["init"]).done();
    place.change("cmdb.db", SCHEMA);
    std::fs::write(place.path("profile.toml"), PROFILE).unwrap();
    place
        .run(&[
            "source",
            "add",
            "cmdb",
            &place.url("cmdb.db"),
            "--profile",
            place.path("profile.toml").to_str().unwrap(),
        ])
        .done();
    for change in ["", edit, ACCIDENT] {
        place.change("cmdb.db", change);
        place.run(&["backup", "cmdb"]).done();
    }
    place
}

pub(super) fn visit(place: &Place) -> (Running, Visitor) {
    let (running, url) = Running::console(place, &LISTEN);
    (running, Visitor::at(&url))
}

fn open(user: &Visitor, page: &str) -> Page {
    user.get(&format!("/sources/cmdb/{page}"))
}

pub(super) fn follow(user: &Visitor, page: &Page, label: &str) -> Page {
    let end = format!("\">{label}</a>");
    let (before, _) = page.has(&[&end]).html.split_once(&end).unwrap();
    user.get(&before.rsplit('"').next().unwrap().replace("&amp;", "&"))
}

pub(super) fn count(place: &Place, rows: &str) -> i64 {
    let database = rusqlite::Connection::open(place.path("cmdb.db")).unwrap();
    database.query_row(&format!("SELECT count(*) FROM {rows}"), [], |row| row.get(0)).unwrap()
}

#[test]
fn a_revert_keeps_other_edits_and_can_be_reviewed_and_undone_after_a_restart() {
    let place = with_incident();
    place.change("cmdb.db", "UPDATE ci SET status = 'retired' WHERE id = 7; UPDATE ci SET note = 'later' WHERE id = 8");
    let (running, user) = visit(&place);
    let incident = open(&user, "incident");
    incident.has(&[
        "Ports: 250 of 300 deleted",
        "500 records match",
        "host-1",
        "Site",
        "Berlin",
        "Paris",
        "1 to 100 of 500",
    ]);
    follow(&user, &incident, "Show the usual changes").has(&["250</strong> this time; usually 1,"]);
    let plan = follow(&user, &incident, "Revert the unusual changes…");
    plan.has(&["1 record has a conflict", "host-7", "edited since, in Status", "keeps", "retired"]);
    let done = user.press(&plan, "Revert 500 records", &[]);
    user.press(done.has(&["500 records were written"]), "Sign off", &["verdict=accept"]);
    let state = || {
        ["ci WHERE status = 'active'", "ci WHERE site_id = 1", "ci WHERE note NOT NULL", "port"]
            .map(|it| count(&place, it))
    };
    assert_eq!(state(), [299, 300, 3, 300]);

    drop(running);
    let (_running, user) = visit(&place);
    let kept = user.get(&done.path);
    let undo = follow(&user, kept.has(&["signed off by", "500 records were written", "Servers", "host-1"]), "Undo…");
    user.press(&undo, "Undo 500 records", &[]).has(&["500 records were written"]);
    assert_eq!(state(), [50, 50, 3, 50]);
    place.run(&["restore", "cmdb@latest~1", "--record", "port:99", "--to", "cmdb", "--yes"]).done();
    user.get("/restores").has(&["Restore in cmdb", "Undo in cmdb", "Restore in cmdb", "undone"]);
}

#[test]
fn a_deleted_root_leads_the_lists_and_is_reverted_with_its_parts() {
    let place = Place::empty();
    place.run(&["init"]).done();
    place.change("cmdb.db", SCHEMA);
    place.run(&["source", "add", "cmdb", &place.url("cmdb.db")]).done();
    let accident = "DELETE FROM port; DELETE FROM ci; DELETE FROM site WHERE id = 1; UPDATE site SET staffed = 1";
    for change in ["", "UPDATE ci SET note = 'usual' WHERE id = 300", accident] {
        place.change("cmdb.db", change);
        place.run(&["backup", "cmdb"]).done();
    }
    let (_running, user) = visit(&place);
    let (root, deleted) = ("Site Berlin deleted, with 600 parts", open(&user, "deleted"));
    deleted.has(&[root, "host-1", "and 290 more", "601 deleted records"]);
    follow(&user, &deleted, "Restore with its parts…").has(&["Restore 601 records"]);
    follow(&user, &deleted, "Revert the whole event…").has(&["Revert 601 records"]);

    let incident = open(&user, "incident");
    incident.has(&["Suspect: 1 event", root, "Left alone: 1 event", "Site Paris changed"]);
    open(&user, "revert?before=cmdb@latest~1&after=cmdb@latest&events=suspect&event=site:2&except=site:1")
        .has(&["Revert 1 record"]);
    let (plan, left) = (follow(&user, &incident, "Revert the unusual changes…"), ["Left alone", "1 changed record"]);
    user.press(plan.has(&left), "Revert 601 records", &[]).has(&left);
    assert_eq!(count(&place, "site WHERE staffed"), 2);
}

#[test]
fn slow_undo_is_offered_only_for_a_restore_into_the_source() {
    let place = with_incident();
    std::fs::copy(place.path("cmdb.db"), place.path("copy.db")).unwrap();
    let (_running, user) = visit(&place);
    let [own, other] = ["cmdb.db", "copy.db"].map(|file| {
        let summary =
            place.json(&["restore", "cmdb@latest~1", "--record", "port:99", "--to", &place.url(file), "--yes"]);
        user.get(&format!("/restores/{}", summary["restore"].as_str().unwrap()))
    });
    assert!(!other.has(&["strongroom restore --undo", "copy.db"]).html.contains("Undo…"));
    user.press(&follow(&user, &own, "Undo…"), "Undo 1 record", &[]).has(&["1 record was written"]);
}

#[test]
fn slow_a_plan_that_has_changed_links_to_the_new_one() {
    let place = with_incident();
    let (_running, user) = visit(&place);
    let plan = open(&user, "revert?before=cmdb@latest~1&after=cmdb@latest&ticked=1&record=ci:1&record=ci:2");
    place.change("cmdb.db", "UPDATE ci SET status = 'active', site_id = 1 WHERE id = 1");
    let new = follow(&user, &user.press(&plan, "Revert 2 records", &[]), "Show the new plan");
    user.press(&new, "Revert 1 record", &[]).has(&["1 record was written"]);
}

#[test]
fn slow_a_conflict_names_the_missing_record() {
    let place = with_incident();
    place.change("cmdb.db", "DELETE FROM ci WHERE id = 99");
    let (_running, user) = visit(&place);
    let plan = open(&user, "restore?snapshot=cmdb@latest~1&record=port:99&options=1");
    assert!(
        !plan.has(&["stop this plan", "it refers to Server host-99 (#99), which is missing"]).html.contains("ci:99")
    );
}

#[test]
fn slow_a_filtered_part_is_reverted_and_the_rest_is_accepted() {
    let place = with_incident();
    let (_running, user) = visit(&place);
    let revert = "revert?before=cmdb@latest~1&after=cmdb@latest&select=listed";
    open(&user, revert).has(&["no class or field was chosen"]);
    open(&user, &format!("{revert}&group=changed:ci:status&q=nowhere")).has(&["No change matches"]);
    assert_eq!(open(&user, &format!("{revert}&group=changed:ci:status&ticked=1")).status, 400);
    let plan = open(&user, &format!("{revert}&group=changed:ci:status&group=removed:port:&q=HOST-12"));
    user.press(&plan, "Revert 21 records", &[]).has(&["21 records were written"]);
    assert_eq!(
        ["ci WHERE status = 'active'", "ci WHERE site_id = 1", "port"].map(|it| count(&place, it)),
        [61, 50, 60]
    );

    let accept = follow(&user, open(&user, "incident").has(&["Restores since then"]), "Accept as intended…");
    user.press(&accept, "Accept the change", &[]).has(&["its incident is closed"]);
    assert_prints(&place.run(&["snapshots", "cmdb"]).done(), &["accepted"]);
    open(&user, "incident").has(&["No incident"]);
}

#[test]
fn slow_lists_have_filters_and_totals_and_their_files_have_every_row() {
    let place = with_incident();
    let (_running, user) = visit(&place);
    open(&user, "browse").has(&["352 records in 3 classes", "Ports", "Servers"]);
    open(&user, "browse?class=ci&page=3").has(&["host-201", "Paris", "host-300", "Berlin", "201 to 300 of 300"]);
    open(&user, "browse?class=ci&field=site_id&value=berlin&q=host-26").has(&["10 of 300 records"]);
    open(&user, "browse?class=ci&field=note").has(&["298 of 300 records"]);
    open(&user, "browse?class=port&q=host-50").has(&["1 of 50 records", "host-50 · eth0"]);
    open(&user, "browse?class=site&where=staffed=No").has(&["1 of 2 records", "Paris", ">no<"]);
    open(&user, "deleted?page=3").has(&["250 deleted records", "host-300 · eth0"]);
    let files = [("deleted?", 250), ("browse?class=ci", 300), ("records?q=host", 300), ("diff?class=ci", 502)];
    for (page, rows) in files {
        assert_eq!(open(&user, &format!("{page}&page=2&format=csv")).html.lines().count(), rows + 1, "{page}");
    }
    assert_eq!(open(&user, "browse?class=gone&format=csv").status, 404);
    assert_eq!(open(&user, "browse?class=ci&field=gone").status, 400);

    place.change("cmdb.db", "UPDATE port SET ci_id = 9 WHERE id = 1; UPDATE port SET id = 999 WHERE id = 2");
    let counts = user.press(&open(&user, "live"), "Compare all classes", &[]);
    follow(&user, &counts, "Ports").has(&["1 added, 1 changed and 1 deleted", "<del>", "host-1", "<ins>", "host-9"]);
}

#[test]
fn secrets_are_in_no_page_file_or_filter_until_they_are_revealed() {
    let place = with_incident();
    let (_running, user) = visit(&place);
    let revert = "revert?before=cmdb@latest~1&after=cmdb@latest";
    for page in
        ["record?record=ci:3", "browse?class=ci", "diff?class=ci", "live?class=ci", "restore?record=ci:3", revert]
    {
        for format in ["html", "csv"] {
            let shown = open(&user, &format!("{page}&snapshot=cmdb@latest~1&format={format}"));
            assert!(!shown.has(&["(hidden)"]).html.contains("planted"), "{page}");
        }
    }
    open(&user, "browse?class=ci&q=planted").has(&["No record matches"]);
    open(&user, "diff?q=planted").has(&["0 records match"]);
    user.press(&open(&user, "record?record=ci:3"), "Reveal secrets", &[]).has(&["planted-again"]);
    user.get("/audit").has(&["secret.reveal"]);
}

#[test]
fn slow_pages_that_show_an_omitted_column_as_empty_say_so() {
    let place = with_incident();
    let profile = format!("{PROFILE}\nrecords = [{{ classes = ['ci'], omit = ['note'] }}]");
    std::fs::write(place.path("profile.toml"), profile).unwrap();
    place.run(&["backup", "cmdb"]).done();
    let (_running, user) = visit(&place);
    for page in ["browse?class=ci", "record?record=ci:3"] {
        open(&user, page).has(&["omits the values of ci.note"]);
    }
    assert!(!open(&user, "browse?class=port").html.contains("omits the values"));
}

#[test]
fn slow_pages_say_that_a_record_is_erased_also_under_a_hold() {
    const PAGES: [&str; 3] = ["browse?class=ci", "record?record=ci:3", "records?q=host-3"];
    let place = with_incident();
    place.run(&["erasure", "add", "cmdb", "ci:3", "--column", "note", "--reason", "asked"]).done();
    let (_running, user) = visit(&place);
    for page in PAGES {
        open(&user, page).has(&["erasures mask the personal data"]);
    }
    assert!(!open(&user, "record?record=ci:3").html.contains("wanted"));
    place.run(&["hold", "add", "cmdb", "--reason", "case"]).done();
    for page in PAGES {
        assert!(!open(&user, page).has(&["erasures mask the personal data"]).html.contains("wanted"));
    }
}

mod slow {
    use super::super::{browse, has_browser};
    use super::{LISTEN, count, with_incident};

    #[test]
    fn every_page_is_accessible_in_light_in_dark_and_on_a_phone() {
        if has_browser("every_page_is_accessible_in_light_in_dark_and_on_a_phone") {
            browse(&with_incident(), &LISTEN, &["pages"]);
        }
    }

    #[test]
    fn a_slow_page_shows_its_progress() {
        if has_browser("a_slow_page_shows_its_progress") {
            browse(&with_incident(), &LISTEN, &["progress"]);
        }
    }

    #[test]
    fn one_field_of_records_that_were_ticked_on_two_pages_is_reverted() {
        if !has_browser("one_field_of_records_that_were_ticked_on_two_pages_is_reverted") {
            return;
        }
        let place = with_incident();
        let listed = place.run(&["snapshots", "--json"]).done().out;
        let taken = listed.rsplit_once("\"started\":").unwrap().1.split('"').nth(1).unwrap();
        browse(&place, &LISTEN, &["selection", taken]);
        assert_eq!(["ci WHERE status = 'active'", "ci WHERE site_id = 1"].map(|it| count(&place, it)), [151, 50]);
    }
}
