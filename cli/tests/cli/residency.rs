//! Residency rules, defaults, locks, environments and evidence, in a room.

mod cluster;

use serde_json::{Value, json};
use strongroom_testkit::emulator::{Emulator, s3_credentials};

use crate::harness::{Place, files_below};
use crate::hosts::{join, start};
use crate::up::{Running, wait_for};

const TABLE: &str = "CREATE TABLE ci (id INTEGER PRIMARY KEY, name TEXT); INSERT INTO ci VALUES (1, 'edge-rtr-01')";

fn room(options: &[&str]) -> Place {
    let place = Place::empty();
    place.run(&[&["init", "--site", "berlin", "--jurisdiction", "DE"], options].concat()).done();
    place.source("cmdb", TABLE);
    place.run(&["backup", "cmdb"]).done();
    place
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn audit_log(place: &Place) -> String {
    place.run(&["audit", "export"]).done().out
}

fn rules(place: &Place, source: &str) -> Vec<String> {
    let explained = place.json(&["policy", "explain", source]);
    let rule = |it: &Value| format!("{} {} {}", it["origin"], it["kind"], it["names"]).replace('"', "");
    explained["rules"].as_array().unwrap().iter().map(rule).collect()
}

#[test]
fn a_forbidden_jurisdiction_wins_and_a_refusal_names_its_rule() {
    let place = room(&[]);
    place.run(&words("policy default set --tag pii --forbidden DE --yes")).done();
    place.change("hr.db", TABLE);
    let refused = place.run(&words("source add hr sqlite:hr.db --jurisdictions EU --snapshot-tag pii")).ended_with(21);
    assert!(refused.err.contains("`forbidden = DE` of tag pii"), "{}", refused.err);
    let refused = place.run(&words("source add hr sqlite:hr.db --jurisdictions FR")).ended_with(21);
    assert!(refused.err.contains("`jurisdictions = FR` of the source"), "{}", refused.err);
    assert_eq!(place.json(&["source", "ls"]).as_array().unwrap().len(), 1);
}

#[test]
fn a_source_whose_agent_is_no_longer_allowed_gets_a_finding_and_keeps_its_only_copy() {
    let place = room(&[]);
    place.run(&words("source set cmdb --jurisdictions FR")).done();
    let status = place.run(&["status", "--json"]).documents().remove(0);
    let kinds: Vec<_> = status["findings"].as_array().unwrap().iter().map(|it| it["kind"].as_str().unwrap()).collect();
    assert!(kinds.contains(&"forbidden_agent") && kinds.contains(&"forbidden_copy"), "{status}");
    let stored = files_below(&place.path("room/depot"));
    place.change("cmdb.db", "INSERT INTO ci VALUES (2, 'edge-rtr-02')");
    place.run(&["backup", "cmdb"]).ended_with(21);
    place.run(&["gc"]).done();
    assert_eq!(files_below(&place.path("room/depot")), stored);
    place.run(&words("restore cmdb@latest --to sqlite:restored.db")).done();
}

#[test]
fn defaults_apply_by_environment_and_tag_and_can_be_kept_in_a_file() {
    let place = room(&[]);
    let file = "[environments.production]\njurisdictions = ['EU']\n[tags.pii]\nforbidden = ['IE']\nrestore_in = ['DE']\n\
                [sources.cmdb]\nurl = 'sqlite:cmdb.db'\ntags = ['pii']\n";
    std::fs::write(place.path("all.toml"), file).unwrap();
    place.run(&words("apply all.toml --yes")).done();
    let expected = ["tag pii forbidden [IE]", "tag pii restore_in [DE]", "environment production jurisdictions [eu]"];
    assert_eq!(rules(&place, "cmdb"), expected);
    let log = audit_log(&place);
    assert!(log.contains("policy.widen") && log.contains("policy.default"));

    std::fs::write(place.path("shown.toml"), place.run(&["config", "show"]).done().out).unwrap();
    place.run(&words("apply shown.toml --prune --yes")).done();
    assert_eq!(audit_log(&place).matches("policy.").count(), log.matches("policy.").count());

    place.run(&words("policy default rm --tag pii --yes")).done();
    assert_eq!(rules(&place, "cmdb"), expected[2..]);
}

#[test]
fn a_locked_policy_changes_only_with_its_key() {
    let place = room(&[]);
    place.run(&words("policy lock cmdb --policy-key policy.key --create-key --yes")).done();
    place.source("other", TABLE);
    place.run(&words("policy lock other --policy-key other.key --create-key --yes")).done();
    let widen = words("source set cmdb --jurisdictions DE,US");
    assert!(place.run(&widen).ended_with(21).err.contains("--policy-key"));
    place.run(&[&widen[..], &["--policy-key", "other.key"]].concat()).ended_with(21);
    place.run(&words("source set cmdb --rpo 4h")).done();
    assert_eq!(rules(&place, "cmdb"), ["the source jurisdictions [DE]"]);
    place.run(&[&widen[..], &["--policy-key", "policy.key"]].concat()).done();
    assert_eq!(place.json(&words("policy explain cmdb"))["lock"]["version"], 2);
    place.run(&["backup", "cmdb"]).done();
}

#[test]
fn snapshots_are_decrypted_only_where_the_policy_allows() {
    let place = room(&[]);
    place.run(&words("source set cmdb --restore-in FR")).done();
    for command in [
        "restore cmdb@latest --to sqlite:restored.db",
        "export cmdb@latest --format jsonl",
        "query cmdb@latest SELECT(1)",
        "verify",
    ] {
        let refused = place.run(&words(command)).ended_with(21);
        assert!(refused.err.contains("`restore_in = FR` of the source"), "{}", refused.err);
    }
    assert!(!place.path("restored.db").exists());
    place.run(&["backup", "cmdb"]).done();
    place.run(&words("restore cmdb@latest --to sqlite:restored.db --reader-site FR")).done();
}

#[test]
fn a_production_snapshot_needs_a_flag_to_enter_another_environment() {
    let place = room(&[]);
    place.run(&words("restore cmdb@latest --to sqlite:unlabelled.db --target-environment staging")).done();
    place.run(&words("source set cmdb --environment production")).done();
    place.source("test", "CREATE TABLE ci (id INTEGER PRIMARY KEY, name TEXT)");
    place.run(&words("source set test --environment staging")).done();
    place.run(&words("restore cmdb@latest --to sqlite:plain.db")).done();
    for restore in [
        "restore cmdb@latest --to sqlite:staging.db --target-environment staging",
        "restore cmdb@latest --to test --record ci:1 --yes",
    ] {
        let crossings = || audit_log(&place).matches("restore.cross-environment").count();
        let before = crossings();
        assert!(place.run(&words(restore)).ended_with(20).err.contains("SR0109"));
        place.run(&[&words(restore)[..], &["--cross-environment"]].concat()).done();
        assert_eq!(crossings(), before + 1);
    }
}

#[test]
fn guards_refuse_a_restore_between_any_two_environments() {
    let place = room(&[]);
    place.run(&words("source set cmdb --environment staging")).done();
    place.source("live", "CREATE TABLE ci (id INTEGER PRIMARY KEY, name TEXT)");
    place.run(&words("source set live --environment production")).done();
    place.run(&words("policy guards off --plan")).done();
    assert_eq!(place.json(&words("policy guards"))["enabled"], true);
    let restore = |options: &str| place.run(&words(&format!("restore cmdb@latest --yes --to {options}")));
    for options in [
        "live --replace",
        "live --replace --mask",
        "live --record ci:1 --plan",
        "sqlite:new.db --target-environment test",
    ] {
        assert!(restore(options).ended_with(20).err.contains("SR0109"));
    }
    restore("sqlite:new.db --target-environment staging").done();
    restore("live --record ci:1 --cross-environment").done();

    place.run(&words("policy guards off")).done();
    assert!(restore("live --replace").done().err.contains("strongroom policy guards on"));
    place.run(&words("backup live")).done();
    place.run(&words("restore live@latest --to cmdb --replace --yes")).ended_with(20);
    let log = audit_log(&place);
    assert!(log.contains("from staging to production") && log.contains("guards.set"), "{log}");
}

#[test]
fn evidence_is_verified_offline_and_an_altered_claim_is_refuted() {
    let place = room(&[]);
    assert_eq!(place.json(&words("placement cmdb --at 2020-03-03"))["copies"], json!([]));
    let written = place.json(&words("placement cmdb --output evidence.jsonl"));
    assert_eq!((&written["copies"][0]["jurisdiction"], &written["copies"][0]["snapshots"]), (&json!("DE"), &json!(1)));
    place.run(&words("placement cmdb --output evidence.jsonl")).ended_with(2);
    let checkpoint = place.json(&words("audit export --output audit.jsonl"));
    let key = checkpoint["keys"][0].as_str().unwrap();
    let (auditor, evidence) = (Place::empty(), std::fs::read_to_string(place.path("evidence.jsonl")).unwrap());
    let verify = |text: &str| {
        std::fs::write(auditor.path("evidence"), text).unwrap();
        auditor.run(&["audit", "verify", "evidence", "--key", key])
    };
    assert!(verify(&evidence).done().out.contains("cmdb was stored in"));
    verify(&evidence.replacen("\"DE\"", "\"FR\"", 1)).ended_with(26);
    verify(&evidence.replace("\"DE\"", "\"FR\"").replace(" in DE", " in FR")).ended_with(26);
}

#[test]
fn slow_a_forbidden_copy_under_object_lock_stays_listed_with_its_date() {
    let Some(moto) = Emulator::moto("cli::residency::a_forbidden_copy", &[]) else { return };
    let (_folder, credentials) = s3_credentials();
    moto.make_bucket("locked", "x-amz-bucket-object-lock-enabled: true\r\n");
    let url = format!(
        "s3://locked/cmdb?endpoint=http://{}&credentials_file={credentials}&lock=governance&lock_days=3",
        moto.address
    );
    let place = room(&["--depot", &url]);
    place.run(&words("site add paris --region paris --jurisdiction FR")).done();
    let _berlin = Running::up(&place);
    join(&place, "paris", "depot");
    let _paris = start(&place, "paris");
    place.run(&words("source set cmdb --jurisdictions FR")).done();
    let in_germany = || {
        let placement = place.json(&["placement", "cmdb"]);
        placement["copies"].as_array().unwrap().iter().find(|it| it["jurisdiction"] == "DE").unwrap().clone()
    };
    wait_for(&place, "the date of the lock", || in_germany()["locked_until"].is_string());
    assert!(in_germany()["removed"].is_null());
    assert!(place.run(&["status"]).out.contains("Object Lock keeps them until"));
    place.run(&words("restore cmdb@latest --to sqlite:restored.db")).done();
}
