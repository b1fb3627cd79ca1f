//! Compresses data before it is encrypted. This applies to a pack's frames (groups of objects) and to other data alike.
//!
//! The result is an *envelope*, whose first byte selects one of two layouts:
//!
//! ```text
//!   first byte   remaining bytes
//!   0            the data unchanged, because compression would not have made it smaller
//!   1            varint(uncompressed length), then zstd data without zstd's checksum and content size fields
//! ```
//!
//! A reader authenticates the envelope first, so the declared length can't have been tampered with. The reader still
//! allocates no more than the caller's limit, and the data must decompress to exactly the declared length.

use std::io;

use zstd::zstd_safe::zstd_sys::ZSTD_EndDirective::{ZSTD_e_end, ZSTD_e_flush};
use zstd::zstd_safe::{self, InBuffer, OutBuffer, ResetDirective};

use super::{Entry, Frame, PlainFrame};
use crate::codec::{Malformed, Reader, put_varint};
use crate::limits::FRAME_PLAIN_BYTES_MAX;

/// The leading byte that marks the following data as uncompressed.
pub(crate) const STORED: u8 = 0;
/// The leading byte that marks the following data as compressed with zstd.
pub(crate) const ZSTD: u8 = 1;

/// The size of a zstd block header.
const BLOCK_HEADER_BYTES: usize = 3;

/// A frame that is ready to be encrypted into one or more packs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompressedFrame {
    pub(crate) envelope: Vec<u8>,
    pub(crate) plain_len: usize,
    pub(crate) entries: Vec<Entry>,
}

impl CompressedFrame {
    /// The id and kind of each object, in the objects' order in the frame.
    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// The length before compression.
    pub const fn plain_len(&self) -> usize {
        self.plain_len
    }

    /// The length after compression, without the encryption overhead.
    pub const fn len(&self) -> usize {
        self.envelope.len()
    }

    /// Whether the frame has no objects.
    pub const fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }
}

/// A reusable compression context for one thread.
pub struct Compressor {
    inner: zstd::bulk::Compressor<'static>,
    level: i32,
}

impl Compressor {
    /// Creates a context. Fails only if memory can't be allocated.
    pub fn new() -> io::Result<Self> {
        let mut inner = zstd::bulk::Compressor::new(0)?;
        // Omit zstd's content size and checksum. Our own header stores the length, and the encryption's authentication
        // tag is a stronger checksum.
        inner.include_contentsize(false)?;
        inner.include_checksum(false)?;
        inner.include_dictid(false)?;
        Ok(Self { inner, level: 0 })
    }

    /// Compresses a frame at a zstd level.
    pub fn compress(&mut self, frame: PlainFrame, level: i32) -> io::Result<CompressedFrame> {
        // Ending zstd blocks at column boundaries only improves compression. If a leaf can't be parsed to find its
        // columns, the frame is compressed without those boundaries.
        let envelope = self.envelope_in_blocks(&frame.plain, &frame.block_ends().unwrap_or_default(), level)?;
        Ok(CompressedFrame { envelope, plain_len: frame.plain.len(), entries: frame.entries })
    }

    /// Compresses bytes into an envelope: a short header that states whether zstd was used, followed by the data.
    pub(crate) fn envelope(&mut self, plain: &[u8], level: i32) -> io::Result<Vec<u8>> {
        self.envelope_in_blocks(plain, &[], level)
    }

    /// Like `envelope`, but ends a zstd block at each of the ascending offsets `ends`. A block can still refer to
    /// matching bytes in earlier blocks.
    fn envelope_in_blocks(&mut self, plain: &[u8], ends: &[usize], level: i32) -> io::Result<Vec<u8>> {
        let failed = |code| io::Error::other(zstd_safe::get_error_name(code));
        self.inner.context_mut().reset(ResetDirective::SessionOnly).map_err(failed)?;
        if self.level != level {
            self.inner.set_compression_level(level)?;
            self.level = level;
        }
        let mut envelope =
            Vec::with_capacity(zstd_safe::compress_bound(plain.len()) + ends.len() * BLOCK_HEADER_BYTES + 11);
        envelope.push(ZSTD);
        put_varint(&mut envelope, plain.len() as u64);
        let context = self.inner.context_mut();
        context.set_pledged_src_size(Some(plain.len() as u64)).map_err(failed)?;
        let mut start = 0;
        for (end, directive) in ends.iter().map(|end| (*end, ZSTD_e_flush)).chain([(plain.len(), ZSTD_e_end)]) {
            let (mut input, written) = (InBuffer::around(plain.get(start..end).unwrap_or_default()), envelope.len());
            let mut output = OutBuffer::around_pos(&mut envelope, written);
            if context.compress_stream2(&mut output, &mut input, directive).map_err(failed)? > 0 {
                return Err(io::Error::other("the compressed frame exceeds its bound"));
            }
            start = end;
        }
        if envelope.len() > plain.len() {
            envelope.clear();
            envelope.push(STORED);
            envelope.extend_from_slice(plain);
        }
        envelope.shrink_to_fit();
        Ok(envelope)
    }
}

/// A reusable decompression context for one thread.
pub struct Decompressor {
    inner: zstd::bulk::Decompressor<'static>,
}

impl Decompressor {
    /// Creates a context. Fails only if memory can't be allocated.
    pub fn new() -> io::Result<Self> {
        Ok(Self { inner: zstd::bulk::Decompressor::new()? })
    }

    /// Undoes [`Compressor::compress`].
    pub fn frame(&mut self, envelope: &[u8]) -> Result<Frame, Malformed> {
        Frame::parse(self.open(envelope, FRAME_PLAIN_BYTES_MAX, "frame")?)
    }

    /// Decompresses the output of `Compressor::envelope`. Fails if the plaintext exceeds `max` bytes.
    pub(crate) fn open(&mut self, envelope: &[u8], max: usize, what: &'static str) -> Result<Vec<u8>, Malformed> {
        let mut reader = Reader::new(envelope, what);
        match reader.u8()? {
            STORED if reader.remaining() <= max => Ok(reader.rest().to_vec()),
            ZSTD => {
                let len = reader.bounded(max as u64)?;
                if !is_one_frame(reader.rest()) {
                    return Err(reader.malformed());
                }
                let mut plain = Vec::with_capacity(len);
                let written = self.inner.decompress_to_buffer(reader.rest(), &mut plain);
                match written {
                    Ok(written) if written == len && plain.len() == len => Ok(plain),
                    _ => Err(reader.malformed()),
                }
            }
            _ => Err(reader.malformed()),
        }
    }
}

/// Whether the bytes are exactly one standard zstd frame. The check is needed because the library also decodes
/// sequences of frames, and legacy formats if another dependency enables them.
pub(crate) fn is_one_frame(bytes: &[u8]) -> bool {
    bytes.starts_with(&zstd_safe::MAGICNUMBER.to_le_bytes())
        && zstd_safe::find_frame_compressed_size(bytes) == Ok(bytes.len())
}
