//! `report`, on a room with a known history.

mod evidence;

use serde_json::{Value, json};

use crate::harness::Place;
use crate::mysql::assert_prints;

/// Two backups with a mass deletion between them, a failed run, a hold, a drill and a restore.
fn eventful() -> (Place, String) {
    let place = Place::empty();
    place.run(&["init"]).done();
    let script = "CREATE TABLE ci (id INTEGER PRIMARY KEY, name TEXT);
        WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 300) INSERT INTO ci SELECT i, 'ci' || i FROM n";
    place.change("cmdb.db", script);
    place.run(&["source", "add", "cmdb", &place.url("cmdb.db"), "--owner", "ann"]).done();
    let good = place.json(&["backup", "cmdb"])["snapshot"].as_str().unwrap().to_owned();
    place.change("cmdb.db", "DELETE FROM ci WHERE id > 100");
    place.run(&["backup", "cmdb"]).done();
    std::fs::rename(place.path("cmdb.db"), place.path("away.db")).unwrap();
    place.run(&["backup", "cmdb"]).ended_with(1);
    place.run(&["hold", "add", &good, "--reason", "=cmd()<script>"]).done();
    place.run(&["drill", "run", "cmdb"]).done();
    place.run(&["restore", &good, "--to", &place.url("back.db")]).done();
    (place, good)
}

fn first_row<'a>(report: &'a Value, section: &str) -> &'a Value {
    &report["sections"].as_array().unwrap().iter().find(|it| it["id"] == section).unwrap()["rows"][0]
}

#[test]
fn the_compliance_report_counts_what_happened_and_cites_events_that_can_be_proven() {
    let (place, _) = eventful();
    let report = place.json(&["report", "compliance"]);
    let values = |section| &first_row(&report, section)["values"];
    assert_eq!(
        *values("backups"),
        json!({ "source": "cmdb", "runs": 3, "succeeded": 2, "failed": 1, "abandoned": 0, "success_percent": 66.6 })
    );
    assert_eq!(
        [&values("rto")["result"], &values("drills")["result"], &values("restores")["operator"]],
        ["met", "passed", "local"]
    );
    let cited = &first_row(&report, "drills")["evidence"][0];
    assert_prints(&place.run(&["audit", "prove", &cited.to_string()]).done(), &["drill.run"]);

    assert_prints(
        &place.run(&["report", "compliance", "--format", "csv", "--section", "holds"]).done(),
        &["\"'=cmd()<script>\""],
    );
    place.run(&["report", "compliance", "--output", "q.html"]).done();
    let page = std::fs::read_to_string(place.path("q.html")).unwrap();
    assert!(
        page.contains("=cmd()&lt;script&gt;")
            && !page.contains("<script")
            && page.contains(&format!("id=\"event-{cited}\""))
    );
    place.run(&["report", "compliance", "--output", "q.html"]).ended_with(2);
    place.run(&["report", "compliance", "--from", "soon"]).ended_with(2);
    assert_eq!(
        *first_row(&place.json(&["report", "compliance", "--from", "9d", "--to", "8d"]), "backups"),
        Value::Null
    );
}

#[test]
fn the_incident_report_finds_the_last_good_snapshot_and_what_was_lost() {
    let (place, good) = eventful();
    let report = place.json(&["report", "incident", "cmdb"]);
    let values = |section| &first_row(&report, section)["values"];
    assert_eq!(values("last_good")["snapshot"], good);
    assert_eq!(*values("lost"), json!({ "class": "ci", "removed": 200, "changed": 0, "added": 0 }));
    assert!(values("failed_runs")["code"].as_str().unwrap().starts_with("SR00"));
}

#[test]
fn the_capacity_report_forecasts_from_two_days_of_growth() {
    let place = Place::with_sample();
    for day in 0..3 {
        place.set_clocks_ahead(day);
        place.day(day.unsigned_abs() + 1);
        place.run(&["backup", "cmdb"]).done();
    }
    let report = place.json(&["report", "capacity"]);
    let (depot, source) = (&first_row(&report, "depots")["values"], &first_row(&report, "sources")["values"]);
    assert!(depot["daily_bytes"].as_i64() > Some(0) && depot["free_bytes"].as_i64() > Some(0), "{depot}");
    assert_eq!((&source["snapshots"], &source["stored_bytes"]), (&json!(3), &depot["stored_bytes"]));
    let listed = place.json(&["snapshots"]).as_array().unwrap().clone();
    let bytes: u64 = listed.iter().map(|it| it["bytes_stored"].as_u64().unwrap()).sum();
    assert_eq!((&source["stored_bytes"], &source["added_bytes"]), (&json!(bytes), &json!(bytes)));
}

#[test]
fn slow_snapshots_that_retention_has_deleted_still_count_for_the_rpo() {
    let place = Place::empty();
    place.run(&["init"]).done();
    place.source("cmdb", "CREATE TABLE ci (id INTEGER PRIMARY KEY); INSERT INTO ci VALUES (1)");
    place.run(&["source", "set", "cmdb", "--keep", "last=1", "--rpo", "30h"]).done();
    for day in 1..=3 {
        place.set_clocks_ahead(day);
        place.run(&["backup", "cmdb", "--full"]).done();
    }
    place.run(&["forget", "--yes"]).done();
    let collected = place.json(&["gc", "--trash-period", "0s", "--yes"]);
    assert!(collected["sources"][0]["freed_bytes"].as_u64() > Some(0), "{collected}");
    for from in ["10d", "36h"] {
        let report = place.json(&["report", "compliance", "--from", from]);
        assert_eq!(first_row(&report, "rpo")["values"]["result"], "met", "{report}");
    }
}
