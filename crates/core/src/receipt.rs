//! Receipts: a depot's signed statements that it stores packs durably.
//!
//! One receipt covers all packs of one upload to one depot. This module defines the message that the depot signs. In
//! this layout, sizes are in bytes and numbers are big-endian:
//!
//! ```text
//!   message = "strongroom v1 receipt" 00  cipher suite (1)  depot id (16)  source id (16)
//!             upload epoch (8; not a key epoch)  pack count (4)  root (32)
//!   root    = Merkle root over one entry per pack, sorted by pack id
//!   entry   = pack id (16)  Merkle root of the pack's ciphertext (32)
//! ```
//!
//! Because the receipt covers each pack's Merkle root, the depot can later be asked for Merkle paths that prove that it
//! still holds the pack. The caller chooses the depot's signing key and decides how far to trust a receipt.

use crate::digest::CipherSuite;
use crate::id::{DepotId, MerkleRoot, PackId, SourceId};
use crate::merkle::{MerkleHasher, labelled_hash};
use crate::seal::{SIGNATURE_LEN, SealError, SigningKey, VerifyingKey};

const LABEL: &[u8] = b"strongroom v1 receipt\0";

/// A depot's statement that it stores the packs of one upload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// The cipher suite.
    pub profile: CipherSuite,
    /// The depot.
    pub depot: DepotId,
    /// The source that the packs belong to.
    pub source: SourceId,
    /// The upload epoch (not a key epoch) in which the depot received the packs.
    pub epoch: u64,
    /// The number of packs.
    pub count: u32,
    /// The Merkle root over the packs' ids and ciphertext roots; see [`packs_root`].
    pub root: MerkleRoot,
}

/// The Merkle root over pack ids and their ciphertext roots. `packs` must be sorted by id.
pub fn packs_root(profile: CipherSuite, packs: &[(PackId, MerkleRoot)]) -> MerkleRoot {
    let mut hasher = MerkleHasher::new(profile);
    for (pack, root) in packs {
        hasher.update(&pack.0);
        hasher.update(&root.0);
    }
    hasher.finish()
}

/// A reserved manifest sequence number; real numbers start at 1. A depot sends a receipt for this number to announce
/// that it issues receipts for the source's manifests, and not only for packs.
pub const CONFIRMS_MANIFESTS: u64 = 0;

/// A pseudo pack id and root by which a receipt can list a manifest. Both are derived from the source and the
/// manifest's sequence number. Coordinators of every release can store this entry, because it looks like a pack that no
/// snapshot lists.
pub fn manifest_entry(source: SourceId, sequence: u64) -> (PackId, MerkleRoot) {
    let hash = labelled_hash(CipherSuite::Blake3, "manifest", &[&source.0[..], &sequence.to_be_bytes()].concat());
    (PackId(hash.first_chunk().copied().unwrap_or_default()), MerkleRoot(hash))
}

impl Receipt {
    /// Creates a depot's receipt for packs and their ciphertext roots. `packs` must be sorted by id.
    pub fn over(
        profile: CipherSuite,
        depot: DepotId,
        source: SourceId,
        epoch: u64,
        packs: &[(PackId, MerkleRoot)],
    ) -> Self {
        let (count, root) = (u32::try_from(packs.len()).unwrap_or(u32::MAX), packs_root(profile, packs));
        Self { profile, depot, source, epoch, count, root }
    }

    /// Signs the receipt with the depot's key.
    pub fn sign(&self, key: &SigningKey) -> Result<[u8; SIGNATURE_LEN], SealError> {
        key.sign(&self.message())
    }

    /// Whether `signature` is this key's signature of the receipt.
    pub fn is_signed_by(&self, key: &VerifyingKey, signature: &[u8]) -> bool {
        key.verifies(&self.message(), signature)
    }

    fn message(&self) -> Vec<u8> {
        let mut message = LABEL.to_vec();
        message.push(match self.profile {
            CipherSuite::Blake3 => 0,
            CipherSuite::Fips => 1,
        });
        message.extend_from_slice(&self.depot.0);
        message.extend_from_slice(&self.source.0);
        message.extend_from_slice(&self.epoch.to_be_bytes());
        message.extend_from_slice(&self.count.to_be_bytes());
        message.extend_from_slice(&self.root.0);
        message
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn receipt(profile: CipherSuite) -> Receipt {
        let packs = [(PackId([1; 16]), MerkleRoot([3; 32])), (PackId([2; 16]), MerkleRoot([4; 32]))];
        Receipt::over(profile, DepotId([5; 16]), SourceId([6; 16]), 7, &packs)
    }

    #[test]
    fn a_signature_is_valid_only_for_its_own_receipt() {
        for profile in [CipherSuite::Blake3, CipherSuite::Fips] {
            let key = SigningKey::from_seed(profile, &[9; 32]).unwrap();
            let receipt = receipt(profile);
            let signature = receipt.sign(&key).unwrap();
            assert!(receipt.is_signed_by(key.verifying_key(), &signature));
            let others = [
                Receipt { depot: DepotId([6; 16]), ..receipt },
                Receipt { source: SourceId([5; 16]), ..receipt },
                Receipt { epoch: 8, ..receipt },
                Receipt { count: 3, ..receipt },
                Receipt { root: MerkleRoot([0; 32]), ..receipt },
            ];
            assert!(others.iter().all(|other| !other.is_signed_by(key.verifying_key(), &signature)));
        }
    }

    #[test]
    fn the_root_covers_each_packs_id_and_ciphertext() {
        let root =
            |pack: u8, root: u8| packs_root(CipherSuite::Blake3, &[(PackId([pack; 16]), MerkleRoot([root; 32]))]);
        assert!(root(1, 1) != root(2, 1) && root(1, 1) != root(1, 2));
    }

    #[test]
    fn the_signed_bytes_match_the_documented_layout() {
        let receipt = receipt(CipherSuite::Blake3);
        let message = receipt.message();
        assert_eq!((receipt.count, &message[67..]), (2, &receipt.root.0[..]));
        assert_eq!(message.len(), 22 + 1 + 16 + 16 + 8 + 4 + 32);
        assert_eq!(&message[..23], b"strongroom v1 receipt\0\0");
        assert_eq!(&message[55..67], [0, 0, 0, 0, 0, 0, 0, 7, 0, 0, 0, 2]);
    }
}
