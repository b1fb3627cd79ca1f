//! The in-memory log cache, which implements the `raft` crate's `Storage`.
//!
//! Holds the entries after the compaction index, and the Raft snapshot that is ready to send. The cache is not durable:
//! an entry is added only after the log has written it.

use std::collections::VecDeque;

use raft::eraftpb::{ConfState, Entry, HardState, Snapshot};
use raft::{Error, GetEntriesContext, RaftState, Storage, StorageError};

use super::frame::kind_to_byte;
use super::log::{CompactionPoint, DurableRaftState};
use super::wire::hard_to_raft;
use crate::id::Term;

/// An in-memory copy of the Raft log entries after the compaction index, without gaps.
#[derive(Debug, Default)]
pub(super) struct LogCache {
    hard: HardState,
    configuration: ConfState,
    floor: CompactionPoint,
    entries: VecDeque<Entry>,
    bytes: usize,
    /// The Raft snapshot for members that need log entries that have already been compacted.
    snapshot: Option<Snapshot>,
    /// Whether another member needs a Raft snapshot, and `snapshot` is missing or too old for that member.
    is_snapshot_wanted: std::cell::Cell<bool>,
}

impl LogCache {
    pub(super) fn new(hard: DurableRaftState, floor: CompactionPoint, entries: VecDeque<Entry>) -> Self {
        let bytes = entries.iter().map(size).sum();
        Self { hard: hard_to_raft(hard), floor, entries, bytes, ..Self::default() }
    }

    /// Sets the cluster membership as of the applied index. The `raft` crate reads it once, when the node is created.
    pub(super) fn configure(&mut self, configuration: ConfState) {
        self.configuration = configuration;
    }

    /// Caches entries that have been written to the log on disk. They replace all cached entries at or after the index
    /// of the first new entry.
    pub(super) fn append(&mut self, entries: &[Entry]) {
        let Some(first) = entries.first() else { return };
        let kept = usize::try_from(first.index.saturating_sub(self.first())).unwrap_or(usize::MAX);
        for gone in self.entries.drain(kept.min(self.entries.len())..) {
            self.bytes -= size(&gone);
        }
        self.bytes += entries.iter().map(size).sum::<usize>();
        self.entries.extend(entries.iter().cloned());
    }

    /// Drops the entries up to a new compaction point.
    pub(super) fn compact(&mut self, floor: CompactionPoint) {
        let gone = usize::try_from(floor.position.index.0.saturating_sub(self.floor.position.index.0));
        for gone in self.entries.drain(..gone.unwrap_or(usize::MAX).min(self.entries.len())) {
            self.bytes -= size(&gone);
        }
        self.floor = floor;
    }

    /// Drops all cached log entries. Called after a Raft snapshot has been installed.
    pub(super) fn reset(&mut self, floor: CompactionPoint, configuration: ConfState) {
        self.entries.clear();
        self.bytes = 0;
        self.floor = floor;
        self.configuration = configuration;
        self.snapshot = None;
    }

    /// The entries after the compaction index.
    pub(super) fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter()
    }

    /// Total size of the entries.
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Sets or clears the Raft snapshot that is offered to lagging members.
    pub(super) fn offer(&mut self, snapshot: Option<Snapshot>) {
        self.snapshot = snapshot;
        self.is_snapshot_wanted.set(false);
    }

    /// Whether a member needs a Raft snapshot that is not prepared yet.
    pub(super) const fn is_snapshot_wanted(&self) -> bool {
        self.is_snapshot_wanted.get()
    }

    /// The term of the entry at an index, if it is cached.
    pub(super) fn term_at(&self, index: u64) -> Option<u64> {
        if index == self.floor.position.index.0 {
            return Some(self.floor.position.term.0);
        }
        self.offset_of(index).and_then(|at| self.entries.get(at)).map(|entry| entry.term)
    }

    /// The term and hash of the entry at an index.
    pub(super) fn fingerprint(&self, index: u64) -> Option<(Term, [u8; 32])> {
        let entry = self.offset_of(index).and_then(|at| self.entries.get(at))?;
        let mut hasher = blake3::Hasher::new();
        hasher.update(&[kind_to_byte(entry.get_entry_type())]);
        hasher.update(&(entry.context.len() as u64).to_be_bytes());
        hasher.update(&entry.context).update(&entry.data);
        Some((Term(entry.term), *hasher.finalize().as_bytes()))
    }

    fn first(&self) -> u64 {
        self.floor.position.index.0 + 1
    }

    pub(super) fn last(&self) -> u64 {
        self.floor.position.index.0 + self.entries.len() as u64
    }

    fn offset_of(&self, index: u64) -> Option<usize> {
        usize::try_from(index.checked_sub(self.first())?).ok()
    }
}

fn size(entry: &Entry) -> usize {
    entry.data.len() + entry.context.len() + size_of::<Entry>()
}

impl Storage for LogCache {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState { hard_state: self.hard.clone(), conf_state: self.configuration.clone() })
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        let (Some(from), Some(to)) = (self.offset_of(low), self.offset_of(high)) else {
            return Err(Error::Store(StorageError::Compacted));
        };
        if to > self.entries.len() || from > to {
            return Err(Error::Store(StorageError::Unavailable));
        }
        // The `raft` crate requests the whole range of entries, but uses only the first `max_size` bytes. Copy only
        // those entries.
        let most = max_size.into().unwrap_or(u64::MAX);
        let mut bytes = 0_u64;
        let fitting = self.entries.range(from..to).take_while(|entry| {
            let is_first = bytes == 0;
            bytes = bytes.saturating_add(size(entry) as u64);
            is_first || bytes <= most
        });
        Ok(fitting.cloned().collect())
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        if index < self.floor.position.index.0 {
            return Err(Error::Store(StorageError::Compacted));
        }
        self.term_at(index).ok_or(Error::Store(StorageError::Unavailable))
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.first())
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last())
    }

    fn snapshot(&self, request_index: u64, to: u64) -> raft::Result<Snapshot> {
        let is_enough = |snapshot: &&Snapshot| {
            let metadata = snapshot.get_metadata();
            let state = metadata.get_conf_state();
            // The recipient would not install a Raft snapshot whose configuration does not list it as a member.
            let mut known = state.voters.iter().chain(&state.learners).chain(&state.voters_outgoing);
            metadata.index >= request_index
                && metadata.index >= self.floor.position.index.0
                && known.any(|id| *id == to)
        };
        if let Some(snapshot) = self.snapshot.as_ref().filter(is_enough) {
            return Ok(snapshot.clone());
        }
        self.is_snapshot_wanted.set(true);
        Err(Error::Store(StorageError::SnapshotTemporarilyUnavailable))
    }
}
