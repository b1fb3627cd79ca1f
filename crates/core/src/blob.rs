//! Blobs: opaque bytes, stored whole or split into content-defined chunks.
//!
//! A blob of up to [`BLOB_WHOLE_BYTES_MAX`] bytes is stored as one object. A longer blob is stored as chunks and a list
//! of those chunks, so that a small change adds little new data. The two encodings, where `*` means once per chunk:
//!
//! ```text
//!   whole blob  = content
//!   chunk list  = varint(content length)  varint(chunk count)  ( varint(chunk length)  chunk id (32 bytes) )*
//! ```
//!
//! A blob's id is the keyed hash of its whole content, independent of chunking. A chunk's id is the keyed hash of the
//! chunk. Equal content gives an equal chunk list, because chunk boundaries depend only on the content and the source's
//! id key. A reader recomputes every id to verify it, and holds one chunk in memory at a time.

mod encoder;
mod splitter;

use std::borrow::Cow;
use std::fmt;

pub use encoder::{BlobEncoder, BlobObject, encode_blob};
pub use splitter::Splitter;

use crate::codec::{Malformed, Reader};
use crate::digest::{IdFunctions, Streaming};
use crate::frame::{Object, ObjectKind};
use crate::id::{BlobId, ChunkId};
use crate::limits::{BLOB_VALUE_BYTES_MAX, BLOB_WHOLE_BYTES_MAX, CHUNK_BYTES_MAX};

/// A blob can't be stored or read back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BlobError {
    /// The object is malformed.
    #[error(transparent)]
    Malformed(#[from] Malformed),
    /// The content does not match the id.
    #[error("the content of blob {blob} does not match its id")]
    WrongContent {
        /// The requested blob.
        blob: BlobId,
    },
    /// A chunk does not match its entry in the list.
    #[error("chunk {number} of blob {blob} does not match the chunk list")]
    WrongChunk {
        /// The requested blob.
        blob: BlobId,
        /// The chunk's index in the list, from zero.
        number: usize,
    },
    /// The content's length differs from the length stated in the reference to the blob.
    #[error("blob {blob} has {bytes} bytes, expected {expected}")]
    WrongLength {
        /// The requested blob.
        blob: BlobId,
        /// The length of the stored blob.
        bytes: u64,
        /// The length that is expected.
        expected: BlobLength,
    },
    /// The chunk list would exceed the maximum size of an object.
    #[error("a blob of {bytes} bytes is longer than the format allows")]
    TooLong {
        /// The number of the blob's bytes that were encoded so far.
        bytes: u64,
    },
}

/// The expected length of a blob. It comes from the record cell or manifest that refers to the blob, or from a limit of
/// the repository format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BlobLength {
    /// Exactly this many bytes.
    Exactly(u64),
    /// At most this many bytes.
    AtMost(u64),
}

impl BlobLength {
    /// Whether a blob of this length is as expected, and small enough to be returned in one piece.
    pub const fn admits(self, bytes: u64) -> bool {
        match self {
            Self::Exactly(expected) => bytes == expected && bytes <= BLOB_VALUE_BYTES_MAX,
            Self::AtMost(max) => bytes <= max && bytes <= BLOB_VALUE_BYTES_MAX,
        }
    }
}

impl fmt::Display for BlobLength {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Exactly(bytes) | Self::AtMost(bytes) if *bytes > BLOB_VALUE_BYTES_MAX => {
                write!(f, "{BLOB_VALUE_BYTES_MAX} at most")
            }
            Self::Exactly(bytes) => write!(f, "{bytes}"),
            Self::AtMost(bytes) => write!(f, "{bytes} at most"),
        }
    }
}

/// One entry in a blob's chunk list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChunkRef {
    /// The chunk's id.
    pub id: ChunkId,
    /// The chunk's length in bytes.
    pub len: u32,
}

/// The chunks, in order, of a blob that is too long to be stored as one object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChunkList {
    /// The length of the content.
    pub bytes: u64,
    /// The chunks.
    pub chunks: Vec<ChunkRef>,
}

impl ChunkList {
    /// Decodes a blob's chunk list.
    pub fn decode(body: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(body, "chunk list");
        let bytes = reader.varint()?;
        let count = reader.bounded((reader.remaining() / (ChunkId::LEN + 1)) as u64)?;
        let mut chunks = Vec::with_capacity(count);
        let mut sum = 0_u64;
        for _ in 0..count {
            let len = reader.bounded(u64::from(CHUNK_BYTES_MAX))?;
            sum += len as u64;
            let len = u32::try_from(len).map_err(|_| reader.malformed())?;
            chunks.push(ChunkRef { id: ChunkId(reader.array()?), len });
        }
        if sum != bytes {
            return Err(reader.malformed());
        }
        reader.finish()?;
        Ok(Self { bytes, chunks })
    }
}

/// The stored form of a blob in a pack.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BlobForm<'a> {
    /// All of the content.
    Whole(Cow<'a, [u8]>),
    /// The list of the content's chunks.
    List(ChunkList),
}

impl<'a> BlobForm<'a> {
    /// Decodes the object stored under a blob's id, and checks the blob's length. The content of an unchunked blob is
    /// also checked against the id.
    pub fn decode(
        ids: &IdFunctions,
        blob: BlobId,
        expected: BlobLength,
        object: Object<'a>,
    ) -> Result<Self, BlobError> {
        let form = Self::decode_any(ids, blob, object)?;
        let bytes = match &form {
            Self::Whole(content) => content.len() as u64,
            Self::List(list) => list.bytes,
        };
        if expected.admits(bytes) { Ok(form) } else { Err(BlobError::WrongLength { blob, bytes, expected }) }
    }

    fn decode_any(ids: &IdFunctions, blob: BlobId, object: Object<'a>) -> Result<Self, BlobError> {
        match object.kind {
            ObjectKind::WholeBlob if object.body.len() > BLOB_WHOLE_BYTES_MAX => {
                Err(Malformed::new("whole blob").into())
            }
            ObjectKind::WholeBlob if ids.blob(object.body) == blob => Ok(Self::Whole(Cow::Borrowed(object.body))),
            ObjectKind::WholeBlob => Err(BlobError::WrongContent { blob }),
            ObjectKind::ChunkList => Ok(Self::List(ChunkList::decode(object.body)?)),
            _ => Err(Malformed::new("object kind").into()),
        }
    }
}

/// Verifies a chunked blob while it is read: each chunk against its id, and the whole content against the blob's id.
///
/// Until [`Self::finish`] succeeds, chunks are verified only against the chunk list, which is itself unverified, so
/// write them to a temporary location.
pub struct BlobVerifier<'a> {
    ids: &'a IdFunctions,
    blob: BlobId,
    list: &'a ChunkList,
    next: usize,
    hasher: Streaming,
}

impl<'a> BlobVerifier<'a> {
    /// Starts verifying a blob at the first chunk of `list`.
    pub fn new(ids: &'a IdFunctions, blob: BlobId, list: &'a ChunkList) -> Self {
        Self { ids, blob, list, next: 0, hasher: ids.blob_start() }
    }

    /// Checks the next chunk.
    pub fn push(&mut self, chunk: &[u8]) -> Result<(), BlobError> {
        let wrong = BlobError::WrongChunk { blob: self.blob, number: self.next };
        let expected = self.list.chunks.get(self.next).ok_or(wrong)?;
        if chunk.len() != expected.len as usize || self.ids.chunk(chunk) != expected.id {
            return Err(wrong);
        }
        self.hasher.update(chunk);
        self.next += 1;
        Ok(())
    }

    /// Checks the whole content against the blob's id.
    pub fn finish(self) -> Result<(), BlobError> {
        let complete = self.next == self.list.chunks.len() && BlobId(self.hasher.finish()) == self.blob;
        if complete { Ok(()) } else { Err(BlobError::WrongContent { blob: self.blob }) }
    }
}

#[cfg(test)]
mod tests;
