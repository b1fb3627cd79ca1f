//! Servers that change roles, lose connections, fail or ask for Kerberos.

use std::os::unix::fs::PermissionsExt as _;

use serde_json::json;
use strongroom_testkit::standin::StandIn;

use super::{GUIDS, catalog, state};
use crate::api::{Room, control, counter};
use crate::mysql::assert_prints;

#[test]
fn backups_follow_the_active_server_but_only_to_hosts_in_the_url() {
    let (first, second) = (catalog(), catalog());
    let partner = format!("localhost:{}", second.http.port);
    let (alone, pair) = (Room::new(&first.url(), &[]), Room::new(&format!("{},{partner}", first.url()), &[]));
    control(&first, &json!({"active": format!("http://{partner}"), "passive_after": 3}));
    pair.backup().done();
    assert_eq!([&first, &second].map(|it| counter(it, "exports")), [0, 2]);
    let requests = counter(&second, "requests");
    assert_prints(&alone.backup().ended_with(1), &["is PASSIVE", &format!("add standby={partner}")]);
    assert_eq!(counter(&second, "requests"), requests);
    drop(first);
    pair.backup().done();
}

#[test]
fn an_interrupted_export_is_split_and_a_bare_500_of_a_free_server_stops_one_entity() {
    let (source, target) = (catalog(), StandIn::start("atlas"));
    let room = Room::new(&source.url(), &[]);
    control(&source, &json!({"cut_exports": 2}));
    assert_prints(&room.backup().done(), &["an export was interrupted"]);
    control(&target, &json!({"crash_on": "report"}));
    assert_prints(&room.restore(&target.url(), &[]), &["table:report", "HTTP 500"]);
    assert_eq!(state(&target).len(), GUIDS.len() - 1);
    control(&target, &json!({"crash_on": null, "busy": 2}));
    let impatient = format!("{}?wait=0", target.url());
    assert_prints(&room.restore(&impatient, &["--record", "table:report"]).ended_with(11), &["another export"]);
}

#[test]
fn classes_share_one_export_of_the_target_which_must_be_complete() {
    let server = catalog();
    let room = Room::backed_up(&server.url(), &[]);
    let plan = || room.restore("app", &["--class", "table", "--class", "column", "--delete-extra", "--plan"]);
    let per_backup = counter(&server, "exports");
    plan().done();
    assert_eq!(counter(&server, "exports"), 2 * per_backup);
    control(&server, &json!({"omit": ["amount"]}));
    assert_prints(&plan().ended_with(1), &["can't list column", "--record"]);
}

#[test]
fn a_keytab_opens_a_session() {
    let server = catalog();
    control(&server, &json!({"kerberos": "ticket"}));
    assert_prints(&Room::new(&server.url(), &[]).backup().ended_with(1), &["asks for Kerberos", "keytab_file"]);
    let room = Room::new(&format!("atlas+http://127.0.0.1:{}?keytab_file=keytab", server.http.port), &[]);
    // This curl takes the keytab's content for the token, so that no KDC is needed.
    let curl = r#"#!/usr/bin/env python3
import os, sys, urllib.request as web
token = open(os.environ["KRB5_CLIENT_KTNAME"]).read()
response = web.build_opener(web.ProxyHandler({})).open(web.Request(sys.argv[-1], headers={"Authorization": f"Negotiate {token}"}))
print(f"HTTP/1.1 200 OK\n{response.headers}")
"#;
    std::fs::write(room.0.path("curl"), curl).unwrap();
    std::fs::set_permissions(room.0.path("curl"), std::fs::Permissions::from_mode(0o755)).unwrap();
    std::fs::write(room.0.path("keytab"), "ticket").unwrap();
    let path = format!("{}:{}", room.0.path("").display(), std::env::var("PATH").unwrap());
    let ran = room.0.command(&["backup", "app"]).env("PATH", path).output().unwrap();
    assert!(ran.status.success(), "{}", String::from_utf8_lossy(&ran.stderr));
}
