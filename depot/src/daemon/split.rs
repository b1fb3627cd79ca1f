//! Splits a repository of many sources into one repository per source, which is the daemon's layout.
//!
//! Packs are hard-linked, or copied if they are on another volume. The original repository is not modified.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use strongroom_core::id::{PackId, SourceId};
use strongroom_core::pack::PackHeader;
use strongroom_platform::disk::RealDisk;

use super::repositories::{Repositories, path_of};
use crate::backend::{Backend, BackendError, DirectoryBackend, RepositoryReader};
use crate::depot::{Depot, DepotError};
use crate::server::Stores as _;
use crate::storage::Storage;

/// Splits the repository in `from` into the daemon's data directory `into`.
pub(super) fn split_by_source(from: &Path, into: &Path) -> Result<(), DepotError> {
    let disk = RealDisk::open(from).map_err(BackendError::from)?;
    let backend: Arc<dyn Backend> = Arc::new(DirectoryBackend::new(Arc::new(disk)));
    let depot = Depot::open(Arc::clone(&backend))?;
    let (sources, packs) =
        (Repositories::per_source(Storage::Directory(into.to_owned())), packs_by_source(backend.as_ref())?);
    let Some(keyring) = depot.read_keyring()? else { return Ok(()) };
    for source in keyring.sources() {
        let own = sources.of(source, depot.domain(), depot.profile())?;
        let folder = RealDisk::open(into.join(path_of(source, depot.domain()))).map_err(BackendError::from)?;
        let packs = packs.get(&source).map_or_default(Vec::as_slice);
        DirectoryBackend::link_packs(from, &folder, packs)?;
        for sequence in depot.sequences(source)? {
            own.put_manifest(&backend.read_manifest(source, sequence)?)?;
        }
        for stored in backend.list_segments(source, 0)? {
            if let Some(bytes) = backend.read_segment(source, stored.name)? {
                own.backend().put_segment(source, stored.name, &bytes)?;
            }
        }
        if let Some(part) = keyring.part_of(source) {
            own.put_keyring(&part)?;
        }
    }
    Ok(())
}

fn packs_by_source(backend: &dyn RepositoryReader) -> Result<BTreeMap<SourceId, Vec<PackId>>, DepotError> {
    let mut packs: BTreeMap<SourceId, Vec<PackId>> = BTreeMap::new();
    for stored in backend.list_packs()?.items {
        let len = usize::try_from(stored.bytes).map_or(PackHeader::LEN_MAX, |bytes| bytes.min(PackHeader::LEN_MAX));
        match PackHeader::parse(&backend.read_pack(stored.pack, 0, len)?) {
            Ok(header) => packs.entry(header.identity.source).or_default().push(stored.pack),
            // Skipping the pack loses nothing, because it was unreadable in the original repository too.
            Err(error) => tracing::warn!(pack = %stored.pack, %error, "a pack belongs to no source and was skipped"),
        }
    }
    Ok(packs)
}
