//! Recognises a change to one record, the template, that the application has repeated in the template's copies.
//!
//! A copy refers to its template through a foreign key within the class, and differs from it only in its references.
//! A child in a hierarchy has a name of its own, so it is not a copy.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_core::record::{Column, ColumnId};

use super::{Edit, OrdinaryWork, SAMPLE_MIN, Target, contents, key_column, lookup};
use crate::capture::anomaly::CachedClass;
use crate::capture::anomaly::count::Count;
use crate::capture::anomaly::values::{ColumnValue, FieldName, time_of};
use crate::snapshot::view::ViewError;

/// The most levels of nested templates. It also ends a cycle.
const DEPTH_MAX: usize = 8;

/// Records by their template, which is its own template.
type Groups<'r> = BTreeMap<Vec<u8>, Vec<&'r [u8]>>;

impl OrdinaryWork<'_> {
    /// How many edits repeat that of one template.
    pub(super) fn copied_edits(&self, field: &FieldName, edits: &[Edit]) -> Result<usize, ViewError> {
        let (old, new, mut groups) = (self.pair.old, self.new, Groups::new());
        // A timestamp may mark a deletion.
        for edit in edits.iter().filter(|it| time_of(&it.new).is_none()) {
            let (before, after) = (template_of(old, &edit.before)?, template_of(new, &edit.after)?);
            if key_text(old, &before) == key_text(new, &after)
                && field.value(old, &before).unwrap_or_default() == edit.old
                && field.value(new, &after).as_ref() == Some(&edit.new)
            {
                groups.entry(after).or_default().push(edit.after.as_slice());
            }
        }
        Ok(largest_group(new, &groups))
    }

    /// How many of the sampled additions are copies of one new template, or parts of such copies.
    pub(super) fn copied_additions(&self, count: &Count) -> Result<usize, ViewError> {
        let (mut reader, mut added) = (self.new.reader(), Vec::new());
        for key in count.keys.values() {
            added.extend(self.new.find(&mut reader, key)?.map(|it| it.record));
        }
        let mut most = new_copies([self.pair.old, self.new], &added)?;
        for [old, new] in self.targets().into_iter().filter(|[_, new]| !foreign_keys(new, new).is_empty()) {
            for column in foreign_keys(self.new, new) {
                let mut parents = Vec::new();
                for record in &added {
                    parents.extend(follow(column, record, new)?);
                }
                most = most.max(new_copies([old, new], &parents)?);
            }
        }
        Ok(most)
    }
}

/// How many of the records are new, and share a template that is new too.
fn new_copies([old, new]: Target<'_>, records: &[Vec<u8>]) -> Result<usize, ViewError> {
    let is_new = |record: &[u8]| lookup(old, &key_text(new, record).unwrap_or_default()).map(|it| it.is_none());
    let mut groups = Groups::new();
    for record in records {
        let template = template_of(new, record)?;
        if template != *record && is_new(record)? && is_new(&template)? {
            groups.entry(template).or_default().push(record.as_slice());
        }
    }
    Ok(largest_group(new, &groups))
}

/// The size of the largest group whose records all differ in their references, unlike duplicates.
fn largest_group(class: &CachedClass<'_>, groups: &Groups<'_>) -> usize {
    let references = |record: &[u8]| -> Vec<Option<String>> {
        let columns = class.schema().columns.iter().filter(|it| is_in_foreign_key(class, it.id));
        columns.map(|it| ColumnValue::of(it, record).text()).collect()
    };
    let mut most = 0;
    for group in groups.values() {
        let records: BTreeSet<&[u8]> = group.iter().copied().collect();
        let owners: BTreeSet<_> = records.iter().copied().map(references).collect();
        if records.len() >= SAMPLE_MIN && owners.len() == records.len() {
            most = group.len().max(most);
        }
    }
    most
}

/// The record at the start of a chain of copies.
fn template_of(class: &CachedClass<'_>, record: &[u8]) -> Result<Vec<u8>, ViewError> {
    let mut template = record.to_vec();
    for column in foreign_keys(class, class) {
        for _ in 0..DEPTH_MAX {
            let parent = follow(column, &template, class)?;
            let Some(parent) = parent.filter(|it| is_copy(class, &template, it)) else { break };
            template = parent;
        }
    }
    Ok(template)
}

/// Whether the template has all the record's values, apart from the key, references and times. There must be at least
/// two, because one may be the edited field.
fn is_copy(class: &CachedClass<'_>, record: &[u8], template: &[u8]) -> bool {
    let mut shared = 0;
    for (column, cell) in class.schema().columns.iter().zip(contents(class, record)) {
        if cell.is_none() || ColumnValue::of(column, record).is_blank() || is_in_foreign_key(class, column.id) {
            continue;
        }
        if cell != ColumnValue::of(column, template).cell {
            return false;
        }
        shared += 1;
    }
    shared >= 2
}

fn is_in_foreign_key(class: &CachedClass<'_>, column: ColumnId) -> bool {
    class.schema().references.iter().any(|it| it.columns.contains(&column))
}

/// The columns of a class that are declared to hold the key of `target`.
fn foreign_keys<'c>(class: &CachedClass<'c>, target: &CachedClass<'_>) -> Vec<&'c Column> {
    let (schema, Some(key)) = (class.schema(), key_column(target)) else { return Vec::new() };
    let references = schema.references.iter().filter(|it| {
        it.class == target.name() && it.target_columns.iter().all(|name| name.eq_ignore_ascii_case(&key.name))
    });
    references.filter_map(|it| schema.column(*it.columns.first()?)).collect()
}

/// The record of `target` that a column refers to.
fn follow(column: &Column, record: &[u8], target: &CachedClass<'_>) -> Result<Option<Vec<u8>>, ViewError> {
    ColumnValue::of(column, record).text().map_or(Ok(None), |key| lookup(target, &key))
}

fn key_text(class: &CachedClass<'_>, record: &[u8]) -> Option<String> {
    ColumnValue::of(key_column(class)?, record).text()
}
