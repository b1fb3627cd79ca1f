//! Apache Atlas, against its stand-in. The small model here needs no corpus; `hive` uses Atlas's own.

mod hive;
mod servers;

use serde_json::{Value, json};
use strongroom_testkit::standin::StandIn;

use super::{Room, call, control, counter, get};
use crate::mysql::assert_prints;

const GUIDS: [&str; 6] = ["glossary", "term", "orders", "amount", "report", "job"];

fn types() -> Value {
    let named = json!([{"name": "qualifiedName", "typeName": "string", "isUnique": true}, {"name": "name", "typeName": "string"}]);
    let entities = ["AtlasGlossary", "AtlasGlossaryTerm", "table", "column", "process", "unused"];
    let entities = entities.map(|name| json!({"name": name, "superTypes": ["Referenceable"]}));
    let end = |text: &str| {
        let (kind, name) = text.trim_end_matches(['*', '!']).split_once('.').unwrap();
        json!({"type": kind, "name": name, "cardinality": if text.ends_with(['*', '!']) { "SET" } else { "SINGLE" }, "isContainer": text.ends_with('!') || kind == "process"})
    };
    let relationship = |(one, other): (&str, &str)| {
        let category = if one.ends_with('!') {
            "COMPOSITION"
        } else if one.starts_with("process") {
            "AGGREGATION"
        } else {
            "ASSOCIATION"
        };
        json!({"name": one.replace(['.', '*', '!'], "_"), "relationshipCategory": category, "endDef1": end(one), "endDef2": end(other)})
    };
    let relationships = [
        ("AtlasGlossary.terms!", "AtlasGlossaryTerm.anchor"),
        ("AtlasGlossaryTerm.assignedEntities*", "table.meanings*"),
        ("table.columns!", "column.table"),
        ("process.inputs*", "table.inputToProcesses*"),
        ("process.outputs*", "table.outputFromProcesses*"),
    ];
    let entities = [&entities[..], &[json!({"name": "Referenceable", "attributeDefs": named})]].concat();
    json!({"entityDefs": entities, "relationshipDefs": relationships.map(relationship), "classificationDefs": [{"name": "PII"}], "businessMetadataDefs": [{"name": "Steward"}]})
}

fn put(server: &StandIn, kind: &str, guid: &str, links: &[(&str, &str)], more: &Value) {
    let mut entity =
        json!({"typeName": kind, "guid": guid, "attributes": {"qualifiedName": format!("{guid}@prod"), "name": guid}});
    for (name, target) in links {
        entity["relationshipAttributes"][name] = json!([{ "guid": target }]);
    }
    entity.as_object_mut().unwrap().extend(more.as_object().cloned().unwrap_or_default());
    call(server.http, "POST", "/api/atlas/v2/entity", &json!({ "entity": entity }));
}

fn catalog() -> StandIn {
    let (server, none) = (StandIn::start("atlas"), &Value::Null);
    call(server.http, "POST", "/api/atlas/v2/types/typedefs", &types());
    put(&server, "AtlasGlossary", "glossary", &[], none);
    put(&server, "AtlasGlossaryTerm", "term", &[("anchor", "glossary")], none);
    let curated = json!({"labels": ["gold"], "classifications": [{"typeName": "PII", "propagate": false}], "businessAttributes": {"Steward": {"team": "finance"}}});
    put(&server, "table", "orders", &[("meanings", "term")], &curated);
    put(&server, "column", "amount", &[("table", "orders")], none);
    put(&server, "table", "report", &[], none);
    put(&server, "process", "job", &[("inputs", "orders"), ("outputs", "report")], none);
    server
}

/// The active entities with their active relationships.
fn state(server: &StandIn) -> Vec<Value> {
    let entity = |guid: &&str| {
        let (_, body) = server.http.try_send("GET", &format!("/api/atlas/v2/entity/guid/{guid}"), "").unwrap();
        let mut entity = serde_json::from_str::<Value>(&body).unwrap()["entity"].take();
        for links in entity["relationshipAttributes"].as_object_mut()?.values_mut() {
            let all = links.as_array().cloned().unwrap_or_else(|| vec![links.clone()]);
            *links = all
                .into_iter()
                .filter(|link| link["relationshipStatus"] == "ACTIVE" && link["entityStatus"] == "ACTIVE")
                .collect();
        }
        entity.as_object_mut().unwrap().retain(|name, _| !["updateTime", "version"].contains(&name.as_str()));
        (entity["status"] == "ACTIVE").then_some(entity)
    };
    GUIDS.iter().filter_map(entity).collect()
}

fn delete(server: &StandIn, guid: &str) {
    server.http.send("DELETE", &format!("/api/atlas/v2/entity/guid/{guid}"), "");
}

#[test]
fn a_catalog_is_restored_with_its_guids_after_other_exports_have_ended() {
    let (source, target) = (catalog(), StandIn::start("atlas"));
    put(&source, "table", "old", &[], &json!({"status": "DELETED"}));
    control(&source, &json!({"busy": 2}));
    control(&target, &json!({"busy": 2}));
    let room = Room::backed_up(&source.url(), &[]);
    room.run(&["drift", "app"]).done();
    assert_prints(&room.restore(&target.url(), &[]).done(), &["every record was read back"]);
    assert_eq!(state(&target), state(&source));
    assert_eq!(get(target.http, "/api/atlas/v2/entity/guid/old")["entity"]["status"], "DELETED");
    assert_eq!(get(target.http, "/api/atlas/v2/types/typedefs")["businessMetadataDefs"][0]["name"], "Steward");

    let imported = counter(&target, "imported");
    room.restore(&target.url(), &[]).ended_with(2);
    room.restore(&target.url(), &["--replace"]).done();
    assert_eq!(counter(&target, "imported"), imported);

    control(&source, &json!({"busy": 1}));
    assert_prints(&Room::new(&format!("{}?wait=0", source.url()), &[]).backup().ended_with(11), &["another export"]);
}

#[test]
fn one_entity_comes_back_with_its_links() {
    let server = catalog();
    let room = Room::backed_up(&server.url(), &[]);
    let state = || state(&server);
    room.assert_repairs(state, || delete(&server, "term"), &["--record", "AtlasGlossaryTerm:qualifiedName=term@prod"]);
    room.assert_repairs(state, || delete(&server, "orders"), &["--record", "table:orders", "--with-references"]);
    let damage = || {
        server.http.send("DELETE", "/api/atlas/v2/entity/guid/orders/classification/PII", "");
        call(server.http, "POST", "/api/atlas/v2/entity/guid/orders/labels", &json!(["bronze"]));
    };
    room.assert_repairs(state, damage, &["--class", "table"]);

    // A term that is newer than the snapshot survives a restore of its glossary.
    put(&server, "AtlasGlossary", "glossary", &[], &json!({"attributes": {"name": "renamed"}}));
    put(&server, "AtlasGlossaryTerm", "newer", &[("anchor", "glossary")], &Value::Null);
    room.restore("app", &["--record", "AtlasGlossary:glossary"]).done();
    let term = get(server.http, "/api/atlas/v2/entity/guid/newer")["entity"].take();
    assert_eq!(
        (&term["status"], &term["relationshipAttributes"]["anchor"]["displayText"]),
        (&json!("ACTIVE"), &json!("glossary"))
    );

    delete(&server, "term");
    room.backup().done();
    assert_prints(&room.run(&["search", "app@latest", "term@prod", "--deleted"]).done(), &["AtlasGlossaryTerm:term"]);
    put(&server, "AtlasGlossaryTerm", "namesake", &[], &json!({"attributes": {"qualifiedName": "term@prod"}}));
    assert_prints(&room.restore("app", &["--record", "AtlasGlossaryTerm:term"]).ended_with(1), &["SR0054", "namesake"]);
}

#[test]
fn an_entity_is_not_deleted_while_it_owns_one_that_should_stay() {
    let server = catalog();
    let room = Room::backed_up(&server.url(), &[]);
    put(&server, "table", "new", &[], &Value::Null);
    put(&server, "column", "total", &[("table", "new")], &Value::Null);
    let status = |guid| get(server.http, &format!("/api/atlas/v2/entity/guid/{guid}"))["entity"]["status"].take();
    assert_prints(&room.restore("app", &["--class", "table", "--delete-extra"]).ended_with(1), &["column:total"]);
    assert_eq!(["new", "total"].map(status), ["ACTIVE", "ACTIVE"]);
    room.restore("app", &["--class", "table", "--class", "column", "--delete-extra"]).done();
    assert_eq!(["new", "total"].map(status), ["DELETED", "DELETED"]);
}

#[test]
fn an_export_that_loses_entities_is_incomplete_and_a_stale_index_loses_none() {
    let server = catalog();
    let room = Room::new(&server.url(), &[]);
    control(&server, &json!({"omit": ["amount"]}));
    assert_prints(&room.backup().ended_with(3), &["0 entities were exported, but the server counts 1"]);
    control(&server, &json!({"omit": [], "failing_type": "process"}));
    assert_prints(&room.backup().ended_with(3), &["PARTIAL_SUCCESS"]);
    control(&server, &json!({"failing_type": null, "stale_index": true}));
    room.backup().done();
    assert_eq!(room.records().iter().filter(|record| record["class"] != "atlas_typedef").count(), GUIDS.len());
}

#[test]
fn a_revert_keeps_a_later_edit_of_the_same_entity() {
    let server = catalog();
    let damage = || {
        delete(&server, "term");
        put(&server, "table", "report", &[], &json!({"attributes": {"qualifiedName": "report@prod", "name": "bad"}}));
    };
    let edit =
        |label: &str| drop(call(server.http, "POST", "/api/atlas/v2/entity/guid/report/labels", &json!([label])));
    Room::new(&server.url(), &[]).assert_reverts(|| state(&server), damage, edit);
}

#[test]
fn a_rediscovered_entity_is_a_namesake() {
    let server = catalog();
    put(&server, "table", "stock", &[], &Value::Null);
    let room = Room::backed_up(&server.url(), &[]);
    delete(&server, "stock");
    put(&server, "table", "newer", &[], &json!({"attributes": {"qualifiedName": "stock@prod"}}));
    room.assert_replaces_namesake("table:stock");
    let status = |guid| get(server.http, &format!("/api/atlas/v2/entity/guid/{guid}"))["entity"]["status"].take();
    assert_eq!(["stock", "newer"].map(status), ["ACTIVE", "DELETED"]);
}

#[test]
fn a_full_restore_names_a_namesake_and_never_gives_two_entities_one_guid() {
    let server = catalog();
    let room = Room::backed_up(&server.url(), &[]);
    let intact = state(&server);
    delete(&server, "report");
    put(&server, "table", "newer", &[], &json!({"attributes": {"qualifiedName": "report@prod"}}));
    let refused = room.restore("app", &["--replace"]);
    assert_prints(&refused, &["can't be restored while table:newer", "is missing: table:newer has"]);
    assert_ne!(refused.code, Some(0));
    call(server.http, "PUT", "/api/atlas/admin/purge", &json!(["report"]));
    assert_prints(&room.restore("app", &["--replace"]).done(), &["table:report: replaces table:newer"]);
    assert_eq!(state(&server), intact);
}

#[test]
fn slow_a_masked_archive_is_a_usable_catalog() {
    let (server, target) = (catalog(), StandIn::start("atlas"));
    let more = json!({"customAttributes": {"owner": "Ann Planted", "note": "Ask Ann Planted", "password": "Planted1"}});
    put(&server, "table", "stock", &[], &more);
    let room = Room::backed_up(&server.url(), &[]);
    room.assert_masks(&["Planted"], "stock@prod");
    room.run(&["export", "app@latest", "--format", "atlas", "--mask", "--output", "masked.zip"]).done();
    let imported = Room::backed_up(&format!("atlas:{}", room.0.path("masked.zip").display()), &[]);
    assert!(!format!("{:?}", imported.records()).contains("Planted"));
    imported.restore(&target.url(), &[]).done();
    assert_eq!(state(&target).len(), state(&server).len());
}
