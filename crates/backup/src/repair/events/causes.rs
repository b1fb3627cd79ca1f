//! Decides which links join two changes of one cause.
//!
//! A link to a record that was deleted or created always does. A link to an edited record may be chance: after a bulk edit
//! of all devices, any work on any interface has one. A side effect is regular, and other people's work is sporadic.

use std::collections::{HashMap, HashSet};

use super::class_names::is_id_name;
use super::interval::{Change, ChangeId, Fate, Interval, Snapshot};
use super::links::{Basis, Link};
use crate::snapshot::identity::Likeness;
use crate::snapshot::view::ViewError;

/// From so many edits of one field on, chance can be told from a pattern.
const BULK_MIN: usize = 10;

/// Keeps the links that connect changes, and those of bookkeeping to deleted and created records.
pub(super) fn select(interval: &Interval, snapshot: &dyn Snapshot, links: &[Link]) -> Result<Vec<Link>, ViewError> {
    let (mut kept, mut doubtful) = (Vec::new(), HashMap::<_, Vec<&Link>>::new());
    for link in links {
        match verdict(interval, link) {
            Some(true) => kept.push(link.clone()),
            Some(false) => {}
            None => doubtful.entry((link.kind(interval), interval[link.child].fate)).or_default().push(link),
        }
    }
    let edits = count_edits(interval, interval.ids());
    for group in doubtful.values() {
        let parents: HashSet<ChangeId> = group.iter().map(|it| it.parent).collect();
        if parents.len() * 4 < count_parents(interval, group) {
            continue;
        }
        let (linked, is_total) =
            (count_edits(interval, parents.into_iter()), have_most_changed(interval, snapshot, group)?);
        for link in group {
            let (child, parent) = (&interval[link.child], &interval[link.parent]);
            let is_plausible = !child.is_manual() && !parent.is_manual() && is_same_record(parent);
            let is_side_effect = |field: &String| {
                let [all, linked] =
                    [&edits, &linked].map(|it| it.get(&(parent.class.name(), field.as_str())).map_or(0, |it| *it));
                if all < BULK_MIN {
                    is_plausible && parent.fields.len() < BULK_MIN
                } else {
                    is_total || linked * 2 >= all
                }
            };
            // A rare edit beside the bulk edit of a record is no evidence for the bulk edit's side effects.
            let commonest =
                parent.fields.iter().max_by_key(|it| edits.get(&(parent.class.name(), it.as_str())).copied());
            kept.extend(commonest.is_some_and(is_side_effect).then(|| (*link).clone()));
        }
    }
    kept.sort_unstable();
    Ok(kept)
}

/// Whether a link connects, if its two changes suffice to decide that.
fn verdict(interval: &Interval, link: &Link) -> Option<bool> {
    let (child, parent) = (&interval[link.child], &interval[link.parent]);
    let has_come_or_gone = matches!(parent.fate, Fate::Removed | Fate::Added);
    if child.fate == Fate::Touched || parent.fate == Fate::Touched {
        return Some(false);
    }
    if child.bookkeeping.is_some() || parent.bookkeeping.is_some() {
        return Some(has_come_or_gone);
    }
    if has_come_or_gone && (link.basis != Basis::Peer || child.fate == parent.fate) {
        return Some(link.held != [true, true] || !child.is_manual());
    }
    if let Some(is_same) = have_same_author(child, parent) {
        return Some(is_same);
    }
    if parent.fate == Fate::Hidden {
        return Some(child.fate != Fate::Added && !child.is_manual());
    }
    parent.fields.iter().any(|field| is_propagated(child, parent, field)).then_some(true)
}

/// What the product's change log says: true for one request, and false for different users.
fn have_same_author(one: &Change, other: &Change) -> Option<bool> {
    let pairs = || one.authors.iter().flat_map(|one| other.authors.iter().map(move |other| (one, other)));
    if pairs().any(|(one, other)| one.change.is_some() && one.change == other.change) {
        return Some(true);
    }
    let differ = pairs().all(|(one, other)| one.user.is_some() && other.user.is_some() && one.user != other.user);
    (differ && pairs().next().is_some()).then_some(false)
}

/// Whether the child took over its parent's new value, as it is or inside a longer text such as a path.
fn is_propagated(child: &Change, parent: &Change, field: &str) -> bool {
    let [Some(old), Some(new)] = parent.values(field) else { return false };
    if child.fate == Fate::Added {
        return is_id_name(field) && child.values(field) == [None, Some(new)];
    }
    child.fields.iter().any(|own| {
        matches!(child.values(own), [Some(was), Some(is)] if (own == field || old.len() >= 3) && was.replace(&old, &new) == is)
    })
}

/// A record that was deleted, and whose key was used again, looks like an edited one.
fn is_same_record(change: &Change) -> bool {
    let after = change.delta.after.as_ref();
    after.is_none_or(|it| change.class.identity.compare(change.row.as_bytes(), it.as_bytes()) == Likeness::Same)
}

/// The number of edits by class and field.
pub(super) fn count_edits(interval: &Interval, ids: impl Iterator<Item = ChangeId>) -> HashMap<(&str, &str), usize> {
    let mut counts = HashMap::new();
    for change in ids.map(|id| &interval[id]) {
        for field in &change.fields {
            *counts.entry((change.class.name(), field.as_str())).or_default() += 1;
        }
    }
    counts
}

/// The number of parents, edited or not, of all the changes that are like a group's children.
fn count_parents(interval: &Interval, group: &[&Link]) -> usize {
    let Some((link, example)) = group.first().map(|it| (it, &interval[it.child])) else { return 0 };
    let is_alike = |it: &&Change| it.fate == example.fate && it.class.name() == example.class.name();
    let values = interval.ids().map(|id| &interval[id]).filter(is_alike).filter_map(|it| it.row.values(&link.columns));
    values.collect::<HashSet<_>>().len()
}

/// Whether most records that held the key of any edited parent have changed, and more than two.
fn have_most_changed(interval: &Interval, snapshot: &dyn Snapshot, group: &[&Link]) -> Result<bool, ViewError> {
    let Some(link) = group.first().filter(|it| group.len() > 2 && interval[it.child].fate != Fate::Added) else {
        return Ok(false);
    };
    let (child, parent) = (&interval[link.child], &interval[link.parent]);
    let Some((column, types)) = link.columns.split_last().filter(|_| !link.is_embedded) else { return Ok(false) };
    let edited = interval.ids().map(|id| &interval[id]).filter(|it| it.class.name() == parent.class.name());
    let keys: HashSet<String> = edited.map(|it| it.row.key_text(it.schema())).collect();
    let key = |row| crate::snapshot::values::text(child.schema().column(*column)?, row).filter(|it| keys.contains(it));
    let rows = interval.unchanged(&child.class, snapshot)?;
    let holders = rows.iter().filter(|row| key(row).is_some() && row.values(types) == child.row.values(types)).count();
    Ok(key(&child.row).is_some() && child.class.estimate(holders) < group.len() as u64)
}
