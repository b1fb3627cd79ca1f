//! Compares a live source with its newest snapshot: a backup that stores nothing.
//!
//! It works from the source checkpoint, so it needs no key. If the cache is lost, it can tell which classes differ but
//! not how many records, and that definitions differ but not which.

mod wire;

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use strongroom_connector::source::NativeBlob;
use strongroom_core::blob::BlobLength;
use strongroom_core::digest::IdFunctions;
use strongroom_core::id::ClassId;
use strongroom_core::manifest::{BlobEntry, ManifestHead};
use strongroom_core::objects::ObjectStore as _;
pub use wire::{WireItem, WireTotals};

use crate::capture::backup::{BackupError, BackupJob, compare_with};
use crate::capture::checkpoint::{Checkpoint, CheckpointClass, CheckpointStore};
use crate::snapshot::cache::SnapshotCache;
use crate::snapshot::cache::recent::Recent;
use crate::snapshot::definitions::{CATALOG_ROLES, DefinitionChange, definition_changes};
use crate::snapshot::tree_builder::ClassOutcome;

/// Stands for the definitions that differ, if their earlier state can't be read.
const UNCACHED: &str = "unknown (not in the agent's cache; `diff` names them after the next backup)";

/// How one class differs. A count is `None` if it is not known.
#[derive(Clone, Debug, Serialize, Deserialize, schemars::JsonSchema)]
pub struct ClassDrift {
    /// The class.
    pub class: String,
    /// Records that only the source has.
    pub added: Option<u64>,
    /// Records that only the snapshot has.
    pub removed: Option<u64>,
    /// Records that differ.
    pub changed: Option<u64>,
    /// Whether its columns or its key differ.
    pub schema_changed: bool,
}

/// The numbers of a comparison, which name no class.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, schemars::JsonSchema)]
pub struct DriftTotals {
    /// Classes that differ.
    pub classes: u64,
    /// Records that only the source has, if known.
    pub added: Option<u64>,
    /// Records that only the snapshot has, if known.
    pub removed: Option<u64>,
    /// Records that differ, if known.
    pub changed: Option<u64>,
}

impl DriftTotals {
    /// The sums over classes.
    pub fn of(classes: &[ClassDrift]) -> Self {
        Self {
            classes: classes.len() as u64,
            added: classes.iter().map(|class| class.added).sum(),
            removed: classes.iter().map(|class| class.removed).sum(),
            changed: classes.iter().map(|class| class.changed).sum(),
        }
    }
}

/// How a source differs from its newest snapshot.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SourceDrift {
    /// The sums over the classes.
    pub totals: DriftTotals,
    /// The classes that differ, by name.
    pub classes: Vec<ClassDrift>,
    /// The number of definitions that differ; `None` from an agent that does not compare them.
    pub definitions_changed: Option<u64>,
    /// Those definitions.
    pub definitions: Vec<DefinitionChange>,
}

impl SourceDrift {
    fn new(classes: Vec<ClassDrift>, definitions: Vec<DefinitionChange>) -> Self {
        Self {
            totals: DriftTotals::of(&classes),
            classes,
            definitions_changed: Some(definitions.len() as u64),
            definitions,
        }
    }
}

/// The classes that differ from the snapshot `newest`, by name; `None` if the source has no checkpoint.
pub fn drift(job: &BackupJob<'_>, newest: &ManifestHead) -> Result<Option<Vec<ClassDrift>>, BackupError> {
    Ok(source_drift(job, newest)?.map(|drift| drift.classes))
}

/// The same with the definitions that differ.
pub fn source_drift(job: &BackupJob<'_>, newest: &ManifestHead) -> Result<Option<SourceDrift>, BackupError> {
    let store = CheckpointStore::new(Arc::clone(job.disk), job.state_dir, job.host.clone(), job.sealing.source)?;
    let (mut checkpoint, mut definitions) = (None, Vec::new());
    let found = compare_with(job, |view, cache| {
        checkpoint = store.load()?;
        if let Some(checkpoint) = &checkpoint {
            definitions = definition_drift(job.ids, cache, &checkpoint.blobs, &view.blobs()?);
        }
        Ok(())
    })?;
    let Some(checkpoint) = checkpoint else { return Ok(None) };
    let Some(newest) = &captured_classes(job, &checkpoint, newest) else { return Ok(None) };
    let mut classes: Vec<ClassDrift> =
        found.iter().filter_map(|(name, outcome)| class_drift(name, outcome.as_ref(), &checkpoint, newest)).collect();
    classes.extend(gone(&checkpoint, newest, &found));
    classes.sort_by(|a, b| a.class.cmp(&b.class));
    Ok(Some(SourceDrift::new(classes, definitions)))
}

/// Compares the source's catalog or, if its connector has none, every native blob except the state of sequences.
fn definition_drift(
    ids: &IdFunctions,
    cache: &SnapshotCache,
    stored: &[BlobEntry],
    live: &[NativeBlob],
) -> Vec<DefinitionChange> {
    let catalog = CATALOG_ROLES.into_iter().find(|role| live.iter().any(|blob| blob.role == *role));
    let mut changes = Vec::new();
    for NativeBlob { role, content } in live {
        let entry = stored.iter().find(|entry| entry.role == *role);
        let is_compared = catalog.map_or(role != "sequences", |catalog| catalog == role);
        if !is_compared || entry.is_some_and(|entry| entry.id == ids.blob(content)) {
            continue;
        }
        match entry.and_then(|entry| cache.blob(ids, entry.id, BlobLength::Exactly(entry.bytes)).ok()) {
            Some(before) => changes.extend(definition_changes(role, &before, content)),
            None => changes.push(DefinitionChange::opaque(UNCACHED.to_owned())),
        }
    }
    changes
}

/// The classes that the newest snapshot has; `None` if this host can't tell.
fn captured_classes(job: &BackupJob<'_>, checkpoint: &Checkpoint, newest: &ManifestHead) -> Option<BTreeSet<ClassId>> {
    if newest.delta.is_none() {
        return Some(newest.classes.iter().map(|it| it.class).collect());
    }
    let is_present = |name: &str| !checkpoint.gone.contains(name) && !checkpoint.left_out.contains(name);
    let present = checkpoint.classes.iter().filter(|(name, _)| is_present(name)).map(|(_, class)| class.id).collect();
    if newest.has_classes(&present) {
        return Some(present);
    }
    // The checkpoint does not record which classes were unreadable.
    let recent = Recent::new(Arc::clone(job.disk), job.cache_dir, job.host.clone(), job.sealing.source);
    let cached = recent.read(newest.sequence).ok()?.body.captured_classes();
    newest.has_classes(&cached).then_some(cached)
}

fn class_drift(
    name: &str,
    outcome: Option<&ClassOutcome>,
    checkpoint: &Checkpoint,
    newest: &BTreeSet<ClassId>,
) -> Option<ClassDrift> {
    let known = checkpoint.classes.get(name).filter(|class| newest.contains(&class.id));
    let Some(outcome) = outcome else {
        // A class that can no longer be read is not known to be equal.
        return known.map(|_| ClassDrift {
            class: name.to_owned(),
            added: None,
            removed: None,
            changed: None,
            schema_changed: false,
        });
    };
    let tally = outcome.tally;
    let Some(known) = known else {
        return Some(ClassDrift {
            class: name.to_owned(),
            added: Some(tally.records),
            removed: Some(0),
            changed: Some(0),
            schema_changed: true,
        });
    };
    if known.root == outcome.root {
        return None;
    }
    let counted = |number: u64| outcome.incremental.then_some(number);
    Some(ClassDrift {
        class: name.to_owned(),
        added: counted(tally.added),
        removed: counted(tally.removed),
        changed: counted(tally.changed),
        schema_changed: known.schema_digest != outcome.schema,
    })
}

/// Classes of the newest snapshot that the source no longer has. Only the encrypted body knows their size.
fn gone<'a>(
    checkpoint: &'a Checkpoint,
    newest: &'a BTreeSet<ClassId>,
    found: &'a [(String, Option<ClassOutcome>)],
) -> impl Iterator<Item = ClassDrift> + 'a {
    let is_gone = |(name, class): &(&String, &CheckpointClass)| {
        newest.contains(&class.id) && !found.iter().any(|(known, _)| known == *name)
    };
    checkpoint.classes.iter().filter(is_gone).map(|(name, _)| ClassDrift {
        class: name.clone(),
        added: Some(0),
        removed: None,
        changed: Some(0),
        schema_changed: true,
    })
}
