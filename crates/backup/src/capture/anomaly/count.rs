//! Counts the changes between two trees of a class, exactly or from a sample of the leaves that differ.

use std::collections::BTreeMap;

use strongroom_core::digest::IdFunctions;
use strongroom_core::record::{Cell, CellKind, Codec, Column, ColumnId, KeyPlan, keyless_key};
use strongroom_core::tree::diff::{Change, KeyRange, diff_stretch, differing_leaves};

use super::damage::{FINGERPRINTS_MAX, fingerprint};
use super::history::{History, MEASURES_MAX, Measure, Period};
use super::rules::{ClassRules, Counted};
use super::values::{BLANK, ColumnValue, FieldName, Object, cells, is_blank_member};
use super::{CachedClass, scale};
use crate::snapshot::cache::SnapshotCache;
use crate::snapshot::field::Field;
use crate::snapshot::tree_builder::Counters;
use crate::snapshot::view::ViewError;
use crate::snapshot::view::parallel::in_order;

/// A sample has at least this many leaves, and at least one in this many.
const SAMPLE_LEAVES: usize = 32;

/// Leaves that one thread compares at a time. Neighbours share compressed frames.
const LEAVES_AT_ONCE: usize = 64;
/// The same for changes that are at hand.
const RECORDS_AT_ONCE: usize = 2048;

/// The most fingerprints that all measures of a class hold while it is not known which are suspect.
const FINGERPRINTS_HELD_MAX: u64 = 4 * FINGERPRINTS_MAX;

/// Keys that are kept for each measure, to recognise a repair later.
pub(super) const KEYS_MAX: usize = 128;

/// The records that one measure counts.
#[derive(Default)]
pub(super) struct Count {
    pub records: u64,
    /// The keys with the smallest digests, which are a uniform sample.
    pub keys: BTreeMap<u64, Vec<u8>>,
    /// In an exact count of a class with a key: one for each record, within the limits.
    pub fingerprints: Vec<u64>,
}

/// The changes of one class.
#[derive(Default)]
pub(super) struct Counts {
    pub measures: BTreeMap<Measure, Count>,
    /// All differing records that were read.
    pub totals: Counters,
    /// One in this many leaves was read. The counts are exact if it is 1.
    pub step: u64,
    fingerprints: u64,
}

/// The changes in some leaves.
#[derive(Default)]
struct Batch {
    totals: Counters,
    records: Vec<Classified>,
}

/// A record that some measures count.
struct Classified {
    key: Vec<u8>,
    /// The digest of the key.
    rank: u64,
    /// Each with the record's fingerprint, if one is needed.
    measures: Vec<(Measure, Option<u64>)>,
}

impl Counts {
    fn add(&mut self, batch: Batch) {
        self.totals.added += batch.totals.added;
        self.totals.removed += batch.totals.removed;
        self.totals.changed += batch.totals.changed;
        for Classified { key, rank, measures } in batch.records {
            for (measure, fingerprint) in measures {
                let is_open_ended = matches!(measure, Measure::RemovedOfKind(_))
                    || measure.field().is_some_and(|field| field.member.is_some());
                if is_open_ended && self.measures.len() >= MEASURES_MAX && !self.measures.contains_key(&measure) {
                    continue;
                }
                let Count { records, keys, fingerprints } = self.measures.entry(measure).or_default();
                *records += 1;
                let has_room = *records <= FINGERPRINTS_MAX && self.fingerprints < FINGERPRINTS_HELD_MAX;
                fingerprints.extend(fingerprint.filter(|_| has_room).inspect(|_| self.fingerprints += 1));
                if keys.len() < KEYS_MAX || keys.last_key_value().is_some_and(|(last, _)| rank < *last) {
                    keys.insert(rank, key.clone());
                    if keys.len() > KEYS_MAX {
                        keys.pop_last();
                    }
                }
            }
        }
    }
}

/// A class in two consecutive snapshots, with the same key in both.
pub(super) struct ClassPair<'a> {
    pub ids: &'a IdFunctions,
    pub old: &'a CachedClass<'a>,
    /// `None` if the class was dropped.
    pub new: Option<&'a CachedClass<'a>>,
    pub rules: &'a ClassRules<'a>,
    pub history: &'a History,
    pub period: Period,
}

impl ClassPair<'_> {
    /// Counts the changes. If `may_sample` is set and many leaves differ, the counts are estimates.
    pub(super) fn count(&self, may_sample: bool) -> Result<Counts, ViewError> {
        let unreadable = |error| ViewError::read::<SnapshotCache>(self.old.name(), error);
        let (old_top, new_top) = (self.old.top()?, self.new.map(CachedClass::top).transpose()?.flatten());
        let leaves = differing_leaves(&self.old.reader(), old_top, new_top).map_err(unreadable)?;
        let stretches = leaves.stretches(1);
        let step = if may_sample { (stretches.len() / SAMPLE_LEAVES).clamp(1, SAMPLE_LEAVES) } else { 1 };
        let sample: Vec<_> = stretches.iter().skip(step / 2).step_by(step).collect();
        let (classifier, mut counts) = (Classifier::new(self, step == 1), Counts::default());
        if let Some(known) = self.new.and_then(|new| new.known_changes(old_top)).filter(|_| step == 1) {
            let classify = |changes: &&[Change<'_>]| {
                let mut batch = Batch::default();
                changes.iter().for_each(|change| classifier.visit(*change, &mut batch));
                batch
            };
            let changes: Vec<_> = known.changes().collect();
            let mut add = |batch| {
                counts.add(batch);
                Ok::<_, ViewError>(())
            };
            in_order(&changes.chunks(RECORDS_AT_ONCE).collect::<Vec<_>>(), || classify, &mut add)?;
            return Ok(Counts { step: 1, ..counts });
        }
        let worker = || {
            let (mut reader, classifier) = (self.old.reader(), &classifier);
            move |stretches: &&[&KeyRange<'_>]| {
                let mut batch = Batch::default();
                let mut visit = |change: Change<'_>| classifier.visit(change, &mut batch);
                stretches.iter().try_for_each(|it| diff_stretch(&mut reader, it, &mut visit)).map(|()| batch)
            }
        };
        let tasks: Vec<_> = sample.chunks(LEAVES_AT_ONCE).collect();
        in_order(&tasks, worker, |batch| batch.map(|it| counts.add(it))).map_err(unreadable)?;
        for count in counts.measures.values_mut() {
            count.records = scale(count.records, stretches.len() as u64, sample.len() as u64);
        }
        Ok(Counts { step: step as u64, ..counts })
    }

    /// Visits each measure of each changed record, with the record's newest state.
    pub(super) fn for_each_change(&self, mut visit: impl FnMut(&Measure, &[u8])) -> Result<(), ViewError> {
        let unreadable = |error| ViewError::read::<SnapshotCache>(self.old.name(), error);
        let (mut reader, classifier) = (self.old.reader(), Classifier::new(self, false));
        let new_top = self.new.map(CachedClass::top).transpose()?.flatten();
        let mut each = |change: Change<'_>| {
            let (Change::Added(record) | Change::Removed(record) | Change::Changed(_, record)) = change;
            classifier.measures(change).iter().for_each(|measure| visit(measure, record));
        };
        let leaves = differing_leaves(&reader, self.old.top()?, new_top).map_err(unreadable)?;
        for stretch in &leaves.stretches(1) {
            diff_stretch(&mut reader, stretch, &mut each).map_err(unreadable)?;
        }
        Ok(())
    }

    /// How many old records had a value in the measure's field, or were of its kind; `None` if more than `most`.
    pub(super) fn population(&self, measure: &Measure, most: u64) -> Result<Option<u64>, ViewError> {
        let is_member = |record: &[u8]| match measure {
            Measure::RemovedOfKind(kind) => self.kind_of(record).as_ref() == Some(kind),
            _ => measure.field().is_some_and(|field| field.digest(self.ids, self.old, record) != BLANK),
        };
        let mut found = 0;
        let walked = self.old.reader().for_each_leaf(self.old.top()?, &mut |leaf| {
            let records = (0..leaf.len()).map(|at| leaf.record(at));
            found += records.filter(|record| !self.is_history(self.old, record) && is_member(record)).count() as u64;
            if found > most { Err(()) } else { Ok(()) }
        });
        Ok(walked.map_err(|error| ViewError::read::<SnapshotCache>(self.old.name(), error))?.ok().map(|()| found))
    }

    fn kind_of(&self, record: &[u8]) -> Option<String> {
        text(self.old, record, self.rules.record.kind_column.as_ref()?)
    }

    fn is_history(&self, class: &CachedClass<'_>, record: &[u8]) -> bool {
        self.rules.record.is_history(|field| text(class, record, field))
    }

    /// The flag with which a change marks its record as deleted, if it does.
    fn soft_deletion(&self, new: &CachedClass<'_>, before: &[u8], after: &[u8]) -> Option<FieldName> {
        let rule = self.rules.record.deleted.as_ref()?;
        if !rule.is_set(|field| text(new, after, field)) || rule.is_set(|field| text(self.old, before, field)) {
            return None;
        }
        let mut steps = rule.field.split('.');
        Some(FieldName::new(&new.schema().column_ignoring_case(steps.next()?)?.name, steps.next()))
    }

    /// Whether a value is a time within the period.
    fn is_current_time(&self, value: ColumnValue<'_>) -> bool {
        value.cell.and_then(|cell| cell.wall_time(value.codec)).is_some_and(|time| self.period.is_current(time))
    }
}

fn text(class: &CachedClass<'_>, record: &[u8], field: &str) -> Option<String> {
    Field::new(class.schema(), field)?.text(class, record).ok()?
}

/// Finds the measures that count a change.
struct Classifier<'a> {
    pair: &'a ClassPair<'a>,
    key_plan: Option<KeyPlan>,
    /// The columns that both snapshots have, with the same type.
    columns: Vec<(&'a Column, Counted)>,
    is_exact: bool,
}

impl<'a> Classifier<'a> {
    fn new(pair: &'a ClassPair<'a>, is_exact: bool) -> Self {
        let old = pair.old.schema();
        let is_common = |new: &&Column| old.column(new.id).is_some_and(|it| it.source_type == new.source_type);
        let columns = pair.new.iter().flat_map(|new| &new.schema().columns).filter(is_common);
        let columns = columns.map(|column| (column, pair.rules.counted(&column.name))).collect();
        Self { pair, key_plan: KeyPlan::new(old), columns, is_exact }
    }

    fn visit(&self, change: Change<'_>, Batch { totals, records }: &mut Batch) {
        let (record, total) = match change {
            Change::Added(record) => (record, &mut totals.added),
            Change::Removed(record) => (record, &mut totals.removed),
            Change::Changed(_, record) => (record, &mut totals.changed),
        };
        *total += 1;
        let (measures, &ClassPair { ids, old, new, .. }) = (self.measures(change), self.pair);
        if measures.is_empty() {
            return;
        }
        let mut key = Vec::new();
        let has_key = self.key_plan.as_ref().is_some_and(|plan| plan.key_of(record, &mut key).is_ok());
        if !has_key {
            key = keyless_key(ids.record(record), 0).to_vec();
        }
        let rank = ids.border(u8::MAX, &key);
        let with_fingerprint = |measure: Measure| {
            let is_needed = self.is_exact && has_key && measure != Measure::Added;
            let fingerprint = is_needed.then(|| fingerprint(ids, new.unwrap_or(old), measure.field(), rank, record));
            (measure, fingerprint)
        };
        records.push(Classified { key, rank, measures: measures.into_iter().map(with_fingerprint).collect() });
    }

    fn measures(&self, change: Change<'_>) -> Vec<Measure> {
        let (pair, new) = (self.pair, self.pair.new.unwrap_or(self.pair.old));
        match change {
            Change::Added(record) if !pair.is_history(new, record) => vec![Measure::Added],
            Change::Removed(record) if !pair.is_history(pair.old, record) => {
                pair.kind_of(record).map(Measure::RemovedOfKind).into_iter().chain([Measure::Removed]).collect()
            }
            Change::Changed(before, after) if !pair.is_history(pair.old, before) => {
                self.changed_fields(new, before, after)
            }
            _ => Vec::new(),
        }
    }

    fn changed_fields(&self, new: &CachedClass<'_>, before: &[u8], after: &[u8]) -> Vec<Measure> {
        let mut measures = Vec::new();
        let mut sides = [before, after].map(|record| cells(record).peekable());
        for (column, counted) in &self.columns {
            let [was, is] = sides.each_mut().map(|cells| {
                while cells.next_if(|cell| cell.column < column.id).is_some() {}
                ColumnValue { codec: column.codec, cell: cells.next_if(|cell| cell.column == column.id) }
            });
            if was.cell == is.cell || *counted == Counted::Never {
                continue;
            }
            if was.is_blank() && (is.is_blank() || self.pair.history.new_columns.contains_key(&column.name)) {
                continue;
            }
            if !is.is_blank()
                && let Some(old_object) = was.object(Some(self.pair.old))
                && let Some(new_object) = is.object(Some(new))
            {
                self.changed_members(&column.name, &old_object, &new_object, &mut measures);
            } else {
                self.classify(FieldName::new(&column.name, None), counted.given(was.is_blank()), is, &mut measures);
            }
        }
        if let Some(flag) = self.pair.soft_deletion(new, before, after) {
            measures.retain(|measure| measure.field() != Some(&flag));
            measures.push(Measure::SoftDeleted(flag));
        }
        measures
    }

    /// A new member is not counted: it is the JSON equivalent of a new column.
    fn changed_members(&self, column: &str, old: &Object, new: &Object, measures: &mut Vec<Measure>) {
        for (member, was) in old {
            let is = new.get(member);
            if is == Some(was) || is_blank_member(is) && is_blank_member(Some(was)) {
                continue;
            }
            let field = FieldName::new(column, Some(member));
            let counted = self.pair.rules.counted(&field.text()).given(is_blank_member(Some(was)));
            let text = is.filter(|_| !is_blank_member(is)).map(ToString::to_string);
            let bytes = text.as_ref().map(|text| text.trim_matches('"').as_bytes());
            let cell = bytes.map(|bytes| Cell { column: ColumnId(1), kind: CellKind::Text, bytes });
            self.classify(field, counted, ColumnValue { codec: Codec::Text, cell }, measures);
        }
    }

    fn classify(&self, field: FieldName, counted: Counted, value: ColumnValue<'_>, measures: &mut Vec<Measure>) {
        match counted {
            Counted::Never => {}
            _ if value.is_blank() => measures.extend([Measure::Blanked(field.clone()), Measure::Changed(field)]),
            Counted::Always => measures.push(Measure::Changed(field)),
            _ => {
                let is_data = counted.is_data() && !self.pair.is_current_time(value);
                measures.extend(is_data.then_some(Measure::Changed(field)));
            }
        }
    }
}
