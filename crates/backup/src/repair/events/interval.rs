//! Reads the changes between two snapshots into memory, with access to samples of the earlier one.

use std::cell::OnceCell;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::{Index, IndexMut};
use std::rc::Rc;

use strongroom_connector::row::{Row, key_columns};
use strongroom_core::profile::Profile;
use strongroom_core::record::{ClassSchema, Codec, Column, KeyPlan};

use crate::repair::changeset::{ChangeSetError, ChangedClass, RECORDS_MAX, ROW_BYTES_MAX, RecordDelta, Step};
use crate::snapshot::change_log::{Authors, Authorship};
use crate::snapshot::field::Field;
use crate::snapshot::identity::Identity;
use crate::snapshot::naming::{is_stamp_name, words};
use crate::snapshot::progress::Progress;
use crate::snapshot::soft_deletion::mark_set_by;
use crate::snapshot::values::text;
use crate::snapshot::view::{ObjectStore, SnapshotView, ViewError, not_compared, parse_key};

/// A sample of a class consists of so many evenly spaced runs of so many records.
const SAMPLE_RUNS: u64 = 4;
const RUN_RECORDS: u64 = 1_000;

/// A snapshot, wherever it is stored. Large values of its rows are not loaded.
pub(super) trait Snapshot {
    fn slice(&self, class: &str, positions: std::ops::Range<u64>) -> Result<Vec<Row>, ViewError>;

    /// The rows that have these values as their key.
    fn find(&self, class: &str, keys: &[&str]) -> Result<Vec<Row>, ViewError>;
}

impl<S: ObjectStore> Snapshot for SnapshotView<'_, S>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    fn slice(&self, class: &str, positions: std::ops::Range<u64>) -> Result<Vec<Row>, ViewError> {
        let Ok(class) = self.class(class) else { return Ok(Vec::new()) };
        class.slice(positions)?.iter().map(|record| Ok(Row::from_bytes(record)?)).collect()
    }

    fn find(&self, class: &str, keys: &[&str]) -> Result<Vec<Row>, ViewError> {
        let Ok(class) = self.class(class) else { return Ok(Vec::new()) };
        let (mut reader, mut rows) = (class.reader(), Vec::new());
        let escaped = keys.iter().map(|it| it.replace('%', "%25").replace(',', "%2C"));
        for key in escaped.flat_map(|it| parse_key(class.schema(), &it).unwrap_or_default()) {
            rows.extend(class.find(&mut reader, &key)?.map(|it| Row::from_bytes(&it.record)).transpose()?);
        }
        Ok(rows)
    }
}

/// A class of either snapshot.
pub(super) struct Class {
    pub rules: ChangedClass,
    pub identity: Identity,
    pub label: Option<String>,
    /// Its records in the earlier snapshot.
    pub records: u64,
    /// The columns whose values other records may hold.
    pub identifiers: Vec<Column>,
    sample: OnceCell<Vec<Row>>,
}

impl Class {
    fn new(schema: &ClassSchema, records: u64, profile: Option<&Profile>) -> Self {
        let is_identifier = |it: &&Column| {
            key_columns(schema) == [it.id]
                || ["id", "uuid", "guid"].iter().any(|name| it.name.eq_ignore_ascii_case(name))
        };
        Self {
            rules: ChangedClass::new(schema, profile, None),
            identity: Identity::new(schema, profile),
            label: profile.and_then(|it| it.facts(&schema.name).label),
            records,
            identifiers: schema.columns.iter().filter(is_identifier).cloned().collect(),
            sample: OnceCell::new(),
        }
    }

    pub(super) const fn schema(&self) -> &ClassSchema {
        &self.rules.schema
    }

    pub(super) fn name(&self) -> &str {
        &self.rules.schema.name
    }

    pub(super) fn is_declared_reference(&self, column: &Column) -> bool {
        self.schema().references.iter().any(|it| it.columns.contains(&column.id))
    }

    /// Rows of the earlier snapshot: all of them, unless the class is large.
    pub(super) fn sample(&self, snapshot: &dyn Snapshot) -> Result<&[Row], ViewError> {
        if let Some(rows) = self.sample.get() {
            return Ok(rows);
        }
        let (spacing, mut rows) = ((self.records / SAMPLE_RUNS).max(RUN_RECORDS), Vec::new());
        for start in (0..SAMPLE_RUNS).map(|run| run * spacing).filter(|start| *start < self.records) {
            rows.extend(snapshot.slice(self.name(), start..start + RUN_RECORDS)?);
        }
        Ok(self.sample.get_or_init(|| rows))
    }

    /// Extrapolates a count from the sample to the class.
    pub(super) fn estimate(&self, count: usize) -> u64 {
        count as u64 * self.records / self.sample.get().map_or(1, Vec::len).max(1) as u64
    }
}

/// What happened to a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Fate {
    /// It was deleted.
    Removed,
    /// It was marked as deleted.
    Hidden,
    /// It was created.
    Added,
    /// Its data changed.
    Edited,
    /// Only its modification stamps and computed fields changed.
    Touched,
}

/// Why a change belongs to no event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Bookkeeping {
    /// The profile calls it history, or computed.
    Profiled,
    /// The class behaves like a log or a queue.
    Log,
    /// The class only grew, and is shaped like a log.
    PossibleLog,
    /// It hands out keys.
    Counter,
    /// The record was deleted after the interval, perhaps by a job that cleaned up.
    Later,
}

/// The position of a change in its interval.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ChangeId(pub(super) usize);

/// The change of one record.
pub struct Change {
    pub(super) class: Rc<Class>,
    /// The encoded key or, without one, the whole row.
    pub key: Vec<u8>,
    /// The record before and after.
    pub delta: RecordDelta,
    /// What happened to it.
    pub fate: Fate,
    /// The edited fields, without modification stamps.
    pub fields: Vec<String>,
    /// Its earlier state or, if it was added, its later one.
    pub row: Row,
    pub(super) authors: Vec<Authorship>,
    pub(super) bookkeeping: Option<Bookkeeping>,
}

impl Change {
    pub(super) fn new(class: &Rc<Class>, key: Vec<u8>, delta: RecordDelta, authors: Vec<Authorship>) -> Self {
        let row = delta.rows().next().cloned().unwrap_or_default();
        let bookkeeping = class.rules.is_automatic_record(&row).then_some(Bookkeeping::Profiled);
        let (fate, mut fields) = match (&delta.before, &delta.after) {
            (Some(before), Some(after)) => (Fate::Edited, class.rules.edited_fields(before, after)),
            (None, _) => (Fate::Added, Vec::new()),
            _ => (Fate::Removed, Vec::new()),
        };
        let mut change =
            Self { class: Rc::clone(class), key, delta, fate, fields: Vec::new(), row, authors, bookkeeping };
        fields.retain(|field| !change.is_stamp(field));
        change.fields = fields;
        if fate == Fate::Edited && change.is_hidden() {
            change.fate = Fate::Hidden;
        } else if fate == Fate::Edited && change.fields.is_empty() {
            change.fate = Fate::Touched;
        }
        change
    }

    /// The schema of its rows.
    pub fn schema(&self) -> &ClassSchema {
        self.class.schema()
    }

    /// The record's name. A document is none, whatever its column is called.
    pub fn name(&self) -> Option<String> {
        self.class
            .identity
            .name(self.row.as_bytes())
            .filter(|it| !it.starts_with("[[") && !it.starts_with("[\"") && !it.starts_with("{\""))
    }

    /// A field before and after the change; `None` where it is blank.
    pub(super) fn values(&self, name: &str) -> [Option<String>; 2] {
        let value = |row: &Row| match self.schema().column_named(name) {
            Some(column) => text(column, row),
            None => Field::new(self.schema(), name)?.inline_text(row.as_bytes()),
        };
        let is_filled = |it: &String| !matches!(it.as_str(), "{}" | "[]" | "null" | "\"\"");
        [&self.delta.before, &self.delta.after].map(|row| row.as_ref().and_then(value).filter(is_filled))
    }

    pub(super) fn is_later(&self) -> bool {
        self.bookkeeping == Some(Bookkeeping::Later)
    }

    /// The values by which other records may refer to it.
    pub(super) fn identifiers(&self) -> impl Iterator<Item = String> {
        self.class.identifiers.iter().filter_map(|it| text(it, &self.row))
    }

    pub(super) fn is_blanked(&self, field: &str) -> bool {
        matches!(self.values(field), [Some(_), None])
    }

    fn is_stamp(&self, field: &str) -> bool {
        let is_edit_time = || {
            has_word(field, &["edit", "edited", "mod", "change", "changed", "update", "last"])
                && matches!(self.values(field), [_, Some(value)] if is_time(&value))
        };
        is_stamp_name(field) && !self.is_blanked(field) || is_edit_time()
    }

    fn is_hidden(&self) -> bool {
        let rules = &self.class.rules;
        rules.is_active(self.delta.before.as_ref()) && !rules.is_active(self.delta.after.as_ref())
            || self.fields.iter().any(|field| mark_set_by(field, self.values(field)).is_some())
    }

    /// Whether a field holds what people type, as opposed to a state that an application may set.
    pub(super) fn is_prose(&self, field: &str) -> bool {
        let is_sentence = |it: &String| it.contains(' ') && !it.contains(['{', '[']) && !is_time(it);
        has_word(field, &["name", "hostname", "title", "label", "description", "comment", "comments", "note", "notes"])
            || self.values(field).iter().flatten().any(is_sentence)
    }

    /// Whether it is an edit of nothing but prose.
    pub(super) fn is_manual(&self) -> bool {
        self.fate == Fate::Edited && self.fields.iter().all(|field| self.is_prose(field))
    }
}

pub(super) fn has_word(name: &str, wanted: &[&str]) -> bool {
    words(name).iter().any(|word| wanted.contains(&word.as_str()))
}

pub(super) fn is_count_name(name: &str) -> bool {
    has_word(name, &["count", "total", "size", "num", "number"])
}

/// Whether a text starts with a date, or is a Unix time in seconds or milliseconds from 2017 on.
pub(super) fn is_time(value: &str) -> bool {
    matches!(value.as_bytes(), [b'1' | b'2', _, _, _, b'-', _, _, b'-', ..])
        || matches!(value.parse::<u64>(), Ok(1_500_000_000..3_000_000_000 | 1_500_000_000_000..3_000_000_000_000))
}

pub(super) fn holds_time(column: &Column, row: &Row) -> bool {
    matches!(column.codec, Codec::Timestamp | Codec::TimestampZone) || text(column, row).is_some_and(|it| is_time(&it))
}

/// All changes between two snapshots.
#[derive(Default)]
pub(super) struct Interval {
    pub classes: BTreeMap<String, Rc<Class>>,
    /// Those of one class are adjacent, and so are its later deletions.
    changes: Vec<Change>,
    by_key: HashMap<String, HashMap<Vec<u8>, ChangeId>>,
    /// The classes whose changes exceed the limits of memory.
    pub unread: Vec<String>,
    /// The changed classes whose records can't be matched.
    pub incomparable: Vec<String>,
    /// The changes that the newest snapshot no longer has.
    pub undone: HashSet<ChangeId>,
}

impl Index<ChangeId> for Interval {
    type Output = Change;

    fn index(&self, id: ChangeId) -> &Change {
        self.changes.index(id.0)
    }
}

impl IndexMut<ChangeId> for Interval {
    fn index_mut(&mut self, id: ChangeId) -> &mut Change {
        self.changes.index_mut(id.0)
    }
}

impl Interval {
    /// Reads the smallest classes first, so that a huge log does not crowd out the others.
    pub(super) fn read<S: ObjectStore>(
        before: &SnapshotView<'_, S>,
        after: &SnapshotView<'_, S>,
        profile: Option<&Profile>,
        progress: &Progress,
    ) -> Result<Self, ChangeSetError>
    where
        S::Error: std::error::Error + Send + Sync + 'static,
    {
        let step = Step { before, after, authors: Authors::between(before, after).ok().flatten(), progress };
        let (mut interval, mut differing, incomparable) =
            (Self::default(), BTreeMap::new(), not_compared(before, after));
        for view in before.classes().chain(after.classes()) {
            if interval.classes.contains_key(view.name()) {
                continue;
            }
            let [old, new] = step.sides(view.name()).map(|side| side.map(|it| it.entry()));
            let class = Rc::new(Class::new(view.schema(), old.map_or(0, |it| it.records), profile));
            if incomparable.iter().any(|it| it == view.name()) {
                interval.incomparable.push(view.name().to_owned());
            } else if old.map(|it| it.root) != new.map(|it| it.root) {
                differing.insert((class.records + new.map_or(0, |it| it.records), view.name()), Rc::clone(&class));
            }
            interval.classes.insert(view.name().to_owned(), class);
        }
        let mut total = 0;
        for class in differing.values() {
            let [old, new] = step.sides(class.name());
            let known = old.zip(new).and_then(|(old, new)| new.counted_changes(old.top().ok()?));
            // Equal rows of a keyless class count as one change.
            if known.is_some_and(|it| it.count > RECORDS_MAX) && KeyPlan::new(class.schema()).is_some() {
                interval.unread.push(class.name().to_owned());
                continue;
            }
            let (mut changes, mut bytes) = (Vec::new(), total);
            let read = step.read(&class.rules, &mut |key, delta, authors| {
                bytes += delta.bytes();
                changes.push(Change::new(class, key, delta, authors.to_vec()));
                let records = interval.changes.len() + changes.len();
                let is_too_large = records > RECORDS_MAX || bytes > ROW_BYTES_MAX;
                if is_too_large { Err(ChangeSetError::TooLarge { records, bytes }) } else { Ok(()) }
            });
            if matches!(read, Err(ChangeSetError::TooLarge { .. })) {
                interval.unread.push(class.name().to_owned());
            } else {
                read?;
                total = bytes;
                interval.add(class, changes);
            }
        }
        Ok(interval)
    }

    pub(super) fn add(&mut self, class: &Class, changes: Vec<Change>) {
        let keys = changes.iter().map(|it| it.key.clone()).zip((self.changes.len()..).map(ChangeId));
        self.by_key.entry(class.name().to_owned()).or_default().extend(keys);
        self.changes.extend(changes);
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = ChangeId> + use<> {
        (0..self.changes.len()).map(ChangeId)
    }

    /// The changes of each class that has any.
    pub(super) fn by_class(&self) -> Vec<(Rc<Class>, Vec<ChangeId>)> {
        let mut ids = self.ids();
        let runs = self
            .changes
            .chunk_by(|one, other| Rc::ptr_eq(&one.class, &other.class) && one.is_later() == other.is_later());
        runs.filter_map(|run| Some((Rc::clone(&run.first()?.class), ids.by_ref().take(run.len()).collect()))).collect()
    }

    pub(super) fn find(&self, class: &str, key: &[u8]) -> Option<ChangeId> {
        self.by_key.get(class)?.get(key).copied()
    }

    /// The rows of a class's sample that did not change.
    pub(super) fn unchanged(&self, class: &Class, snapshot: &dyn Snapshot) -> Result<Vec<Row>, ViewError> {
        let plan = KeyPlan::new(class.schema());
        let is_unchanged = |row: &&Row| {
            let key = plan.as_ref().and_then(|plan| row.key(plan).ok());
            self.find(class.name(), key.as_deref().unwrap_or(row.as_bytes())).is_none()
        };
        Ok(class.sample(snapshot)?.iter().filter(is_unchanged).cloned().collect())
    }
}
