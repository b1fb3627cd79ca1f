//! Tests of forcing a new cluster.

use strongroom_core::audit::LeafIndex;

use super::world::{World, at, member, put_member};
use crate::id::{ClusterEpoch, LogIndex, MemberId, Position, Term};
use crate::state::base::counters::Counter;
use crate::state::cluster::forced_bootstrap::{ForcedBootstrapOrigin, Refound};
use crate::state::registry::members::MemberState;
use crate::state::{Configuration, Outcome, Refusal, query};

fn state_of(world: &World, number: u64) -> MemberState {
    query::member(world.machine.rows(), &member(number)).unwrap().unwrap().state
}

fn refound(forsaken: &[u64]) -> Refound {
    let place = |index| Position { index: LogIndex(index), term: Term(7) };
    Refound {
        epoch: ClusterEpoch(2),
        member: member(9),
        details: Some(put_member(9).details),
        from: ForcedBootstrapOrigin::Survivor(member(1)),
        last: place(900),
        committed: place(880),
        forsaken: forsaken.iter().copied().map(member).collect(),
    }
}

fn voters(ids: &[u64]) -> Configuration {
    let voters = ids.iter().copied().map(member).collect();
    Configuration { voters, ..Configuration::default() }
}

/// A cluster of two voters and two registered members that never joined, after one member has forced a new cluster.
fn after_forced_new_cluster(forsaken: &[u64]) -> World {
    let mut world = World::installed();
    for number in 1..=4 {
        world.done(put_member(number));
    }
    world.machine.apply_configuration(at(500), voters(&[1, 2]), &[]).unwrap();
    assert_eq!(state_of(&world, 3), MemberState::Registered);
    let bytes = world.request(refound(forsaken)).encode().unwrap();
    let outcome = world.machine.apply_configuration(at(901), Configuration::single(member(9)), &bytes).unwrap();
    assert!(matches!(outcome, Outcome::Done(_)), "{outcome:?}");
    world
}

#[test]
fn all_members_of_the_previous_epoch_are_removed_even_if_they_never_joined() {
    let mut world = after_forced_new_cluster(&[]);
    for number in 1..=4 {
        assert_eq!(state_of(&world, number), MemberState::Removed, "member {number}");
    }
    assert_eq!(state_of(&world, 9), MemberState::Voter);
    assert_eq!(world.count(Counter::Members), 1);
    let again = Configuration { learners: [member(3)].into(), ..Configuration::single(member(9)) };
    world.machine.apply_configuration(at(902), again, &[]).unwrap();
    assert_eq!(state_of(&world, 3), MemberState::Removed, "an id is never used again");
    let rows = world.flushed();
    assert_eq!(super::world::digest_of(&rows), world.machine.digest());
}

#[test]
fn abandoned_members_are_recorded_and_audited() {
    for (forsaken, object) in [(vec![], "epoch-2"), (vec![1, 2], "epoch-2-forsaking-2-members")] {
        let world = after_forced_new_cluster(&forsaken);
        let rows = world.machine.rows();
        let row = query::refounding(rows, &ClusterEpoch(2)).unwrap().unwrap();
        assert_eq!(row.forsaken, forsaken.iter().copied().map(member).collect());
        let events = query::audit_events(rows, LeafIndex(0), 1_000).unwrap().rows;
        let mut of_founding = events.iter().filter(|(_, (_, event))| event.action.as_str() == "group.refound");
        let (_, (_, event)) = of_founding.next().expect("the bootstrap is audited");
        assert_eq!(event.object.as_str(), object);
    }
}

#[test]
fn abandoning_more_members_than_a_cluster_can_have_is_refused() {
    let mut world = World::installed();
    let many =
        Refound { forsaken: (1..=65).map(|number| MemberId::from_number(number).unwrap()).collect(), ..refound(&[]) };
    assert_eq!(world.refused(many), Refusal::Malformed);
}
