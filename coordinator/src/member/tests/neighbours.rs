//! Tests of which members are added, and whose messages are accepted.

use strongroom_platform::disk::SimDisk;
use strongroom_proto::peers::v1::envelope::Content;
use strongroom_proto::peers::v1::{Envelope, LogMessage};

use super::world::{TestOutbox, id, leader, request};
use crate::id::{MemberId, Term};
use crate::member::{Answer, Event, Member, Ticket};
use crate::raft::{Change, Role};
use crate::state::base::text::{Address, Name};
use crate::state::registry::members::{MemberDetails, PutMember};
use crate::state::{Refusal, Request};

/// The wire message kinds of an append and of its response.
const APPEND: u32 = 1;
const APPEND_ANSWER: u32 = 2;

fn registration(member: MemberId, region: &str) -> Request {
    let name = |text: &str| Name::new(text).unwrap();
    let address = || Address::new("127.0.0.1:7000").unwrap();
    let details =
        MemberDetails { name: name("second"), region: name(region), peer_address: address(), api_address: address() };
    Request { command: PutMember { member, details }.into(), ..request(1) }
}

fn change(member: &mut Member, outbox: &mut TestOutbox, change: Change, request: Option<Request>) -> Answer {
    let ticket = Ticket(9_999);
    outbox.answers.clear();
    member.handle(Event::Change { ticket, change, request }, outbox).unwrap();
    outbox.ticks(member, 3);
    outbox.answers.iter().find(|(asked, _)| *asked == ticket).map(|(_, answer)| answer.clone()).unwrap()
}

/// Delivers a message with a higher term than the member's, and returns the member's term afterwards.
fn deliver(member: &mut Member, outbox: &mut TestOutbox, from: MemberId, kind: u32) -> Term {
    let founder = member.identity().founder;
    deliver_with_founder(member, outbox, from, kind, founder)
}

/// Like `deliver`, with the given founder in the envelope.
fn deliver_with_founder(
    member: &mut Member,
    outbox: &mut TestOutbox,
    from: MemberId,
    kind: u32,
    founder: MemberId,
) -> Term {
    let identity = *member.identity();
    let term = member.standing().term.0 + 5;
    let message = LogMessage { kind, term, index: 1, log_term: 1, ..LogMessage::default() };
    let envelope = Envelope {
        cluster: identity.cluster.0.to_vec().into(),
        epoch: identity.epoch.0,
        founder: founder.number(),
        from: from.number(),
        to: identity.member.number(),
        boot: 1,
        content: Some(Content::Log(message)),
    };
    member.handle(Event::Envelope(envelope), outbox).unwrap();
    member.standing().term
}

#[test]
fn member_is_not_added_if_its_registration_would_be_rejected() {
    let (mut member, mut outbox) = leader(&SimDisk::from_seed(1));
    let (last, before) = (member.standing().last, member.machine().configuration().clone());
    let answer = change(&mut member, &mut outbox, Change::AddLearner(id(2)), Some(registration(id(2), "nowhere")));
    assert!(matches!(answer, Answer::Refused(Refusal::Missing(_))), "{answer:?}");
    assert_eq!(member.standing().last, last, "nothing is proposed");
    assert_eq!(*member.machine().configuration(), before);

    // The id of a removed member can't be added again.
    assert!(matches!(change(&mut member, &mut outbox, Change::AddLearner(id(2)), None), Answer::Applied { .. }));
    assert!(matches!(change(&mut member, &mut outbox, Change::Remove(id(2)), None), Answer::Applied { .. }));
    for request in [None, Some(registration(id(2), "nowhere"))] {
        let answer = change(&mut member, &mut outbox, Change::AddLearner(id(2)), request);
        assert!(matches!(answer, Answer::Refused(Refusal::Retired(_))), "{answer:?}");
    }
}

#[test]
fn messages_from_a_removed_member_are_ignored() {
    let (mut member, mut outbox) = leader(&SimDisk::from_seed(1));
    change(&mut member, &mut outbox, Change::AddLearner(id(2)), None);
    change(&mut member, &mut outbox, Change::Remove(id(2)), None);
    let term = member.standing().term;
    assert_eq!(deliver(&mut member, &mut outbox, id(2), APPEND), term);
    assert_eq!(member.standing().role, Role::Leader);
}

#[test]
fn appends_from_an_unknown_member_are_accepted_but_responses_are_not() {
    let (mut member, mut outbox) = leader(&SimDisk::from_seed(1));
    let term = member.standing().term;
    assert_eq!(deliver(&mut member, &mut outbox, id(3), APPEND_ANSWER), term);
    assert_eq!(member.standing().role, Role::Leader);
    // The unknown sender might have joined the cluster through log entries that this member lacks, so the sender's
    // higher term is accepted.
    assert_eq!(deliver(&mut member, &mut outbox, id(3), APPEND), Term(term.0 + 5));
    assert_eq!(member.standing().leader, Some(id(3)));
}

#[test]
fn messages_with_a_different_founder_are_ignored() {
    let (mut member, mut outbox) = leader(&SimDisk::from_seed(1));
    let term = member.standing().term;
    assert_eq!(deliver_with_founder(&mut member, &mut outbox, id(3), APPEND, id(9)), term);
    assert_eq!(member.standing().role, Role::Leader);
}
