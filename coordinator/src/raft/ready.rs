//! Ensures at compile time that no Raft message is sent before the data that it depends on is durable.
//!
//! The `raft` crate returns its work in batches, each called a `Ready`. A batch must be processed in this order (see
//! the crate's documentation, and §3.8 and §10.2.1 of Ongaro's Raft thesis):
//!
//! 1. If this member is the leader, send its messages. They can travel while it writes to its own disk.
//! 2. Write to disk: first a received Raft snapshot, if there is one, and then the log entries.
//! 3. Send the messages that depend on that write, such as votes and acknowledgements.
//! 4. Apply the committed entries, and send any remaining messages.
//!
//! Each stage is a type that consumes the previous one. The messages of step 3 are accessible only from [`Persisted`],
//! which only a successful log write creates. The types and their transitions, with the step numbers:
//!
//! ```text
//! Started (1) ── no snapshot ──► Writable (2) ── persist() ──► Persisted (3) ── advance() ──► Advanced (4)
//!    │                              ▲ install()
//!    └── snapshot ─────────► PendingSnapshot (2)
//! ```

use raft::eraftpb::{Entry, Message, SnapshotMetadata};
use raft::{RawNode, ReadState, Ready};
use strongroom_platform::mutant::{self, Mutant};

use super::frame::Payload;
use super::log::{CompactionPoint, DurableRaftState, Log, LogError};
use super::log_cache::LogCache;
use super::wire::hard_from_raft;

/// An iteration of the Raft Ready loop that has started. The `RawNode` must not be used until `advance` has finished
/// the iteration.
pub(super) struct Started {
    ready: Ready,
}

/// The stage of a Raft Ready iteration that follows `Started`. Nothing has been written to disk yet.
pub(super) enum Stage {
    /// A received Raft snapshot must replace the log and the state before any entries are written.
    PendingSnapshot(PendingSnapshot),
    /// There is no Raft snapshot to install, so any new log entries can be written directly.
    Writable(Writable),
}

/// A Raft Ready iteration with a received Raft snapshot that is not installed yet.
pub(super) struct PendingSnapshot {
    ready: Ready,
}

/// A Raft Ready iteration whose entries and hard state are not written yet.
pub(super) struct Writable {
    ready: Ready,
    is_installed: bool,
}

/// A Raft Ready iteration whose entries and hard state are durable.
pub(super) struct Persisted {
    ready: Ready,
}

/// A finished Raft Ready iteration, with the messages still to send and the entries still to apply.
pub(super) struct Advanced {
    pub(super) messages: Vec<Message>,
    pub(super) committed: Vec<Entry>,
}

impl Started {
    /// Starts a Raft Ready iteration, if the node has work.
    pub(super) fn of(node: &mut RawNode<LogCache>) -> Option<Self> {
        node.has_ready().then(|| Self { ready: node.ready() })
    }

    /// Takes the messages that may be sent before the log is written to disk. Only a leader has such messages.
    pub(super) fn immediate(&mut self) -> Vec<Message> {
        self.ready.take_messages()
    }

    /// Takes the reads whose read index is now known.
    pub(super) fn reads(&mut self) -> Vec<ReadState> {
        self.ready.take_read_states()
    }

    /// Moves to the next stage, depending on whether there is a Raft snapshot to install.
    pub(super) fn stage(self) -> Stage {
        let Self { ready } = self;
        if ready.snapshot().is_empty() {
            Stage::Writable(Writable { ready, is_installed: false })
        } else {
            Stage::PendingSnapshot(PendingSnapshot { ready })
        }
    }
}

impl PendingSnapshot {
    /// The snapshot's metadata.
    pub(super) fn metadata(&self) -> &SnapshotMetadata {
        self.ready.snapshot().get_metadata()
    }

    /// Resets the log so that it starts after the received Raft snapshot, by writing one frame. The snapshot must
    /// already be durable as the state file of `floor.generation`.
    pub(super) fn install(self, log: &mut Log, floor: CompactionPoint) -> Result<Writable, LogError> {
        let Self { ready } = self;
        if !mutant::is_active(Mutant::LogKeptAtInstall) {
            let hard = ready.hs().map_or(log.hard(), hard_from_raft);
            // Log entries that arrived together with the Raft snapshot are not written yet, so the commit index on disk
            // must not cover them.
            let commit = hard.commit.min(floor.position.index);
            log.reset(DurableRaftState { commit, ..hard }, floor)?;
        }
        Ok(Writable { ready, is_installed: true })
    }
}

impl Writable {
    /// Prematurely takes the messages that must wait until the log is written to disk. Used only by a mutant (a bug
    /// injected by tests).
    #[cfg(feature = "mutants")]
    pub(super) fn take_unpersisted_messages(&mut self) -> Vec<Message> {
        self.ready.take_persisted_messages()
    }

    /// Writes the new entries and the current term, vote and commit index to the log in one frame (a single write). A
    /// large batch takes several frames, and only the last frame advances the commit index.
    ///
    /// If only the commit index has changed, nothing is written. The index becomes durable with a later batch, or when
    /// an operation that depends on it calls `settle_commit`.
    pub(super) fn persist(self, log: &mut Log) -> Result<Persisted, LogError> {
        let is_written_by_install = self.is_installed && self.ready.entries().is_empty();
        if self.ready.must_sync() && !is_written_by_install {
            let is_forgotten = mutant::is_active(Mutant::HardStateForgotten);
            let hard = self.ready.hs().filter(|_| !is_forgotten).map(hard_from_raft);
            append(log, hard, self.ready.entries())?;
        }
        Ok(Persisted { ready: self.ready })
    }
}

/// Maximum bytes of entries in one frame, unless a single entry is larger.
const FRAME_BYTES: usize = 4 * 1024 * 1024;

fn append(log: &mut Log, hard: Option<DurableRaftState>, entries: &[Entry]) -> Result<(), LogError> {
    let mut rest = entries;
    loop {
        let mut bytes = 0;
        let fitting = rest.iter().take_while(|entry| {
            bytes += entry.data.len() + entry.context.len() + size_of::<Entry>();
            bytes <= FRAME_BYTES
        });
        let (now, later) = rest.split_at(fitting.count().max(1).min(rest.len()));
        let commit = log.hard().commit;
        let hard = if later.is_empty() { hard } else { hard.map(|hard| DurableRaftState { commit, ..hard }) };
        log.append(&Payload { hard, entries: now.to_vec(), ..Payload::default() })?;
        if later.is_empty() {
            return Ok(());
        }
        rest = later;
    }
}

impl Persisted {
    /// Takes the messages that had to wait for the disk.
    pub(super) fn messages(&mut self) -> Vec<Message> {
        self.ready.take_persisted_messages()
    }

    /// Takes the entries that were committed before this iteration.
    pub(super) fn committed(&mut self) -> Vec<Entry> {
        self.ready.take_committed_entries()
    }

    /// Adds the durable entries to the log cache, and finishes the iteration.
    pub(super) fn advance(mut self, node: &mut RawNode<LogCache>) -> Advanced {
        node.mut_store().append(&self.ready.take_entries());
        let mut light = node.advance_append(self.ready);
        Advanced { messages: light.take_messages(), committed: light.take_committed_entries() }
    }
}
