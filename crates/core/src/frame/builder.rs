//! Collects objects into the plaintext of frames.

use crate::codec::{Malformed, Reader, put_varint};
use crate::id::ObjectId;
use crate::limits::{FRAME_BYTES_TARGET, OBJECT_BYTES_MAX};
use crate::tree::leaf::column_values;

use super::ObjectKind;

/// Maximum size of the kind and length that precede an object's body.
const OBJECT_HEADER_MAX: usize = 11;

/// The minimum size of a separate zstd block. Each block stores its own entropy tables, which cost more than they save
/// below about this size.
const BLOCK_BYTES_MIN: usize = 1024;

/// When a leaf is compressed, the bytes that precede a long column's values get their own zstd block if there are at
/// least this many. Otherwise those bytes share the column's block.
const LEAD_BYTES_MIN: usize = 256;

/// The id and kind of one object in a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The object's id.
    pub id: ObjectId,
    /// The form in which the object is stored.
    pub kind: ObjectKind,
}

/// Objects that will be compressed together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlainFrame {
    pub(super) plain: Vec<u8>,
    pub(super) entries: Vec<Entry>,
}

impl PlainFrame {
    /// The id and kind of each object, in the objects' order in the frame.
    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// The length of the plaintext.
    pub fn plain_len(&self) -> usize {
        self.plain.len()
    }

    /// The ascending offsets at which zstd blocks should end. These are the column boundaries in full leaves: each
    /// column has its own byte distribution, so it compresses better in its own block.
    pub(super) fn block_ends(&self) -> Result<Vec<usize>, Malformed> {
        let (mut reader, mut ends) = (Reader::new(&self.plain, "frame"), Vec::new());
        let mut end_at = |position: usize, least: usize| {
            if position >= ends.last().copied().unwrap_or(0) + least && position < self.plain.len() {
                ends.push(position);
            }
        };
        while !reader.is_empty() {
            let (kind, body) = (reader.u8()?, reader.bytes()?);
            if kind == ObjectKind::FullLeaf.byte() {
                column_values(body, self.plain.len() - reader.remaining() - body.len(), |values| {
                    if values.len() >= BLOCK_BYTES_MIN {
                        end_at(values.start, LEAD_BYTES_MIN);
                    }
                    end_at(values.end, BLOCK_BYTES_MIN);
                })?;
            }
        }
        Ok(ends)
    }
}

/// Groups objects into consecutive frames.
#[derive(Default)]
pub struct FrameBuilder {
    plain: Vec<u8>,
    entries: Vec<Entry>,
}

impl FrameBuilder {
    /// Starts with an empty frame.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds an object. If the object does not fit into the current frame, returns that frame and starts a new one.
    pub fn push(&mut self, id: ObjectId, kind: ObjectKind, body: &[u8]) -> Result<Option<PlainFrame>, Malformed> {
        if body.len() > OBJECT_BYTES_MAX || !kind.fits(&id) {
            return Err(Malformed::new("object for a frame"));
        }
        let needed = body.len() + OBJECT_HEADER_MAX;
        let full = if self.plain.len() + needed > FRAME_BYTES_TARGET { self.flush() } else { None };
        if self.plain.capacity() == 0 {
            self.plain.reserve_exact(needed.max(FRAME_BYTES_TARGET));
        }
        self.plain.push(kind.byte());
        put_varint(&mut self.plain, body.len() as u64);
        self.plain.extend_from_slice(body);
        self.entries.push(Entry { id, kind });
        Ok(full)
    }

    /// The index that the next object gets in the current frame, if the object fits.
    pub fn next_slot(&self) -> usize {
        self.entries.len()
    }

    /// The size of the current frame in bytes.
    pub fn plain_len(&self) -> usize {
        self.plain.len()
    }

    /// Ends and returns the current frame, unless it is empty.
    pub fn flush(&mut self) -> Option<PlainFrame> {
        if self.entries.is_empty() {
            return None;
        }
        Some(PlainFrame { plain: std::mem::take(&mut self.plain), entries: std::mem::take(&mut self.entries) })
    }
}
