//! Sorts rows by key in bounded memory, spilling encrypted runs to disk.
//!
//! Each worker fills a buffer. A full buffer is sorted into a run, which is spilled unless there is memory for it, and the runs of
//! a class are then merged. A row is encoded as key, digest, row version, record and large values. Values that would
//! fill much of a block are replaced by their location in a separate spill, flagged by a count that no record can have.
//! A merge therefore holds one block per run and never a large value.

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::sync::Arc;

use strongroom_connector::changes::RowVersion;
use strongroom_core::codec::{Malformed, Reader, put_bytes, put_varint};
use strongroom_core::id::RecordDigest;
use strongroom_core::limits::RECORD_COLUMNS_MAX;
use strongroom_core::record::Encoded;
use strongroom_platform::disk::DiskRead;

use super::large_values::{Beside, BesideWriter, Place};
use crate::snapshot::spill::{BLOCK_BYTES, Spill, SpillArea, SpillError};

/// Runs that are merged at a time, each with one block in memory and one open file.
const RUNS_MERGED_MAX: usize = 64;

/// Large values longer than this stand beside their row. A full piece of a large object, which is as long as a block,
/// must be among them.
const LARGE_BYTES_MIN: usize = BLOCK_BYTES / 4;

/// Stands for the count of large values where these stand beside the row.
const BESIDE: u64 = RECORD_COLUMNS_MAX as u64 + 1;

#[derive(Clone, Copy)]
struct Entry {
    prefix: u64,
    at: u32,
    len: u32,
}

/// A lane's buffer.
pub(crate) struct Sorter {
    buffer_bytes: usize,
    spool: Arc<SpillArea>,
    arena: Vec<u8>,
    entries: Vec<Entry>,
    sorted: Sorted,
    beside: BesideWriter,
}

/// What comes out of sorters: the rows in runs, and what stands beside them.
#[derive(Default)]
pub(crate) struct Sorted {
    pub(super) runs: Vec<Run>,
    pub(super) beside: Beside,
}

impl Sorted {
    /// Takes in more rows of the same class.
    pub(crate) fn append(&mut self, other: Self) {
        self.runs.extend(other.runs);
        self.beside.append(other.beside);
    }

    /// The rows in key order, if they were taken without their contents.
    pub(crate) fn merge(self, spool: &Arc<SpillArea>) -> Result<Merged, SpillError> {
        Merged::new(self.runs, spool)
    }
}

/// A sorted run.
pub(super) enum Run {
    /// In memory.
    Kept(KeptRun),
    /// On disk.
    Spilled(Spill),
}

/// A buffer that stays in memory, with the order of its rows.
pub(super) struct KeptRun {
    arena: Vec<u8>,
    order: std::vec::IntoIter<Entry>,
    spool: Arc<SpillArea>,
    reserved_bytes: usize,
}

impl Drop for KeptRun {
    fn drop(&mut self) {
        self.spool.release(self.reserved_bytes);
    }
}

impl Sorter {
    pub(crate) fn new(spool: Arc<SpillArea>) -> Self {
        Self {
            buffer_bytes: spool.buffer_bytes(),
            spool,
            arena: Vec::new(),
            entries: Vec::new(),
            sorted: Sorted::default(),
            beside: BesideWriter::default(),
        }
    }

    /// Takes a row. Without `content`, only key, digest and version are kept.
    #[inline]
    pub(crate) fn push(
        &mut self,
        row: &Encoded<'_>,
        version: Option<RowVersion>,
        content: bool,
    ) -> Result<(), SpillError> {
        let at = self.arena.len();
        put_bytes(&mut self.arena, row.key);
        self.arena.extend_from_slice(row.digest.as_bytes());
        self.arena.push(u8::from(version.is_some()));
        if let Some(version) = version {
            self.arena.extend_from_slice(&version.location.to_be_bytes());
            self.arena.extend_from_slice(&version.revision.to_be_bytes());
        }
        let (record, large) = if content { (row.record, row.large) } else { Default::default() };
        put_bytes(&mut self.arena, record);
        if content && is_large(row) {
            self.push_beside(row)?;
        } else {
            put_varint(&mut self.arena, large.len() as u64);
            for value in large {
                put_bytes(&mut self.arena, row.large_bytes.get(value.span.clone()).unwrap_or_default());
            }
        }
        let len = place(self.arena.len() - at)?;
        self.entries.push(Entry { prefix: prefix(row.key), at: place(at)?, len });
        Ok(())
    }

    #[cold]
    fn push_beside(&mut self, row: &Encoded<'_>) -> Result<(), SpillError> {
        let place = self.beside.push(row.large_bytes, &self.spool)?;
        for number in [BESIDE, place.spill, place.block] {
            put_varint(&mut self.arena, number);
        }
        Ok(())
    }

    /// Takes back those of the last `count` rows that are not to be kept; `keep` is asked for each, oldest first.
    pub(super) fn sift(&mut self, count: usize, mut keep: impl FnMut(usize) -> bool) {
        let first = self.entries.len().saturating_sub(count);
        let mut end = self.entries.get(first).map_or(self.arena.len(), |entry| entry.at as usize);
        let mut kept = first;
        for number in 0..count {
            let Some(&Entry { prefix, at, len }) = self.entries.get(first + number) else { break };
            if !keep(number) {
                continue;
            }
            self.arena.copy_within(at as usize..at as usize + len as usize, end);
            if let (Some(entry), Ok(at)) = (self.entries.get_mut(kept), u32::try_from(end)) {
                *entry = Entry { prefix, at, len };
            }
            end += len as usize;
            kept += 1;
        }
        self.entries.truncate(kept);
        self.arena.truncate(end);
    }

    /// Whether the buffer is full.
    #[inline]
    pub(super) const fn is_full(&self) -> bool {
        self.arena.len() + self.entries.len() * size_of::<Entry>() > self.buffer_bytes
    }

    /// Closes the run if the buffer is full.
    #[inline]
    pub(crate) fn settle(&mut self) -> Result<(), SpillError> {
        if self.is_full() {
            self.close_run()?;
        }
        Ok(())
    }

    /// Ends the rows and gives the runs.
    pub(crate) fn finish(mut self) -> Result<Sorted, SpillError> {
        self.close_run()?;
        if let Some(spill) = self.beside.finish()? {
            self.sorted.beside.add(spill);
        }
        Ok(self.sorted)
    }

    fn close_run(&mut self) -> Result<(), SpillError> {
        if self.entries.is_empty() {
            return Ok(());
        }
        let arena = &self.arena;
        let row =
            |entry: &Entry| arena.get(entry.at as usize..entry.at as usize + entry.len as usize).unwrap_or_default();
        self.entries.sort_unstable_by(|a, b| a.prefix.cmp(&b.prefix).then_with(|| key_of(row(a)).cmp(key_of(row(b)))));
        let reserved_bytes = self.arena.len() + self.entries.len() * size_of::<Entry>();
        if self.spool.keep(reserved_bytes) {
            self.arena.shrink_to_fit();
            self.entries.shrink_to_fit();
            let (arena, order) = (std::mem::take(&mut self.arena), std::mem::take(&mut self.entries).into_iter());
            self.sorted.runs.push(Run::Kept(KeptRun { arena, order, spool: Arc::clone(&self.spool), reserved_bytes }));
        } else {
            let mut writer = self.spool.create()?;
            for entry in &self.entries {
                writer.push(row(entry))?;
            }
            self.sorted.runs.push(Run::Spilled(writer.finish()?));
        }
        self.arena.clear();
        self.entries.clear();
        Ok(())
    }
}

/// Whether a row's large values are to stand beside it.
#[inline]
pub(super) const fn is_large(row: &Encoded<'_>) -> bool {
    row.large_bytes.len() > LARGE_BYTES_MIN
}

/// A place in the arena, which a buffer's size and one row more keep small.
fn place(at: usize) -> Result<u32, Malformed> {
    u32::try_from(at).map_err(|_| Malformed::new("row: length"))
}

fn prefix(key: &[u8]) -> u64 {
    let mut bytes = [0; 8];
    for (to, from) in bytes.iter_mut().zip(key) {
        *to = *from;
    }
    u64::from_be_bytes(bytes)
}

fn key_of(row: &[u8]) -> &[u8] {
    Reader::new(row, "row").bytes().unwrap_or_default()
}

#[inline]
fn read_version(reader: &mut Reader<'_>) -> Result<Option<RowVersion>, Malformed> {
    Ok(match reader.u8()? {
        0 => None,
        _ => Some(RowVersion {
            location: u32::from_be_bytes(reader.array()?),
            revision: u64::from_be_bytes(reader.array()?),
        }),
    })
}

/// One row that comes out of the sorter.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Row<'a> {
    /// The key; the digest alone in keyless classes.
    pub key: &'a [u8],
    pub digest: RecordDigest,
    pub version: Option<RowVersion>,
    pub record: &'a [u8],
    pub(super) large: Large<'a>,
}

/// The contents of a record's large values.
#[derive(Clone, Copy, Debug)]
pub(super) enum Large<'a> {
    /// Here, each behind its length.
    Inline(&'a [u8]),
    /// Beside the rows, one after the other.
    Beside(Place),
}

struct Head {
    block: Vec<u8>,
    at: usize,
    end: usize,
    next_block: usize,
    run: Run,
    file: Option<Box<dyn DiskRead>>,
    prefix: u64,
}

impl Head {
    fn new(mut run: Run) -> Result<Option<Self>, SpillError> {
        let (block, file) = match &mut run {
            Run::Kept(kept) => (std::mem::take(&mut kept.arena), None),
            Run::Spilled(spill) => (Vec::new(), Some(spill.open()?)),
        };
        let mut head = Self { block, at: 0, end: 0, next_block: 0, run, file, prefix: 0 };
        Ok(head.advance()?.then_some(head))
    }

    /// Moves to the next row; false at the end.
    fn advance(&mut self) -> Result<bool, SpillError> {
        if let Run::Kept(kept) = &mut self.run {
            let Some(Entry { prefix, at, len }) = kept.order.next() else { return Ok(false) };
            (self.prefix, self.at, self.end) = (prefix, at as usize, at as usize + len as usize);
            return Ok(true);
        }
        self.at = self.end;
        if self.at >= self.block.len() {
            let (Run::Spilled(spill), Some(file)) = (&self.run, &self.file) else { return Ok(false) };
            if self.next_block >= spill.blocks() {
                return Ok(false);
            }
            spill.read(file.as_ref(), self.next_block, &mut self.block)?;
            self.next_block += 1;
            self.at = 0;
        }
        let mut reader = Reader::new(self.block.get(self.at..).unwrap_or_default(), "row");
        self.prefix = prefix(reader.bytes()?);
        reader.take(RecordDigest::LEN)?;
        read_version(&mut reader)?;
        reader.bytes()?;
        match reader.varint()? {
            BESIDE => {
                reader.varint()?;
                reader.varint()?;
            }
            values => (0..values).try_for_each(|_| reader.bytes().map(drop))?,
        }
        self.end = self.block.len() - reader.remaining();
        Ok(true)
    }

    fn row_bytes(&self) -> &[u8] {
        self.block.get(self.at..self.end).unwrap_or_default()
    }

    fn row(&self) -> Result<Row<'_>, Malformed> {
        let mut reader = Reader::new(self.row_bytes(), "row");
        let key = reader.bytes()?;
        let digest = RecordDigest(reader.array()?);
        let version = read_version(&mut reader)?;
        let record = reader.bytes()?;
        let large = match reader.varint()? {
            BESIDE => Large::Beside(Place { spill: reader.varint()?, block: reader.varint()? }),
            // The record's cells tell as well how many there are.
            _ => Large::Inline(reader.rest()),
        };
        Ok(Row { key, digest, version, record, large })
    }
}

impl PartialEq for Head {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Head {}

impl PartialOrd for Head {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Head {
    /// Reversed, since the heap gives the greatest.
    fn cmp(&self, other: &Self) -> Ordering {
        let keys = || key_of(other.row_bytes()).cmp(key_of(self.row_bytes()));
        other.prefix.cmp(&self.prefix).then_with(keys)
    }
}

/// The rows of several runs in key order.
pub(crate) struct Merged {
    /// Boxed, because the heap moves its items for every row.
    heap: BinaryHeap<Box<Head>>,
}

impl Merged {
    /// Merges the runs of a class. Many are first merged into fewer, so that open files and blocks stay bounded.
    pub(super) fn new(mut runs: Vec<Run>, spool: &Arc<SpillArea>) -> Result<Self, SpillError> {
        while runs.len() > RUNS_MERGED_MAX {
            let rest = runs.split_off(RUNS_MERGED_MAX);
            let mut merged = Self::of(runs)?;
            let mut writer = spool.create()?;
            while let Some(head) = merged.heap.peek() {
                writer.push(head.row_bytes())?;
                merged.advance()?;
            }
            runs = rest;
            runs.push(Run::Spilled(writer.finish()?));
        }
        Self::of(runs)
    }

    fn of(runs: Vec<Run>) -> Result<Self, SpillError> {
        let mut heap = BinaryHeap::with_capacity(runs.len());
        for run in runs {
            heap.extend(Head::new(run)?.map(Box::new));
        }
        Ok(Self { heap })
    }

    /// The row at the front.
    pub(crate) fn peek(&self) -> Result<Option<Row<'_>>, SpillError> {
        self.heap.peek().map(|head| head.row()).transpose().map_err(SpillError::Malformed)
    }

    /// Leaves the row at the front behind.
    pub(crate) fn advance(&mut self) -> Result<(), SpillError> {
        let Some(mut head) = self.heap.peek_mut() else { return Ok(()) };
        if !head.advance()? {
            std::collections::binary_heap::PeekMut::pop(head);
        }
        Ok(())
    }
}
