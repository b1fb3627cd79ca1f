//! Adds what the newest snapshot shows about an interval. Applications often purge the parts of a deleted record in a
//! later job, and its parent may have been deleted since.

use std::collections::HashSet;

use super::interval::{Bookkeeping, Change, Interval};
use crate::repair::changeset::{ChangeSetError, RECORDS_MAX, ROW_BYTES_MAX, Step};
use crate::snapshot::progress::Progress;
use crate::snapshot::view::{ObjectStore, SnapshotView, not_compared};

/// Adds the records that were deleted after the interval, and marks its changes that have been taken back.
pub(super) fn add<S: ObjectStore>(
    interval: &mut Interval,
    [before, after, newest]: [&SnapshotView<'_, S>; 3],
    progress: &Progress,
) -> Result<(), ChangeSetError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let (step, mut skipped) = (Step { before, after: newest, authors: None, progress }, not_compared(before, newest));
    skipped.extend(interval.unread.iter().chain(&interval.incomparable).cloned());
    let mut classes: Vec<_> = interval.classes.values().cloned().collect();
    classes.sort_by_key(|it| it.records);
    let (mut records, mut bytes) = (0, 0);
    for class in classes {
        let name = class.name();
        let roots =
            [before, after, newest].map(|it| it.classes().find(|it| it.name() == name).map(|it| it.entry().root));
        if roots.contains(&None) || roots[1] == roots[2] || skipped.iter().any(|it| it == name) {
            continue;
        }
        let mut undone: HashSet<_> = interval.ids().filter(|id| interval[*id].class.name() == name).collect();
        let mut removed = Vec::new();
        step.read(&class.rules, &mut |key, delta, _| {
            if let Some(id) = interval.find(name, &key) {
                undone.remove(&id);
            } else if delta.after.is_none() && records < RECORDS_MAX && bytes < ROW_BYTES_MAX {
                let change = Change::new(&class, key, delta, Vec::new());
                if change.bookkeeping.is_none() {
                    (records, bytes) = (records + 1, bytes + change.delta.bytes());
                    removed.push(Change { bookkeeping: Some(Bookkeeping::Later), ..change });
                }
            }
            Ok(())
        })?;
        interval.undone.extend(undone);
        interval.add(&class, removed);
    }
    Ok(())
}
