//! The directory of a pack: the index by which a reader finds an object, and the frame (group of objects) that holds
//! it.
//!
//! The directory is compressed, encrypted and stored in the pack's footer. It has these fields, in order:
//!
//! ```text
//!   field              encoding   occurs
//!   frame count        varint     once
//!   encrypted length   varint     once per frame
//!   plaintext length   varint     once per frame
//!   object count       varint     once per frame
//!   object kind        1 byte     once per object
//!   hint (id prefix)   6 bytes    once per object
//! ```
//!
//! All values of one field are stored together. The kinds therefore compress to almost nothing, and an object costs
//! little more than its hint. Frame lengths are stored only here, so without the key only the padded file size is
//! visible. Readers check that the listed frames exactly fill the space between the pack's header and footer.

use crate::codec::{Reader, put_varint};
use crate::frame::{CompressedFrame, ObjectKind};
use crate::id::Hint;
use crate::limits::{FRAME_PLAIN_BYTES_MAX, PACK_FRAMES_MAX, PACK_OBJECTS_MAX};

use super::PackError;

/// The location and size of one frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FrameInfo {
    /// Offset in the file.
    pub offset: u64,
    /// Length in the file.
    pub sealed_len: u32,
    /// Length after decryption and decompression.
    pub plain_len: u32,
    /// The index of the frame's first object among all objects of the pack.
    pub first_object: u32,
    /// The number of objects in the frame.
    pub objects: u32,
}

/// One object of a pack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DirectoryEntry {
    /// The object's kind, such as a full leaf, a delta leaf or a chunk.
    pub kind: ObjectKind,
    /// The first bytes of the object's id.
    pub hint: Hint,
}

/// The frames and objects of a pack, with their locations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Directory {
    frames: Vec<FrameInfo>,
    objects: Vec<DirectoryEntry>,
    end: u64,
}

impl Directory {
    /// Creates an empty directory whose first frame starts at `offset`.
    pub(super) const fn starting_at(offset: u64) -> Self {
        Self { frames: Vec::new(), objects: Vec::new(), end: offset }
    }

    /// The frames, by number.
    pub fn frames(&self) -> &[FrameInfo] {
        &self.frames
    }

    /// All objects, frame by frame.
    pub fn objects(&self) -> &[DirectoryEntry] {
        &self.objects
    }

    /// The objects of one frame, in their order in the frame.
    pub fn objects_of(&self, frame: &FrameInfo) -> &[DirectoryEntry] {
        let first = frame.first_object as usize;
        self.objects.get(first..first + frame.objects as usize).unwrap_or_default()
    }

    /// Where the frames end and the footer begins.
    pub const fn end(&self) -> u64 {
        self.end
    }

    /// Adds a frame after the last one, and returns its number.
    pub(super) fn push(&mut self, frame: &CompressedFrame, sealed_len: usize) -> Result<u32, PackError> {
        let number = self.frames.len();
        if number >= PACK_FRAMES_MAX {
            return Err(PackError::Full { what: "frames" });
        }
        if self.objects.len() + frame.entries().len() > PACK_OBJECTS_MAX {
            return Err(PackError::Full { what: "objects" });
        }
        let too_long = |_| PackError::Full { what: "bytes in a frame" };
        let sealed_len = u32::try_from(sealed_len).map_err(too_long)?;
        self.add_frame(sealed_len, u32::try_from(frame.plain_len()).map_err(too_long)?, frame.entries().len());
        let entries = frame.entries().iter();
        self.objects.extend(entries.map(|entry| DirectoryEntry { kind: entry.kind, hint: entry.id.hint() }));
        u32::try_from(number).map_err(too_long)
    }

    fn add_frame(&mut self, sealed_len: u32, plain_len: u32, objects: usize) {
        let first_object = self.frames.last().map_or(0, |last| last.first_object + last.objects);
        // The caller has already limited the frame's and the pack's object counts to `PACK_OBJECTS_MAX`, so both fit in
        // a `u32`.
        let objects = u32::try_from(objects).unwrap_or(u32::MAX);
        self.frames.push(FrameInfo { offset: self.end, sealed_len, plain_len, first_object, objects });
        self.end += u64::from(sealed_len);
    }

    /// An upper bound of the length of the footer's plaintext.
    pub(super) const fn encoded_len_max(&self) -> usize {
        10 + self.frames.len() * 3 * 5 + self.objects.len() * (1 + Hint::LEN)
    }

    /// Serialises the directory. The result is compressed and encrypted to form the pack's footer.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.encoded_len_max());
        put_varint(&mut out, self.frames.len() as u64);
        for column in [|f: &FrameInfo| f.sealed_len, |f: &FrameInfo| f.plain_len, |f: &FrameInfo| f.objects] {
            self.frames.iter().for_each(|frame| put_varint(&mut out, u64::from(column(frame))));
        }
        out.extend(self.objects.iter().map(|object| object.kind.byte()));
        self.objects.iter().for_each(|object| out.extend_from_slice(&object.hint.0));
        out
    }

    /// Parses the plaintext of a footer. The first frame is at offset `start`.
    pub fn decode(plain: &[u8], start: u64) -> Result<Self, PackError> {
        let mut reader = Reader::new(plain, "footer");
        let frames = reader.bounded(PACK_FRAMES_MAX as u64)?;
        if frames > reader.remaining() {
            return Err(reader.malformed().into());
        }
        let column = |reader: &mut Reader<'_>, max: usize| {
            (0..frames).map(|_| reader.bounded(max as u64)).collect::<Result<Vec<usize>, _>>()
        };
        let sealed = column(&mut reader, FRAME_PLAIN_BYTES_MAX + 64)?;
        let plain = column(&mut reader, FRAME_PLAIN_BYTES_MAX)?;
        let counts = column(&mut reader, PACK_OBJECTS_MAX)?;
        let objects: usize = counts.iter().sum();
        if objects > PACK_OBJECTS_MAX || objects.checked_mul(1 + Hint::LEN) != Some(reader.remaining()) {
            return Err(reader.malformed().into());
        }
        let mut directory = Self::starting_at(start);
        for ((sealed, plain), count) in sealed.into_iter().zip(plain).zip(counts) {
            let fits = |_| reader.malformed();
            directory.add_frame(u32::try_from(sealed).map_err(fits)?, u32::try_from(plain).map_err(fits)?, count);
        }
        let kinds = reader.take(objects)?;
        directory.objects.reserve_exact(objects);
        for kind in kinds {
            let kind = ObjectKind::from_byte(*kind)?;
            directory.objects.push(DirectoryEntry { kind, hint: Hint(reader.array()?) });
        }
        reader.finish()?;
        Ok(directory)
    }
}
