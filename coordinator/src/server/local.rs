//! Runs a single-member cluster in the caller's process, without a daemon, sockets or threads.
//!
//! `open` makes the member the leader at once, by its own vote. A member of a larger cluster is refused, because it
//! could not become leader by itself. The caller then writes with `submit` and reads with `rows`. Each call runs the
//! member on the caller's thread until the outcome is known. Raft's timers don't run, so nothing happens between calls.
//!
//! **Durability**: `submit` appends to the Raft log with one write and one sync. Every acknowledged request therefore
//! survives a crash, and the member can simply be dropped. The state store is flushed only when `open` finds many Raft
//! log entries to replay, because replaying a few is faster than a sync. That flush also runs on the caller's thread.
//!
//! **Duplicates**: the state machine recognises a repeated request by its client session and sequence number. The
//! member always uses the same session, and continues from the last sequence number in the state. So nothing is applied
//! twice after a crash.
//!
//! **Cluster time** advances only while the member is open. In a room that is opened briefly for each command,
//! durations in cluster time therefore omit the time between commands.
//!
//! **The audit log** is signed as in any cluster, with a key in the member's directory. The first requests after `open`
//! are written to the Raft log together with an audit checkpoint of all earlier events. The operators' API
//! ([`service`]) signs the existing events before it starts. A signing failure does not block any request.

pub mod service;
pub mod view;

use std::sync::Arc;

use strongroom_core::entropy::Entropy;
use strongroom_core::id::ClientSession;
use strongroom_core::time::WallTime;
use strongroom_platform::clock::Clock;
use strongroom_platform::disk::Disk;
use strongroom_proto::peers::v1::Envelope;

use super::checkpoints::CheckpointSigner;
use crate::id::{MemberId, Position};
use crate::member::{
    Answer as Answered, Event, Job, Member, MemberConfig, MemberError, MemberOrigin, OpenError, Outbox, SnapshotJob,
    TemporaryFile, Ticket,
};
use crate::raft::{RaftStatus, Role};
use crate::state::cluster::session::{OUTCOMES_MAX, OpenSession, newest_outcome};
use crate::state::{Actor, Answer, Command, Decision, Outcome, Refusal, Request, Rows, Sequence, Stamp, Unreadable};

/// The number of replayed Raft log entries at which `open` flushes the state. Replaying this many takes a few
/// milliseconds.
const UNFLUSHED_MAX: u64 = 64;
/// State rows read per batch when the state's digest is recomputed.
const DIGEST_BATCH_ROWS: usize = 1_000;

/// Why an operation on an in-process member failed.
#[derive(Debug, thiserror::Error)]
pub enum LocalError {
    /// The directory can't be opened as a member.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The member has stopped. The request's outcome is unknown until the member is opened again.
    #[error("the member has stopped")]
    Ended(#[source] MemberError),
    /// The member belongs to a cluster that has other members.
    #[error("this member can't become leader alone: its cluster has other members")]
    NotAlone,
    /// The volume has too little space for the Raft log. The request had no effect.
    #[error("the member is rejecting writes: its volume has too little space for the log")]
    NoSpace,
    /// The request is too large for a log entry. It had no effect.
    #[error("the request exceeds the size limit of a log entry")]
    TooLong,
    /// The request needs rows of the state that are damaged. It had no effect.
    #[error("the request needs rows of the state that are damaged")]
    Damaged,
    /// The state machine rejected the request. It had no effect.
    #[error(transparent)]
    Rejected(#[from] Refusal),
    /// A row of the state can't be read.
    #[error(transparent)]
    Unreadable(#[from] Unreadable),
    /// The member's TLS configuration can't be built.
    #[error("failed to set up the member's listener")]
    Tls(#[source] rustls::Error),
    /// Whether the request took effect is not known.
    #[error("whether the request took effect is not known")]
    Unknown,
}

impl From<MemberError> for LocalError {
    fn from(error: MemberError) -> Self {
        Self::Ended(error)
    }
}

/// The only member of its cluster, open until it is dropped.
pub struct LocalMember {
    member: Member,
    outbox: LocalOutbox,
    clock: Arc<dyn Clock>,
    actor: Actor,
    session: ClientSession,
    next: Sequence,
    /// Signs one audit checkpoint, which is submitted with the first requests after `open`. `None` afterwards.
    signer: Option<CheckpointSigner>,
}

impl LocalMember {
    /// Whether a directory holds a member.
    pub fn exists(disk: &dyn Disk) -> Result<bool, LocalError> {
        Ok(Member::exists(disk)?)
    }

    /// Creates the first member of a new cluster, in a directory that has no member.
    pub fn create(disk: &Arc<dyn Disk>, entropy: &dyn Entropy) -> Result<(), LocalError> {
        Member::create(disk, MemberOrigin::Group, &MemberConfig::ALONE, entropy)?;
        Ok(())
    }

    /// Opens the member in a directory. Later commands are submitted as `actor`.
    pub fn open(
        disk: &Arc<dyn Disk>,
        clock: Arc<dyn Clock>,
        entropy: &dyn Entropy,
        actor: Actor,
    ) -> Result<Self, LocalError> {
        let mut local = Self::open_as_leader(disk, clock, entropy, actor)?;
        let session = local.session;
        if local.member.unflushed() >= UNFLUSHED_MAX {
            local.member.flush(&mut local.outbox)?;
            local.run_jobs()?;
        }
        let newest = newest_outcome(local.rows(), session, local.accrued_ms())?;
        match newest {
            Some(newest) => local.next = Sequence(newest.0.saturating_add(1)),
            None => local.open_session()?,
        }
        let identity = local.member.identity();
        match CheckpointSigner::open(disk, identity.cluster, identity.member, entropy) {
            Ok(signer) => local.signer = Some(signer),
            Err(error) => tracing::warn!(%error, "the audit log is not signed"),
        }
        Ok(local)
    }

    /// Opens the member and makes it leader, without submitting anything.
    fn open_as_leader(
        disk: &Arc<dyn Disk>,
        clock: Arc<dyn Clock>,
        entropy: &dyn Entropy,
        actor: Actor,
    ) -> Result<Self, LocalError> {
        let member = Member::open(disk, MemberConfig::ALONE, entropy)?;
        let session = session_of(member.identity().member);
        let mut local =
            Self { member, outbox: LocalOutbox::default(), clock, actor, session, next: Sequence(0), signer: None };
        local.turn()?;
        let standing = local.member.standing();
        if standing.role != Role::Leader || local.member.machine().position().index < standing.last {
            return Err(LocalError::NotAlone);
        }
        Ok(local)
    }

    /// This member's id.
    pub const fn member(&self) -> MemberId {
        self.member.identity().member
    }

    /// The number of times that the member has been opened, including this one.
    pub const fn boot(&self) -> u64 {
        self.member.identity().boot
    }

    /// Commits and applies a command.
    pub fn submit(&mut self, command: impl Into<Command>) -> Result<Answer, LocalError> {
        let mut answers = self.submit_all(vec![command.into()])?;
        answers.pop().ok_or(LocalError::Unknown)
    }

    /// Commits and applies commands in order, with as few syncs as possible. The first rejection is returned as the
    /// error; the commands before and after the rejected command may still have taken effect.
    pub fn submit_all(&mut self, commands: Vec<Command>) -> Result<Vec<Answer>, LocalError> {
        let most = usize::try_from(OUTCOMES_MAX).unwrap_or(usize::MAX);
        let mut answers = Vec::with_capacity(commands.len());
        let mut rest = commands;
        while !rest.is_empty() {
            let later = rest.split_off(rest.len().min(most));
            answers.extend(self.submit_batch(std::mem::replace(&mut rest, later))?);
        }
        Ok(answers)
    }

    /// The current state.
    pub fn rows(&self) -> &Rows {
        self.member.machine().rows()
    }

    /// Cluster time of the newest applied Raft log entry, in milliseconds.
    pub const fn accrued_ms(&self) -> u64 {
        self.member.machine().stamp().accrued_ms
    }

    /// Whether the digest of all state rows matches the stored digest. Reads every row.
    pub fn is_digest_right(&self) -> Result<bool, LocalError> {
        Ok(self.rows().count_digest(DIGEST_BATCH_ROWS)? == self.rows().digest())
    }

    /// Submits a batch of at most `OUTCOMES_MAX` commands, which is the number of outcomes that a client session
    /// remembers.
    fn submit_batch(&mut self, commands: Vec<Command>) -> Result<Vec<Answer>, LocalError> {
        // Tickets match answers to requests, and restart at zero in each batch. Discard any answers left by an
        // interrupted call, which would be mistaken for answers to this batch.
        self.outbox.answers.clear();
        let acknowledged_below = self.next;
        let (signing, first) = (self.signing(), commands.len());
        for (ticket, command) in (first..).map(ticket).zip(signing.iter().cloned()) {
            let request = Request { actor: Actor::System, ..self.request(None, Sequence(0), command) };
            self.member.take(Event::Submit { ticket, request }, &mut self.outbox)?;
        }
        let tickets: Vec<Ticket> = (0..first).map(ticket).collect();
        for (ticket, command) in tickets.iter().zip(commands) {
            let session = Some((self.session, self.next));
            self.next = Sequence(self.next.0.saturating_add(1));
            let request = self.request(session, acknowledged_below, command);
            self.member.take(Event::Submit { ticket: *ticket, request }, &mut self.outbox)?;
        }
        self.turn()?;
        for ticket in (first..).map(ticket).take(signing.len()) {
            if let Err(error) = self.outbox.answer_to(ticket) {
                tracing::warn!(%error, "the audit log was not signed");
            }
        }
        tickets.into_iter().map(|ticket| self.outbox.answer_to(ticket)).collect()
    }

    /// The commands that sign the audit log. Only the first call returns any.
    fn signing(&mut self) -> Vec<Command> {
        let Some(signer) = self.signer.take() else { return Vec::new() };
        signer.due(self.rows()).unwrap_or_else(|error| {
            tracing::warn!(%error, "the audit log was not signed");
            Vec::new()
        })
    }

    /// Opens the member's session, or reopens it if it has expired.
    fn open_session(&mut self) -> Result<(), LocalError> {
        let request = self.request(None, Sequence(0), OpenSession { session: self.session }.into());
        self.member.take(Event::Submit { ticket: Ticket(0), request }, &mut self.outbox)?;
        self.turn()?;
        self.outbox.answer_to(Ticket(0))?;
        Ok(())
    }

    fn request(
        &self,
        session: Option<(ClientSession, Sequence)>,
        acknowledged_below: Sequence,
        command: Command,
    ) -> Request {
        let WallTime(micros) = self.clock.wall();
        let accrued_ms = self.clock.monotonic().nanos() / 1_000_000;
        let stamp = Stamp { accrued_ms, wall: WallTime(micros) };
        let (actor, decision) = (self.actor.clone(), Decision::default());
        Request { session, acknowledged_below, actor, decision, stamp, command }
    }

    fn turn(&mut self) -> Result<(), LocalError> {
        self.member.turn(&mut self.outbox)?;
        self.run_jobs()
    }

    /// Runs the member's pending jobs synchronously.
    fn run_jobs(&mut self) -> Result<(), LocalError> {
        while let Some(event) = self.outbox.jobs.pop() {
            self.member.handle(event.run(), &mut self.outbox)?;
        }
        Ok(())
    }
}

/// The member's own session id: eight zero bytes, which no client's random id starts with, then the member's id.
fn session_of(member: MemberId) -> ClientSession {
    let mut id = [0; ClientSession::LEN];
    let (_, number) = id.split_at_mut(8);
    number.copy_from_slice(&member.number().to_be_bytes());
    ClientSession(id)
}

/// The ticket that matches an answer to the request at index `number` of a batch.
fn ticket(number: usize) -> Ticket {
    Ticket(number as u64)
}

/// Collects the member's answers and jobs.
#[derive(Default)]
struct LocalOutbox {
    answers: Vec<(Ticket, Answered)>,
    jobs: Vec<Job>,
}

impl LocalOutbox {
    fn answer_to(&mut self, ticket: Ticket) -> Result<Answer, LocalError> {
        let place = self.answers.iter().position(|(answered, _)| *answered == ticket);
        match place.map(|place| self.answers.swap_remove(place).1) {
            Some(Answered::Applied { outcome: Outcome::Done(answer), .. }) => Ok(answer),
            Some(Answered::Applied { outcome: Outcome::Rejected(refusal), .. } | Answered::Refused(refusal)) => {
                Err(refusal.into())
            }
            Some(Answered::NotLeader { .. }) => Err(LocalError::NotAlone),
            Some(Answered::Busy) => Err(LocalError::NoSpace),
            Some(Answered::TooLong(_)) => Err(LocalError::TooLong),
            Some(Answered::Damaged) => Err(LocalError::Damaged),
            Some(Answered::Unknown | Answered::Unchanged(_)) | None => Err(LocalError::Unknown),
        }
    }
}

impl Outbox for LocalOutbox {
    fn send(&mut self, _envelope: Envelope) {}

    fn answer(&mut self, ticket: Ticket, answer: Answered) {
        self.answers.push((ticket, answer));
    }

    fn read_ready(&mut self, _ticket: Ticket, _rows: &Rows) {}

    fn work(&mut self, job: Job) {
        self.jobs.push(job);
    }

    fn copy_ready(&mut self, _ticket: Ticket, _copy: TemporaryFile) {}

    fn send_snapshot(&mut self, _job: SnapshotJob) {}

    fn standing(&mut self, standing: RaftStatus) {
        tracing::debug!(?standing, "this member's standing");
    }

    fn applied(&mut self, _at: Position, _outcome: &Outcome) {}
}

#[cfg(test)]
mod tests;
