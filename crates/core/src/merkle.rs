//! Hashes that need no key: Merkle roots over ciphertext, hashes of manifest heads, and ids of public data.
//!
//! The Merkle root of a byte string depends on the cipher suite:
//!
//! - The BLAKE3 suite uses the BLAKE3 hash. That hash is already the root of a binary tree over 1 KiB chunks, so a
//!   Merkle path can later prove that any byte range belongs to the input.
//! - The FIPS suite uses the SHA-256 tree of RFC 6962 over blocks of 64 KiB. A leaf is `SHA-256(00 ‖ block)` and an
//!   inner node is `SHA-256(01 ‖ left ‖ right)`. In a tree of n blocks, the size of the left subtree is the largest
//!   power of two below n. Empty input hashes to `SHA-256("")`.
//!
//! None of these hashes is a secret, and none identifies backed-up content. Content ids use keyed hashes
//! ([`crate::digest`]), since an unkeyed hash would let an attacker confirm guessed content.

use aws_lc_rs::digest;

use crate::digest::CipherSuite;
use crate::id::MerkleRoot;

/// The number of input bytes that one leaf of the SHA-256 Merkle tree covers.
pub const MERKLE_BLOCK_BYTES: usize = 64 * 1024;

/// The root of a whole message.
pub fn merkle_root(profile: CipherSuite, bytes: &[u8]) -> MerkleRoot {
    let mut hasher = MerkleHasher::new(profile);
    hasher.update(bytes);
    hasher.finish()
}

/// Hashes a few public bytes under a label, which provides domain separation.
pub fn labelled_hash(profile: CipherSuite, label: &str, bytes: &[u8]) -> [u8; 32] {
    let mut message = Vec::with_capacity(label.len() + bytes.len() + 15);
    message.extend_from_slice(b"strongroom v1 ");
    message.extend_from_slice(label.as_bytes());
    message.push(0);
    message.extend_from_slice(bytes);
    match profile {
        CipherSuite::Blake3 => *blake3::hash(&message).as_bytes(),
        CipherSuite::Fips => sha256(&[&message]),
    }
}

/// Computes a Merkle root incrementally.
pub struct MerkleHasher(State);

enum State {
    Blake3(Box<blake3::Hasher>),
    Sha256(Sha256Tree),
}

impl MerkleHasher {
    /// Creates an empty hasher.
    pub fn new(profile: CipherSuite) -> Self {
        Self(match profile {
            CipherSuite::Blake3 => State::Blake3(Box::new(blake3::Hasher::new())),
            CipherSuite::Fips => State::Sha256(Sha256Tree::new()),
        })
    }

    /// Feeds bytes.
    pub fn update(&mut self, bytes: &[u8]) {
        match &mut self.0 {
            State::Blake3(hasher) => {
                hasher.update(bytes);
            }
            State::Sha256(tree) => tree.update(bytes),
        }
    }

    /// Returns the root over all bytes fed.
    pub fn finish(self) -> MerkleRoot {
        MerkleRoot(match self.0 {
            State::Blake3(hasher) => *hasher.finalize().as_bytes(),
            State::Sha256(tree) => tree.finish(),
        })
    }
}

/// The state of an incremental SHA-256 Merkle tree: the hashes of complete subtrees of decreasing size, and the current
/// partial block.
struct Sha256Tree {
    block: Option<digest::Context>,
    filled: usize,
    full: Vec<(u32, [u8; 32])>,
}

impl Sha256Tree {
    const fn new() -> Self {
        Self { block: None, filled: 0, full: Vec::new() }
    }

    fn update(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let room = MERKLE_BLOCK_BYTES - self.filled;
            let (now, later) = bytes.split_at(room.min(bytes.len()));
            self.block.get_or_insert_with(leaf_context).update(now);
            self.filled += now.len();
            bytes = later;
            if self.filled == MERKLE_BLOCK_BYTES {
                self.close_block();
            }
        }
    }

    fn close_block(&mut self) {
        let Some(block) = self.block.take() else { return };
        self.filled = 0;
        let mut height = 0;
        let mut hash = array(&block.finish());
        while let Some((_, left)) = self.full.pop_if(|(other, _)| *other == height) {
            hash = sha256(&[&[1], &left, &hash]);
            height += 1;
        }
        self.full.push((height, hash));
    }

    fn finish(mut self) -> [u8; 32] {
        self.close_block();
        let subtrees = self.full.into_iter().rev().map(|(_, hash)| hash);
        subtrees.reduce(|right, left| sha256(&[&[1], &left, &right])).unwrap_or_else(|| sha256(&[]))
    }
}

fn leaf_context() -> digest::Context {
    let mut context = digest::Context::new(&digest::SHA256);
    context.update(&[0]);
    context
}

/// SHA-256 over the concatenation of the parts.
pub(crate) fn sha256(parts: &[&[u8]]) -> [u8; 32] {
    let mut context = digest::Context::new(&digest::SHA256);
    for part in parts {
        context.update(part);
    }
    array(&context.finish())
}

fn array(digest: &digest::Digest) -> [u8; 32] {
    let mut out = [0; 32];
    out.copy_from_slice(digest.as_ref());
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A literal implementation of RFC 6962 §2.1, over blocks in memory.
    fn naive(blocks: &[&[u8]]) -> [u8; 32] {
        match blocks {
            [] => sha256(&[]),
            [one] => sha256(&[&[0], one]),
            _ => {
                let k = blocks.len().next_power_of_two() / 2;
                sha256(&[&[1], &naive(&blocks[..k]), &naive(&blocks[k..])])
            }
        }
    }

    #[test]
    fn sha256_tree_matches_rfc_6962() {
        for len in [0, 1, 65_535, 65_536, 65_537, 3 * 65_536, 5 * 65_536 + 9, 8 * 65_536] {
            let bytes: Vec<u8> = (0..251).cycle().take(len).collect();
            let blocks: Vec<&[u8]> = bytes.chunks(MERKLE_BLOCK_BYTES).collect();
            let mut hasher = MerkleHasher::new(CipherSuite::Fips);
            bytes.chunks(10_007).for_each(|part| hasher.update(part));
            assert_eq!(hasher.finish().0, naive(&blocks), "{len} bytes");
        }
    }

    #[test]
    fn blake3_root_is_the_plain_hash() {
        assert_eq!(merkle_root(CipherSuite::Blake3, b"pack").0, *blake3::hash(b"pack").as_bytes());
    }
}
