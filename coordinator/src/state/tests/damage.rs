//! Tests of damaged copies: which snapshots they affect, and which decisions must not rely on them.

use strongroom_core::id::DepotId;
use strongroom_core::receipt::manifest_entry;
use strongroom_residency::inventory::{Inventory, SignedInventory};
use strongroom_retention::Sequences;
use strongroom_retention::integrity::{DamageReport, Extent};

use super::world::{World, commit, packs, receipt, source_id};
use crate::state::Refusal;
use crate::state::catalog::damage::{ReportDamage, RequestCheck};
use crate::state::catalog::holdings::ReportInventory;
use crate::state::catalog::packs::PackDifference;
use crate::state::catalog::receipts::RegisterReceipt;
use crate::state::catalog::retention::{ReleaseCopies, indispensable, snapshot_at};
use crate::state::placement::damage::{confirmed_page, copy_state, impact, listed_damage, needs_full_backup};

/// Stores a snapshot in two depots.
fn store(world: &mut World, sequence: u8, restarts: bool) {
    world.done(commit(1, 1, 1, sequence.into(), PackDifference { restarts, ..packs(&[sequence], &[]) }));
    for depot in [1, 2] {
        world.done(receipt(1, 1, depot, &[sequence]));
        for confirmed in [0, sequence] {
            let packs = vec![manifest_entry(source_id(1), confirmed.into()).0];
            world.done(RegisterReceipt { packs, ..receipt(1, 1, depot, &[100 + confirmed]) });
        }
    }
}

/// A source with two chains: snapshots 1 to 3, and 4 to 5.
fn two_chains() -> World {
    let mut world = World::installed();
    assert_eq!(world.upload(1, 1), 1);
    (1..=5).for_each(|sequence| store(&mut world, sequence, [1, 4].contains(&sequence)));
    world
}

fn report(depot: u8, damaged: &[u64], intact: &[u64]) -> ReportDamage {
    let [damaged, intact] = [damaged, intact].map(|it| it.iter().copied().collect());
    ReportDamage {
        depot: DepotId([depot; 16]),
        source: source_id(1),
        report: DamageReport { damaged, intact, request: None },
    }
}

fn unrestorable_and_degraded(world: &World) -> (Vec<u64>, u64) {
    let impact = impact(world.machine.rows(), source_id(1)).unwrap().unwrap_or_default();
    (impact.unrestorable, impact.degraded)
}

#[test]
fn damage_affects_the_rest_of_its_chain_until_it_is_repaired() {
    let mut world = two_chains();
    world.done(report(1, &[2, 99], &[]));
    assert_eq!(unrestorable_and_degraded(&world), (vec![], 2));
    world.done(report(2, &[3], &[]));
    assert_eq!(unrestorable_and_degraded(&world), (vec![3], 1));
    assert!(!needs_full_backup(world.machine.rows(), source_id(1)).unwrap());
    world.done(report(1, &[], &[2]));
    world.done(report(2, &[], &[3]));
    assert_eq!(impact(world.machine.rows(), source_id(1)).unwrap(), None);
}

#[test]
fn later_increments_are_damaged_too_and_a_full_snapshot_is_not() {
    let mut world = two_chains();
    world.done(report(1, &[4], &[]));
    world.done(report(2, &[4], &[]));
    store(&mut world, 6, false);
    assert!(needs_full_backup(world.machine.rows(), source_id(1)).unwrap());
    let none = Sequences::default();
    assert!(indispensable(world.machine.rows(), source_id(1), &none, &none).unwrap().numbers().eq([3, 6]));
    store(&mut world, 7, true);
    assert!(!needs_full_backup(world.machine.rows(), source_id(1)).unwrap());
    assert_eq!(unrestorable_and_degraded(&world), (vec![4, 5, 6], 0));
}

#[test]
fn a_removed_copy_is_listed_as_damaged_only_where_no_other_is_intact() {
    let mut world = two_chains();
    let [first, second] = [1, 2].map(|number| DepotId([number; 16]));
    let inventory = |packs| {
        let inventory = Inventory { packs, ..Inventory::default() };
        let signed = SignedInventory { inventory, revision: 0, signature: "03".to_owned() };
        ReportInventory { depot: first, source: source_id(1), signed }
    };
    let listed = |world: &World| {
        [4, 5].map(|sequence| {
            let (id, row) = snapshot_at(world.machine.rows(), source_id(1), sequence).unwrap().unwrap();
            listed_damage(world.machine.rows(), &id, &row).unwrap()
        })
    };
    world.done(inventory(5));
    world.done(report(1, &[4], &[]));
    world.done(report(2, &[5], &[]));
    assert_eq!(listed(&world), [vec![first], vec![first, second]]);
    world.done(inventory(0));
    assert_eq!(listed(&world), [vec![], vec![first, second]]);
}

#[test]
fn a_copy_is_not_released_in_favour_of_a_damaged_one() {
    let mut world = two_chains();
    let release =
        |sequence| ReleaseCopies { depot: DepotId([3; 16]), source: source_id(1), first: sequence, last: sequence };
    world.done(report(1, &[5], &[]));
    world.done(release(4));
    assert_eq!(world.refused(release(5)), Refusal::CopyNeeded);
}

#[test]
fn a_request_stays_open_until_the_depot_answers_that_one() {
    let mut world = two_chains();
    let open =
        |world: &World| copy_state(world.machine.rows(), source_id(1), DepotId([1; 16])).unwrap().unwrap().request;
    let [first, second] = [None, Some(DepotId([1; 16]))].map(|depot| {
        world.done(RequestCheck { source: source_id(1), depot });
        open(&world)
    });
    for (request, left) in [(first, second), (second, None)] {
        world.done(ReportDamage { report: DamageReport { request, ..DamageReport::default() }, ..report(1, &[], &[]) });
        assert_eq!(open(&world), left);
    }
}

#[test]
fn a_depot_must_have_what_it_has_confirmed() {
    let world = two_chains();
    let listed = |depot, extent, after| -> Vec<u64> {
        let page = confirmed_page(world.machine.rows(), source_id(1), DepotId([depot; 16]), extent, after).unwrap();
        page.snapshots.iter().map(|it| it.sequence).collect()
    };
    assert_eq!(listed(1, Extent::All, 2), [3, 4, 5]);
    assert_eq!(listed(1, Extent::NewestChain, 0), [4, 5]);
    assert!(listed(3, Extent::All, 0).is_empty());
}
