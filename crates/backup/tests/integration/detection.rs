//! Which changes make a snapshot suspect, and what closes the finding.

use std::time::Duration;

use strongroom_backup::backup::backup_with;
use strongroom_backup::capture::anomaly::{Detection, RestoreWatch};
use strongroom_backup::capture::backup::BackupJob;
use strongroom_backup::capture::chain::NewChain;
use strongroom_backup::capture::comparison::Comparison;
use strongroom_backup::capture::profiled_source::ProfiledSource;
use strongroom_backup::snapshot::profile::ProfileChoice;
use strongroom_core::record::Codec;
use strongroom_core::time::WallTime;
use strongroom_platform::clock::{Clock as _, SimClock};

use strongroom_testkit::engine::host::Host;
use strongroom_testkit::engine::table::{Row, Table, Tables};

pub(super) const DAY: Duration = Duration::from_secs(86_400);

/// A source, its agent and a simulated clock.
pub(super) struct Agent {
    pub(super) host: Host,
    pub(super) tables: Tables,
    pub(super) clock: SimClock,
    pub(super) detection: Detection,
    pub(super) new_chain: NewChain,
    pub(super) sequence: u64,
    profile: ProfileChoice,
}

impl Agent {
    pub(super) fn new(tables: Tables) -> Self {
        let clock = SimClock::starting_at(WallTime::parse("2026-01-05T02:00:00Z").unwrap());
        let (detection, profile) = (Detection::default(), ProfileChoice::None);
        Self { host: Host::new(), tables, clock, detection, new_chain: NewChain::Never, sequence: 0, profile }
    }

    pub(super) fn backup(&mut self) -> Comparison {
        let source = ProfiledSource::new(Box::new(self.tables.clone()), self.profile.clone());
        let (outcome, comparison) = self.host.with_job(&source, |job| {
            let job = BackupJob { clock: &self.clock, new_chain: self.new_chain, ..*job };
            backup_with(&job, &self.detection, strongroom_backup::capture::scan::ScanMode::Auto, &|_| {}).unwrap()
        });
        self.sequence = outcome.sequence;
        comparison
    }

    /// A class `ci` with its first backup.
    fn with_records(count: usize) -> Self {
        let mut agent = Self::new(Tables::with("ci", Table { rows: rows(0..count), ..Table::keyed() }));
        assert!(!agent.backup().is_compared);
        agent
    }

    /// Edits `ci`, and takes the next day's backup.
    fn after(&mut self, edit: impl FnOnce(&mut Vec<Row>)) -> Comparison {
        self.tables.edit("ci", |table| edit(&mut table.rows));
        self.clock.advance(DAY);
        self.backup()
    }

    fn set_thresholds(&mut self, thresholds: &[&str]) {
        self.detection.thresholds = thresholds.iter().map(|it| it.parse().unwrap()).collect();
    }

    fn set_profile(&mut self, class: &str, records: &str) {
        let text = format!(r#"{{"name":"p","product":"P","classes":{{"ci":{class}}},"records":[{records}]}}"#);
        self.profile = ProfileChoice::Given(serde_json::from_str(&text).unwrap());
    }
}

fn rows(ids: std::ops::Range<usize>) -> Vec<Row> {
    let row = |id: usize| [id.to_string(), format!("host-{id}"), document(id, "team"), (id % 50).to_string()];
    ids.map(|id| row(id).map(Some).to_vec()).collect()
}

/// Every tenth document is a large value.
fn document(id: usize, owner: &str) -> String {
    format!(r#"{{"owner":"{owner}","text":"{}"}}"#, "x".repeat(if id.is_multiple_of(10) { 1100 } else { 200 }))
}

fn set(rows: &mut [Row], column: usize, value: &str) {
    rows.iter_mut().for_each(|row| row[column] = Some(value.to_owned()));
}

pub(super) fn text(comparison: &Comparison) -> String {
    comparison.anomalies.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
}

#[test]
fn each_kind_of_damage_is_suspect_and_its_repair_is_not() {
    type Edit = fn(&mut Vec<Row>);
    let accidents: [(Edit, &str); 7] = [
        (|all| all.clear(), "ci: 400 of 400 deleted"),
        (|all| all.truncate(364), "ci: 36 of 400 deleted"),
        (|all| *all = rows(400..800), "ci: 400 of 400 deleted and replaced by new records"),
        (|all| set(all, 1, ""), "ci: name blanked in 400 of 400"),
        (|all| set(&mut all[..50], 3, "99"), "ci: size overwritten in 50 of 400"),
        (|all| (0..90).for_each(|id| all[id][2] = Some(document(id, ""))), "ci: note.owner blanked in 90 of 400"),
        (|all| all.extend(rows(400..900)), "ci: 500 added to 400"),
    ];
    for new_chain in [NewChain::Never, NewChain::Now] {
        let mut agent = Agent { new_chain, ..Agent::with_records(400) };
        for (accident, expected) in accidents {
            let found = agent.after(accident);
            assert_eq!(text(&found), expected);
            assert_eq!(Comparison::of(&agent.host.body(agent.sequence)), Some(found));
            let repair = agent.after(|all| *all = rows(0..400));
            assert_eq!((&*text(&repair), repair.repaired), ("", vec![agent.sequence - 1]), "{expected}");
        }
    }
}

#[test]
fn a_full_backup_leaves_a_cache_that_depends_on_no_older_pack() {
    let mut agent = Agent::with_records(400);
    agent.after(|all| set(&mut all[..1], 1, "a"));
    agent.host.depot.packs.lock().unwrap().clear();
    for (new_chain, name) in [(NewChain::Now, "b"), (NewChain::Never, "host-0")] {
        agent.new_chain = new_chain;
        let found = agent.after(|all| set(&mut all[..1], 1, name));
        assert_eq!((found.is_compared, found.changed), (true, 1));
        assert_eq!(agent.host.contents(agent.sequence), agent.tables.contents());
    }
    assert_eq!(std::fs::read_dir(agent.host.cache().join("image")).unwrap().count(), 2);
}

#[test]
fn only_the_return_of_the_damaged_records_closes_a_finding() {
    let mut agent = Agent::with_records(1000);
    agent.after(|all| all.truncate(800));
    let reused_keys = agent.after(|all| {
        all.extend(rows(800..1000));
        set(&mut all[800..], 1, "another");
    });
    assert_eq!(reused_keys.open, [2]);
    assert!(agent.after(|all| *all = rows(0..991)).open.contains(&2));
    let edited_since = agent.after(|all| {
        *all = rows(0..1000);
        set(&mut all[900..930], 1, "renamed");
    });
    assert!(edited_since.repaired.contains(&2));
    agent.detection.open = vec![2];
    assert_eq!(agent.backup().repaired, [2]);
}

#[test]
fn a_few_unrepaired_records_among_thousands_keep_the_finding_open() {
    let mut agent = Agent::with_records(4000);
    agent.after(Vec::clear);
    assert_eq!(agent.after(|all| *all = rows(1..4000)).open, [2]);
    assert_eq!(agent.after(|all| *all = rows(0..4000)).repaired, [2]);
    agent.after(|all| set(all, 3, "99"));
    for (left, open) in [(20, vec![5]), (19, vec![])] {
        assert_eq!(agent.after(|all| all[left..].clone_from_slice(&rows(left..4000))).open, open);
    }
}

#[test]
fn a_suspect_change_becomes_routine_only_if_it_is_accepted() {
    let mut agent = Agent::with_records(200);
    assert!(["100", "101", "102"].iter().all(|size| agent.after(|all| set(all, 3, size)).is_suspect()));
    agent.detection.accepted = vec![4];
    let next = agent.after(|all| set(all, 3, "103"));
    assert_eq!((&*text(&next), next.open), ("", vec![2, 3]));
    assert_eq!(
        text(&agent.after(|all| all.iter_mut().for_each(|row| row[3] = None))),
        "ci: size blanked in 200 of 200"
    );
    assert_eq!(agent.after(|all| *all = rows(0..200)).repaired, [2, 3, 6]);
}

#[test]
fn migrations_timestamps_and_pruned_logs_are_routine() {
    let mut agent = Agent::with_records(200);
    let tables = agent.tables.tables.clone();
    tables.lock().unwrap().insert("audit_log".into(), Table { rows: rows(0..300), ..Table::keyed() });
    agent.tables.edit("ci", |table| table.columns.push(("zone".into(), Codec::Text)));
    assert_eq!(text(&agent.after(|all| all.iter_mut().for_each(|row| row.push(None)))), "");
    assert_eq!(text(&agent.after(|all| set(all, 4, "backfilled"))), "");
    agent.tables.edit("audit_log", |table| table.rows.clear());
    let now = agent.clock.wall().to_rfc3339();
    assert_eq!(text(&agent.after(|all| set(all, 4, &now))), "");
    let renamed = tables.lock().unwrap().remove("ci").unwrap();
    tables.lock().unwrap().insert("item".into(), renamed);
    assert_eq!(text(&agent.backup()), "");
    tables.lock().unwrap().remove("item");
    assert_eq!(text(&agent.backup()), "item: the class was dropped with its 200 records");
}

#[test]
fn a_replacement_is_recognised_although_as_many_additions_are_routine() {
    let mut agent = Agent::with_records(300);
    assert_eq!(text(&agent.after(|all| *all = rows(0..400))), "");
    assert_eq!(text(&agent.after(|all| *all = rows(60..460))), "ci: 60 of 400 deleted and replaced by new records");
}

#[test]
fn a_first_timestamp_is_a_change_of_state() {
    let mut agent = Agent::with_records(0);
    agent.after(|all| {
        *all = rows(0..100);
        set(all, 1, "");
    });
    let now = agent.clock.wall().to_rfc3339();
    assert_eq!(text(&agent.after(|all| set(all, 1, &now))), "ci: name overwritten in 100 of 100");
}

fn set_each(rows: &mut [Row], column: usize, value: impl Fn(usize) -> String) {
    rows.iter_mut().enumerate().for_each(|(id, row)| row[column] = Some(value(id)));
}

/// 60 records whose names are `value`.
fn agent_with_names(value: impl Fn(usize) -> String) -> Agent {
    let mut rows = rows(0..60);
    set_each(&mut rows, 1, value);
    let mut agent = Agent::new(Tables::with("ci", Table { rows, ..Table::keyed() }));
    agent.backup();
    agent
}

#[test]
fn reported_values_are_ordinary_and_hide_no_later_overwrite() {
    type Value = fn(usize) -> String;
    let reports: [(Value, Value); 4] = [
        (|_| String::new(), |id| format!("serial-{id}")),
        (|id| (50_001 + id * 313).to_string(), |id| (50_000 + id * 313 - id * 7 % 90).to_string()),
        (|_| "2025-11-01 08:00:00".into(), |id| format!("2025-12-20 08:{id:02}:00")),
        (|_| "128.0.2".into(), |_| "129.0".into()),
    ];
    for (old, new) in reports {
        let mut agent = agent_with_names(old);
        assert_eq!(text(&agent.after(|all| set_each(all, 1, new))), "", "{}", new(0));
        assert_eq!(text(&agent.after(|all| set(all, 1, "60001"))), "ci: name overwritten in 60 of 60");
    }
}

#[test]
fn a_first_timestamp_is_ordinary_only_with_a_cause() {
    for (other, expected) in [("last_seen", ""), ("updated_at", "ci: name overwritten in 60 of 60")] {
        let mut agent = agent_with_names(|_| String::new());
        agent.tables.edit("ci", |table| table.columns.push((other.into(), Codec::Text)));
        let found = agent.after(|all| {
            set_each(all, 1, |id| format!("2026-01-05 12:00:{id:02}"));
            all.iter_mut().for_each(|row| row.push(row[1].clone()));
        });
        assert_eq!(text(&found), expected);
    }
}

/// Adds rows to the class `version`, which is not checked.
fn add_versions(agent: &mut Agent, versions: impl IntoIterator<Item = (usize, String)>) {
    agent.set_thresholds(&["version:off"]);
    let rows = versions.into_iter().map(|(id, name)| vec![Some(id.to_string()), Some(name), None, None]);
    agent.tables.tables.lock().unwrap().entry("version".into()).or_insert_with(Table::keyed).rows.extend(rows);
}

#[test]
fn pointers_may_move_to_their_own_new_rows_but_not_back() {
    let mut agent = agent_with_names(|id| (1000 + id).to_string());
    for first in [1000, 2000] {
        add_versions(&mut agent, (0..60).map(|id| (first + id, id.to_string())));
        assert_eq!(text(&agent.after(|all| set_each(all, 1, |id| (first + id).to_string()))), "");
    }
    assert!(agent.after(|all| set_each(all, 1, |id| (1000 + id).to_string())).is_suspect());
}

#[test]
fn records_may_be_replaced_for_a_later_version() {
    let mut agent = agent_with_names(|_| "0".into());
    for (key, version, is_suspect) in [(0, "128.0", false), (1000, "129.0", false), (2000, "unknown", true)] {
        add_versions(&mut agent, [(key, version.to_owned())]);
        let found = agent.after(|all| {
            set_each(all, 0, |id| (key + id).to_string());
            set(all, 1, &key.to_string());
        });
        assert_eq!(found.is_suspect(), is_suspect, "{version}");
    }
}

#[test]
fn a_flood_that_nearly_doubles_a_small_class_is_suspect() {
    for (before, expected) in [(36, "ci: 30 added to 36"), (5, ""), (60, "")] {
        assert_eq!(text(&Agent::with_records(before).after(|all| *all = rows(0..before + 30))), expected);
    }
}

#[test]
fn a_source_threshold_overrides_the_profile_which_overrides_the_defaults() {
    let mut agent = Agent::with_records(1000);
    agent.set_profile(r#"{"shrink_percent_max":2,"label":"server"}"#, r#"{"classes":["ci"],"derived":["size"]}"#);
    assert_eq!(text(&agent.after(|all| all.truncate(975))), "servers: 25 of 1,000 deleted");
    assert_eq!(text(&agent.after(|all| set(all, 3, "77"))), "");
    agent.set_thresholds(&["removed=60%", "ci.name:off", "ci.size:changed=2"]);
    let found = agent.after(|all| {
        all.truncate(500);
        set(all, 1, "");
        set(&mut all[..3], 3, "78");
    });
    assert_eq!(text(&found), "servers: size overwritten in 3 of 975");
    agent.set_thresholds(&["off"]);
    assert_eq!(agent.after(Vec::clear), Comparison::default());
}

#[test]
fn a_profile_reveals_soft_deletion_and_the_loss_of_one_kind() {
    let mut agent = Agent::with_records(1000);
    agent.set_profile("{}", r#"{"classes":["ci"],"kind_column":"size","deleted":{"field":"name","values":["gone"]}}"#);
    assert_eq!(text(&agent.after(|all| set(&mut all[..60], 1, "gone"))), "ci: 60 of 1,000 marked as deleted");
    let found = agent.after(|all| all.retain(|row| row[3].as_deref() != Some("7")));
    assert_eq!(text(&found), "ci with size=7: 20 of 20 deleted");
}

#[test]
fn a_stale_source_is_reported_once_and_recovers_with_its_next_change() {
    for setting in ["history", "source", "profile"] {
        let mut agent = Agent::with_records(10);
        let touch = |agent: &mut Agent| {
            let now = agent.clock.wall().to_rfc3339();
            agent.after(|all| set(all, 1, &now))
        };
        match setting {
            "source" => agent.set_thresholds(&["stale=12h"]),
            "profile" => agent.set_profile(r#"{"updated":"name","stale_after":"36h"}"#, ""),
            _ => assert!((0..14).all(|_| !touch(&mut agent).is_suspect())),
        }
        assert_eq!(text(&touch(&mut agent)), "");
        assert!(text(&agent.after(|_| {})).contains("stale, no change for over"), "{setting}");
        assert_eq!(text(&agent.after(|_| {})), "");
        assert_eq!(touch(&mut agent).repaired, [agent.sequence - 2]);
    }
}

#[test]
fn damage_within_the_churn_of_a_sampled_class_is_counted_exactly() {
    let mut agent = Agent::with_records(15_000);
    let found = agent.after(|all| {
        all.iter_mut().step_by(50).for_each(|row| row[3] = Some("99".into()));
        set(&mut all[7000..7777], 1, "");
    });
    assert_eq!(text(&found), "ci: name blanked in 777 of 15,000");
}

#[test]
fn without_the_cache_only_a_large_loss_is_noticed() {
    let mut agent = Agent::with_records(200);
    std::fs::remove_dir_all(agent.host.cache()).unwrap();
    assert_eq!(agent.after(|all| set(all, 1, "")), Comparison::default());
    std::fs::remove_dir_all(agent.host.cache()).unwrap();
    let found = agent.after(Vec::clear);
    assert_eq!((found.is_compared, &*text(&found)), (false, "ci: 200 of 200 deleted"));
}

#[test]
fn a_rollback_is_routine_but_a_deletion_after_it_is_not() {
    for (left, expected) in [(200, ""), (0, "ci: 280 of 280 deleted")] {
        let mut agent = Agent::with_records(200);
        agent.after(|all| *all = rows(0..280));
        agent.detection.restores = vec![RestoreWatch::of_snapshot("1".into(), &agent.host.body(1), &agent.host.ids)];
        assert_eq!(text(&agent.after(|all| all.truncate(left))), expected);
    }
}
