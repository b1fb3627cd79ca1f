//! Alation, against its stand-in.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use strongroom_testkit::certificates::Authority;
use strongroom_testkit::standin::StandIn;

use super::{Room, control, counter, get};
use crate::mysql::assert_prints;
use crate::support::webhook::Webhook;

pub(super) fn catalog(columns: u64) -> StandIn {
    let server = StandIn::start("alation");
    control(&server, &json!({ "seed": columns }));
    server
}

pub(super) fn url(server: &StandIn) -> String {
    format!("alation+http://1:refresh@127.0.0.1:{}", server.http.port)
}

/// Calls the API below `/integration/`, and completes the jobs that this starts.
#[track_caller]
pub(super) fn api(server: &StandIn, method: &str, path: &str, body: &Value) -> Value {
    let path = format!("/integration/{path}");
    let (status, response) = server.http.try_send_with("Token: test", method, &path, &body.to_string()).unwrap();
    assert!(status < 300, "{response}");
    control(server, &json!({"finish_jobs": true}));
    serde_json::from_str(&response).unwrap_or_default()
}

/// The catalog with names in place of ids.
pub(super) fn contents(server: &StandIn) -> Value {
    get(server.http, "/_contents")
}

#[test]
fn allie_sdk_accepts_the_stand_in() {
    let authority = Authority::new("vendors");
    StandIn::start_with_tls("alation", &authority)
        .assert_vendor_client_works(&authority, "allie_sdk_accepts_the_stand_in");
}

#[test]
fn slow_an_ingestion_that_wipes_descriptions_is_noticed_and_reverted() {
    let server = catalog(300);
    let room = Room::backed_up(&url(&server), &[]);
    let patch = |item: Value| drop(api(&server, "PATCH", "v2/column/?ds_id=1", &json!([item])));
    let wipe = || control(&server, &json!({"wipe": "column"}));
    room.assert_reverts(|| contents(&server), wipe, |title| patch(json!({"id": 5, "title": title})));
    assert_prints(&room.run(&["status"]), &["suspect", "description"]);

    patch(json!({"id": 7, "description": "rewritten by a steward"}));
    room.run(&["revert", "app@latest", "--to", "app", "--yes"]);
    let columns = api(&server, "GET", "v2/column/?id=7&id=8", &Value::Null);
    assert_eq!(
        [0, 1].map(|at| columns[at]["description"].as_str().unwrap()),
        ["rewritten by a steward", "<p>The c7 of t0</p>"]
    );
}

#[test]
fn slow_edits_of_every_kind_are_reverted() {
    let server = catalog(20);
    let room = Room::new(&url(&server), &[]);
    let damage = || {
        let value = |otype, oid, field, value| json!({"otype": otype, "oid": oid, "field_id": field, "value": value});
        let values = [
            value("table", 2, 10002, json!("2")),
            value("glossary_term", 1, 8, json!([])),
            value("domain", 1, 4, json!("x")),
        ];
        for (method, path, body) in [
            ("PUT", "v2/custom_field_value/async/", json!(values)),
            ("PUT", "v2/datasource/1/", json!({"description": "17"})),
            ("PUT", "v2/document/", json!([{"id": 3, "parent_document_id": 1, "nav_link_folder_ids": [1]}])),
            ("PUT", "v2/term/", json!([{"id": 4, "title": "Turnover"}])),
            ("PUT", "v1/business_policies/", json!([{"id": 1, "description": ""}])),
            ("PUT", "flag/1/", json!({"flag_reason": "x"})),
            ("PATCH", "v2/domain/2/", json!({"parent_id": null})),
            ("PATCH", "tag/1/", json!({"description": ""})),
            ("DELETE", "tag/PII%20%2F%20EU/subject/table/1/", Value::Null),
            ("POST", "v2/dataflow/", json!({"dataflow_objects": [{"external_id": "api/load"}]})),
        ] {
            api(&server, method, path, &body);
        }
    };
    let edit = |text: &str| drop(api(&server, "PUT", "v2/term/", &json!([{"id": 4, "description": text}])));
    room.assert_reverts(|| contents(&server), damage, edit);
}

#[test]
fn slow_deleted_objects_come_back_with_new_ids_and_their_references() {
    for (kind, record) in
        [("folder", "folder:1"), ("business_policies", "policy:1"), ("domain", "domain:1"), ("dataflow", "dataflow:1")]
    {
        let server = catalog(20);
        let room = Room::backed_up(&url(&server), &[]);
        let selection = ["--record", record, "--with-owned"];
        room.assert_repairs(|| contents(&server), || control(&server, &json!({"remove": [kind, 1]})), &selection);
        let writes = counter(&server, "writes");
        room.restore("app", &selection).done();
        assert_eq!(counter(&server, "writes"), writes, "{record}");
    }
}

#[test]
fn a_table_is_restored_with_its_columns_and_field_values() {
    let server = catalog(20);
    let damage = || {
        api(&server, "PATCH", "v2/column/?ds_id=1", &json!([{"id": 1, "title": "x"}]));
        let value =
            json!({"otype": "table", "oid": 1, "field_id": 10001, "value": [{"otype": "glossary_term", "oid": 1}]});
        api(&server, "PUT", "v2/custom_field_value/async/", &json!([value]));
        api(&server, "POST", "tag/PII%20%2F%20EU/subject/", &json!({"otype": "attribute", "oid": 2}));
    };
    let room = Room::backed_up(&url(&server), &[]);
    // A later tag on a column of another table stays.
    api(&server, "POST", "tag/new/subject/", &json!({"otype": "attribute", "oid": 12}));
    room.assert_repairs(|| contents(&server), damage, &["--record", "1.sales.t0", "--delete-extra"]);
}

#[test]
fn a_value_that_names_a_deleted_object_gets_its_other_objects_back() {
    let server = catalog(20);
    control(&server, &json!({"remove": ["document", 2]}));
    let room = Room::backed_up(&url(&server), &[]);
    let cleared = json!([{"otype": "table", "oid": 1, "field_id": 10001, "value": []}]);
    api(&server, "PUT", "v2/custom_field_value/async/", &cleared);
    assert_prints(&room.restore("app", &["--replace"]).ended_with(3), &["names a deleted object"]);
    assert!(contents(&server).to_string().contains("custom_field Related"));
}

#[test]
fn slow_a_full_restore_maps_all_ids_and_continues_without_duplicates() {
    let (source, target) = (catalog(30), StandIn::start("alation"));
    let room = Room::backed_up(&url(&source), &[]);
    control(&target, &json!({"first_id": 2, "lose_response": 1}));
    assert_prints(&room.restore(&url(&target), &[]).ended_with(1), &["--replace"]);
    assert_prints(&room.restore(&url(&target), &["--replace"]).done(), &["policy groups"]);
    assert_eq!(contents(&target), contents(&source));
    let writes = counter(&target, "writes");
    room.restore(&url(&target), &["--replace"]).done();
    assert_eq!(counter(&target, "writes"), writes);
}

#[test]
fn slow_a_restore_waits_for_jobs_and_names_what_they_reject() {
    let server = catalog(20);
    let (room, intact) = (Room::backed_up(&url(&server), &[]), contents(&server));
    for naming in ["job_id", "job_name", "job", "task"] {
        control(&server, &json!({"wipe": "column", "job_naming": naming, "job_polls": 1}));
        room.restore("app", &["--class", "column"]).done();
        assert_eq!(contents(&server), intact);
    }
    control(&server, &json!({"wipe": "column", "job_polls": 0, "reject": "The c3 ", "poison": "The c12 "}));
    let reasons = ["column:4", "1.sales.t0.c3 could not be saved", "column:13", "Unexpected error"];
    assert_prints(&room.restore("app", &["--replace"]).ended_with(3), &reasons);
    assert_eq!(contents(&server).to_string().matches("<p>The").count(), 18);

    api(
        &server,
        "PUT",
        "v2/custom_field_value/async/",
        &json!([{"otype": "glossary_term", "oid": 1, "field_id": 8, "value": []}]),
    );
    control(&server, &json!({"reject": null, "poison": null, "second_job_fails": 2}));
    assert_prints(&room.restore("app", &["--replace"]).ended_with(3), &["two stores"]);
    control(&server, &json!({"wipe": "column", "job_polls": 1_000}));
    let impatient = format!("{}?job_timeout=1s", url(&server));
    assert_prints(&room.restore(&impatient, &["--replace"]).ended_with(1), &["has not ended"]);
}

#[test]
fn no_object_is_missed_during_inserts_and_deletions() {
    let server = catalog(3_000);
    let room = Room::new(&url(&server), &[]);
    control(&server, &json!({"page_cap": 100, "churn": 6, "token_uses": 25}));
    room.backup().done();
    control(&server, &json!({"page_cap": 5_000, "churn": 0}));
    let records = room.records();
    for (class, first_new) in [("column", 3_001), ("document", 302)] {
        let own = records.iter().filter(|it| it["class"] == class);
        let captured: BTreeSet<u64> = own.map(|it| it["key"].as_str().unwrap().parse().unwrap()).collect();
        let listed = api(&server, "GET", &format!("v2/{class}/?limit=5000"), &Value::Null);
        let oldest = listed.as_array().unwrap().iter().map(|it| it["id"].as_u64().unwrap()).min().unwrap();
        assert!((2..first_new - 100).contains(&oldest), "{class}: {oldest}");
        assert_eq!((oldest..first_new).find(|id| !captured.contains(id)), None, "{class}");
    }
}

#[test]
fn an_endpoint_that_is_missing_or_forbidden_is_a_finding() {
    let server = catalog(20);
    control(&server, &json!({"absent": ["business_policies"], "forbidden": ["flag"]}));
    let room = Room::new(&url(&server), &[]);
    assert_prints(&room.backup().ended_with(3), &["exclude=policy", "exclude=flag", "Server Admin"]);
    let login = format!("client_id=backup&client_secret_file={}", room.0.path("password").display());
    Room::backed_up(&format!("alation+http://127.0.0.1:{}?{login}&exclude=flag", server.http.port), &[]);
}

#[test]
fn slow_an_expiring_refresh_token_is_reported_until_it_is_replaced() {
    let server = catalog(20);
    let room = Room::new(&url(&server), &[]);
    let webhook = Webhook::start();
    room.run(&["notify", "set", "--webhook", &webhook.url()]).done();
    for (days, is_reported) in [(20, true), (60, false)] {
        control(&server, &json!({ "token_days": days }));
        room.backup().done();
        assert_eq!(room.run(&["status", "--json"]).out.contains("login_expiring"), is_reported);
        assert_eq!(webhook.events("warning").iter().filter(|it| it["kind"] == "login_expiring").count(), 1);
    }
    control(&server, &json!({"token_days": -1}));
    assert_prints(&room.backup().ended_with(1), &["refresh token is expired", "/account/auth"]);
}

#[test]
fn the_stand_in_passes_the_source_test() {
    let (source, target) = (catalog(20), catalog(20));
    let before = contents(&target);
    Room::new(&url(&source), &[]).run(&["source", "test", "app", "--write-to", &url(&target), "--yes"]).done();
    assert_eq!((counter(&source, "writes"), contents(&target)), (0, before));
}

#[test]
fn an_export_can_be_masked() {
    let server = catalog(20);
    Room::backed_up(&url(&server), &[]).assert_masks(&["@example.org"], "Stewards");
}
