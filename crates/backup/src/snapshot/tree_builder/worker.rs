//! A capture worker: reads parts of the consistent view, skips known rows, and sorts the others.
//!
//! This is the hot path for every row: it allocates nothing and makes one indirect call, to the source's consumer.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};

use crossbeam_channel::Sender;
use strongroom_connector::changes::RowVersion;
use strongroom_connector::source::{PartRead, RowWriter, SourceClass, SourceError};
use strongroom_core::record::Encoded;
use strongroom_core::tree::leaf::LeafContext;

use super::job::{CaptureError, Mode};
use super::known::Known;
use super::load_known::recall;
use super::previous_tree::{OldParts, OldTree};
use super::seen::Seen;
use super::shared::{ClassState, Shared};
use super::shortcut::{Reading, VersionTable};
use super::sorter::{Sorter, is_large};
use crate::snapshot::cache::Token;
use crate::snapshot::rate_limit::RateLimiter;
use crate::snapshot::spill::SpillError;

/// What a row version counts for in the read rate.
const VERSION_BYTES: u64 = 12;

/// Rows after which a lane says how far it is, and looks whether it must stop. A power of two.
const ROWS_BETWEEN_CHECKS: u64 = 1024;

/// Rows that wait until they are looked up together.
const ROWS_WAITING: usize = 32;

/// Reads parts until there are none left, and tells of each class whose last part was read.
pub(super) fn read_lane(shared: &Shared<'_>, lane: usize, done: &Sender<usize>) -> Result<(), CaptureError> {
    while let Some((class, part)) = shared.next_part() {
        if shared.is_stopped() {
            return Err(SourceError::Stopped.into());
        }
        let (Some(state), Some(info)) = (shared.states.get(class), shared.job.cut.classes().get(class)) else {
            continue;
        };
        if state.failure.get().is_none() {
            // A comparison can't do without a class, unless it is an audit that a full scan follows.
            let may_skip = shared.job.mode == Mode::Store || shared.reading(class).is_some();
            match read_part(shared, Part { lane, class, number: part, info }, state) {
                Err(CaptureError::Source(error)) if may_skip => {
                    let reason = error.class_failure().ok_or(error)?;
                    state.failure.get_or_init(|| reason);
                }
                read => read?,
            }
        }
        if state.parts_left.fetch_sub(1, Ordering::AcqRel) == 1 && done.send(class).is_err() {
            return Err(SourceError::Stopped.into());
        }
    }
    Ok(())
}

/// One part of a class, and the connection that reads it.
#[derive(Clone, Copy)]
struct Part<'a> {
    lane: usize,
    class: usize,
    number: usize,
    info: &'a SourceClass,
}

/// Reads all rows of a part, or the changed ones if its class has a shortcut.
fn read_rows(
    shared: &Shared<'_>,
    Part { lane, class, number, info }: Part<'_>,
    old: Option<&OldTree>,
    rows: &mut RowWriter<'_>,
) -> Result<PartRead, SourceError> {
    let job = shared.job;
    let (Some(reading), Some(tracker), Some(old)) = (shared.reading(class), job.cut.tracker(), old) else {
        return job.cut.read(lane, class, number, rows);
    };
    let Reading::Versions(ranges) = reading else {
        let (mut keys, mut read) = (BTreeSet::new(), PartRead { expected: Some(0), ..PartRead::default() });
        if matches!(reading, Reading::Keys) {
            let mut touch = |row: &Encoded<'_>| {
                keys.insert(row.key.to_vec());
                Ok(())
            };
            read =
                tracker.read_keys(lane, class, &mut RowWriter::new(job.ids.clone(), &info.schema, &mut touch), rows)?;
        }
        old.touched.get_or_init(|| keys);
        return Ok(read);
    };
    let Some(range) = ranges.get(number) else { return Ok(PartRead::default()) };
    // The ranges come from a sample, so their sizes vary.
    let expected = usize::try_from(old.index.top.records).unwrap_or(0) / ranges.len() * 9 / 8;
    let _memory = shared.known_memory.share(expected * VersionTable::ENTRY_BYTES, &|| shared.is_stopped());
    let index = job.index.zip(job.bases.get(class)).map(|(index, base)| index.class(base.class));
    // With an empty table, all rows of the range are read.
    let mut table = index.and_then(|index| VersionTable::load(index, range, expected).ok()).unwrap_or_default();
    let mut listed = 0_u64;
    let mut keep = |version| {
        listed += 1;
        if listed.is_multiple_of(ROWS_BETWEEN_CHECKS)
            && let Some(pace) = job.progress.pace.as_ref().filter(|_| !shared.is_stopped())
        {
            pace.wait_for(ROWS_BETWEEN_CHECKS * VERSION_BYTES);
        }
        table.keep(version, &old.seen)
    };
    tracker.read_versions(lane, class, range.clone(), &mut keep, rows)
}

fn read_part(shared: &Shared<'_>, part: Part<'_>, state: &ClassState) -> Result<(), CaptureError> {
    let Part { class, info, .. } = part;
    let old = state.old(|| recall(shared, class));
    let old = old.as_deref();
    let version = Cell::new(None);
    let mut sieve = Sieve {
        shared,
        old,
        old_parts: OldParts::new(shared.job.image, &LeafContext::new(shared.job.ids.clone(), &info.schema)),
        known: old.and_then(|old| Some((old.known.as_ref()?, &old.seen))),
        content: shared.job.mode == Mode::Store,
        sorter: Sorter::new(Arc::clone(shared.job.spool)),
        waiting: Vec::with_capacity(ROWS_WAITING),
        touched: 0,
        spill_error: None,
        records: 0,
        record_bytes: 0,
        pace: shared.job.progress.pace.as_deref(),
        unpaced: 0,
    };
    let mut tap = shared.job.cut.tap(class);
    let mut consume = |row: &Encoded<'_>| {
        if let Some(tap) = &mut tap {
            tap.see(row.record);
        }
        sieve.take(row, version.get())
    };
    let rows = RowWriter::new(shared.job.ids.clone(), &info.schema, &mut consume);
    let read = read_rows(shared, part, old, &mut rows.with_version_cell(shared.job.index.map(|_| &version)));
    sieve.sift();
    if let Some(error) = sieve.spill_error {
        return Err(error.into());
    }
    let read = read?;
    if let Some(pace) = sieve.pace {
        pace.wait_for(sieve.unpaced);
    }
    if let Some(tap) = tap {
        tap.end();
    }
    shared.job.progress.records.fetch_add(sieve.records % ROWS_BETWEEN_CHECKS, Ordering::Relaxed);
    shared.job.progress.bytes.fetch_add(read.bytes, Ordering::Relaxed);
    state.record_bytes.fetch_add(sieve.record_bytes, Ordering::Relaxed);
    let sorted = sieve.sorter.finish()?;
    state.sorted.lock().unwrap_or_else(PoisonError::into_inner).append(sorted);
    state.add(read);
    Ok(())
}

/// Takes the rows of one part, and keeps those that are not known.
struct Sieve<'a> {
    shared: &'a Shared<'a>,
    old: Option<&'a OldTree>,
    old_parts: OldParts<'a>,
    known: Option<(&'a Known, &'a Seen)>,
    content: bool,
    sorter: Sorter,
    /// Tokens of the sorter's last rows, which may turn out to be known.
    waiting: Vec<Token>,
    touched: u32,
    spill_error: Option<SpillError>,
    records: u64,
    record_bytes: u64,
    pace: Option<&'a RateLimiter>,
    /// Bytes that were read since the pace was kept last.
    unpaced: u64,
}

impl Sieve<'_> {
    #[inline]
    fn take(&mut self, row: &Encoded<'_>, version: Option<RowVersion>) -> Result<(), SourceError> {
        self.records += 1;
        self.record_bytes += row.record.len() as u64;
        if self.records.is_multiple_of(ROWS_BETWEEN_CHECKS) {
            self.shared.job.progress.records.fetch_add(ROWS_BETWEEN_CHECKS, Ordering::Relaxed);
            if self.shared.is_stopped() {
                return Err(SourceError::Stopped);
            }
        }
        if let Some(pace) = self.pace {
            self.unpaced += (row.record.len() + row.large_bytes.len()) as u64;
            while self.unpaced >= pace.step() {
                if self.shared.is_stopped() {
                    return Err(SourceError::Stopped);
                }
                pace.wait_for(pace.step());
                self.unpaced -= pace.step();
            }
        }
        let token = Token::new(row.digest, version);
        if is_large(row) && self.is_known(token) {
            return Ok(());
        }
        // The unchanged pieces of a changed file have a new version, but need not be spilled.
        let is_stored = || is_large(row) && self.old.is_some_and(|old| self.old_parts.contains(old.index.top, row));
        let content = self.content && !is_stored();
        let pushed = self.sorter.push(row, version, content);
        if let Some((known, _)) = self.known {
            self.touched ^= known.touch(token);
            self.waiting.push(token);
            if self.waiting.len() >= ROWS_WAITING || self.sorter.is_full() {
                self.sift();
            }
        }
        let settled = pushed.and_then(|()| if self.waiting.is_empty() { self.sorter.settle() } else { Ok(()) });
        settled.map_err(|error| {
            self.spill_error = Some(error);
            SourceError::Stopped
        })
    }

    /// Looks a large row up at once, so that its values are copied only if it is not known.
    #[cold]
    fn is_known(&mut self, token: Token) -> bool {
        self.sift();
        self.known.is_some_and(|(known, seen)| known.mark(token, seen))
    }

    /// Takes the rows that are known back out of the sorter. They were let wait because the table is far larger than
    /// the processor's cache: looked at one by one, each row would wait for memory.
    fn sift(&mut self) {
        if let Some((known, seen)) = self.known {
            let waiting = &self.waiting;
            self.sorter.sift(waiting.len(), |at| !waiting.get(at).is_some_and(|token| known.mark(*token, seen)));
        }
        std::hint::black_box(self.touched);
        self.waiting.clear();
    }
}
