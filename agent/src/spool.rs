//! The spool: keeps packs and manifests on the agent's disk until they have reached all their depots.
//!
//! 1. A backup syncs its packs to disk, and then its manifest. From then on, the snapshot exists locally.
//! 2. Once every depot has a pack, that pack may be evicted if space is needed.
//! 3. Once the snapshot is committed and every depot has its manifest, the snapshot is *delivered* and its packs are
//!    removed. The newest manifest stays.
//!
//! The directory `spool/<source>/` contains:
//!
//! - `packs/<pack>.pack` and `manifests/<sequence number>.manifest`;
//! - `comparisons/`: reports on how each snapshot compares with the previous one;
//! - `journal/`: journal segments;
//! - `delivered`: the sequence number of the last delivered snapshot.
//!
//! One size limit covers all these files. When the spool is full, a backup waits for uploads to free space, so a source
//! may be larger than the spool. If no space is freed for a while, the backup fails and the spooled data stays. After a
//! crash, packs that no manifest lists are removed, because their backup never finished.

mod comparisons;
mod offline;
mod segments;
mod source_index;
#[cfg(test)]
mod tests;
mod unsent;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

pub use comparisons::spooled_comparison;
pub use offline::{
    SpoolPosition, add_manifest, discard, go_on_behind, set_delivered, spooled_snapshot, waiting_snapshots,
};
use segments::SpooledJournal;
pub use segments::{SegmentSpool, ShippingProgress};
pub use source_index::{ActiveRun, WaitingManifest, WaitingPack};
use source_index::{PACKS, SourceIndex, manifest_path, pack_path};
use strongroom_backup::capture::comparison::Comparison;
use strongroom_backup::capture::repository::{PackSink, Repository, RepositoryError};
use strongroom_backup::snapshot::cache::disk_code;
use strongroom_core::contract::BackupPolicy;
use strongroom_core::error::Code;
use strongroom_core::id::{MerkleRoot, PackId, SnapshotId, SourceId};
use strongroom_core::manifest::{ManifestError, UnverifiedManifest};
use strongroom_core::pack::ROOT_LEN;
use strongroom_core::time::WallTime;
use strongroom_platform::disk::{Disk, DiskError, DurableFile, durable_write};
use strongroom_retention::suspects::ComparisonReport;
use tokio::sync::watch;
#[doc(hidden)]
pub use unsent::unsent_segments;

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::ActiveRun as RunUnderWay;

/// The spool's directory.
const SPOOL: &str = "spool";
/// The maximum size of a manifest. It allows for the body, which is bounded, and the head's lists of packs and classes.
const MANIFEST_BYTES_MAX: u64 = 256 << 20;

/// The spool limits of an embedded agent, which only buffers packs for one depot. The timeout can be long, because a
/// failed upload ends a backup's wait for space.
const EMBEDDED_LIMITS: SpoolLimits =
    SpoolLimits { bytes_max: 512 << 20, free_bytes_min: 0, patience: Duration::from_hours(24) };

/// The limits of a spool.
#[derive(Clone, Copy, Debug)]
pub struct SpoolLimits {
    /// The maximum total size of the packs and manifests of all sources.
    pub bytes_max: u64,
    /// Bytes that must stay free on the volume, regardless of `bytes_max`.
    pub free_bytes_min: u64,
    /// How long a backup waits for space while nothing leaves the spool.
    pub patience: Duration,
}

/// The spool can't be used.
#[derive(Debug, thiserror::Error)]
pub enum SpoolError {
    /// The disk failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// A manifest is corrupt.
    #[error("a manifest in the spool can't be read")]
    Manifest(#[source] ManifestError),
}

impl SpoolError {
    /// The stable code.
    pub fn code(&self) -> Code {
        match self {
            Self::Disk(error) => disk_code(error),
            Self::Manifest(error) => error.code(),
        }
    }
}

/// The spool of an agent.
pub struct Spool {
    disk: Arc<dyn Disk>,
    limits: SpoolLimits,
    state: Mutex<State>,
    /// Notified when space may have become available.
    freed: Condvar,
    /// Bytes of packs that were read for upload.
    sent: AtomicU64,
    /// Hard-links finished packs into the local depot. `Some` only in the spool of an embedded agent.
    link_pack: Option<Box<PackLinker>>,
}

/// Hard-links a pack into a depot on this host, given the pack's path on the spool's disk. Returns whether it did.
pub type PackLinker = dyn Fn(PackId, &str) -> Result<bool, RepositoryError> + Send + Sync;

/// A summary of a spool's contents, for monitoring.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Waiting {
    /// The size of all files, including those being written.
    pub bytes: u64,
    /// The number of packs.
    pub packs: u64,
    /// The number of undelivered snapshots.
    pub snapshots: u64,
    /// When the oldest undelivered snapshot was taken, by this host's clock.
    pub oldest: Option<WallTime>,
}

#[derive(Default)]
struct State {
    /// The size of all files, including those being written.
    used: u64,
    /// The number of backups that are waiting for space.
    writers_waiting: u32,
    /// Uploads have stopped for good, so writers fail instead of waiting.
    is_stalled: bool,
    indexes: BTreeMap<SourceId, SourceIndex>,
    journals: BTreeMap<SourceId, SpooledJournal>,
}

impl Spool {
    /// Opens the spool in an agent's directory. The caller must have exclusive access.
    pub fn open(disk: Arc<dyn Disk>, limits: SpoolLimits) -> Result<Arc<Self>, SpoolError> {
        disk.create_dir_all(SPOOL)?;
        let mut state = State::default();
        for entry in disk.list(SPOOL)?.into_iter().filter(|entry| entry.is_dir) {
            let Ok(source) = entry.name.parse() else { continue };
            match SourceIndex::open(&disk, source) {
                Ok(index) => {
                    state.used += index.bytes();
                    state.indexes.insert(source, index);
                    state.journal(disk.as_ref(), source)?;
                }
                // Keep opening the spool: a corrupt manifest affects only its own source, and each run of that source
                // reports the error again.
                Err(error @ SpoolError::Manifest(_)) => {
                    tracing::error!(%source, %error, until_restart = true, "the spooled data of a source is unusable");
                }
                Err(error) => return Err(error),
            }
        }
        Ok(Self::new(disk, limits, state, None))
    }

    /// Opens one source's spool for an embedded agent. Other processes may use the spools of other sources meanwhile.
    ///
    /// This spool reserves no free space on the volume, and removes each pack as soon as the depot has the pack.
    pub fn open_embedded(
        disk: Arc<dyn Disk>,
        source: SourceId,
        link_pack: Box<PackLinker>,
    ) -> Result<SourceSpool, SpoolError> {
        let index = SourceIndex::open(&disk, source)?;
        let state = State { used: index.bytes(), indexes: BTreeMap::from([(source, index)]), ..State::default() };
        Ok(SourceSpool { spool: Self::new(disk, EMBEDDED_LIMITS, state, Some(link_pack)), source, policy: None })
    }

    fn new(disk: Arc<dyn Disk>, limits: SpoolLimits, state: State, link_pack: Option<Box<PackLinker>>) -> Arc<Self> {
        let (state, freed, sent) = (Mutex::new(state), Condvar::new(), AtomicU64::new(0));
        Arc::new(Self { disk, limits, state, freed, sent, link_pack })
    }

    const fn is_embedded(&self) -> bool {
        self.link_pack.is_some()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A handle to one source's part of the spool.
    pub fn of(self: &Arc<Self>, source: SourceId) -> Result<SourceSpool, SpoolError> {
        let mut state = self.lock();
        if let Entry::Vacant(place) = state.indexes.entry(source) {
            let bytes = place.insert(SourceIndex::open(&self.disk, source)?).bytes();
            state.used += bytes;
        }
        drop(state);
        Ok(SourceSpool { spool: Arc::clone(self), source, policy: None })
    }

    /// Drops the in-memory index of a source's spooled files, so that another process may change the files. This
    /// process must no longer be using them.
    pub fn close(&self, source: SourceId) {
        let closed = self.lock().indexes.remove(&source);
        let journal = self.lock().journals.remove(&source);
        self.release_space(closed.map_or(0, |index| index.bytes()) + journal.map_or(0, |journal| journal.bytes()));
    }

    /// The size of all spooled files.
    pub fn bytes(&self) -> u64 {
        self.lock().used
    }

    /// A summary of the spool's contents.
    pub fn waiting(&self) -> Waiting {
        let state = self.lock();
        let mut waiting = Waiting { bytes: state.used, ..Waiting::default() };
        for index in state.indexes.values() {
            waiting.packs += index.packs().len() as u64;
            let manifests = index.manifests();
            waiting.snapshots += manifests.len() as u64;
            let oldest = manifests.first().map(|manifest| manifest.started);
            waiting.oldest = waiting.oldest.into_iter().chain(oldest).min();
        }
        waiting
    }

    /// Bytes of packs that this process has sent, including retransmissions.
    pub fn bytes_sent(&self) -> u64 {
        self.sent.load(Ordering::Relaxed)
    }

    /// Reserves space for a write. If the spool is full, waits as long as uploads keep freeing space.
    fn reserve(&self, bytes: u64) -> Result<(), RepositoryError> {
        let mut state = self.lock();
        if self.try_reserve(&mut state, bytes) {
            return Ok(());
        }
        // Wake the uploaders, so that they drop the data that is kept only for unavailable depots.
        state.writers_waiting += 1;
        state.indexes.values().for_each(SourceIndex::change);
        let reserved = loop {
            if state.is_stalled {
                break Err(self.full(state.used));
            }
            let (again, waited) =
                self.freed.wait_timeout(state, self.limits.patience).unwrap_or_else(PoisonError::into_inner);
            state = again;
            if self.try_reserve(&mut state, bytes) {
                break Ok(());
            }
            if waited.timed_out() {
                break Err(self.full(state.used));
            }
        };
        state.writers_waiting -= 1;
        reserved
    }

    /// Reserves space if it is free or can be freed by eviction.
    fn try_reserve(&self, state: &mut State, bytes: u64) -> bool {
        while !self.has_space(state, bytes) && (self.evict_pack(state) || self.evict_segment(state)) {}
        let has_space = self.has_space(state, bytes);
        state.used += if has_space { bytes } else { 0 };
        has_space
    }

    /// Whether `bytes` fit within the spool's limit and on the volume. If the free space is unknown, assumes that they
    /// fit and lets the write fail.
    fn has_space(&self, state: &State, bytes: u64) -> bool {
        let wanted = self.limits.free_bytes_min.saturating_add(bytes);
        state.used.saturating_add(bytes) <= self.limits.bytes_max
            && (self.is_embedded() || self.disk.free_space().map_or(true, |free| free >= wanted))
    }

    fn full(&self, used: u64) -> RepositoryError {
        let (used, most) = (used >> 20, self.limits.bytes_max >> 20);
        let what = format!(
            "the spool is full: {used} MiB of {most} MiB are waiting for upload to depots, or the volume \
             is out of space"
        );
        RepositoryError { code: Code::SpoolFull, what, source: None }
    }

    /// Removes a pack that every depot has, if there is one.
    fn evict_pack(&self, state: &mut State) -> bool {
        let State { used, indexes, .. } = state;
        let held = indexes.iter_mut().find_map(|(source, index)| Some((*source, index.take_held()?)));
        let Some((source, (pack, freed))) = held else { return false };
        self.remove(&pack_path(source, pack));
        *used = used.saturating_sub(freed);
        true
    }

    /// Removes a spooled file. A failure is only logged, because the next process finds the file again when it scans
    /// the spool.
    fn remove(&self, path: &str) {
        if let Err(error) = self.disk.remove(path) {
            tracing::warn!(%error, path, "a file can't be removed from the spool");
        }
    }

    fn release_space(&self, bytes: u64) {
        let mut state = self.lock();
        state.used = state.used.saturating_sub(bytes);
        drop(state);
        self.freed.notify_all();
    }
}

/// A handle to one source's part of the spool. Clones share the state.
#[derive(Clone)]
pub struct SourceSpool {
    spool: Arc<Spool>,
    source: SourceId,
    policy: Option<Arc<BackupPolicy>>,
}

impl SourceSpool {
    /// Returns a spool handle for a backup that runs under `policy`. The policy decides whether the snapshot's tags are
    /// reported to the coordinator.
    #[must_use]
    pub fn with_policy(&self, policy: Option<&BackupPolicy>) -> Self {
        Self { policy: policy.cloned().map(Arc::new), ..self.clone() }
    }

    fn with<T>(&self, ask: impl FnOnce(&mut SourceIndex) -> T) -> Option<T> {
        self.spool.lock().indexes.get_mut(&self.source).map(ask)
    }

    /// Subscribes to notifications that there is new data to deliver.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.with(|index| index.changes()).unwrap_or_else(|| watch::channel(0).1)
    }

    /// The spooled packs, in the order in which they were added.
    pub fn packs(&self) -> Vec<WaitingPack> {
        self.with(|index| index.packs()).unwrap_or_default()
    }

    /// The undelivered manifests, in chain order.
    pub fn manifests(&self) -> Vec<Arc<WaitingManifest>> {
        self.with(|index| index.manifests()).unwrap_or_default()
    }

    /// The sequence number up to which all snapshots have been delivered to the depots.
    pub fn delivered(&self) -> u64 {
        self.with(|index| index.delivered()).unwrap_or_default()
    }

    /// The source's id.
    pub const fn source(&self) -> SourceId {
        self.source
    }

    /// Records that a backup has started writing to the spool, or with `None` that it has ended.
    pub fn set_run(&self, run: Option<ActiveRun>) {
        self.with(|index| index.set_run(run));
    }

    /// The backup that is writing to the spool.
    pub fn run(&self) -> Option<ActiveRun> {
        self.with(|index| index.run()).flatten()
    }

    /// Whether a backup of any source is waiting for space.
    pub fn is_short(&self) -> bool {
        self.spool.lock().writers_waiting > 0
    }

    /// Records that a pack is about to be sent.
    pub fn note_offered(&self, pack: PackId) {
        self.with(|index| index.note_offered(pack));
    }

    /// Records that every depot has a pack, so that it may be evicted when space is needed.
    pub fn note_held(&self, pack: PackId) {
        if self.with(|index| index.note_held(pack)) == Some(true) {
            if self.spool.is_embedded() {
                self.spool.evict_pack(&mut self.spool.lock());
            }
            self.spool.freed.notify_all();
        }
    }

    /// Records that uploads have stopped for good, so that a backup that waits for space fails.
    pub fn note_stalled(&self) {
        self.spool.lock().is_stalled = true;
        self.spool.freed.notify_all();
    }

    /// Records that all snapshots up to `sequence` are committed and stored by all depots, and removes their files. The
    /// newest manifest stays, as the predecessor of the next one.
    pub fn note_delivered(&self, sequence: u64) -> Result<(), SpoolError> {
        let (spool, source) = (&self.spool, self.source);
        SourceIndex::write_delivered(&spool.disk, source, sequence)?;
        let gone = self.with(|index| index.deliver(sequence)).unwrap_or_default();
        self.clear(gone);
        let absorbed = spool.lock().journals.get_mut(&source).map(|journal| journal.take_before(source, sequence));
        self.clear(absorbed.unwrap_or_default());
        for path in comparisons::obsolete(spool.disk.as_ref(), source, sequence) {
            spool.remove(&path);
        }
        Ok(())
    }

    /// How many times the packs of a failed backup have been removed from the spool. When this count changes, an upload
    /// in progress must restart, because it may have queued those packs.
    pub fn strays_removed(&self) -> u64 {
        self.with(|index| index.strays_removed()).unwrap_or_default()
    }

    /// Sets whether the next snapshot must be a full snapshot, because no reachable depot has the earlier snapshots.
    pub fn set_needs_full_snapshot(&self, is_needed: bool) {
        self.with(|index| index.set_needs_full_snapshot(is_needed));
    }

    /// An alias of [`Self::set_needs_full_snapshot`].
    pub fn set_forsaken(&self, is_forsaken: bool) {
        self.set_needs_full_snapshot(is_forsaken);
    }

    /// Whether a full snapshot waits for delivery.
    pub fn has_full_snapshot(&self) -> bool {
        self.manifests().iter().any(|manifest| manifest.stands_alone)
    }

    /// Removes the packs of a failed backup, which no manifest lists. Must not be called while a backup is running.
    pub fn remove_strays(&self) {
        let gone = self.with(SourceIndex::take_strays).unwrap_or_default();
        self.clear(gone);
    }

    fn clear(&self, gone: Vec<(String, u64)>) {
        if gone.is_empty() {
            return;
        }
        let bytes = gone.iter().map(|(_, bytes)| bytes).sum();
        for (path, _) in gone {
            self.spool.remove(&path);
        }
        self.spool.release_space(bytes);
    }

    /// Reads a range of a pack for upload, and appends it to `into`.
    pub fn read_pack(&self, pack: PackId, offset: u64, len: usize, into: &mut Vec<u8>) -> Result<(), DiskError> {
        let file = self.spool.disk.open_read(&pack_path(self.source, pack))?;
        let at = into.len();
        into.resize(at + len, 0);
        file.read_at(offset, into.get_mut(at..).unwrap_or_default())?;
        self.spool.sent.fetch_add(len as u64, Ordering::Relaxed);
        Ok(())
    }

    /// Reads the report on how a snapshot compares with the previous snapshot, if the spool has that report.
    pub fn read_comparison(&self, sequence: u64) -> Result<Option<ComparisonReport>, DiskError> {
        spooled_comparison(self.spool.disk.as_ref(), self.source, sequence)
    }

    /// Reads a manifest.
    pub fn read_manifest(&self, sequence: u64) -> Result<Vec<u8>, DiskError> {
        self.spool.disk.read(&manifest_path(self.source, sequence), MANIFEST_BYTES_MAX)
    }
}

fn failed(what: &str, error: DiskError) -> RepositoryError {
    RepositoryError { code: disk_code(&error), what: what.to_owned(), source: Some(Box::new(error)) }
}

impl Repository for SourceSpool {
    fn pack(&self, pack: PackId) -> Result<Box<dyn PackSink>, RepositoryError> {
        let file = DurableFile::create(&self.spool.disk, &pack_path(self.source, pack));
        let file = file.map_err(|error| failed("failed to create a pack in the spool", error))?;
        Ok(Box::new(SpoolPackSink { spool: self.clone(), pack, file: Some(file), bytes: 0, end: Vec::new() }))
    }

    fn put_comparison(
        &self,
        sequence: u64,
        snapshot: SnapshotId,
        comparison: &Comparison,
    ) -> Result<(), RepositoryError> {
        let report = comparisons::report(sequence, snapshot, comparison, self.policy.as_deref());
        comparisons::write(&self.spool.disk, self.source, &report)
            .map_err(|error| failed("failed to write the snapshot's comparison to the spool", error))
    }

    fn put_manifest(&self, _: SourceId, sequence: u64, _: SnapshotId, bytes: &[u8]) -> Result<(), RepositoryError> {
        let unreadable = |error: ManifestError| RepositoryError {
            code: error.code(),
            what: "the manifest can't be read".into(),
            source: Some(Box::new(error)),
        };
        let manifest = UnverifiedManifest::parse(bytes).map_err(unreadable)?;
        self.spool.reserve(bytes.len() as u64)?;
        if let Err(error) = durable_write(&self.spool.disk, &manifest_path(self.source, sequence), bytes) {
            self.spool.release_space(bytes.len() as u64);
            return Err(failed("failed to write the manifest to the spool", error));
        }
        let waiting = WaitingManifest::new(manifest.claimed_head(), bytes.len() as u64);
        self.with(|index| index.add_manifest(waiting));
        Ok(())
    }

    fn snapshot_at(&self, _: SourceId, sequence: u64) -> Result<Option<SnapshotId>, RepositoryError> {
        Ok(self.with(|index| index.snapshot_at(sequence)).flatten())
    }

    fn needs_full_snapshot(&self) -> bool {
        self.with(|index| index.needs_full_snapshot()).unwrap_or_default()
    }
}

/// Writes one pack to the spool.
struct SpoolPackSink {
    spool: SourceSpool,
    pack: PackId,
    file: Option<DurableFile>,
    bytes: u64,
    /// The last bytes written. Once the pack is complete, these bytes are its Merkle root.
    end: Vec<u8>,
}

impl PackSink for SpoolPackSink {
    fn write(&mut self, bytes: &[u8]) -> Result<(), RepositoryError> {
        self.spool.spool.reserve(bytes.len() as u64)?;
        self.bytes += bytes.len() as u64;
        self.end.extend_from_slice(bytes.get(bytes.len().saturating_sub(ROOT_LEN)..).unwrap_or_default());
        self.end.drain(..self.end.len().saturating_sub(ROOT_LEN));
        let written = self.file.as_mut().map_or(Ok(()), |file| file.write_all(bytes));
        written.map_err(|error| failed("failed to write a pack to the spool", error))
    }

    fn commit(mut self: Box<Self>) -> Result<(), RepositoryError> {
        let committed = self.file.take().map_or(Ok(()), DurableFile::commit);
        committed.map_err(|error| failed("failed to sync a pack in the spool to disk", error))?;
        let (pack, bytes) = (self.pack, std::mem::take(&mut self.bytes));
        let root = MerkleRoot(self.end.as_slice().try_into().unwrap_or_default());
        let link_pack = self.spool.spool.link_pack.as_ref();
        let linked = link_pack.map_or(Ok(false), |link| link(pack, &pack_path(self.spool.source, pack)));
        // Mark a hard-linked pack as possibly uploaded. The uploader then queries the depot before sending, and finds
        // that the depot already has the pack.
        let is_in_doubt = matches!(linked, Ok(true));
        self.spool.with(|index| index.add_pack(WaitingPack { pack, bytes, root, is_in_doubt }));
        linked.map(drop)
    }
}

impl Drop for SpoolPackSink {
    fn drop(&mut self) {
        // Dropping the handle deletes an uncommitted file.
        self.file = None;
        if self.bytes > 0 {
            self.spool.spool.release_space(self.bytes);
        }
    }
}

/// Creates the spool directories of a source.
fn create_directories(disk: &Arc<dyn Disk>, source: SourceId) -> Result<(), DiskError> {
    disk.create_dir_all(&format!("{SPOOL}/{source}/{PACKS}"))?;
    disk.create_dir_all(&format!("{SPOOL}/{source}/{}", source_index::MANIFESTS))
}
