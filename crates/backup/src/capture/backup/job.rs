//! Runs the steps of a backup, or of a comparison, which is a backup that stores nothing.

use std::sync::Arc;

use strongroom_connector::log::CATALOG_KEY;
use strongroom_connector::source::{
    CaptureOptions, ConsistentView, Finding, NativeBlob, Severity, Source, SourceError,
};
use strongroom_connector::view_time;
use strongroom_core::digest::IdFunctions;
use strongroom_core::entropy::{Entropy, EntropyError, random_array};
use strongroom_core::error::Code;
use strongroom_core::id::{ClassId, ObjectId, SnapshotId, SnapshotRoot};
use strongroom_core::manifest::{BlobEntry, Finding as BodyFinding, ManifestError};
use strongroom_core::record::ClassSchema;
use strongroom_core::seal::{HostKey, SigningKey};
use strongroom_core::time::{Interval, WallTime};
use strongroom_host::CorrectedClock;
use strongroom_platform::clock::Clock;
use strongroom_platform::disk::{Disk, DiskError};

use super::absorb::{Absorbed, OpenJournal};
use super::advance::Advance;
use super::blobs::{BlobStore, OwnBlobs, store_blobs};
use super::detection::{DetectionStep, state_file};
use super::incremental::{self, IncrementalView};
use super::manifest::{Described, describe};
use super::preflight::look_ahead;
use super::scan_plan::{History, ScanPlan, Scanned};
use super::scan_state::ScanState;
use super::snapshot_time::SnapshotTime;
use crate::capture::anomaly::Detection;
use crate::capture::chain::NewChain;
use crate::capture::checkpoint::{Checkpoint, CheckpointError, CheckpointStore};
use crate::capture::comparison::Comparison;
use crate::capture::filtered_view::FilteredView;
use crate::capture::repository::{Repository, RepositoryError};
use crate::capture::scan::{self, Scan, ScanMode};
use crate::capture::upload::{Encryption, PackUpload};
use crate::snapshot::cache::disk_code;
use crate::snapshot::cache::recent::Recent;
use crate::snapshot::cache::{CompactError, Index, IndexError, SnapshotCache, SnapshotCacheError};
use crate::snapshot::profile::OmittedColumns;
use crate::snapshot::progress::Progress;
use crate::snapshot::secrets::recognition;
use crate::snapshot::spill::SpillArea;
use crate::snapshot::tree_builder::{
    BuildError, CaptureError, CaptureJob, Captured, ClassBase, ClassOutcome, Mode, NullOutput, Output, OutputError,
    Shortcuts, capture, capture_with,
};
use crate::snapshot::view::SnapshotView;

/// Everything that a backup of one source needs. The caller holds the source's lock.
pub struct BackupJob<'a> {
    /// The source's name in its room.
    pub name: &'a str,
    /// The source.
    pub source: &'a dyn Source,
    /// Its id functions.
    pub ids: &'a IdFunctions,
    /// Signs the manifest's head.
    pub signer: &'a SigningKey,
    /// What packs are sealed for and with.
    pub sealing: Encryption<'a>,
    /// This host's key, for ledger and image.
    pub host: &'a HostKey,
    /// The host's name.
    pub host_name: &'a str,
    /// Where packs and the manifest go.
    pub repository: &'a dyn Repository,
    /// The volume of cache, ledger and spool.
    pub disk: &'a Arc<dyn Disk>,
    /// Where the ledger lies on it.
    pub state_dir: &'a str,
    /// Where cache and spool lie on it.
    pub cache_dir: &'a str,
    /// The same folder as the operating system knows it, for the index.
    pub cache_path: &'a std::path::Path,
    /// The clocks.
    pub clock: &'a dyn Clock,
    /// Corrected time, where it is measured.
    pub corrected: Option<&'a CorrectedClock>,
    /// Connections that read side by side.
    pub readers: usize,
    /// The operator's tags.
    pub tags: &'a [String],
    /// When it starts a new chain.
    pub new_chain: NewChain,
    /// Counters to keep.
    pub progress: &'a Progress,
}

/// A committed snapshot.
#[derive(Clone, Debug)]
pub struct BackupOutcome {
    /// Its id.
    pub snapshot: SnapshotId,
    /// Its place in the chain.
    pub sequence: u64,
    /// Its root.
    pub root: SnapshotRoot,
    /// Whether everything was captured.
    pub complete: bool,
    /// What became of each class, with its name; skipped ones are left out.
    pub classes: Vec<(String, ClassOutcome)>,
    /// The profile that was in use.
    pub profile: Option<String>,
    /// Classes that the source has and the snapshot leaves out.
    pub left_out: Vec<String>,
    /// Findings of the capture.
    pub findings: Vec<Finding>,
    /// Its place in a snapshot of a recovery set.
    pub set: Option<crate::snapshot::recovery_set::MemberSnapshot>,
    /// How the source was read.
    pub scan: Option<Scan>,
    /// Bytes read from the source.
    pub bytes_read: u64,
    /// Bytes that reached the depot, overhead included.
    pub bytes_stored: u64,
    /// When it began and ended.
    pub started: WallTime,
    /// When the last row was read.
    pub finished: WallTime,
}

/// A backup that failed. Nothing of it is committed.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The capture failed.
    #[error(transparent)]
    Capture(#[from] CaptureError),
    /// The source failed.
    #[error(transparent)]
    Source(#[from] SourceError),
    /// The depot failed.
    #[error(transparent)]
    Repository(#[from] RepositoryError),
    /// Packs can't be stored.
    #[error(transparent)]
    Output(#[from] OutputError),
    /// The manifest can't be made.
    #[error(transparent)]
    Manifest(#[from] ManifestError),
    /// The ledger can't be read or written.
    #[error(transparent)]
    Checkpoint(#[from] CheckpointError),
    /// The cache can't be written.
    #[error(transparent)]
    Index(#[from] IndexError),
    /// The image can't be written.
    #[error(transparent)]
    SnapshotCache(#[from] SnapshotCacheError),
    /// The image can't be compacted.
    #[error(transparent)]
    Compact(#[from] CompactError),
    /// The host's disk failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The room's volume has no space for what every backup writes.
    #[error("the room's volume has {bytes_free} bytes left, too little for a backup: nothing was read")]
    NoRoom {
        /// Free bytes.
        bytes_free: u64,
    },
    /// No random bytes are to be had.
    #[error(transparent)]
    Entropy(#[from] EntropyError),
    /// What describes the snapshot can't be encoded.
    #[error("the snapshot's metadata can't be encoded")]
    Json(#[source] serde_json::Error),
}

/// Takes a snapshot, and compares it with the previous one. With a journal, the snapshot absorbs and checks it.
///
/// `tell` receives the findings about the source and the room before any row is read.
pub fn backup(
    job: &BackupJob<'_>,
    detection: &Detection,
    mode: ScanMode,
    journal: Option<&dyn OpenJournal>,
    tell: &dyn Fn(&[Finding]),
) -> Result<(BackupOutcome, Comparison), BackupError> {
    let store = CheckpointStore::new(Arc::clone(job.disk), job.state_dir, job.host.clone(), job.sealing.source)?;
    let advance = Advance::open(job, &store)?;
    let ledger = store.load()?;
    let stored = held_in_depot(job, ledger.as_ref())?;
    let held = stored.filter(|it| !job.new_chain.is_due(it.chain, job.clock.wall()));
    let (advance, has_previous) = advance.prepare(ledger.as_ref(), held.is_none())?;
    let usable = has_previous && held.is_some();
    let mut moment = SnapshotTime::begin(job.clock, job.corrected);
    let cut = job.source.open(&options(job, ledger.as_ref()))?;
    moment.extend();
    let mut early = look_ahead(job, cut.as_ref(), ledger.as_ref(), moment.started())?;
    early.extend(moment.findings(cut.facts()));
    early.extend(ledger.as_ref().filter(|_| stored.is_none()).map(lost));
    tell(&early);
    let bases = bases(cut.as_ref(), ledger.as_ref(), usable, job.sealing.entropy)?;
    let mut shipment = PackUpload::new(job.repository, job.sealing, Some(advance.writer()));
    let spool = Arc::new(spool(job)?);
    let base = incremental::base(job, cut.as_ref(), held.filter(|_| usable && mode == ScanMode::Auto));
    let previous = base.as_ref().and_then(|body| SnapshotView::new(advance.image(), job.ids, body).ok());
    let incremental =
        previous.map(|previous| IncrementalView { current: cut.as_ref(), previous, is_used: false.into() });
    let capture_job = CaptureJob {
        ids: job.ids,
        cut: incremental.as_ref().map_or(cut.as_ref(), |view| view),
        bases: &bases,
        lanes: job.readers,
        mode: Mode::Store,
        index: Some(advance.index()),
        image: Some(advance.image()),
        spool: &spool,
        progress: job.progress,
    };
    let history = History { checkpoint: ledger.as_ref(), is_cached: has_previous, continues_chain: held.is_some() };
    let plan = ScanPlan::new(job, &capture_job, history, mode)?;
    let (captured, native) = read_all(&capture_job, plan.shortcuts(), &mut shipment)?;
    let is_by_time = incremental.is_some_and(|view| view.is_used.into_inner());
    let Scanned { scan, findings, state } = plan.finish(cut.as_ref(), &captured, is_by_time);
    let Captured { outcome: captured, unreadable, known, .. } = captured;
    let finished = job.clock.wall();
    if cut.facts().is_spread {
        moment.extend();
    }
    let blobs = store_all_blobs(job, cut.as_ref(), &held_blobs(held, advance.image()), &native, &mut shipment)?;
    let mut facts = cut.facts().clone();
    if let Some(opened) = view_time::of(&facts.position).filter(|_| facts.is_spread) {
        view_time::record(&mut facts.position, Interval { hi: finished, ..opened });
    }
    facts.position.insert(scan::MANIFEST_KEY.to_owned(), serde_json::to_string(&scan).map_err(BackupError::Json)?);
    facts.position.remove(CATALOG_KEY).zip(journal).into_iter().for_each(|(catalog, it)| it.note_catalog(catalog));
    let mut classes = cut.classes().to_vec();
    let profile = cut.profile().map(Arc::clone);
    let secrets = recognition(profile.as_ref().map(|it| it.profile()), if has_previous { &[] } else { &classes });
    let late = [unreadable.mark(&mut classes), findings, Vec::from_iter(secrets), cut.close()?].concat();
    let absorbed = Absorbed::store(job, journal, ledger.as_ref(), &mut shipment)?;
    let shipped = shipment.finish()?;
    let cache_is_broken = captured.cache_is_broken || shipped.image_failed.is_some();
    let image = shipped.image.as_ref().filter(|_| !cache_is_broken);
    let cache = image.and_then(|update| advance.image().including(update, advance.index()).ok());
    let (settings, checkpoint) = (detection, ledger.as_ref());
    let step = DetectionStep { job, settings, checkpoint, cache, has_previous, spool: &spool, known };
    let (packs, restarts_packs) = (shipped.packs, held.is_none());
    let what =
        Described { moment, finished, facts, classes, captured, profile, blobs, early, late, packs, restarts_packs };
    let mut described = describe(job, ledger.as_ref(), what, step, absorbed.as_ref())?;
    described.detected.comparison.journal =
        journal.and_then(|it| it.offer(&described.ledger, &described.recent.body, described.outcome.complete));
    commit(job, &store, &advance, image, described, state)
}

fn commit(
    job: &BackupJob<'_>,
    store: &CheckpointStore,
    advance: &Advance<'_>,
    image: Option<&crate::snapshot::cache::SnapshotCacheUpdate>,
    described: super::manifest::Manifested,
    scan_state: Option<ScanState>,
) -> Result<(BackupOutcome, Comparison), BackupError> {
    let super::manifest::Manifested { recent, ledger, mut outcome, mut detected, bases } = described;
    detected.comparison.missed_changes = outcome.scan.as_ref().and_then(|it| Some(it.missed.as_ref()?.affected()));
    detected.comparison.tags.clone_from(&recent.body.tags);
    store.write_pending(&ledger, job.sealing.entropy)?;
    job.repository.put_comparison(ledger.sequence, ledger.snapshot, &detected.comparison)?;
    job.repository.put_manifest(job.sealing.source, ledger.sequence, ledger.snapshot, &recent.manifest)?;
    outcome.bytes_stored += recent.manifest.len() as u64;
    store.adopt()?;
    let bases_saved = bases.save(job);
    let scan_saved = scan_state.map_or(Ok(()), |state| state.save(job, ledger.head_hash, &outcome.findings));
    let saved = detected.state.map_or(Ok(()), |state| state_file(job).save(&state, job.sealing.entropy));
    let saved = saved.map_err(|error| format!("the change counts could not be saved for the next comparison: {error}"));
    // The snapshot is committed. A cache that can't follow costs the next backup space, and this one nothing.
    let followed = match image {
        None => advance.forget().map_err(|error| format!("the agent's cache could not be cleared: {error}")),
        Some(image) => {
            let failed = |error| {
                format!("the agent's cache could not be updated, so the next snapshot is stored in full: {error}")
            };
            advance.follow(&ledger.head_hash, &outcome.classes, image).map_err(failed)
        }
    };
    let kept = Recent::new(Arc::clone(job.disk), job.cache_dir, job.host.clone(), job.sealing.source);
    let kept = kept.keep(ledger.sequence, &recent, job.sealing.entropy);
    let kept = kept.map_err(|error| format!("this host can't restore the snapshot without a depot: {error}"));
    let failed =
        |error| format!("the local snapshot cache could not be compacted and still holds unused data: {error}");
    let followed = followed.and_then(|()| advance.compact(&ledger).map_err(failed));
    let messages = followed.err().into_iter().chain(kept.err()).chain(saved.err()).chain(uncached(&outcome.classes));
    let messages = messages.chain(bases_saved.err()).chain(scan_saved.err());
    let finding = |message| Finding { severity: Severity::Warning, subject: "cache".into(), message };
    let findings: Vec<Finding> = messages.map(finding).collect();
    outcome.findings.extend(findings);
    Ok((outcome, detected.comparison))
}

/// What there is to say of classes that the cache could not take in.
fn uncached(classes: &[(String, ClassOutcome)]) -> Option<String> {
    let mut uncached = classes.iter().filter_map(|(name, class)| Some((name, class.uncached.as_ref()?)));
    let (name, why) = uncached.next()?;
    let more = match uncached.count() {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    Some(format!(
        "the agent's cache could not be updated for {name}{more}, which the next snapshot stores in full: {why}"
    ))
}

/// What the next snapshot may rest on: the one that is remembered, if the depot still holds it. Where that is gone, the
/// depot was put back, and its packs may be gone as well.
///
/// Refuses before anything is read if the depot has the snapshot that this one would be, or another one in the place of
/// the newest that is remembered: ledger or depot were put back, or a clone goes on. A second successor would be
/// refused at the end, and one of a snapshot that the depot has lost would fork the chain.
fn held_in_depot<'l>(
    job: &BackupJob<'_>,
    ledger: Option<&'l Checkpoint>,
) -> Result<Option<&'l Checkpoint>, BackupError> {
    let at = |sequence| job.repository.snapshot_at(job.sealing.source, sequence);
    // A manifest that can't be read is no other one, and none that is gone.
    let found = ledger.and_then(|ledger| at(ledger.sequence).unwrap_or(Some(ledger.snapshot)));
    let strange = match found.filter(|found| ledger.is_some_and(|ledger| ledger.snapshot != *found)) {
        None => at(ledger.map_or(1, |ledger| ledger.sequence + 1))?,
        other => other,
    };
    let Some(snapshot) = strange else {
        return Ok(ledger.filter(|_| found.is_some() && !job.repository.needs_full_snapshot()));
    };
    Err(BackupError::Repository(RepositoryError {
        code: Code::LedgerBehind,
        what: format!(
            "the depot holds snapshot {snapshot} of {}, which is unknown to this host's source checkpoint",
            job.name
        ),
        source: None,
    }))
}

/// What there is to say if the depot no longer holds the snapshot before this one.
fn lost(ledger: &Checkpoint) -> Finding {
    let message = format!("snapshot {} is not available there, so everything is stored again", ledger.sequence);
    Finding { severity: Severity::Warning, subject: "the depot".into(), message }
}

/// Compares a source with what the ledger knows of its newest snapshot, and stores nothing.
pub fn compare(job: &BackupJob<'_>) -> Result<Vec<(String, Option<ClassOutcome>)>, BackupError> {
    compare_with(job, |_, _| Ok(()))
}

/// The same. `inspect` gets the open view and the local snapshot cache.
pub(crate) fn compare_with(
    job: &BackupJob<'_>,
    inspect: impl FnOnce(&dyn ConsistentView, &SnapshotCache) -> Result<(), BackupError>,
) -> Result<Vec<(String, Option<ClassOutcome>)>, BackupError> {
    let store = CheckpointStore::new(Arc::clone(job.disk), job.state_dir, job.host.clone(), job.sealing.source)?;
    let advance = Advance::open(job, &store)?;
    let ledger = store.load()?;
    let usable = advance.describes(ledger.as_ref())?;
    let options = CaptureOptions { records_only: true, is_comparison: true, ..options(job, ledger.as_ref()) };
    let cut = job.source.open(&options)?;
    // What the snapshot left out can't differ from it.
    let left_out = ledger.as_ref().map(|ledger| &ledger.left_out);
    let reason = |class: &str| left_out?.get(class).map(|_| "the snapshot left it out".to_owned());
    let omitted = left_out.map_or_default(OmittedColumns::in_checkpoint);
    let cut: Box<dyn ConsistentView> = Box::new(FilteredView::new(cut, reason).omitting(omitted));
    let bases = bases(cut.as_ref(), ledger.as_ref(), usable, job.sealing.entropy)?;
    let spool = Arc::new(spool(job)?);
    let capture_job = CaptureJob {
        ids: job.ids,
        cut: cut.as_ref(),
        bases: &bases,
        lanes: job.readers,
        mode: Mode::Compare,
        index: Some(advance.index()),
        image: Some(advance.image()),
        spool: &spool,
        progress: job.progress,
    };
    let captured = capture(&capture_job, &mut NullOutput)?;
    let names = cut.classes().iter().map(|class| class.schema.name.clone());
    let found = names.zip(captured.classes).collect();
    inspect(cut.as_ref(), advance.image())?;
    cut.close()?;
    Ok(found)
}

/// Captures the records and asks for the native blobs at the same time.
pub(super) fn read_all(
    job: &CaptureJob<'_>,
    shortcuts: &Shortcuts,
    output: &mut dyn Output,
) -> Result<(Captured, Vec<NativeBlob>), BackupError> {
    std::thread::scope(|scope| {
        let native = scope.spawn(|| {
            let native = job.cut.blobs();
            if native.is_err() {
                job.progress.stop.store(true, std::sync::atomic::Ordering::Relaxed);
            }
            native
        });
        let captured = capture_with(job, shortcuts, output);
        let native = native.join().unwrap_or(Err(SourceError::Stopped));
        match (captured, native) {
            (Err(CaptureError::Source(SourceError::Stopped)), Err(error)) => Err(error.into()),
            (captured, native) => Ok((captured?, native?)),
        }
    })
}

/// Blobs that need not be stored again: those that the preceding snapshot's packs hold, and the image too. They are few and
/// short, and the host restores nothing without them.
fn held_blobs(held: Option<&Checkpoint>, image: &SnapshotCache) -> Vec<BlobEntry> {
    let held = held.map_or_default(|ledger| ledger.blobs.as_slice()).iter();
    held.filter(|blob| image.may_hold(&ObjectId::Blob(blob.id)).unwrap_or(false)).cloned().collect()
}

fn store_all_blobs(
    job: &BackupJob<'_>,
    cut: &dyn ConsistentView,
    held: &[BlobEntry],
    native: &[NativeBlob],
    shipment: &mut PackUpload<'_>,
) -> Result<Vec<BlobEntry>, BackupError> {
    let mut output = OwnBlobs(shipment);
    let mut store = BlobStore::new(job.ids, held, &mut output)?;
    store_blobs(&mut store, cut, native)?;
    store.finish()
}

fn options(job: &BackupJob<'_>, ledger: Option<&Checkpoint>) -> CaptureOptions {
    let earlier =
        ledger.map(|ledger| ledger.classes.iter().map(|(name, class)| (name.clone(), class.schema.clone())).collect());
    CaptureOptions { earlier: earlier.unwrap_or_default(), readers: job.readers, ..CaptureOptions::default() }
}

fn spool(job: &BackupJob<'_>) -> Result<SpillArea, BackupError> {
    let dir = format!("{}/spill", job.cache_dir);
    SpillArea::remove_strays(job.disk.as_ref(), &dir)?;
    SpillArea::new(Arc::clone(job.disk), &dir, job.sealing.entropy).map_err(|error| CaptureError::from(error).into())
}

pub(super) fn bases(
    cut: &dyn ConsistentView,
    ledger: Option<&Checkpoint>,
    usable: bool,
    entropy: &dyn Entropy,
) -> Result<Vec<ClassBase>, EntropyError> {
    let base = |schema: &ClassSchema| {
        let Some(known) = ledger.and_then(|ledger| ledger.classes.get(&schema.name)) else {
            return Ok(ClassBase { class: ClassId(random_array(entropy)?), params: None, committed: None });
        };
        if known.schema.key != schema.key || known.records == 0 {
            // Under another key the same records lie elsewhere, and of no records the size was not known: a new tree
            // line.
            return Ok(ClassBase { class: known.id, params: None, committed: None });
        }
        let committed = usable.then_some((known.root, known.schema_digest));
        Ok(ClassBase { class: known.id, params: Some(known.params), committed })
    };
    cut.classes().iter().map(|class| base(&class.schema)).collect()
}

impl BackupError {
    /// The stable code.
    pub fn code(&self) -> Code {
        match self {
            Self::Source(error) | Self::Capture(CaptureError::Source(error)) => error.code(),
            Self::Capture(CaptureError::Build { source, .. }) if matches!(**source, BuildError::Stopped) => {
                Code::Interrupted
            }
            Self::Repository(error) => error.code,
            Self::Output(error) | Self::Capture(CaptureError::Output(error)) => {
                error.0.downcast_ref::<RepositoryError>().map_or(Code::Internal, |inner| inner.code)
            }
            Self::Disk(error) => disk_code(error),
            Self::Checkpoint(error) => error.code(),
            Self::NoRoom { .. } => Code::NoSpace,
            _ => chain_disk_code(self),
        }
    }
}

/// Looks for a disk's failure down the chain of causes.
fn chain_disk_code(error: &BackupError) -> Code {
    let mut next: Option<&(dyn std::error::Error + 'static)> = Some(error);
    while let Some(error) = next {
        if let Some(disk) = error.downcast_ref::<DiskError>() {
            return disk_code(disk);
        }
        next = error.source();
    }
    Code::Internal
}

/// A finding as manifests carry it.
pub(super) fn body_finding(finding: &Finding) -> BodyFinding {
    use strongroom_core::manifest::Severity as To;
    let severity = match finding.severity {
        Severity::Info => To::Info,
        Severity::Warning => To::Warning,
        Severity::Incomplete => To::Error,
    };
    BodyFinding { severity, subject: finding.subject.clone(), message: finding.message.clone() }
}

/// The opened cache, for whoever needs it beside a backup.
pub(super) struct OpenCache {
    pub index: Index,
    pub image: SnapshotCache,
}
