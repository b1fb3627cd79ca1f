//! Recognises logs, queues and key counters by how they change. Taking their changes back would do harm.

use std::collections::{HashMap, HashSet};

use strongroom_connector::row::{Row, key_columns};
use strongroom_core::record::KeyPlan;

use super::class_names::ClassNames;
use super::interval::{Bookkeeping, Change, ChangeId, Class, Fate, Interval, Snapshot, has_word, holds_time};
use super::links::{Basis, Link};
use crate::snapshot::naming::{is_log_name, is_stamp_name};
use crate::snapshot::values::text;
use crate::snapshot::view::ViewError;

/// A table of counters has at most this many columns.
const COUNTER_COLUMNS_MAX: usize = 5;
/// More changed rows than this are not examined as counters.
const COUNTERS_MAX: usize = 1_000;

pub(super) fn mark(
    interval: &mut Interval,
    snapshot: &dyn Snapshot,
    links: &[Link],
    pairs: &[[ChangeId; 2]],
) -> Result<(), ViewError> {
    let names = ClassNames::new(interval);
    for (class, ids) in interval.by_class() {
        let own: Vec<&Link> = links.iter().filter(|it| interval[it.child].class.name() == class.name()).collect();
        let is_replaced = pairs.iter().any(|[it, _]| interval[*it].class.name() == class.name());
        let log = log_kind(interval, &class, &ids, &own).filter(|it| *it == Bookkeeping::Log || !is_replaced);
        let (kind, marked) = match log {
            Some(kind) => (kind, log_entries(interval, snapshot, &class, ids)?),
            None => (Bookkeeping::Counter, counters(interval, snapshot, &names, ids)?),
        };
        for id in marked {
            interval[id].bookkeeping.get_or_insert(kind);
        }
    }
    Ok(())
}

fn log_kind(interval: &Interval, class: &Class, ids: &[ChangeId], links: &[&Link]) -> Option<Bookkeeping> {
    let count = |fate| ids.iter().filter(|id| interval[**id].fate == fate).count();
    let entry = ids.iter().map(|id| &interval[*id]).find(|it| it.fate == Fate::Added)?;
    let columns = &class.schema().columns;
    let has_time = columns.iter().any(|it| holds_time(it, &entry.row));
    let is_editable = columns.iter().any(|it| is_stamp_name(&it.name));
    // Nothing but a record of the past, or an order to clean up, is created for a deleted record or an old value.
    let looks_back = |it: &&&Link| {
        let (child, parent) = (&interval[it.child], &interval[it.parent]);
        it.is_mention(interval)
            && (parent.fate == Fate::Removed
                || has_time && (quotes(child, parent) || it.basis == Basis::Inferred && describes(child, parent)))
    };
    let witnesses: HashSet<ChangeId> = links.iter().filter(looks_back).map(|it| it.child).collect();
    let is_named = is_log_name(class.name()) && class.label.is_none();
    let mut references = interval.classes.values().flat_map(|it| &it.schema().references);
    if count(Fate::Edited) + count(Fate::Hidden) > 0 || references.any(|it| it.class == class.name()) && !is_named {
        None
    } else if is_named && (has_time || entry.name().is_none())
        || witnesses.len() * (if has_time { 4 } else { 2 }) > count(Fate::Added)
    {
        Some(Bookkeeping::Log)
    } else {
        let is_loose = links.iter().all(|it| it.basis == Basis::Inferred) && class.label.is_none();
        let has_shape = has_time && !is_editable && entry.name().is_none() && key_columns(class.schema()).len() < 2;
        (is_loose && has_shape && count(Fate::Removed) == 0).then_some(Bookkeeping::PossibleLog)
    }
}

/// Whether a new row has a document with its parent's name, as the copy in a change log is.
pub(super) fn describes(child: &Change, parent: &Change) -> bool {
    let mut documents =
        child.schema().columns.iter().filter_map(|it| text(it, &child.row)).filter(|it| it.starts_with('{'));
    parent.name().is_some_and(|name| documents.any(|it| it.contains(&format!("\"{name}\""))))
}

/// Whether a new row has a value that its parent lost.
fn quotes(child: &Change, parent: &Change) -> bool {
    let lost = parent.fields.iter().filter_map(|field| parent.values(field).into_iter().next()?);
    lost.filter(|it| it.len() >= 4).any(|old| {
        let mut columns = child.schema().columns.iter().filter(|it| !child.class.is_declared_reference(it));
        columns.any(|it| !parent.fields.contains(&it.name) && text(it, &child.row).is_some_and(|it| it.contains(&old)))
    })
}

/// The added entries, and the removed ones that were the oldest.
fn log_entries(
    interval: &Interval,
    snapshot: &dyn Snapshot,
    class: &Class,
    mut ids: Vec<ChangeId>,
) -> Result<Vec<ChangeId>, ViewError> {
    let removed = ids.iter().filter(|id| interval[**id].fate == Fate::Removed).count() as u64;
    let survivor = snapshot.slice(class.name(), removed..removed + 1)?.pop();
    let limit = survivor.zip(KeyPlan::new(class.schema())).map(|(row, plan)| row.key(&plan)).transpose()?;
    ids.retain(|id| interval[*id].fate != Fate::Removed || limit.as_ref().is_none_or(|it| interval[*id].key < *it));
    Ok(ids)
}

/// The only edited field and its two values, if it is a number that rose.
fn increase(change: &Change) -> Option<(&str, i64, i64)> {
    let [field] = change.fields.as_slice() else { return None };
    let column = change.schema().column_named(field).filter(|it| !change.class.is_declared_reference(it))?;
    let [old, new] = change.values(&column.name).map(|it| it?.parse::<i64>().ok());
    let is_narrow = change.schema().columns.len() <= COUNTER_COLUMNS_MAX || change.class.records == 1;
    (is_narrow && old < new).then_some((field.as_str(), old?, new?))
}

fn numeric_key(class: &Class, row: &Row) -> Option<i64> {
    row.key_text(class.schema()).parse().ok()
}

/// The changes of one class that advance a counter of keys.
fn counters(
    interval: &Interval,
    snapshot: &dyn Snapshot,
    names: &ClassNames,
    mut ids: Vec<ChangeId>,
) -> Result<Vec<ChangeId>, ViewError> {
    let risen: Vec<_> = ids.iter().filter_map(|id| Some((*id, increase(&interval[*id])?))).collect();
    if risen.is_empty() || risen.len() > COUNTERS_MAX {
        return Ok(Vec::new());
    }
    let mut new_keys: HashMap<&str, (i64, i64)> = HashMap::new();
    for change in interval.ids().map(|id| &interval[id]).filter(|it| it.fate == Fate::Added) {
        if let Some(key) = numeric_key(&change.class, &change.row) {
            let (first, last) = new_keys.entry(change.class.name()).or_insert((key, key));
            (*first, *last) = (key.min(*first), key.max(*last));
        }
    }
    let (mut found, mut is_table_of_counters) = (Vec::new(), false);
    for (id, (field, old, new)) in risen.iter().copied() {
        let change = &interval[id];
        let covers = |(first, last): &(i64, i64)| old <= *first && *last <= new;
        let says_so = has_word(field, &["next", "nextid", "nextval", "seq", "sequence", "counter", "last", "max"]);
        // The row names a class, and is at or beyond its largest key.
        let labels = change.schema().columns.iter().filter_map(|it| text(it, &change.row));
        let labels = labels.filter(|it| !it.contains(|it: char| it.is_ascii_digit()));
        for class in labels.filter_map(|it| names.named(&it, &change.class).into_iter().next()) {
            let last = snapshot.slice(class.name(), class.records.saturating_sub(1)..class.records)?.pop();
            let is_ahead = last.and_then(|it| numeric_key(&class, &it)).is_none_or(|it| it <= old);
            if is_ahead && new_keys.get(class.name()).map_or(says_so, covers) && class.name() != change.class.name() {
                is_table_of_counters = true;
                found.push(id);
            }
        }
        // It alone has moved exactly over the new keys of a class.
        let is_exact = |it: &(i64, i64)| covers(it) && it.0.abs_diff(old) + new.abs_diff(it.1) == 1;
        let is_alone = risen.iter().filter(|(_, it)| it.2 == new).count() == 1;
        let is_unusual = says_so || change.class.records == 1 || new > 20;
        found.extend((is_alone && is_unusual && new_keys.values().any(is_exact)).then_some(id));
    }
    ids.retain(|id| interval[*id].fate != Fate::Removed);
    let have_all_risen = ids.iter().filter(|id| interval[**id].fate == Fate::Edited).count() == risen.len();
    Ok(if is_table_of_counters && have_all_risen { ids } else { found })
}
