//! Chooses the *base* of the next manifest: the earlier manifest against which its body is compressed as a delta.
//!
//! A manifest's size should be proportional to what changed, and reading it should need few other manifests. The writer
//! therefore keeps a bounded stack of possible bases:
//!
//! - The bottom entry is a self-contained manifest. Each other entry is a delta against the entry below.
//! - A new body is compressed against the top entry. The new manifest is pushed onto the stack, unless its delta is
//!   small enough for the next manifest to repeat those changes.
//! - When the stack is full, a backup with changes compresses its body against a lower entry instead. That one delta
//!   replaces all the entries above its base.

use super::ManifestError;
use super::delta::{BASES_MAX, compress, decompress};
use super::head::ManifestHead;
use crate::codec::{Malformed, Reader, put_bytes, put_varint};
use crate::id::{HeadHash, SnapshotRoot};

/// A manifest is written in full, not as a delta, if its class list and compressed body together have at most this
/// size. A delta would not be worth the dependency on another manifest.
const SELF_CONTAINED_BYTES: usize = 1_500;
/// A delta manifest whose compressed body has at most this size does not become the base for later manifests. The next
/// delta uses the same base, and so repeats these changes.
const SMALL_DELTA_BYTES: usize = 768;

/// The earlier manifests against which a source's next manifest can be delta-compressed. This type holds their bodies
/// unencrypted.
#[derive(Clone, Default)]
pub struct ManifestBases {
    /// The head hash and snapshot root of the source's newest manifest.
    newest: Option<(HeadHash, SnapshotRoot)>,
    stack: Vec<Base>,
}

#[derive(Clone)]
struct Base {
    sequence: u64,
    hash: HeadHash,
    /// The manifest's body, compressed but not encrypted.
    compressed: Vec<u8>,
}

/// The body of the manifest being written, and the inputs for choosing its delta base.
pub(super) struct NextBody<'a> {
    pub(super) json: &'a [u8],
    /// The hash of the preceding manifest's head, unless this snapshot starts a chain.
    pub(super) continues: Option<HeadHash>,
    pub(super) root: SnapshotRoot,
    /// The size that the head's class list would have if the manifest were not written as a delta.
    pub(super) class_list_bytes: usize,
}

impl ManifestBases {
    /// Serialises the base manifests in the format that [`Self::decode`] reads.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = self.newest.map_or_default(|(hash, root)| [hash.0, root.0].concat());
        for base in &self.stack {
            put_varint(&mut out, base.sequence);
            out.extend_from_slice(&base.hash.0);
            put_bytes(&mut out, &base.compressed);
        }
        out
    }

    /// Reads the result of [`Self::encode`].
    pub fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        if bytes.is_empty() {
            return Ok(Self::default());
        }
        let mut reader = Reader::new(bytes, "manifest bases");
        let newest = Some((HeadHash(reader.array()?), SnapshotRoot(reader.array()?)));
        let mut stack = Vec::new();
        while reader.remaining() > 0 && stack.len() < BASES_MAX {
            let (sequence, hash) = (reader.varint()?, HeadHash(reader.array()?));
            stack.push(Base { sequence, hash, compressed: reader.bytes()?.to_vec() });
        }
        reader.finish()?;
        Ok(Self { newest, stack })
    }

    /// Compresses a manifest's body, as a delta if that is worthwhile. Afterwards, the stack of base manifests holds
    /// only those that the result depends on.
    pub(super) fn compress(&mut self, next: &NextBody<'_>) -> Result<Vec<u8>, ManifestError> {
        let full = compress(next.json, None)?;
        let full_bytes = full.len() + next.class_list_bytes;
        if self.newest.map(|(hash, _)| hash) != next.continues || full_bytes <= SELF_CONTAINED_BYTES {
            self.stack.clear();
        }
        let is_unchanged = self.newest.is_some_and(|(_, root)| root == next.root);
        let mut bodies: Vec<Vec<u8>> = Vec::new();
        for base in &self.stack {
            bodies.push(decompress(&base.compressed, bodies.last().map(Vec::as_slice))?);
        }
        let mut is_merging = false;
        while let Some((base, body)) = self.stack.last().zip(bodies.pop()) {
            let delta = compress(next.json, Some(body.as_slice()))?;
            // Reserve the last place on the stack for backups without changes. Then only a backup with changes has to
            // write the larger delta that merges several stack entries.
            let has_space = self.stack.len() + 1 < BASES_MAX;
            let is_accepted = if is_merging {
                has_space && delta.len() < base.compressed.len()
            } else if is_unchanged {
                self.stack.len() < BASES_MAX || delta.len() <= 2 * SMALL_DELTA_BYTES
            } else {
                has_space || delta.len() <= SMALL_DELTA_BYTES
            };
            if is_accepted && delta.len() * 2 < full_bytes {
                return Ok(delta);
            }
            is_merging = true;
            self.stack.pop();
        }
        Ok(full)
    }

    /// The sequence numbers of the base manifests on the stack, and the head hash of the newest base; `None` if there
    /// are no bases.
    pub(super) fn references(&self) -> Option<(Vec<u64>, HeadHash)> {
        Some((self.stack.iter().map(|base| base.sequence).collect(), self.stack.last()?.hash))
    }

    /// Records the manifest that was written with the result of [`Self::compress`].
    pub(super) fn record(&mut self, head: &ManifestHead, hash: HeadHash, compressed: Vec<u8>) {
        self.newest = Some((hash, head.root));
        if self.stack.is_empty() || (compressed.len() > SMALL_DELTA_BYTES && self.stack.len() < BASES_MAX) {
            self.stack.push(Base { sequence: head.sequence, hash, compressed });
        }
    }
}
