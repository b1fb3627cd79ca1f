//! Checks an interval: replayed over its base, it must give the class roots of the next snapshot.

use std::sync::Arc;

use strongroom_core::error::Code;
use strongroom_core::manifest::{JournalCheck, ManifestBody};
use strongroom_journal::Visibility;
use strongroom_model::failure::Failure;

use super::fold::{Fold, Purpose};
use super::outline::{Outline, Parts, Selection};
use super::rebuild::{params_of, rebuild};
use crate::snapshot::profile::OmittedColumns;
use crate::snapshot::spill::SpillArea;
use crate::snapshot::view::{ObjectStore, SnapshotView};

/// Replays the transactions that the snapshot `new` contains, and compares every covered class. The interval must have a
/// mark after that snapshot's view. The reason in the result may name a class.
pub fn check_interval<'p, S: ObjectStore>(
    base: &SnapshotView<'_, S>,
    new: &ManifestBody,
    parts: &dyn Fn() -> Parts<'p>,
    spool: &Arc<SpillArea>,
) -> JournalCheck
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    if OmittedColumns::of(base.body()) != OmittedColumns::of(new) {
        return JournalCheck::Unchecked("the next snapshot omits other columns".to_owned());
    }
    compare(Fold::new(base, Purpose::Roots, spool), new, parts).unwrap_or_else(|failure| {
        if failure.code() == Code::JournalMismatch {
            JournalCheck::Failed(failure.causes())
        } else {
            JournalCheck::Unchecked(failure.chain().join(": "))
        }
    })
}

fn compare<'p>(fold: Fold<'_, '_>, new: &ManifestBody, parts: &dyn Fn() -> Parts<'p>) -> Result<JournalCheck, Failure> {
    let Some(visibility) = Visibility::of(&new.source_position) else {
        return Ok(JournalCheck::Unchecked("the next snapshot has no exact position in the server's log".to_owned()));
    };
    let mut selection = Selection::default();
    let outline = Outline::read(parts(), &mut |transaction| {
        if visibility.contains(transaction.id) {
            selection.push(&transaction);
        }
    })?;
    if let Some(gap) = outline.gap {
        return Ok(JournalCheck::Unchecked(gap));
    }
    let (folded, mut result) = (fold.run(parts(), &selection)?, JournalCheck::Passed);
    for (name, table) in folded.tables.iter().filter(|(name, _)| !folded.uncovered.contains_key(**name)) {
        let expected = new.classes.iter().find(|it| it.captured && it.schema_digest == table.entry.schema_digest);
        let Some(expected) = expected else {
            result = JournalCheck::Unchecked(format!("the next snapshot lacks {name}, or has other columns for it"));
            continue;
        };
        let found = rebuild(table, &folded.edits, params_of(expected), None)?;
        if found.root != expected.root {
            return Ok(JournalCheck::Failed(format!(
                "the replayed records of {name} ({}) differ from those of the next snapshot ({})",
                found.records, expected.records
            )));
        }
    }
    Ok(result)
}
