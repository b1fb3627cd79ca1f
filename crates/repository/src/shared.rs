//! One repository that holds several sources, as a room writes it, presented as one repository per source.
//!
//! A source's view lists and opens only that source's manifests and packs. A pack's source is read from its clear
//! header, and cached. The keyring file is common to all sources: the depot server merges into it and extracts from it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;

use strongroom_core::id::{DomainId, PackId, SourceId};
use strongroom_core::pack::PackHeader;
use strongroom_core::seal::Keyring;
use strongroom_host::segments::{SegmentName, StoredSegment};
use strongroom_platform::disk::{DiskError, DiskOp};

use crate::backend::{
    Backend, BackendError, Deletion, Listing, PackIntake, PackRetention, PackSink, PackSource, ReadCounter,
    ReadRequest, Repair, RepositoryReader, RepositoryWriter, StateStore, StoredFile, StoredManifest, StoredPack,
};
use crate::depot::{Depot, DepotError};
use crate::format::DepotFormat;
use crate::verify::scrub_pack;

/// Pack headers that are read at once. Each read from an object store is a request.
const HEADER_READERS: usize = 16;

/// A repository of several sources.
pub struct SharedRepository {
    backend: Arc<dyn Backend>,
    format: DepotFormat,
    owners: Mutex<BTreeMap<PackId, SourceId>>,
    /// Whether the owners of all packs were read once.
    has_all_owners: AtomicBool,
    /// The keyring file that was last read or written, and its parsed form.
    last_keyring: Mutex<Option<(Vec<u8>, Keyring)>>,
    keyring_lock: Mutex<()>,
    /// A file that is locked too, if other processes may change the keyring.
    keyring_lock_file: Option<PathBuf>,
}

/// One source's part of a shared repository.
pub struct SourceView {
    repository: Arc<SharedRepository>,
    /// The source whose files are visible.
    pub source: SourceId,
}

impl SharedRepository {
    /// Opens an existing repository.
    pub fn open(backend: Arc<dyn Backend>) -> Result<Arc<Self>, DepotError> {
        let whole = Depot::open(Arc::clone(&backend))?;
        backend.recover()?;
        let format = DepotFormat { profile: whole.profile(), domain: whole.domain() };
        Ok(Self::new(backend, format, None))
    }

    /// Uses a repository without cleaning it up, so other processes may be writing to it.
    pub fn new(backend: Arc<dyn Backend>, format: DepotFormat, keyring_lock_file: Option<PathBuf>) -> Arc<Self> {
        Arc::new(Self {
            backend,
            format,
            owners: Mutex::default(),
            has_all_owners: AtomicBool::new(false),
            last_keyring: Mutex::default(),
            keyring_lock: Mutex::default(),
            keyring_lock_file,
        })
    }

    /// The repository's key domain.
    pub const fn domain(&self) -> DomainId {
        self.format.domain
    }

    /// The repository as one source sees it.
    pub fn view(self: &Arc<Self>, source: SourceId) -> Depot {
        Depot::of_view(Arc::new(SourceView { repository: Arc::clone(self), source }), self.format)
    }

    /// Whether a source is known to have packs. Only the first call lists them, so later arrivals may be missed.
    pub fn has_known_packs(&self, source: SourceId) -> Result<bool, BackendError> {
        if !self.has_all_owners.load(Ordering::Acquire) {
            self.cache_owners(&self.backend.list_packs()?.items)?;
            self.has_all_owners.store(true, Ordering::Release);
        }
        Ok(self.owners().values().any(|owner| *owner == source))
    }

    fn owners(&self) -> MutexGuard<'_, BTreeMap<PackId, SourceId>> {
        self.owners.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn cached_owner(&self, pack: PackId) -> Option<SourceId> {
        self.owners().get(&pack).copied()
    }

    /// The source that a pack's header names. `None` if the header is damaged, which the scrub reports.
    fn read_owner(&self, stored: StoredPack) -> Result<Option<SourceId>, BackendError> {
        let len = usize::try_from(stored.bytes).map_or(PackHeader::LEN_MAX, |bytes| bytes.min(PackHeader::LEN_MAX));
        match self.backend.read_pack(stored.pack, 0, len) {
            Ok(bytes) => Ok(PackHeader::parse(&bytes).ok().map(|header| header.identity.source)),
            Err(error) if error.is_outage() => Err(error),
            Err(_) => Ok(None),
        }
    }

    /// Reads the headers of those packs whose source is not cached yet.
    fn cache_owners(&self, packs: &[StoredPack]) -> Result<(), BackendError> {
        let unknown: Vec<StoredPack> =
            packs.iter().filter(|it| self.cached_owner(it.pack).is_none()).copied().collect();
        let read = |chunk: &[StoredPack]| {
            chunk.iter().try_for_each(|stored| {
                let owner = self.read_owner(*stored)?;
                self.owners().extend(owner.map(|owner| (stored.pack, owner)));
                Ok(())
            })
        };
        thread::scope(|scope| {
            let chunks = unknown.chunks(unknown.len().div_ceil(HEADER_READERS).max(1));
            let readers: Vec<_> =
                chunks.map(|chunk| (chunk, thread::Builder::new().spawn_scoped(scope, move || read(chunk)))).collect();
            readers.into_iter().try_for_each(|(chunk, reader)| {
                reader.ok().and_then(|reader| reader.join().ok()).unwrap_or_else(|| read(chunk))
            })
        })
    }
}

impl SourceView {
    /// Must be held from reading the keyring until writing it, or a concurrent upload's keys could be lost.
    pub fn lock_keyring(&self) -> Result<(MutexGuard<'_, ()>, Option<File>), BackendError> {
        let guard = self.repository.keyring_lock.lock().unwrap_or_else(PoisonError::into_inner);
        let lock = |path: &Path| {
            let opened = File::options().create(true).truncate(false).write(true).mode(0o600).open(path);
            let locked = opened.and_then(|file| file.lock().map(|()| file));
            locked.map_err(|source| DiskError::from_io(DiskOp::Lock, path, source))
        };
        Ok((guard, self.repository.keyring_lock_file.as_deref().map(lock).transpose()?))
    }

    /// The stored packs whose source is not known yet.
    pub fn unassigned_packs(&self) -> Result<Vec<PackId>, BackendError> {
        let stored = self.whole().list_packs()?.items.into_iter().map(|it| it.pack);
        Ok(stored.filter(|pack| self.repository.cached_owner(*pack).is_none()).collect())
    }

    /// Records a pack's source, so that its header need not be read.
    pub fn assign(&self, pack: PackId, source: SourceId) {
        self.repository.owners().insert(pack, source);
    }

    /// Assigns to this source the stored packs that its manifests name, whatever their corrupt headers say. Another
    /// source's pack stays that source's.
    #[doc(hidden)]
    pub fn claim(&self, named: &BTreeSet<PackId>) -> Result<(), BackendError> {
        let is_unclaimed =
            |pack: &PackId| named.contains(pack) && self.repository.cached_owner(*pack) != Some(self.source);
        for pack in self.whole().list_packs()?.items.into_iter().map(|it| it.pack).filter(is_unclaimed) {
            match self.open_pack(pack) {
                Ok(_) => self.assign(pack, self.source),
                Err(BackendError::NoPack { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Parses the keyring file, unless it is the cached one. It holds all sources, and every upload reads it.
    pub fn parse_keyring(&self, json: &[u8]) -> Option<Keyring> {
        let mut last = self.repository.last_keyring.lock().unwrap_or_else(PoisonError::into_inner);
        if last.as_ref().is_none_or(|(cached, _)| cached != json) {
            *last = Some((json.to_vec(), Keyring::from_json(json).ok()?));
        }
        last.as_ref().map(|(_, keyring)| keyring.clone())
    }

    /// Caches a keyring with its serialised form.
    pub fn cache_keyring(&self, json: Vec<u8>, keyring: Keyring) {
        *self.repository.last_keyring.lock().unwrap_or_else(PoisonError::into_inner) = Some((json, keyring));
    }

    pub(crate) fn whole(&self) -> &dyn Backend {
        self.repository.backend.as_ref()
    }

    /// Whether a stored pack belongs to another source.
    fn is_foreign(&self, pack: PackId, stored: &dyn PackSource) -> Result<bool, BackendError> {
        if self.repository.cached_owner(pack) == Some(self.source) {
            return Ok(false);
        }
        match self.repository.read_owner(StoredPack { pack, bytes: stored.bytes()? })? {
            Some(owner) if owner == self.source => {
                self.repository.owners().insert(pack, owner);
                Ok(false)
            }
            // Corruption can turn the id in a header into that of no source, and such a pack must remain repairable.
            Some(owner) => {
                Ok(!self.whole().list_manifests_of(owner)?.is_empty()
                    || scrub_pack(self.whole(), pack, None)?.is_none())
            }
            None => Ok(false),
        }
    }
}

impl RepositoryReader for SourceView {
    fn open_pack(&self, pack: PackId) -> Result<Box<dyn PackSource>, BackendError> {
        let stored = self.whole().open_pack(pack)?;
        if self.is_foreign(pack, stored.as_ref())? { Err(BackendError::NoPack { pack }) } else { Ok(stored) }
    }

    fn prefetch(&self, requests: &[ReadRequest]) -> Vec<Option<Vec<u8>>> {
        let is_own = |request: &ReadRequest| match *request {
            ReadRequest::Manifest(stored) => stored.source == self.source,
            ReadRequest::Segment(source, _) => source == self.source,
            ReadRequest::PackRange { pack, .. } => self.repository.cached_owner(pack) == Some(self.source),
        };
        if requests.iter().all(is_own) { self.whole().prefetch(requests) } else { vec![None; requests.len()] }
    }

    fn is_known_absent(&self, pack: PackId) -> bool {
        self.whole().is_known_absent(pack)
    }

    fn list_packs(&self) -> Result<Listing<StoredPack>, BackendError> {
        let mut items = self.whole().list_packs()?.items;
        self.repository.cache_owners(&items)?;
        items.retain(|stored| self.repository.cached_owner(stored.pack) == Some(self.source));
        Ok(Listing { items, foreign: Vec::new() })
    }

    fn read_manifest(&self, source: SourceId, sequence: u64) -> Result<Vec<u8>, BackendError> {
        if source != self.source {
            return Err(BackendError::NoManifest { source_id: source, sequence });
        }
        self.whole().read_manifest(source, sequence)
    }

    fn list_manifests(&self) -> Result<Listing<StoredManifest>, BackendError> {
        Ok(Listing { items: self.whole().list_manifests_of(self.source)?, foreign: Vec::new() })
    }

    fn list_segments_after(&self, source: SourceId, after: SegmentName) -> Result<Vec<StoredSegment>, BackendError> {
        if source == self.source { self.whole().list_segments_after(source, after) } else { Ok(Vec::new()) }
    }

    fn read_segment(&self, source: SourceId, name: SegmentName) -> Result<Option<Vec<u8>>, BackendError> {
        if source == self.source { self.whole().read_segment(source, name) } else { Ok(None) }
    }

    fn read_keyring(&self, domain: DomainId) -> Result<Option<Vec<u8>>, BackendError> {
        self.whole().read_keyring(domain)
    }

    fn read_replaced_keyrings(&self, domain: DomainId) -> Result<Option<Vec<u8>>, BackendError> {
        self.whole().read_replaced_keyrings(domain)
    }

    fn read_spare(&self, domain: DomainId) -> Result<Option<Vec<u8>>, BackendError> {
        self.whole().read_spare(domain)
    }

    fn read_erasures(&self, source: SourceId) -> Result<Option<Vec<u8>>, BackendError> {
        self.whole().read_erasures(source)
    }

    fn read_tombstones(&self, source: SourceId) -> Result<Option<Vec<u8>>, BackendError> {
        self.whole().read_tombstones(source)
    }

    fn read_format(&self) -> Result<Option<Vec<u8>>, BackendError> {
        self.whole().read_format()
    }

    fn reads(&self) -> &ReadCounter {
        self.whole().reads()
    }
}

impl RepositoryWriter for SourceView {
    fn put_manifest(&self, source: SourceId, sequence: u64, bytes: &[u8]) -> Result<(), BackendError> {
        self.whole().put_manifest(source, sequence, bytes)
    }

    fn put_keyring(&self, domain: DomainId, bytes: &[u8]) -> Result<(), BackendError> {
        self.whole().put_keyring(domain, bytes)
    }

    fn put_segment(&self, source: SourceId, name: SegmentName, bytes: &[u8]) -> Result<bool, BackendError> {
        self.whole().put_segment(source, name, bytes)
    }

    fn put_replaced_keyrings(&self, domain: DomainId, bytes: &[u8]) -> Result<(), BackendError> {
        self.whole().put_replaced_keyrings(domain, bytes)
    }

    fn put_spare(&self, domain: DomainId, bytes: &[u8]) -> Result<(), BackendError> {
        self.whole().put_spare(domain, bytes)
    }

    fn replace_format(&self, bytes: &[u8]) -> Result<(), BackendError> {
        self.whole().replace_format(bytes)
    }

    fn put_erasures(&self, source: SourceId, bytes: &[u8]) -> Result<(), BackendError> {
        self.whole().put_erasures(source, bytes)
    }

    fn put_tombstones(&self, source: SourceId, bytes: &[u8]) -> Result<(), BackendError> {
        self.whole().put_tombstones(source, bytes)
    }

    fn ensure_durable(&self) -> Result<(), BackendError> {
        self.whole().ensure_durable()
    }

    fn free_bytes(&self) -> Option<u64> {
        self.whole().free_bytes()
    }
}

impl PackIntake for SourceView {
    /// Refuses the id of another source's pack, which a repair would otherwise replace.
    fn receive_pack(&self, source: SourceId, pack: PackId, kept: u64) -> Result<Box<dyn PackSink>, BackendError> {
        match self.whole().open_pack(pack) {
            Ok(stored) if self.is_foreign(pack, stored.as_ref())? => return Err(BackendError::PackExists { pack }),
            Err(error @ BackendError::Store(_)) => return Err(error),
            // The cached source may come from the damaged header that is about to be replaced.
            _ => self.repository.owners().remove(&pack),
        };
        self.whole().receive_pack(source, pack, kept)
    }

    fn link_pack(&self, pack: PackId, file: &Path) -> Result<bool, BackendError> {
        self.whole().link_pack(pack, file)
    }

    fn open_part(&self, source: SourceId, pack: PackId) -> Result<Option<Box<dyn PackSource>>, BackendError> {
        self.whole().open_part(source, pack)
    }

    fn limit_parts(&self, source: SourceId, most: usize) -> Result<usize, BackendError> {
        self.whole().limit_parts(source, most)
    }
}

impl Repair for SourceView {
    fn repair_segment(&self, source: SourceId, name: SegmentName, bytes: &[u8]) -> Result<(), BackendError> {
        self.whole().repair_segment(source, name, bytes)
    }

    fn repair_manifest(&self, source: SourceId, sequence: u64, bytes: &[u8]) -> Result<(), BackendError> {
        self.whole().repair_manifest(source, sequence, bytes)
    }
}

impl PackRetention for SourceView {
    fn locks_packs(&self) -> bool {
        self.whole().locks_packs()
    }

    fn extend_retention(&self, packs: &[PackId]) -> Result<(), BackendError> {
        self.whole().extend_retention(packs)
    }

    fn renew_locks(&self, files: &[StoredFile], days_min: u32) -> Result<(), BackendError> {
        self.whole().renew_locks(files, days_min)
    }

    fn renew_segment_locks(&self, source: SourceId, names: &[SegmentName], days_min: u32) -> Result<(), BackendError> {
        self.whole().renew_segment_locks(source, names, days_min)
    }

    fn delete_segment(&self, source: SourceId, name: SegmentName) -> Result<Deletion, BackendError> {
        self.whole().delete_segment(source, name)
    }

    fn erase_hidden(&self, source: SourceId, _: bool) -> Result<Deletion, BackendError> {
        self.whole().erase_hidden(source, true)
    }

    fn delete(&self, file: StoredFile) -> Result<Deletion, BackendError> {
        if let StoredFile::Pack(pack) = file {
            self.repository.owners().remove(&pack);
        }
        self.whole().delete(file)
    }
}

impl StateStore for SourceView {}
