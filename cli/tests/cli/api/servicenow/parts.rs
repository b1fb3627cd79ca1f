//! What belongs to a CI: rows with a cascade rule, journal entries, attachments and its asset.

use serde_json::{Value, json};
use strongroom_testkit::standin::StandIn;

use super::{assert_prints, control, counter, delete, id_of, insert, instance, room, rows, table, update};

const WITH_PARTS: [&str; 3] = ["--record", "cmdb_ci_linux_server:name=ci-0", "--with-owned"];

fn attach(server: &StandIn, table: &str, id: &str, content: &str) {
    let path = format!("/api/now/attachment/file?table_name={table}&table_sys_id={id}&file_name=a%2Cb%5E.txt");
    server.http.send("POST", &path, content);
}

/// Gives a CI one part of each kind, and identical journal entries and attachments.
fn add_parts(server: &StandIn, ci: &str) {
    let adapter = insert(server, "cmdb_ci_network_adapter", &json!({"cmdb_ci": ci, "name": "eth0"}));
    insert(server, "cmdb_serial_number", &json!({"cmdb_ci": ci, "serial_number": "X1"}));
    insert(server, "cmdb_key_value", &json!({"configuration_item": adapter, "key": "vlan"}));
    insert(server, "u_check_result", &json!({"u_check": insert(server, "u_disk_check", &json!({ "u_ci": ci }))}));
    let asset = insert(server, "alm_asset", &json!({"ci": ci, "cost": "EUR;1200.5"}));
    for text in ["checked", "checked", "moved to rack ü"] {
        update(server, "cmdb_ci", ci, &json!({"u_notes": text, "asset": asset}));
        attach(server, "cmdb_ci", ci, text);
    }
    attach(server, "cmdb_ci_network_adapter", &adapter, &"wiring\n".repeat(50_000));
}

/// The rows, and what the other tables hold for them.
fn state(server: &StandIn) -> Value {
    let text = |row: &Value, name: &str| row[name].as_str().unwrap().lines().next().unwrap().to_owned();
    let file = |row: &Value| server.http.send("GET", &format!("/api/now/attachment/{}/file", text(row, "sys_id")), "");
    let mut others = Vec::new();
    for (name, fields) in [
        ("sys_journal_field", ["element_id", "element", "value"]),
        ("fx_currency_instance", ["id", "currency", "amount"]),
        ("sys_attachment", ["table_sys_id", "file_name", "content_type"]),
    ] {
        let content = |row: &Value| (name == "sys_attachment").then(|| file(row));
        others.extend(table(server, name).iter().map(|row| (fields.map(|it| text(row, it)), content(row))));
    }
    others.sort();
    json!([rows(server), others])
}

#[test]
fn slow_a_ci_comes_back_once_with_everything_that_its_deletion_took() {
    let server = instance(6);
    let ci = id_of(&server, "ci-0");
    add_parts(&server, &ci);
    control(&server, &json!({"creates_assets": true}));
    let room = room(&server, "");
    room.assert_repairs(|| state(&server), || delete(&server, "cmdb_ci", &ci), &WITH_PARTS);
    assert!(table(&server, "sys_journal_field")[0]["value"].as_str().unwrap().ends_with("UTC by backup)"));
    let (intact, writes) = (state(&server), counter(&server, "writes"));
    room.restore("app", &WITH_PARTS).done();
    room.restore("app", &["--replace"]).done();
    assert_eq!(counter(&server, "writes"), writes);

    control(&server, &json!({"keeps_journal": true}));
    delete(&server, "cmdb_ci", &ci);
    room.restore("app", &WITH_PARTS).done();
    assert_eq!(state(&server), intact);
}

#[test]
fn slow_a_missing_class_neither_breaks_references_nor_separates_other_cis_from_their_parts() {
    let server = instance(6);
    let ci = id_of(&server, "ci-0");
    add_parts(&server, &ci);
    update(&server, "cmdb_ci", &id_of(&server, "ci-1"), &json!({"u_notes": "kept"}));
    let (room, intact) = (room(&server, ""), state(&server));
    control(&server, &json!({"forbidden": ["cmdb_ci_appl"]}));
    let backup = room.backup().ended_with(3);
    assert!(!format!("{backup:?}").contains("broken"), "{backup:?}");
    assert!(json!(room.records()).to_string().contains("kept"));
    let room = super::room(&server, "&exclude=cmdb_ci_appl");
    control(&server, &json!({"forbidden": []}));
    delete(&server, "cmdb_ci", &ci);
    room.restore("app", &WITH_PARTS).done();
    assert_eq!(state(&server), intact);
}

#[test]
fn slow_a_full_restore_keeps_currencies_and_removes_what_business_rules_add() {
    let (server, target) = (instance(6), StandIn::start("servicenow"));
    add_parts(&server, &id_of(&server, "ci-0"));
    insert(&server, "alm_asset", &json!({"cost": "JPY;900"}));
    let room = room(&server, "");
    control(&target, &json!({"creates_assets": true}));
    assert_prints(
        &room.restore(&target.url(), &["--plan"]).done(),
        &["may create an asset", "may create a CI", "new sys_id"],
    );
    room.restore(&target.url(), &[]).done();
    assert_eq!((state(&target), counter(&target, "counterparts")), (state(&server), 4));

    control(&server, &json!({"rates": {"EUR": 2}}));
    room.run(&["drift", "app"]).done();
    control(&server, &json!({"forbidden": ["fx_currency_instance"]}));
    assert_prints(&room.backup().ended_with(3), &["exclude=fx_currency_instance"]);
    super::room(&server, "&exclude=fx_currency_instance,fx_price");
}

#[test]
fn slow_attachments_are_downloaded_once_and_those_of_tickets_are_left_alone() {
    let server = instance(3);
    let ci = id_of(&server, "ci-0");
    attach(&server, "cmdb_ci", &ci, "manual");
    attach(&server, "incident", &insert(&server, "incident", &json!({})), "screenshot");
    let room = room(&server, "");
    room.backup().done();
    assert_eq!(counter(&server, "downloads"), 1);
    let add = || attach(&server, "cmdb_ci", &ci, "extra");
    room.assert_repairs(|| state(&server), add, &["--class", "sys_attachment", "--delete-extra"]);
    add();
    control(&server, &json!({"cut_downloads": 2}));
    assert_prints(&room.backup().ended_with(3), &["a,b^.txt", "expected 5 bytes, received 4"]);
}

#[test]
fn slow_the_plan_of_a_deletion_shows_its_cascades_and_an_undo_takes_them_back() {
    let server = instance(6);
    let room = room(&server, "");
    let ci = insert(&server, "cmdb_ci_appl", &json!({"name": "extra"}));
    add_parts(&server, &ci);
    insert(&server, "incident", &json!({ "cmdb_ci": ci }));
    let (lease, before) = (insert(&server, "u_lease", &json!({ "u_ci": ci })), state(&server));
    let restore = |more: &[&str]| room.restore("app", &[&["--class", "cmdb_ci_appl", "--delete-extra"], more].concat());
    assert_prints(&restore(&["--with-owned"]).ended_with(1), &["u_lease"]);
    delete(&server, "u_lease", &lease);
    restore(&[]).ended_with(1);
    control(&server, &json!({"forbidden": ["u_lease"]}));
    let planned = ["incident", "u_check_result", "sys_attachment", "the plan can't show"];
    assert_prints(&restore(&["--with-owned", "--plan"]).done(), &planned);
    let summary = restore(&["--with-owned", "--json"]).done().documents().pop().unwrap();
    assert_eq!(table(&server, "incident")[0]["cmdb_ci"], "");
    room.run(&["restore", "--undo", summary["restore"].as_str().unwrap(), "--to", "app", "--yes"]).done();
    assert_eq!(state(&server), before);
}

#[test]
fn slow_a_plan_names_a_rediscovered_ci_and_captured_tickets_are_linked_again() {
    let server = instance(3);
    let ci = id_of(&server, "ci-0");
    insert(&server, "incident", &json!({ "cmdb_ci": ci }));
    let (cmdb_only, with_tasks) = (room(&server, ""), room(&server, "&tables=task"));
    delete(&server, "cmdb_ci", &ci);
    let other = insert(&server, "cmdb_ci_linux_server", &json!({"name": "ci-0"}));
    let plan = cmdb_only.restore("app", &[&WITH_PARTS[..], &["--plan"]].concat()).ended_with(1);
    assert_prints(&plan, &["has taken its place", &other, "tables=task"]);
    delete(&server, "cmdb_ci", &other);
    with_tasks.restore("app", &WITH_PARTS).done();
    assert_eq!(table(&server, "incident")[0]["cmdb_ci"], ci);
}
