//! Presents the per-source repositories of one domain as a single read-only repository.
//!
//! They are local directories, so there is nothing to prefetch.

use std::collections::BTreeMap;
use std::sync::Arc;

use strongroom_core::id::{DomainId, PackId, SourceId};
use strongroom_core::seal::Keyring;
use strongroom_host::segments::{SegmentName, StoredSegment};
use strongroom_platform::disk::DiskError;

use crate::backend::{
    Backend, BackendError, Listing, PackSource, ReadCounter, ReadOnly, RepositoryReader, StoredManifest, StoredPack,
};
use crate::storage::Storage;
use crate::{DepotError, DepotFormat};

/// A read-only view of the repositories that existed when the view was opened.
pub(super) struct MergedRepositories {
    sources: BTreeMap<SourceId, Arc<dyn Backend>>,
    format: Vec<u8>,
    keyring: Vec<u8>,
    reads: ReadCounter,
}

impl MergedRepositories {
    /// Opens the per-source repositories of `keyring`'s domain, and merges each repository's keyring into `keyring`.
    pub(super) fn open(root: &Storage, mut keyring: Keyring) -> Result<Self, DepotError> {
        let format = DepotFormat { profile: keyring.profile(), domain: keyring.domain() };
        let children = match root.join(&format.domain.to_string()).children() {
            Err(BackendError::Disk(DiskError::NotFound { .. })) => Vec::new(),
            children => children?,
        };
        let mut sources = BTreeMap::new();
        for (source, storage) in children {
            let backend = storage.open()?.backend;
            // A corrupt keyring affects only its own source, whose snapshots are then reported as unreadable.
            let own = backend.read_keyring(format.domain)?.and_then(|json| Keyring::from_json(&json).ok());
            let merge = |own: Keyring| keyring.with_keys_of(&own).as_ref().unwrap_or(&keyring).merged_with(&own);
            keyring = own.and_then(merge).unwrap_or(keyring);
            sources.insert(source, backend);
        }
        Ok(Self { sources, format: format.to_json()?, keyring: keyring.to_json()?, reads: ReadCounter::default() })
    }

    fn list<T: Ord>(
        &self,
        list: impl Fn(&dyn Backend) -> Result<Listing<T>, BackendError>,
    ) -> Result<Listing<T>, BackendError> {
        let mut all = Listing::default();
        for backend in self.sources.values() {
            let Listing { items, foreign } = list(backend.as_ref())?;
            all.items.extend(items);
            all.foreign.extend(foreign);
        }
        all.items.sort();
        Ok(all)
    }
}

impl ReadOnly for MergedRepositories {}

impl RepositoryReader for MergedRepositories {
    fn open_pack(&self, pack: PackId) -> Result<Box<dyn PackSource>, BackendError> {
        let mut opened = self.sources.values().map(|backend| backend.open_pack(pack));
        let found = opened.find(|opened| !matches!(opened, Err(BackendError::NoPack { .. })));
        found.unwrap_or(Err(BackendError::NoPack { pack }))
    }

    fn list_packs(&self) -> Result<Listing<StoredPack>, BackendError> {
        self.list(|backend| backend.list_packs())
    }

    fn read_manifest(&self, source: SourceId, sequence: u64) -> Result<Vec<u8>, BackendError> {
        let backend = self.sources.get(&source).ok_or(BackendError::NoManifest { source_id: source, sequence })?;
        backend.read_manifest(source, sequence)
    }

    fn list_manifests(&self) -> Result<Listing<StoredManifest>, BackendError> {
        self.list(|backend| backend.list_manifests())
    }

    fn list_manifests_of(&self, source: SourceId) -> Result<Vec<StoredManifest>, BackendError> {
        self.sources.get(&source).map_or_else(|| Ok(Vec::new()), |backend| backend.list_manifests_of(source))
    }

    fn list_segments_after(&self, source: SourceId, after: SegmentName) -> Result<Vec<StoredSegment>, BackendError> {
        self.sources.get(&source).map_or_else(|| Ok(Vec::new()), |backend| backend.list_segments_after(source, after))
    }

    fn read_segment(&self, source: SourceId, name: SegmentName) -> Result<Option<Vec<u8>>, BackendError> {
        self.sources.get(&source).map_or(Ok(None), |backend| backend.read_segment(source, name))
    }

    fn read_keyring(&self, _domain: DomainId) -> Result<Option<Vec<u8>>, BackendError> {
        Ok(Some(self.keyring.clone()))
    }

    fn read_erasures(&self, source: SourceId) -> Result<Option<Vec<u8>>, BackendError> {
        self.sources.get(&source).map_or(Ok(None), |backend| backend.read_erasures(source))
    }

    fn read_tombstones(&self, source: SourceId) -> Result<Option<Vec<u8>>, BackendError> {
        self.sources.get(&source).map_or(Ok(None), |backend| backend.read_tombstones(source))
    }

    fn read_format(&self) -> Result<Option<Vec<u8>>, BackendError> {
        Ok(Some(self.format.clone()))
    }

    fn reads(&self) -> &ReadCounter {
        &self.reads
    }
}
