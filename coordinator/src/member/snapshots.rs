//! Sends and installs Raft snapshots.
//!
//! A member may need log entries that the leader has already discarded. The leader then sends it a *Raft snapshot*,
//! which is a copy of the whole state:
//!
//! 1. The leader copies its state file. The database (redb) modifies that file in place, so no changes are flushed to
//!    it during the copy.
//! 2. Flushes resume, while the leader converts the copy to the snapshot format and verifies it.
//! 3. The leader offers the snapshot to Raft, and then sends it.
//! 4. The receiver stores the snapshot in a temporary file, and verifies it before passing it to Raft.
//! 5. The receiver switches to the new state atomically, with a single write to its Raft log.

use std::collections::VecDeque;
use std::sync::Arc;

use strongroom_proto::peers::v1::envelope::Content;
use strongroom_proto::peers::v1::{Envelope, LogMessage, SnapshotFacts};

use super::corruption::Integrity;
use super::event::{Answer, Outbox, SnapshotJob, Ticket};
use super::flush::RETRY_TICKS;
use super::incoming::Staged;
use super::job::{CopyJob, Job};
use super::packing::{PackError, PackJob, Packed};
use super::temporary_file::TemporaryFile;
use super::{Core, Member, MemberError};
use crate::id::{MemberId, Position};
use crate::raft::Role;
use crate::state::{Base, Machine, StateDigest};
use crate::store::{self, StoreError};

/// Maximum number of queued requests to copy the state for a backup.
const COPY_REQUESTS_MAX: usize = 4;

/// A member's Raft snapshots: the one that it prepares for other members, and the one that it has received but not yet
/// installed.
#[derive(Default)]
pub(super) struct Snapshots {
    copying: Option<Copying>,
    packing: Option<Packing>,
    prepared: Option<Prepared>,
    pub(super) staged: Option<Box<Staged>>,
    counter: u64,
    /// Queued requests to copy the state for a backup.
    asked: VecDeque<Ticket>,
    /// Ticks until the next attempt to copy the state file after a failure. State flushes continue in the meantime.
    pause_ticks: u32,
    /// The number of Raft snapshot transfers in progress. The `prepared` snapshot does not expire during a transfer.
    being_sent: u32,
    /// Members to which Raft tried to send a snapshot that was no longer available. Raft must be told that these
    /// transfers failed.
    unsent: Vec<MemberId>,
}

/// A copy of the state file that is still being written, with the metadata of that state.
struct Copying {
    facts: SnapshotFacts,
    generation: u64,
    digest: StateDigest,
    /// The backup request that this copy of the state is for, or `None` if the copy is a Raft snapshot for other
    /// members.
    asked: Option<Ticket>,
}

/// A copy of the state file that is being converted to the portable format of a Raft snapshot.
struct Packing {
    facts: SnapshotFacts,
    /// Keeps the packing job running. Dropping the member drops this handle, which cancels the job.
    _wanted: Arc<()>,
}

/// A Raft snapshot that is ready to be sent to other members.
struct Prepared {
    facts: SnapshotFacts,
    file: TemporaryFile,
    idle_ticks: u32,
}

impl Snapshots {
    pub(super) const fn is_copying(&self) -> bool {
        self.copying.is_some()
    }

    /// Returns the log index of the outgoing Raft snapshot, or `otherwise` if there is none. The snapshot's recipients
    /// will need the log entries after that index.
    pub(super) fn needed_from(&self, otherwise: u64) -> u64 {
        let facts = self.prepared.as_ref().map(|prepared| &prepared.facts);
        let facts = facts.or(self.packing.as_ref().map(|packing| &packing.facts));
        let facts = facts.or(self.copying.as_ref().map(|copying| &copying.facts));
        facts.map_or(otherwise, |facts| facts.index)
    }

    /// Returns the job that sends the prepared Raft snapshot to `to`, if the message in `envelope` refers to that
    /// snapshot.
    pub(super) fn job(&mut self, to: MemberId, envelope: Envelope) -> Option<SnapshotJob> {
        let Some(Content::Log(LogMessage { snapshot: Some(facts), .. })) = &envelope.content else { return None };
        let index = facts.index;
        let Some(prepared) = self.prepared.as_mut().filter(|prepared| prepared.facts.index == index) else {
            self.unsent.push(to);
            return None;
        };
        prepared.idle_ticks = 0;
        self.being_sent += 1;
        Some(SnapshotJob { to, path: prepared.file.path().to_owned(), envelope })
    }

    /// Records that the transfer of a Raft snapshot finished, successfully or not.
    pub(super) fn sent(&mut self) {
        self.being_sent = self.being_sent.saturating_sub(1);
    }

    /// Takes the list of members to which Raft tried to send a snapshot that was no longer available.
    pub(super) fn take_unsent(&mut self) -> Vec<MemberId> {
        std::mem::take(&mut self.unsent)
    }

    /// Drops the received Raft snapshot if it is still staged, which means that Raft did not accept it.
    pub(super) fn forget_unused(&mut self) {
        self.staged = None;
    }
}

impl Member {
    /// Starts copying the state file if a Raft snapshot or a state backup is needed. Drops a prepared Raft snapshot
    /// that has been unused for too long.
    pub(super) fn tick_snapshots(&mut self, out: &mut dyn Outbox) -> Result<(), MemberError> {
        self.core.snapshots.pause_ticks = self.core.snapshots.pause_ticks.saturating_sub(1);
        let is_asked = !self.core.snapshots.asked.is_empty();
        if (self.needs_copy() || is_asked) && !self.core.snapshots.is_copying() {
            self.begin_copy(out)?;
        }
        let Some(prepared) = &mut self.core.snapshots.prepared else { return Ok(()) };
        prepared.idle_ticks += u32::from(self.core.snapshots.being_sent == 0);
        if prepared.idle_ticks > self.config.copy_ticks_max {
            self.withdraw_copy();
        }
        Ok(())
    }

    /// Whether another member needs a Raft snapshot, and this member may now start copying its state file to make one.
    pub(super) fn needs_copy(&self) -> bool {
        let snapshots = &self.core.snapshots;
        let is_leader = self.standing.role == Role::Leader;
        // Don't copy a state that may be corrupt: each new copy would fail verification again.
        let is_sound = matches!(self.core.integrity, Integrity::Intact | Integrity::Rescanned);
        let is_free = snapshots.pause_ticks == 0 && snapshots.packing.is_none();
        self.group.is_snapshot_wanted() && is_leader && is_sound && is_free
    }

    fn begin_copy(&mut self, out: &mut dyn Outbox) -> Result<(), MemberError> {
        if self.core.flushing.is_some() && !self.core.is_waiting() {
            return Ok(());
        }
        // The state file reflects the last flush, not the last applied log entry. A member that was added since that
        // flush could not use a copy of the file, so flush first if the membership has changed.
        let flushed = Machine::open(Arc::clone(&self.core.store) as Arc<dyn Base>)?;
        if flushed.configuration() != self.core.machine.configuration() {
            return self.flush_if_due(true, out);
        }
        let asked = self.core.snapshots.asked.pop_front();
        if asked.is_none() {
            self.withdraw_copy();
        }
        let core = &mut self.core;
        let to = core.new_temporary_file("copy");
        let position = flushed.position();
        let facts = SnapshotFacts {
            index: position.index.0,
            term: position.term.0,
            configuration: Some(crate::raft::configuration_to_wire(flushed.configuration())),
            state_digest: flushed.digest().to_bytes().to_vec().into(),
            ..SnapshotFacts::default()
        };
        core.snapshots.copying = Some(Copying { facts, generation: core.generation, digest: flushed.digest(), asked });
        out.work(Job::Copy(CopyJob { from: store::path(core.generation), to }));
        Ok(())
    }

    /// Queues a request to copy the state for a backup.
    pub(super) fn request_copy(&mut self, ticket: Ticket, out: &mut dyn Outbox) {
        let asked = &mut self.core.snapshots.asked;
        if asked.len() >= COPY_REQUESTS_MAX {
            out.answer(ticket, Answer::Busy);
        } else {
            asked.push_back(ticket);
        }
    }

    pub(super) fn copied(&mut self, result: Result<TemporaryFile, StoreError>, out: &mut dyn Outbox) {
        let Some(Copying { facts, generation, digest, asked }) = self.core.snapshots.copying.take() else { return };
        match (result, asked) {
            (Ok(copy), Some(ticket)) => out.copy_ready(ticket, copy),
            (Ok(copy), None) => {
                let (to, wanted) = (self.core.new_temporary_file("packed"), Arc::new(()));
                out.work(Job::Pack(PackJob { copy, to, generation, digest, wanted: Arc::downgrade(&wanted) }));
                self.core.snapshots.packing = Some(Packing { facts, _wanted: wanted });
            }
            // A full disk must not stop a leader. The member or caller that needs the copy waits.
            (Err(error), asked) => {
                tracing::warn!(%error, "the state could not be copied");
                match asked {
                    Some(ticket) => out.answer(ticket, Answer::Busy),
                    None => self.core.snapshots.pause_ticks = RETRY_TICKS,
                }
            }
        }
    }

    pub(super) fn packed(&mut self, generation: u64, result: Result<Packed, PackError>) -> Result<(), MemberError> {
        let packing = self.core.snapshots.packing.take();
        if generation != self.core.generation {
            // The member's state was replaced while this Raft snapshot was being packed, so the result is obsolete.
            return Ok(());
        }
        match (result, packing) {
            (Ok(Packed { file, bytes, digest }), Some(Packing { mut facts, .. })) => {
                facts.file_bytes = bytes;
                facts.file_digest = digest.to_vec().into();
                self.group.offer(Some(&facts)).ok();
                self.core.snapshots.prepared = Some(Prepared { facts, file, idle_ticks: 0 });
                self.core.record_copy_result(true)
            }
            (Ok(_), None) => Ok(()),
            (Err(error), _) => {
                tracing::warn!(%error, "the state could not be packed for another member");
                self.core.snapshots.pause_ticks = RETRY_TICKS;
                if error.is_damage() { self.core.record_copy_result(false) } else { Ok(()) }
            }
        }
    }

    fn withdraw_copy(&mut self) {
        if self.core.snapshots.prepared.take().is_some() {
            self.group.offer(None).ok();
        }
    }

    /// Passes a staged snapshot to Raft, which may install it in the next Ready iteration.
    pub(super) fn staged(&mut self, staged: Box<Staged>) -> Result<(), MemberError> {
        if self.core.snapshots.staged.is_some() {
            // Ignore the new Raft snapshot. Raft may have accepted the previous one, which must stay staged until the
            // Ready iteration ends.
            return Ok(());
        }
        let envelope = staged.envelope.clone();
        self.core.snapshots.staged = Some(staged);
        let from = self.sender(&envelope);
        match (from, envelope.content) {
            (Some(from), Some(Content::Log(message))) => self.step(from, message),
            _ => Ok(()),
        }
    }
}

impl Core {
    /// Takes the received Raft snapshot that awaits installation, if it is at log position `at`.
    pub(super) fn take_staged(&mut self, at: Position) -> Option<Box<Staged>> {
        self.snapshots.staged.take_if(|staged| staged.machine.position() == at)
    }

    /// Returns a temporary file with a unique name.
    fn new_temporary_file(&mut self, kind: &str) -> TemporaryFile {
        self.snapshots.counter += 1;
        let name = format!("{kind}-{:016x}-{}", self.identity.boot, self.snapshots.counter);
        TemporaryFile::new(&self.disk, store::staged_path(&name), self.lock.clone())
    }
}
