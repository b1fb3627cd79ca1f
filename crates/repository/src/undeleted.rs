//! What a deletion delay or an Object Lock has kept against the cluster's orders, so that a rescue can read it.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_core::id::{PackId, SourceId};
use strongroom_core::manifest::UnverifiedManifest;
use strongroom_core::seal::Keyring;
use strongroom_retention::Sequences;
use strongroom_retention::order::Tombstones;

use crate::backend::BackendError;
use crate::verify::heads::read_tombstones;
use crate::{Depot, DepotError};

#[doc(hidden)]
impl Depot {
    /// Sets whether this depot has a deletion delay, and so must not lose a file by replacing it.
    #[must_use]
    pub const fn keeping_replaced_files(mut self, is_wanted: bool) -> Self {
        self.keeps_replaced_files = is_wanted;
        self
    }

    /// Whether this depot must not lose a file by replacing it.
    pub const fn keeps_replaced_files(&self) -> bool {
        self.keeps_replaced_files
    }

    /// The keyrings that were replaced and are still kept, the oldest first. A corrupt one is left out.
    pub fn replaced_keyrings(&self) -> Result<Vec<Keyring>, DepotError> {
        let json = self.backend().read_replaced_keyrings(self.domain())?.unwrap_or_default();
        let documents: Vec<String> = serde_json::from_slice(&json).unwrap_or_default();
        Ok(documents.iter().filter_map(|it| Keyring::from_json(it.as_bytes()).ok()).collect())
    }

    /// Stores the keyrings that were replaced and are still kept.
    pub fn put_replaced_keyrings(&self, keyrings: &[Keyring]) -> Result<(), DepotError> {
        let documents: Vec<Vec<u8>> = keyrings.iter().map(Keyring::to_json).collect::<Result<_, _>>()?;
        let documents: Vec<_> = documents.iter().map(|it| String::from_utf8_lossy(it)).collect();
        Ok(self.backend().put_replaced_keyrings(self.domain(), &serde_json::to_vec(&documents).unwrap_or_default())?)
    }
}

/// A depot's tombstones, in which a snapshot counts as collected only if one of its files is really gone.
pub(crate) fn tombstones(depot: &Depot) -> Result<BTreeMap<SourceId, Tombstones>, BackendError> {
    let listing = depot.backend().list_manifests()?;
    let mut all = read_tombstones(depot, &listing)?;
    if all.values().all(|it| it.collected.is_empty()) {
        return Ok(all);
    }
    let packs: BTreeSet<PackId> = depot.packs_of_all_sources()?.iter().map(|it| it.pack).collect();
    for (source, tombstones) in &mut all {
        let stored: Sequences = listing.items.iter().filter(|it| it.source == *source).map(|it| it.sequence).collect();
        let (ordered, mut whole) = (stored.within(&tombstones.collected), stored.without(&tombstones.collected));
        for (sequence, read) in depot.read_manifests(*source, ordered.numbers()) {
            let Some(manifest) = read.ok().and_then(|bytes| UnverifiedManifest::parse(&bytes).ok()) else { continue };
            let head = manifest.claimed_head();
            if (head.restarts_packs || whole.contains(sequence.saturating_sub(1)))
                && head.packs_added.iter().all(|it| packs.contains(&it.pack))
            {
                whole = whole.union(&Sequences::range(sequence, sequence));
            }
        }
        tombstones.collected = tombstones.collected.without(&whole);
    }
    Ok(all)
}
