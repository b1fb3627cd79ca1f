//! Finds the last snapshot in which a soft-deleted record was active.

use strongroom_backup::snapshot::identity::Likeness;
use strongroom_backup::snapshot::view::ViewError;
use strongroom_core::manifest::ManifestHead;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_repository::decryptor::OpenSnapshot;

use super::matcher::{ClassMatcher, Query};
use super::{Deletion, Match};

/// Moves the inactive matches to an earlier snapshot, if they are active there. Call it from the newest snapshot to the
/// oldest. The snapshot is opened only if a match needs it.
pub(super) fn rewind(
    query: &Query<'_>,
    matches: &mut [Match],
    head: &ManifestHead,
    open: impl FnOnce() -> Result<OpenSnapshot, Failure>,
) -> Result<(), Failure> {
    let is_pending = |found: &Match| !found.active && found.sequence > head.sequence;
    if !matches.iter().any(is_pending) {
        return Ok(());
    }
    let snapshot = open()?;
    let view = snapshot.view()?;
    for it in query.classes(&view, head)? {
        let pending = matches.iter_mut().filter(|found| is_pending(found) && found.class == it.class.name());
        rewind_class(&it, pending, head)
            .attempt(|| format!("can't search {} in snapshot {}", it.class.name(), head.snapshot))?;
    }
    Ok(())
}

fn rewind_class<'m>(
    class: &ClassMatcher<'_>,
    pending: impl Iterator<Item = &'m mut Match>,
    head: &ManifestHead,
) -> Result<(), ViewError> {
    // Groups for which this snapshot lacks the record with the flag.
    let mut unflagged = Vec::new();
    for found in pending {
        if let Some(record) = class.record_of(found)? {
            let is_same =
                found.group.is_some() || !matches!(class.likeness(&record, &found.record), Likeness::Different);
            if is_same && !class.is_marked(&record)? {
                set_active(found, head);
            }
        } else if let Some(group) = &found.group {
            unflagged.push((group.name.clone(), found));
        }
    }
    let mut keys = class.group_keys(&unflagged.iter().map(|(name, _)| name.clone()).collect())?;
    for (name, found) in unflagged {
        if let Some(key) = keys.remove(&name) {
            found.key = Some(key);
            found.delete_extra = found.deletion == Some(Deletion::SoftDeleted);
            set_active(found, head);
        }
    }
    Ok(())
}

fn set_active(found: &mut Match, head: &ManifestHead) {
    (found.active, found.snapshot, found.sequence) = (true, head.snapshot, head.sequence);
    (found.taken, found.started) = (head.started, head.started.to_rfc3339());
}
