//! A depot in an object store: S3 and compatible stores, Google Cloud Storage, Azure Blob Storage.
//!
//! The names are those of the repository format, below a prefix. Nothing is renamed. Immutable files are written with a
//! conditional create, so that of two writers one wins wherever they run; a keyring is replaced only if it is still the
//! one that was read; a damaged pack or manifest is overwritten with a verified copy. A put that the store has
//! acknowledged is durable.
//!
//! ```text
//!   pack ≤ one part ──► create-only put ─────────────────────────────┐
//!   larger ──► begin ──► parts (bounded, in flight) ──► complete ────┴──► acknowledged, or already there: ours?
//!                └────────── dropped, failed ──► abort
//! ```
//!
//! Calls block while a dedicated runtime does the work, so they can be made from any other runtime.

mod bucket;
mod check;
mod copies;
mod delete;
mod engine;
mod error;
mod extend;
mod immutability;
mod location;
mod lock_headers;
mod rest;
mod open;
mod remote;
mod s3;
mod soft_delete;
mod staging;
#[cfg(test)]
mod tests;
mod transport;
mod upload;
mod versions;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

pub use bucket::{BucketLock, StoreFacts};
pub use check::StoreCheckError;
use engine::Engine;
pub use error::StoreError;
pub use location::{LocationError, ObjectLocation, Retention, RetentionMode, Service};
use object_store::{PutMode, UpdateVersion};
use remote::{Remote, VersionedObject};
use rest::RestClient;
use s3::S3Bucket;
use staging::StagedSink;
use strongroom_core::fetch::LISTED_MAX;
use strongroom_core::id::{DomainId, PackId, SourceId};
use strongroom_host::segments::{SegmentName, StoredSegment};
use strongroom_platform::clock::Clock;
use strongroom_platform::disk::Disk;
use upload::ObjectSink;

use super::layout::{
    self, FORMAT, FORMAT_BYTES_MAX, KEYRING_BYTES_MAX, MANIFEST_BYTES_MAX, MANIFESTS, PACK_SUFFIX, PACKS,
    SEGMENT_BYTES_MAX, STATES, erasures_path, file_path, keyring_path, manifest_path, pack_path,
    replaced_keyrings_path, segment_path, spare_path, state_path, tombstones_path,
};
use super::prefetch::{self, ReadRequest};
use super::{
    BackendError, Deletion, DirectoryBackend, Entries, Listing, PackIntake, PackRetention, PackSink, PackSource, Put,
    ReadCounter, Repair, RepositoryReader, RepositoryWriter, StateName, StateStore, StoredFile, StoredManifest,
    StoredPack, StoredState,
};

/// A [`Backend`](super::Backend) over an object store.
pub struct ObjectBackend {
    remote: Arc<Remote>,
    reads: Arc<ReadCounter>,
    /// Each domain's keyring as it was when it was first read, or last put, by this process.
    keyrings: Mutex<BTreeMap<DomainId, Seen>>,
    s3: Option<Arc<S3Bucket>>,
    /// For Azure and Google Cloud Storage.
    rest: Option<Arc<RestClient>>,
    retention: Option<Retention>,
    service: Service,
    /// Where packs are kept while they are being received.
    staging: Option<Arc<DirectoryBackend>>,
}

/// The URL without its settings.
impl fmt::Display for ObjectBackend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}/{}", self.service, self.remote.bucket, self.remote.prefix)
    }
}

#[derive(Clone)]
enum Seen {
    Nothing,
    Version(UpdateVersion),
}

impl ObjectBackend {
    /// Creates a client for a location. Sends no request.
    pub fn open(location: &ObjectLocation, clock: Arc<dyn Clock>) -> Result<Self, StoreError> {
        let engine = Engine::start()?;
        let opened = open::open(location, clock)?;
        let prefix = location.prefix.clone();
        let remote = Remote { engine, store: opened.store, bucket: location.bucket.clone(), prefix };
        Ok(Self { rest: opened.rest, ..Self::new(remote, location.service, opened.s3, location.retention) })
    }

    fn new(remote: Remote, service: Service, s3: Option<Arc<S3Bucket>>, retention: Option<Retention>) -> Self {
        let reads = Arc::new(ReadCounter::default());
        Self {
            remote: Arc::new(remote),
            reads,
            keyrings: Mutex::default(),
            s3,
            rest: None,
            retention,
            service,
            staging: None,
        }
    }

    /// Receives packs through files on a local disk, which makes transfers resumable and lets damaged packs be replaced.
    #[must_use]
    pub fn with_staging(self, disk: Arc<dyn Disk>) -> Self {
        Self { staging: Some(Arc::new(DirectoryBackend::new(disk))), ..self }
    }

    /// The backend for a path below this one's prefix. It shares connections and the staging disk.
    #[must_use]
    pub fn below(&self, path: &str) -> Self {
        let remote = Remote { prefix: self.remote.key(path), ..Remote::clone(&self.remote) };
        Self {
            staging: self.staging.clone(),
            rest: self.rest.clone(),
            ..Self::new(remote, self.service, self.s3.clone(), self.retention)
        }
    }

    /// The names directly below the prefix.
    pub(crate) fn entries(&self) -> Result<Entries, StoreError> {
        self.remote.entries()
    }

    /// The size of every object below the prefix, and whether it is a pack.
    pub fn object_sizes(&self) -> Result<Vec<(u64, bool)>, StoreError> {
        Ok(self.remote.list("", |path, bytes| Some((bytes, path.ends_with(PACK_SUFFIX))))?.items)
    }

    /// Queries the store's capabilities. The depot must exist.
    pub fn facts(&self) -> Result<StoreFacts, BackendError> {
        let format = self.remote.read_whole(FORMAT, FORMAT_BYTES_MAX)?;
        let format = format.ok_or_else(|| StoreError::Missing { path: FORMAT.to_owned() })?;
        Ok(StoreFacts { conditional_puts: self.refuses_to_create(FORMAT, &format.bytes)?, lock: self.bucket_lock()? })
    }

    /// The retention that packs and manifests are put with.
    pub const fn retention(&self) -> Option<Retention> {
        self.retention
    }

    /// Whether a create-only put is refused. `bytes` must be the object's content, in case the store overwrites it.
    fn refuses_to_create(&self, path: &str, bytes: &[u8]) -> Result<bool, StoreError> {
        match self.remote.put(path, bytes, PutMode::Create) {
            Ok(_) => Ok(false),
            Err(StoreError::Exists { .. }) => Ok(true),
            Err(error) => Err(error),
        }
    }

    fn bucket_lock(&self) -> Result<BucketLock, BackendError> {
        // Without locks of its own, the depot depends on default policies, which Azure does not show to it.
        if let Some(rest) = self.rest.clone().filter(|_| self.retention.is_some()) {
            let lock = self.remote.engine.run(async move { rest.bucket_lock().await })?;
            return Ok(lock.map_err(|error| self.remote.error("/", error))?);
        }
        let Some(s3) = &self.s3 else { return Ok(BucketLock::Unknown) };
        let s3 = Arc::clone(s3);
        Ok(self.remote.engine.run(async move { s3.lock().await })??)
    }

    fn read_counted(&self, path: &str, bytes_max: u64) -> Result<Option<VersionedObject>, StoreError> {
        let found = self.remote.read_whole(path, bytes_max)?;
        if let Some(found) = &found {
            self.reads.count(found.bytes.len());
        }
        Ok(found)
    }

    /// Creates an object. Returns true if it already existed with the same bytes, as after an attempt with an unknown
    /// outcome.
    fn create(&self, path: &str, bytes: &[u8], bytes_max: u64) -> Result<bool, StoreError> {
        match self.remote.put(path, bytes, PutMode::Create) {
            Ok(_) => Ok(true),
            Err(StoreError::Exists { .. }) => {
                Ok(self.read_counted(path, bytes_max)?.is_some_and(|found| found.bytes == bytes))
            }
            Err(error) => Err(error),
        }
    }

    fn put(&self, put: Put, path: String) -> Result<Box<dyn PackSink>, BackendError> {
        Ok(Box::new(ObjectSink::begin(Arc::clone(&self.remote), put, path)?))
    }

    fn source(&self, path: String, absent: BackendError) -> Result<Box<dyn PackSource>, BackendError> {
        let bytes = self.remote.size(&path)?.ok_or(absent)?;
        Ok(Box::new(ObjectSource { remote: Arc::clone(&self.remote), path, bytes, reads: Arc::clone(&self.reads) }))
    }

    fn seen(&self, domain: DomainId) -> Option<Seen> {
        self.keyrings.lock().unwrap_or_else(PoisonError::into_inner).get(&domain).cloned()
    }

    fn remember(&self, domain: DomainId, seen: Option<Seen>) {
        let mut keyrings = self.keyrings.lock().unwrap_or_else(PoisonError::into_inner);
        match seen {
            Some(seen) => keyrings.insert(domain, seen),
            None => keyrings.remove(&domain),
        };
    }
}

impl RepositoryReader for ObjectBackend {
    fn open_pack(&self, pack: PackId) -> Result<Box<dyn PackSource>, BackendError> {
        self.source(pack_path(pack), BackendError::NoPack { pack })
    }

    /// One request: the size is not asked for.
    fn read_pack(&self, pack: PackId, offset: u64, len: usize) -> Result<Vec<u8>, BackendError> {
        let mut bytes = vec![0; len];
        match self.remote.read_at(&pack_path(pack), offset, &mut bytes) {
            Err(StoreError::Missing { .. }) => return Err(BackendError::NoPack { pack }),
            read => read?,
        }
        self.reads.count(len);
        Ok(bytes)
    }

    fn prefetch(&self, requests: &[ReadRequest]) -> Vec<Option<Vec<u8>>> {
        prefetch::on_threads(self, requests)
    }

    fn list_packs(&self) -> Result<Listing<StoredPack>, BackendError> {
        Ok(self.remote.list(PACKS, layout::stored_pack)?)
    }

    fn read_manifest(&self, source: SourceId, sequence: u64) -> Result<Vec<u8>, BackendError> {
        let found = self.read_counted(&manifest_path(source, sequence), MANIFEST_BYTES_MAX)?;
        found.map(|found| found.bytes).ok_or(BackendError::NoManifest { source_id: source, sequence })
    }

    fn list_manifests(&self) -> Result<Listing<StoredManifest>, BackendError> {
        Ok(self.remote.list(MANIFESTS, |path, _| layout::stored_manifest(path))?)
    }

    fn list_manifests_of(&self, source: SourceId) -> Result<Vec<StoredManifest>, BackendError> {
        Ok(self.remote.list(&layout::manifest_dir(source), |path, _| layout::stored_manifest(path))?.items)
    }

    /// Remembers the first version read as the precondition of the next put, so that a later read can't make a stale
    /// change look current.
    fn read_keyring(&self, domain: DomainId) -> Result<Option<Vec<u8>>, BackendError> {
        let found = self.read_counted(&keyring_path(domain), KEYRING_BYTES_MAX)?;
        if self.seen(domain).is_none() {
            let seen = found.as_ref().map_or(Seen::Nothing, |found| Seen::Version(found.version.clone()));
            self.remember(domain, Some(seen));
        }
        Ok(found.map(|found| found.bytes))
    }

    fn list_segments_after(&self, source: SourceId, after: SegmentName) -> Result<Vec<StoredSegment>, BackendError> {
        let stored = |file: &str, bytes| Some(StoredSegment { name: SegmentName::parse(file)?, bytes });
        Ok(self.remote.list_page(&layout::segment_dir(source), &after.file_name(), LISTED_MAX, stored)?)
    }

    fn read_segment(&self, source: SourceId, name: SegmentName) -> Result<Option<Vec<u8>>, BackendError> {
        Ok(self.read_counted(&segment_path(source, name), SEGMENT_BYTES_MAX)?.map(|found| found.bytes))
    }

    fn read_replaced_keyrings(&self, domain: DomainId) -> Result<Option<Vec<u8>>, BackendError> {
        Ok(self.read_counted(&replaced_keyrings_path(domain), KEYRING_BYTES_MAX)?.map(|found| found.bytes))
    }

    fn read_spare(&self, domain: DomainId) -> Result<Option<Vec<u8>>, BackendError> {
        Ok(self.read_counted(&spare_path(domain), KEYRING_BYTES_MAX)?.map(|found| found.bytes))
    }

    fn read_erasures(&self, source: SourceId) -> Result<Option<Vec<u8>>, BackendError> {
        Ok(self.read_counted(&erasures_path(source), KEYRING_BYTES_MAX)?.map(|found| found.bytes))
    }

    fn read_tombstones(&self, source: SourceId) -> Result<Option<Vec<u8>>, BackendError> {
        Ok(self.read_counted(&tombstones_path(source), KEYRING_BYTES_MAX)?.map(|found| found.bytes))
    }

    fn read_format(&self) -> Result<Option<Vec<u8>>, BackendError> {
        Ok(self.read_counted(FORMAT, FORMAT_BYTES_MAX)?.map(|found| found.bytes))
    }

    fn reads(&self) -> &ReadCounter {
        &self.reads
    }
}

impl ObjectBackend {
    pub(crate) fn read_object(&self, path: &str, bytes_max: u64) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(self.remote.read_whole(path, bytes_max)?.map(|found| found.bytes))
    }

    pub(crate) fn overwrite_object(&self, path: &str, bytes: Vec<u8>) -> Result<(), StoreError> {
        self.remote.overwrite(path, bytes)
    }
}

impl RepositoryWriter for ObjectBackend {
    fn put_pack(&self, pack: PackId) -> Result<Box<dyn PackSink>, BackendError> {
        self.put(Put::Pack(pack), pack_path(pack))
    }

    fn put_manifest(&self, source: SourceId, sequence: u64, bytes: &[u8]) -> Result<(), BackendError> {
        if self.create(&manifest_path(source, sequence), bytes, MANIFEST_BYTES_MAX)? {
            return Ok(());
        }
        Err(BackendError::Conflict { source_id: source, sequence })
    }

    /// Replaces the keyring only if it is unchanged since this process read it.
    fn put_keyring(&self, domain: DomainId, bytes: &[u8]) -> Result<(), BackendError> {
        let path = keyring_path(domain);
        let mode = match self.seen(domain) {
            Some(Seen::Version(version)) => PutMode::Update(version),
            Some(Seen::Nothing) | None => PutMode::Create,
        };
        let put = match self.remote.put(&path, bytes, mode) {
            Err(StoreError::Exists { .. } | StoreError::Replaced { .. }) => {
                // An attempt whose response was lost may have written it.
                match self.remote.read_whole(&path, KEYRING_BYTES_MAX)? {
                    Some(found) if found.bytes == bytes => Ok(found.version),
                    _ => Err(StoreError::Replaced { path }),
                }
            }
            put => put,
        };
        self.remember(domain, put.as_ref().ok().cloned().map(Seen::Version));
        Ok(put.map(|_| ())?)
    }

    fn put_segment(&self, source: SourceId, name: SegmentName, bytes: &[u8]) -> Result<bool, BackendError> {
        Ok(self.create(&segment_path(source, name), bytes, SEGMENT_BYTES_MAX)?)
    }

    fn put_replaced_keyrings(&self, domain: DomainId, bytes: &[u8]) -> Result<(), BackendError> {
        Ok(self.remote.overwrite(&replaced_keyrings_path(domain), bytes.to_vec())?)
    }

    fn put_spare(&self, domain: DomainId, bytes: &[u8]) -> Result<(), BackendError> {
        Ok(self.remote.overwrite(&spare_path(domain), bytes.to_vec())?)
    }

    fn replace_format(&self, bytes: &[u8]) -> Result<(), BackendError> {
        Ok(self.remote.overwrite(FORMAT, bytes.to_vec())?)
    }

    fn put_erasures(&self, source: SourceId, bytes: &[u8]) -> Result<(), BackendError> {
        Ok(self.remote.overwrite(&erasures_path(source), bytes.to_vec())?)
    }

    fn put_tombstones(&self, source: SourceId, bytes: &[u8]) -> Result<(), BackendError> {
        Ok(self.remote.overwrite(&tombstones_path(source), bytes.to_vec())?)
    }

    fn put_format(&self, bytes: &[u8]) -> Result<(), BackendError> {
        if self.create(FORMAT, bytes, FORMAT_BYTES_MAX)? {
            return Ok(());
        }
        Err(StoreError::Exists { path: FORMAT.to_owned() }.into())
    }

    fn free_bytes(&self) -> Option<u64> {
        self.staging.as_ref()?.free_bytes()
    }
}

impl PackIntake for ObjectBackend {
    fn receive_pack(&self, source: SourceId, pack: PackId, kept: u64) -> Result<Box<dyn PackSink>, BackendError> {
        match &self.staging {
            Some(staging) => {
                let part = staging.begin_part(source, pack, kept)?;
                Ok(Box::new(StagedSink { remote: Arc::clone(&self.remote), pack, part }))
            }
            None if kept == 0 => self.put_pack(pack),
            None => Err(BackendError::NoPack { pack }),
        }
    }

    fn open_part(&self, source: SourceId, pack: PackId) -> Result<Option<Box<dyn PackSource>>, BackendError> {
        self.staging.as_ref().map_or(Ok(None), |staging| staging.open_part(source, pack))
    }

    fn limit_parts(&self, source: SourceId, most: usize) -> Result<usize, BackendError> {
        self.staging.as_ref().map_or(Ok(0), |staging| staging.limit_parts(source, most))
    }
}

impl Repair for ObjectBackend {
    fn repair_segment(&self, source: SourceId, name: SegmentName, bytes: &[u8]) -> Result<(), BackendError> {
        Ok(self.remote.overwrite(&segment_path(source, name), bytes.to_vec())?)
    }

    fn repair_manifest(&self, source: SourceId, sequence: u64, bytes: &[u8]) -> Result<(), BackendError> {
        Ok(self.remote.overwrite(&manifest_path(source, sequence), bytes.to_vec())?)
    }
}

impl PackRetention for ObjectBackend {
    fn locks_packs(&self) -> bool {
        self.retention.is_some()
    }

    fn extend_retention(&self, packs: &[PackId]) -> Result<(), BackendError> {
        Ok(self.extend(packs.iter().map(|pack| pack_path(*pack)).collect(), 0)?)
    }

    fn renew_locks(&self, files: &[StoredFile], days_min: u32) -> Result<(), BackendError> {
        Ok(self.extend(files.iter().copied().map(file_path).collect(), days_min)?)
    }

    fn renew_segment_locks(&self, source: SourceId, names: &[SegmentName], days_min: u32) -> Result<(), BackendError> {
        Ok(self.extend(names.iter().map(|name| segment_path(source, *name)).collect(), days_min)?)
    }

    fn delete_segment(&self, source: SourceId, name: SegmentName) -> Result<Deletion, BackendError> {
        Ok(self.delete_object(&segment_path(source, name))?)
    }

    fn erase_hidden(&self, source: SourceId, is_shared: bool) -> Result<Deletion, BackendError> {
        if let Some(client) = &self.rest {
            return Ok(self.erase_copies(client, source, is_shared)?);
        }
        Ok(match self.erase_versions(source, is_shared)? {
            Deletion::Done => self.delete_object(&erasures_path(source))?,
            locked @ Deletion::Locked(_) => locked,
        })
    }

    fn delete(&self, file: StoredFile) -> Result<Deletion, BackendError> {
        Ok(self.delete_object(&file_path(file))?)
    }
}

impl StateStore for ObjectBackend {
    fn put_state(&self, state: StateName) -> Result<Box<dyn PackSink>, BackendError> {
        self.put(Put::State(state), state_path(state))
    }

    fn open_state(&self, state: StateName) -> Result<Box<dyn PackSource>, BackendError> {
        self.source(state_path(state), BackendError::NoState { state })
    }

    fn list_states(&self) -> Result<Listing<StoredState>, BackendError> {
        Ok(self.remote.list(STATES, layout::stored_state)?)
    }
}

struct ObjectSource {
    remote: Arc<Remote>,
    path: String,
    bytes: u64,
    reads: Arc<ReadCounter>,
}

impl PackSource for ObjectSource {
    fn bytes(&self) -> Result<u64, BackendError> {
        Ok(self.bytes)
    }

    fn read_at(&self, offset: u64, bytes: &mut [u8]) -> Result<(), BackendError> {
        self.remote.read_at(&self.path, offset, bytes)?;
        self.reads.count(bytes.len());
        Ok(())
    }
}
