//! The plan of a partial restore, record by record, as a value that can be shown before it is executed.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_connector::caveat::Caveat;
use strongroom_connector::live::LiveClass;
use strongroom_connector::row::Row;
use strongroom_connector::source::Finding;
use strongroom_core::record::ColumnId;

pub(super) use super::conflict::Conflict;
use crate::snapshot::view::FieldValue;

/// Keys that a finding lists.
const KEYS_SHOWN_MAX: usize = 10;

/// Why a record is in a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// It was asked for, by itself or with its class.
    Asked,
    /// A record that was asked for needs it.
    Needed,
    /// It belongs to a record that was asked for.
    Owned,
    /// It has survived a deletion that cleared or flagged some of its fields. Only those are written.
    Relinked,
    /// Its change is reverted or reapplied. If it exists, only the changed fields are written.
    Reverted,
    /// Single fields of it were asked for.
    Field,
}

/// What is known of a record's last common state with the target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Base {
    /// Nothing.
    Unknown,
    /// The record, or that there was none.
    Known(Option<Row>),
}

/// One record in its three states.
#[derive(Clone, Debug)]
pub struct Triple {
    /// The position of its class.
    pub class: usize,
    /// Its encoded key.
    pub key: Vec<u8>,
    /// Its key as people write it.
    pub key_text: String,
    /// Why it is in.
    pub origin: Origin,
    /// As it should be; nothing if it should not be there.
    pub wanted: Option<Row>,
    /// As it last was on both sides.
    pub base: Base,
    /// As the target has it.
    pub live: Option<Row>,
}

impl Triple {
    /// Whether only some fields of an existing record are written, so that edits of the others don't matter.
    pub const fn is_by_field(&self) -> bool {
        matches!(self.origin, Origin::Relinked | Origin::Reverted | Origin::Field)
            && self.wanted.is_some()
            && self.live.is_some()
    }

    /// Whether it writes nothing that the agreed triple does not show.
    fn is_within(&self, agreed: &Self, common: &[ColumnId]) -> bool {
        let rows = [&self.wanted, &self.live, &agreed.wanted, &agreed.live];
        (self.live == agreed.live && self.wanted == agreed.wanted)
            || matches!(rows, [Some(wanted), Some(live), Some(shown), Some(seen)] if self.is_by_field() && {
                let written = wanted.differing(live, common);
                wanted.differing(shown, &written).is_empty() && live.differing(seen, &written).is_empty()
            })
    }
}

/// A class of a restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedClass {
    /// As the target has it.
    pub live: LiveClass,
    /// Columns that both sides have: those that are compared and written.
    pub common: Vec<ColumnId>,
    /// Whether all of it was asked for.
    pub is_whole: bool,
}

/// What is done with a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Action {
    /// The target lacks it: it is made.
    Create,
    /// The target has it otherwise: what differs is put back.
    Overwrite,
    /// The target has it and should not: it goes.
    Delete,
    /// Nothing: it is as it should be.
    Unchanged,
    /// Nothing: the target has it otherwise, and only what is missing was asked for.
    Kept,
    /// Nothing: it has conflicts, and such records are to be left as they are.
    Skipped,
}

impl Action {
    /// Whether something is written.
    pub const fn is_change(self) -> bool {
        matches!(self, Self::Create | Self::Overwrite | Self::Delete)
    }

    /// The word for documents.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Create => "create",
            Self::Overwrite => "overwrite",
            Self::Delete => "delete",
            Self::Unchanged => "unchanged",
            Self::Kept => "kept",
            Self::Skipped => "skipped",
        }
    }
}

/// One field in its three states.
#[derive(Clone, Debug, PartialEq)]
pub struct FieldStates {
    /// The column.
    pub name: String,
    /// As it should be.
    pub wanted: FieldValue,
    /// As it last was on both sides, if that is known.
    pub base: Option<FieldValue>,
    /// As the target has it.
    pub live: FieldValue,
}

/// What is done where records have conflicts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnConflict {
    /// Nothing is restored.
    Stop,
    /// The record is left as it is.
    Skip,
    /// The record is written all the same.
    Overwrite,
}

/// What a restore may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    /// With records that were changed since.
    pub changed: OnConflict,
    /// With records that can't be written: stop or skip.
    pub blocked: OnConflict,
    /// Whether a record that the target lacks may be made although both sides had it: what restores are for.
    pub remake: bool,
    /// Whether records that others need are put back where the target has them otherwise.
    pub overwrite_needed: bool,
}

/// One record of a plan.
#[derive(Clone, Debug)]
pub struct PlannedRecord {
    /// The record in its three states.
    pub triple: Triple,
    /// What is done with it.
    pub action: Action,
    /// What speaks against it.
    pub conflicts: Vec<Conflict>,
}

/// One step of writing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Sets columns to NULL before all other writes, which releases a referenced record or a unique value.
    Loosen {
        /// Its position.
        record: usize,
        /// The referring columns.
        columns: Vec<ColumnId>,
    },
    /// Writes a record, all but the columns that come later.
    Write {
        /// Its position.
        record: usize,
        /// Columns that stay NULL until what they refer to is there.
        late: Vec<ColumnId>,
    },
    /// Fills in what was left NULL.
    Fill {
        /// Its position.
        record: usize,
        /// The columns.
        columns: Vec<ColumnId>,
    },
    /// Deletes a record.
    Delete {
        /// Its position.
        record: usize,
    },
}

impl Step {
    /// The position of its record.
    pub(super) const fn record(&self) -> usize {
        let (Self::Loosen { record, .. }
        | Self::Write { record, .. }
        | Self::Fill { record, .. }
        | Self::Delete { record }) = self;
        *record
    }
}

/// What a partial restore would do.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    /// The classes.
    pub classes: Vec<PlannedClass>,
    /// The records that differ, have conflicts, or were named.
    pub records: Vec<PlannedRecord>,
    /// The steps, in the order of writing.
    pub steps: Vec<Step>,
    /// Records of whole classes that are as they should be, by the class's number.
    pub unchanged: BTreeMap<usize, u64>,
    /// Records of whole classes that the snapshot lacks and that are left.
    pub extra: u64,
    /// References of written records that lead nowhere in the snapshot either.
    pub references_broken: u64,
    /// What a person should know.
    pub findings: Vec<Finding>,
    /// Why nothing can be done at all.
    pub refusals: Vec<String>,
    /// Whether conflicts stop it.
    pub is_stopped: bool,
}

impl Plan {
    /// How many records have this action.
    pub fn count(&self, action: Action) -> u64 {
        self.records.iter().filter(|record| record.action == action).count() as u64
    }

    /// Rows that are written and read back when it is carried out, each as often as it is touched.
    pub fn rows(&self) -> u64 {
        let written = self.records.iter().filter(|record| record.action.is_change());
        (self.steps.len() + written.count()) as u64
    }

    /// Whether it can be carried out.
    pub fn is_possible(&self) -> bool {
        self.refusals.is_empty() && !self.is_stopped
    }

    /// Whether it re-creates dropped tables or columns, or drops them again.
    #[doc(hidden)]
    pub fn changes_definitions(&self) -> bool {
        self.definition_changes().next().is_some()
    }

    /// The findings that name those tables and columns.
    #[doc(hidden)]
    pub fn definition_changes(&self) -> impl Iterator<Item = &Finding> {
        self.findings.iter().filter(|it| Caveat::of(&it.message) == Some(Caveat::ChangesDefinition))
    }

    /// Whether something that is there would be overwritten or deleted. Filling a cleared field is neither.
    pub fn is_destructive(&self) -> bool {
        let replaces = |it: &PlannedRecord| matches!(it.action, Action::Overwrite | Action::Delete);
        self.records.iter().any(|it| replaces(it) && it.triple.origin != Origin::Relinked)
    }

    /// Whether records would be written that refer to what is not there.
    pub fn leaves_dangling(&self) -> bool {
        let dangles = |conflict: &Conflict| matches!(conflict, Conflict::Dangling { .. });
        self.records.iter().any(|record| record.action.is_change() && record.conflicts.iter().any(dangles))
    }

    /// Whether carrying it out would do the same as carrying out the other.
    pub fn is_same(&self, other: &Self) -> bool {
        let same = |(one, two): (&PlannedRecord, &PlannedRecord)| {
            (one.action, one.triple.class, &one.triple.key) == (two.action, two.triple.class, &two.triple.key)
                && self.class_of(&one.triple).is_some_and(|class| one.triple.is_within(&two.triple, &class.common))
                && one.conflicts == two.conflicts
        };
        self.classes == other.classes
            && self.steps == other.steps
            && self.refusals == other.refusals
            && self.records.len() == other.records.len()
            && self.records.iter().zip(&other.records).all(same)
    }

    /// Warnings about the records that keep their conflicting fields while the others are written.
    pub(super) fn partly_written(&self) -> Vec<Finding> {
        let mut groups: BTreeMap<&str, (BTreeSet<&str>, Vec<&str>)> = BTreeMap::new();
        let is_partial = |it: &&PlannedRecord| it.action.is_change() && it.conflicts.iter().any(Conflict::is_avoided);
        for record in self.records.iter().filter(is_partial) {
            let Some(class) = self.class_of(&record.triple) else { continue };
            let (kept, keys) = groups.entry(class.live.schema.name.as_str()).or_default();
            keys.push(record.triple.key_text.as_str());
            for conflict in &record.conflicts {
                if let Conflict::Edited { fields, .. } | Conflict::MixedAuthors { fields, .. } = conflict {
                    kept.extend(fields.iter().map(String::as_str));
                }
            }
        }
        let findings = groups.into_iter().map(|(class, (kept, mut keys))| {
            let count = keys.len();
            keys.truncate(KEYS_SHOWN_MAX);
            keys.extend((count > KEYS_SHOWN_MAX).then_some("…"));
            let message = format!(
                "partly written: in {count} of its records ({}), conflicting values of {} are kept while the other \
                 fields are written. Check that they fit together, or add --on-conflict overwrite",
                keys.join("; "),
                Vec::from_iter(kept).join(", ")
            );
            Finding::warning(class, message)
        });
        findings.collect()
    }

    /// The names of the classes in which records are written.
    pub fn written_classes(&self) -> Vec<&str> {
        let changed = self.records.iter().filter(|record| record.action.is_change());
        let classes: BTreeSet<&str> =
            changed.filter_map(|record| Some(self.class_of(&record.triple)?.live.schema.name.as_str())).collect();
        classes.into_iter().collect()
    }

    /// The class of a record.
    pub fn class_of(&self, triple: &Triple) -> Option<&PlannedClass> {
        self.classes.get(triple.class)
    }

    /// A record as people name it.
    pub fn name_of(&self, triple: &Triple) -> String {
        let class = self.class_of(triple).map_or("", |class| class.live.schema.name.as_str());
        format!("{class}:{}", triple.key_text)
    }

    /// The fields in which a record's target differs from what it should be, or from what it last was.
    pub fn fields(&self, triple: &Triple) -> Vec<FieldStates> {
        let Some(class) = self.class_of(triple) else { return Vec::new() };
        let (Some(wanted), Some(live)) = (&triple.wanted, &triple.live) else { return Vec::new() };
        let schema = &class.live.schema;
        let base = match &triple.base {
            Base::Known(Some(base)) => Some(base),
            _ => None,
        };
        let mut columns = wanted.differing(live, &class.common);
        let since = base.map_or_default(|base| base.differing(live, &class.common));
        columns.extend(since.into_iter().filter(|column| !columns.contains(column)).collect::<Vec<_>>());
        let states = |column: &ColumnId| FieldStates {
            name: schema.column(*column).map_or_default(|column| column.name.clone()),
            wanted: wanted.shown(schema, *column),
            base: base.map(|base| base.shown(schema, *column)),
            live: live.shown(schema, *column),
        };
        columns.iter().map(states).collect()
    }
}
