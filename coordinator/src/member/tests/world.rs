//! Test helpers: a member on a simulated disk, and an outbox that records its effects.

use std::sync::Arc;

use strongroom_core::id::ClientSession;
use strongroom_platform::disk::{Disk, SimDisk};
use strongroom_platform::rng::SimEntropy;
use strongroom_proto::peers::v1::Envelope;
use strongroom_proto::peers::v1::envelope::Content;

use crate::id::{MemberId, Position};
use crate::member::{
    Answer, CopyJob, Event, FlushJob, Job, Member, MemberConfig, MemberOrigin, OpenError, Outbox, SnapshotJob,
    TemporaryFile, Ticket,
};
use crate::raft::{RaftStatus, Role};
use crate::state::cluster::session;
use crate::state::{Actor, Decision, Outcome, Request, Rows, Sequence, Stamp};

/// An outbox that records a member's effects.
#[derive(Default)]
pub(super) struct TestOutbox {
    pub(super) sent: Vec<Envelope>,
    pub(super) answers: Vec<(Ticket, Answer)>,
    pub(super) flushes: Vec<FlushJob>,
    pub(super) copies: Vec<CopyJob>,
    /// The jobs that pack a Raft snapshot or scan the state for corruption.
    pub(super) others: Vec<Job>,
    pub(super) copied: Vec<TemporaryFile>,
    pub(super) snapshots: Vec<SnapshotJob>,
}

impl Outbox for TestOutbox {
    fn send(&mut self, envelope: Envelope) {
        self.sent.push(envelope);
    }

    fn answer(&mut self, ticket: Ticket, answer: Answer) {
        self.answers.push((ticket, answer));
    }

    fn read_ready(&mut self, _ticket: Ticket, _rows: &Rows) {}

    fn work(&mut self, job: Job) {
        match job {
            Job::Flush(job) => self.flushes.push(job),
            Job::Copy(job) => self.copies.push(job),
            job => self.others.push(job),
        }
    }

    fn copy_ready(&mut self, _ticket: Ticket, copy: TemporaryFile) {
        self.copied.push(copy);
    }

    fn send_snapshot(&mut self, job: SnapshotJob) {
        self.snapshots.push(job);
    }

    fn standing(&mut self, _standing: RaftStatus) {}

    fn applied(&mut self, _at: Position, _outcome: &Outcome) {}
}

/// Settings with which the state is flushed at every tick, and members compare their state digests every ten log
/// entries.
pub(super) const CONFIG: MemberConfig = MemberConfig {
    segment_bytes: 8 * 1024 * 1024,
    flush_rows_max: 10,
    flush_ticks_max: 1,
    digest_entries: 10,
    ..MemberConfig::LAN
};

pub(super) fn id(number: u64) -> MemberId {
    MemberId::from_number(number).unwrap()
}

/// Builds the reply to an envelope.
pub(super) fn reply(to: &Envelope, content: Content) -> Envelope {
    Envelope { from: to.to, to: to.from, boot: 1, content: Some(content), ..to.clone() }
}

/// Returns the bytes used on the disk.
pub(super) fn used(disk: &SimDisk) -> u64 {
    ["", "log", "state"].iter().flat_map(|dir| disk.list(dir).unwrap()).map(|entry| entry.len).sum()
}

/// Whether the request with this number has been applied.
pub(super) fn has_session(member: &Member, number: u64) -> bool {
    member.machine().rows().get::<session::ClientSessions>(&session_id(number)).unwrap().is_some()
}

fn session_id(number: u64) -> ClientSession {
    let mut session = [0; 16];
    session[..8].copy_from_slice(&number.to_be_bytes());
    ClientSession(session)
}

pub(super) fn shared(disk: &SimDisk) -> Arc<dyn Disk> {
    Arc::new(disk.clone())
}

pub(super) fn open(disk: &SimDisk) -> Result<Member, OpenError> {
    Member::open(&shared(disk), CONFIG, &SimEntropy::from_seed(7))
}

/// Creates the first member of a new cluster, and ticks it until it is the leader.
pub(super) fn leader(disk: &SimDisk) -> (Member, TestOutbox) {
    Member::create(&shared(disk), MemberOrigin::Group, &CONFIG, &SimEntropy::from_seed(1)).unwrap();
    let mut member = open(disk).unwrap();
    let mut outbox = TestOutbox::default();
    for _ in 0..100 {
        member.handle(Event::Tick, &mut outbox).unwrap();
        if member.standing().role == Role::Leader {
            return (member, outbox);
        }
    }
    panic!("the sole voter did not become the leader");
}

/// A request that changes one row: it opens the session with this number.
pub(super) fn request(number: u64) -> Request {
    Request {
        session: None,
        acknowledged_below: Sequence(0),
        actor: Actor::System,
        decision: Decision::default(),
        stamp: Stamp::default(),
        command: session::OpenSession { session: session_id(number) }.into(),
    }
}

impl TestOutbox {
    /// Submits one request, and returns its answer if there is one yet.
    pub(super) fn submit(&mut self, member: &mut Member, number: u64) -> Option<Answer> {
        let ticket = Ticket(number);
        member.handle(Event::Submit { ticket, request: request(number) }, self).unwrap();
        self.answers.iter().rev().find(|(asked, _)| *asked == ticket).map(|(_, answer)| answer.clone())
    }

    /// Runs `count` ticks.
    pub(super) fn ticks(&mut self, member: &mut Member, count: u32) {
        for _ in 0..count {
            member.handle(Event::Tick, self).unwrap();
        }
    }
}
