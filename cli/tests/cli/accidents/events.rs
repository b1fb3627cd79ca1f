//! Whole accidents in a product that has no profile and no foreign keys, beside other people's work.

use crate::harness::Place;

const TABLES: &str = r#"
    CREATE TABLE subnets (id INTEGER PRIMARY KEY, name TEXT, description TEXT, deleted INT);
    CREATE TABLE addresses (id INTEGER PRIMARY KEY, subnetId INT, hostname TEXT, description TEXT, owner TEXT, ports INT);
    CREATE TABLE locks (id INTEGER PRIMARY KEY, itemtype TEXT, items_id INT, reason TEXT);
    CREATE TABLE actions (actionid INTEGER PRIMARY KEY, name TEXT, status INT);
    CREATE TABLE conditions (conditionid INTEGER PRIMARY KEY, actionid INT, conditiontype INT, value TEXT);
    CREATE TABLE maps (id INTEGER PRIMARY KEY, name TEXT, layout TEXT);
    CREATE TABLE ids (table_name TEXT PRIMARY KEY NOT NULL, nextid INT);
    CREATE TABLE sweeper (id INTEGER PRIMARY KEY, tablename TEXT, value INT);
    INSERT INTO subnets VALUES (11, 'Office', 'first floor', 0), (12, 'Servers', 'basement', 0), (13, 'Lab', 'annex', 0);
    WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 180)
        INSERT INTO addresses SELECT i, 11 + i % 3, 'host-' || i, 'about ' || i, 'ops', 1 + i % 12 FROM n;
    INSERT INTO locks VALUES (1, 'Subnet', 11, 'audit'), (2, 'Address', 11, 'audit'), (3, 'Address', 3, 'audit');
    INSERT INTO actions VALUES (1, 'page', 0), (2, 'mail', 0);
    INSERT INTO conditions VALUES (1, 1, 7, '11'), (2, 2, 7, '12'), (3, 2, 4, '11'), (4, 2, 5, 'text');
    INSERT INTO maps VALUES (1, 'campus', '{"nodes":[{"type":"subnet","id":11},{"type":"subnet","id":12}],"zoom":11}');
    INSERT INTO ids VALUES ('addresses', 180), ('subnets', 13)"#;

const DELETE_OFFICE: &str = r#"
    DELETE FROM subnets WHERE id = 11; DELETE FROM addresses WHERE subnetId = 11; DELETE FROM locks WHERE id IN (1, 3);
    DELETE FROM conditions WHERE conditionid = 1; UPDATE actions SET status = 1 WHERE actionid = 1;
    UPDATE maps SET layout = '{"nodes":[{"type":"subnet","id":12}],"zoom":11}'"#;

const PURGE_ORDER: &str = "INSERT INTO sweeper VALUES (1, 'subnets', 11)";

/// The deleted address has 11 ports, and the deleted lock is on the address 11. Neither has to do with the subnet 11.
const GOOD_WORK: &str = "DELETE FROM addresses WHERE id = 70; DELETE FROM locks WHERE id = 2;
    INSERT INTO addresses VALUES (181, 12, 'new', 'a new one', 'ops', 2); UPDATE ids SET nextid = 181 WHERE nextid = 180;
    UPDATE subnets SET description = 'moved upstairs' WHERE id = 12; UPDATE addresses SET hostname = 'renamed' WHERE id = 4";

/// A room with a snapshot before and after some changes.
fn after(changes: &[&str]) -> Place {
    let place = Place::empty();
    place.run(&["init"]).done();
    place.source("app", TABLES);
    place.run(&["backup", "app"]).done();
    place.change("app.db", &changes.join(";"));
    place.run(&["backup", "app"]).done();
    place
}

fn rows(database: &rusqlite::Connection) -> std::collections::BTreeSet<String> {
    let mut all = std::collections::BTreeSet::new();
    let mut tables = database.prepare("SELECT name FROM sqlite_schema WHERE type = 'table'").unwrap();
    for table in tables.query_map([], |row| row.get::<_, String>(0)).unwrap().map(Result::unwrap) {
        let mut statement = database.prepare(&format!("SELECT * FROM {table}")).unwrap();
        all.extend(statement.query_map([], |row| Ok(format!("{table} {row:?}"))).unwrap().map(Result::unwrap));
    }
    all
}

#[track_caller]
fn assert_has_only(place: &Place, changes: &[&str]) {
    let expected = rusqlite::Connection::open_in_memory().unwrap();
    expected.execute_batch(&format!("{TABLES};{}", changes.join(";"))).unwrap();
    let (expected, found) = (rows(&expected), rows(&rusqlite::Connection::open(place.path("app.db")).unwrap()));
    assert!(expected == found, "missing {:#?}, extra {:#?}", &expected - &found, &found - &expected);
}

/// Runs the command that follows some words in an output.
fn follow(place: &Place, output: &str, words: &str) -> String {
    let command = output.lines().find_map(|line| line.split_once(&format!("{words}: strongroom ")));
    let command = command.unwrap_or_else(|| panic!("{output}")).1;
    place.run(&command.split(' ').chain(["--yes"]).collect::<Vec<_>>()).done().out
}

fn revert(place: &Place, options: &[&str]) -> crate::harness::Ran {
    place.run(&[&["revert", "app@latest", "--to", "app", "--yes"], options].concat())
}

#[test]
fn the_printed_revert_repairs_a_whole_deletion_and_nothing_else() {
    let place = after(&[DELETE_OFFICE, PURGE_ORDER, GOOD_WORK]);
    let status = place.run(&["status"]).ended_with(1).out;
    assert!(status.contains("subnets Office deleted, with 65 parts"), "{status}");
    let said = follow(&place, &status, "To revert it");
    assert_has_only(&place, &[PURGE_ORDER, GOOD_WORK]);
    for text in ["suspect events", "connected changes", "events left alone", "subnetId refers to subnets", "sweeper:1"]
    {
        assert!(said.contains(text), "{text}: {said}");
    }
    follow(&place, &said, "all new rows of this class");
    assert_has_only(&place, &[GOOD_WORK]);
    place.run(&["backup", "app"]).done();
    assert!(!place.run(&["status"]).out.contains("suspect"));
}

#[test]
fn a_bulk_edit_is_reverted_with_its_other_fields_but_without_work_on_its_records() {
    let import = "UPDATE addresses SET description = '', owner = iif(id <= 8, '', owner) WHERE id <= 60";
    let place = after(&[import, GOOD_WORK]);
    revert(&place, &["--suspect"]).done();
    assert_has_only(&place, &[GOOD_WORK]);
}

#[test]
fn a_soft_deleted_parent_and_added_copies_belong_to_the_event() {
    let merge = "UPDATE subnets SET deleted = 1 WHERE id = 11; INSERT INTO subnets VALUES (14, 'Copy', '', 0);
        UPDATE addresses SET subnetId = 14 WHERE subnetId = 11";
    let place = after(&[merge, GOOD_WORK]);
    revert(&place, &["--suspect"]).done();
    assert_has_only(&place, &[GOOD_WORK]);
}

#[test]
fn a_lone_edit_like_those_of_one_large_deletion_is_left_alone() {
    let deletion = "DELETE FROM subnets WHERE id = 11; UPDATE addresses SET subnetId = NULL WHERE subnetId = 11";
    let work = "UPDATE addresses SET subnetId = NULL WHERE id = 1";
    let place = after(&[deletion, work]);
    assert!(revert(&place, &["--suspect"]).done().out.contains("warning: similar changes: addresses host-1 changed"));
    assert_has_only(&place, &[work]);
}

#[test]
fn a_filtered_revert_names_the_rest_and_the_finding_stays_open() {
    let place = after(&[DELETE_OFFICE]);
    let said = revert(&place, &["--class", "addresses"]).done().out;
    assert!(said.contains("warning: subnets: 1 deleted") && said.contains("actions: status changed in 1"), "{said}");
    place.run(&["backup", "app"]).done();
    assert!(place.run(&["status"]).ended_with(1).out.contains("is suspect"));
    follow(&place, &said, "some of them");
    assert_has_only(&place, &[]);
    place.run(&["backup", "app"]).done();
    assert!(!place.run(&["status"]).out.contains("suspect"));
}

#[test]
fn events_are_included_and_left_out_by_any_of_their_records() {
    let place = after(&[DELETE_OFFICE, "DELETE FROM locks WHERE id = 2"]);
    assert!(revert(&place, &["--event", "locks:9"]).err.contains("such as subnets:11"));
    revert(&place, &["--suspect", "--class", "locks"]).ended_with(2);
    revert(&place, &["--suspect", "--except-event", "addresses:3", "--event", "locks:2"]).done();
    assert_has_only(&place, &[DELETE_OFFICE]);
    place.run(&["backup", "app"]).done();
    assert!(revert(&place, &["--suspect"]).ended_with(2).err.contains("is not suspect"));
}

#[test]
fn counters_and_queues_are_reverted_only_by_name() {
    let place = after(&[DELETE_OFFICE, PURGE_ORDER, GOOD_WORK]);
    assert!(revert(&place, &[]).done().out.contains("nextid changed in 1 (counters of keys)"));
    assert_has_only(&place, &[PURGE_ORDER, "UPDATE ids SET nextid = 181 WHERE nextid = 180"]);
    revert(&place, &["--class", "ids", "--class", "sweeper"]).done();
    assert_has_only(&place, &[]);
}

#[test]
fn with_owned_restores_what_the_deletion_took_and_cleared() {
    let place = after(&[DELETE_OFFICE, GOOD_WORK]);
    place.run(&["backup", "app"]).done();
    let restore = |record| ["restore", "app@latest~2", "--record", record, "--with-owned", "--to", "app", "--yes"];
    let part = place.json(&restore("addresses:3"));
    assert_eq!(part["records_written"], 2, "{part}");
    assert!(part["findings"].to_string().contains("left alone: 59 deleted"), "{part}");
    place.run(&restore("subnets:11")).done();
    assert_has_only(&place, &[GOOD_WORK]);
}

#[test]
fn rows_that_the_application_computed_again_or_handed_on_are_put_back() {
    let place = after(&[r#"CREATE TABLE zone (id INTEGER PRIMARY KEY, name TEXT, parent_id INT, route_id INT);
        CREATE TABLE route (id INTEGER PRIMARY KEY, path TEXT);
        CREATE TABLE pin (zone_id INT, note TEXT);
        INSERT INTO zone VALUES (1, 'all', NULL, 5), (2, 'north', 1, NULL), (3, 'hall', 2, NULL);
        INSERT INTO route VALUES (5, '["zone:2","zone:3"]'); INSERT INTO pin VALUES (2, 'door')"#]);
    place.change(
        "app.db",
        r#"DELETE FROM zone WHERE id = 2; UPDATE zone SET parent_id = 1 WHERE id = 3; UPDATE pin SET zone_id = NULL;
        UPDATE route SET id = 6, path = '["zone:3"]'; UPDATE zone SET route_id = 6 WHERE id = 1"#,
    );
    place.run(&["backup", "app"]).done();
    let said = place.run(&["restore", "app@latest~1", "--record", "zone:2", "--with-owned", "--to", "app"]).done().out;
    let query = "SELECT (SELECT group_concat(coalesce(parent_id, route_id)) FROM zone) || ' ' ||
        (SELECT group_concat(id) FROM route) || ' ' || (SELECT group_concat(quote(zone_id)) FROM pin)";
    let database = rusqlite::Connection::open(place.path("app.db")).unwrap();
    assert_eq!(database.query_row(query, [], |row| row.get::<_, String>(0)).unwrap(), "5,1,2 5 2", "{said}");
}

#[test]
fn an_inferred_part_that_cannot_be_written_does_not_stop_the_restore() {
    let place = after(&[DELETE_OFFICE]);
    let later =
        "CREATE UNIQUE INDEX one ON addresses (hostname); UPDATE addresses SET hostname = 'host-6' WHERE id = 1";
    place.change("app.db", later);
    let ran = place.run(&["restore", "app@latest~1", "--record", "subnets:11", "--with-owned", "--to", "app", "--yes"]);
    assert!(ran.out.contains("addresses:6"), "{}", ran.out);
    assert_has_only(&place, &["DELETE FROM addresses WHERE id = 6", later]);
}

#[test]
fn inferred_references_are_printed_as_a_profile_that_works() {
    let place = after(&[DELETE_OFFICE]);
    let rules = place.run(&["profile", "show", "app"]).done().out;
    assert!(rules.contains("column = \"subnetId\"\ntarget = \"subnets\"") && !rules.contains("ports"), "{rules}");
    assert!(rules.contains(r#"when = { "conditiontype" = "7" }"#) && rules.contains(".nodes[*].id"), "{rules}");
    std::fs::write(place.path("own.toml"), rules).unwrap();
    place.run(&["source", "set", "app", "--profile", "own.toml"]).done();
    place.change("app.db", "DELETE FROM subnets WHERE id = 13");
    place.run(&["backup", "app"]).done();
    assert!(place.run(&["verify", "app@latest"]).out.contains("subnetId"));
}

fn undelete(place: &Place, text: &str) -> String {
    follow(place, &place.run(&["search", "app", text, "--deleted"]).done().out, "To restore the first")
}

fn back_up(place: &Place, change: &str) {
    place.change("app.db", change);
    place.run(&["backup", "app"]).done();
}

#[test]
fn parts_that_were_purged_later_come_back_but_other_later_deletions_do_not() {
    let work = "DELETE FROM addresses WHERE id = 11; DELETE FROM locks WHERE id = 2";
    for is_revert in [false, true] {
        let place = after(&["DELETE FROM subnets WHERE id = 11; DELETE FROM addresses WHERE subnetId = 11"]);
        back_up(&place, &format!("DELETE FROM locks; {work}"));
        if is_revert {
            follow(&place, &place.run(&["status"]).out, "To revert it");
        } else {
            undelete(&place, "Office");
        }
        assert_has_only(&place, &[work]);
    }
}

#[test]
fn a_parent_that_was_deleted_later_comes_back_and_restored_records_are_not_listed() {
    let place = after(&["DELETE FROM addresses WHERE id IN (173, 176)"]);
    let work = "UPDATE addresses SET subnetId = 12 WHERE subnetId = 13 AND id NOT IN (173, 176)";
    back_up(&place, &format!("{work}; DELETE FROM subnets WHERE id = 13"));
    assert!(undelete(&place, "host-173").contains("addresses: 1 deleted"));
    place.run(&["backup", "app"]).done();
    assert!(!undelete(&place, "host-176").contains("addresses: 1 deleted"));
    assert_has_only(&place, &[work]);
}

/// Checks that a repair leaves the work on some further tables. Without a text to search for, the accident is suspect.
#[track_caller]
fn assert_repairs(tables: &str, work: &str, accident: &str, text: Option<&str>) {
    let place = after(&[tables]);
    back_up(&place, &format!("{work}; {accident}"));
    match text {
        Some(text) => undelete(&place, text),
        None => revert(&place, &["--suspect"]).done().out,
    };
    assert_has_only(&place, &[tables, work]);
}

#[test]
fn edits_of_a_parent_or_a_referrer_need_evidence_of_the_same_cause() {
    let tables =
        "ALTER TABLE subnets ADD status TEXT; CREATE TABLE probe (id INTEGER PRIMARY KEY, address_id INT, level INT);
        INSERT INTO probe SELECT id, id, 1 FROM addresses WHERE id <= 10";
    let work = "UPDATE subnets SET status = 'planned' WHERE id = 13; UPDATE probe SET level = 2 WHERE id = 3";
    assert_repairs(tables, work, "DELETE FROM addresses WHERE id = 173", Some("host-173"));
    assert_repairs(tables, work, "DELETE FROM addresses WHERE id <= 60", None);
}

#[test]
fn work_that_differs_from_a_flood_or_a_bulk_edit_is_kept() {
    let tables = "CREATE TABLE mark (address_id INT, word TEXT)";
    let flood =
        "INSERT INTO addresses SELECT id + 200, subnetId, hostname, '', owner, 1 FROM addresses WHERE id <= 170;
        INSERT INTO mark SELECT id, 'import' FROM addresses WHERE id > 200";
    assert_repairs(tables, "INSERT INTO addresses VALUES (181, 12, 'new', '', 'ops', 2)", flood, None);
    assert_repairs(tables, "UPDATE addresses SET ports = 99 WHERE id <= 9", "UPDATE addresses SET owner = ''", None);
}

#[test]
fn references_are_inferred_in_other_languages_and_to_ids_in_documents() {
    let tables = r#"CREATE TABLE geraet (nr INTEGER PRIMARY KEY, name TEXT, json TEXT);
        CREATE TABLE anschluss (id INTEGER PRIMARY KEY, geraet_nr INT); CREATE TABLE kante (ziel TEXT);
        CREATE TABLE anhang (id INTEGER PRIMARY KEY, objekt_art TEXT, objekt_nr INT);
        INSERT INTO geraet VALUES (1, 'eins', '{}'), (2, 'zwei', '{"id":"0b6f7c1e-5d1a-4c57-9a55-1f0c2d3e4a02"}');
        INSERT INTO anschluss VALUES (7, 1), (8, 2); INSERT INTO kante SELECT json ->> 'id' FROM geraet WHERE nr = 2;
        INSERT INTO anhang VALUES (4, 'geraet', 2), (5, 'actions', 2), (6, 'actions', 2)"#;
    let deletion = "DELETE FROM geraet WHERE nr = 2; DELETE FROM anschluss WHERE id = 8; DELETE FROM kante;
        DELETE FROM anhang WHERE id = 4";
    assert_repairs(tables, "DELETE FROM anhang WHERE id = 5", deletion, Some("zwei"));
}

#[test]
fn a_list_that_gained_an_item_and_an_order_of_unknown_type_are_reported() {
    let edit = "UPDATE maps SET layout = replace(layout, '11},', '13},'); INSERT INTO sweeper VALUES (1, 'traces', 11)";
    let place = after(&["DELETE FROM subnets WHERE id = 11", edit]);
    let said = undelete(&place, "Office");
    assert!(said.contains("warning: maps: layout.nodes changed in 1") && said.contains("sweeper:1"), "{said}");
    assert_has_only(&place, &[edit]);
}

#[test]
fn kept_rules_apply_to_an_earlier_accident_and_an_overwritten_namesake_names_its_orphans() {
    let place = after(&["CREATE TABLE probe (id INTEGER PRIMARY KEY, address_id INT)"]);
    back_up(&place, "DELETE FROM subnets WHERE id = 13; DELETE FROM addresses WHERE id = 173");
    std::fs::write(place.path("own.toml"), place.run(&["profile", "show", "app"]).done().out).unwrap();
    place.run(&["source", "set", "app", "--profile", "own.toml"]).done();
    back_up(&place, "INSERT INTO addresses VALUES (181, 12, 'host-173', '', '', 1); INSERT INTO probe VALUES (9, 181)");
    let command = "restore app@latest~2 --record addresses:173 --with-owned --with-references --on-conflict overwrite";
    let said = place.run(&command.split(' ').chain(["--to", "app", "--yes"]).collect::<Vec<_>>()).done().out;
    assert!(said.contains("subnets:13") && said.contains("probe: address_id seems to refer"), "{said}");
}
