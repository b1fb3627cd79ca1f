//! Mail, Datadog, syslog and lineage events, as other people's servers and parsers receive them.

use serde_json::{Value, json};
use strongroom_testkit::not_run::corpus;

use super::move_file;
use super::receivers::Receivers;
use crate::access::{by, requested};
use crate::up::{Running, free_address};

const ADDRESSES: &str = "from=backup@example.net&to=ops+cmdb@example.net, dba@example.net";

/// Runs a backup that fails, one that succeeds, and a restore. Returns the snapshot.
fn fail_recover_and_restore(receivers: &Receivers) -> Value {
    let place = &receivers.place;
    move_file(place, "cmdb.db", "away.db");
    receivers.run(&["backup", "cmdb"]).ended_with(1);
    move_file(place, "away.db", "cmdb.db");
    let backup = receivers.run(&["backup", "cmdb", "--json"]).done().documents().pop().unwrap();
    receivers.run(&["restore", "latest", "--to", &place.url("copy.db")]).done();
    backup["snapshot"].clone()
}

fn has_tag(message: &Value, tag: &str) -> bool {
    message["tags"].as_array().unwrap().contains(&tag.into())
}

#[test]
fn slow_mail_is_sent_while_other_destinations_are_down() {
    let Some(receivers) = Receivers::start("mail_is_sent_while_other_destinations_are_down", None) else { return };
    let (url, down) = (format!("smtp://backup@{}?{ADDRESSES}", receivers.address("smtp")), free_address());
    let (webhook, syslog) = (format!("http://{down}/secret-path"), format!("tcp://{down}"));
    let email = ["notify", "set", "--email", &url, "--email-password-file", "login.txt"];
    let set = receivers.run(&[&email[..], &["--webhook", &webhook, "--syslog", &syslog]].concat()).done();
    assert!(set.out.contains("sent to the mail server") && !format!("{set:?}").contains("secret"), "{set:?}");
    receivers.run(&["source", "set", "cmdb", "--owner", "Büro Köln"]).done();
    fail_recover_and_restore(&receivers);

    let mails = receivers.received("email");
    let subjects: Vec<&str> = mails.iter().skip(1).map(|mail| mail["headers"]["Subject"].as_str().unwrap()).collect();
    assert_eq!(subjects, ["backup failed", "recovered", "restore"].map(|it| format!("Strongroom, {it}: source cmdb")));
    assert_eq!(mails[1]["recipients"], json!(["ops+cmdb@example.net", "dba@example.net"]));
    assert!(mails[1]["body"].as_str().unwrap().contains("Owner: Büro Köln"), "{}", mails[1]);
    let status = receivers.run(&["status"]).ended_with(1).out;
    assert!(status.contains("the webhook did not get") && status.contains("the syslog server did not get"), "{status}");
    assert!(!status.contains("mail server"), "{status}");
    receivers.run(&["notify", "test"]).ended_with(1);
    assert_eq!(receivers.received("email").len(), 5);
}

#[test]
fn slow_approvers_and_requesters_get_mail() {
    let Some(receivers) = Receivers::start("approvers_and_requesters_get_mail", None) else { return };
    let place = &receivers.place;
    let run = |line: &str| place.run(&line.split(' ').collect::<Vec<_>>()).done().out;
    let running = Running::up(place);
    run("operator add bob --role operator");
    std::fs::write(place.path("token"), run("operator token bob")).unwrap();
    run("operator enrol bob --token-file token");
    drop(running);
    run("operator link bob bob@example.net");
    run("operator link local ann@example.net");
    run("access set --approvals on");
    let server = receivers.address("smtp+plain");
    run(&format!("notify set --email smtp+plain://{server}?from=backup@example.net&to=ops@example.net"));
    for decision in ["--reject", "--yes"] {
        let id = requested(place, "schedule pause cmdb --reason CHG-42");
        by(place, "bob", &format!("approve {id} {decision}")).done();
    }
    let mut mails = receivers.received("email");
    mails.retain(|mail| mail["body"].as_str().unwrap().contains("(reason: CHG-42)"));
    let expected = [("waits for", "bob"), ("rejected by bob", "ann"), ("waits for", "bob"), ("approved by bob", "ann")];
    assert_eq!(mails.len(), expected.len(), "{mails:?}");
    for (mail, (text, person)) in mails.iter().zip(expected) {
        assert!(mail["body"].as_str().unwrap().contains(text), "{mail}");
        assert_eq!(mail["recipients"], json!(["ops@example.net", format!("{person}@example.net")]));
    }
}

#[test]
fn mail_is_encrypted_unless_the_url_says_otherwise() {
    let Some(receivers) = Receivers::start("mail_is_encrypted_unless_the_url_says_otherwise", None) else { return };
    let url = |start: &str, listener: &str| format!("{start}{}?{ADDRESSES}", receivers.address(listener));
    let set = |url: &str, more: &[&str]| receivers.run(&[&["notify", "set", "--email", url], more].concat()).done().err;
    let refused = set(&url("smtp://", "smtp+plain"), &[]);
    assert!(refused.contains("does not offer STARTTLS") && receivers.received("email").is_empty(), "{refused}");
    let partly = set(&format!("{},unknown@example.net", url("smtp+plain://", "smtp+plain")), &[]);
    assert!(partly.contains("refused the recipient unknown@example.net: 550"), "{partly}");
    set(&url("smtps://backup@", "smtps"), &["--email-password-file", "login.txt"]);
    let tests = || receivers.received("email").iter().filter(|it| !it.to_string().contains("were changed")).count();
    assert_eq!(tests(), 2, "{:?}", receivers.received("email"));

    let untrusted = receivers.place.run(&["notify", "test"]).ended_with(1);
    assert!(untrusted.err.contains("certificate"), "{untrusted:?}");
    std::fs::write(receivers.place.path("login.txt"), "hunter2").unwrap();
    let wrong = receivers.run(&["notify", "set", "--email-password-file", "login.txt"]).done();
    assert!(wrong.err.contains("refused the login: 535") && !wrong.err.contains("hunter2"), "{wrong:?}");
    assert_eq!(tests(), 2);
}

#[test]
fn slow_mail_logs_in_with_oauth() {
    let Some(receivers) = Receivers::start("mail_logs_in_with_oauth", None) else { return };
    let server = format!("smtp://backup@example.net@{}?{ADDRESSES}", receivers.address("smtp"));
    let client = format!("{server}&client_id=mailer&token_url=http://{}/token", receivers.address("oauth"));
    let url = format!("{client}&scope=mail");
    let set = |url: &str, file: &str| receivers.run(&["notify", "set", "--email", url, "--email-password-file", file]);
    assert!(set(&server, "login.txt").done().err.contains("set `client_id` and `token_url`"));
    // The stored password is not sent to a token endpoint.
    receivers.run(&["notify", "set", "--email", &url]).ended_with(2);
    for rest in ["client_id=mailer", "scope=mail", "client_id=mailer&token_url=tenant"] {
        assert!(set(&format!("{server}&{rest}"), "login.txt").ended_with(2).err.contains("`token_url`"));
    }
    let refused = set(&client, "login.txt").done().err;
    assert!(refused.contains("535") && refused.contains("check `scope`"), "{refused}");
    std::fs::write(receivers.place.path("wrong.txt"), "hunter2").unwrap();
    let refused = set(&url, "wrong.txt").done().err;
    assert!(refused.contains("AADSTS7000215") && !refused.contains("hunter2"), "{refused}");
    assert!(receivers.received("email").is_empty());

    set(&url, "login.txt").done();
    receivers.run(&["notify", "set", "--source", "cmdb", "--email", "owner@example.net"]).done();
    fail_recover_and_restore(&receivers);
    for recipient in ["ops+cmdb@example.net", "owner@example.net"] {
        let subject = "Strongroom, backup failed: source cmdb";
        receivers.expect("email", |it| it["recipients"][0] == recipient && it["headers"]["Subject"] == subject);
    }
}

#[test]
fn datadog_gets_events_and_metrics_as_its_own_client_writes_them() {
    let test = "datadog_gets_events_and_metrics_as_its_own_client_writes_them";
    let Some(receivers) = Receivers::start(test, None) else { return };
    receivers.run(&["notify", "set", "--datadog", &receivers.datadog_socket()]).done();
    receivers.expect("datadog", |it| it["alert_type"] == "info" && has_tag(it, "event:test"));
    let url = format!("udp://{}?tags=env:prod, team:dba", receivers.address("datadog"));
    receivers.run(&["notify", "set", "--datadog", &url]).done();
    receivers.run(&["source", "set", "cmdb", "--owner", "Köln | @all"]).done();
    fail_recover_and_restore(&receivers);

    receivers.expect("datadog", |it| it["title"] == "Strongroom, restore: source cmdb");
    let failed = receivers.expect("datadog", |it| it["alert_type"] == "error");
    assert!(failed["text"].as_str().unwrap().ends_with("\nOwner: Köln | ＠all"), "{failed}");
    assert!(["event:run_failed", "backup_source:cmdb", "team:dba"].iter().all(|tag| has_tag(&failed, tag)), "{failed}");
    receivers.expect("datadog", |it| it["alert_type"] == "success");
    let values = |metric: &str, tag: &str| -> Vec<u64> {
        let samples = receivers.received("datadog").into_iter().filter(|it| it["metric"] == metric && has_tag(it, tag));
        samples.map(|it| it["value"].as_u64().unwrap()).collect()
    };
    assert_eq!(values("strongroom.source.protected", "backup_source:cmdb"), [0, 1, 1]);
    assert_eq!(values("strongroom.source.consecutive_failures", "env:prod"), [1, 0, 0]);
    assert_eq!(values("strongroom.backups", "result:failed"), [1]);
    assert_eq!(values("strongroom.backups", "result:succeeded"), [1]);
    assert_eq!(values("strongroom.restores", "result:succeeded"), [1]);
    let page = include_str!("../../../../docs/integrations/notifications.md");
    for metric in receivers.received("datadog").iter().filter_map(|it| it["metric"].as_str()) {
        assert!(page.contains(&format!("`{metric}`")), "{metric} is not documented");
    }
}

#[test]
fn slow_syslog_gets_each_audit_event_once_across_an_outage() {
    let Some(receivers) = Receivers::start("syslog_gets_each_audit_event_once_across_an_outage", None) else { return };
    let set = |url: String| receivers.run(&["notify", "set", "--syslog", &url]).done();
    set(format!("udp://{}?facility=local3", receivers.address("udp")));
    assert_eq!(receivers.expect("syslog", |it| it["msgid"] == "test")["facility"], "local3");
    set(format!("tcp://{}", receivers.address("tcp")));
    receivers.run(&["backup", "cmdb"]).done();
    receivers.expect("syslog", |it| it["msgid"] == "run.result");
    set(format!("tcp://{}", free_address()));
    receivers.run(&["backup", "cmdb"]).done();
    set(format!("tls://{}", receivers.address("tls")));
    receivers.run(&["restore", "latest", "--to", &receivers.place.url("copy.db")]).done();

    let restore = receivers.expect("syslog", |it| it["msgid"] == "snapshot.restore");
    assert_eq!([&restore["facility"], &restore["severity"], &restore["appname"]], ["audit", "info", "strongroom"]);
    receivers.run(&["audit", "export", "--output", "audit.jsonl"]).done();
    let export = std::fs::read_to_string(receivers.place.path("audit.jsonl")).unwrap();
    let logged = export.lines().skip(1).map(|line| serde_json::from_str::<Value>(line).unwrap());
    // Tests, and the announcements to a former destination, are no events of the audit log.
    let got: Vec<Value> = receivers.received("syslog").into_iter().filter(|it| it["msg"]["leaf"].is_u64()).collect();
    let logged: Vec<Value> = logged.skip_while(|line| line["leaf"] != got[0]["msg"]["leaf"]).collect();
    for (got, logged) in got.iter().zip(&logged) {
        assert_eq!((&got["msg"]["leaf"], &got["timestamp"]), (&logged["leaf"], &logged["event"]["wall"]));
        for field in ["actor", "action", "object", "decision", "result"] {
            assert_eq!(got["msg"][field], logged["event"][field]);
        }
    }
    assert!(logged.len() > got.len() && got.iter().filter(|it| it["msgid"] == "run.result").count() == 2, "{got:?}");
    receivers.run(&["status"]).done();
}

#[test]
fn slow_lineage_events_match_the_client_and_the_schemas_of_openlineage() {
    let test = "lineage_events_match_the_client_and_the_schemas_of_openlineage";
    let schemas = corpus("openlineage-spec.tar.gz", &format!("{test} (the JSON schemas only)"));
    let Some(receivers) = Receivers::start(test, schemas.as_deref()) else { return };
    let url = format!("http://{}?namespace=berlin", receivers.address("openlineage"));
    receivers.run(&["notify", "set", "--openlineage", &url, "--openlineage-token-file", "login.txt"]).done();
    let snapshot = fail_recover_and_restore(&receivers);

    let events = receivers.received("openlineage");
    let runs =
        [("test", "COMPLETE"), ("backup.cmdb", "FAIL"), ("backup.cmdb", "COMPLETE"), ("restore.cmdb", "COMPLETE")];
    assert_eq!(events.len(), 8, "{events:#?}");
    for (pair, (job, end)) in events.chunks(2).zip(runs) {
        assert_eq!([&pair[0]["eventType"], &pair[1]["eventType"]], ["START", end]);
        assert_eq!(pair[1]["job"], json!({ "namespace": "berlin", "name": job }));
        assert_eq!(pair[0]["run"]["runId"], pair[1]["run"]["runId"]);
        assert!(pair[0]["eventTime"].as_str() < pair[1]["eventTime"].as_str());
    }
    let time =
        |event: &Value| event["eventTime"].as_str().unwrap().parse::<jiff::Timestamp>().unwrap().as_microsecond();
    assert_ne!(time(&events[5]) - time(&events[4]), 1_000, "a backup's start is known");
    assert!(events[3]["run"]["facets"]["errorMessage"]["message"].as_str().unwrap().starts_with("SR0"));
    assert_eq!(events[5]["outputs"], events[7]["inputs"]);
    assert_eq!(events[7]["inputs"][0]["facets"]["version"]["datasetVersion"], snapshot);
}

#[test]
fn slow_a_running_installation_forwards_its_audit_log_and_its_metrics() {
    let test = "a_running_installation_forwards_its_audit_log_and_its_metrics";
    let Some(receivers) = Receivers::start(test, None) else { return };
    let syslog = format!("tcp://{}", receivers.address("tcp"));
    receivers.run(&["notify", "set", "--syslog", &syslog, "--datadog", &receivers.datadog_socket()]).done();
    let _up = Running::up(&receivers.place);
    receivers.run(&["backup", "cmdb"]).done();
    receivers.expect("syslog", |it| it["msgid"] == "run.result");
    receivers.expect("datadog", |it| it["metric"] == "strongroom.backups");
    receivers.expect("datadog", |it| it["metric"] == "strongroom.depot.up" && it["value"] == 1);
}
