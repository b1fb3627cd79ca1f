//! Splits the journal entries since the last snapshot into batches called *parts*. Each part becomes one segment.
//!
//! Entries are buffered in memory until their part is finished, and a crash loses that buffer. The saved `Interval`
//! describes only finished parts and *idle marks*: `Mark` entries with no change since the previous mark.
//!
//! After a crash, the transaction log is read again, starting after the last commit that the saved `Interval` covers.
//! The saved parts may end in the middle of a transaction. The next `Begin` entry discards that incomplete transaction.

use std::mem::take;

use serde::{Deserialize, Serialize};
use strongroom_core::digest::IdFunctions;
use strongroom_core::id::{BlobId, HeadHash};
use strongroom_core::time::WallTime;
use strongroom_journal::{Coverage, Entry, EntryTooLarge, Gap, Mark, PART_BYTES_TARGET, Position, TransactionId};

use super::state::Base;

/// A mark that is earlier than the previous one by more than this shows that a clock was set back.
const JITTER_US_MAX: i64 = 1_000_000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "independent properties")]
pub(super) struct Interval {
    pub base: Base,
    /// The number of finished parts. A part is a batch of journal entries that becomes one segment.
    pub parts: u64,
    /// The number of journal segments that have been encrypted for the depots, and the hash of the last segment.
    pub segments: u64,
    pub last_segment: Option<HeadHash>,
    pub resume: Option<Position>,
    /// The position of the first `Mark` entry, which an idle source does not store.
    #[serde(default)]
    pub first_mark: Option<Position>,
    /// `until` is the corrected time of the last `Mark` entry. `part_until` is the corrected time of the last mark in
    /// the newest finished part of the journal.
    pub until: Option<WallTime>,
    pub part_until: Option<WallTime>,
    /// The reason for the gap that ended this journal interval, in two forms: without the class name, and with it.
    pub gap: Option<(String, String)>,
    /// Whether a depot has another version of this interval, from before the agent's directory was put back to an earlier
    /// copy. The next snapshot does not absorb it then, so that the depot keeps its segments.
    #[serde(default)]
    pub is_forked: bool,
    /// Whether the catalog has changed since the base snapshot, in a way that opened no gap.
    #[serde(default)]
    pub has_catalog_change: bool,
    /// Whether the last entry was a `Begin`.
    #[serde(skip)]
    is_at_begin: bool,
    /// The encoded `Start` entry, kept here until it is written to the first part of the journal.
    start: Vec<u8>,
    /// The last `Mark` entry, encoded, if nothing had changed since the mark before it. It is written to the journal
    /// only when another entry follows.
    idle_mark: Vec<u8>,
    sequences: Option<BlobId>,
    has_unmarked_parts: bool,
    /// Whether the entries come from a MySQL binlog. A binlog reader may estimate commit times, and reports the error
    /// bound of the estimates only in its next `Mark` entry.
    #[serde(default)]
    is_binlog: bool,
    /// Whether the error bound of some saved commit times is unknown. This happens if a binlog reader stops after
    /// transactions were saved, but before it emits the `Mark` entry that carries the bound.
    #[serde(skip)]
    has_lost_error_bound: bool,
    #[serde(skip)]
    buffer: Vec<u8>,
    #[serde(skip)]
    buffered_commit: Option<Position>,
}

impl Interval {
    pub(super) fn new(base: Base) -> Self {
        let mut interval = Self {
            sequences: base.sequences,
            base,
            parts: 0,
            segments: 0,
            last_segment: None,
            resume: None,
            first_mark: None,
            until: None,
            part_until: None,
            gap: None,
            is_forked: false,
            has_catalog_change: false,
            is_at_begin: false,
            start: Vec::new(),
            idle_mark: Vec::new(),
            has_unmarked_parts: false,
            is_binlog: false,
            has_lost_error_bound: false,
            buffer: Vec::new(),
            buffered_commit: None,
        };
        interval.connected(Coverage::default()).ok();
        interval
    }

    /// Prepares for a new transaction log reader, which starts at the position [`Self::resume`].
    pub(super) fn connected(&mut self, coverage: Coverage) -> Result<(), EntryTooLarge> {
        self.discard_buffer();
        self.has_lost_error_bound = self.is_binlog && self.has_unmarked_parts;
        if self.parts == 0 {
            self.start = encoded(&Entry::Start(coverage))?;
        }
        Ok(())
    }

    /// Buffers a journal entry of a transaction. Once the buffer is full, returns the buffered entries as a finished
    /// part of the journal.
    pub(super) fn push(&mut self, entry: &Entry) -> Result<Option<Vec<u8>>, EntryTooLarge> {
        entry.encode(&mut self.buffer)?;
        self.is_binlog |= matches!(entry, Entry::Begin(TransactionId::Binlog(_)));
        if let Entry::Commit(commit) = entry {
            self.buffered_commit = Some(commit.position);
            self.has_catalog_change |= self.is_at_begin;
        }
        self.is_at_begin = matches!(entry, Entry::Begin(_));
        let is_full = self.buffer.len() >= PART_BYTES_TARGET;
        self.has_unmarked_parts |= is_full;
        Ok(is_full.then(|| self.cut()))
    }

    /// Adds a `Mark` entry, and returns the buffered entries as a finished part of the journal. Returns `None` if
    /// nothing has changed since the previous mark.
    pub(super) fn mark(&mut self, mut mark: Mark, ids: &IdFunctions) -> Result<Option<Vec<u8>>, EntryTooLarge> {
        let sequences = mark.sequences.as_ref().map(|it| ids.blob(it)).or(self.sequences);
        mark.sequences.take_if(|_| sequences == self.sequences);
        let is_idle = self.buffer.is_empty() && !self.has_unmarked_parts && mark.sequences.is_none();
        // The marks of a lagging replica can repeat one time, with another measurement of its clock. A recovery point that
        // `status` has shown must stay recoverable.
        let behind_us = self.until.map_or(0, |previous| previous.0.saturating_sub(mark.until().0));
        if (1..=JITTER_US_MAX).contains(&behind_us) {
            mark.time = WallTime(mark.time.0.saturating_add(behind_us));
            mark.error_us = mark.error_us.saturating_add(behind_us.unsigned_abs());
        }
        let (position, until) = (mark.position, mark.until());
        if take(&mut self.has_lost_error_bound) {
            mark.error_us = mark.error_us.saturating_add(until.0.abs_diff(self.base.time.0));
        }
        let bytes = encoded(&Entry::Mark(mark))?;
        let part = if is_idle {
            self.idle_mark = bytes;
            None
        } else {
            self.buffer.extend(bytes);
            let part = self.cut();
            self.part_until = Some(until);
            Some(part)
        };
        self.first_mark.get_or_insert(position);
        (self.resume, self.until) = (Some(position), Some(until));
        (self.sequences, self.has_unmarked_parts) = (sequences, false);
        Ok(part)
    }

    /// Returns the newest idle mark as a finished part, if the stored parts end at least `age_us` before it.
    pub(super) fn cut_idle_mark(&mut self, age_us: i64) -> Option<Vec<u8>> {
        let is_due = self.until?.0.saturating_sub(self.stored_until().0) >= age_us;
        (is_due && !self.idle_mark.is_empty()).then(|| self.cut())
    }

    /// The last time to which the finished parts alone can restore the source.
    pub(super) fn stored_until(&self) -> WallTime {
        self.part_until.unwrap_or(self.base.time)
    }

    /// Ends this journal interval with a gap, and returns the final encoded entries. Buffered transactions are omitted,
    /// because no `Mark` entry will confirm them.
    pub(super) fn end(&mut self, gap: Gap) -> Vec<u8> {
        self.discard_buffer();
        self.gap = Some((gap.reason.clone(), gap.to_string()));
        self.buffer = encoded(&Entry::Gap(gap)).unwrap_or_default();
        self.cut()
    }

    /// The encoded entries, up to the last `Mark`, that are not yet in a finished part of the journal.
    pub(super) fn tail(&self) -> Vec<u8> {
        [self.start.as_slice(), &self.idle_mark].concat()
    }

    /// The last time to which the source can be restored from this journal interval or the snapshot at which it starts.
    pub(super) fn reach(&self) -> WallTime {
        self.until.unwrap_or(self.base.time)
    }

    fn discard_buffer(&mut self) {
        (self.buffer, self.buffered_commit) = (Vec::new(), None);
    }

    fn cut(&mut self) -> Vec<u8> {
        self.parts += 1;
        self.part_until = self.until.filter(|_| !self.idle_mark.is_empty());
        self.resume = self.buffered_commit.take().or(self.resume);
        [take(&mut self.start), take(&mut self.idle_mark), take(&mut self.buffer)].concat()
    }
}

fn encoded(entry: &Entry) -> Result<Vec<u8>, EntryTooLarge> {
    let mut bytes = Vec::new();
    entry.encode(&mut bytes).map(|()| bytes)
}
