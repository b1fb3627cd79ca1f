//! Which packs a folder does not hold, known without asking the disk.
//!
//! Owns four bytes of each pack's id. Ids are random, so that these tell nearly all of them apart: among ten million packs,
//! one in 400 that is not there passes for one that is. It must never be taken for proof that a pack is there, and so it
//! need not hear of those that go.

use std::collections::HashSet;
use std::sync::{PoisonError, RwLock};

use strongroom_core::id::PackId;

/// The packs that a folder had when it was looked through, and those that were met since. Until then it rules nothing out.
#[derive(Default)]
pub(super) struct Inventory(RwLock<Option<HashSet<Fingerprint>>>);

/// What is remembered of a pack.
#[derive(PartialEq, Eq, Hash)]
pub(super) struct Fingerprint(u32);

impl From<PackId> for Fingerprint {
    fn from(PackId([.., a, b, c, d]): PackId) -> Self {
        Self(u32::from_be_bytes([a, b, c, d]))
    }
}

impl Inventory {
    /// Begins anew, with all packs that were found while nobody put any.
    pub(super) fn take(&self, found: Vec<Fingerprint>) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = Some(HashSet::from_iter(found));
    }

    /// Hears of a pack that is there, or is about to be.
    pub(super) fn add(&self, pack: PackId) {
        if self.is_known_absent(pack)
            && let Some(known) = self.0.write().unwrap_or_else(PoisonError::into_inner).as_mut()
        {
            known.insert(pack.into());
        }
    }

    /// Whether it has never heard of a pack.
    pub(super) fn is_known_absent(&self, pack: PackId) -> bool {
        let known = self.0.read().unwrap_or_else(PoisonError::into_inner);
        known.as_ref().is_some_and(|known| !known.contains(&pack.into()))
    }
}
