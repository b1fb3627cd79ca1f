//! Verifies a signed receipt and builds the command that registers it.
//!
//! The key with which the depot joined must have signed exactly these packs.

use strongroom_core::digest::CipherSuite;
use strongroom_core::id::{DepotId, MerkleRoot, PackId, SourceId};
use strongroom_core::receipt::Receipt;
use strongroom_core::seal::VerifyingKey;

use super::RegisterReceipt;
use crate::state::base::bytes::Signature;

/// A depot and its registered key.
#[derive(Clone, Copy, Debug)]
pub struct ReceiptSigner<'a> {
    /// The depot.
    pub depot: DepotId,
    /// The cipher suite of its key.
    pub profile: CipherSuite,
    /// The depot's registered public key.
    pub key: &'a VerifyingKey,
}

impl RegisterReceipt {
    /// Builds the command for a receipt over `packs`, ascending by id. `None` if the depot's key did not sign the
    /// receipt.
    pub fn signed(
        by: ReceiptSigner<'_>,
        source: SourceId,
        epoch: u64,
        packs: &[(PackId, MerkleRoot)],
        signature: Signature,
    ) -> Option<Self> {
        let ReceiptSigner { depot, profile, key } = by;
        let receipt = Receipt::over(profile, depot, source, epoch, packs);
        receipt.is_signed_by(key, signature.as_bytes()).then(|| {
            let (root, packs) = (receipt.root, packs.iter().map(|(pack, _)| *pack).collect());
            Self { depot, source, epoch, root, packs, signature }
        })
    }
}
