//! A sample of the records that a suspect change damaged, which shows later whether they were repaired.

use serde::{Deserialize, Serialize};
use strongroom_connector::assigned_ids::has_assigned_ids;
use strongroom_connector::row::Row;
use strongroom_core::digest::IdFunctions;
use strongroom_core::record::Codec;
use strongroom_core::tree::reader::TreeReader;

use super::count::{ClassPair, Count};
use super::damage::DamagedRecords;
use super::history::Measure;
use super::renumbered::DeletedContents;
use super::values::{ColumnValue, FieldName, digest};
use super::{CachedClass, scale};
use crate::capture::comparison::AnomalyKind;
use crate::snapshot::cache::SnapshotCache;
use crate::snapshot::view::ViewError;

/// A repair may leave out one record in this many, and fewer than this many in all: a suspect snapshot also has
/// intended changes.
const TOLERANCE: u64 = 20;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Sample {
    kind: AnomalyKind,
    records: u64,
    /// The fields that the digests cover.
    fields: Vec<FieldName>,
    items: Vec<Item>,
    /// All damaged records, which are checked once the sample is repaired.
    pub population: Option<DamagedRecords>,
    /// The deleted records, if they can come back only with other ids.
    pub contents: Option<DeletedContents>,
    /// Whether no threshold counted the records. Any state but the damaged one then counts as repaired.
    #[serde(default)]
    is_connected: bool,
}

/// A record before and after the damage. A digest is `None` if the record did not exist.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Item {
    key: Vec<u8>,
    good: Option<u64>,
    bad: Option<u64>,
}

impl Sample {
    pub(super) fn take(
        pair: &ClassPair<'_>,
        kind: AnomalyKind,
        measure: &Measure,
        count: &Count,
    ) -> Result<Self, ViewError> {
        let fields = match measure.field() {
            Some(field) => vec![field.clone()],
            None => stable_columns(pair)?,
        };
        let mut keys: Vec<&Vec<u8>> = count.keys.values().collect();
        keys.sort();
        let mut items = Vec::new();
        let (mut old, mut new) = (Probe::new(pair.ids, Some(pair.old)), Probe::new(pair.ids, pair.new));
        for key in keys {
            items.push(Item { key: key.clone(), good: old.read(key, &fields)?, bad: new.read(key, &fields)? });
        }
        // Duplicates in a class without a key can't be told apart.
        items.retain(|item| item.good != item.bad);
        let contents = DeletedContents::collect(pair, measure, &fields)?;
        Ok(Self { kind, records: count.records, fields, items, population: None, contents, is_connected: false })
    }

    /// Records that belong to a suspect event.
    pub(super) fn connected(
        ids: &IdFunctions,
        classes: [&CachedClass<'_>; 2],
        kind: AnomalyKind,
        fields: Vec<FieldName>,
        keys: Vec<Vec<u8>>,
    ) -> Result<Self, ViewError> {
        let ([mut old, mut new], mut items) = (classes.map(|class| Probe::new(ids, Some(class))), Vec::new());
        for key in keys {
            items.push(Item { good: old.read(&key, &fields)?, bad: new.read(&key, &fields)?, key });
        }
        items.retain(|item| item.good != item.bad);
        Ok(Self {
            kind,
            records: items.len() as u64,
            fields,
            items,
            population: None,
            contents: None,
            is_connected: true,
        })
    }

    /// Some of the records that had a value in a dropped column.
    pub(super) fn of_column(
        ids: &IdFunctions,
        classes: [&CachedClass<'_>; 2],
        field: FieldName,
        keys: Vec<Vec<u8>>,
    ) -> Result<Self, ViewError> {
        Ok(Self { is_connected: false, ..Self::connected(ids, classes, AnomalyKind::Blanked, vec![field], keys)? })
    }

    /// Stops watching a record whose change was intended. `row` is its newest state.
    pub(super) fn forget(&mut self, ids: &IdFunctions, class: &CachedClass<'_>, key: &[u8], row: &Row) {
        self.items.retain(|item| item.key != key);
        if let Some(population) = &mut self.population {
            population.forget(ids, class, row.as_bytes());
        }
    }

    /// Whether nearly no record is still damaged, and at least half are as before. The others were edited since.
    ///
    /// `earlier` is older damage of the class that is repaired. If it was in the same field, the values before this
    /// damage were bad too, and need not return. Nor need the ids that a server assigns, if a restore has written to the
    /// class.
    pub(super) fn is_repaired(
        &self,
        ids: &IdFunctions,
        class: &CachedClass<'_>,
        earlier: &[&Self],
        is_restored: bool,
    ) -> Result<bool, ViewError> {
        let is_of_field = |it: &Self| matches!(it.kind, AnomalyKind::Blanked | AnomalyKind::Overwritten);
        let is_repeated = is_of_field(self) && earlier.iter().any(|it| is_of_field(it) && it.fields == self.fields);
        let mut columns = self.fields.iter().filter_map(|field| class.schema().column_named(&field.column));
        let may_differ =
            self.is_connected || is_repeated || is_restored && is_of_field(self) && columns.any(has_assigned_ids);
        let (mut probe, size) = (Probe::new(ids, Some(class)), self.items.len() as u64);
        let (mut damaged, mut other) = (0, 0);
        for item in &self.items {
            let now = probe.read(&item.key, &self.fields)?;
            damaged += u64::from(now == item.bad);
            other += u64::from(now != item.good && !may_differ);
            // One sampled record may stand for no other, so only the share counts if the rest can be checked.
            let estimate = if self.population.is_some() { damaged } else { scale(self.records, damaged, size) };
            if damaged * TOLERANCE > size || !self.tolerates(estimate) || other * 2 > size {
                return Ok(false);
            }
        }
        let remaining = self.population.as_ref().map(|all| all.remaining(ids, class)).transpose()?;
        Ok((size > 0 || self.is_connected) && remaining.is_none_or(|it| self.tolerates(it)))
    }

    /// Whether the finding may close while so many records are still damaged.
    const fn tolerates(&self, damaged: u64) -> bool {
        match self.kind {
            // Closing the finding would release the only snapshot that has the record.
            AnomalyKind::Emptied | AnomalyKind::Deleted | AnomalyKind::Dropped => damaged == 0,
            _ => damaged < TOLERANCE && damaged * TOLERANCE <= self.records,
        }
    }

    /// Whether a repair of this damage counts towards a measure.
    pub(super) fn is_undone_by(&self, measure: &Measure) -> bool {
        match self.kind {
            AnomalyKind::Emptied | AnomalyKind::Dropped | AnomalyKind::Deleted => *measure == Measure::Added,
            AnomalyKind::Flood => measure.field().is_none() && *measure != Measure::Added,
            AnomalyKind::Replaced => measure.field().is_none(),
            _ => self.fields.first().zip(measure.field()).is_some_and(|(damaged, field)| {
                damaged.column == field.column && (damaged.member.is_none() || damaged.member == field.member)
            }),
        }
    }

    /// An upper estimate of the records that were repaired between the two snapshots of a pair.
    pub(super) fn newly_repaired(&self, pair: &ClassPair<'_>) -> Result<u64, ViewError> {
        let (mut old, mut new) = (Probe::new(pair.ids, Some(pair.old)), Probe::new(pair.ids, pair.new));
        let (mut repaired, size) = (0, self.items.len() as u64);
        for Item { key, good, .. } in &self.items {
            repaired += u64::from(new.read(key, &self.fields)? == *good && old.read(key, &self.fields)? != *good);
        }
        // The margin covers the sampling error, and records that were edited after their repair.
        Ok(scale(self.records, (repaired * 2).min(size), size))
    }
}

/// The columns that tell a restored record from another one with its key: those that routine work leaves alone.
fn stable_columns(pair: &ClassPair<'_>) -> Result<Vec<FieldName>, ViewError> {
    let example = pair.old.nth(0)?.unwrap_or_default();
    let mut fields = Vec::new();
    for column in &pair.old.schema().columns {
        let (field, value) = (FieldName::new(&column.name, None), ColumnValue::of(column, &example));
        let is_time = matches!(column.codec, Codec::Timestamp | Codec::TimestampZone)
            || value.cell.is_some_and(|cell| cell.wall_time(column.codec).is_some());
        let churn = pair.history.churn(&field, pair.period);
        let is_stable = !is_time && churn < pair.old.entry().records.div_ceil(4);
        if is_stable && pair.rules.counted(&column.name).is_data() && value.object(Some(pair.old)).is_none() {
            fields.push(field);
        }
    }
    Ok(fields)
}

/// Reads digests of records by key.
struct Probe<'a> {
    ids: &'a IdFunctions,
    class: Option<(&'a CachedClass<'a>, TreeReader<'a, SnapshotCache>)>,
}

impl<'a> Probe<'a> {
    fn new(ids: &'a IdFunctions, class: Option<&'a CachedClass<'a>>) -> Self {
        Self { ids, class: class.map(|class| (class, class.reader())) }
    }

    fn read(&mut self, key: &[u8], fields: &[FieldName]) -> Result<Option<u64>, ViewError> {
        let Some((class, reader)) = &mut self.class else { return Ok(None) };
        let Some(found) = class.find(reader, key)? else { return Ok(None) };
        let values = fields.iter().flat_map(|field| field.digest(self.ids, class, &found.record).to_be_bytes());
        Ok(Some(digest(self.ids, &[&values.collect::<Vec<u8>>()])))
    }
}
