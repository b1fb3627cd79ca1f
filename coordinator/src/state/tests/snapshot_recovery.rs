//! Tests of recovering snapshots from depots after a new cluster is forced.

use super::world::{World, at, commit, head_hash, member, packs, receipt, regain, source_id};
use crate::id::{ClusterEpoch, LogIndex, Position, Term};
use crate::state::cluster::forced_bootstrap::{ForcedBootstrapOrigin, Refound};
use crate::state::{Answer, Configuration, Refusal, ResourceKind, query};

/// Forces a new cluster from the current state.
fn force_new_cluster(world: &mut World) {
    world.now_ms += 1;
    let place = Position { index: LogIndex(world.index), term: Term(1) };
    let refound = Refound {
        epoch: ClusterEpoch(2),
        member: member(9),
        details: None,
        from: ForcedBootstrapOrigin::Backup(member(1)),
        last: place,
        committed: place,
        forsaken: [].into(),
    };
    let bytes = world.request(refound).encode().unwrap();
    world.index += 1;
    world.machine.apply_configuration(at(world.index), Configuration::single(member(9)), &bytes).unwrap();
    world.now_ms += 1;
}

fn newest(world: &World) -> u64 {
    query::head(world.machine.rows(), &source_id(1)).unwrap().map_or(0, |head| head.sequence)
}

#[test]
fn snapshots_are_recovered_from_depots_after_a_forced_new_cluster_until_an_upload_commits() {
    let mut world = World::installed();
    let epoch = world.upload(1, 1);
    world.done(commit(1, 1, epoch, 1, packs(&[1], &[])));
    assert_eq!(world.refused(regain(1, 2, packs(&[2], &[]))), Refusal::Fenced(epoch), "nothing was lost");
    force_new_cluster(&mut world);
    assert_eq!(world.refused(regain(1, 3, packs(&[3], &[]))), Refusal::ChainBroken);
    let mut forked = regain(1, 2, packs(&[2], &[]));
    forked.facts.previous = Some(head_hash(9, 1));
    assert_eq!(world.refused(forked), Refusal::ChainBroken);
    for sequence in 2..4 {
        let brought = regain(1, sequence, packs(&[u8::try_from(sequence).unwrap()], &[]));
        assert_eq!(world.done(brought.clone()), Answer::Protected(false));
        assert_eq!(world.done(brought), Answer::Protected(false), "a second depot reports it too");
    }
    assert_eq!(newest(&world), 3);
    for depot in [1, 2] {
        world.done(receipt(1, epoch, depot, &[1, 2, 3]));
    }
    assert_eq!(world.done(regain(1, 3, packs(&[3], &[]))), Answer::Protected(true));

    let epoch = world.upload(1, 2);
    world.done(commit(1, 2, epoch, 4, packs(&[4], &[])));
    assert_eq!(world.refused(regain(1, 5, packs(&[5], &[]))), Refusal::Fenced(epoch), "only the agent may append");
    let rows = world.flushed();
    assert_eq!(super::world::digest_of(&rows), world.machine.digest());
}

#[test]
fn source_without_snapshots_recovers_its_chain_from_the_start() {
    let mut world = World::installed();
    assert_eq!(world.refused(regain(2, 1, packs(&[1], &[]))), Refusal::Missing(ResourceKind::Source));
    assert_eq!(world.refused(regain(1, 2, packs(&[2], &[]))), Refusal::ChainBroken);
    for sequence in 1..3 {
        world.done(regain(1, sequence, packs(&[u8::try_from(sequence).unwrap()], &[])));
    }
    assert_eq!(newest(&world), 2);
    let mut other = regain(1, 2, packs(&[2], &[]));
    other.facts.records += 1;
    assert_eq!(world.refused(other), Refusal::Exists(ResourceKind::Snapshot), "another one under the same id");
}
