//! An in-memory filter that identifies absent packs without disk I/O.
//!
//! It stores four bytes of each random pack id: with ten million packs, the false positive rate is 1 in 400. A match
//! never proves that a pack exists, so deletions need not be recorded.

use std::collections::HashSet;
use std::sync::{PoisonError, RwLock};

use strongroom_core::id::PackId;

/// The packs found by the last directory scan or added since. Before the first scan, no pack is known to be absent.
#[derive(Default)]
pub(super) struct Inventory(RwLock<Option<HashSet<Fingerprint>>>);

/// Four bytes of a pack's id.
#[derive(PartialEq, Eq, Hash)]
pub(super) struct Fingerprint(u32);

impl From<PackId> for Fingerprint {
    fn from(PackId([.., a, b, c, d]): PackId) -> Self {
        Self(u32::from_be_bytes([a, b, c, d]))
    }
}

impl Inventory {
    /// Replaces the content with the result of a scan during which no pack was written.
    pub(super) fn take(&self, found: Vec<Fingerprint>) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = Some(HashSet::from_iter(found));
    }

    /// Records a pack that exists or is about to be written.
    pub(super) fn add(&self, pack: PackId) {
        if self.is_known_absent(pack)
            && let Some(known) = self.0.write().unwrap_or_else(PoisonError::into_inner).as_mut()
        {
            known.insert(pack.into());
        }
    }

    /// Whether the pack is certainly absent.
    pub(super) fn is_known_absent(&self, pack: PackId) -> bool {
        let known = self.0.read().unwrap_or_else(PoisonError::into_inner);
        known.as_ref().is_some_and(|known| !known.contains(&pack.into()))
    }
}
