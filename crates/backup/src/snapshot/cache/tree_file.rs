//! The index file of one class: its leaves in key order, then its nodes.
//!
//! ```text
//! file  = leaf*  [varint(32) tag]  node*  offset of the first node (8, big-endian)
//! leaf  = varint(length)  IndexedLeaf, or the LeafEntry of an earlier release
//! node  = level (1)  varint(length) first key  varint(length) NodeEntry
//! ```
//!
//! A file is read sequentially and never modified: its successor is written next to it, with unchanged entries copied
//! verbatim. Memory therefore holds only a few leaves, whatever the size of the class. A missing file represents an
//! empty class; a truncated file yields no nodes.

use std::ops::Range;

use strongroom_core::codec::{Malformed, Reader, put_bytes};
use strongroom_core::limits::{KEY_BYTES_MAX, LEAF_RECORD_BYTES_MAX};
use strongroom_platform::disk::{Disk, DiskError, DiskFile, DiskRead};

use super::entry::{LeafEntry, NodeEntry};
use super::index::IndexError;

/// Bytes that are read or written at a time.
const BUFFER_BYTES: usize = 256 * 1024;

/// Bytes that a length takes at most.
const LENGTH_BYTES_MAX: usize = 10;

/// Length of the offset at the end.
const TAIL_BYTES: usize = 8;

/// Where a leaf stands in its file.
pub type Span = Range<u64>;

/// An open file, and where its nodes begin.
struct TreeFile {
    file: Box<dyn DiskRead>,
    nodes: u64,
    end: u64,
}

impl TreeFile {
    fn open(disk: &dyn Disk, path: &str) -> Result<Option<Self>, IndexError> {
        let file = match disk.open_read(path) {
            Err(DiskError::NotFound { .. }) => return Ok(None),
            opened => opened?,
        };
        let cut_off = Malformed::new("index file");
        let end = file.len()?.checked_sub(TAIL_BYTES as u64).ok_or(cut_off)?;
        let mut tail = [0; TAIL_BYTES];
        file.read_at(end, &mut tail)?;
        let nodes = u64::from_be_bytes(tail);
        if nodes > end { Err(cut_off.into()) } else { Ok(Some(Self { file, nodes, end })) }
    }
}

/// A stretch of a file, read from its start to its end with few bytes at hand.
struct Stretch {
    file: Box<dyn DiskRead>,
    /// Where the buffer begins in the file.
    at: u64,
    end: u64,
    buffer: Vec<u8>,
    used: usize,
}

impl Stretch {
    const fn new(file: Box<dyn DiskRead>, Range { start, end }: Span) -> Self {
        Self { file, at: start, end, buffer: Vec::new(), used: 0 }
    }

    /// Where the bytes that come next stand in the file.
    const fn place(&self) -> u64 {
        self.at + self.used as u64
    }

    /// The bytes that come next: so many or more, or all that are left.
    fn look(&mut self, wanted: usize) -> Result<&[u8], IndexError> {
        let have = self.buffer.len() - self.used;
        if have < wanted {
            self.buffer.drain(..self.used);
            self.at += self.used as u64;
            self.used = 0;
            let left = self.end.saturating_sub(self.at + have as u64);
            let more = usize::try_from(left).unwrap_or(usize::MAX).min(BUFFER_BYTES.max(wanted - have));
            self.buffer.resize(have + more, 0);
            self.file.read_at(self.at + have as u64, self.buffer.get_mut(have..).unwrap_or_default())?;
        }
        Ok(self.buffer.get(self.used..).unwrap_or_default())
    }

    /// Takes bytes behind their length. A length above `most` has rotted, and is not believed.
    fn take(&mut self, most: usize) -> Result<&[u8], IndexError> {
        let rest = self.look(LENGTH_BYTES_MAX)?;
        let mut reader = Reader::new(rest, "index file");
        let len = reader.bounded(most as u64)?;
        let head = rest.len() - reader.remaining();
        self.look(head + len)?;
        let from = self.used + head;
        self.used = from + len;
        Ok(self.buffer.get(from..from + len).ok_or(Malformed::new("index file"))?)
    }
}

/// The leaves of a class, with their places.
pub struct Leaves(Option<Stretch>);

impl Leaves {
    pub(super) fn open(disk: &dyn Disk, path: &str) -> Result<Self, IndexError> {
        Ok(Self(TreeFile::open(disk, path)?.map(|from| Stretch::new(from.file, 0..from.nodes))))
    }

    pub(super) fn read_with<T>(
        &mut self,
        decode: impl FnOnce(&[u8]) -> Result<T, Malformed>,
    ) -> Result<Option<(Span, T)>, IndexError> {
        let Some(from) = &mut self.0 else { return Ok(None) };
        if from.look(1)?.is_empty() {
            return Ok(None);
        }
        let start = from.place();
        let leaf = decode(from.take(LEAF_RECORD_BYTES_MAX)?)?;
        Ok(Some((start..from.place(), leaf)))
    }
}

impl Iterator for Leaves {
    type Item = Result<(Span, LeafEntry), IndexError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.read_with(LeafEntry::decode).transpose()
    }
}

/// The nodes of a class: level, first key, and what is remembered.
pub(super) fn nodes(disk: &dyn Disk, path: &str) -> Result<Vec<(u8, Vec<u8>, NodeEntry)>, IndexError> {
    let Some(from) = TreeFile::open(disk, path)? else { return Ok(Vec::new()) };
    let mut from = Stretch::new(from.file, from.nodes..from.end);
    let mut nodes = Vec::new();
    while let Some(&level) = from.look(1)?.first() {
        from.used += 1;
        let first_key = from.take(KEY_BYTES_MAX)?.to_vec();
        nodes.push((level, first_key, NodeEntry::decode(from.take(KEY_BYTES_MAX)?)?));
    }
    Ok(nodes)
}

/// Writes the next file of a class, leaf by leaf.
pub(super) struct TreeWriter<'a> {
    disk: &'a dyn Disk,
    present: String,
    next: String,
    file: Option<Box<dyn DiskFile>>,
    written: u64,
    buffer: Vec<u8>,
    /// Leaves of the present file that come next as they are.
    kept: Span,
    nodes: Vec<u8>,
}

impl<'a> TreeWriter<'a> {
    /// A writer; what an earlier one left is removed.
    pub(super) fn new(disk: &'a dyn Disk, present: String, next: String) -> Result<Self, IndexError> {
        if disk.exists(&next)? {
            disk.remove(&next)?;
        }
        Ok(Self { disk, present, next, file: None, written: 0, buffer: Vec::new(), kept: 0..0, nodes: Vec::new() })
    }

    /// The next leaf is one of the present file.
    pub(super) fn keep(&mut self, leaf: &Span) -> Result<(), IndexError> {
        if self.kept.end != leaf.start {
            self.copy_kept()?;
            self.kept.start = leaf.start;
        }
        self.kept.end = leaf.end;
        Ok(())
    }

    /// The next leaf is a new one.
    pub(super) fn put(&mut self, leaf: &LeafEntry) -> Result<(), IndexError> {
        self.put_encoded(&leaf.encode())
    }

    pub(super) fn put_encoded(&mut self, entry: &[u8]) -> Result<(), IndexError> {
        self.copy_kept()?;
        put_bytes(&mut self.buffer, entry);
        self.pass()
    }

    /// Remembers a node.
    pub(super) fn node(&mut self, level: u8, first_key: &[u8], node: &NodeEntry) {
        self.nodes.push(level);
        put_bytes(&mut self.nodes, first_key);
        put_bytes(&mut self.nodes, &node.encode());
    }

    /// Ends the file. Where all leaves are those of the present file, there is no next one.
    pub(super) fn finish(&mut self) -> Result<(), IndexError> {
        if self.file.is_none() && self.buffer.is_empty() && self.kept.start == 0 {
            let present = TreeFile::open(self.disk, &self.present).ok();
            let leaves = present.map(|present| present.map_or(0, |present| present.nodes));
            if leaves == Some(self.kept.end) {
                return Ok(());
            }
        }
        self.copy_kept()?;
        let leaves = self.written + self.buffer.len() as u64;
        self.buffer.append(&mut self.nodes);
        self.buffer.extend_from_slice(&leaves.to_be_bytes());
        self.write()
    }

    /// Leaves nothing behind, as far as the disk allows it.
    pub(super) fn give_up(self) {
        drop(self.file);
        let _ = self.disk.remove(&self.next);
    }

    fn copy_kept(&mut self) -> Result<(), IndexError> {
        let Range { mut start, end } = self.kept;
        self.kept.start = end;
        if start == end {
            return Ok(());
        }
        let present = self.disk.open_read(&self.present)?;
        while start < end {
            let have = self.buffer.len();
            let more = usize::try_from(end - start).unwrap_or(usize::MAX).min(BUFFER_BYTES);
            self.buffer.resize(have + more, 0);
            present.read_at(start, self.buffer.get_mut(have..).unwrap_or_default())?;
            start += more as u64;
            self.pass()?;
        }
        Ok(())
    }

    fn pass(&mut self) -> Result<(), IndexError> {
        if self.buffer.len() < BUFFER_BYTES { Ok(()) } else { self.write() }
    }

    fn write(&mut self) -> Result<(), IndexError> {
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(create(self.disk, &self.present, &self.next)?),
        };
        file.write_all(&self.buffer)?;
        self.written += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }
}

/// Makes the next file, which will be about as long as the present one. Where there is no space for that it is not
/// begun: it would take what spills and packs need, and be given up all the same.
fn create(disk: &dyn Disk, present: &str, next: &str) -> Result<Box<dyn DiskFile>, DiskError> {
    let wanted = match disk.open_read(present) {
        Err(DiskError::NotFound { .. }) => 0,
        opened => opened?.len()?,
    };
    if disk.free_space()? < wanted {
        return Err(DiskError::NoSpace { path: next.into() });
    }
    disk.create_new(next)
}

#[cfg(test)]
mod tests;
