//! Finds the event that deleted a row without a key, which `restore --record` can't select.

use strongroom_backup::snapshot::progress::Progress;
use strongroom_core::id::SnapshotId;
use strongroom_core::manifest::VerifiedManifest;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_repository::decryptor::OpenSnapshot;

use super::Match;
use crate::read::events;
use crate::read::reader::SnapshotReader;

/// The event that deleted a match.
pub(super) struct DeletionEvent {
    /// The first snapshot without the row.
    pub(super) later: SnapshotId,
    /// What to give to `revert --event`.
    pub(super) selector: String,
}

/// The event of a removed row; `None` if it belongs to none, like an entry of a log.
pub(super) fn event_of(
    found: &Match,
    reader: &SnapshotReader,
    selected: &OpenSnapshot,
    open: &dyn Fn(&VerifiedManifest) -> Result<OpenSnapshot, Failure>,
    progress: &Progress,
) -> Result<Option<DeletionEvent>, Failure> {
    let (manifests, head, mut next) = (reader.manifests(), selected.manifest.head(), None);
    for manifest in manifests.before(head.source, head.sequence) {
        let manifest = manifest?;
        if manifest.head().sequence > found.sequence {
            next = Some(manifest);
            continue;
        }
        let (earlier, later) = (open(manifest)?, next.map(open).transpose()?);
        let (view, later) = (earlier.view()?, later.as_ref().unwrap_or(selected));
        let what = || format!("can't read a record of {}", found.class);
        let row = view.class(&found.class).attempt(what)?.row(&found.record).attempt(what)?;
        let events = events::between(reader, [&earlier, later], progress)?;
        let change = events.find(&found.class, row.as_bytes()).filter(|id| events.event_of(*id).is_some());
        let later = later.manifest.head().snapshot;
        return Ok(change.map(|id| DeletionEvent { later, selector: events.selector(id) }));
    }
    Ok(None)
}
