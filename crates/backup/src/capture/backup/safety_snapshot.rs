//! The safety copy of a full restore in place: a snapshot of the target that stays on the restoring host.
//!
//! ```text
//!  DIR/<restore>.full/              a local snapshot cache, encrypted under the host key
//!  DIR/<restore>.full/description   the manifest body, the id key and the target; encrypted, and written last
//!  DIR/<restore>.full/journal-N     the records that the restore then creates on an API; encrypted, N from 0
//! ```
//!
//! Records are streamed, so its size is not limited by memory, unlike that of a partial restore's copy.

use std::cell::Cell;
use std::path::Path;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use strongroom_connector::journal::JournalEntry;
use strongroom_connector::source::{
    CaptureOptions, ConsistentView, Finding, NativeBlob, PartRead, RowWriter, Source, SourceClass, SourceError,
    SourceMetadata,
};
use strongroom_core::digest::{CipherSuite, IdFunctions, IdKey};
use strongroom_core::entropy::{Entropy, random_array};
use strongroom_core::error::Code;
use strongroom_core::frame::CompressedFrame;
use strongroom_core::id::{DomainId, PackId, RestoreId, SnapshotId, SourceId};
use strongroom_core::manifest::ManifestBody;
use strongroom_core::pack::{PackError, PackIdentity};
use strongroom_core::seal::{HostKey, Scope, SealError};
use strongroom_platform::disk::{Disk, durable_write};

use super::blobs::{BlobStore, SCHEMAS, store_blobs};
use super::job::{BackupError, bases, body_finding, read_all};
use super::manifest::{class_entry, missing_rows};
use crate::capture::repository::RepositoryError;
use crate::snapshot::cache::{Index, SnapshotCache, SnapshotCacheWriter};
use crate::snapshot::progress::Progress;
use crate::snapshot::spill::SpillArea;
use crate::snapshot::tree_builder::{CaptureJob, Captured, Mode, Output, OutputError, Shortcuts};
use crate::snapshot::view::{SnapshotView, ViewError};

/// The extension of a copy's directory.
pub const EXTENSION: &str = "full";
const CONTEXT: &[u8] = b"strongroom v1 safety snapshot";
const DESCRIPTION_BYTES_MAX: u64 = 512 << 20;

/// The restore that a copy was made for.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SavedFor {
    /// Its id.
    pub restore: RestoreId,
    /// The snapshot that it restored.
    pub snapshot: SnapshotId,
    /// The name of that snapshot's source.
    pub source: String,
    /// The target's address, without the login.
    pub place: String,
}

#[derive(Serialize, Deserialize)]
struct Description {
    saved_for: SavedFor,
    id_key: [u8; 32],
    body: ManifestBody,
}

/// What to save.
pub struct SaveJob<'a> {
    /// The restore.
    pub saved_for: SavedFor,
    /// Its target, as a source.
    pub source: &'a dyn Source,
    /// The directory for sorting.
    pub spool: &'a Arc<SpillArea>,
    /// Counters to update.
    pub progress: &'a Progress,
}

/// The copies in one directory.
pub struct SafetySnapshots<'a> {
    /// The volume.
    pub disk: &'a Arc<dyn Disk>,
    /// The volume's path.
    pub root: &'a Path,
    /// The directory on it.
    pub dir: &'a str,
    /// The key that encrypts the copies.
    pub host: &'a HostKey,
    /// The algorithms in use.
    pub profile: CipherSuite,
    /// The source of ids and keys.
    pub entropy: &'a dyn Entropy,
}

/// An open copy.
pub struct SafetySnapshot {
    /// The restore that it was made for.
    pub saved_for: SavedFor,
    /// Its classes and findings.
    pub body: ManifestBody,
    /// Its id functions.
    pub ids: IdFunctions,
    cache: SnapshotCache,
    _index: Index,
}

impl SafetySnapshot {
    /// Its contents.
    pub fn view(&self) -> Result<SnapshotView<'_, SnapshotCache>, ViewError> {
        SnapshotView::new(&self.cache, &self.ids, &self.body)
    }
}

impl SafetySnapshots<'_> {
    fn dir_of(&self, restore: RestoreId) -> String {
        format!("{}/{restore}.{EXTENSION}", self.dir)
    }

    fn description_of(&self, restore: RestoreId) -> String {
        format!("{}/description", self.dir_of(restore))
    }

    fn cache(&self, restore: RestoreId) -> Result<(Index, SnapshotCache), BackupError> {
        let dir = self.dir_of(restore);
        self.disk.create_dir_all(&dir)?;
        let index = Index::open(Arc::clone(self.disk), &dir, &self.root.join(&dir))?;
        let cache = SnapshotCache::open(Arc::clone(self.disk), &dir, self.host.clone(), &index)?;
        Ok((index, cache))
    }

    /// Saves what can be read, durably, and returns the findings of the capture. A failure leaves nothing behind.
    pub fn save(&self, job: &SaveJob<'_>) -> Result<Vec<Finding>, BackupError> {
        self.write(job).inspect_err(|_| {
            // The first failure is the one to report.
            let _ = std::fs::remove_dir_all(self.root.join(self.dir_of(job.saved_for.restore)));
        })
    }

    fn write(&self, job: &SaveJob<'_>) -> Result<Vec<Finding>, BackupError> {
        let (restore, id_key) = (job.saved_for.restore, random_array(self.entropy)?);
        let (index, cache) = self.cache(restore)?;
        let scope = Scope::new(self.profile, DomainId([0; 16]), "", "");
        let mut output = CacheOutput { writer: cache.writer(), scope, entropy: self.entropy };
        let (body, findings) =
            capture_target(job, &IdFunctions::new(self.profile, &IdKey::from_bytes(id_key)), &mut output)?;
        output.writer.finish()?.apply(&cache)?;
        index.flush()?;
        self.disk.sync_dir(&self.dir_of(restore))?;
        let description = Description { saved_for: job.saved_for.clone(), id_key, body };
        let json = serde_json::to_vec(&description).map_err(BackupError::Json)?;
        let encrypted =
            self.host.wrap(&context(restore), &json, self.entropy).map_err(|it| OutputError(Box::new(it)))?;
        durable_write(self.disk, &self.description_of(restore), &encrypted)?;
        Ok(findings)
    }

    /// The path and the encryption context of a journal's entry.
    fn journal_file(&self, restore: RestoreId, number: u64) -> (String, Vec<u8>) {
        let name = format!("journal-{number}");
        (format!("{}/{name}", self.dir_of(restore)), [&context(restore), name.as_bytes()].concat())
    }

    /// A function that appends to the journal of a restore whose copy is saved.
    pub fn journal_writer(&self, restore: RestoreId) -> impl Fn(&JournalEntry) -> Result<(), SourceError> {
        let next = Cell::new(0);
        let append = move |entry: &JournalEntry| -> Result<(), BackupError> {
            while self.disk.exists(&self.journal_file(restore, next.get()).0)? {
                next.set(next.get() + 1);
            }
            let (path, context) = self.journal_file(restore, next.get());
            let json = serde_json::to_vec(entry).map_err(BackupError::Json)?;
            let encrypted = self.host.wrap(&context, &json, self.entropy).map_err(|it| OutputError(Box::new(it)))?;
            Ok(durable_write(self.disk, &path, &encrypted)?)
        };
        move |entry| {
            append(entry).map_err(|error| SourceError::Engine {
                code: Code::VolumeFailed,
                subject: self.dir_of(restore),
                message: "failed to write the journal of created records".to_owned(),
                source: Some(Box::new(error)),
            })
        }
    }

    /// Reads the journal of a restore.
    pub fn journal(&self, restore: RestoreId) -> Result<Vec<JournalEntry>, BackupError> {
        let mut entries = Vec::new();
        loop {
            let (path, context) = self.journal_file(restore, entries.len() as u64);
            let Some(encrypted) = self.disk.read_if_there(&path, DESCRIPTION_BYTES_MAX)? else { return Ok(entries) };
            let json = self.host.unwrap(&context, &encrypted);
            let json = json.map_err(|error| SourceError::engine(error.code(), path, error.to_string()))?;
            entries.push(serde_json::from_slice(&json).map_err(BackupError::Json)?);
        }
    }

    /// The only restore with a finished copy whose id starts with `prefix`.
    pub fn find(&self, prefix: &str) -> Option<RestoreId> {
        let entries = self.disk.list(self.dir).ok()?;
        let names = entries.iter().filter_map(|it| it.name.strip_suffix(EXTENSION)?.strip_suffix('.'));
        let mut matching = names.filter(|name| !prefix.is_empty() && name.starts_with(prefix));
        let restore = matching.next()?.parse().ok()?;
        (matching.next().is_none() && self.disk.exists(&self.description_of(restore)).ok()?).then_some(restore)
    }

    /// Opens the copy of a restore.
    pub fn open(&self, restore: RestoreId) -> Result<SafetySnapshot, BackupError> {
        let path = self.description_of(restore);
        let encrypted = self.disk.read(&path, DESCRIPTION_BYTES_MAX)?;
        let json = self.host.unwrap(&context(restore), &encrypted);
        let json = json.map_err(|error| SourceError::engine(error.code(), path, error.to_string()))?;
        let Description { saved_for, id_key, body } = serde_json::from_slice(&json).map_err(BackupError::Json)?;
        let (index, cache) = self.cache(restore)?;
        let ids = IdFunctions::new(self.profile, &IdKey::from_bytes(id_key));
        Ok(SafetySnapshot { saved_for, body, ids, cache, _index: index })
    }
}

fn context(restore: RestoreId) -> Vec<u8> {
    [CONTEXT, restore.as_bytes()].concat()
}

fn capture_target(
    job: &SaveJob<'_>,
    ids: &IdFunctions,
    output: &mut CacheOutput<'_>,
) -> Result<(ManifestBody, Vec<Finding>), BackupError> {
    let view = job.source.open(&CaptureOptions { readers: 1, ..CaptureOptions::default() })?;
    let capture = CaptureJob {
        ids,
        cut: &DamagedView(view.as_ref()),
        bases: &bases(view.as_ref(), None, false, output.entropy)?,
        lanes: 1,
        mode: Mode::Store,
        index: None,
        image: None,
        spool: job.spool,
        progress: job.progress,
    };
    let (Captured { outcome: captured, unreadable, .. }, native) = read_all(&capture, &Shortcuts::new(), output)?;
    let mut store = BlobStore::new(ids, &[], output)?;
    store_blobs(&mut store, view.as_ref(), &native)?;
    let (blobs, facts, mut classes) = (store.finish()?, view.facts().clone(), view.classes().to_vec());
    let mut findings = [facts.findings, unreadable.mark(&mut classes), view.close()?].concat();
    let pairs = || classes.iter().zip(captured.classes.iter().map(Option::as_ref));
    findings.extend(pairs().filter_map(|(class, outcome)| missing_rows(class, outcome)));
    let empty = ManifestBody::default();
    let body = ManifestBody {
        source_name: job.saved_for.source.clone(),
        engine: facts.engine,
        classes: pairs().map(|(class, outcome)| class_entry(ids, class, outcome)).collect(),
        schemas: blobs.iter().find(|blob| blob.role == SCHEMAS).map_or(empty.schemas, |blob| blob.id),
        findings: findings.iter().map(body_finding).collect(),
        blobs,
        ..empty
    };
    Ok((body, findings))
}

/// A view of a target that may be damaged. An error that the server reports for a class must not prevent the restore
/// that repairs it. A lost connection still fails the copy, because a second attempt can save everything.
struct DamagedView<'a>(&'a dyn ConsistentView);

impl ConsistentView for DamagedView<'_> {
    fn facts(&self) -> &SourceMetadata {
        self.0.facts()
    }

    fn classes(&self) -> &[SourceClass] {
        self.0.classes()
    }

    fn read(&self, lane: usize, class: usize, part: usize, rows: &mut RowWriter<'_>) -> Result<PartRead, SourceError> {
        self.0.read(lane, class, part, rows).map_err(|error| match error.code() {
            Code::SourceFailed | Code::SourcePrivilege | Code::SourceUnsupported => error.class_only(),
            _ => error,
        })
    }

    fn blobs(&self) -> Result<Vec<NativeBlob>, SourceError> {
        self.0.blobs()
    }

    fn check(&self) -> Result<(), SourceError> {
        self.0.check()
    }
}

struct CacheOutput<'a> {
    writer: SnapshotCacheWriter<'a>,
    scope: Scope,
    entropy: &'a dyn Entropy,
}

impl Output for CacheOutput<'_> {
    fn put(&mut self, frame: &CompressedFrame) -> Result<(), OutputError> {
        let (scope, entropy) = (self.scope, self.entropy);
        let identity = || -> Result<PackIdentity, PackError> {
            let pack = PackId(random_array(entropy).map_err(SealError::from)?);
            Ok(PackIdentity { pack, source: SourceId([0; 16]), scope })
        };
        self.writer.append(frame, identity, entropy).map_err(|error| {
            let what = "failed to write the safety copy".to_owned();
            OutputError(Box::new(RepositoryError { code: Code::VolumeFailed, what, source: Some(Box::new(error)) }))
        })
    }

    fn put_chunks(&mut self, frame: &CompressedFrame) -> Result<(), OutputError> {
        self.put(frame)
    }
}
