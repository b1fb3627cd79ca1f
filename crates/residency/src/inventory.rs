//! A depot's signed statement of what it stores of a source. An empty one confirms a removal.
//!
//! ```text
//!   signed   "strongroom v1 inventory" 00   depot 16   source 16
//!            revision 8   snapshots 8   newest 8   packs 8   bytes 8   locked until 8 (µs; 0 for no lock)
//! ```
//!
//! Numbers are big-endian.

use serde::{Deserialize, Serialize};
use strongroom_core::id::{DepotId, SourceId};
use strongroom_core::seal::{SealError, SigningKey, VerifyingKey};
use strongroom_core::time::WallTime;

const LABEL: &[u8] = b"strongroom v1 inventory\0";

/// The interval after which a depot repeats an unchanged inventory.
pub const INTERVAL_MS: u64 = 24 * 60 * 60 * 1_000;

/// What a depot stores of a source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inventory {
    /// The snapshots whose packs are not collected.
    pub snapshots: u64,
    /// The sequence number of the newest manifest; 0 if there is none.
    pub newest: u64,
    /// The packs.
    pub packs: u64,
    /// Their size.
    pub bytes: u64,
    /// When the last Object Lock ends that prevented the removal of a forbidden copy.
    pub locked_until: Option<WallTime>,
}

/// An inventory with its signature.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedInventory {
    /// The inventory.
    pub inventory: Inventory,
    /// The revision of the depot's [`Holding`] before it looked, so that an old statement can't be replayed.
    pub revision: u64,
    /// The signature of the depot's receipt key, in hexadecimal digits.
    pub signature: String,
}

impl Inventory {
    /// Whether the depot has no manifest and no pack.
    pub const fn is_empty(&self) -> bool {
        self.newest == 0 && self.packs == 0
    }

    fn message(&self, depot: DepotId, source: SourceId, revision: u64) -> Vec<u8> {
        let locked_until = self.locked_until.map_or(0, |time| time.0.cast_unsigned());
        let numbers = [revision, self.snapshots, self.newest, self.packs, self.bytes, locked_until];
        [LABEL, &depot.0, &source.0, numbers.map(u64::to_be_bytes).as_flattened()].concat()
    }

    /// Signs it with the depot's key.
    pub fn sign(
        self,
        key: &SigningKey,
        depot: DepotId,
        source: SourceId,
        revision: u64,
    ) -> Result<SignedInventory, SealError> {
        let signature = hex::encode(key.sign(&self.message(depot, source, revision))?);
        Ok(SignedInventory { inventory: self, revision, signature })
    }
}

impl SignedInventory {
    /// Whether this key signed it.
    pub fn is_signed_by(&self, key: &VerifyingKey, depot: DepotId, source: SourceId) -> bool {
        let message = self.inventory.message(depot, source, self.revision);
        hex::decode(&self.signature).is_ok_and(|signature| key.verifies(&message, &signature))
    }
}

/// What the coordinator knows of a source's copy in one depot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holding {
    /// Increases whenever the copy may have changed.
    pub revision: u64,
    /// When the depot began to store the source.
    pub since: WallTime,
    /// When it confirmed that it has nothing left.
    pub removed: Option<WallTime>,
    /// Its newest inventory.
    pub stated: Option<Stated>,
}

/// An inventory, and when it was recorded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stated {
    /// The inventory.
    pub signed: SignedInventory,
    /// The leader's wall clock.
    pub wall: WallTime,
    /// Cluster time.
    pub cluster_ms: u64,
}

impl Holding {
    /// Whether the copy may have changed since its newest inventory.
    pub fn is_outdated(&self) -> bool {
        self.removed.is_none() && self.stated.as_ref().is_none_or(|it| it.signed.revision != self.revision)
    }

    /// Whether the depot is to send an inventory.
    pub fn is_due(&self, cluster_ms: u64) -> bool {
        let is_old = |it: &Stated| cluster_ms.saturating_sub(it.cluster_ms) >= INTERVAL_MS;
        self.is_outdated() || (self.removed.is_none() && self.stated.as_ref().is_some_and(is_old))
    }
}
