//! Fills a temporary index with only the packs of the snapshots that are opened.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use strongroom_core::id::PackId;
use strongroom_core::manifest::NeededPacks;
use strongroom_core::seal::OpensDataKeys;

use super::directories::{batches, read_batch};
use super::{Index, IndexError};
use crate::backend::{Backend, BackendError, StoredPack};
use crate::reader::PackFileError;

/// An index, and the packs that it has.
pub(crate) struct OnDemand {
    backend: Arc<dyn Backend>,
    index: Arc<Index>,
    /// A pack that could not be read is not among them, and is tried again for the next snapshot that needs it.
    indexed: Mutex<BTreeSet<PackId>>,
    unreadable: OnceLock<Vec<(PackId, PackFileError)>>,
}

impl OnDemand {
    /// Starts with an empty index.
    pub(crate) fn new(backend: Arc<dyn Backend>, index: Arc<Index>) -> Self {
        Self { backend, index, indexed: Mutex::default(), unreadable: OnceLock::new() }
    }

    /// Adds the packs that a snapshot needs, or all of them if the list is not known. Returns those that can't be opened.
    pub(crate) fn add(
        &self,
        needed: Option<&NeededPacks>,
        keys: &dyn OpensDataKeys,
    ) -> Result<Vec<(PackId, PackFileError)>, IndexError> {
        let mut indexed = self.indexed();
        let mut missing = match needed {
            Some(needed) => needed.packs().map(|it| StoredPack { pack: it.pack, bytes: it.bytes }).collect(),
            None => self.backend.list_packs()?.items,
        };
        missing.retain(|it| !indexed.contains(&it.pack));
        let failed = self.index.add_stored(self.backend.as_ref(), keys, &missing)?;
        indexed.extend(missing.iter().map(|it| it.pack));
        for (pack, _) in &failed {
            indexed.remove(pack);
        }
        Ok(failed)
    }

    /// The stored packs that can't be opened. The first call reads every pack that is not indexed.
    pub(crate) fn unreadable(&self, keys: &dyn OpensDataKeys) -> Result<&[(PackId, PackFileError)], BackendError> {
        let mut pending = self.backend.list_packs()?.items;
        pending.retain(|it| !self.indexed().contains(&it.pack));
        Ok(self.unreadable.get_or_init(|| {
            let contents = batches(&pending).flat_map(|batch| read_batch(self.backend.as_ref(), keys, batch));
            pending.iter().zip(contents).filter_map(|(stored, read)| Some((stored.pack, read.err()?))).collect()
        }))
    }

    fn indexed(&self) -> MutexGuard<'_, BTreeSet<PackId>> {
        self.indexed.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use strongroom_core::digest::CipherSuite;
    use strongroom_core::manifest::{Predecessor, UnverifiedManifest};
    use strongroom_platform::disk::SimDisk;

    use super::*;
    use crate::testing::{Domain, bodies};

    #[test]
    fn only_the_packs_of_a_snapshot_are_read_and_a_failed_read_is_repeated() {
        let domain = Domain::new(CipherSuite::Blake3, 1);
        let depot = domain.depot(Arc::new(SimDisk::from_seed(1))).unwrap();
        let packs: Vec<_> = (0..20).map(|seed| domain.put_pack(&depot, &bodies(seed, 2, 100)).unwrap()).collect();
        let manifest = UnverifiedManifest::parse(&domain.manifest(1, None, &[&packs[7]]).bytes).unwrap();
        let mut needed = NeededPacks::new();
        needed.apply(manifest.verify(&domain.signers(), Predecessor::None).unwrap().head()).unwrap();
        let index = Arc::new(Index::in_memory().unwrap());
        let on_demand = OnDemand::new(Arc::clone(depot.backend()), Arc::clone(&index));
        let indexed = || index.packs().unwrap().iter().map(|it| it.pack).collect::<Vec<_>>();

        let other_keys = Domain::new(CipherSuite::Blake3, 2).keys();
        on_demand.add(Some(&needed), &other_keys).unwrap();
        assert!(indexed().is_empty());
        on_demand.add(Some(&needed), &domain.keys()).unwrap();
        assert_eq!(indexed(), [packs[7].header.identity.pack]);
        assert_eq!(on_demand.unreadable(&other_keys).unwrap().len(), 19);
        on_demand.add(None, &domain.keys()).unwrap();
        assert_eq!(indexed().len(), 20);
    }
}
