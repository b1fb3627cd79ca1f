//! ServiceNow incidents, on the stand-in.

use serde_json::Value;
use strongroom_testkit::standin::StandIn;

use super::move_file;
use crate::harness::{Place, Ran};

fn set(place: &Place, instance: &StandIn, password: &str) -> Ran {
    std::fs::write(place.path("login.txt"), password).unwrap();
    let url = format!("http://backup@127.0.0.1:{}?assignment_group=DBA team&close_code=Solved", instance.http.port);
    place.run(&["notify", "set", "--servicenow", &url, "--servicenow-password-file", "login.txt"]).done()
}

fn incidents(instance: &StandIn, title: &str) -> Vec<Value> {
    let listed: Value = serde_json::from_str(&instance.http.send("GET", "/api/now/table/incident", "")).unwrap();
    let rows = listed["result"].as_array().unwrap().iter();
    rows.filter(|row| row["short_description"].as_str().unwrap().contains(title)).cloned().collect()
}

#[track_caller]
fn only_incident(instance: &StandIn, title: &str) -> Value {
    let [incident] = incidents(instance, title).try_into().unwrap();
    incident
}

#[test]
fn an_incident_is_opened_once_follows_restores_and_is_resolved() {
    let (place, instance) = (Place::with_sample(), StandIn::start("servicenow"));
    set(&place, &instance, "secret");
    assert_eq!(only_incident(&instance, "Strongroom, test")["state"], "6");
    place.run(&["source", "set", "cmdb", "--owner", "[code]<b>NOC"]).done();
    place.run(&["backup", "cmdb"]).done();
    place.run(&["restore", "latest", "--to", &place.url("early.db")]).done();
    assert!(incidents(&instance, "cmdb").is_empty());

    move_file(&place, "cmdb.db", "away.db");
    instance.http.send("POST", "/_standin", r#"{"writes_left": 0}"#);
    assert!(place.run(&["backup", "cmdb"]).ended_with(1).err.contains("will be retried"));
    instance.http.send("POST", "/_standin", r#"{"writes_left": null}"#);
    place.run(&["backup", "cmdb"]).ended_with(1);
    let opened = only_incident(&instance, "Strongroom, backup failed: source cmdb");
    assert_eq!([&opened["state"], &opened["urgency"], &opened["assignment_group"]], ["1", "2", "DBA team"]);
    assert!(opened["description"].as_str().unwrap().ends_with("Owner: [ code]<b>NOC"), "{opened}");

    // A host that has lost its state continues the same incident.
    std::fs::remove_file(place.room().join("notifications/state.json")).unwrap();
    place.run(&["backup", "cmdb"]).ended_with(1);
    place.run(&["restore", "latest", "--to", &place.url("copy.db")]).done();
    let updated = only_incident(&instance, "cmdb");
    let notes: Vec<&str> = updated["work_notes"].as_str().unwrap().trim_end().split("\n\n").collect();
    let expected = ["a further run failed (SR0", "the last run failed", "has started", "by operator local succeeded"];
    assert!(notes.len() == 4 && notes.iter().zip(expected).all(|(note, part)| note.contains(part)), "{notes:#?}");

    move_file(&place, "away.db", "cmdb.db");
    place.run(&["backup", "cmdb"]).done();
    let resolved = only_incident(&instance, "cmdb");
    assert_eq!([&resolved["state"], &resolved["close_code"]], ["6", "Solved"]);
    assert!(resolved["close_notes"].as_str().unwrap().contains("a run has succeeded"), "{resolved}");
    assert!(!resolved.to_string().contains(".db"), "{resolved}");
    place.run(&["status"]).done();

    move_file(&place, "cmdb.db", "away.db");
    place.run(&["backup", "cmdb"]).ended_with(1);
    assert_eq!(incidents(&instance, "cmdb").len(), 2, "a resolved incident is not used again");
}

#[test]
fn a_test_finds_a_wrong_password_and_missing_permissions() {
    let (place, instance) = (Place::empty(), StandIn::start("servicenow"));
    let wrong = set(&place, &instance, "hunter2");
    assert!(wrong.err.contains("401 Unauthorized: User Not Authenticated"), "{wrong:?}");
    assert!(!format!("{wrong:?}").contains("hunter2"));
    set(&place, &instance, "secret");
    for (options, expected) in [
        (r#"{"read_only": ["incident"]}"#, "403 Forbidden: Operation Failed: ACL Exception"),
        (r#"{"read_only": [], "hidden_fields": {"incident": ["state"]}}"#, "may not read or write the field state"),
        (r#"{"hidden_fields": {"incident": ["correlation_id"]}}"#, "may not read or write the field correlation_id"),
    ] {
        instance.http.send("POST", "/_standin", options);
        let failed = place.run(&["notify", "test"]).ended_with(1);
        assert!(failed.err.contains("SR0101") && failed.err.contains(expected), "{failed:?}");
    }
}

#[test]
fn incidents_use_oauth_where_basic_authentication_is_restricted() {
    let (place, instance) = (Place::empty(), StandIn::start("servicenow"));
    place.run(&["init"]).done();
    instance.http.send("POST", "/_standin", r#"{"basic_restricted": true}"#);
    assert!(set(&place, &instance, "secret").err.contains("snc_basic_auth_api_access"));
    let (address, secret) = (format!("127.0.0.1:{}?client_id=client", instance.http.port), place.path("client.txt"));
    std::fs::write(&secret, "client-secret\n").unwrap();
    let file = format!("[notifications]\nservicenow = 'http://{address}'\nservicenow_password_file = 'client.txt'\n");
    std::fs::write(place.path("settings.toml"), file).unwrap();
    place.run(&["apply", "settings.toml", "--yes"]).done();
    place.run(&["notify", "test"]).done();

    let set =
        |url: String| place.run(&["notify", "set", "--servicenow", &url, "--servicenow-password-file", "login.txt"]);
    assert!(set(format!("http://backup@{address}")).ended_with(2).err.contains("needs `client_secret_file`"));
    set(format!("http://backup@{address}&client_secret_file={}", secret.display())).done();
    place.run(&["notify", "test"]).done();
    std::fs::write(&secret, "hunter2\n").unwrap();
    let refused = place.run(&["notify", "test"]).ended_with(1);
    assert!(refused.err.contains("access_denied") && !refused.err.contains("hunter2"), "{refused:?}");
}
