//! Finds the recently deleted records that took others with them.

use std::collections::HashSet;
use std::sync::Arc;

use strongroom_backup::repair::events::Fate;
use strongroom_core::id::SnapshotId;
use strongroom_core::time::WallTime;
use strongroom_model::failure::{Attempt as _, Failure};

use super::deleted::Deletion;
use super::outline::EventOutline;
use crate::Client;
use crate::installation::observer::Operation;
use crate::read::reader::SelectedSnapshot;
use crate::read::vocabulary::Vocabulary;
use crate::read::{events, secret_columns};

/// The most roots that are listed.
const ROOTS_MAX: usize = 20;
/// The most intervals whose changes are grouped.
const INTERVALS_MAX: usize = 10;

/// An event whose root is still missing.
#[non_exhaustive]
pub struct DeletedRoot {
    /// The event.
    pub event: EventOutline,
    /// The last snapshot with the root, and the next one.
    pub snapshots: [SnapshotId; 2],
    /// When the first of those was taken.
    pub taken: WallTime,
}

/// The most recent roots with parts among the deletions that [`super::deleted::list`] returns.
pub fn list(client: &Client, newest: &SelectedSnapshot, deletions: &[Deletion]) -> Result<Vec<DeletedRoot>, Failure> {
    let (reader, present, progress) = (&newest.reader, newest.snapshot.view()?, Arc::default());
    let _tracker = client.track(Operation::Query, "grouping the deleted records".to_owned(), &progress);
    let (mut roots, mut seen) = (Vec::new(), HashSet::new());
    let intervals = deletions.chunk_by(|one, other| one.snapshots == other.snapshots).filter_map(<[Deletion]>::first);
    for &Deletion { snapshots, taken, .. } in intervals.take(INTERVALS_MAX) {
        let [before, after] = snapshots.map(|id| reader.snapshot(client, &id.to_string()));
        let (before, after) = (before?, after?);
        let (found, view) = (events::between(reader, [&before, &after], &progress)?, before.view()?);
        let vocabulary = Vocabulary::new(&view, secret_columns::of(reader, &before)?)?;
        for event in found.all().iter().filter(|it| found[it.root].fate == Fate::Removed && found.parts(it) > 0) {
            let root = &found[event.root];
            if root.schema().is_keyless() || !seen.insert(found.selector(event.root)) {
                continue;
            }
            if let Ok(class) = present.class(&root.schema().name)
                && class.find(&mut class.reader(), &root.key).attempt(|| "can't look for deleted records")?.is_some()
            {
                continue;
            }
            roots.push(DeletedRoot { event: EventOutline::new(&found, event, &vocabulary), snapshots, taken });
            if roots.len() == ROOTS_MAX {
                return Ok(roots);
            }
        }
    }
    Ok(roots)
}
