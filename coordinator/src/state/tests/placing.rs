//! Tests of which depots are assigned a source's packs.

use std::collections::BTreeSet;

use strongroom_core::id::{DepotId, PackId};

use super::world::{World, commit, packs, policy_document, receipt, register, source_id};
use crate::state::placement::{depots_for, keepers, unsigned};
use crate::state::query;
use crate::state::registry::depots::{DepotState, SetDepotState};
use crate::state::registry::sources::SetContract;

fn assigned_depots(world: &World, source: u8) -> BTreeSet<u8> {
    let (rows, source) = (world.machine.rows(), source_id(source));
    let row = query::source(rows, &source).unwrap().unwrap();
    depots_for(rows, source, &row).unwrap().into_iter().map(|(depot, _)| depot.0[0]).collect()
}

fn set_policy(world: &mut World, copies: u8, regions: u8, jurisdictions: &[&str]) {
    world.done(SetContract { source: source_id(1), contract: policy_document(copies, regions, jurisdictions) });
}

#[test]
fn packs_are_placed_only_where_the_policy_allows() {
    let mut world = World::installed();
    assert_eq!(assigned_depots(&world, 1), BTreeSet::from([1, 2]), "only these two depots are in Germany");
    set_policy(&mut world, 3, 3, &["de"]);
    assert_eq!(assigned_depots(&world, 1), BTreeSet::from([1, 2]), "no other depot is compliant");
    set_policy(&mut world, 3, 3, &["de", "fr"]);
    assert_eq!(assigned_depots(&world, 1), BTreeSet::from([1, 2, 3]));
    world.done(SetDepotState { depot: DepotId([1; 16]), from: DepotState::Active, to: DepotState::Draining });
    assert_eq!(assigned_depots(&world, 1), BTreeSet::from([2, 3]), "a draining depot gets no new packs");
}

#[test]
fn copies_are_spread_over_regions_first() {
    let mut world = World::installed();
    for depot in 4..8 {
        world.join_depot(depot, "berlin");
    }
    let chosen = assigned_depots(&world, 1);
    assert!(chosen.len() == 2 && chosen.contains(&2), "Hamburg has one depot, which every source needs: {chosen:?}");
}

#[test]
fn a_source_stays_with_the_depots_that_hold_its_packs() {
    let mut world = World::installed();
    for depot in 4..12 {
        world.join_depot(depot, "berlin");
    }
    let first = assigned_depots(&world, 1);
    let other = (4..12).find(|depot| !first.contains(depot)).unwrap();
    let epoch = world.upload(1, 1);
    world.done(commit(1, 1, epoch, 1, packs(&[1, 2], &[])));
    for depot in [other, 2] {
        world.done(receipt(1, epoch, depot, &[1, 2]));
    }
    assert_eq!(assigned_depots(&world, 1), BTreeSet::from([other, 2]));
    world.done(SetDepotState { depot: DepotId([other; 16]), from: DepotState::Active, to: DepotState::Lost });
    assert_eq!(assigned_depots(&world, 1), first, "what a lost depot held does not count");
}

#[test]
fn sources_are_spread_over_the_depots_of_a_region() {
    let mut world = World::installed();
    for depot in 4..8 {
        world.join_depot(depot, "berlin");
    }
    for source in 2..40 {
        world.done(register(source));
    }
    let used: BTreeSet<u8> = (1..40).flat_map(|source| assigned_depots(&world, source)).collect();
    assert_eq!(used, BTreeSet::from([1, 2, 4, 5, 6, 7]));
}

fn unsigned_by(world: &World, depot: u8) -> Vec<u64> {
    let (rows, depot) = (world.machine.rows(), DepotId([depot; 16]));
    unsigned(rows, source_id(1), depot, PackId([0x80; 16])).unwrap()
}

#[test]
fn depot_is_asked_to_sign_for_snapshots_that_lack_copies() {
    let mut world = World::installed();
    set_policy(&mut world, 1, 1, &["de"]);
    let epoch = world.upload(1, 1);
    world.done(commit(1, 1, epoch, 1, packs(&[1, 2], &[])));
    assert_eq!((unsigned_by(&world, 1), unsigned_by(&world, 2)), (vec![1], vec![1]));
    world.done(receipt(1, epoch, 1, &[1, 2]));
    assert!(unsigned_by(&world, 2).is_empty(), "one copy is enough");
    // The policy now requires more copies. The snapshot already marked as protected now lacks a copy, but is not listed
    // as waiting for copies.
    set_policy(&mut world, 2, 2, &["de"]);
    world.done(commit(1, 1, epoch, 2, packs(&[3], &[])));
    world.done(receipt(1, epoch, 1, &[3]));
    assert_eq!((unsigned_by(&world, 1), unsigned_by(&world, 2)), (vec![], vec![1, 2]));
    world.done(receipt(1, epoch, 2, &[1, 2, 3]));
    assert!(unsigned_by(&world, 2).is_empty());
}

#[test]
fn state_backups_go_to_a_few_depots_in_different_regions() {
    let mut world = World::installed();
    for depot in 4..9 {
        world.join_depot(depot, "berlin");
    }
    let chosen = keepers(world.machine.rows()).unwrap();
    assert_eq!(chosen.len(), 3);
    assert!(chosen.contains(&DepotId([2; 16])) && chosen.contains(&DepotId([3; 16])), "{chosen:?}");
    for depot in [2, 3] {
        world.done(SetDepotState { depot: DepotId([depot; 16]), from: DepotState::Active, to: DepotState::Lost });
    }
    assert!(keepers(world.machine.rows()).unwrap().iter().all(|depot| depot.0[0] != 2 && depot.0[0] != 3));
}
