//! Decides which links join two changes of one cause.
//!
//! A link to a record that was deleted or created usually does. A link to an edited record may be chance: after a bulk edit
//! of all devices, any work on any interface has one. A side effect is regular, and other people's work is sporadic.

use std::collections::{HashMap, HashSet};

use super::class_names::is_id_name;
use super::interval::{Change, ChangeId, Fate, Interval, Snapshot, is_count_name};
use super::links::{Basis, Link};
use super::tokens::tokens;
use crate::snapshot::identity::Likeness;
use crate::snapshot::values::text;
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
            None => {
                let kind = (link.kind(interval), interval[link.child].fate, outlives(interval, link));
                doubtful.entry(kind).or_default().push(link);
            }
        }
    }
    let edits = count_edits(interval, interval.ids());
    for ((_, fate, outlives), group) in &doubtful {
        let Some(first) = group.first() else { continue };
        if *outlives {
            // An application treats most holders of a deleted key alike.
            let is_deleted = |it: &Change| it.fate <= Fate::Hidden && !it.is_later();
            if Bystanders::read(interval, snapshot, first)?.of_all(&is_deleted) < group.len() as u64 {
                kept.extend(group.iter().copied().cloned());
            }
            continue;
        }
        let mut parents: HashMap<ChangeId, u64> = HashMap::new();
        for link in group {
            *parents.entry(link.parent).or_default() += 1;
        }
        if parents.len() * 4 < count_parents(interval, group) {
            continue;
        }
        let (linked, bystanders) =
            (count_edits(interval, parents.keys().copied()), Bystanders::read(interval, snapshot, first)?);
        let is_total = group.len() > 2
            && *fate != Fate::Added
            && holds_key(interval, first)
            && bystanders.of_all(&|it| !it.is_later()) < group.len() as u64;
        for link in group {
            let (child, parent) = (&interval[link.child], &interval[link.parent]);
            let is_plausible = !child.is_manual() && !parent.is_manual() && is_same_record(parent);
            let is_side_effect = |field: &String| {
                let [all, linked] =
                    [&edits, &linked].map(|it| it.get(&(parent.class.name(), field.as_str())).map_or(0, |it| *it));
                if all < BULK_MIN {
                    is_plausible
                        && parent.fields.len() < BULK_MIN
                        && bystanders.can_affect(link, parents.get(&link.parent).map_or(0, |it| *it))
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

/// Whether a record still held the key of a deleted one at the end of the interval.
fn outlives(interval: &Interval, link: &Link) -> bool {
    let child = &interval[link.child];
    interval[link.parent].fate <= Fate::Hidden
        && link.basis != Basis::Peer
        && (child.is_later() || child.fate == Fate::Edited && link.held == [true, true])
}

/// Whether a link's column holds an identifier of the parent, and nothing else.
fn holds_key(interval: &Interval, link: &Link) -> bool {
    let child = &interval[link.child];
    let key = link.columns.last().and_then(|id| text(child.schema().column(*id)?, &child.row));
    key.is_some_and(|key| interval[link.parent].identifiers().any(|it| it == key))
}

/// Whether a link connects, if its two changes suffice to decide that.
fn verdict(interval: &Interval, link: &Link) -> Option<bool> {
    let (child, parent) = (&interval[link.child], &interval[link.parent]);
    let has_come_or_gone = matches!(parent.fate, Fate::Removed | Fate::Added);
    if child.fate == Fate::Touched || parent.fate == Fate::Touched {
        return Some(false);
    }
    if child.is_later() && !parent.is_later() {
        let may_be_purged = parent.fate == Fate::Removed && outlives(interval, link) && !link.is_embedded;
        return (!may_be_purged || interval.undone.contains(&link.parent)).then_some(false);
    }
    if child.bookkeeping.is_some() || parent.bookkeeping.is_some() {
        return Some(has_come_or_gone);
    }
    if outlives(interval, link) {
        return have_same_author(child, parent).or_else(|| child.is_manual().then_some(false));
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
    let is_alike = |it: &&Change| it.fate == example.fate && !it.is_later() && it.class.name() == example.class.name();
    let values = interval.ids().map(|id| &interval[id]).filter(is_alike).filter_map(|it| it.row.values(&link.columns));
    values.collect::<HashSet<_>>().len()
}

/// The unchanged records that have a kind of link, counted by the key that they hold.
struct Bystanders<'a> {
    interval: &'a Interval,
    example: &'a Link,
    counts: HashMap<String, usize>,
}

impl<'a> Bystanders<'a> {
    fn read(interval: &'a Interval, snapshot: &dyn Snapshot, example: &'a Link) -> Result<Self, ViewError> {
        let (child, mut counts) = (&interval[example.child], HashMap::new());
        if let Some((column, types)) = example.columns.split_last()
            && let Some(column) = child.schema().column(*column)
        {
            let rows = interval.unchanged(&child.class, snapshot)?;
            let rows = rows.iter().filter(|row| row.values(types) == child.row.values(types));
            for (_, key) in rows.flat_map(|row| tokens(column, row)) {
                *counts.entry(key).or_default() += 1;
            }
        }
        Ok(Self { interval, example, counts })
    }

    /// About how many hold the key of one parent.
    fn of(&self, parent: &Change) -> u64 {
        self.interval[self.example.child]
            .class
            .estimate(parent.identifiers().filter_map(|it| self.counts.get(&it)).sum())
    }

    /// The same for all changed parents that meet a condition.
    fn of_all(&self, is_counted: &dyn Fn(&Change) -> bool) -> u64 {
        let (all, class) =
            (self.interval.ids().map(|id| &self.interval[id]), &self.interval[self.example.parent].class);
        all.filter(|it| it.class.name() == class.name() && is_counted(it)).map(|it| self.of(it)).sum()
    }

    /// Whether the change of some children can explain a parent's edit. One of forty hosts does not decide a site's status.
    fn can_affect(&self, link: &Link, changed: u64) -> bool {
        let (child, parent) = (&self.interval[link.child], &self.interval[link.parent]);
        // The sample of a large class misses the children of most parents.
        let average = if child.class.estimate(1) > 1 { child.class.records / parent.class.records.max(1) } else { 0 };
        let others = self.of(parent).max(average.saturating_sub(changed));
        let is_count = |field: &String| {
            let values = parent.values(field);
            is_count_name(field) || [others, others + changed].iter().all(|it| values.contains(&Some(it.to_string())))
        };
        others < changed || child.name().is_none() && others < BULK_MIN as u64 || parent.fields.iter().any(is_count)
    }
}
