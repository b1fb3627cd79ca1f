//! Single rules of the built-in profiles, on small SQLite models of the products' tables.

use crate::harness::{Place, Ran};
use crate::mysql::assert_prints;

/// Precedes an `INSERT`, and provides the numbers from 1 to 100 as `n(i)`.
const NUMBERS: &str = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 100)";

/// Backs up `tables`, beside the empty tables `markers` by which the product is recognised.
fn protect(markers: &str, tables: &str) -> Place {
    let markers: Vec<_> =
        markers.split_whitespace().map(|it| format!("CREATE TABLE {it} (id integer PRIMARY KEY);")).collect();
    let place = Place::empty();
    run(&place, "init");
    place.source("app", &(markers.concat() + tables));
    run(&place, "backup app");
    place
}

fn run(place: &Place, line: &str) -> Ran {
    place.run(&line.split(' ').collect::<Vec<_>>()).done()
}

/// Takes a snapshot after a change, and returns whether it is suspect.
fn change(place: &Place, script: &str) -> bool {
    place.change("app.db", script);
    let backup = run(place, "backup app");
    backup.out.contains("suspect") || backup.err.contains("suspect")
}

fn assert_undoes_last_change(place: &Place, command: &str) {
    run(place, &format!("{command} --to app --yes"));
    run(place, "backup app");
    assert_eq!(place.json(&["diff", "app@latest~2", "app@latest"])["equal"], true);
}

#[test]
fn an_openmetadata_classification_returns_with_its_tags_and_their_links() {
    let tables = r#"CREATE TABLE classification (json text, nameHash text NOT NULL PRIMARY KEY);
        CREATE TABLE tag (id text NOT NULL PRIMARY KEY, json text, fqnHash text);
        CREATE TABLE entity_relationship (fromId text NOT NULL, toId text NOT NULL, PRIMARY KEY (fromId, toId));
        INSERT INTO classification VALUES ('{"id": "c", "name": "PII"}', 'p');
        INSERT INTO tag VALUES ('t', '{"fullyQualifiedName": "PII.Email"}', 'p.e');
        INSERT INTO entity_relationship VALUES ('c', 't');"#;
    let place = protect("field_relationship tag_usage table_entity openmetadata_settings", tables);
    change(&place, "DELETE FROM classification; DELETE FROM tag; DELETE FROM entity_relationship");
    assert_undoes_last_change(&place, "restore app@latest~1 --record classification:p --with-owned");
}

#[test]
fn measurements_of_glpi_agents_are_not_suspect() {
    let tables = format!(
        "CREATE TABLE glpi_items_disks (id integer PRIMARY KEY, freesize int, totalsize int);
        {NUMBERS} INSERT INTO glpi_items_disks SELECT i, i, 1000 + i FROM n;"
    );
    let place = protect("glpi_configs glpi_entities glpi_computers glpi_profilerights glpi_logs", &tables);
    assert!(!change(&place, "UPDATE glpi_items_disks SET freesize = 500 - id"));
    assert!(change(&place, "UPDATE glpi_items_disks SET totalsize = NULL"));
}

#[test]
fn marquez_runs_are_routine_and_a_revert_brings_them_back() {
    let tables = format!(
        "CREATE TABLE runs (uuid text PRIMARY KEY); CREATE TABLE jobs (uuid text PRIMARY KEY, current_run_uuid text);
        {NUMBERS} INSERT INTO jobs SELECT i, 'a' || i FROM n; INSERT INTO runs SELECT current_run_uuid FROM jobs;"
    );
    let place = protect("lineage_events job_versions_io_mapping dataset_versions namespaces", &tables);
    let day = "UPDATE jobs SET current_run_uuid = 'b' || uuid; INSERT INTO runs SELECT current_run_uuid FROM jobs";
    assert!(!change(&place, day));
    change(&place, "DELETE FROM runs WHERE uuid LIKE 'a%'");
    assert_undoes_last_change(&place, "revert app@latest");
}

#[test]
fn a_deleted_snipe_it_asset_is_found_with_its_author() {
    let tables = "CREATE TABLE users (id integer PRIMARY KEY, username text); INSERT INTO users VALUES (7, 'ann');
        CREATE TABLE assets (id integer PRIMARY KEY, asset_tag text, deleted_at text);
        CREATE TABLE action_logs (id integer PRIMARY KEY, created_by int, action_type text, item_type text,
            item_id int, created_at text);
        INSERT INTO assets VALUES (1, 'doomed', NULL);";
    let place = protect("license_seats status_labels custom_fieldsets", tables);
    let deletion = r"UPDATE assets SET deleted_at = '2024-02-01 00:00:00';
        INSERT INTO action_logs VALUES (1, 7, 'delete', 'App\Models\Asset', 1, '2024-02-01 00:00:00')";
    change(&place, deletion);
    assert_prints(&run(&place, "search app@latest doomed --deleted"), &["assets:1", "marked as deleted"]);
    assert_prints(&run(&place, "diff app@latest~1..latest --by ann"), &["deleted_at"]);
}

/// DataHub numbers the next history row by `systemmetadata.version`, so a lower value causes a duplicate key.
#[test]
fn a_revert_keeps_the_version_and_history_of_a_datahub_aspect() {
    let tables = r#"CREATE TABLE metadata_aspect_v2 (urn text NOT NULL, aspect text NOT NULL, version int NOT NULL,
            metadata text, systemmetadata text, PRIMARY KEY (urn, aspect, version));
        INSERT INTO metadata_aspect_v2 VALUES ('urn:li:tag:a', 'tagProperties', 0, '{"name":"a"}', '{"version":"1"}')"#;
    let edit = r#"INSERT INTO metadata_aspect_v2 SELECT urn, aspect, 1, metadata, systemmetadata
            FROM metadata_aspect_v2;
        UPDATE metadata_aspect_v2 SET metadata = '{"name":"b"}', systemmetadata = '{"version":"2"}' WHERE version = 0"#;
    let place = protect("", tables);
    change(&place, edit);
    run(&place, "revert app@latest --to app --yes");
    let sql =
        "SELECT group_concat(metadata || systemmetadata) FROM (SELECT * FROM metadata_aspect_v2 ORDER BY version)";
    let database = rusqlite::Connection::open(place.path("app.db")).unwrap();
    let rows: String = database.query_row(sql, [], |row| row.get(0)).unwrap();
    assert_eq!(rows, r#"{"name":"a"}{"version":"2"},{"name":"a"}{"version":"1"}"#);
}
