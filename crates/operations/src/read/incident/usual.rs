//! How much a class has changed from one snapshot to the next.

use strongroom_backup::snapshot::progress::Progress;
use strongroom_backup::snapshot::view::{ViewError, compare};
use strongroom_core::time::WallTime;
use strongroom_model::failure::{Attempt as _, Failure};

use crate::read::reader::SelectedSnapshot;

/// The most snapshots that are compared with their predecessors.
const STEPS_MAX: usize = 21;

/// The changes of a class since the previous snapshot that is kept.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Step {
    /// When the snapshot was taken.
    pub taken: WallTime,
    /// The records that were added, changed and deleted.
    pub counts: [u64; 3],
}

impl Step {
    /// The number of all changes.
    pub fn total(&self) -> u64 {
        self.counts.iter().sum()
    }
}

/// The steps that led to a snapshot, the oldest first. They begin after the last change of the class's key.
pub fn steps(selected: &SelectedSnapshot, class: &str) -> Result<Vec<Step>, Failure> {
    let (manifests, head, mut steps, mut later) = (selected.reader.manifests(), selected.head(), Vec::new(), None);
    for manifest in manifests.before(head.source, head.sequence).take(STEPS_MAX) {
        let (opened, next) =
            (selected.reader.decryptor().snapshot(manifests, manifest?)?, later.as_ref().unwrap_or(&selected.snapshot));
        let found = match compare(&opened.view()?, &next.view()?, Some(class), &Progress::default(), None) {
            Err(ViewError::OtherLine { .. }) => break,
            found => found.attempt(|| "can't compare the earlier snapshots")?,
        };
        let counts = found.first().map_or([0; 3], |it| [it.added, it.changed, it.removed]);
        steps.push(Step { taken: next.manifest.head().started, counts });
        later = Some(opened);
    }
    steps.reverse();
    Ok(steps)
}

/// The median number of changes in some steps.
pub fn median(steps: &[Step]) -> Option<u64> {
    let mut totals: Vec<u64> = steps.iter().map(Step::total).collect();
    totals.sort_unstable();
    totals.get(totals.len() / 2).copied()
}
