//! Encodes delta manifests (format version 2), which save space by compressing their body against an earlier body.
//!
//! The earlier manifests that a delta depends on are its *bases*. The body is compressed against the last base. In the
//! head, a summary of the classes and a list of the bases replace the class list. The layouts, with sizes in bytes:
//!
//! ```text
//!   summary = varint(class count)  union of the classes' tags (2)  digest of the class ids (16)
//!   bases   = varint(n)  n × varint(sequence number)  hash of the last base's head (32)
//!   body    = varint(uncompressed length)  zstd frame, with the last base's JSON as its prefix dictionary
//! ```

use std::collections::BTreeSet;
use std::io;

use zstd::zstd_safe::{self, CCtx, CParameter, DCtx};

use super::ManifestError;
use crate::codec::{Malformed, Reader, put_varint};
use crate::digest::CipherSuite;
use crate::frame::{Compressor, Decompressor, is_one_frame};
use crate::id::{ClassId, HeadHash};
use crate::limits::MANIFEST_BODY_BYTES_MAX;
use crate::merkle::labelled_hash;

/// The maximum number of earlier manifests that one body may depend on.
pub(super) const BASES_MAX: usize = 8;
/// The zstd level for manifest bodies. A body is written once and seldom read, so a slower level is acceptable.
const LEVEL: i32 = 9;
/// The base-2 logarithm of the zstd window. The window holds a manifest body and its delta base, both of the maximum
/// size. zstd shrinks the window to what the input needs.
const WINDOW_LOG: u32 = 27;
const WHAT: &str = "body";

/// The fields that replace the class list in the head of a delta manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeltaHead {
    pub(super) class_count: u64,
    /// The union of the classes' tags.
    pub(super) tags: super::ClassTags,
    /// The digest of the snapshot's class ids; see [`class_set`].
    pub(super) class_set: [u8; 16],
    /// The ascending sequence numbers of the manifests that this delta depends on. The first manifest is
    /// self-contained, and each later one is a delta against the one before.
    pub(super) bases: Vec<u64>,
    /// The head hash of the last manifest in `bases`, against which this body is compressed.
    pub(super) base_hash: HeadHash,
}

impl DeltaHead {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, self.class_count);
        out.extend_from_slice(&self.tags.bits().to_be_bytes());
        out.extend_from_slice(&self.class_set);
        put_varint(out, self.bases.len() as u64);
        for sequence in &self.bases {
            put_varint(out, *sequence);
        }
        out.extend_from_slice(&self.base_hash.0);
    }

    pub(super) fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let (class_count, tags) = (reader.varint()?, super::ClassTags::from_bits(reader.u16()?)?);
        let (class_set, count) = (reader.array()?, reader.bounded(BASES_MAX as u64)?);
        let bases = (0..count).map(|_| reader.varint()).collect::<Result<_, _>>()?;
        Ok(Self { class_count, tags, class_set, bases, base_hash: HeadHash(reader.array()?) })
    }

    /// Whether the list of base manifests is valid for manifest number `sequence`: non-empty, strictly ascending, and
    /// within `1..sequence`.
    pub(super) fn precedes(&self, sequence: u64) -> bool {
        !self.bases.is_empty()
            && self.bases.is_sorted_by(|a, b| a < b)
            && self.bases.iter().all(|base| (1..sequence).contains(base))
    }
}

/// A digest of class ids, which shows without a key whether two snapshots have the same classes.
pub(super) fn class_set(profile: CipherSuite, classes: &BTreeSet<ClassId>) -> [u8; 16] {
    let ids: Vec<u8> = classes.iter().flat_map(|class| class.0).collect();
    labelled_hash(profile, "manifest classes", &ids).first_chunk().copied().unwrap_or_default()
}

/// Compresses a manifest body's JSON. If `base` holds an earlier manifest's JSON, the result is a delta against that
/// JSON.
pub(super) fn compress(json: &[u8], base: Option<&[u8]>) -> Result<Vec<u8>, ManifestError> {
    let Some(base) = base else {
        return Compressor::new().and_then(|mut it| it.envelope(json, LEVEL)).map_err(ManifestError::Compression);
    };
    let mut context = CCtx::try_create().ok_or_else(out_of_memory)?;
    for parameter in [
        CParameter::CompressionLevel(LEVEL),
        CParameter::WindowLog(WINDOW_LOG),
        CParameter::EnableLongDistanceMatching(true),
        CParameter::ContentSizeFlag(false),
    ] {
        context.set_parameter(parameter).map_err(zstd_error)?;
    }
    context.ref_prefix(base).map_err(zstd_error)?;
    let mut frame = Vec::with_capacity(zstd_safe::compress_bound(json.len()));
    context.compress2(&mut frame, json).map_err(zstd_error)?;
    let mut compressed = Vec::new();
    put_varint(&mut compressed, json.len() as u64);
    compressed.append(&mut frame);
    Ok(compressed)
}

/// Undoes [`compress`].
pub(super) fn decompress(compressed: &[u8], base: Option<&[u8]>) -> Result<Vec<u8>, ManifestError> {
    let Some(base) = base else {
        let mut decompressor = Decompressor::new().map_err(ManifestError::Compression)?;
        return Ok(decompressor.open(compressed, MANIFEST_BODY_BYTES_MAX, WHAT)?);
    };
    let mut reader = Reader::new(compressed, WHAT);
    let length = reader.bounded(MANIFEST_BODY_BYTES_MAX as u64)?;
    let frame = Some(reader.rest()).filter(|it| is_one_frame(it)).ok_or(ManifestError::Damaged { what: WHAT })?;
    let mut context = DCtx::try_create().ok_or_else(out_of_memory)?;
    context.ref_prefix(base).map_err(zstd_error)?;
    let mut json = Vec::with_capacity(length);
    match context.decompress(&mut json, frame) {
        Ok(written) if written == length => Ok(json),
        _ => Err(ManifestError::Damaged { what: WHAT }),
    }
}

fn out_of_memory() -> ManifestError {
    ManifestError::Compression(io::ErrorKind::OutOfMemory.into())
}

fn zstd_error(code: zstd_safe::ErrorCode) -> ManifestError {
    ManifestError::Compression(io::Error::other(zstd_safe::get_error_name(code)))
}
