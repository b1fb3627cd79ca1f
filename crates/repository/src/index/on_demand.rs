//! Fills a temporary index with only the packs of the snapshots that are opened.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use strongroom_core::id::PackId;
use strongroom_core::manifest::NeededPacks;
use strongroom_core::seal::OpensDataKeys;

use super::directories::{BATCH_PACKS, read_batch};
use super::{Index, IndexError};
use crate::backend::{Backend, StoredPack};
use crate::reader::PackFileError;

/// An index, and the stored packs that it lacks.
pub(crate) struct OnDemand {
    backend: Arc<dyn Backend>,
    index: Arc<Index>,
    /// A pack that could not be read stays here, and is tried again for the next snapshot that needs it.
    pending: Mutex<BTreeMap<PackId, StoredPack>>,
    unreadable: OnceLock<Vec<(PackId, PackFileError)>>,
}

impl OnDemand {
    /// Lists the packs for an empty index, and reads none of them.
    pub(crate) fn new(backend: Arc<dyn Backend>, index: Arc<Index>) -> Result<Self, IndexError> {
        let pending = Mutex::new(backend.list_packs()?.items.into_iter().map(|it| (it.pack, it)).collect());
        Ok(Self { backend, index, pending, unreadable: OnceLock::new() })
    }

    /// Adds the packs that a snapshot needs, or all of them if the list is not known.
    pub(crate) fn add(&self, needed: Option<&NeededPacks>, keys: &dyn OpensDataKeys) -> Result<(), IndexError> {
        let mut pending = self.pending();
        let missing: Vec<StoredPack> = match needed {
            Some(needed) => needed.packs().filter_map(|it| pending.get(&it.pack)).copied().collect(),
            None => pending.values().copied().collect(),
        };
        let failed = BTreeMap::from_iter(self.index.add_stored(self.backend.as_ref(), keys, &missing)?);
        for stored in missing.iter().filter(|stored| !failed.contains_key(&stored.pack)) {
            pending.remove(&stored.pack);
        }
        Ok(())
    }

    /// The stored packs that can't be opened. The first call reads every pack that is not indexed.
    pub(crate) fn unreadable(&self, keys: &dyn OpensDataKeys) -> &[(PackId, PackFileError)] {
        self.unreadable.get_or_init(|| {
            let pending: Vec<StoredPack> = self.pending().values().copied().collect();
            let contents = pending.chunks(BATCH_PACKS).flat_map(|batch| read_batch(self.backend.as_ref(), keys, batch));
            pending.iter().zip(contents).filter_map(|(stored, read)| Some((stored.pack, read.err()?))).collect()
        })
    }

    fn pending(&self) -> MutexGuard<'_, BTreeMap<PackId, StoredPack>> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use strongroom_core::digest::Profile;
    use strongroom_core::manifest::{Predecessor, UnverifiedManifest};
    use strongroom_platform::disk::SimDisk;

    use super::*;
    use crate::testing::{Domain, bodies};

    #[test]
    fn only_the_packs_of_a_snapshot_are_read_and_a_failed_read_is_repeated() {
        let domain = Domain::new(Profile::Blake3, 1);
        let depot = domain.depot(Arc::new(SimDisk::from_seed(1))).unwrap();
        let packs: Vec<_> = (0..20).map(|seed| domain.put_pack(&depot, &bodies(seed, 2, 100)).unwrap()).collect();
        let manifest = UnverifiedManifest::parse(&domain.manifest(1, None, &[&packs[7]]).bytes).unwrap();
        let mut needed = NeededPacks::new();
        needed.apply(manifest.verify(&domain.signers(), Predecessor::None).unwrap().head()).unwrap();
        let index = Arc::new(Index::in_memory().unwrap());
        let on_demand = OnDemand::new(Arc::clone(depot.backend()), Arc::clone(&index)).unwrap();
        let indexed = || index.packs().unwrap().iter().map(|it| it.pack).collect::<Vec<_>>();

        let other_keys = Domain::new(Profile::Blake3, 2).keys();
        on_demand.add(Some(&needed), &other_keys).unwrap();
        assert!(indexed().is_empty());
        on_demand.add(Some(&needed), &domain.keys()).unwrap();
        assert_eq!(indexed(), [packs[7].header.identity.pack]);
        assert_eq!(on_demand.unreadable(&other_keys).len(), 19);
        on_demand.add(None, &domain.keys()).unwrap();
        assert_eq!(indexed().len(), 20);
    }
}
