//! Frames: groups of objects, such as Merkle tree leaves and nodes, that are compressed and encrypted together in a
//! pack.
//!
//! Small objects compress two to three times better together than alone, so they share a frame of at most
//! [`FRAME_BYTES_TARGET`] plaintext bytes. A larger object gets its own frame. An object's *slot* is its index within
//! its frame.
//!
//! Writing has three pure steps: group, compress and encrypt. They are separate so that compression can run on any
//! thread while packs are written in order. The types involved in writing (top) and reading (bottom):
//!
//! ```text
//!   objects ──FrameBuilder──► PlainFrame ──Compressor──► CompressedFrame ──PackWriter──► ciphertext
//!                                          (any thread)                 └──PackWriter──► ciphertext (local cache)
//!
//!   ciphertext ──PackReader──► compressed bytes ──Decompressor──► Frame ──► objects by slot
//! ```
//!
//! Before compression, a frame is a sequence of objects. Each is encoded as its kind (one byte), the length of its body
//! (a varint), and the body.
//!
//! This module uses no keys or secrets: other modules compute ids and encrypt. A reader parses a frame only after it
//! has been decrypted and authenticated, and still enforces the bounds in [`crate::limits`].

mod builder;
mod envelope;

use std::ops::Range;

pub use builder::{Entry, FrameBuilder, PlainFrame};
pub(crate) use envelope::is_one_frame;
pub use envelope::{CompressedFrame, Compressor, Decompressor};
#[cfg(test)]
use envelope::{STORED, ZSTD};

use crate::codec::{Malformed, Reader};
use crate::id::ObjectId;
use crate::limits::{FRAME_BYTES_TARGET, OBJECT_BYTES_MAX};

/// The form in which an object is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum ObjectKind {
    /// A full leaf.
    FullLeaf = 1,
    /// A leaf stored as a delta against another leaf.
    DeltaLeaf = 2,
    /// A full inner node.
    FullNode = 3,
    /// An inner node stored as a delta against another node.
    DeltaNode = 4,
    /// A blob in one piece.
    WholeBlob = 5,
    /// A blob stored as the list of its chunks.
    ChunkList = 6,
    /// One chunk of a blob.
    Chunk = 7,
}

impl ObjectKind {
    /// Decodes a kind. Zero and unassigned values are malformed.
    pub const fn from_byte(byte: u8) -> Result<Self, Malformed> {
        Ok(match byte {
            1 => Self::FullLeaf,
            2 => Self::DeltaLeaf,
            3 => Self::FullNode,
            4 => Self::DeltaNode,
            5 => Self::WholeBlob,
            6 => Self::ChunkList,
            7 => Self::Chunk,
            _ => return Err(Malformed::new("object kind")),
        })
    }

    /// The kind's encoded byte.
    pub const fn byte(self) -> u8 {
        self as u8
    }

    /// Whether an object of this kind can have this type of id. For example, full and delta leaves need a leaf id.
    pub const fn fits(self, id: &ObjectId) -> bool {
        matches!(
            (self, id),
            (Self::FullLeaf | Self::DeltaLeaf, ObjectId::Leaf(_))
                | (Self::FullNode | Self::DeltaNode, ObjectId::Node(_))
                | (Self::WholeBlob | Self::ChunkList, ObjectId::Blob(_))
                | (Self::Chunk, ObjectId::Chunk(_))
        )
    }
}

/// One object of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Object<'a> {
    /// The form in which the object is stored.
    pub kind: ObjectKind,
    /// The encoded body.
    pub body: &'a [u8],
}

/// A decrypted and decompressed frame, with its objects indexed by their position in the frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    plain: Vec<u8>,
    slots: Vec<(ObjectKind, Range<usize>)>,
}

impl Frame {
    /// Parses the plaintext of a frame.
    pub fn parse(plain: Vec<u8>) -> Result<Self, Malformed> {
        let mut reader = Reader::new(&plain, "frame");
        let mut slots = Vec::new();
        while !reader.is_empty() {
            let kind = ObjectKind::from_byte(reader.u8()?)?;
            let len = reader.bounded(OBJECT_BYTES_MAX as u64)?;
            let start = plain.len() - reader.remaining();
            reader.take(len)?;
            if !slots.is_empty() && plain.len() > FRAME_BYTES_TARGET {
                return Err(Malformed::new("frame: the objects do not fit in one frame"));
            }
            slots.push((kind, start..start + len));
        }
        Ok(Self { plain, slots })
    }

    /// The object at index `slot` of the frame.
    pub fn object(&self, slot: u32) -> Option<Object<'_>> {
        let (kind, range) = self.slots.get(usize::try_from(slot).ok()?)?;
        Some(Object { kind: *kind, body: self.plain.get(range.clone())? })
    }

    /// All objects, in order.
    pub fn objects(&self) -> impl Iterator<Item = Object<'_>> {
        self.slots.iter().filter_map(|(kind, range)| Some(Object { kind: *kind, body: self.plain.get(range.clone())? }))
    }

    /// The number of objects.
    pub fn len(&self) -> usize {
        self.slots.len()
    }

    /// Whether there is no object.
    pub fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// The approximate memory use of the frame in bytes, for cache limits.
    pub fn memory_bytes(&self) -> usize {
        self.plain.capacity() + self.slots.capacity() * size_of::<(ObjectKind, Range<usize>)>()
    }

    /// The length of the plaintext.
    pub fn plain_len(&self) -> usize {
        self.plain.len()
    }
}

#[cfg(test)]
mod tests;
