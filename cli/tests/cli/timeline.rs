//! `timeline` across servers whose clocks are wrong.

use serde_json::Value;
use strongroom_testkit::corpora::netbox;
use strongroom_testkit::mysql::{Server, installations};
use strongroom_testkit::postgres::clusters;

use crate::catalogs::DATAHUB_TABLE;
use crate::harness::Place;
use crate::mysql::assert_prints;
use crate::partial::postgres::Live;
use crate::up::Running;

/// GLPI's history, whose times are whole seconds, and the tables by which the profile is recognised.
const GLPI: &str = "CREATE TABLE glpi_configs (id int PRIMARY KEY); CREATE TABLE glpi_entities LIKE glpi_configs;
    CREATE TABLE glpi_computers LIKE glpi_configs; CREATE TABLE glpi_profilerights LIKE glpi_configs;
    CREATE TABLE glpi_logs (id int AUTO_INCREMENT PRIMARY KEY, itemtype varchar(100), items_id int, user_name varchar(100),
        date_mod timestamp NULL, old_value varchar(100), new_value varchar(100));";

fn change_aspect(server: &Server, urn: &str) {
    server.query(
        "hub",
        format!("INSERT INTO metadata_aspect_v2 VALUES ('{urn}', 'status', 0, '{{}}', UTC_TIMESTAMP(6), 'ann')"),
    );
}

fn protect(place: &Place, name: &str, server: &Server) {
    place.run(&["source", "add", name, &server.url(name)]).done();
    place.run(&["schedule", "pause", name]).done();
    place.run(&["backup", name]).done();
}

fn field<'a>(timeline: &'a Value, name: &str) -> Vec<&'a Value> {
    timeline["changes"].as_array().unwrap().iter().map(|change| &change[name]).collect()
}

#[test]
fn changes_are_ordered_by_corrected_time_and_overlaps_are_concurrent() {
    let installations = installations("changes_are_ordered_by_corrected_time_and_overlaps_are_concurrent");
    let Some(installation) = installations.first() else { return };
    let (fast, slow) = (installation.start_ahead(7_200), installation.start_ahead(-300));
    fast.create("hub", DATAHUB_TABLE);
    slow.create("glpi", GLPI);
    let place = Place::empty();
    place.run(&["init"]).done();
    protect(&place, "hub", &fast);
    protect(&place, "glpi", &slow);

    change_aspect(&fast, "urn:first");
    slow.query("glpi", "DO SLEEP(3); INSERT INTO glpi_logs VALUES (1, 'Computer', 5, 'bob', NOW(), 'old', 'new')");
    // The middle of the same true second.
    let second = slow.query("glpi", "SELECT UNIX_TIMESTAMP(date_mod) + 300 + 7200 FROM glpi_logs");
    change_aspect(&fast, "urn:same");
    let time = format!("TIMESTAMP '1970-01-01 00:00:00.5' + INTERVAL {second} SECOND");
    fast.query("hub", format!("UPDATE metadata_aspect_v2 SET createdon = {time} WHERE urn = 'urn:same'"));
    place.run(&["backup", "hub"]).done();
    place.run(&["backup", "glpi"]).done();

    let timeline = place.json(&["timeline", "glpi", "hub", "--since", "4m"]);
    assert_eq!(field(&timeline, "concurrent"), [false, true, true], "{timeline:#}");
    assert!(field(&timeline, "what")[0].as_str().unwrap().contains("urn:first"), "{timeline:#}");
    let raw: Vec<_> = field(&timeline, "raw_time").iter().map(|time| time.as_str().unwrap()).collect();
    assert!(!raw.is_sorted(), "{raw:?}");
    for (source, expected) in timeline["sources"].as_array().unwrap().iter().zip([-300e3, 7_200e3]) {
        assert!((source["clock_ahead_ms"].as_f64().unwrap() - expected).abs() < 2e3, "{source}");
    }
    let shown = place.run(&["timeline", "glpi", "hub", "--since", "4m"]).done();
    assert_prints(&shown, &["CORRECTED TIME", "RAW TIME", "bob", "concurrent", "behind", "ahead"]);
    assert_prints(&place.run(&["timeline", "hub", "--from", "soon"]).ended_with(2), &["--from"]);
}

#[test]
fn slow_lost_lists_the_changes_that_a_restore_undid() {
    let installations = installations("lost_lists_the_changes_that_a_restore_undid");
    let Some(server) = installations.first().map(|installation| installation.start_ahead(-3_600)) else { return };
    server.create("hub", DATAHUB_TABLE);
    change_aspect(&server, "urn:kept");
    let place = Place::empty();
    place.run(&["init"]).done();
    let _running = Running::up(&place);
    protect(&place, "hub", &server);
    let restored = place.snapshots().remove(0);
    assert_prints(&place.run(&["timeline", "hub", "--lost"]), &["--restored"]);
    change_aspect(&server, "urn:lost");
    place.run(&["backup", "hub"]).done();
    place.run(&["restore", &restored, "--to", &server.url("hub"), "--replace", "--yes"]).done();
    // Neither a later snapshot nor a restore of that one into a copy changes the answer.
    place.run(&["backup", "hub"]).done();
    place.run(&["restore", "hub@latest", "--to", &server.url("copy")]).done();
    for options in [&[][..], &["--restored", &restored]] {
        let lost = place.json(&[&["timeline", "hub", "--lost"], options].concat());
        assert_eq!(field(&lost, "what"), ["urn:lost status 0"], "{lost:#}");
    }
}

#[test]
fn lost_asks_for_the_damaged_snapshot_if_no_restore_is_recorded() {
    let place = Place::empty();
    place.run(&["init"]).done();
    place.source("hub", &DATAHUB_TABLE.replace(" COLLATE utf8mb4_bin", ""));
    let insert =
        "INSERT INTO metadata_aspect_v2 VALUES ('urn:lost', 'status', 0, '{}', '2024-05-01 10:00:00.5', 'ann')";
    for change in ["", insert, "DELETE FROM metadata_aspect_v2"] {
        place.change("hub.db", change);
        place.run(&["backup", "hub"]).done();
    }
    let lost = |source: &str| place.run(&["timeline", source, "--lost", "--restored", "latest~2"]);
    assert_prints(&lost("hub"), &["several snapshots follow", "hub@SNAPSHOT"]);
    assert_prints(&lost("hub@latest~1").done(), &["urn:lost"]);
}

#[test]
fn slow_the_change_log_of_netbox_in_postgres_is_listed() {
    const TEST: &str = "the_change_log_of_netbox_in_postgres_is_listed";
    let Some(corpus) = netbox(TEST) else { return };
    for cluster in clusters(TEST) {
        let database = corpus.load(&cluster);
        let change = "INSERT INTO core_objectchange (time, user_name, request_id, action, changed_object_id, object_repr,
            changed_object_type_id) SELECT now(), 'ann', gen_random_uuid(), 'delete', 1, 'edge-1', min(id) FROM django_content_type";
        cluster.psql(&database, change);
        let timeline = Live::of(&cluster, database).place.json(&["timeline", "live", "--since", "1h"]);
        assert_eq!(field(&timeline, "what"), ["delete edge-1"]);
        assert!(timeline["sources"][0]["clock_ahead_ms"].is_number(), "{timeline:#}");
    }
}

#[test]
fn a_source_without_change_records_is_refused() {
    let place = Place::with_sample();
    place.run(&["backup", "cmdb"]).done();
    assert_prints(&place.run(&["timeline", "cmdb", "--since", "1h"]).ended_with(2), &["[[changes]]"]);
}
