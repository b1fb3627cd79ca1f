//! Flushes the state's changes from memory to the state store, and then removes (compacts) the flushed log entries.
//!
//! This module decides when a flush starts. It also limits the backlog of unflushed changes: above the limit, new
//! proposals are rejected. If the disk is full, the flush is retried, and the unflushed rows stay readable meanwhile.
//!
//! Before a flush, the log writes its commit index to disk, so that a crash can't leave the state ahead of that index.

use std::sync::Arc;

use strongroom_platform::mutant::{self, Mutant};

use super::event::Outbox;
use super::job::{FlushJob, Job};
use super::{Core, Member, MemberError};
use crate::id::{LogIndex, Position};
use crate::raft::log::CompactionPoint;
use crate::state::Frozen;
use crate::store::StoreError;

/// New proposals are rejected while the number of unflushed state rows exceeds this multiple of `flush_rows_max`.
const BEHIND_MAX: usize = 16;
/// New proposals are rejected while the Raft log's size exceeds this multiple of `log_bytes_max`.
const LOG_BEHIND_MAX: usize = 2;
/// Ticks between retries of a flush that failed on a full disk.
pub(super) const RETRY_TICKS: u32 = 20;

/// An unfinished flush of applied changes to the state store.
pub(super) struct Flushing {
    frozen: Frozen,
    /// Whether the flush is waiting for disk space, with no job running.
    is_waiting: bool,
}

impl Member {
    /// Whether the backlog of unflushed state exceeds its limits.
    pub(super) fn is_behind(&self) -> bool {
        self.core.machine.changed_rows() > BEHIND_MAX.saturating_mul(self.config.flush_rows_max)
            || self.group.entry_bytes() > LOG_BEHIND_MAX.saturating_mul(self.config.log_bytes_max)
    }

    /// Starts a flush when enough has changed or enough time has passed. With `is_forced`, any change is enough.
    ///
    /// Copying the state file for another member takes priority, because the file can be copied only between two
    /// flushes.
    pub(super) fn flush_if_due(&mut self, is_forced: bool, out: &mut dyn Outbox) -> Result<(), MemberError> {
        if self.core.snapshots.is_copying() || (self.needs_copy() && !is_forced) {
            return Ok(());
        }
        if let Some(flushing) = &mut self.core.flushing {
            if flushing.is_waiting && self.flush_ticks >= RETRY_TICKS {
                flushing.is_waiting = false;
                let frozen = flushing.frozen.clone();
                self.begin_flush(frozen, out);
            }
            return Ok(());
        }
        let core = &mut self.core;
        if core.machine.position() == core.flushed {
            return Ok(());
        }
        let rows = core.machine.changed_rows();
        let is_due =
            rows >= self.config.flush_rows_max || (rows > 0 && self.flush_ticks >= self.config.flush_ticks_max);
        let behind = core.machine.position().index.0 - core.flushed.index.0;
        if !is_forced && !is_due && behind < self.config.flush_entries_max {
            return Ok(());
        }
        // Make the Raft commit index durable before flushing. Otherwise a crash could leave the flushed state ahead of
        // the commit index.
        if !mutant::is_active(Mutant::CommitUnsettled) {
            self.group.settle_commit(core.machine.position().index)?;
        }
        let Some(frozen) = core.machine.freeze() else { return Ok(()) };
        core.flushing = Some(Flushing { frozen: frozen.clone(), is_waiting: false });
        self.begin_flush(frozen, out);
        Ok(())
    }

    fn begin_flush(&mut self, frozen: Frozen, out: &mut dyn Outbox) {
        self.flush_ticks = 0;
        let core = &self.core;
        let quarantine_disk = (!core.is_sole_voter()).then(|| Arc::clone(&core.disk));
        let (store, lock) = (Arc::clone(&core.store), core.lock.clone());
        out.work(Job::Flush(FlushJob { quarantine_disk, store, generation: core.generation, frozen, lock }));
    }

    pub(super) fn flushed(&mut self, generation: u64, result: Result<(), StoreError>) -> Result<(), MemberError> {
        if generation != self.core.generation {
            // A Raft snapshot replaced the state during the flush, so the flush's result no longer matters.
            return Ok(());
        }
        if matches!(result, Err(StoreError::NoSpace))
            && let Some(flushing) = &mut self.core.flushing
        {
            tracing::warn!(
                index = %flushing.frozen.position.index,
                "no disk space to flush the state; waiting for space"
            );
            flushing.is_waiting = true;
            self.flush_ticks = 0;
            return Ok(());
        }
        result?;
        self.core.machine.thaw();
        if let Some(flushing) = self.core.flushing.take() {
            self.core.flushed = flushing.frozen.position;
        }
        self.compact()
    }

    /// Removes the Raft log entries whose changes are flushed, except for entries that another member is likely to need
    /// soon.
    fn compact(&mut self) -> Result<(), MemberError> {
        let is_past = mutant::is_active(Mutant::FloorPastFlush);
        let flushed = if is_past { self.core.machine.position() } else { self.core.flushed }.index.0;
        let is_full = self.group.entry_bytes() > self.config.log_bytes_max;
        let wanted = if is_full {
            // The log is over its memory limit, so compact all flushed entries. A member that is receiving a Raft
            // snapshot may lose the entries that follow it, and will then need a newer snapshot.
            flushed
        } else {
            let kept = flushed.saturating_sub(self.config.log_entries_kept);
            kept.min(self.core.snapshots.needed_from(flushed))
        };
        let floor = self.group.log().floor().position.index.0;
        let is_worth_it = is_full || wanted.saturating_sub(floor) > self.config.log_entries_kept / 4;
        if wanted <= floor || !is_worth_it {
            return Ok(());
        }
        let index = LogIndex(wanted);
        if let Some(term) = self.group.term_at(index) {
            self.group
                .compact(CompactionPoint { position: Position { index, term }, generation: self.core.generation })?;
        }
        Ok(())
    }
}

impl Core {
    /// Whether a flush waits for space on the disk.
    pub(super) fn is_waiting(&self) -> bool {
        self.flushing.as_ref().is_some_and(|flushing| flushing.is_waiting)
    }
}
