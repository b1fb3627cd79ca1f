//! Tells a source's agent what a restore wrote, as keyed digests that the coordinator can carry but not read.
//!
//! The agent uses them to discount the restore's own changes, and to notice when restored records are damaged again.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use strongroom_connector::assigned_ids::has_assigned_ids;
use strongroom_connector::row::{Row, key_columns};
use strongroom_core::codec::{Malformed, Reader};
use strongroom_core::digest::IdFunctions;
use strongroom_core::manifest::{ClassEntry, ManifestBody};
use strongroom_core::record::{ClassSchema, KeyPlan};

use super::CachedClass;
use super::history::Measure;
use super::rules::ClassRules;
use super::values::{BLANK, ColumnValue, FieldName, digest, member_digest};
use crate::repair::partial::{Action, Plan, PlannedClass, Triple};
use crate::snapshot::naming::is_stamp_name;
use crate::snapshot::view::ViewError;

const MARK_BYTES: usize = 21;
const MARKS_MAX: usize = (8 << 10) / MARK_BYTES;

/// The repaired fields of one record that are watched.
const FIELDS_MAX: usize = 6;

/// A recent restore into a source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreWatch {
    /// Identifies the restore.
    pub id: String,
    /// Keyed digests of what it wrote, at most 8 KiB. Empty if it replaced the source with unknown contents.
    pub marks: Vec<u8>,
}

/// What a mark states. The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Tag {
    /// The class was replaced by the tree `key`, which has `value` records.
    Tree = 1,
    /// `value` records were created.
    Created = 2,
    /// `value` records were deleted.
    Deleted = 3,
    /// The column `field` was written in `value` records.
    Written = 4,
    /// The record `key` was missing before the restore.
    Missing = 5,
    /// The record `key` had `value` in `field` before the restore.
    BadValue = 6,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Mark {
    tag: Tag,
    class: u32,
    pub key: u64,
    field: u32,
    value: u32,
}

impl RestoreWatch {
    /// After a full restore of another source's snapshot. The next backup is not compared.
    pub const fn of_full(id: String) -> Self {
        Self { id, marks: Vec::new() }
    }

    /// After a full restore of one of the source's own snapshots.
    pub fn of_snapshot(id: String, body: &ManifestBody, ids: &IdFunctions) -> Self {
        let mut classes: Vec<&ClassEntry> = body.classes.iter().filter(|class| class.captured).collect();
        classes.sort_by_key(|class| std::cmp::Reverse(class.records));
        let marks = classes.into_iter().map(|entry| {
            let value = u32::try_from(entry.records).unwrap_or(u32::MAX);
            Mark { tag: Tag::Tree, class: name(ids, &entry.name), key: tree(ids, entry), field: 0, value }
        });
        Self::encode(id, marks)
    }

    /// After a record restore or a revert. `ids` are those of the source that was written to.
    pub fn of_plan(id: String, plan: &Plan, ids: &IdFunctions) -> Self {
        // One mark even for an empty plan, which must not look like a full restore.
        let mut counts = BTreeMap::from([((Tag::Created, "", ""), 0_u32)]);
        let mut sample = BTreeMap::new();
        for record in plan.records.iter().filter(|record| record.action.is_change()) {
            let (triple, Some(class)) = (&record.triple, plan.class_of(&record.triple)) else { continue };
            let schema = &class.live.schema;
            let mut add = |tag, column| *counts.entry((tag, schema.name.as_str(), column)).or_default() += 1;
            match (record.action, &triple.wanted, &triple.live) {
                (Action::Overwrite, Some(wanted), Some(live)) => {
                    for column in wanted.differing(live, &class.common).into_iter().filter_map(|id| schema.column(id)) {
                        add(Tag::Written, column.name.as_str());
                    }
                }
                (Action::Delete, ..) => add(Tag::Deleted, ""),
                _ => add(Tag::Created, ""),
            }
            sample.insert(digest(ids, &[schema.name.as_bytes(), &triple.key]), (class, triple));
            if sample.len() > MARKS_MAX {
                sample.pop_last();
            }
        }
        let mut counts: Vec<_> = counts.into_iter().collect();
        counts.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
        let counts = counts.into_iter().take(MARKS_MAX / 2).map(|((tag, class, column), value)| Mark {
            tag,
            class: name(ids, class),
            key: 0,
            field: name(ids, column),
            value,
        });
        let records = sample.into_values().filter_map(|(class, triple)| record_marks(ids, class, triple)).flatten();
        Self::encode(id, counts.chain(records))
    }

    fn encode(id: String, all: impl Iterator<Item = Mark>) -> Self {
        let mut marks = Vec::new();
        for mark in all.take(MARKS_MAX) {
            marks.push(mark.tag as u8);
            marks.extend(mark.class.to_be_bytes());
            marks.extend(mark.key.to_be_bytes());
            marks.extend(mark.field.to_be_bytes());
            marks.extend(mark.value.to_be_bytes());
        }
        Self { id, marks }
    }

    /// Whether the restore replaced the whole source.
    pub(super) fn is_full(&self) -> bool {
        self.marks.first().is_none_or(|tag| *tag == Tag::Tree as u8)
    }

    /// The marks of one class. Those of unknown kinds are skipped.
    fn marks_of(&self, ids: &IdFunctions, class: &str) -> impl Iterator<Item = Mark> + use<'_> {
        let decode = |bytes: &[u8]| -> Result<Mark, Malformed> {
            let mut reader = Reader::new(bytes, "restore mark");
            let number = reader.u8()?;
            let tags = [Tag::Tree, Tag::Created, Tag::Deleted, Tag::Written, Tag::Missing, Tag::BadValue];
            let tag = tags.into_iter().find(|tag| *tag as u8 == number).ok_or(reader.malformed())?;
            Ok(Mark { tag, class: reader.u32()?, key: reader.u64()?, field: reader.u32()?, value: reader.u32()? })
        };
        let class = name(ids, class);
        self.marks.chunks(MARK_BYTES).flat_map(decode).filter(move |mark| mark.class == class)
    }

    /// The marks of single records of a class, except for fields of renamed or dropped columns, which would look blank.
    pub(super) fn records_of(&self, ids: &IdFunctions, schema: &ClassSchema) -> Vec<Mark> {
        let columns: BTreeSet<u32> = schema.columns.iter().map(|it| name(ids, &it.name)).collect();
        let marks = || self.marks_of(ids, &schema.name);
        // The mark of a JSON member does not say which column it is in.
        let has_all = marks().all(|mark| mark.tag != Tag::Written || columns.contains(&mark.field));
        let is_checked = |mark: &Mark| mark.tag == Tag::BadValue && (has_all || columns.contains(&mark.field));
        marks().filter(|mark| mark.tag == Tag::Missing || is_checked(mark)).collect()
    }

    /// Whether the restore wrote to a class.
    pub(super) fn wrote(&self, ids: &IdFunctions, class: &str) -> bool {
        self.is_full() || self.marks_of(ids, class).next().is_some()
    }

    /// How much of a count the restore does not explain. `old` is the class before the restore, and `now` is its
    /// current number of records.
    pub(super) fn unexplained(
        &self,
        ids: &IdFunctions,
        old: &ClassEntry,
        now: u64,
        measure: &Measure,
        count: u64,
    ) -> u64 {
        let mut marks = self.marks_of(ids, &old.name);
        if self.is_full() {
            return match (marks.next(), measure) {
                (Some(mark), _) if mark.key == tree(ids, old) => count,
                (Some(mark), Measure::Removed | Measure::Emptied) => {
                    count.min(u64::from(mark.value).saturating_sub(now))
                }
                (Some(mark), Measure::Added) => count.min(now.saturating_sub(mark.value.into())),
                _ => 0,
            };
        }
        let wanted = match measure.field() {
            Some(field) => (Tag::Written, name(ids, &field.column)),
            None => (if *measure == Measure::Added { Tag::Created } else { Tag::Deleted }, name(ids, "")),
        };
        count.saturating_sub(marks.find(|mark| (mark.tag, mark.field) == wanted).map_or(0, |mark| mark.value.into()))
    }
}

/// Describes the damage that a restore repaired in one record; `None` if its key is unknown.
fn record_marks(ids: &IdFunctions, class: &PlannedClass, triple: &Triple) -> Option<Vec<Mark>> {
    let schema = &class.live.schema;
    let key = triple.wanted.as_ref().or(triple.live.as_ref())?.key(&KeyPlan::new(schema)?).ok()?;
    let key = digest(ids, &[schema.name.as_bytes(), &key]);
    let missing = Mark { tag: Tag::Missing, class: name(ids, &schema.name), key, field: 0, value: 0 };
    let mark = |field: &str, value| Mark {
        tag: Tag::BadValue,
        field: name(ids, field),
        value: salted(ids, key, value),
        ..missing
    };
    // The old key of a record stays missing if the server has assigned a new one.
    let keeps_key = !key_columns(schema).iter().filter_map(|id| schema.column(*id)).any(has_assigned_ids);
    let Some(live) = &triple.live else { return keeps_key.then(|| vec![missing]) };
    let Some(wanted) = &triple.wanted else {
        // The longest value tells the deleted record from a new one that reuses its key.
        let column = schema.columns.iter().max_by_key(|column| {
            let cell = ColumnValue::of(column, live.as_bytes()).cell;
            let is_data = cell.is_some_and(|cell| cell.wall_time(column.codec).is_none());
            (is_data, !key_columns(schema).contains(&column.id), cell.map(|cell| cell.bytes.len()))
        })?;
        return Some(vec![mark(&column.name, ColumnValue::of(column, live.as_bytes()).digest(ids))]);
    };
    let written = wanted.differing(live, &class.common);
    let fields = |row: &Row| field_digests(ids, schema, None, row.only(|id| written.contains(&id)).as_bytes());
    let (good, bad) = (fields(wanted), fields(live));
    let names: BTreeSet<&String> = good.keys().chain(bad.keys()).filter(|field| !is_stamp_name(field)).collect();
    let value = |fields: &BTreeMap<String, u64>, field: &str| fields.get(field).copied().unwrap_or(BLANK);
    let repaired = names.into_iter().filter(|field| value(&good, field) != value(&bad, field));
    Some(repaired.take(FIELDS_MAX).map(|field| mark(field, value(&bad, field))).collect())
}

/// The marks whose damage a class shows.
pub(super) fn damaged(
    ids: &IdFunctions,
    class: &CachedClass<'_>,
    rules: &ClassRules<'_>,
    marks: &[Mark],
) -> Result<Vec<Mark>, ViewError> {
    let Some(plan) = KeyPlan::new(class.schema()).filter(|_| !marks.is_empty()) else { return Ok(Vec::new()) };
    let keys: BTreeSet<u64> = marks.iter().map(|mark| mark.key).collect();
    let select = |record: &[u8]| {
        let mut key = Vec::new();
        plan.key_of(record, &mut key)?;
        let key = digest(ids, &[class.name().as_bytes(), &key]);
        Ok(keys.contains(&key).then(|| (key, field_digests(ids, class.schema(), Some(class), record))))
    };
    let mut found = BTreeMap::new();
    class.scan(select, |record| found.extend([record]))?;
    let is_damaged = |mark: &Mark| {
        let Some(fields) = found.get(&mark.key) else { return mark.tag == Tag::Missing };
        let field = fields.iter().find(|(field, _)| name(ids, field) == mark.field);
        mark.tag == Tag::BadValue
            && field.is_none_or(|(field, _)| rules.counted(field).is_data())
            && salted(ids, mark.key, field.map_or(BLANK, |(_, value)| *value)) == mark.value
    };
    Ok(marks.iter().copied().filter(is_damaged).collect())
}

fn field_digests(
    ids: &IdFunctions,
    schema: &ClassSchema,
    class: Option<&CachedClass<'_>>,
    record: &[u8],
) -> BTreeMap<String, u64> {
    let mut fields = BTreeMap::new();
    for column in &schema.columns {
        let value = ColumnValue::of(column, record);
        fields.insert(column.name.clone(), value.digest(ids));
        for (member, value) in value.object(class).unwrap_or_default() {
            fields.insert(FieldName::new(&column.name, Some(&member)).text(), member_digest(ids, Some(&value)));
        }
    }
    fields
}

fn name(ids: &IdFunctions, name: &str) -> u32 {
    (digest(ids, &[name.as_bytes()]) >> 32) as u32
}

/// Hides which records have equal or blank values.
fn salted(ids: &IdFunctions, key: u64, value: u64) -> u32 {
    (digest(ids, &[&key.to_be_bytes(), &value.to_be_bytes()]) >> 32) as u32
}

fn tree(ids: &IdFunctions, class: &ClassEntry) -> u64 {
    digest(ids, &[&class.top.map_or_default(|top| top.id)])
}
