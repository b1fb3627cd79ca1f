//! What other members say: messages of the log and digests, to a member that follows or leads.

use std::sync::{Arc, LazyLock};

use prost::Message as _;
use strongroom_coordinator::id::MemberId;
use strongroom_coordinator::member::{Event, Member, MemberIdentity, MemberOrigin, Ticket};
use strongroom_coordinator::raft::{Change, Role};
use strongroom_coordinator::state::cluster::session::OpenSession;
use strongroom_coordinator::state::{Actor, Decision, Request, Sequence, Stamp};
use strongroom_core::id::ClientSession;
use strongroom_platform::disk::{Disk, SimDisk};
use strongroom_platform::rng::SimEntropy;
use strongroom_proto::peers::v1::envelope::Content;
use strongroom_proto::peers::v1::{DigestReport, Envelope, LogMessage};

use super::folder::{CONFIG, Files, Shell, open};

/// The other members: one that has a vote or may get one, and one of which nobody knows.
const OTHERS: [u64; 2] = [2, 3];

/// A member that leads alone, and one that shares its votes with another.
struct Worlds {
    alone: Files,
    paired: Files,
    identity: MemberIdentity,
}

static WORLDS: LazyLock<Worlds> = LazyLock::new(|| {
    let disk: Arc<dyn Disk> = Arc::new(SimDisk::from_seed(1));
    let identity =
        Member::create(&disk, MemberOrigin::Group, &CONFIG, &SimEntropy::from_seed(1)).expect("an empty folder");
    let mut member = open(&disk).expect("a member that was just made");
    let mut shell = Shell::default();
    shell.ticks(&mut member, 3).expect("nothing fails");
    ask(&mut shell, &mut member, Event::Change { ticket: Ticket(0), change: Change::AddLearner(id(2)), request: None });
    for number in 1..8 {
        ask(&mut shell, &mut member, Event::Submit { ticket: Ticket(0), request: request(number) });
    }
    drop(member);
    let alone = Files::of(disk.as_ref());
    let mut member = open(&disk).expect("a member that was closed");
    shell.ticks(&mut member, 60).expect("nothing fails");
    assert_eq!(member.standing().role, Role::Leader, "the only voter leads");
    let promote = Change::Promote { learner: id(2), removes: None };
    ask(&mut shell, &mut member, Event::Submit { ticket: Ticket(0), request: request(9) });
    ask(&mut shell, &mut member, Event::Change { ticket: Ticket(0), change: promote, request: None });
    ask(&mut shell, &mut member, Event::Tick);
    assert_eq!(member.machine().configuration().voters.len(), 2, "the learner has its vote");
    drop(member);
    Worlds { alone, paired: Files::of(disk.as_ref()), identity }
});

fn id(number: u64) -> MemberId {
    MemberId::from_number(number).expect("not zero")
}

fn request(number: u8) -> Request {
    Request {
        session: None,
        acknowledged_below: Sequence(0),
        actor: Actor::System,
        decision: Decision::default(),
        stamp: Stamp::default(),
        command: OpenSession { session: ClientSession([number; 16]) }.into(),
    }
}

/// Lets a leader take an event, and the other member agree to whatever it says.
fn ask(shell: &mut Shell, member: &mut Member, event: Event) {
    shell.sent.clear();
    shell.handle(member, event).expect("nothing fails");
    for _ in 0..8 {
        let agreed: Vec<Envelope> = shell.sent.split_off(0).iter().filter_map(agreement).collect();
        for envelope in agreed {
            shell.handle(member, Event::Envelope(envelope)).expect("nothing fails");
        }
        shell.ticks(member, 1).expect("nothing fails");
    }
}

/// What a member says to an append that it has taken.
fn agreement(said: &Envelope) -> Option<Envelope> {
    let Some(Content::Log(append)) = &said.content else { return None };
    let index = append.index + append.entries.len() as u64;
    let kind = match append.kind {
        1 => 2,
        6 => 7,
        _ => return None,
    };
    let answer = LogMessage { kind, term: append.term, index, ..LogMessage::default() };
    Some(Envelope { from: said.to, to: said.from, boot: 1, content: Some(Content::Log(answer)), ..said.clone() })
}

fn envelope(to: &MemberIdentity, from: u64, content: Content) -> Envelope {
    Envelope {
        cluster: to.cluster.0.to_vec().into(),
        epoch: to.epoch.0,
        founder: to.founder.number(),
        from,
        to: to.member.number(),
        boot: 1,
        content: Some(content),
    }
}

/// The first byte chooses the member; then for each event a byte of its kind, and what it says.
pub(super) fn messages(data: &[u8]) {
    let Some((world, mut rest)) = data.split_first() else { return };
    let worlds = &*WORLDS;
    let disk = if world & 1 == 0 { worlds.paired.restore() } else { worlds.alone.restore() };
    let mut member = open(&disk).expect("a member that was closed");
    let mut shell = Shell::default();
    if world & 2 != 0 && shell.ticks(&mut member, 60).is_err() {
        return;
    }
    while let Some((kind, tail)) = rest.split_first() {
        let before = (member.standing(), member.group().durable());
        let event = if kind & 3 == 3 {
            rest = tail;
            own(*kind)
        } else {
            let Some((len, tail)) = tail.split_first_chunk::<2>() else { return };
            let (said, tail) = tail.split_at(usize::from(u16::from_le_bytes(*len)).min(tail.len()));
            rest = tail;
            let Some(content) = content(kind & 3 == 2, said) else { continue };
            Event::Envelope(envelope(&worlds.identity, OTHERS[usize::from(kind >> 2) % OTHERS.len()], content))
        };
        shell.sent.clear();
        if shell.handle(&mut member, event).is_err() {
            return;
        }
        let after = (member.standing(), member.group().durable());
        assert!(after.1.term >= before.1.term, "a term never falls");
        assert!(
            after.1.term > before.1.term || before.1.vote.is_none() || after.1.vote == before.1.vote,
            "a vote stays"
        );
        assert!(after.0.committed >= before.0.committed, "what is agreed on stays so");
        assert!(after.0.committed <= after.0.last, "what is agreed on is there");
    }
    let durable = member.group().durable();
    drop((member, shell));
    let again = open(&disk).expect("a member that lived is opened again");
    assert!(again.group().durable().term >= durable.term);
}

fn content(is_digest: bool, said: &[u8]) -> Option<Content> {
    if is_digest {
        return DigestReport::decode(said).ok().map(Content::Digest);
    }
    LogMessage::decode(said).ok().map(Content::Log)
}

/// What the member does of its own accord, or is asked for by others than members.
fn own(kind: u8) -> Event {
    let (ticket, number) = (Ticket(u64::from(kind)), kind >> 4);
    match (kind >> 2) & 3 {
        0 => Event::Tick,
        1 => Event::Submit { ticket, request: request(number) },
        2 => Event::Read { ticket },
        _ if number & 1 == 0 => Event::Unreachable(id(2)),
        _ => Event::SnapshotSent { to: id(2), is_done: number & 2 == 0 },
    }
}
