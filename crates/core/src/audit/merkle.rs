//! The Merkle tree over the audit events: its hash functions, and appending without the whole tree in memory.
//!
//! Hashing follows RFC 9162 §2.1.1. A leaf is `SHA-256(00 ‖ event)`, and an inner node is `SHA-256(01 ‖ left ‖ right)`.
//! The left subtree's size is the largest power of two below the tree's size. The empty tree hashes to `SHA-256("")`.
//!
//! A tree splits into full subtrees, one for each bit that is set in its size: 13 leaves split into 8, 4 and 1. The
//! roots of these subtrees are the *frontier*, which is enough to append a leaf and to compute the root. Its encoding:
//!
//! ```text
//!   field     bytes     content
//!   version   1         always 1
//!   size      8         the number of leaves, big-endian
//!   hashes    32 each   the root of each full subtree, largest subtree first
//! ```
//!
//! Proofs need more hashes than the frontier has, so the caller stores every eighth level of the tree as a *row*. Row 0
//! has the leaf hashes, and row L has the roots of the full subtrees of 256^L leaves. When a new leaf fills such a
//! subtree, `Frontier::append` returns the subtree's root. The caller must store it then, as it is not returned again.
//! The C2SP `tlog-tiles` specification divides each row into *tiles* of 256 hashes.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::codec::{Malformed, Reader};
use crate::id::TreeHash;
use crate::merkle::sha256;

/// The maximum number of leaves. Twice as many still fit in 64 bits, so no position derived from a size overflows, and
/// readers that use signed integers can represent every size.
pub const TREE_SIZE_MAX: u64 = i64::MAX.cast_unsigned();

/// The number of Merkle tree levels from one stored row of hashes to the next. Only every eighth level is stored, so a
/// C2SP tile is 2^8 = 256 hashes wide.
pub(super) const TILE_HEIGHT: u32 = 8;

const FRONTIER_VERSION: u8 = 1;
const WHAT: &str = "frontier of an audit log";

/// The index of an event in the audit log, from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct LeafIndex(pub u64);

/// The number of events in a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct TreeSize(pub u64);

impl fmt::Display for LeafIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Display for TreeSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The size and root of a log at one point in time, which is what a checkpoint states.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct TreeHead {
    /// The number of events.
    pub size: TreeSize,
    /// The Merkle root of the events.
    pub root: TreeHash,
}

/// The position of a stored hash of the audit log's Merkle tree. Every eighth level of the tree is stored as a row of
/// hashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TileCoordinate {
    /// The row of stored hashes, from 0 (the leaves) to 7. Each hash in the row covers 256^level leaves.
    pub level: u8,
    /// The index in the row. The hash covers the leaves starting at `index` · 256^level.
    pub index: u64,
}

impl TileCoordinate {
    /// The position of a leaf's own hash.
    pub const fn leaf(leaf: LeafIndex) -> Self {
        Self { level: 0, index: leaf.0 }
    }

    /// The number of the tile (a group of 256 hashes in a row) that contains the hash, as C2SP `tlog-tiles` counts
    /// them.
    pub const fn tile(self) -> u64 {
        self.index >> TILE_HEIGHT
    }

    /// The index of the hash within its tile.
    pub const fn place_in_tile(self) -> u8 {
        self.index.to_le_bytes()[0]
    }
}

/// The result of appending a leaf to the audit log's Merkle tree.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Appended {
    /// The index of the new leaf.
    pub leaf: LeafIndex,
    /// The hashes to store for the subtrees of 256, 256², … leaves that this append filled, smallest subtree first.
    /// Usually none, and at most 7.
    pub complete: Vec<(TileCoordinate, TreeHash)>,
}

/// The log already has [`TREE_SIZE_MAX`] leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the audit log is full")]
pub struct LogFull;

/// The hash of an event's bytes.
pub fn leaf_hash(bytes: &[u8]) -> TreeHash {
    TreeHash(sha256(&[&[0], bytes]))
}

/// The hash of a node, from those of its two subtrees.
pub fn node_hash(left: &TreeHash, right: &TreeHash) -> TreeHash {
    TreeHash(sha256(&[&[1], &left.0, &right.0]))
}

/// The root of a log without events.
pub fn empty_root() -> TreeHash {
    TreeHash(sha256(&[]))
}

/// The right edge of the audit log's Merkle tree: the roots of its largest full subtrees. They are enough to append
/// leaves and to compute the root.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Frontier {
    size: u64,
    subtrees: Vec<TreeHash>,
}

impl Frontier {
    /// The frontier of a log without events.
    pub const fn new() -> Self {
        Self { size: 0, subtrees: Vec::new() }
    }

    /// How many leaves were appended.
    pub const fn size(&self) -> TreeSize {
        TreeSize(self.size)
    }

    /// Appends a leaf. This costs two hashes on average, and at most 63.
    pub fn append(&mut self, leaf: TreeHash) -> Result<Appended, LogFull> {
        if self.size >= TREE_SIZE_MAX {
            return Err(LogFull);
        }
        let index = self.size;
        let (mut hash, mut complete) = (leaf, Vec::new());
        let mut level = 0;
        for height in 1..=index.trailing_ones() {
            let Some(left) = self.subtrees.pop() else { break };
            hash = node_hash(&left, &hash);
            if height % TILE_HEIGHT == 0 {
                level += 1;
                complete.push((TileCoordinate { level, index: index >> height }, hash));
            }
        }
        self.subtrees.push(hash);
        self.size += 1;
        Ok(Appended { leaf: LeafIndex(index), complete })
    }

    /// The root over all leaves.
    pub fn root(&self) -> TreeHash {
        let subtrees = self.subtrees.iter().rev().copied();
        subtrees.reduce(|right, left| node_hash(&left, &right)).unwrap_or_else(empty_root)
    }

    /// The audit log's current size and Merkle root.
    pub fn head(&self) -> TreeHead {
        TreeHead { size: self.size(), root: self.root() }
    }

    /// Encodes the frontier for storage.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(9 + self.subtrees.len() * TreeHash::LEN);
        out.push(FRONTIER_VERSION);
        out.extend_from_slice(&self.size.to_be_bytes());
        self.subtrees.iter().for_each(|hash| out.extend_from_slice(&hash.0));
        out
    }

    /// Decodes the output of [`Frontier::encode`]. The hashes themselves can't be validated.
    pub fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(bytes, WHAT);
        let (version, size) = (reader.u8()?, reader.u64()?);
        if version != FRONTIER_VERSION || size > TREE_SIZE_MAX {
            return Err(reader.malformed());
        }
        let subtrees = (0..size.count_ones()).map(|_| Ok(TreeHash(reader.array()?))).collect::<Result<_, _>>()?;
        reader.finish()?;
        Ok(Self { size, subtrees })
    }
}

#[cfg(test)]
pub(super) mod tests;
