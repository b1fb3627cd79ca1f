//! Recognises ordinary work in a count that reaches a threshold, from a sample of its records.
//!
//! Changes that fit no pattern stay suspect.

mod templates;

use std::collections::{BTreeMap, BTreeSet};

use strongroom_core::record::{Cell, Column, ColumnId, KeySpec};
use strongroom_core::time::WallTime;

use super::count::{ClassPair, Count};
use super::history::Measure;
use super::judge::ROUTINE_FACTOR;
use super::patterns::{is_drift, is_later_version};
use super::values::{BLANK, ColumnValue, FieldName, time_of};
use super::{CachedClass, scale};
use crate::snapshot::naming::{is_sighting_name, words};
use crate::snapshot::view::{ViewError, parse_key};

/// A smaller sample shows no pattern.
const SAMPLE_MIN: usize = 5;

/// The changes that are looked up in every changed class, to find the one that a field refers to.
const PROBES: usize = 4;

/// One version that replaces more versions than this is an overwrite.
const OLD_VERSIONS_MAX: usize = 3;

/// The most bytes of added records among which the replacements of removed ones are searched.
const ADDED_BYTES_MAX: usize = 4 << 20;

/// All classes by name, in the previous snapshot and in the new one.
pub(super) type Snapshots<'a> = [&'a BTreeMap<&'a str, CachedClass<'a>>; 2];

/// A class in the previous snapshot and in the new one.
type Target<'a> = [&'a CachedClass<'a>; 2];

/// The change of one field of one record.
struct Edit {
    before: Vec<u8>,
    after: Vec<u8>,
    was_blank: bool,
    /// Empty if the value is blank, binary or large.
    old: String,
    new: String,
}

impl Edit {
    /// Both values, if they are positive numbers within a factor of two.
    fn numbers(&self) -> Option<(f64, f64)> {
        let (old, new) = (self.old.parse::<f64>().ok()?, self.new.parse::<f64>().ok()?);
        (old < new * 2.0 && new < old * 2.0).then_some((old, new))
    }

    /// By how much a time has advanced, if it is not after `now`.
    fn advance(&self, now: WallTime) -> Option<u64> {
        let (old, new) = (time_of(&self.old)?, time_of(&self.new)?);
        (old < new && new <= now).then_some(new.0.abs_diff(old.0))
    }
}

pub(super) struct OrdinaryWork<'a> {
    pub pair: &'a ClassPair<'a>,
    pub new: &'a CachedClass<'a>,
    pub snapshots: Snapshots<'a>,
}

impl<'a> OrdinaryWork<'a> {
    /// How many records of a count are ordinary work: none, unless nine in ten are.
    pub(super) fn records(&self, measure: &Measure, count: &Count) -> Result<u64, ViewError> {
        let sampled = count.keys.len();
        let ordinary = match measure {
            _ if sampled < SAMPLE_MIN || self.new.schema().is_keyless() => 0,
            Measure::Changed(field) => self.changes(field, count)?,
            Measure::Removed => self.replacements(count)?,
            Measure::Added => self.copied_additions(count)?,
            _ => 0,
        };
        Ok(if ordinary * 10 >= sampled * 9 { scale(count.records, ordinary as u64, sampled as u64) } else { 0 })
    }

    fn edit(&self, field: &FieldName, before: Vec<u8>, after: Vec<u8>) -> Edit {
        Edit {
            was_blank: field.digest(self.pair.ids, self.pair.old, &before) == BLANK,
            old: field.value(self.pair.old, &before).unwrap_or_default(),
            new: field.value(self.new, &after).unwrap_or_default(),
            before,
            after,
        }
    }

    /// How many of the sampled changes of a field are ordinary.
    fn changes(&self, field: &FieldName, count: &Count) -> Result<usize, ViewError> {
        let (mut old, mut new, mut edits) = (self.pair.old.reader(), self.new.reader(), Vec::new());
        for key in count.keys.values() {
            let records = self.pair.old.find(&mut old, key)?.zip(self.new.find(&mut new, key)?);
            edits.extend(records.map(|(before, after)| self.edit(field, before.record, after.record)));
        }
        edits.retain(|it| !it.new.is_empty());
        let reported = if self.is_reference(field) { 0 } else { self.reported(&edits, count.records) };
        Ok(reported.max(upgrades(&edits)).max(self.moved_pointers(&edits)?).max(self.copied_edits(field, &edits)?))
    }

    fn is_reference(&self, field: &FieldName) -> bool {
        let schema = self.new.schema();
        let mut declared = schema.references.iter().flat_map(|it| &it.columns).filter_map(|id| schema.column(*id));
        declared.any(|it| it.name == field.column) || words(&field.text()).iter().any(|word| word == "id")
    }

    /// How many edits are first values, drifting numbers or advancing times.
    fn reported(&self, edits: &[Edit], records: u64) -> usize {
        let (shared_max, now) = (edits.len().div_ceil(16), self.pair.period.until);
        let is_own = |edit: &Edit| edits.iter().filter(|it| it.new == edit.new).count() <= shared_max;
        let is_current = |edit: &Edit| time_of(&edit.new).is_some_and(|time| self.pair.period.is_current(time));
        // Such a field records when something happened to the record, which may be its deletion.
        let is_stamp = edits.iter().filter(|it| is_current(it)).count() * 4 > edits.len() * 3;
        let drifts = is_drift(&edits.iter().filter_map(Edit::numbers).collect::<Vec<_>>());
        let advances: Vec<u64> = edits.iter().filter_map(|it| it.advance(now)).collect();
        let is_own_advance = |advance: u64| advances.iter().filter(|it| **it == advance).count() <= shared_max;
        let is_reported = |edit: &&Edit| match (edit.was_blank, is_stamp) {
            (true, true) => self.has_cause(edit, records),
            (true, false) => is_own(edit),
            (false, _) => {
                is_own(edit) && (drifts && edit.numbers().is_some() || edit.advance(now).is_some_and(is_own_advance))
            }
        };
        edits.iter().filter(is_reported).count()
    }

    /// Whether another change of the record explains its first timestamp: a scan has seen it, or a field was edited
    /// that would itself be suspect if it had changed in all `records`.
    fn has_cause(&self, edit: &Edit, records: u64) -> bool {
        let ClassPair { rules, history, period, .. } = *self.pair;
        self.new.schema().columns.iter().any(|column| {
            let (was, is) = (ColumnValue::of(column, &edit.before), ColumnValue::of(column, &edit.after));
            if was.cell == is.cell {
                return false;
            }
            if let Some(time) = is.text().as_deref().and_then(time_of) {
                return period.is_current(time) && is_sighting_name(&column.name);
            }
            let routine = history.expected(&Measure::Changed(FieldName::new(&column.name, None)), period);
            was.text().is_some_and(|text| !text.starts_with('{'))
                && rules.counted(&column.name).is_data()
                && routine.saturating_mul(ROUTINE_FACTOR) < records
        })
    }

    /// The classes that have changed, and have a key of one column.
    fn targets(&self) -> Vec<Target<'a>> {
        let [old, new] = self.snapshots;
        let both = new.iter().filter_map(|(name, new)| Some([old.get(name)?, new]));
        both.filter(|[old, new]| old.entry().root != new.entry().root && key_column(new).is_some()).collect()
    }

    /// How many edits move a reference to the successor of its target.
    fn moved_pointers(&self, edits: &[Edit]) -> Result<usize, ViewError> {
        let mut most = 0;
        for target in self.targets() {
            let mut moved = 0;
            for (at, edit) in edits.iter().enumerate() {
                if at == PROBES && moved == 0 {
                    break;
                }
                moved += usize::from(self.is_successor(target, edit)?);
            }
            most = most.max(moved);
        }
        Ok(most)
    }

    /// Whether the new target was added, and either refers back to the record or is the old one in a later version.
    /// The old target must still exist.
    fn is_successor(&self, [old, new]: Target<'_>, edit: &Edit) -> Result<bool, ViewError> {
        let Some(next) = lookup(new, &edit.new)? else { return Ok(false) };
        let previous = lookup(new, &edit.old)?;
        if previous.is_none() && !edit.was_blank || lookup(old, &edit.new)?.is_some() {
            return Ok(false);
        }
        let text = |column: &Column, record: &[u8]| ColumnValue::of(column, record).text().unwrap_or_default();
        let own_key = key_column(self.new).map(|column| text(column, &edit.after));
        let refers_back = |column: &Column| {
            !key_ids(new).contains(&column.id)
                && previous.iter().chain([&next]).all(|record| Some(text(column, record)) == own_key)
        };
        let is_upgrade = |previous: &Vec<u8>| {
            let at = only_difference(&contents(new, previous), &contents(new, &next));
            let column = at.and_then(|at| new.schema().columns.get(at));
            column.is_some_and(|it| is_later_version(&text(it, previous), &text(it, &next), 2))
        };
        Ok(new.schema().columns.iter().any(refers_back) || previous.as_ref().is_some_and(is_upgrade))
    }

    /// How many of the sampled removals were replaced by a record that differs only in a later version.
    fn replacements(&self, count: &Count) -> Result<usize, ViewError> {
        if self.new.entry().records + count.records / 10 < self.pair.old.entry().records {
            return Ok(0);
        }
        let (mut added, mut bytes) = (Vec::new(), 0);
        self.pair.for_each_change(|measure, record| {
            if *measure == Measure::Added && bytes < ADDED_BYTES_MAX {
                bytes += record.len();
                added.push(record.to_vec());
            }
        })?;
        let candidates: Vec<_> = added.iter().map(|record| (record, contents(self.new, record))).collect();
        let (mut reader, mut by_column) = (self.pair.old.reader(), BTreeMap::<usize, Vec<Edit>>::new());
        for key in count.keys.values() {
            let Some(removed) = self.pair.old.find(&mut reader, key)? else { continue };
            let own = contents(self.new, &removed.record);
            let similar: BTreeMap<usize, &Vec<u8>> = candidates
                .iter()
                .filter_map(|(record, other)| Some((only_difference(&own, other)?, *record)))
                .collect();
            for (at, record) in similar {
                let Some(column) = self.new.schema().columns.get(at) else { continue };
                let edit = self.edit(&FieldName::new(&column.name, None), removed.record.clone(), record.clone());
                by_column.entry(at).or_default().extend((!edit.was_blank).then_some(edit));
            }
        }
        let mut most = 0;
        for edits in by_column.values() {
            most = upgrades(edits).max(self.moved_pointers(edits)?).max(most);
        }
        Ok(most)
    }
}

/// How many edits raise a version number.
fn upgrades(edits: &[Edit]) -> usize {
    let replaced = |new: &str| edits.iter().filter(|it| it.new == new).map(|it| &it.old).collect::<BTreeSet<_>>().len();
    edits.iter().filter(|it| is_later_version(&it.old, &it.new, 3) && replaced(&it.new) <= OLD_VERSIONS_MAX).count()
}

fn key_ids<'c>(class: &CachedClass<'c>) -> &'c [ColumnId] {
    match &class.schema().key {
        KeySpec::Columns(ids) => ids,
        KeySpec::Keyless => &[],
    }
}

/// The key, if it is one column.
fn key_column<'c>(class: &CachedClass<'c>) -> Option<&'c Column> {
    let [id] = key_ids(class) else { return None };
    class.schema().column(*id)
}

/// The record whose key is `value`.
fn lookup(class: &CachedClass<'_>, value: &str) -> Result<Option<Vec<u8>>, ViewError> {
    for key in parse_key(class.schema(), &value.replace('%', "%25").replace(',', "%2C")).unwrap_or_default() {
        if let Some(found) = class.find(&mut class.reader(), &key)? {
            return Ok(Some(found.record));
        }
    }
    Ok(None)
}

/// A record's cells by the position of their columns, without times and without a key of one column.
fn contents<'r>(class: &CachedClass<'_>, record: &'r [u8]) -> Vec<Option<Cell<'r>>> {
    let key = key_column(class).map(|column| column.id);
    let values = class.schema().columns.iter().map(|column| ColumnValue::of(column, record));
    values.map(|it| it.cell.filter(|cell| Some(cell.column) != key && cell.wall_time(it.codec).is_none())).collect()
}

/// The position at which two lists differ, if there is exactly one.
fn only_difference<T: PartialEq>(one: &[T], other: &[T]) -> Option<usize> {
    let mut positions = one.iter().zip(other).enumerate().filter(|(_, (one, other))| one != other).map(|(at, _)| at);
    let first = positions.next()?;
    positions.next().is_none().then_some(first)
}
