//! Merkle proofs for the audit log: that an event is in the log (inclusion), or that the log was only appended to
//! (consistency).
//!
//! A proof is a list of hashes, called a path (RFC 9162 §2.1.3 and §2.1.4). It is built from the stored levels of the
//! tree: every eighth level is stored, in *tiles* of 256 hashes. Building a proof reads at most two tiles per stored
//! level, and no hash twice.
//!
//! Verification needs no stored hashes, only the path and the size and root of each tree. It treats the path as
//! untrusted input: it accepts only a correct path, and takes no more steps than the path has hashes.

use super::merkle::{
    LeafIndex, LogFull, TILE_HEIGHT, TREE_SIZE_MAX, TileCoordinate, TreeHead, TreeSize, empty_root, node_hash,
};
use crate::id::TreeHash;

/// The maximum number of hashes in a Merkle proof's path. A tree of 2^63 leaves has 63 levels, and a consistency path
/// has one more hash.
pub const PATH_LEN_MAX: usize = 64;

/// A store of tree hashes.
pub trait HashSource {
    /// Why a hash can't be read.
    type Error: std::error::Error + 'static;

    /// The stored hash at this position: a leaf hash, or a subtree hash that was returned in `Appended::complete`.
    fn node(&self, at: TileCoordinate) -> Result<TreeHash, Self::Error>;
}

/// A proof could not be built.
#[derive(Debug, thiserror::Error)]
pub enum ProofError<E: std::error::Error + 'static> {
    /// The requested leaf or earlier log size is beyond the end of the audit log, or the log's size exceeds
    /// `TREE_SIZE_MAX`.
    #[error("no proof for {asked} in an audit log of {size} events")]
    OutOfRange {
        /// The leaf index for an inclusion proof, or the older log's size for a consistency proof.
        asked: u64,
        /// The size of the log.
        size: TreeSize,
    },
    /// A hash could not be read.
    #[error("a hash of the audit log can't be read")]
    Unreadable {
        /// The cause.
        source: E,
    },
}

/// Why a Merkle inclusion or consistency proof fails verification.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProofRefuted {
    /// The leaf is beyond the end of the log, or the older log is larger than the newer one.
    #[error("{asked} is beyond the end of an audit log of {size} events")]
    OutOfRange {
        /// The leaf index for an inclusion proof, or the older log's size for a consistency proof.
        asked: u64,
        /// The size of the log.
        size: TreeSize,
    },
    /// The path has too many or too few hashes.
    #[error("a path of {found} hashes does not fit the size of the audit log")]
    PathLength {
        /// The number of hashes in the path.
        found: usize,
    },
    /// The proof's path does not lead to the log's root. A consistency proof starts from the older root if the older
    /// log's size is a power of two. In that case either the older or the newer root may be wrong.
    #[error("the path does not lead to the root of the audit log")]
    RootDiffers,
    /// The path does not yield the older root, so the newer log does not extend the older one.
    #[error("the newer audit log does not extend the older one")]
    OldRootDiffers,
}

/// Builds the inclusion proof of a leaf in the log as it was with `size` events. Returns the sibling hashes from the
/// leaf up to the root.
pub fn prove_inclusion<S: HashSource>(
    source: &S,
    leaf: LeafIndex,
    size: TreeSize,
) -> Result<Vec<TreeHash>, ProofError<S::Error>> {
    if leaf.0 >= size.0 || size.0 > TREE_SIZE_MAX {
        return Err(ProofError::OutOfRange { asked: leaf.0, size });
    }
    let mut path = Vec::new();
    let (mut begin, mut end) = (0, size.0);
    while end - begin > 1 {
        let middle = begin + left_len(end - begin);
        if leaf.0 < middle {
            path.push(range(source, middle, end)?);
            end = middle;
        } else {
            path.push(range(source, begin, middle)?);
            begin = middle;
        }
    }
    path.reverse();
    Ok(path)
}

/// Computes the inclusion path of one leaf while the log is read sequentially, without needing the tree's stored
/// hashes.
pub(super) struct PathFinder {
    leaf: LeafIndex,
    size: u64,
    /// The roots of the full subtrees read so far, largest first. The flag tells whether the subtree contains `leaf`.
    subtrees: Vec<(TreeHash, bool)>,
    path: Vec<TreeHash>,
}

impl PathFinder {
    /// Starts computing the inclusion path of `leaf`.
    pub(super) const fn new(leaf: LeafIndex) -> Self {
        Self { leaf, size: 0, subtrees: Vec::new(), path: Vec::new() }
    }

    /// Takes the next leaf of the log.
    pub(super) fn append(&mut self, hash: TreeHash) -> Result<(), LogFull> {
        if self.size >= TREE_SIZE_MAX {
            return Err(LogFull);
        }
        let mut node = (hash, self.size == self.leaf.0);
        for _ in 0..self.size.trailing_ones() {
            let Some(left) = self.subtrees.pop() else { break };
            node = self.join(left, node);
        }
        self.subtrees.push(node);
        self.size += 1;
        Ok(())
    }

    /// The path from the leaf to the root of all appended leaves; `None` if the leaf was not among them.
    pub(super) fn finish(mut self) -> Option<Vec<TreeHash>> {
        let mut right = self.subtrees.pop()?;
        while let Some(left) = self.subtrees.pop() {
            right = self.join(left, right);
        }
        right.1.then_some(self.path)
    }

    fn join(&mut self, left: (TreeHash, bool), right: (TreeHash, bool)) -> (TreeHash, bool) {
        if left.1 {
            self.path.push(right.0);
        } else if right.1 {
            self.path.push(left.0);
        }
        (node_hash(&left.0, &right.0), left.1 || right.1)
    }
}

/// Builds the consistency proof that the log with `new` events extends the log with `old` events.
pub fn prove_consistency<S: HashSource>(
    source: &S,
    old: TreeSize,
    new: TreeSize,
) -> Result<Vec<TreeHash>, ProofError<S::Error>> {
    if old > new || new.0 > TREE_SIZE_MAX {
        return Err(ProofError::OutOfRange { asked: old.0, size: new });
    }
    let mut path = Vec::new();
    if old.0 == 0 {
        return Ok(path);
    }
    let (mut begin, mut end) = (0, new.0);
    while end != old.0 {
        let middle = begin + left_len(end - begin);
        if old.0 <= middle {
            path.push(range(source, middle, end)?);
            end = middle;
        } else {
            path.push(range(source, begin, middle)?);
            begin = middle;
        }
    }
    // If the remaining subtree starts at leaf 0, it is the whole older log. The verifier already has that root, so the
    // path omits it.
    if begin > 0 {
        path.push(range(source, begin, end)?);
    }
    path.reverse();
    Ok(path)
}

/// The root of the log when it had `size` events.
pub fn root_at<S: HashSource>(source: &S, size: TreeSize) -> Result<TreeHash, ProofError<S::Error>> {
    match size.0 {
        0 => Ok(empty_root()),
        1..=TREE_SIZE_MAX => range(source, 0, size.0),
        _ => Err(ProofError::OutOfRange { asked: size.0, size }),
    }
}

/// The size of the left subtree of a tree of two leaves or more: the largest power of two below its size.
const fn left_len(len: u64) -> u64 {
    1 << (len - 1).ilog2()
}

/// The hash of the subtree with the leaves `begin..end`. The range must be non-empty and start at a multiple of its
/// length rounded up to a power of two.
fn range<S: HashSource>(source: &S, begin: u64, end: u64) -> Result<TreeHash, ProofError<S::Error>> {
    let len = end - begin;
    if len.is_power_of_two() {
        let height = len.ilog2();
        return full(source, height, begin >> height).map_err(|source| ProofError::Unreadable { source });
    }
    let middle = begin + left_len(len);
    Ok(node_hash(&range(source, begin, middle)?, &range(source, middle, end)?))
}

/// The hash of the full subtree of 2^height leaves that has this `index` among the subtrees of its height.
fn full<S: HashSource>(source: &S, height: u32, index: u64) -> Result<TreeHash, S::Error> {
    match u8::try_from(height / TILE_HEIGHT) {
        Ok(level) if height.is_multiple_of(TILE_HEIGHT) => source.node(TileCoordinate { level, index }),
        _ => Ok(node_hash(&full(source, height - 1, 2 * index)?, &full(source, height - 1, 2 * index + 1)?)),
    }
}

/// Checks that a leaf is in a log: RFC 9162 §2.1.3.2.
pub fn verify_inclusion(
    leaf_hash: &TreeHash,
    leaf: LeafIndex,
    head: &TreeHead,
    path: &[TreeHash],
) -> Result<(), ProofRefuted> {
    if leaf.0 >= head.size.0 {
        return Err(ProofRefuted::OutOfRange { asked: leaf.0, size: head.size });
    }
    let length = ProofRefuted::PathLength { found: path.len() };
    let mut steps = Steps { at: leaf.0, last: head.size.0 - 1 };
    let mut hash = *leaf_hash;
    for sibling in path {
        hash = match steps.up().ok_or(length)? {
            Side::Left => node_hash(sibling, &hash),
            Side::Right => node_hash(&hash, sibling),
        };
    }
    match (steps.last, hash == head.root) {
        (0, true) => Ok(()),
        (0, false) => Err(ProofRefuted::RootDiffers),
        _ => Err(length),
    }
}

/// Checks that a log extends an older one: RFC 9162 §2.1.4.2. Every log extends the empty log.
pub fn verify_consistency(old: &TreeHead, new: &TreeHead, path: &[TreeHash]) -> Result<(), ProofRefuted> {
    let length = ProofRefuted::PathLength { found: path.len() };
    if old.size > new.size {
        return Err(ProofRefuted::OutOfRange { asked: old.size.0, size: new.size });
    }
    if old.size.0 == 0 || old.size == new.size {
        let is_same = old.size != new.size || old.root == new.root;
        let is_empty = old.size.0 > 0 || old.root == empty_root();
        return match (path, is_same && is_empty) {
            ([], true) => Ok(()),
            ([], false) => Err(ProofRefuted::OldRootDiffers),
            _ => Err(length),
        };
    }
    let mut steps = Steps { at: old.size.0 - 1, last: new.size.0 - 1 };
    steps.skip(steps.at.trailing_ones());
    // If the older log's size is a power of two, that log is a full subtree, so start from its root. Otherwise start
    // from the first hash of the path.
    let (mut old_hash, rest) = match (old.size.0.is_power_of_two(), path.split_first()) {
        (true, _) => (old.root, path),
        (false, Some((first, rest))) => (*first, rest),
        (false, None) => return Err(length),
    };
    let mut new_hash = old_hash;
    for sibling in rest {
        match steps.up().ok_or(length)? {
            Side::Left => {
                old_hash = node_hash(sibling, &old_hash);
                new_hash = node_hash(sibling, &new_hash);
            }
            Side::Right => new_hash = node_hash(&new_hash, sibling),
        }
    }
    match (steps.last, old_hash == old.root, new_hash == new.root) {
        (0, true, true) => Ok(()),
        (0, false, _) => Err(ProofRefuted::OldRootDiffers),
        (0, true, false) => Err(ProofRefuted::RootDiffers),
        _ => Err(length),
    }
}

/// Whether the next hash of a proof's path is the left or the right sibling.
enum Side {
    Left,
    Right,
}

/// The position of a walk up the Merkle tree. `at` is the current node's index within its level, and `last` is the
/// index of that level's last node.
struct Steps {
    at: u64,
    last: u64,
}

impl Steps {
    const fn skip(&mut self, levels: u32) {
        self.at >>= levels;
        self.last >>= levels;
    }

    /// Moves up past the next sibling, and returns that sibling's side; `None` at the root. A node at the tree's right
    /// edge may have no sibling, and then skips levels until it has a left sibling.
    const fn up(&mut self) -> Option<Side> {
        if self.last == 0 {
            return None;
        }
        let side = if self.at & 1 == 1 || self.at == self.last { Side::Left } else { Side::Right };
        if matches!(side, Side::Left) && self.at > 0 {
            self.skip(self.at.trailing_zeros());
        }
        self.skip(1);
        Some(side)
    }
}

#[cfg(test)]
mod tests;
