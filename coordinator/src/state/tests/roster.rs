//! Tests of which identities count as members, and of the effects of removing a member.

use std::collections::BTreeSet;

use strongroom_core::id::CertificateSerial;
use strongroom_core::time::WallTime;

use super::world::{World, at, member, name, put_member, subject};
use crate::policy::{Caller, CallerKind};
use crate::state::base::counters::{Counter, Counters};
use crate::state::base::text::Subject;
use crate::state::enrolment::issuance::{IssuanceBasis, IssueCertificate};
use crate::state::identity::denials::{DENIALS_MAX, Denial, Deny, LISTED_MAX};
use crate::state::registry::members::{PutMember, RetireMember, is_shut_out};
use crate::state::registry::subjects::is_member;
use crate::state::{Configuration, Layer, Machine, MemoryBase, Outcome, Refusal, ResourceKind, query};

fn member_subject(region: &str, number: u64) -> Subject {
    Subject::new(&format!("spiffe://example.org/{region}/coordinator/{number:032x}")).unwrap()
}

fn certify(serial: u8, subject: Subject) -> IssueCertificate {
    IssueCertificate {
        serial: CertificateSerial([serial; 16]),
        subject,
        not_after: WallTime(1),
        ground: IssuanceBasis::Founding,
    }
}

fn configure(world: &mut World, voters: &[u64], outgoing: &[u64]) {
    let set = |of: &[u64]| -> BTreeSet<_> { of.iter().copied().map(member).collect() };
    let configuration = Configuration {
        voters: set(voters),
        voters_outgoing: set(outgoing),
        auto_leave: !outgoing.is_empty(),
        ..Configuration::default()
    };
    world.index += 1;
    world.machine.apply_configuration(at(world.index), configuration, &[]).unwrap();
}

fn is_denied(world: &World, subject: &Subject) -> bool {
    query::denied_since(world.machine.rows(), &Denial::Identity(subject.clone())).unwrap().is_some()
}

fn kind(world: &World, subject: &Subject) -> CallerKind {
    Caller::member(world.machine.rows(), subject).unwrap().kind
}

/// A test cluster of two members, each with a certificate.
fn world_of_two() -> World {
    let mut world = World::installed();
    for number in [1, 2] {
        world.done(put_member(number));
        world.done(certify(u8::try_from(number).unwrap(), member_subject("berlin", number)));
    }
    configure(&mut world, &[1, 2], &[]);
    world
}

/// Overwrites the deny-list's length counter, and leaves the rest of the state unchanged.
fn with_denials(world: &mut World, count: u64) {
    world.flushed();
    let mut layer = Layer::default();
    let mut key = vec![<Counters as crate::state::Table>::TAG];
    crate::state::Key::encode(&Counter::Denials, &mut key);
    layer.set(key, Some(postcard::to_vec(&count).unwrap()));
    world.base.flush(&layer);
    world.machine = Machine::open(std::sync::Arc::<MemoryBase>::clone(&world.base)).unwrap();
}

#[test]
fn the_entry_that_removes_a_member_denies_it() {
    let mut world = world_of_two();
    let two = member_subject("berlin", 2);
    configure(&mut world, &[1], &[1, 2]);
    assert!(!is_denied(&world, &two), "in a joint change it still votes");
    assert_eq!(kind(&world, &two), CallerKind::Member);
    configure(&mut world, &[1], &[]);
    assert!(is_denied(&world, &two));
    assert!(!is_denied(&world, &member_subject("berlin", 1)));
    assert_eq!(kind(&world, &two), CallerKind::Nobody);
    assert_eq!(world.refused(certify(9, two)), Refusal::Denied);
}

#[test]
fn member_that_never_joined_is_denied_when_it_is_removed() {
    let mut world = world_of_two();
    world.done(put_member(3));
    world.done(certify(3, member_subject("berlin", 3)));
    world.done(RetireMember { member: member(3) });
    assert!(is_denied(&world, &member_subject("berlin", 3)));
    world.done(put_member(4));
    world.done(RetireMember { member: member(4) });
    assert_eq!(kind(&world, &member_subject("berlin", 4)), CallerKind::Nobody, "there is no certificate to deny");
}

#[test]
fn only_a_registered_identity_counts_as_a_member() {
    let mut world = world_of_two();
    let rows = |world: &World, name: &Subject| {
        let rows = world.machine.rows();
        (is_member(rows, name).unwrap(), is_shut_out(rows, name).unwrap())
    };
    let elsewhere = Subject::new(&member_subject("berlin", 1).as_str().replace("example.org", "example.net")).unwrap();
    assert_eq!(rows(&world, &member_subject("berlin", 1)), (true, false));
    assert_eq!(rows(&world, &member_subject("paris", 1)), (false, true), "a name of another region");
    assert_eq!(rows(&world, &elsewhere), (false, true), "a name of another cluster");
    assert_eq!(rows(&world, &member_subject("berlin", 7)), (false, false), "these rows may lack its registration");
    assert_eq!(rows(&world, &subject("agent", 1)), (false, true), "no member's name");
    configure(&mut world, &[1], &[]);
    assert_eq!(rows(&world, &member_subject("berlin", 2)), (false, true), "it was removed");
    for impostor in [member_subject("paris", 1), elsewhere, member_subject("berlin", 7)] {
        assert_eq!(kind(&world, &impostor), CallerKind::Nobody);
        assert_eq!(world.refused(certify(9, impostor)), Refusal::Missing(ResourceKind::Member));
    }
}

#[test]
fn a_member_never_moves_to_another_region() {
    let mut world = world_of_two();
    let PutMember { member, mut details } = put_member(2);
    details.api_address = crate::state::base::text::Address::new("member-2:99").unwrap();
    world.done(PutMember { member, details: details.clone() });
    details.region = name("paris");
    assert_eq!(world.refused(PutMember { member, details }), Refusal::RegionFixed);
    let row = query::member(world.machine.rows(), &member).unwrap().unwrap();
    assert_eq!(row.details.unwrap().region, name("berlin"));
}

#[test]
fn full_deny_list_has_reserve_capacity_for_a_removed_member() {
    let mut world = world_of_two();
    with_denials(&mut world, DENIALS_MAX);
    let agent = Deny { denial: Denial::Identity(subject("agent", 2)) };
    assert_eq!(world.ask(agent), Outcome::Rejected(Refusal::DenyListFull));
    configure(&mut world, &[1], &[]);
    assert!(is_denied(&world, &member_subject("berlin", 2)));
    assert_eq!(world.count(Counter::Denials), DENIALS_MAX + 1);
}

#[test]
fn removed_member_is_refused_even_if_the_deny_list_is_completely_full() {
    let mut world = world_of_two();
    with_denials(&mut world, LISTED_MAX);
    configure(&mut world, &[1], &[]);
    assert_eq!(world.count(Counter::Denials), LISTED_MAX, "the deny-list stays within its capacity");
    assert_eq!(kind(&world, &member_subject("berlin", 2)), CallerKind::Nobody);
    assert!(is_shut_out(world.machine.rows(), &member_subject("berlin", 2)).unwrap());
}
