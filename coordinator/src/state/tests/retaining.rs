//! Tests of the state machine's guarantees about deletion, which hold no matter who proposes the commands.

use strongroom_core::contract::{BackupPolicy, Cadence, Retention};
use strongroom_core::features::FeatureLevel;
use strongroom_core::id::DepotId;
use strongroom_core::receipt::{CONFIRMS_MANIFESTS, manifest_entry};
use strongroom_core::time::WallTime;
use strongroom_retention::Sequences;
use strongroom_retention::change::Change;
use strongroom_retention::holds::{HoldReason, REASON_BYTES_MAX, Scope};
use strongroom_retention::integrity::DamageReport;
use strongroom_retention::suspects::{AnomalyTotals, ComparisonReport};

use super::world::{
    World, commit, pack_id, packs, plan, policy_document, receipt, regain, run_id, snapshot_id, source_id,
};
use crate::state::catalog::damage::ReportDamage;
use crate::state::catalog::packs::PackDifference;
use crate::state::catalog::receipts::{Receipts, RegisterReceipt};
use crate::state::catalog::retention::pruning::SkipCollected;
use crate::state::catalog::retention::suspects::{AcceptSnapshot, ReportComparison};
use crate::state::catalog::retention::{ChangeRetention, ReleaseCopies, SetTrashPeriod};
use crate::state::cluster::features::EnableFeatures;
use crate::state::placement::{DepotConditions, signers_of};
use crate::state::registry::contracts::BackupPolicyDocument;
use crate::state::registry::sources::SetContract;
use crate::state::schedule::runs::RunOutcome;
use crate::state::schedule::runs::commands::{FinishRun, StartRun};
use crate::state::{Refusal, ResourceKind, query, retention};

const fn change(change: Change) -> ChangeRetention {
    ChangeRetention { source: source_id(1), change, is_stopped_room: false }
}

fn forget(first: u64, last: u64) -> ChangeRetention {
    change(Change::Forget { sequences: Sequences::range(first, last), policy_version: None })
}

/// A source that keeps one snapshot, with a live upload and a trash period of a minute.
fn active() -> World {
    let mut world = World::installed();
    let retention = Retention { last: 1, ..Retention::default() };
    let contract = BackupPolicy { retention, ..policy_document(2, 2, &["de"]).contract().clone() };
    world.done(SetContract { source: source_id(1), contract: BackupPolicyDocument::new(contract).unwrap() });
    world.done(change(Change::Activate { is_new: true }));
    world.done(SetTrashPeriod { trash_ms: 60_000 });
    world.upload(1, 1);
    world
}

/// Commits a protected full snapshot of one pack. `number` identifies both the snapshot and the pack.
fn push(world: &mut World, number: u8) {
    world.done(receipt(1, 1, 1, &[number]));
    world.done(receipt(1, 1, 2, &[number]));
    world.done(commit(1, 1, 1, number.into(), PackDifference { restarts: true, ..packs(&[number], &[]) }));
}

/// Commits a protected snapshot like [`push`], but inside a run that then succeeds.
fn run(world: &mut World, number: u8) {
    let seen = query::schedule(world.machine.rows(), &source_id(1)).unwrap().unwrap_or_default().seen;
    world.done(StartRun { run: run_id(number), plan: plan(1, number.into(), 1), seen });
    push(world, number);
    let outcome = RunOutcome::Succeeded { snapshot: snapshot_id(1, number.into()) };
    world.done(FinishRun { run: run_id(number), outcome });
}

/// Registers a depot's receipt for manifests.
fn confirm(world: &mut World, depot: u8, sequences: &[u64]) {
    for sequence in sequences {
        let (packs, digest) = (vec![manifest_entry(source_id(1), *sequence).0], 100 + u8::try_from(*sequence).unwrap());
        world.done(RegisterReceipt { packs, ..receipt(1, 1, depot, &[digest]) });
    }
}

/// The snapshots that the retention rules would forget.
fn due(world: &World) -> Vec<u64> {
    let (rows, wall) = (world.machine.rows(), world.machine.stamp().wall);
    let state = retention::state(rows, source_id(1), retention::now(rows, world.now_ms, wall, false).unwrap());
    let decided =
        state.unwrap().unwrap().decide(&retention::history(rows, source_id(1), 0).unwrap(), jiff::tz::db(), wall);
    decided.iter().filter(|(_, reason)| !reason.keeps()).map(|(entry, _)| entry.sequence).collect()
}

#[test]
fn both_sides_of_a_suspect_change_are_kept_until_it_is_accepted() {
    let (mut world, source) = (active(), source_id(1));
    let suspect = |sequence, snapshot| {
        let (anomalies, open, repaired) = (Some(AnomalyTotals::default()), Vec::new(), Vec::new());
        let report = ComparisonReport {
            snapshot,
            sequence,
            is_compared: true,
            anomalies,
            open,
            repaired,
            broken_references: 0,
            is_unconfirmed: false,
            login_expires: None,
            missed_changes: None,
            journal: None,
            tags: None,
        };
        ReportComparison { source, report }
    };
    run(&mut world, 1);
    // This report is about a snapshot that is never committed.
    world.done(suspect(2, snapshot_id(2, 2)));
    run(&mut world, 2);
    world.done(suspect(3, snapshot_id(1, 3)));
    for number in 3..=5 {
        run(&mut world, number);
    }
    assert_eq!(due(&world), [1, 4]);
    world.done(AcceptSnapshot { source, sequence: 3 });
    world.done(suspect(3, snapshot_id(1, 3)));
    assert_eq!(due(&world), [1, 2, 3, 4]);
}

#[test]
fn a_snapshot_whose_manifest_was_never_uploaded_displaces_nothing() {
    let mut world = active();
    (1..=3).for_each(|number| run(&mut world, number));
    for depot in [1, 2] {
        confirm(&mut world, depot, &[CONFIRMS_MANIFESTS, 1, 2]);
    }
    assert_eq!(due(&world), [1]);
    confirm(&mut world, 1, &[3]);
    assert_eq!(due(&world), [1, 2]);
}

#[test]
fn a_flood_of_snapshots_displaces_nothing() {
    let mut world = active();
    run(&mut world, 1);
    (2..40).for_each(|number| push(&mut world, number));
    assert_eq!(due(&world), [0_u64; 0]);
    assert_eq!([world.refused(forget(1, 1)), world.refused(forget(39, 39))], [Refusal::Newest; 2]);
    run(&mut world, 40);
    assert_eq!(due(&world), (1..40).collect::<Vec<_>>());
}

#[test]
fn packs_are_collected_after_the_trash_period_and_are_never_listed_again() {
    let mut world = active();
    (1..=3).for_each(|number| run(&mut world, number));
    let stale = Change::Forget { sequences: Sequences::range(1, 2), policy_version: Some(0) };
    assert_eq!(world.refused(change(stale)), Refusal::Changed(ResourceKind::Source));
    world.done(forget(1, 2));
    let collected = |world: &mut World| {
        world.done(change(Change::Collect));
        retention::tombstones(world.machine.rows(), source_id(1)).unwrap().collected
    };
    assert!(collected(&mut world).is_empty());
    let reason = HoldReason::try_from("r".repeat(REASON_BYTES_MAX)).unwrap();
    world.done(change(Change::AddHold { id: 1, scope: Scope::Snapshot(2), reason: reason.clone() }));
    // This hold produces the longest audit event.
    let scope = Scope::Period { from: Some(WallTime(0)), until: Some(WallTime(1)) };
    world.done(change(Change::AddHold { id: 2, scope, reason }));
    assert_eq!(world.refused(forget(2, 2)), Refusal::Held);
    world.pass(60_000);
    assert_eq!(collected(&mut world), Sequences::range(1, 1));
    assert_eq!(retention::usage(world.machine.rows(), source_id(1)).unwrap().0, 2_000);
    assert_eq!(world.refused(change(Change::Undo(Sequences::range(1, 1)))), Refusal::Expired);
    assert_eq!(world.refused(commit(1, 1, 1, 4, packs(&[1], &[]))), Refusal::PackListBroken);
    assert_eq!(world.refused(change(Change::Erase)), Refusal::NotRemoved);
}

#[test]
fn a_copy_is_released_only_while_the_others_meet_the_policy() {
    let mut world = active();
    world.join_depot(4, "hamburg");
    run(&mut world, 1);
    world.done(receipt(1, 1, 4, &[1]));
    for depot in [1, 2, 4] {
        world.done(RegisterReceipt { packs: vec![manifest_entry(source_id(1), 1).0], ..receipt(1, 1, depot, &[99]) });
    }
    let release = |depot| ReleaseCopies { depot: DepotId([depot; 16]), source: source_id(1), first: 1, last: 1 };
    assert_eq!(world.refused(release(1)), Refusal::CopyNeeded, "it is the only one in Berlin");
    world.done(release(4));
    assert_eq!(world.refused(release(2)), Refusal::CopyNeeded);
    let copies = |world: &World| signers_of(world.machine.rows(), pack_id(1)).unwrap().len();
    assert_eq!(copies(&world), 2);
    world.done(receipt(1, 1, 4, &[1]));
    assert_eq!(copies(&world), 3, "the same receipt counts again");
}

#[test]
fn a_snapshot_in_the_trash_blocks_a_release_only_if_the_depot_has_it_intact() {
    let (mut world, source, depot) = (active(), source_id(1), DepotId([1; 16]));
    (1..=5).for_each(|number| run(&mut world, number));
    confirm(&mut world, 1, &[CONFIRMS_MANIFESTS, 1, 2, 4, 5]);
    let report = DamageReport { damaged: [2, 4].into_iter().collect(), ..DamageReport::default() };
    world.done(ReportDamage { depot, source, report });
    world.done(forget(1, 3));
    let release = |sequence| ReleaseCopies { depot, source, first: sequence, last: sequence };
    assert_eq!(world.refused(release(2)), Refusal::CopyNeeded, "older members would refuse it");

    world.done(EnableFeatures { level: FeatureLevel::CONTROLS });
    assert_eq!(world.refused(release(4)), Refusal::CopyNeeded, "it is damaged, but retained");
    world.done(release(3));
    world.done(release(2));
    assert_eq!(world.refused(release(1)), Refusal::CopyNeeded, "it can still be brought back");
}

fn listed(world: &World) -> Vec<u64> {
    let page = query::snapshots(world.machine.rows(), source_id(1), None, 100).unwrap();
    page.rows.iter().rev().map(|(_, row)| row.facts.sequence).collect()
}

#[test]
fn the_rows_of_collected_snapshots_are_removed_once_the_level_allows_it() {
    let mut world = active();
    world.done(SetTrashPeriod { trash_ms: 0 });
    (1..=9).for_each(|number| run(&mut world, number));
    for command in [forget(1, 3), forget(5, 8), change(Change::Collect)] {
        world.done(command);
    }
    assert_eq!(listed(&world).len(), 9);
    world.done(EnableFeatures { level: FeatureLevel::COMPACT_HISTORY });
    assert!(retention::needs_pruning(world.machine.rows(), source_id(1)).unwrap());
    world.done(change(Change::Collect));
    assert_eq!(listed(&world), [1, 4, 5, 9]);
    world.done(forget(4, 4));
    world.done(change(Change::Collect));
    assert_eq!(listed(&world), [1, 9]);

    let rows = world.machine.rows();
    assert!(!retention::needs_pruning(rows, source_id(1)).unwrap());
    assert_eq!(rows.list::<Receipts>(&[], None, 100).unwrap().len(), 4);
    assert!(query::pack(rows, &pack_id(4)).unwrap().is_none() && query::copies(rows, pack_id(4)).unwrap().is_empty());
    world.done(ReleaseCopies { depot: DepotId([1; 16]), source: source_id(1), first: 2, last: 8 });
    run(&mut world, 10);
}

#[test]
fn a_depot_can_skip_snapshots_only_during_a_recovery_and_no_other_depot_deletes_them() {
    let (mut world, source) = (World::installed(), source_id(1));
    world.done(EnableFeatures { level: FeatureLevel::COMPACT_HISTORY });
    let full = |number: u8| regain(1, number.into(), PackDifference { restarts: true, ..packs(&[number], &[]) });
    let skip =
        |last: u8| SkipCollected { source, last: last.into(), head: full(last).facts.head, is_stopped_room: false };
    world.done(full(1));
    world.done(full(2));
    assert_eq!(world.refused(full(7)), Refusal::ChainBroken);
    world.done(skip(6));
    world.done(full(7));
    world.done(skip(6));

    let rows = world.machine.rows();
    let now = retention::now(rows, world.now_ms, world.machine.stamp().wall, false).unwrap();
    let mut order =
        retention::extended_order(rows, source, DepotId([2; 16]), now, &DepotConditions::default()).unwrap();
    assert_eq!((order.newest, order.tombstones.collected.clone()), (7, Sequences::range(2, 6)));
    order.spare(&Sequences::range(1, 7));
    assert!(order.tombstones.collected.is_empty());

    world.upload(1, 1);
    push(&mut world, 8);
    assert_eq!(world.refused(skip(12)), Refusal::Fenced(1));
}

/// A continuous source with four snapshots, of which the second and the fourth have absorbed the journal before them.
fn with_absorbed_journals() -> World {
    let (mut world, source) = (active(), source_id(1));
    let mut policy = policy_document(2, 2, &["de"]).contract().clone();
    policy.cadence = Cadence::new(policy.cadence.snapshots(), true);
    world.done(SetContract { source, contract: BackupPolicyDocument::new(policy).unwrap() });
    for (number, is_absorbed) in [(1_u8, false), (2, true), (3, false), (4, true)] {
        let report = serde_json::json!({
            "snapshot": snapshot_id(1, number.into()), "sequence": number, "is_compared": true, "open": [], "repaired": [],
            "broken_references": 0, "journal": {"is_absorbed": is_absorbed, "is_mismatch": false, "gaps": [], "breaches": []},
        });
        world.done(ReportComparison { source, report: serde_json::from_str(&report.to_string()).unwrap() });
        run(&mut world, number);
    }
    world
}

/// The bases of the journal segments that depot 1 is ordered to delete, some time from now.
fn ordered(world: &World, later_ms: u64) -> Vec<u64> {
    let rows = world.machine.rows();
    let now = retention::now(rows, world.now_ms + later_ms, world.machine.stamp().wall, false).unwrap();
    let order = retention::extended_order(rows, source_id(1), DepotId([1; 16]), now, &DepotConditions::default());
    order.unwrap().journal.numbers().collect()
}

#[test]
fn segments_stay_until_the_manifest_of_the_snapshot_that_absorbed_them_is_stored() {
    let mut world = with_absorbed_journals();
    confirm(&mut world, 1, &[CONFIRMS_MANIFESTS, 1, 3]);
    confirm(&mut world, 2, &[CONFIRMS_MANIFESTS, 1, 3]);
    assert!(ordered(&world, 60_000).is_empty());
    confirm(&mut world, 1, &[4]);
    assert_eq!(ordered(&world, 60_000), [3], "a later full snapshot does not stand in for the second");
    confirm(&mut world, 2, &[2]);
    assert_eq!(ordered(&world, 60_000), [3], "one copy in another depot is too few");
    confirm(&mut world, 1, &[2]);
    assert_eq!(ordered(&world, 60_000), [1, 3]);
}

#[test]
fn absorbed_segments_are_deleted_after_the_trash_period_and_never_under_a_hold() {
    let mut world = with_absorbed_journals();
    assert_eq!((ordered(&world, 0), ordered(&world, 60_000)), (vec![], vec![1, 3]));
    let reason = HoldReason::try_from("case 7".to_owned()).unwrap();
    world.done(change(Change::AddHold { id: 1, scope: Scope::Snapshot(4), reason: reason.clone() }));
    assert_eq!(ordered(&world, 60_000), [1]);
    world.done(change(Change::AddHold { id: 2, scope: Scope::Source, reason }));
    assert!(ordered(&world, 60_000).is_empty());
}

#[test]
fn a_held_period_keeps_the_snapshots_of_its_journal_even_after_the_option_is_turned_off() {
    for was_continuous in [false, true] {
        let (mut world, source) = (active(), source_id(1));
        let mut policy = query::contract(world.machine.rows(), &source).unwrap().unwrap().contract().clone();
        for is_continuous in [was_continuous, false] {
            policy.cadence = Cadence::new(policy.cadence.snapshots(), is_continuous);
            world.done(SetContract { source, contract: BackupPolicyDocument::new(policy.clone()).unwrap() });
        }
        (1..=5).for_each(|number| run(&mut world, number));
        world.done(change(Change::CorrectTimes((1..=5).zip([10, 20, 30, 40, 50].map(WallTime)).collect())));
        world.done(forget(3, 3));
        let scope = Scope::Period { from: Some(WallTime(22)), until: Some(WallTime(28)) };
        let reason = HoldReason::try_from("case 7".to_owned()).unwrap();
        world.done(change(Change::AddHold { id: 1, scope, reason }));
        if was_continuous {
            assert!(retention::tombstones(world.machine.rows(), source).unwrap().forgotten.is_empty());
            assert_eq!([world.refused(forget(2, 2)), world.refused(forget(3, 3))], [Refusal::Held; 2]);
        }
        assert_eq!(due(&world), if was_continuous { vec![1, 4] } else { vec![1, 2, 4] });
        for sequence in due(&world) {
            world.done(forget(sequence, sequence));
        }
    }
}
