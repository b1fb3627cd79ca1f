//! Recognises deleted records that have come back under ids which the server assigned.
//!
//! Records are compared without their ids. Several may then be equal, so the class must have as many of each as before.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use strongroom_connector::assigned_ids::has_assigned_ids;
use strongroom_connector::server_owned::is_server_owned;
use strongroom_core::digest::IdFunctions;
use strongroom_core::record::ClassSchema;

use super::CachedClass;
use super::count::ClassPair;
use super::history::Measure;
use super::values::{BLANK, ColumnValue, FieldName, digest};
use crate::snapshot::view::ViewError;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct DeletedContents {
    columns: Vec<String>,
    /// By the fingerprint of a deleted record, how many records had it.
    counts: BTreeMap<u64, u64>,
}

impl DeletedContents {
    /// `None` unless the measure counts deletions in a class with assigned ids.
    pub(super) fn collect(
        pair: &ClassPair<'_>,
        measure: &Measure,
        fields: &[FieldName],
    ) -> Result<Option<Self>, ViewError> {
        let schema = pair.old.schema();
        if !matches!(measure, Measure::Removed | Measure::RemovedOfKind(_))
            || !schema.columns.iter().any(has_assigned_ids)
        {
            return Ok(None);
        }
        let columns = fields.iter().filter_map(|it| schema.column_named(&it.column)).filter(|it| !is_server_owned(it));
        let mut contents = Self { columns: columns.map(|it| it.name.clone()).collect(), counts: BTreeMap::new() };
        pair.for_each_change(|changed, record| {
            if changed == measure {
                contents.counts.insert(contents.fingerprint(pair.ids, schema, record), 0);
            }
        })?;
        contents.counts = contents.count(pair.ids, pair.old)?;
        // If only ids were lost, as when a tag moves to other objects, the contents can't show a repair.
        let is_unchanged = pair.new.map(|new| contents.are_back(pair.ids, new)).transpose()? == Some(true);
        Ok((!is_unchanged).then_some(contents))
    }

    pub(super) fn size(&self) -> u64 {
        self.counts.len() as u64
    }

    /// Whether all deleted records are back. Reads the whole class.
    pub(super) fn are_back(&self, ids: &IdFunctions, class: &CachedClass<'_>) -> Result<bool, ViewError> {
        let now = self.count(ids, class)?;
        Ok(!now.is_empty() && self.counts.iter().all(|(fingerprint, before)| now.get(fingerprint) >= Some(before)))
    }

    fn count(&self, ids: &IdFunctions, class: &CachedClass<'_>) -> Result<BTreeMap<u64, u64>, ViewError> {
        let mut counts = BTreeMap::new();
        class.for_each_leaf(|leaf| {
            let fingerprints = (0..leaf.len()).map(|at| self.fingerprint(ids, class.schema(), leaf.record(at)));
            for fingerprint in fingerprints.filter(|it| self.counts.contains_key(it)) {
                *counts.entry(fingerprint).or_default() += 1;
            }
            Ok::<_, ViewError>(())
        })?;
        Ok(counts)
    }

    fn fingerprint(&self, ids: &IdFunctions, schema: &ClassSchema, record: &[u8]) -> u64 {
        let part = |name: &String| {
            let Some(column) = schema.column_named(name) else { return BLANK };
            let value = ColumnValue::of(column, record);
            let Some(cell) = value.cell.filter(|_| has_assigned_ids(column) && !value.is_blank()) else {
                return value.digest(ids);
            };
            // The cell of a large value holds only a hash, which covers the ids too.
            let text = if matches!(cell.blob(), Ok(None)) { cell.bytes } else { &[] };
            digest(ids, &[&text.iter().copied().filter(|byte| !byte.is_ascii_digit()).collect::<Vec<u8>>()])
        };
        digest(ids, &[&self.columns.iter().map(part).flat_map(u64::to_be_bytes).collect::<Vec<u8>>()])
    }
}
