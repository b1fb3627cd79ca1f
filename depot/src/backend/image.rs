//! What an agent keeps of a source on its host, read like a depot.
//!
//! Owns the way to its packs, which lie side by side in one folder and are never changed. Which snapshots there are, the
//! caller knows.

use std::collections::BTreeMap;
use std::sync::Arc;

use strongroom_core::id::{DomainId, PackId, SourceId};
use strongroom_platform::disk::{Disk, DiskError};

use super::directory::DirectorySource;
use super::layout::PACK_SUFFIX;
use super::{Backend, BackendError, Listing, PackSource, ReadCounter, StoredManifest, StoredPack};

/// A [`Backend`] over the image of a source.
pub struct ImageBackend {
    disk: Arc<dyn Disk>,
    dir: String,
    source: SourceId,
    manifests: BTreeMap<u64, Vec<u8>>,
    reads: Arc<ReadCounter>,
}

impl ImageBackend {
    /// The packs in a folder, and manifests of the source by their places in its chain.
    pub fn new(disk: Arc<dyn Disk>, dir: String, source: SourceId, manifests: BTreeMap<u64, Vec<u8>>) -> Self {
        Self { disk, dir, source, manifests, reads: Arc::default() }
    }
}

impl Backend for ImageBackend {
    fn open_pack(&self, pack: PackId) -> Result<Box<dyn PackSource>, BackendError> {
        match self.disk.open_read(&format!("{}/{pack}{PACK_SUFFIX}", self.dir)) {
            Ok(file) => Ok(Box::new(DirectorySource { file, reads: Arc::clone(&self.reads) })),
            Err(DiskError::NotFound { .. }) => Err(BackendError::NoPack { pack }),
            Err(error) => Err(error.into()),
        }
    }

    fn list_packs(&self) -> Result<Listing<StoredPack>, BackendError> {
        let entries = self.disk.list(&self.dir)?;
        let pack = |name: &str| name.strip_suffix(PACK_SUFFIX)?.parse().ok();
        let packs = entries.iter().filter_map(|entry| Some(StoredPack { pack: pack(&entry.name)?, bytes: entry.len }));
        let mut items: Vec<StoredPack> = packs.collect();
        items.sort_unstable();
        Ok(Listing { items, foreign: Vec::new() })
    }

    fn read_manifest(&self, source: SourceId, sequence: u64) -> Result<Vec<u8>, BackendError> {
        let found = self.manifests.get(&sequence).filter(|_| source == self.source);
        found.cloned().ok_or(BackendError::NoManifest { source_id: source, sequence })
    }

    fn list_manifests(&self) -> Result<Listing<StoredManifest>, BackendError> {
        let items = self.manifests.keys().map(|sequence| StoredManifest { source: self.source, sequence: *sequence });
        Ok(Listing { items: items.collect(), foreign: Vec::new() })
    }

    fn read_keyring(&self, _: DomainId) -> Result<Option<Vec<u8>>, BackendError> {
        Ok(None)
    }

    fn read_format(&self) -> Result<Option<Vec<u8>>, BackendError> {
        Ok(None)
    }

    fn reads(&self) -> &ReadCounter {
        &self.reads
    }
}
