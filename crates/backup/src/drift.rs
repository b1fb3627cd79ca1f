//! Compares a live source with its newest snapshot: a backup that stores nothing.
//!
//! It works from the source checkpoint, so it needs no key. If the cache is lost, it can tell which classes differ but
//! not how many records.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use strongroom_core::manifest::ManifestHead;

use crate::backup::{BackupError, BackupJob, compare};
use crate::capture::ClassOutcome;
use crate::checkpoint::{Checkpoint, CheckpointClass, CheckpointStore};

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

/// The classes that differ from the snapshot `newest`, by name; `None` if the source has no checkpoint.
pub fn drift(job: &BackupJob<'_>, newest: &ManifestHead) -> Result<Option<Vec<ClassDrift>>, BackupError> {
    let found = compare(job)?;
    let store = CheckpointStore::new(Arc::clone(job.disk), job.state_dir, job.host.clone(), job.sealing.source)?;
    let Some(checkpoint) = store.load()? else { return Ok(None) };
    let mut classes: Vec<ClassDrift> =
        found.iter().filter_map(|(name, outcome)| class_drift(name, outcome.as_ref()?, &checkpoint, newest)).collect();
    classes.extend(gone(&checkpoint, newest, &found));
    classes.sort_by(|a, b| a.class.cmp(&b.class));
    Ok(Some(classes))
}

/// Whether the newest snapshot has a class that the checkpoint knows.
fn in_newest(newest: &ManifestHead, class: &CheckpointClass) -> bool {
    newest.classes.iter().any(|head| head.class == class.id)
}

fn class_drift(
    name: &str,
    outcome: &ClassOutcome,
    checkpoint: &Checkpoint,
    newest: &ManifestHead,
) -> Option<ClassDrift> {
    let known = checkpoint.classes.get(name).filter(|class| in_newest(newest, class));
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
    newest: &'a ManifestHead,
    found: &'a [(String, Option<ClassOutcome>)],
) -> impl Iterator<Item = ClassDrift> + 'a {
    let is_gone = |(name, class): &(&String, &CheckpointClass)| {
        in_newest(newest, class) && !found.iter().any(|(known, _)| known == *name)
    };
    checkpoint.classes.iter().filter(is_gone).map(|(name, _)| ClassDrift {
        class: name.clone(),
        added: Some(0),
        removed: None,
        changed: Some(0),
        schema_changed: true,
    })
}
