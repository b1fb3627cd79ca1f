//! Counts differing records by field, and lists them on request.

use std::collections::BTreeMap;

use strongroom_backup::repair::changeset::ClassChanges;
use strongroom_backup::snapshot::change_log::FieldComparison;
use strongroom_backup::snapshot::names::NameColumns;
use strongroom_backup::snapshot::view::{Fields, RecordChange, ViewError, key_text};
use strongroom_connector::row::Row;
use strongroom_core::profile::Profile;
use strongroom_core::record::ClassSchema;

use super::{ClassCounts, FieldCount, RecordDifference};

/// The most fields that are counted for a class. Further JSON members, whose names may be data, count as `COLUMN.*`.
const FIELDS_MAX: usize = 1_000;

/// The differing records of one class.
pub(super) struct ClassSummary<'a> {
    /// The earlier and the later schema, each with its name columns.
    sides: [(&'a ClassSchema, NameColumns); 2],
    comparison: FieldComparison,
    fields: BTreeMap<String, u64>,
    records: Option<Vec<RecordDifference>>,
}

impl<'a> ClassSummary<'a> {
    pub(super) fn new(schemas: [&'a ClassSchema; 2], profile: Option<&Profile>, lists_records: bool) -> Self {
        let [before, after] = schemas;
        Self {
            sides: schemas.map(|schema| (schema, NameColumns::new(schema, profile))),
            comparison: FieldComparison::new(before, after),
            fields: BTreeMap::new(),
            records: lists_records.then(Vec::new),
        }
    }

    pub(super) fn add(&mut self, before: Option<&Row>, after: Option<&Row>) -> Result<(), ViewError> {
        let mut fields = before.zip(after).map_or_default(|(before, after)| self.comparison.fields(before, after));
        for field in fields.iter_mut().filter(|it| self.fields.len() >= FIELDS_MAX && !self.fields.contains_key(*it)) {
            if let Some(dot) = field.find('.') {
                field.replace_range(dot.., ".*");
            }
        }
        fields.sort();
        fields.dedup();
        for field in fields {
            *self.fields.entry(field).or_default() += 1;
        }
        let (Some(records), [old, new]) = (&mut self.records, &self.sides) else { return Ok(()) };
        let (change, (schema, names), row) = match (before, after) {
            (None, Some(row)) => ("added", new, row),
            (Some(_), Some(row)) => ("changed", new, row),
            (Some(row), None) => ("removed", old, row),
            (None, None) => return Ok(()),
        };
        let values = |schema, row: Option<&Row>| row.map(|row| Fields::new(schema, row.as_bytes(), &[])).transpose();
        records.push(RecordDifference {
            class: schema.name.clone(),
            change,
            key: key_text(schema, row.as_bytes())?,
            name: names.name(row.as_bytes()),
            before: values(old.0, before)?,
            after: values(new.0, after)?,
        });
        Ok(())
    }

    /// Adds the selected changes of a class, or their inverse, and counts them.
    pub(super) fn add_all(&mut self, selected: &ClassChanges, is_inverse: bool) -> Result<ClassCounts, ViewError> {
        for delta in selected.records.values() {
            let (before, after) = (delta.before.as_ref(), delta.after.as_ref());
            if is_inverse { self.add(after, before)? } else { self.add(before, after)? }
        }
        let count = |kind| selected.records.values().filter(|delta| delta.kind() == kind).count() as u64;
        let [added, removed, changed] = [RecordChange::Added, RecordChange::Removed, RecordChange::Changed].map(count);
        let (added, removed) = if is_inverse { (removed, added) } else { (added, removed) };
        Ok(ClassCounts { class: selected.class.schema.name.clone(), added, removed, changed, schema_changed: false })
    }

    /// The fields, the most often changed first, and the records.
    pub(super) fn finish(self) -> (Vec<FieldCount>, Vec<RecordDifference>) {
        let [(schema, _), _] = self.sides;
        let count = |(field, changed)| FieldCount { class: schema.name.clone(), field, changed };
        let mut fields: Vec<FieldCount> = self.fields.into_iter().map(count).collect();
        fields.sort_by_key(|field| std::cmp::Reverse(field.changed));
        (fields, self.records.unwrap_or_default())
    }
}
