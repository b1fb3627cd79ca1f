//! A log as read from disk, before a Raft node resumes it.
//!
//! Gives access to its first and last index, its commit index, and its entries, including the membership that results
//! from each membership change. Tools that inspect a stopped member use these queries, which change nothing.

use std::sync::Arc;

use raft::eraftpb::{Entry, EntryType};
use raft::{Config, RawNode};
use strongroom_platform::disk::Disk;

use super::group::apply_change_entry;
use super::log::{CompactionPoint, DurableRaftState, Log, LogError, LogIdentity, Recovered};
use super::log_cache::LogCache;
use super::wire;
use crate::id::{LogIndex, MemberId, Position, Term};
use crate::state::Configuration;

/// A log as read from disk.
pub struct OpenedLog {
    pub(super) log: Log,
    pub(super) cache: LogCache,
}

impl OpenedLog {
    /// Opens the log of a member.
    pub fn open(disk: &Arc<dyn Disk>, identity: LogIdentity, segment_bytes: u64) -> Result<Self, LogError> {
        let (log, Recovered { hard, floor, entries }) = Log::open(disk, identity, segment_bytes)?;
        Ok(Self { log, cache: LogCache::new(hard, floor, entries) })
    }

    /// The compaction point.
    pub const fn floor(&self) -> CompactionPoint {
        self.log.floor()
    }

    /// The hard state.
    pub const fn hard(&self) -> DurableRaftState {
        self.log.hard()
    }

    /// The index of the last entry.
    pub fn last(&self) -> LogIndex {
        LogIndex(self.cache.last())
    }

    /// The term of an entry.
    pub fn term_at(&self, index: LogIndex) -> Option<Term> {
        self.cache.term_at(index.0).map(Term)
    }
}

/// A log opened for inspection only: all of it, or the part before the corruption if it is corrupt.
pub struct ReadLog {
    hard: DurableRaftState,
    floor: CompactionPoint,
    cache: LogCache,
}

impl ReadLog {
    /// Reads a member's whole Raft log, with the same checks and crash recovery as `OpenedLog::open`.
    pub fn read(disk: &Arc<dyn Disk>, identity: LogIdentity, segment_bytes: u64) -> Result<Self, LogError> {
        let OpenedLog { log, cache } = OpenedLog::open(disk, identity, segment_bytes)?;
        Ok(Self { hard: log.hard(), floor: log.floor(), cache })
    }

    /// Reads a corrupt log up to the first corruption, or returns `None` if its first frame is unreadable. The result
    /// is the member's log as it really was at some earlier time.
    pub fn salvage(disk: &dyn Disk, identity: LogIdentity) -> Result<Option<Self>, LogError> {
        let salvaged = Log::salvage(disk, identity)?;
        Ok(salvaged.map(|Recovered { hard, floor, entries }| Self {
            hard,
            floor,
            cache: LogCache::new(hard, floor, entries),
        }))
    }

    /// The compaction point.
    pub const fn floor(&self) -> CompactionPoint {
        self.floor
    }

    /// The hard state.
    pub const fn hard(&self) -> DurableRaftState {
        self.hard
    }

    /// The index of the last entry.
    pub fn last(&self) -> LogIndex {
        LogIndex(self.cache.last())
    }

    /// The term of an entry.
    pub fn term_at(&self, index: LogIndex) -> Option<Term> {
        self.cache.term_at(index.0).map(Term)
    }

    /// The position of the compaction point, followed by those of all later entries.
    pub fn positions(&self) -> impl Iterator<Item = Position> {
        let entries = self.cache.entries().map(position);
        std::iter::once(self.floor.position).chain(entries)
    }

    /// The requests after index `at`: the bytes of each command, and `None` for each membership change.
    pub fn asked_behind(&self, at: LogIndex) -> impl Iterator<Item = Option<&[u8]>> {
        let entries = self.cache.entries().filter(move |entry| entry.index > at.0);
        entries.map(|entry| (entry.get_entry_type() == EntryType::EntryNormal).then_some(entry.data.as_ref()))
    }

    /// All entries after index `at`, committed or not, for inspection. `configuration` is the cluster membership at
    /// `at`.
    pub fn entries_behind<'a>(
        &'a self,
        at: LogIndex,
        me: MemberId,
        configuration: &Configuration,
    ) -> Result<impl Iterator<Item = (Position, Found<'a>)> + use<'a>, LogError> {
        let mut base = LogCache::default();
        base.configure(wire::conf_state(configuration));
        let config = Config { id: me.number(), ..Config::default() };
        let mut node = RawNode::new(&config, base, &super::trace::logger()).map_err(|_| LogError::Unusable)?;
        let entries = self.cache.entries().filter(move |entry| entry.index > at.0);
        Ok(entries.map(move |entry| {
            let found = match (entry.get_entry_type(), apply_change_entry(&mut node, entry)) {
                (_, Some(configuration)) => Found::Change { configuration, context: &entry.context },
                (EntryType::EntryNormal, None) => Found::Command(&entry.data),
                // An invalid membership change is a no-op, as it is on a running member.
                (_, None) => Found::Command(&[]),
            };
            (position(entry), found)
        }))
    }
}

fn position(entry: &Entry) -> Position {
    Position { index: LogIndex(entry.index), term: Term(entry.term) }
}

/// The content of an inspected log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found<'a> {
    /// A command. Empty bytes are a new leader's no-op entry.
    Command(&'a [u8]),
    /// A membership change.
    Change {
        /// The resulting configuration.
        configuration: Configuration,
        /// The request attached to the change. Empty if there is none.
        context: &'a [u8],
    },
}
