//! A depot in a directory.
//!
//! ```text
//!   format                                     format version, profile and key domain
//!   packs/<first two digits>/<pack id>.pack
//!   manifests/<source id>/<sequence, 20 digits>.manifest
//!   journal/<source id>/<base sequence, 20 digits>-<base snapshot id>-<number, 20 digits>.segment
//!   incoming/<source id>/<pack id>.part        a partially received pack
//!   damaged/<pack id>.pack                     a corrupt pack that was replaced by another depot's copy
//!   tombstones/<source id>.json                which snapshots were forgotten
//!   keys/<domain id>.keyring
//!   keys/<domain id>.replaced                  earlier keyrings, in a depot with a deletion delay
//!   keys/<domain id>.spare                     a checksummed copy, to detect and repair corruption
//!   states/<cluster id>/<epoch, 20 digits>-<log index, 20 digits>.state
//! ```
//!
//! Every file except a part is written atomically: temporary name, write, sync, rename (which replaces only keyrings),
//! directory sync. A manifest is named by its sequence number alone, so the rename decides between concurrent writers.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use strongroom_core::fetch::LISTED_MAX;
use strongroom_core::id::{DomainId, PackId, SourceId};
use strongroom_core::pack::PackHeader;
use strongroom_host::segments::{SegmentName, StoredSegment};
use strongroom_platform::disk::durable::{clear_temporaries, clear_temporaries_among, is_temporary};
use strongroom_platform::disk::{
    DirEntry, Disk, DiskError, DiskRead, DiskUpdate, DurableFile, RealDisk, durable_replace, durable_write,
};
use strongroom_platform::mutant::{Mutant, is_active};

use super::inventory::{Fingerprint, Inventory};
use super::layout::{
    self, DAMAGED, FORMAT, FORMAT_BYTES_MAX, JOURNAL, KEYRING_BYTES_MAX, KEYS, MANIFEST_BYTES_MAX, MANIFESTS, PACKS,
    SEGMENT_BYTES_MAX, STATES, TOMBSTONES, damaged_path, erasures_path, file_path, keyring_path, manifest_dir,
    manifest_path, pack_dir, pack_path, part_dir, part_path, segment_dir, segment_path, spare_path, state_dir,
    state_path, tombstones_path,
};
use super::segment_index::SegmentIndex;
use super::{
    BackendError, Deletion, Listing, PackIntake, PackRetention, PackSink, PackSource, Put, ReadCounter, Repair,
    RepositoryReader, RepositoryWriter, StateName, StateStore, StoredFile, StoredManifest, StoredPack, StoredState,
};

/// Writeback of an incoming pack is started in steps of this size.
const WRITEBACK_BYTES: u64 = 4 << 20;

/// A [`Backend`](super::Backend) over a disk.
pub struct DirectoryBackend {
    disk: Arc<dyn Disk>,
    reads: Arc<ReadCounter>,
    inventory: Arc<Inventory>,
    segments: SegmentIndex,
}

impl DirectoryBackend {
    /// A backend at the root of a disk.
    pub fn new(disk: Arc<dyn Disk>) -> Self {
        Self { disk, reads: Arc::default(), inventory: Arc::default(), segments: SegmentIndex::default() }
    }

    /// Hard-links packs from one local depot directory into another.
    pub fn link_packs(from: &Path, into: &RealDisk, packs: &[PackId]) -> Result<(), BackendError> {
        let mut folders = BTreeSet::new();
        for pack in packs {
            if folders.insert(pack_dir(*pack)) {
                into.create_dir_all(&pack_dir(*pack))?;
            }
            into.link(&from.join(pack_path(*pack)), &pack_path(*pack))?;
        }
        Ok(folders.iter().try_for_each(|folder| into.sync_dir(folder))?)
    }

    /// Publishes an already synced file as a state backup, which must not exist yet.
    pub fn adopt_state(&self, file: &str, state: StateName) -> Result<(), BackendError> {
        let dir = state_dir(state);
        self.disk.create_dir_all(&dir)?;
        match self.disk.rename_no_replace(file, &state_path(state)) {
            Err(DiskError::AlreadyExists { .. }) => Err(BackendError::StateExists { state }),
            named => Ok(named.and_then(|()| self.disk.sync_dir(&dir))?),
        }
    }

    /// Removes a state.
    pub fn drop_state(&self, state: StateName) -> Result<(), BackendError> {
        Ok(self.disk.remove(&state_path(state))?)
    }

    /// Hints that the next read of a manifest should bypass the page cache.
    pub fn forget_manifest(&self, source: SourceId, sequence: u64) {
        self.forget(&manifest_path(source, sequence));
    }

    /// Hints that the next read of the `format` file and the keyrings should bypass the page cache.
    pub fn forget_keys(&self, domain: DomainId) {
        for path in [FORMAT, &keyring_path(domain), &spare_path(domain)] {
            self.forget(path);
        }
    }

    /// Opens the file of a pack that is being received, cut to its first `kept` bytes.
    pub(super) fn begin_part(&self, source: SourceId, pack: PackId, kept: u64) -> Result<PartFile, BackendError> {
        let (dir, part) = (part_dir(source), part_path(source, pack));
        // Creating a directory syncs even if it exists, which would stall the transfer.
        if !self.disk.exists(&dir)? {
            self.disk.create_dir_all(&dir)?;
        }
        match self.disk.create_new(&part) {
            // A crash during the rename can leave the part as a second name of the stored pack, so it is never truncated.
            Err(DiskError::AlreadyExists { .. }) if kept == 0 => {
                self.disk.remove(&part)?;
                self.disk.create_new(&part)?;
            }
            Ok(_) | Err(DiskError::AlreadyExists { .. }) => {}
            Err(error) => return Err(error.into()),
        }
        let file = self.disk.open_update(&part)?;
        file.set_len(kept)?;
        Ok(PartFile { disk: Arc::clone(&self.disk), file, path: part, len: kept })
    }

    fn forget(&self, path: &str) {
        if let Ok(file) = self.disk.open_read(path) {
            file.forget();
        }
    }

    fn list_dir(&self, dir: &str) -> Result<Vec<DirEntry>, BackendError> {
        match self.disk.list(dir) {
            Ok(mut entries) => {
                entries.retain(|entry| entry.is_dir || !is_temporary(&entry.name));
                Ok(entries)
            }
            Err(DiskError::NotFound { .. }) => Ok(Vec::new()),
            Err(error) => Err(error.into()),
        }
    }

    /// Walks the files in the subdirectories of a directory. `item` parses the expected paths.
    fn walk<T: Ord>(&self, top: &str, item: impl Fn(&str, u64) -> Option<T>) -> Result<Listing<T>, BackendError> {
        let mut listing = Listing::default();
        for folder in self.list_dir(top)? {
            let dir = format!("{top}/{}", folder.name);
            if !folder.is_dir {
                listing.foreign.push(dir);
                continue;
            }
            for entry in self.list_dir(&dir)? {
                let path = format!("{dir}/{}", entry.name);
                match item(&path, entry.len).filter(|_| !entry.is_dir) {
                    Some(found) => listing.items.push(found),
                    None => listing.foreign.push(path),
                }
            }
        }
        listing.items.sort();
        Ok(listing)
    }

    fn put(&self, put: Put, dir: &str, path: &str) -> Result<Box<dyn PackSink>, BackendError> {
        if self.disk.exists(path)? {
            return Err(put.taken());
        }
        self.disk.create_dir_all(dir)?;
        Ok(Box::new(DirectorySink { file: DurableFile::create(&self.disk, path)?, put }))
    }

    /// Creates a file. Returns `false` if it exists with other contents.
    fn create(&self, dir: &str, path: &str, bytes: &[u8], bytes_max: u64) -> Result<bool, BackendError> {
        self.disk.create_dir_all(dir)?;
        match durable_write(&self.disk, path, bytes) {
            Err(DiskError::AlreadyExists { .. }) => {
                if self.read_whole(path, bytes_max)?.as_deref() != Some(bytes) {
                    return Ok(false);
                }
                // Its writer may have crashed before the rename was durable.
                self.disk.sync_dir(dir)?;
            }
            written => written?,
        }
        Ok(true)
    }

    fn remove(&self, path: &str) -> Result<Deletion, BackendError> {
        let dir = path.rsplit_once('/').map_or("", |(dir, _)| dir);
        match self.disk.remove(path).and_then(|()| self.disk.sync_dir(dir)) {
            Ok(()) | Err(DiskError::NotFound { .. }) => Ok(Deletion::Done),
            Err(error) => Err(error.into()),
        }
    }

    fn open(&self, path: &str, absent: BackendError) -> Result<Box<dyn PackSource>, BackendError> {
        match self.disk.open_read(path) {
            Ok(file) => Ok(Box::new(DirectorySource { file, reads: Arc::clone(&self.reads) })),
            Err(DiskError::NotFound { .. }) => Err(absent),
            Err(error) => Err(error.into()),
        }
    }

    fn read_whole(&self, path: &str, max: u64) -> Result<Option<Vec<u8>>, BackendError> {
        let bytes = self.disk.read_if_there(path, max)?;
        Ok(bytes.inspect(|bytes| self.reads.count(bytes.len())))
    }
}

impl RepositoryReader for DirectoryBackend {
    fn open_pack(&self, pack: PackId) -> Result<Box<dyn PackSource>, BackendError> {
        self.open(&pack_path(pack), BackendError::NoPack { pack }).inspect(|_| self.inventory.add(pack))
    }

    fn is_known_absent(&self, pack: PackId) -> bool {
        self.inventory.is_known_absent(pack)
    }

    fn list_packs(&self) -> Result<Listing<StoredPack>, BackendError> {
        self.walk(PACKS, layout::stored_pack)
    }

    fn read_manifest(&self, source: SourceId, sequence: u64) -> Result<Vec<u8>, BackendError> {
        let found = self.read_whole(&manifest_path(source, sequence), MANIFEST_BYTES_MAX)?;
        found.ok_or(BackendError::NoManifest { source_id: source, sequence })
    }

    fn list_manifests(&self) -> Result<Listing<StoredManifest>, BackendError> {
        self.walk(MANIFESTS, |path, _| layout::stored_manifest(path))
    }

    fn list_manifests_of(&self, source: SourceId) -> Result<Vec<StoredManifest>, BackendError> {
        let dir = manifest_dir(source);
        let files = self.list_dir(&dir)?.into_iter().filter(|entry| !entry.is_dir);
        let mut found: Vec<_> = files.filter_map(|it| layout::stored_manifest(&format!("{dir}/{}", it.name))).collect();
        found.sort_unstable();
        Ok(found)
    }

    fn list_segments_after(&self, source: SourceId, after: SegmentName) -> Result<Vec<StoredSegment>, BackendError> {
        let chains = self.segments.chains(source, || match self.disk.file_names(&segment_dir(source)) {
            Err(DiskError::NotFound { .. }) => Ok(Vec::new()),
            files => files.map(|files| files.iter().filter_map(|file| SegmentName::parse(file)).collect()),
        })?;
        let stored = |name| match self.disk.open_read(&segment_path(source, name)).and_then(|file| file.len()) {
            Err(DiskError::NotFound { .. }) => None,
            len => Some(len.map(|bytes| StoredSegment { name, bytes }).map_err(BackendError::from)),
        };
        chains.after(after).filter_map(stored).take(LISTED_MAX).collect()
    }

    fn read_segment(&self, source: SourceId, name: SegmentName) -> Result<Option<Vec<u8>>, BackendError> {
        self.read_whole(&segment_path(source, name), SEGMENT_BYTES_MAX)
    }

    fn read_keyring(&self, domain: DomainId) -> Result<Option<Vec<u8>>, BackendError> {
        self.read_whole(&keyring_path(domain), KEYRING_BYTES_MAX)
    }

    fn read_replaced_keyrings(&self, domain: DomainId) -> Result<Option<Vec<u8>>, BackendError> {
        self.read_whole(&layout::replaced_keyrings_path(domain), KEYRING_BYTES_MAX)
    }

    fn read_spare(&self, domain: DomainId) -> Result<Option<Vec<u8>>, BackendError> {
        self.read_whole(&spare_path(domain), KEYRING_BYTES_MAX)
    }

    fn read_erasures(&self, source: SourceId) -> Result<Option<Vec<u8>>, BackendError> {
        self.read_whole(&erasures_path(source), KEYRING_BYTES_MAX)
    }

    fn read_tombstones(&self, source: SourceId) -> Result<Option<Vec<u8>>, BackendError> {
        self.read_whole(&tombstones_path(source), KEYRING_BYTES_MAX)
    }

    fn read_format(&self) -> Result<Option<Vec<u8>>, BackendError> {
        self.read_whole(FORMAT, FORMAT_BYTES_MAX)
    }

    fn reads(&self) -> &ReadCounter {
        &self.reads
    }
}

impl RepositoryWriter for DirectoryBackend {
    fn put_pack(&self, pack: PackId) -> Result<Box<dyn PackSink>, BackendError> {
        self.inventory.add(pack);
        self.put(Put::Pack(pack), &pack_dir(pack), &pack_path(pack))
    }

    fn put_manifest(&self, source: SourceId, sequence: u64, bytes: &[u8]) -> Result<(), BackendError> {
        if self.create(&manifest_dir(source), &manifest_path(source, sequence), bytes, MANIFEST_BYTES_MAX)? {
            return Ok(());
        }
        Err(BackendError::Conflict { source_id: source, sequence })
    }

    fn put_keyring(&self, domain: DomainId, bytes: &[u8]) -> Result<(), BackendError> {
        self.disk.create_dir_all(KEYS)?;
        Ok(durable_replace(&self.disk, &keyring_path(domain), bytes)?)
    }

    fn put_segment(&self, source: SourceId, name: SegmentName, bytes: &[u8]) -> Result<bool, BackendError> {
        let created = self.create(&segment_dir(source), &segment_path(source, name), bytes, SEGMENT_BYTES_MAX);
        self.segments.add(source, name);
        created
    }

    fn put_replaced_keyrings(&self, domain: DomainId, bytes: &[u8]) -> Result<(), BackendError> {
        Ok(durable_replace(&self.disk, &layout::replaced_keyrings_path(domain), bytes)?)
    }

    fn put_spare(&self, domain: DomainId, bytes: &[u8]) -> Result<(), BackendError> {
        self.disk.create_dir_all(KEYS)?;
        Ok(durable_replace(&self.disk, &spare_path(domain), bytes)?)
    }

    fn replace_format(&self, bytes: &[u8]) -> Result<(), BackendError> {
        Ok(durable_replace(&self.disk, FORMAT, bytes)?)
    }

    fn put_erasures(&self, source: SourceId, bytes: &[u8]) -> Result<(), BackendError> {
        self.disk.create_dir_all(TOMBSTONES)?;
        Ok(durable_replace(&self.disk, &erasures_path(source), bytes)?)
    }

    fn put_tombstones(&self, source: SourceId, bytes: &[u8]) -> Result<(), BackendError> {
        self.disk.create_dir_all(TOMBSTONES)?;
        Ok(durable_replace(&self.disk, &tombstones_path(source), bytes)?)
    }

    fn put_format(&self, bytes: &[u8]) -> Result<(), BackendError> {
        Ok(durable_write(&self.disk, FORMAT, bytes)?)
    }

    fn recover(&self) -> Result<usize, BackendError> {
        let mut removed = clear_temporaries(self.disk.as_ref(), "")?;
        let mut packs = Vec::new();
        for top in [PACKS, MANIFESTS, KEYS, STATES, TOMBSTONES, JOURNAL] {
            if !self.disk.exists(top)? {
                continue;
            }
            removed += clear_temporaries(self.disk.as_ref(), top)?;
            for entry in self.disk.list(top)?.into_iter().filter(|entry| entry.is_dir) {
                let dir = format!("{top}/{}", entry.name);
                let names = self.disk.file_names(&dir)?;
                removed += clear_temporaries_among(self.disk.as_ref(), &dir, &names)?;
                packs.extend(names.iter().filter_map(|name| layout::named_pack(name)).map(Fingerprint::from));
            }
        }
        self.inventory.take(packs);
        self.segments.enable();
        Ok(removed)
    }

    fn ensure_durable(&self) -> Result<(), BackendError> {
        // A disk that has failed to sync refuses this like any other write.
        Ok(self.disk.create_dir_all(PACKS)?)
    }

    fn free_bytes(&self) -> Option<u64> {
        self.disk.free_space().ok()
    }
}

impl PackIntake for DirectoryBackend {
    fn receive_pack(&self, source: SourceId, pack: PackId, kept: u64) -> Result<Box<dyn PackSink>, BackendError> {
        let part = self.begin_part(source, pack, kept)?;
        Ok(Box::new(PartSink { part, inventory: Arc::clone(&self.inventory), pack, released: kept }))
    }

    fn link_pack(&self, pack: PackId, file: &Path) -> Result<bool, BackendError> {
        self.disk.create_dir_all(&pack_dir(pack))?;
        if !self.disk.hard_link(file, &pack_path(pack)) {
            return Ok(false);
        }
        self.inventory.add(pack);
        self.disk.sync_dir(&pack_dir(pack))?;
        Ok(true)
    }

    fn open_part(&self, source: SourceId, pack: PackId) -> Result<Option<Box<dyn PackSource>>, BackendError> {
        match self.open(&part_path(source, pack), BackendError::NoPack { pack }) {
            Err(BackendError::NoPack { .. }) => Ok(None),
            opened => opened.map(Some),
        }
    }

    fn limit_parts(&self, source: SourceId, most: usize) -> Result<usize, BackendError> {
        let dir = part_dir(source);
        let parts = self.list_dir(&dir)?;
        if parts.len() <= most {
            return Ok(parts.len());
        }
        for part in parts {
            self.disk.remove(&format!("{dir}/{}", part.name))?;
        }
        Ok(0)
    }
}

impl Repair for DirectoryBackend {
    fn quarantine(&self, pack: PackId) -> Result<(), BackendError> {
        Ok(move_to_damaged(self.disk.as_ref(), pack)?)
    }

    fn repair_segment(&self, source: SourceId, name: SegmentName, bytes: &[u8]) -> Result<(), BackendError> {
        Ok(durable_replace(&self.disk, &segment_path(source, name), bytes)?)
    }

    fn repair_manifest(&self, source: SourceId, sequence: u64, bytes: &[u8]) -> Result<(), BackendError> {
        Ok(durable_replace(&self.disk, &manifest_path(source, sequence), bytes)?)
    }
}

impl PackRetention for DirectoryBackend {
    fn delete_segment(&self, source: SourceId, name: SegmentName) -> Result<Deletion, BackendError> {
        self.remove(&segment_path(source, name))
    }

    fn erase_hidden(&self, source: SourceId, is_shared: bool) -> Result<Deletion, BackendError> {
        let names = if self.disk.exists(DAMAGED)? { self.disk.file_names(DAMAGED)? } else { Vec::new() };
        for path in names.iter().filter_map(|name| layout::named_pack(name)).map(damaged_path) {
            if is_shared {
                let file = self.disk.open_read(&path)?;
                let mut header = vec![0; usize::try_from(file.len()?).unwrap_or(usize::MAX).min(PackHeader::LEN_MAX)];
                file.read_at(0, &mut header)?;
                // A pack with a corrupt header may be this source's, and is of no use to another.
                if PackHeader::parse(&header).is_ok_and(|it| it.identity.source != source) {
                    continue;
                }
            }
            self.remove(&path)?;
        }
        self.remove(&erasures_path(source))
    }

    fn delete(&self, file: StoredFile) -> Result<Deletion, BackendError> {
        // Most of a quarantined pack is still readable. It goes first, because no listing would show it afterwards.
        if let StoredFile::Pack(pack) = file {
            self.remove(&damaged_path(pack))?;
        }
        self.remove(&file_path(file))
    }
}

impl StateStore for DirectoryBackend {
    fn put_state(&self, state: StateName) -> Result<Box<dyn PackSink>, BackendError> {
        self.put(Put::State(state), &state_dir(state), &state_path(state))
    }

    fn open_state(&self, state: StateName) -> Result<Box<dyn PackSource>, BackendError> {
        self.open(&state_path(state), BackendError::NoState { state })
    }

    fn list_states(&self) -> Result<Listing<StoredState>, BackendError> {
        self.walk(STATES, layout::stored_state)
    }
}

struct DirectorySink {
    file: DurableFile,
    put: Put,
}

impl PackSink for DirectorySink {
    fn write(&mut self, bytes: &[u8]) -> Result<(), BackendError> {
        Ok(self.file.write_all(bytes)?)
    }

    fn commit(self: Box<Self>) -> Result<(), BackendError> {
        match self.file.commit() {
            Err(DiskError::AlreadyExists { .. }) => Err(self.put.taken()),
            committed => Ok(committed?),
        }
    }
}

fn move_to_damaged(disk: &dyn Disk, pack: PackId) -> Result<(), DiskError> {
    disk.create_dir_all(DAMAGED)?;
    disk.rename_replace(&pack_path(pack), &damaged_path(pack))?;
    disk.sync_dir(DAMAGED)?;
    disk.sync_dir(&pack_dir(pack))
}

/// The file of a pack that is being received. It stays on disk when this is dropped.
pub(super) struct PartFile {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) file: Box<dyn DiskUpdate>,
    pub(super) path: String,
    pub(super) len: u64,
}

impl PartFile {
    pub(super) fn append(&mut self, bytes: &[u8]) -> Result<(), BackendError> {
        self.file.write_at(self.len, bytes)?;
        self.len += bytes.len() as u64;
        Ok(())
    }
}

/// A pack that is being received, and is committed by renaming its file.
struct PartSink {
    part: PartFile,
    inventory: Arc<Inventory>,
    pack: PackId,
    /// The offset up to which writeback was started.
    released: u64,
}

impl PackSink for PartSink {
    fn write(&mut self, bytes: &[u8]) -> Result<(), BackendError> {
        self.part.append(bytes)?;
        if self.part.len - self.released >= WRITEBACK_BYTES {
            self.part.file.release(self.released, self.part.len - self.released);
            self.released = self.part.len;
        }
        Ok(())
    }

    fn commit(self: Box<Self>) -> Result<(), BackendError> {
        let PartFile { disk, file, path, len } = &self.part;
        if !is_active(Mutant::PackUnsynced) {
            file.sync_data()?;
        }
        file.release(0, *len);
        disk.create_dir_all(&pack_dir(self.pack))?;
        self.inventory.add(self.pack);
        match disk.rename_no_replace(path, &pack_path(self.pack)) {
            Err(DiskError::AlreadyExists { .. }) => Err(BackendError::PackExists { pack: self.pack }),
            named if is_active(Mutant::PackNameUnsynced) => Ok(named?),
            named => Ok(named.and_then(|()| disk.sync_dir(&pack_dir(self.pack)))?),
        }
    }

    fn commit_replacing(self: Box<Self>) -> Result<(), BackendError> {
        match move_to_damaged(self.part.disk.as_ref(), self.pack) {
            Ok(()) | Err(DiskError::NotFound { .. }) => self.commit(),
            Err(error) => Err(error.into()),
        }
    }
}

/// A file that is open for reading.
pub(super) struct DirectorySource {
    pub(super) file: Box<dyn DiskRead>,
    pub(super) reads: Arc<ReadCounter>,
}

impl PackSource for DirectorySource {
    fn bytes(&self) -> Result<u64, BackendError> {
        Ok(self.file.len()?)
    }

    fn read_at(&self, offset: u64, bytes: &mut [u8]) -> Result<(), BackendError> {
        self.file.read_at(offset, bytes)?;
        self.reads.count(bytes.len());
        Ok(())
    }

    fn forget(&self) {
        self.file.forget();
    }
}
