//! Reads an agent's local snapshot cache like a depot.
//!
//! The cache's packs are immutable files in one directory. The caller supplies the manifests.

use std::collections::BTreeMap;
use std::sync::Arc;

use strongroom_core::id::{DomainId, PackId, SourceId};
use strongroom_platform::disk::{Disk, DiskError};

use super::directory::DirectorySource;
use super::layout::PACK_SUFFIX;
use super::{BackendError, Listing, PackSource, ReadCounter, ReadOnly, RepositoryReader, StoredManifest, StoredPack};

/// A read-only backend over the local snapshot cache of a source.
pub struct ImageBackend {
    packs: BTreeMap<PackId, Arc<DirectorySource>>,
    source: SourceId,
    manifests: BTreeMap<u64, Vec<u8>>,
    reads: Arc<ReadCounter>,
}

impl ImageBackend {
    /// Opens the packs in a directory, with the source's manifests by sequence number. All packs are held open, because
    /// the agent may delete them meanwhile.
    pub fn open(
        disk: &dyn Disk,
        dir: &str,
        source: SourceId,
        manifests: BTreeMap<u64, Vec<u8>>,
    ) -> Result<Self, DiskError> {
        let (mut packs, reads) = (BTreeMap::new(), Arc::default());
        for entry in disk.list(dir)? {
            let Some(pack) = entry.name.strip_suffix(PACK_SUFFIX).and_then(|id| id.parse().ok()) else { continue };
            match disk.open_read(&format!("{dir}/{}", entry.name)) {
                Ok(file) => drop(packs.insert(pack, Arc::new(DirectorySource { file, reads: Arc::clone(&reads) }))),
                Err(DiskError::NotFound { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(Self { packs, source, manifests, reads })
    }
}

struct Held(Arc<DirectorySource>);

impl PackSource for Held {
    fn bytes(&self) -> Result<u64, BackendError> {
        self.0.bytes()
    }

    fn read_at(&self, offset: u64, bytes: &mut [u8]) -> Result<(), BackendError> {
        self.0.read_at(offset, bytes)
    }
}

impl ReadOnly for ImageBackend {}

impl RepositoryReader for ImageBackend {
    fn open_pack(&self, pack: PackId) -> Result<Box<dyn PackSource>, BackendError> {
        Ok(Box::new(Held(Arc::clone(self.packs.get(&pack).ok_or(BackendError::NoPack { pack })?))))
    }

    fn list_packs(&self) -> Result<Listing<StoredPack>, BackendError> {
        let packs = self.packs.iter().map(|(pack, file)| Ok(StoredPack { pack: *pack, bytes: file.bytes()? }));
        Ok(Listing { items: packs.collect::<Result<_, BackendError>>()?, foreign: Vec::new() })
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
