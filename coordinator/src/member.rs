//! One member of the cluster: combines the Raft log (`Group`), the state machine (`Machine`) and the state file.
//!
//! Committed log entries change the state in memory. The changes are later *flushed* to the state file, and the entries
//! are then *compacted* (removed from the log). Three invariants hold:
//!
//! - No request is acknowledged before a quorum has it on disk.
//! - The state is never flushed past the commit index that the log has on disk.
//! - Only flushed entries are compacted.
//!
//! A member is deterministic, and its only I/O goes through the injectable `Disk`, so the simulation runs it unchanged.
//! It takes one event at a time, and passes the effects to an [`Outbox`] as they occur:
//!
//! ```text
//! Event: timer tick, peer message, ──► Group ────► Outbox: messages to peers, answers, reads that may proceed
//! command, read, membership change,      │ committed entries
//! result of a job                        ▼
//!                                     Machine ───► Outbox: flush job ──► Event::Flushed ──► free memory, compact
//! ```
//!
//! **Everything acknowledged survives a crash.** The identity file holds the member's id, and the log records its
//! progress. State files are numbered by *generation*, and the log's `CompactionPoint` names the one to reopen.
//!
//! **Any error is fatal**: the member must be dropped and reopened from disk. Some errors also write a quarantine
//! marker, a file that prevents the member from ever being reopened under the same id.

mod cluster_time;
mod config;
mod divergence;
mod error;
mod event;
mod flush;
mod open_error;
mod identity;
mod incoming;
mod job;
mod lock;
mod open;
mod packing;
mod temporary_file;
mod preference;
mod proposals;
pub(crate) mod quarantine;
mod reads;
mod force_new_cluster;
mod corruption;
mod snapshots;
mod region_rules;
mod turn;

use crate::state::cluster::features;
use std::collections::BTreeMap;
use std::sync::Arc;
use strongroom_core::features::FeatureLevel;

use cluster_time::ClusterClock;
pub use config::MemberConfig;
use corruption::Integrity;
use divergence::Divergence;
pub use error::{MemberError, OpenError};
pub use event::{Answer, Event, Outbox, SnapshotJob, Ticket};
use flush::Flushing;
pub use force_new_cluster::{ForceNewClusterError, RecoveredState};
pub use identity::{MemberIdentity, MemberOrigin};
#[cfg(test)]
pub(crate) use incoming::SPARE_BYTES;
pub use incoming::{Incoming, StageError, Staged};
pub use job::{CopyJob, CountJob, FlushJob, Job};
pub use lock::{FolderLock, FolderShares};
pub(crate) use open_error::is_environment_error;
use open_error::is_volume_failure;
pub use packing::{PackError, PackJob, Packed};
use preference::Preference;
use proposals::Proposals;
pub(crate) use quarantine::read as quarantine_of;
use reads::Reads;
use region_rules::RegionRules;
use snapshots::Snapshots;
use strongroom_platform::disk::Disk;
use strongroom_platform::mutant::{self, Mutant};
use strongroom_proto::peers::v1::envelope::Content;
use strongroom_proto::peers::v1::{DigestReport, Envelope, LogMessage};
pub use temporary_file::TemporaryFile;
use turn::Turn;

use crate::id::{LogIndex, MemberId, Position};
use crate::raft::{Change, Group, Progress, ProposeError, RaftStatus, Role};
use crate::state::pending_rule::Waiting;
use crate::state::registry::members::{MemberState, Members};
use crate::state::request::RequestTooLong;
use crate::state::{Configuration, Machine, Outcome, Refusal, Request, ResourceKind, StateDigest};
use crate::store::Store;

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::{
    ForceNewClusterError as RefoundError, MemberOrigin as Founding, RecoveredState as Heritage,
    TemporaryFile as PassingFile,
};

/// Maximum number of Raft log entries by which a learner may lag when it is promoted to voter.
const LAG_MAX: u64 = 1_000;
/// Number of election timeouts after which the outcome of a pending proposal is reported as unknown.
const PROPOSAL_TIMEOUT_ELECTIONS: u32 = 4;

/// An open member. See the [module](self).
pub struct Member {
    config: MemberConfig,
    group: Group,
    core: Core,
    region_rules: RegionRules,
    preference: Preference,
    standing: RaftStatus,
    flush_ticks: u32,
    joint_ticks: u32,
    count_ticks: u32,
    scan_phase: corruption::ScanPhase,
}

/// The parts of a member that are modified while the `raft` crate's output (`Ready`) is processed.
struct Core {
    disk: Arc<dyn Disk>,
    lock: FolderLock,
    identity: MemberIdentity,
    machine: Machine,
    store: Arc<Store>,
    generation: u64,
    proposals: Proposals,
    reads: Reads,
    snapshots: Snapshots,
    divergence: Divergence,
    accrual: ClusterClock,
    /// The highest boot number seen from each peer. A member's boot number increases each time the member starts.
    boots: BTreeMap<MemberId, u64>,
    /// The flush of applied state to the state store that is in progress, if any.
    flushing: Option<Flushing>,
    flushed: Position,
    /// Whether a background job is scanning the state store's rows for corruption.
    is_scanning: bool,
    /// Whether the state store's rows are known or suspected to be corrupt.
    integrity: Integrity,
}

impl Member {
    /// The member's identity.
    pub const fn identity(&self) -> &MemberIdentity {
        &self.core.identity
    }

    /// Whether the member uses the Raft timing for a WAN.
    pub fn is_wan(&self) -> bool {
        self.config.timing == MemberConfig::WAN.timing
    }

    /// Returns a weak handle to the lock on the member's directory, for code that writes to the directory on the
    /// member's behalf.
    pub fn folder(&self) -> FolderShares {
        self.core.lock.shares()
    }

    /// The member's current Raft status.
    pub fn standing(&self) -> RaftStatus {
        self.group.standing()
    }

    /// The state machine, which reflects the Raft log entries applied so far.
    pub const fn machine(&self) -> &Machine {
        &self.core.machine
    }

    /// The Raft node, for inspection.
    pub const fn group(&self) -> &Group {
        &self.group
    }

    /// Handles an event, and then processes Raft's pending work (the `Ready` loop) until none is left.
    pub fn handle(&mut self, event: Event, out: &mut dyn Outbox) -> Result<(), MemberError> {
        self.take(event, out)?;
        self.turn(out)
    }

    /// Handles an event, but leaves the resulting Raft work for the next call to `turn`, so that several events can
    /// share one Raft log write.
    pub fn take(&mut self, event: Event, out: &mut dyn Outbox) -> Result<(), MemberError> {
        self.dispatch(event, out).map_err(|error| self.core.quarantine_if_corrupt(error))
    }

    /// Processes Raft's pending work (the `Ready` loop) until none is left: writes log entries, sends messages and
    /// applies committed entries.
    pub fn turn(&mut self, out: &mut dyn Outbox) -> Result<(), MemberError> {
        self.run_until_idle(out).map_err(|error| self.core.quarantine_if_corrupt(error))
    }

    fn dispatch(&mut self, event: Event, out: &mut dyn Outbox) -> Result<(), MemberError> {
        match event {
            Event::Tick => self.tick(out),
            Event::Envelope(envelope) => self.receive(envelope),
            Event::Submit { ticket, request } => self.submit(ticket, request, out),
            Event::Read { ticket } => {
                self.core.reads.wait(ticket);
                Ok(())
            }
            Event::Change { ticket, change, request } => self.change(ticket, &change, request, out),
            Event::Copy { ticket } => {
                self.request_copy(ticket, out);
                Ok(())
            }
            Event::Transfer { to } => {
                // A failed leadership transfer is not an error. The caller learns the outcome by checking which member
                // is the leader.
                self.group.transfer(to).ok();
                Ok(())
            }
            Event::Unreachable(member) => {
                self.group.unreachable(member);
                Ok(())
            }
            Event::SnapshotSent { to, is_done } => {
                self.core.snapshots.sent();
                self.group.snapshot_sent(to, is_done);
                Ok(())
            }
            Event::Flushed { generation, result } => self.flushed(generation, result),
            Event::Copied { result } => {
                self.copied(result, out);
                Ok(())
            }
            Event::Packed { generation, result } => self.packed(generation, result),
            Event::Counted { generation, result } => self.counted(generation, result),
            Event::Staged(staged) => self.staged(staged),
            Event::Unstaged(error) if is_volume_failure(&error) => Err(MemberError::Unstaged(error)),
            Event::Unstaged(_) => Ok(()),
        }
    }

    fn run_until_idle(&mut self, out: &mut dyn Outbox) -> Result<(), MemberError> {
        loop {
            let mut turn = Turn { core: &mut self.core, config: &self.config, out };
            self.group.turn(&mut turn)?;
            self.core.snapshots.forget_unused();
            for to in self.core.snapshots.take_unsent() {
                self.group.snapshot_sent(to, false);
            }
            self.handle_status_change(out);
            self.core.reads.serve(&self.core.machine, out);
            let is_kept = !self.update_commit_rule()?;
            if is_kept && (self.reads_must_wait() || !self.request_read_index(out)) {
                break;
            }
        }
        self.flush_if_due(false, out)
    }

    /// Flushes all unflushed state. Called before the member is closed.
    pub fn flush(&mut self, out: &mut dyn Outbox) -> Result<(), MemberError> {
        self.flush_if_due(true, out)
    }

    /// The number of applied Raft log entries whose changes are not yet flushed to the state store. A restart would
    /// apply these entries again.
    pub const fn unflushed(&self) -> u64 {
        self.core.machine.position().index.0.saturating_sub(self.core.flushed.index.0)
    }

    fn tick(&mut self, out: &mut dyn Outbox) -> Result<(), MemberError> {
        self.group.tick()?;
        self.flush_ticks = self.flush_ticks.saturating_add(1);
        self.core.reads.tick(self.config.timing.election_ticks_max, out);
        self.core.proposals.tick(PROPOSAL_TIMEOUT_ELECTIONS * self.config.timing.election_ticks_max, out);
        self.leave_stuck_joint_config();
        self.tick_preference();
        self.scan_rows_if_due(out);
        self.tick_snapshots(out)
    }

    fn receive(&mut self, envelope: Envelope) -> Result<(), MemberError> {
        let Some(from) = self.sender(&envelope) else { return Ok(()) };
        match envelope.content {
            Some(Content::Log(message)) if message.snapshot.is_none() => self.step(from, message),
            Some(Content::Digest(report)) => self.compare(from, &report),
            _ => Ok(()),
        }
    }

    /// Returns an envelope's sender. Returns `None` if the envelope is not addressed to this member, or was sent before
    /// the sender's latest known restart.
    fn sender(&mut self, envelope: &Envelope) -> Option<MemberId> {
        let identity = &self.core.identity;
        let is_ours = envelope.cluster == identity.cluster.0.as_slice()
            && envelope.epoch == identity.epoch.0
            && envelope.founder == identity.founder.number()
            && envelope.to == identity.member.number();
        let from = MemberId::from_number(envelope.from).filter(|from| is_ours && *from != identity.member)?;
        let boot = self.core.boots.entry(from).or_default();
        // Ignore messages that the sender sent before its latest known restart.
        let is_over = envelope.boot < *boot;
        *boot = envelope.boot.max(*boot);
        (!is_over).then_some(from)
    }

    fn step(&mut self, from: MemberId, message: LogMessage) -> Result<(), MemberError> {
        if !self.accepts_sender(from, &message)? {
            tracing::debug!(%from, "a message of one that is no member was dropped");
            return Ok(());
        }
        // If a full disk blocks the state flush, a follower stops accepting Raft log entries once its backlog of
        // unflushed changes exceeds the limit.
        let takes_entries = !(self.core.is_waiting() && self.is_behind());
        match self.group.receive(from, message, takes_entries) {
            Ok(()) => Ok(()),
            Err(crate::raft::Verdict::Malformed { what }) => {
                tracing::warn!(%from, what, "a peer's message was refused");
                Ok(())
            }
            Err(amnesia) => Err(self.core.quarantine(MemberError::Amnesia(amnesia))),
        }
    }

    /// Whether to pass a message from this sender to Raft. A removed member is always ignored.
    ///
    /// An unknown sender may have been added by log entries that this member lacks, and may even be the leader.
    /// Messages that it sends as a leader or candidate are therefore accepted, since Raft checks their term and log
    /// position. Responses from an unknown sender are unsolicited, and are dropped.
    fn accepts_sender(&self, from: MemberId, message: &LogMessage) -> Result<bool, MemberError> {
        if self.core.machine.configuration().has(from) {
            return Ok(true);
        }
        Ok(crate::raft::is_from_leader_or_candidate(message) && !self.has_left(from)?)
    }

    /// Whether a member has been removed from the cluster, which is permanent.
    fn has_left(&self, member: MemberId) -> Result<bool, MemberError> {
        let row = self.core.machine.rows().get::<Members>(&member)?;
        Ok(row.is_some_and(|row| row.state == MemberState::Removed))
    }

    fn compare(&mut self, from: MemberId, report: &DigestReport) -> Result<(), MemberError> {
        let Ok(digest) = <[u8; 32]>::try_from(report.digest.as_ref()) else { return Ok(()) };
        let (at, machine) = (LogIndex(report.index), &self.core.machine);
        let is_near = Divergence::is_near(at, machine.position().index, self.config.digest_entries);
        if !is_near || !machine.configuration().has(from) {
            return Ok(());
        }
        self.core.divergence.heard(from, at, StateDigest::from_bytes(digest));
        self.core.check_divergence()
    }

    fn submit(&mut self, ticket: Ticket, request: Request, out: &mut dyn Outbox) -> Result<(), MemberError> {
        let is_waiver = self.is_waiver(&request)?;
        if !is_waiver && (self.is_behind() || self.proposals_must_wait()) {
            out.answer(ticket, Answer::Busy);
            return Ok(());
        }
        if self.group.standing().role == Role::Leader && !self.is_enabled(request.command.feature_level())? {
            // Refuse the command, because the cluster has not enabled the feature level that it needs. A member on an
            // older release could not decode the log entry, and would reject it while the other members apply it.
            out.answer(ticket, Answer::Refused(Refusal::UnknownVersion));
            return Ok(());
        }
        let waiting = Waiting::of(&request);
        let bytes = match self.stamped(request) {
            Ok(bytes) => bytes,
            Err(too_long) => {
                out.answer(ticket, Answer::TooLong(too_long));
                return Ok(());
            }
        };
        if self.core.integrity == Integrity::Corrupt && self.core.machine.foresee(&bytes).is_err() {
            out.answer(ticket, Answer::Damaged);
            return Ok(());
        }
        let proposed = if is_waiver { self.group.propose_urgent(bytes) } else { self.group.propose(bytes) };
        if let Ok(at) = proposed.as_ref() {
            self.region_rules.proposed(at.index, waiting);
        }
        self.core.proposals.note(proposed, ticket, out);
        Ok(())
    }

    fn change(
        &mut self,
        ticket: Ticket,
        change: &Change,
        request: Option<Request>,
        out: &mut dyn Outbox,
    ) -> Result<(), MemberError> {
        let refusal = match self.prepare_change(change, request)? {
            Ok(noted) => {
                let proposed = self.group.change(change, noted);
                self.core.proposals.note(proposed, ticket, out);
                return Ok(());
            }
            Err(refusal) => refusal,
        };
        out.answer(ticket, refusal);
        Ok(())
    }

    /// Returns the encoded request to store in a membership change's log entry, or the reason for not proposing the
    /// change.
    ///
    /// The leader first checks the request against its own state. A rejection by the state machine would come too late,
    /// because a committed entry changes the Raft configuration regardless.
    fn prepare_change(
        &mut self,
        change: &Change,
        request: Option<Request>,
    ) -> Result<Result<Vec<u8>, Answer>, MemberError> {
        if let Err(unchanged) = change.check(self.core.machine.configuration()) {
            return Ok(Err(Answer::Unchanged(unchanged)));
        }
        if let Change::Promote { learner, .. } = change {
            if self.core.integrity == Integrity::Corrupt {
                // This member runs with corrupt state rows only because it is the sole voter. After promoting a second
                // voter it would be quarantined, leaving the cluster without a majority.
                return Ok(Err(Answer::Damaged));
            }
            if !self.has_caught_up(*learner) {
                return Ok(Err(Answer::Busy));
            }
        }
        if let Change::AddLearner(id) = change
            && self.has_left(*id)?
        {
            return Ok(Err(Answer::Refused(Refusal::Retired(ResourceKind::Member))));
        }
        let Some(request) = request else { return Ok(Ok(Vec::new())) };
        let bytes = match self.stamped(request) {
            Ok(bytes) => bytes,
            Err(too_long) => return Ok(Err(Answer::TooLong(too_long))),
        };
        if self.group.standing().role == Role::Leader
            && let Outcome::Rejected(refusal) = self.core.machine.foresee(&bytes)?
        {
            return Ok(Err(Answer::Refused(refusal)));
        }
        Ok(Ok(bytes))
    }

    /// Whether the cluster has enabled a feature level.
    fn is_enabled(&self, level: FeatureLevel) -> Result<bool, MemberError> {
        Ok(level == FeatureLevel::BASE || level <= features::enabled(self.core.machine.rows())?)
    }

    /// Whether a member has caught up enough for the cluster to rely on its vote.
    fn has_caught_up(&self, member: MemberId) -> bool {
        let committed = self.group.standing().committed;
        self.group.progress().iter().any(|it| it.member == member && is_up_to_date(it, committed))
    }

    /// Stamps a request with the cluster time and encodes it.
    fn stamped(&mut self, mut request: Request) -> Result<Vec<u8>, RequestTooLong> {
        let term = self.group.standing().term;
        request.stamp = self.core.accrual.stamp(term, self.core.machine.stamp(), request.stamp);
        request.encode()
    }

    fn handle_status_change(&mut self, out: &mut dyn Outbox) {
        let now = self.group.standing();
        if (now.role, now.term, now.leader) == (self.standing.role, self.standing.term, self.standing.leader) {
            return;
        }
        let has_lost =
            self.standing.role == Role::Leader && (now.role != Role::Leader || now.term != self.standing.term);
        self.standing = now;
        if has_lost {
            self.core.proposals.fail_all(out);
        }
        self.core.reads.fail_stale(now.role, now.term, out);
        if now.role != Role::Leader {
            self.core.reads.fail_all(now.leader, out);
        }
        out.standing(now);
    }

    /// Proposes leaving a Raft joint configuration that has lasted too long. The `raft` crate normally leaves a joint
    /// configuration automatically, but fails to after a leader change.
    fn leave_stuck_joint_config(&mut self) {
        let is_ours = self.core.machine.configuration().is_joint() && self.standing.role == Role::Leader;
        self.joint_ticks = if is_ours { self.joint_ticks + 1 } else { 0 };
        if self.joint_ticks >= self.config.joint_ticks_max && !mutant::is_active(Mutant::JointForgotten) {
            self.joint_ticks = 0;
            let left: Result<Position, ProposeError> = self.group.change(&Change::Leave, Vec::new());
            tracing::info!(?left, "a joint configuration lasts; its end is proposed again");
        }
    }
}

/// Whether a member is active and has nearly all committed entries.
fn is_up_to_date(progress: &Progress, committed: LogIndex) -> bool {
    let is_close = progress.matched.0 > 0 && progress.matched.0.saturating_add(LAG_MAX) >= committed.0;
    progress.is_active && !progress.needs_snapshot && is_close
}

impl Core {
    /// Wraps `content` in an envelope addressed from this member to member `to`.
    fn envelope(&self, to: MemberId, content: Content) -> Envelope {
        Envelope {
            cluster: self.identity.cluster.0.to_vec().into(),
            epoch: self.identity.epoch.0,
            founder: self.identity.founder.number(),
            from: self.identity.member.number(),
            to: to.number(),
            boot: self.identity.boot,
            content: Some(content),
        }
    }

    /// Writes the quarantine marker file, which prevents this member from ever being opened again under the same id.
    fn quarantine(&self, error: MemberError) -> MemberError {
        match quarantine::note(&self.disk, &error) {
            Ok(()) => error,
            Err(disk) => MemberError::Disk(disk),
        }
    }

    fn check_divergence(&self) -> Result<(), MemberError> {
        let voters = &self.machine.configuration().voters;
        match self.divergence.minority(self.identity.member, voters) {
            Some(index) => Err(self.quarantine(MemberError::Diverged { index })),
            None => Ok(()),
        }
    }

    fn others(&self, configuration: &Configuration) -> Vec<MemberId> {
        configuration.members().into_iter().filter(|id| *id != self.identity.member).collect()
    }
}

#[cfg(test)]
mod tests;
