//! Runs Raft for one member, by connecting the `raft` crate's protocol logic to the log on disk.
//!
//! The crate returns batches of writes, messages and committed entries, which `Group` processes in a loop. Each effect
//! goes to a [`Handler`] immediately, so a leader can send its messages before it writes to its own disk. The content
//! of entries is opaque to this module.
//!
//! After an error the `Group` must not be used again: the member must stop and be reopened from disk.

use raft::eraftpb::{ConfChangeV2, Entry, EntryType, Message, MessageType};
use raft::{Config, RawNode, ReadOnlyOption, SnapshotStatus, StateRole};
use strongroom_platform::mutant::{self, Mutant};
use strongroom_proto::peers::v1::{LogMessage, SnapshotFacts};

use super::frame::Payload;
use super::ingress::{self, Verdict};
use super::log::{CompactionPoint, DurableRaftState, Log, LogError};
use super::log_cache::LogCache;
use super::opened::OpenedLog;
#[cfg(feature = "mutants")]
use super::ready::Writable;
use super::ready::{Stage, Started};
use super::timing::{Jitter, Timing};
use super::wire::{self, InvalidMessage};
use crate::id::{LogIndex, MemberId, Position, Term};
use crate::state::Configuration;
use crate::state::request::REQUEST_BYTES_MAX;

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::{ProposeError as Unproposed, RaftStatus as Standing};

/// Maximum bytes of entries in one message.
const BATCH_BYTES_MAX: u64 = 1024 * 1024;
/// Maximum bytes of committed entries passed to the state machine in one Ready iteration.
const COMMITTED_BYTES_MAX: u64 = 8 * 1024 * 1024;
/// Maximum number of unacknowledged messages to one member.
const IN_FLIGHT_MAX: usize = 128;
/// The number of bytes by which a leader may exceed its limit on uncommitted log entries. They are reserved for the
/// command that turns off cross-region commit, which unblocks all pending entries. Equal to the maximum request size.
const URGENT_BYTES_MAX: u64 = REQUEST_BYTES_MAX as u64;

/// Receives the effects of the Ready loop, in the order in which they occur.
pub trait Handler {
    /// A fatal error.
    type Error: From<LogError>;

    /// Sends a message to another member. It may be lost.
    fn send(&mut self, to: MemberId, message: LogMessage);

    /// Applies a committed command. Empty bytes are a new leader's no-op entry.
    fn command(&mut self, at: Position, bytes: &[u8]) -> Result<(), Self::Error>;

    /// Applies a committed configuration change.
    fn configuration(&mut self, at: Position, new: Configuration, context: &[u8]) -> Result<(), Self::Error>;

    /// Reports a read index: the read with this token may be served once `index` is applied.
    fn read(&mut self, token: &[u8], index: LogIndex);

    /// Durably stores the received Raft snapshot for position `at` as a new generation of the state file, and returns
    /// the log's new compaction point. The handler must not use the new state until `installed` is called.
    fn install(&mut self, at: Position) -> Result<CompactionPoint, Self::Error>;

    /// Called once the Raft log refers to the newly installed Raft snapshot. The previous state file is then obsolete.
    fn installed(&mut self) -> Result<(), Self::Error>;
}

/// A member's Raft role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Follows a leader, if it knows one.
    Follower,
    /// Requests votes or pre-votes.
    Candidate,
    /// Leads the Raft group.
    Leader,
}

/// A member's current Raft status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RaftStatus {
    /// The member's Raft role.
    pub role: Role,
    /// The member's current term.
    pub term: Term,
    /// The leader, if the member knows one.
    pub leader: Option<MemberId>,
    /// The highest log index that the member knows to be committed.
    pub committed: LogIndex,
    /// The index of the last entry in the member's log.
    pub last: LogIndex,
}

/// Why a proposal was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// This member is not the leader.
    #[error("this member is not the leader")]
    NotLeader {
        /// The leader, if known.
        leader: Option<MemberId>,
    },
    /// Too many log entries are uncommitted, or a leadership transfer or another membership change is in progress.
    #[error("the leader is temporarily not accepting requests")]
    Busy,
}

/// A member's replication progress, as the leader sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The member.
    pub member: MemberId,
    /// The log entries up to this index are known to be on the member's disk.
    pub matched: LogIndex,
    /// Whether the member has responded since the leader's last quorum check.
    pub is_active: bool,
    /// Whether the member is waiting for a Raft snapshot.
    pub needs_snapshot: bool,
}

/// A member's Raft node and log.
pub struct Group {
    me: MemberId,
    pub(super) node: RawNode<LogCache>,
    log: Log,
    jitter: Jitter,
    quiet_ticks: u32,
    uncommitted_bytes_max: u64,
}

/// The timing and limits of a Raft node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupConfig {
    /// Heartbeat and election timing.
    pub timing: Timing,
    /// Maximum bytes of uncommitted entries on a leader. Further proposals are rejected, which bounds memory use.
    pub uncommitted_bytes_max: u64,
}

impl Group {
    /// Restarts the Raft node from an opened log. `applied` is the position of the last entry applied to the state, and
    /// `configuration` is the membership at that position.
    pub fn resume(
        opened: OpenedLog,
        me: MemberId,
        applied: Position,
        configuration: &Configuration,
        group: GroupConfig,
        seed: u64,
    ) -> Result<Self, LogError> {
        let GroupConfig { timing, uncommitted_bytes_max } = group;
        let OpenedLog { log, mut cache, .. } = opened;
        cache.configure(wire::conf_state(configuration));
        let config = Config {
            id: me.number(),
            applied: applied.index.0,
            election_tick: timing.election_ticks_min as usize,
            min_election_tick: timing.election_ticks_min as usize,
            max_election_tick: timing.election_ticks_max as usize,
            heartbeat_tick: timing.heartbeat_ticks as usize,
            pre_vote: true,
            check_quorum: true,
            read_only_option: ReadOnlyOption::Safe,
            max_size_per_msg: BATCH_BYTES_MAX,
            max_inflight_msgs: IN_FLIGHT_MAX,
            // The `raft` crate requires this limit to be at least the size of one message. The exact
            // `uncommitted_bytes_max` is enforced in `propose`.
            max_uncommitted_size: uncommitted_bytes_max.max(BATCH_BYTES_MAX).saturating_add(URGENT_BYTES_MAX),
            max_committed_size_per_ready: COMMITTED_BYTES_MAX,
            ..Config::default()
        };
        // The `raft` crate rejects inconsistent settings, and an applied index outside the log.
        let node = RawNode::new(&config, cache, &super::trace::logger()).map_err(|_| LogError::Unusable)?;
        let jitter = Jitter::new(timing, seed);
        let mut group = Self { me, node, log, jitter, quiet_ticks: 0, uncommitted_bytes_max };
        group.set_election_timeout();
        Ok(group)
    }

    /// Returns the member's current Raft status.
    pub fn standing(&self) -> RaftStatus {
        let raft = &self.node.raft;
        let role = match raft.state {
            StateRole::Leader => Role::Leader,
            StateRole::Follower => Role::Follower,
            StateRole::Candidate | StateRole::PreCandidate => Role::Candidate,
        };
        RaftStatus {
            role,
            term: Term(raft.term),
            leader: MemberId::from_number(raft.leader_id),
            committed: LogIndex(raft.raft_log.committed),
            last: LogIndex(raft.raft_log.last_index()),
        }
    }

    /// Returns the replication progress of each member. Meaningful only on a leader.
    pub fn progress(&self) -> Vec<Progress> {
        let mut all: Vec<Progress> = self
            .node
            .raft
            .prs()
            .iter()
            .filter_map(|(id, progress)| {
                Some(Progress {
                    member: MemberId::from_number(*id)?,
                    matched: LogIndex(progress.matched),
                    is_active: progress.recent_active || *id == self.me.number(),
                    needs_snapshot: progress.state == raft::ProgressState::Snapshot,
                })
            })
            .collect();
        all.sort_by_key(|progress| progress.member);
        all
    }

    /// The log on disk.
    pub const fn log(&self) -> &Log {
        &self.log
    }

    /// The hard state as it is on disk.
    pub const fn durable(&self) -> DurableRaftState {
        self.log.hard()
    }

    /// Total size of the entries in memory.
    pub fn entry_bytes(&self) -> usize {
        self.node.store().bytes()
    }

    /// Advances one tick.
    pub fn tick(&mut self) -> Result<(), LogError> {
        self.node.tick();
        self.set_election_timeout();
        self.log.prepare()?;
        self.quiet_ticks = self.quiet_ticks.saturating_add(1);
        if self.quiet_ticks == 2 {
            self.log.attest()?;
        }
        Ok(())
    }

    /// Starts an election immediately, for a member that is the only voter. The `raft` crate refuses to do so while a
    /// committed membership change is unapplied.
    pub fn campaign(&mut self) {
        drop(self.node.campaign());
    }

    /// Handles a message from an authenticated member. New log entries are accepted only if `takes_entries` is set and
    /// the log has disk space.
    pub fn receive(&mut self, from: MemberId, message: LogMessage, takes_entries: bool) -> Result<(), Verdict> {
        let malformed = |error: InvalidMessage| Verdict::Malformed { what: error.what };
        let mut message = wire::from_wire(message, from, self.me).map_err(malformed)?;
        ingress::check(&mut message, &self.node.raft)?;
        let is_append = message.get_msg_type() == MessageType::MsgAppend && !message.entries.is_empty();
        if is_append && !(takes_entries && self.log.has_room()) {
            // The new entries might not fit on disk or in memory. Drop the message, as if this member were down.
            return Ok(());
        }
        self.step(message);
        Ok(())
    }

    /// Proposes a command, and returns the log position that it will have if it commits.
    pub fn propose(&mut self, bytes: Vec<u8>) -> Result<Position, ProposeError> {
        self.require_leader()?;
        self.require_uncommitted_room(bytes.len())?;
        self.propose_urgent(bytes)
    }

    /// Proposes a command even if the limit on uncommitted bytes is reached. Meant for a command that lets the pending
    /// log entries commit, by turning off cross-region commit. Only `URGENT_BYTES_MAX` extra bytes are reserved for it.
    pub fn propose_urgent(&mut self, bytes: Vec<u8>) -> Result<Position, ProposeError> {
        self.require_room()?;
        let proposed = self.node.propose(Vec::new(), bytes);
        self.proposed(proposed.is_ok())
    }

    /// Proposes a membership change. An empty change ends joint consensus.
    pub(super) fn propose_change(&mut self, change: ConfChangeV2, context: Vec<u8>) -> Result<Position, ProposeError> {
        self.require_room()?;
        self.require_uncommitted_room(context.len())?;
        if self.node.raft.has_pending_conf() {
            return Err(ProposeError::Busy);
        }
        let proposed = self.node.propose_conf_change(context, change);
        self.proposed(proposed.is_ok())
    }

    /// Requests a read index for a linearizable read. The response arrives through the [`Handler`], or not at all.
    pub fn read(&mut self, token: Vec<u8>) -> Result<(), ProposeError> {
        self.require_leader()?;
        if !self.node.raft.commit_to_current_term() {
            return Err(ProposeError::Busy);
        }
        self.node.read_index(token);
        Ok(())
    }

    /// Transfers leadership, if the target can take over within an election timeout. This is allowed on a full disk,
    /// since the target may have space.
    pub fn transfer(&mut self, to: MemberId) -> Result<(), ProposeError> {
        self.require_leader()?;
        self.node.transfer_leader(to.number());
        Ok(())
    }

    /// Reports that a member is currently unreachable.
    pub fn unreachable(&mut self, member: MemberId) {
        self.node.report_unreachable(member.number());
        self.set_election_timeout();
    }

    /// Reports the result of a Raft snapshot transfer.
    pub fn snapshot_sent(&mut self, to: MemberId, is_done: bool) {
        let status = if is_done { SnapshotStatus::Finish } else { SnapshotStatus::Failure };
        self.node.report_snapshot(to.number(), status);
        self.set_election_timeout();
    }

    /// Makes a prepared Raft snapshot available to members that need one. `None` withdraws the previously offered
    /// snapshot.
    pub fn offer(&mut self, facts: Option<&SnapshotFacts>) -> Result<(), InvalidMessage> {
        let snapshot = facts.map(wire::snapshot_from_wire).transpose()?;
        self.node.mut_store().offer(snapshot);
        Ok(())
    }

    /// Whether a member needs a Raft snapshot that is not prepared yet.
    pub fn is_snapshot_wanted(&self) -> bool {
        self.node.store().is_snapshot_wanted()
    }

    /// Makes the commit index durable up to `index`. Needed before the state is flushed, so that the state on disk is
    /// never ahead of the commit index on disk.
    pub fn settle_commit(&mut self, index: LogIndex) -> Result<(), LogError> {
        if self.log.hard().commit >= index {
            return Ok(());
        }
        // Change only the commit index: the node's in-memory hard state may depend on entries that are not durable.
        let hard = DurableRaftState { commit: index, ..self.log.hard() };
        self.log.append(&Payload { hard: Some(hard), ..Payload::default() })
    }

    /// Removes the Raft log entries up to `floor`. The state file must already contain their effects.
    pub fn compact(&mut self, floor: CompactionPoint) -> Result<(), LogError> {
        if floor.position.index <= self.log.floor().position.index {
            return Ok(());
        }
        self.log.compact(floor)?;
        self.node.mut_store().compact(floor);
        Ok(())
    }

    /// The term of an entry that the log still has.
    pub fn term_at(&self, index: LogIndex) -> Option<Term> {
        self.node.store().term_at(index.0).map(Term)
    }

    /// The term and hash of an entry that the log still has, for comparing logs.
    pub fn fingerprint(&self, index: LogIndex) -> Option<(Term, [u8; 32])> {
        self.node.store().fingerprint(index.0)
    }

    /// Runs the Ready loop until there is nothing left to do.
    pub fn turn<H: Handler>(&mut self, handler: &mut H) -> Result<(), H::Error> {
        while let Some(mut begun) = Started::of(&mut self.node) {
            self.quiet_ticks = 0;
            Self::send(begun.immediate(), handler);
            for read in begun.reads() {
                handler.read(&read.request_ctx, LogIndex(read.index));
            }
            let mut installed = None;
            let writable = match begun.stage() {
                Stage::Writable(writable) => writable,
                Stage::PendingSnapshot(arriving) => {
                    let metadata = arriving.metadata();
                    let at = Position { index: LogIndex(metadata.index), term: Term(metadata.term) };
                    let configuration = metadata.get_conf_state().clone();
                    let floor = handler.install(at)?;
                    let writable = arriving.install(&mut self.log, floor)?;
                    handler.installed()?;
                    self.node.mut_store().reset(floor, configuration);
                    installed = Some(at.index);
                    writable
                }
            };
            #[cfg(feature = "mutants")]
            let writable = Self::send_before_persist(writable, handler);
            let mut persisted = writable.persist(&mut self.log)?;
            Self::send(persisted.messages(), handler);
            let committed = persisted.committed();
            let advanced = persisted.advance(&mut self.node);
            if let Some(index) = installed {
                self.node.advance_apply_to(index.0);
            }
            Self::send(advanced.messages, handler);
            self.apply(committed, handler)?;
            self.apply(advanced.committed, handler)?;
            self.set_election_timeout();
        }
        Ok(())
    }

    /// A mutant (a bug injected by tests): sends votes and acknowledgements before they are durable.
    #[cfg(feature = "mutants")]
    fn send_before_persist<H: Handler>(mut writable: Writable, handler: &mut H) -> Writable {
        if mutant::is_active(Mutant::PromiseBeforeLog) {
            Self::send(writable.take_unpersisted_messages(), handler);
        }
        writable
    }

    fn apply<H: Handler>(&mut self, entries: Vec<Entry>, handler: &mut H) -> Result<(), H::Error> {
        let Some(last) = entries.last().map(|entry| entry.index) else { return Ok(()) };
        for entry in entries {
            let at = Position { index: LogIndex(entry.index), term: Term(entry.term) };
            let is_left_unsettled = mutant::is_active(Mutant::ConfigurationUnsettled);
            if entry.get_entry_type() == EntryType::EntryConfChangeV2 && !is_left_unsettled {
                // The voters change here. Persist the commit index first. Otherwise a restarted member might not know
                // that this entry is committed, and could lead with a majority of only the old voters.
                self.settle_commit(at.index)?;
            }
            match apply_change_entry(&mut self.node, &entry) {
                Some(configuration) => handler.configuration(at, configuration, &entry.context)?,
                None if entry.get_entry_type() == EntryType::EntryNormal => handler.command(at, &entry.data)?,
                None => handler.command(at, &[])?,
            }
        }
        self.node.advance_apply_to(last);
        self.step_down_if_removed();
        Ok(())
    }

    /// Makes this member step down if it is the leader but no longer a voter. The `raft` crate would let it keep
    /// leading, and panic on the next acknowledgement.
    fn step_down_if_removed(&mut self) {
        let raft = &mut self.node.raft;
        if raft.state == StateRole::Leader && !raft.promotable() {
            raft.become_follower(raft.term, raft::INVALID_ID);
        }
    }

    fn send<H: Handler>(messages: Vec<Message>, handler: &mut H) {
        for message in super::merge::appends(messages) {
            let Some(to) = MemberId::from_number(message.to) else { continue };
            if let Some(message) = wire::to_wire(message) {
                handler.send(to, message);
            }
        }
    }

    fn step(&mut self, message: Message) {
        // An error means that the message is late or from an unknown peer. Raft tolerates its loss.
        drop(self.node.step(message));
        self.set_election_timeout();
    }

    fn proposed(&mut self, is_done: bool) -> Result<Position, ProposeError> {
        if !is_done {
            return Err(ProposeError::Busy);
        }
        let raft = &self.node.raft;
        Ok(Position { index: LogIndex(raft.raft_log.last_index()), term: Term(raft.term) })
    }

    fn require_leader(&self) -> Result<(), ProposeError> {
        if self.node.raft.state == StateRole::Leader {
            return Ok(());
        }
        Err(ProposeError::NotLeader { leader: self.standing().leader })
    }

    /// Requires that this member is the leader and has disk space for new entries.
    fn require_room(&self) -> Result<(), ProposeError> {
        self.require_leader()?;
        if self.log.has_room() { Ok(()) } else { Err(ProposeError::Busy) }
    }

    /// Fails with `Busy` if adding `bytes` would exceed the limit on uncommitted log entries. Any size is accepted
    /// while no entries are uncommitted.
    fn require_uncommitted_room(&self, bytes: usize) -> Result<(), ProposeError> {
        let held = self.node.raft.uncommitted_size();
        let is_much = held > 0 && (held + bytes) as u64 > self.uncommitted_bytes_max;
        if is_much { Err(ProposeError::Busy) } else { Ok(()) }
    }

    /// Sets the node's election timeout from our seeded generator. The `raft` crate's own random choice can't be
    /// replayed.
    fn set_election_timeout(&mut self) {
        let raft = &mut self.node.raft;
        let ticks = self.jitter.election_ticks(raft.term, raft.state as u8, raft.leader_id);
        raft.set_randomized_election_timeout(ticks as usize);
    }
}

/// Applies a configuration change entry and returns the new configuration. `None` for any other entry or an invalid
/// change.
pub(super) fn apply_change_entry(node: &mut RawNode<LogCache>, entry: &Entry) -> Option<Configuration> {
    if entry.get_entry_type() != EntryType::EntryConfChangeV2 {
        return None;
    }
    let change = super::membership::decode(&entry.data)?;
    let state = node.apply_conf_change(&change).ok()?;
    Some(wire::configuration(&state))
}
