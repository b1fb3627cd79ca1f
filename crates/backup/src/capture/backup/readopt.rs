//! Rebuilds a source's checkpoint from the snapshots in a depot (readoption).
//!
//! ```text
//!   newest snapshot ─► sequence number, classes, blobs ─┐
//!   earlier ones ────► classes that the newest lacks ───┴─► pending checkpoint durable ─► adopted
//! ```
//!
//! The result is the checkpoint that the host would have if it had taken the snapshots itself. It is written like any
//! other, so a crash leaves either the previous checkpoint or a pending one for a committed snapshot, which the next
//! run adopts. The cache is not touched: it records the head that it describes, and is reset unless that is the newest.

use std::collections::BTreeSet;

use strongroom_core::codec::Malformed;
use strongroom_core::entropy::Entropy;
use strongroom_core::id::{ClassId, HeadHash, SnapshotId};
use strongroom_core::manifest::{ManifestHead, VerifiedManifest};

use super::job::BackupError;
use crate::capture::checkpoint::{Checkpoint, CheckpointClass, CheckpointError, CheckpointStore};
use crate::capture::repository::Repository;
use crate::snapshot::profile::OmittedColumns;
use crate::snapshot::view::{ClassView, ObjectStore, SnapshotView, ViewError};

/// What a host remembers of a source: what its next run begins with.
#[derive(Debug)]
pub enum Remembered {
    /// Nothing: no run has come to its end here, or the ledger is gone.
    Nothing,
    /// A ledger that does not open, or is none.
    Unreadable(CheckpointError),
    /// A snapshot.
    Snapshot {
        /// Its place in the chain.
        sequence: u64,
        /// Its id.
        snapshot: SnapshotId,
    },
}

impl Remembered {
    /// Looks, and changes nothing.
    pub fn read(store: &CheckpointStore, repository: &dyn Repository) -> Result<Self, BackupError> {
        match newest(store, repository) {
            Ok(None) => Ok(Self::Nothing),
            Ok(Some(Checkpoint { sequence, snapshot, .. })) => Ok(Self::Snapshot { sequence, snapshot }),
            Err(BackupError::Checkpoint(error @ (CheckpointError::Seal(_) | CheckpointError::Json(_)))) => {
                Ok(Self::Unreadable(error))
            }
            Err(error) => Err(error),
        }
    }
}

fn newest(store: &CheckpointStore, repository: &dyn Repository) -> Result<Option<Checkpoint>, BackupError> {
    if let Some(pending) = store.load_pending()?
        && store.is_committed(&pending, repository)?
    {
        return Ok(Some(pending));
    }
    Ok(store.load()?)
}

/// A ledger that is put together from snapshots, the newest first.
#[derive(Debug)]
pub struct Readoption {
    ledger: Checkpoint,
    /// The names of the classes that the source had when the newest snapshot was taken.
    there: BTreeSet<String>,
    known: BTreeSet<ClassId>,
    /// The classes of each recalled snapshot.
    recalled: Vec<BTreeSet<ClassId>>,
}

impl Readoption {
    /// Begins with the newest snapshot, viewed with the id functions that this host has for the source: under another id
    /// key nothing of it would be found again, and it is refused.
    pub fn of<S: ObjectStore>(newest: &VerifiedManifest, view: &SnapshotView<'_, S>) -> Result<Self, ViewError>
    where
        S::Error: std::error::Error + Send + Sync + 'static,
    {
        let (head, body) = (newest.head(), view.body());
        if newest.root_of(view.ids(), body) != Some(head.root) {
            return Err(ViewError::damaged("the newest snapshot", Malformed::new("snapshot root")));
        }
        let left_out = body.classes.iter().filter(|class| !class.captured && class.reason.is_some());
        let ledger = Checkpoint {
            sequence: head.sequence,
            head_hash: newest.hash(),
            snapshot: head.snapshot,
            root: head.root,
            classes: [].into(),
            left_out: left_out.map(|class| class.name.clone()).chain(OmittedColumns::checkpoint_entry(body)).collect(),
            gone: [].into(),
            finished: Some(head.finished),
            chain: None,
            blobs: body.blobs.clone(),
        };
        let there = body.classes.iter().map(|class| class.name.clone()).collect();
        let mut this = Self { ledger, there, known: BTreeSet::new(), recalled: Vec::new() };
        this.recall(view)?;
        Ok(this)
    }

    /// Whether an earlier snapshot may have a class of which nothing is known yet.
    pub fn lacks_any_of(&self, earlier: &ManifestHead) -> bool {
        if earlier.delta.is_some() {
            return !self.recalled.iter().any(|classes| earlier.has_classes(classes));
        }
        earlier.classes.iter().any(|class| !self.known.contains(&class.class))
    }

    /// Takes in the classes that only an earlier snapshot has: one that comes back keeps its id and its tree line, so that
    /// it can be compared with what it was.
    pub fn recall<S: ObjectStore>(&mut self, view: &SnapshotView<'_, S>) -> Result<(), ViewError>
    where
        S::Error: std::error::Error + Send + Sync + 'static,
    {
        for class in view.classes() {
            self.known.insert(class.entry().id);
            if self.ledger.classes.contains_key(class.name()) {
                continue;
            }
            self.ledger.classes.insert(class.name().to_owned(), ledger_class(&class)?);
            if !self.there.contains(class.name()) {
                self.ledger.gone.insert(class.name().to_owned());
            }
        }
        self.recalled.push(view.body().captured_classes());
        Ok(())
    }

    /// Continues after a later snapshot that can't be read. The next one must then be a full snapshot.
    pub const fn continue_after(&mut self, sequence: u64, snapshot: SnapshotId, head: HeadHash) {
        (self.ledger.sequence, self.ledger.snapshot, self.ledger.head_hash) = (sequence, snapshot, head);
    }

    /// Puts the ledger in the place of what the host remembers. The caller holds the source's lock.
    pub fn write(&self, store: &CheckpointStore, entropy: &dyn Entropy) -> Result<(), CheckpointError> {
        store.write_pending(&self.ledger, entropy)?;
        store.adopt()
    }
}

/// What is remembered of a class, once its root is shown to follow from the rest.
fn ledger_class<S: ObjectStore>(class: &ClassView<'_, S>) -> Result<CheckpointClass, ViewError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    class.top()?;
    let entry = class.entry();
    Ok(CheckpointClass {
        id: entry.id,
        root: entry.root,
        params: class.params(),
        schema: class.schema().clone(),
        schema_digest: entry.schema_digest,
        records: entry.records,
    })
}
