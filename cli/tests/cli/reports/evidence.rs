//! The audit log says who did what, and a report on a closed period stays as it was.

use serde_json::{Value, json};
use strongroom_core::time::WallTime;
use strongroom_platform::clock::{Clock as _, SystemClock};

use super::{eventful, first_row};
use crate::harness::{Place, holding};
use crate::mysql::assert_prints;

const TABLE: &str = "CREATE TABLE gadget (id TEXT PRIMARY KEY); INSERT INTO gadget VALUES ('edge-zz1'), ('edge-zz2')";

fn run(place: &Place, line: &str) -> String {
    place.run(&line.split(' ').collect::<Vec<_>>()).done().out
}

fn document(place: &Place, line: &str) -> Value {
    place.json(&line.split(' ').collect::<Vec<_>>())
}

fn small() -> Place {
    let place = Place::empty();
    run(&place, "init");
    place.source("cmdb", TABLE);
    place
}

fn rows(place: &Place, section: &str) -> Vec<Value> {
    document(place, &format!("report compliance --section {section}"))["sections"][0]["rows"]
        .as_array()
        .unwrap()
        .clone()
}

#[test]
fn slow_a_closed_period_is_reported_alike_after_everything_was_changed_and_removed() {
    let (place, _) = eventful();
    std::fs::rename(place.path("away.db"), place.path("cmdb.db")).unwrap();
    run(&place, "operator add rita --role auditor");
    run(&place, "source set cmdb --rpo 1d");
    place.set_clocks_ahead(2);
    run(&place, "backup cmdb");
    let end = WallTime(SystemClock.wall().0 + 3 * 86_400_000_000).to_rfc3339();
    place.set_clocks_ahead(4);
    let report = |options: &str| run(&place, &format!("report {options} --to {end}"));
    let all = || {
        ["compliance --format html", "compliance --format csv", "capacity --section sources --format csv"].map(report)
    };
    let before = all();
    assert!(before[0].contains("<svg") && !before[0].contains('`'));
    assert!(before[1].contains(",missed,") && before[1].contains("operators,rita,auditor"), "{}", before[1]);

    let hold = rows(&place, "holds")[0]["values"]["hold"].as_str().unwrap().to_owned();
    for line in [
        "source set cmdb --rpo 7d --rto 9h --owner bob --keep last=1 --quota 1GB",
        "backup cmdb --full",
        "operator rm rita --yes",
        &format!("hold release {hold} --reason closed --yes"),
        "source rm cmdb --yes",
        "source erase cmdb --yes",
        &format!("source add cmdb {}", place.url("back.db")),
    ] {
        run(&place, line);
    }
    assert_eq!(all(), before);
    assert!(run(&place, "audit export").contains(" rpo_s 86400 -> 604800"));
    let change = rows(&place, "policy_changes").into_iter().find(|it| it["values"]["setting"] == "owner").unwrap();
    assert_eq!([&change["values"]["old"], &change["values"]["new"]], ["ann", "bob"]);
}

#[test]
fn the_target_and_records_of_restores_and_exports_are_audited_in_encrypted_form() {
    let place = small();
    run(&place, "backup cmdb");
    place.change("cmdb.db", "DELETE FROM gadget");
    let restore = document(&place, "restore cmdb@latest --record gadget:edge-zz2 --to cmdb --yes")["restore"].clone();
    run(&place, &format!("restore --undo {} --to cmdb --yes", restore.as_str().unwrap()));
    run(&place, "export cmdb@latest --format sql --output secret-name.sql");
    run(&place, "bundle create --output offline --plan");
    run(&place, "bundle create --output offline");

    let (restores, exports) = (rows(&place, "restores"), rows(&place, "exports"));
    let column = |rows: &[Value], key: &str| rows.iter().map(|it| it["values"][key].clone()).collect::<Vec<_>>();
    assert_eq!(column(&restores, "records"), [1, 1]);
    assert_eq!(column(&exports, "kind"), ["export", "bundle"]);
    let details = |row: &Value| document(&place, &format!("audit show {}", row["evidence"][0]))["details"].clone();
    assert_eq!(details(&restores[0])["records"], json!(["gadget:edge-zz2"]));
    assert_eq!(details(&exports[0])["classes"], json!({ "gadget": 2 }));
    assert!(details(&exports[0])["target"].as_str().unwrap().ends_with("/secret-name.sql"));
    for word in ["gadget", "edge-zz2", "secret-name"] {
        assert_eq!(holding(&place.room().join("state/coordinator"), word), Vec::<String>::new());
    }
    std::fs::remove_file(place.room().join("keys/room.key")).unwrap();
    let event = exports[0]["evidence"][0].to_string();
    assert_prints(&place.run(&["audit", "show", &event]).ended_with(3), &["snapshot.export", "Not decrypted"]);
    assert!(place.run(&["audit", "show", "99999"]).err.contains("has no event 99999"));
}

#[test]
fn slow_the_forecast_counts_manifests_and_sources_that_were_removed_earlier() {
    let place = small();
    for day in 0..3 {
        place.set_clocks_ahead(day);
        run(&place, "backup cmdb");
    }
    let figure =
        |line, section, key: &str| first_row(&document(&place, line), section)["values"][key].as_u64().unwrap();
    let [depot, source] = ["depots", "sources"].map(|section| figure("report capacity", section, "daily_bytes"));
    assert!(depot.abs_diff(source) * 50 < source, "{depot} {source}");
    assert!(run(&place, "report capacity --format html").contains("forecast up to"));
    let stored = figure("report capacity", "depots", "stored_bytes");
    run(&place, "source rm cmdb --yes");
    place.set_clocks_ahead(20);
    assert_eq!(figure("report capacity --from 2d", "depots", "stored_bytes"), stored);
}

#[test]
fn a_period_before_an_old_sources_first_backup_is_reported_alike_afterwards() {
    let place = small();
    let end = WallTime(SystemClock.wall().0 + 99 * 86_400_000_000).to_rfc3339();
    place.set_clocks_ahead(100);
    let report = || run(&place, &format!("report compliance --format csv --to {end}"));
    let before = report();
    assert!(before.contains(",no snapshot,"), "{before}");
    run(&place, "backup cmdb");
    assert_eq!(report(), before);
}

/// Backs up every two hours, and expects no marked row for an open or a closed period.
fn assert_healthy_for(hours: i64) {
    let (place, start) = (small(), SystemClock.wall().0 / 1_000_000);
    run(&place, "source set cmdb --rpo 4h");
    for hour in (1..hours).step_by(2) {
        place.set_clocks_to(start + hour * 3_600);
        run(&place, "backup cmdb");
    }
    place.set_clocks_to(start + hours * 3_600);
    for line in ["report compliance", "report compliance --to 3h"] {
        let report = run(&place, line);
        assert!(!report.contains("\n!") && report.contains("1 of 1 sources follow their retention"), "{report}");
        assert!(report.contains("0 of 1 (1 not tested) sources passed their drills"), "{report}");
        assert!(report.contains("0 of 1 (1 not measured) sources met their RTO"), "{report}");
    }
}

#[test]
fn several_backups_in_a_day_are_no_finding() {
    assert_healthy_for(6);
}

mod slow {
    use super::{run, small};

    #[test]
    fn guards_refuse_an_export_or_a_bundle_whose_event_fails() {
        for (guards, code) in [("on", 20), ("off", 0)] {
            let place = small();
            run(&place, "backup cmdb");
            run(&place, &format!("policy guards {guards}"));
            // The coordinator denies the events of a removed owner.
            let running = crate::up::Running::up(&place);
            run(&place, "operator add ann --role operator");
            run(&place, "operator rm local --yes");
            drop(running);
            let export = place.run(&["export", "latest", "--format", "jsonl"]).ended_with(code);
            let bundle = place.run(&["bundle", "create", "--output", "offline"]).ended_with(code);
            assert!(export.err.contains("can't record this export") && bundle.err.contains("can't record this bundle"));
            let has_volume = place.path("offline").read_dir().unwrap().next().is_some();
            assert_eq!([export.out.contains("edge-zz1"), has_volume], [code == 0; 2]);
            run(&place, "restore latest --to sqlite:restored.db");
            assert!(run(&place, "rescue --depot room --key room/keys/room.key --format jsonl").contains("edge-zz1"));
        }
    }

    #[test]
    fn a_healthy_month_has_no_finding() {
        super::assert_healthy_for(31 * 24);
    }
}
