//! Tests of manifest chains, pack lists, receipts, and when a snapshot is protected.

use std::collections::BTreeSet;

use strongroom_core::id::DepotId;
use strongroom_core::receipt::manifest_entry;

use super::world::{
    World, codes, commit, jurisdiction_name, pack_id, packs, policy_document, receipt, register, snapshot_id, source_id,
};
use crate::state::base::counters::Counter;
use crate::state::catalog::pending::PENDING_MAX;
use crate::state::catalog::receipts::RegisterReceipt;
use crate::state::registry::depots::{DepotState, SetDepotState};
use crate::state::registry::places::PutJurisdiction;
use crate::state::registry::sources::SetContract;
use crate::state::{Answer, Refusal, ResourceKind, placement, query};

const DURABLE: Answer = Answer::Protected(false);
const PROTECTED: Answer = Answer::Protected(true);

fn is_protected(world: &World, sequence: u64) -> bool {
    let row = query::snapshot(world.machine.rows(), &snapshot_id(1, sequence)).unwrap().unwrap();
    row.protected_ms.is_some()
}

fn live(world: &World) -> BTreeSet<u8> {
    let page = query::live_packs(world.machine.rows(), source_id(1), None, 1_000).unwrap();
    page.rows.into_iter().map(|(pack, _)| pack.0[0]).collect()
}

fn set_depot(depot: u8, from: DepotState, to: DepotState) -> SetDepotState {
    SetDepotState { depot: DepotId([depot; 16]), from, to }
}

#[test]
fn committed_head_must_follow_the_newest_one() {
    let mut world = World::installed();
    let epoch = world.upload(1, 1);
    assert_eq!(world.refused(commit(1, 1, epoch, 2, packs(&[1], &[]))), Refusal::ChainBroken);
    world.done(commit(1, 1, epoch, 1, packs(&[1], &[])));
    assert_eq!(world.refused(commit(1, 1, epoch, 1, packs(&[2], &[]))), Refusal::Exists(ResourceKind::Snapshot));
    let mut forked = commit(1, 1, epoch, 2, packs(&[2], &[]));
    forked.facts.previous = Some(super::world::head_hash(9, 1));
    assert_eq!(world.refused(forked), Refusal::ChainBroken);
    world.done(commit(1, 1, epoch, 2, packs(&[2], &[])));
    let listed = query::snapshots(world.machine.rows(), source_id(1), None, 10).unwrap();
    let sequences: Vec<u64> = listed.rows.iter().map(|(_, row)| row.facts.sequence).collect();
    assert_eq!(sequences, [2, 1], "the newest first");
}

#[test]
fn pack_list_is_the_result_of_applying_all_differences() {
    let mut world = World::installed();
    let epoch = world.upload(1, 1);
    world.done(commit(1, 1, epoch, 1, packs(&[1, 2], &[])));
    world.done(commit(1, 1, epoch, 2, packs(&[3], &[1])));
    assert_eq!(live(&world), BTreeSet::from([2, 3]));
    world.done(commit(1, 1, epoch, 3, packs(&[1], &[2])));
    assert_eq!(live(&world), BTreeSet::from([1, 3]), "a dropped pack may come back");
    let mut restarted = packs(&[1, 4], &[]);
    restarted.restarts = true;
    world.done(commit(1, 1, epoch, 4, restarted));
    assert_eq!(live(&world), BTreeSet::from([1, 4]));
    let row = query::pack(world.machine.rows(), &pack_id(3)).unwrap().unwrap();
    assert_eq!((row.first, row.dropped), (2, Some(4)));
    let row = query::pack(world.machine.rows(), &pack_id(1)).unwrap().unwrap();
    assert_eq!((row.first, row.since, row.dropped), (1, 3, None), "listed again without a gap");
}

#[test]
fn inconsistent_pack_difference_is_refused() {
    let mut world = World::installed();
    world.done(register(2));
    let epoch = world.upload(1, 1);
    let other = world.upload(2, 2);
    world.done(commit(1, 1, epoch, 1, packs(&[1, 2], &[])));
    for broken in [packs(&[1], &[]), packs(&[], &[9]), packs(&[4, 3], &[]), packs(&[3, 3], &[])] {
        assert_eq!(world.refused(commit(1, 1, epoch, 2, broken)), Refusal::PackListBroken);
    }
    assert_eq!(world.refused(commit(2, 2, other, 1, packs(&[1], &[]))), Refusal::PackListBroken, "another's pack");
}

#[test]
fn a_snapshot_is_protected_by_enough_copies_in_enough_regions() {
    let mut world = World::installed();
    world.join_depot(4, "berlin");
    let epoch = world.upload(1, 1);
    assert_eq!(world.done(commit(1, 1, epoch, 1, packs(&[1, 2], &[]))), DURABLE);
    assert_eq!(world.done(receipt(1, epoch, 1, &[1, 2])), DURABLE);
    assert_eq!(world.done(receipt(1, epoch, 4, &[1, 2])), DURABLE, "two copies, one region");
    assert_eq!(world.done(receipt(1, epoch, 2, &[1])), DURABLE);
    assert!(!is_protected(&world, 1));
    assert_eq!(world.done(receipt(1, epoch, 2, &[2])), PROTECTED);
    assert!(is_protected(&world, 1));
    assert_eq!(world.count(Counter::SnapshotsProtected), 1);
}

#[test]
fn receipts_before_the_commit_count() {
    let mut world = World::installed();
    let epoch = world.upload(1, 1);
    world.done(receipt(1, epoch, 1, &[1]));
    world.done(receipt(1, epoch, 2, &[1]));
    assert_eq!(world.done(commit(1, 1, epoch, 1, packs(&[1], &[]))), PROTECTED);
}

#[test]
fn receipt_from_a_non_compliant_depot_is_refused() {
    let mut world = World::installed();
    let epoch = world.upload(1, 1);
    assert_eq!(world.refused(receipt(1, epoch, 3, &[1])), Refusal::Unlawful);
    world.done(SetContract { source: source_id(1), contract: policy_document(2, 2, &["de", "fr"]) });
    world.done(receipt(1, epoch, 3, &[1]));
}

#[test]
fn narrowing_a_jurisdiction_makes_its_former_depots_non_compliant() {
    let mut world = World::installed();
    world.done(PutJurisdiction { name: jurisdiction_name("eu"), codes: codes(&["DE", "FR"]) });
    world.done(SetContract { source: source_id(1), contract: policy_document(2, 2, &["eu"]) });
    let epoch = world.upload(1, 1);
    world.done(receipt(1, epoch, 1, &[1, 2]));
    world.done(receipt(1, epoch, 3, &[1, 2]));
    assert_eq!(world.done(commit(1, 1, epoch, 1, packs(&[1], &[]))), PROTECTED);
    world.done(PutJurisdiction { name: jurisdiction_name("eu"), codes: codes(&["DE"]) });
    assert_eq!(world.done(commit(1, 1, epoch, 2, packs(&[2], &[]))), DURABLE);
    assert!(is_protected(&world, 1), "the mark is permanent");
}

#[test]
fn copies_in_a_lost_depot_do_not_count_for_later_snapshots() {
    let mut world = World::installed();
    let epoch = world.upload(1, 1);
    world.done(receipt(1, epoch, 1, &[1]));
    world.done(receipt(1, epoch, 2, &[1]));
    assert_eq!(world.done(commit(1, 1, epoch, 1, packs(&[1], &[]))), PROTECTED);
    world.done(set_depot(2, DepotState::Active, DepotState::Lost));
    assert_eq!(world.done(commit(1, 1, epoch, 2, packs(&[], &[]))), DURABLE);
    assert_eq!(world.refused(receipt(1, epoch, 2, &[1])), Refusal::DepotLost);
    world.done(set_depot(2, DepotState::Lost, DepotState::Active));
    assert_eq!(world.done(commit(1, 1, epoch, 3, packs(&[], &[]))), DURABLE, "its old receipts do not count");
    assert_eq!(world.done(receipt(1, epoch, 2, &[1])), PROTECTED);
    assert!((1..=3).all(|sequence| is_protected(&world, sequence)));
}

#[test]
fn a_late_copy_protects_the_snapshots_that_list_the_pack() {
    let mut world = World::installed();
    let epoch = world.upload(1, 1);
    world.done(receipt(1, epoch, 1, &[1, 2, 3]));
    world.done(commit(1, 1, epoch, 1, packs(&[1], &[])));
    world.done(commit(1, 1, epoch, 2, packs(&[2], &[])));
    world.done(commit(1, 1, epoch, 3, packs(&[3], &[1])));
    assert_eq!(world.done(receipt(1, epoch, 2, &[2, 3])), PROTECTED);
    assert_eq!([1, 2, 3].map(|sequence| is_protected(&world, sequence)), [false, false, true]);
    world.done(receipt(1, epoch, 2, &[1]));
    assert_eq!([1, 2, 3].map(|sequence| is_protected(&world, sequence)), [true, true, true]);
}

#[test]
fn stricter_policy_applies_to_pending_and_future_snapshots() {
    let mut world = World::installed();
    world.join_depot(4, "berlin");
    let epoch = world.upload(1, 1);
    world.done(receipt(1, epoch, 1, &[1]));
    assert_eq!(world.done(commit(1, 1, epoch, 1, packs(&[1], &[]))), DURABLE);
    world.done(SetContract { source: source_id(1), contract: policy_document(3, 2, &["de"]) });
    assert_eq!(world.done(receipt(1, epoch, 2, &[1])), DURABLE);
    assert_eq!(world.done(receipt(1, epoch, 4, &[1])), PROTECTED);
    assert!(is_protected(&world, 1));
}

#[test]
fn duplicate_receipt_changes_nothing() {
    let mut world = World::installed();
    let epoch = world.upload(1, 1);
    world.done(receipt(1, epoch, 1, &[1]));
    world.done_without_session(receipt(1, epoch, 1, &[1]));
    // An agent that missed the response sends the same packs in its next upload, and gets a new receipt.
    let mut again = receipt(1, world.upload(1, 2), 1, &[1]);
    again.signature = crate::state::base::bytes::Signature::new(&[0; 64]).unwrap();
    world.done_without_session(again);
    let epoch = epoch + 1;
    assert_eq!(world.refused(receipt(1, epoch + 1, 1, &[2])), Refusal::Missing(ResourceKind::Upload));
    assert_eq!(world.refused(receipt(1, epoch, 1, &[])), Refusal::TooMany(ResourceKind::Pack));
}

#[test]
fn snapshot_dropped_from_the_full_pending_list_stays_unprotected() {
    let mut world = World::installed();
    let epoch = world.upload(1, 1);
    world.done(receipt(1, epoch, 1, &[1]));
    let newest = u64::try_from(PENDING_MAX).unwrap() + 2;
    world.done(commit(1, 1, epoch, 1, packs(&[1], &[])));
    for sequence in 2..=newest {
        assert_eq!(world.done(commit(1, 1, epoch, sequence, packs(&[], &[]))), DURABLE);
    }
    assert_eq!(world.done(receipt(1, epoch, 2, &[1])), PROTECTED);
    assert_eq!([1, 2, 3, newest].map(|sequence| is_protected(&world, sequence)), [false, false, true, true]);
    assert_eq!(world.count(Counter::SnapshotsProtected), u64::try_from(PENDING_MAX).unwrap());
}

#[test]
fn confirmed_manifests_protect_a_snapshot_whether_it_is_still_pending_or_not() {
    for is_pending in [false, true] {
        let mut world = World::installed();
        let epoch = world.upload(1, 1);
        world.done(receipt(1, epoch, 1, &[1]));
        world.done(commit(1, 1, epoch, 1, packs(&[1], &[])));
        world.done(commit(1, 1, epoch, 2, packs(&[2], &[1])));
        if !is_pending {
            // Marking a depot as lost rechecks the source's packs, which drops snapshot 1 from the list of snapshots
            // that wait for copies.
            world.done(set_depot(3, DepotState::Active, DepotState::Lost));
            world.done(receipt(1, epoch, 2, &[1]));
        }
        let shown = [1, 2].map(|depot| {
            let packs = vec![manifest_entry(source_id(1), 1).0];
            world.done(RegisterReceipt { packs, ..receipt(1, epoch, depot, &[99]) });
            let (rows, id) = (world.machine.rows(), snapshot_id(1, 1));
            placement::is_protected(rows, &id, &query::snapshot(rows, &id).unwrap().unwrap()).unwrap()
        });
        assert_eq!((shown, is_protected(&world, 1)), ([false, true], false));
    }
}

#[test]
fn a_returned_depot_signs_again_for_packs_that_a_full_snapshot_has_replaced() {
    let mut world = World::installed();
    let epoch = world.upload(1, 1);
    world.done(receipt(1, epoch, 1, &[1]));
    world.done(receipt(1, epoch, 2, &[1]));
    world.done(commit(1, 1, epoch, 1, packs(&[1], &[])));
    world.done(set_depot(1, DepotState::Active, DepotState::Lost));
    world.done(set_depot(1, DepotState::Lost, DepotState::Active));
    world.done(receipt(1, epoch, 1, &[2]));
    world.done(commit(1, 1, epoch, 2, packs(&[2], &[1])));
    let lacks_receipts = |world: &World| {
        let (rows, depot) = (world.machine.rows(), DepotId([1; 16]));
        placement::lacks_receipts(rows, source_id(1), depot, &query::depot(rows, &depot).unwrap().unwrap()).unwrap()
    };
    assert!(lacks_receipts(&world));
    world.done(receipt(1, epoch, 1, &[1]));
    assert!(!lacks_receipts(&world));
}
