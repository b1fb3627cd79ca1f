//! The changes between snapshots that a filter selects, record by record and field by field.
//!
//! ```text
//!  two snapshots ─► differing records ─► filter ─► authors ─► related changes ─► composed with the earlier steps
//! ```
//!
//! A *field* is a column, or a member of the JSON document in a column: `custom_field_data.owner`. A selected change
//! is a pair of rows that differ only in the selected fields.

mod authors;
mod class;
mod filter;
mod notes;
mod related;
mod step;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

pub use class::{ChangedClass, Translation};
pub use filter::{ChangeFilter, ClassFilter, Part, overlaps};
pub use step::Collector;
pub(crate) use step::Step;
use strongroom_connector::row::Row;
use strongroom_connector::source::Finding;
use strongroom_core::codec::Malformed;
use strongroom_core::error::Code;
use strongroom_core::record::KeyError;

use crate::snapshot::integrity::IntegrityError;
use crate::snapshot::key_changes::KeyChanges;
use crate::snapshot::view::{RecordChange, ViewError};

/// The most records that one restore or revert changes. They are held in memory, and locked in the target.
pub const RECORDS_MAX: usize = 250_000;

/// The most bytes of their old and new rows.
pub const ROW_BYTES_MAX: usize = 128 << 20;

/// What the changes are collected for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// To show them. History is included, and no related change is added.
    Inspect,
    /// To take them back.
    Revert,
    /// To make them again.
    Reapply,
}

/// The selected change of one record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecordDelta {
    /// The record without the change; `None` if it was added.
    pub before: Option<Row>,
    /// The record with the change; `None` if it was removed.
    pub after: Option<Row>,
    /// The fields that someone else changed between the same two snapshots. An empty name stands for the record.
    pub mixed: Vec<String>,
    /// Those other authors, as far as they are known.
    pub others: Vec<String>,
    /// In a class without a key: how many further equal rows were added or removed.
    pub(crate) extra_copies: u32,
}

impl RecordDelta {
    /// Whether the record was added, removed or changed.
    pub const fn kind(&self) -> RecordChange {
        match (&self.before, &self.after) {
            (None, _) => RecordChange::Added,
            (_, None) => RecordChange::Removed,
            _ => RecordChange::Changed,
        }
    }

    /// The state to write, and the state in which the target is expected to be.
    pub(crate) fn sides(&self, purpose: Purpose) -> (Option<&Row>, Option<&Row>) {
        let (before, after) = (self.before.as_ref(), self.after.as_ref());
        if purpose == Purpose::Reapply { (after, before) } else { (before, after) }
    }

    pub(crate) fn rows(&self) -> impl Iterator<Item = &Row> {
        self.before.iter().chain(&self.after)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.rows().map(|row| row.as_bytes().len()).sum()
    }

    /// Extends the change by a later one. Unselected changes in between are kept on both sides.
    fn then(&mut self, class: &ChangedClass, later: Self) {
        match (&self.before, &self.after, &later.before) {
            (Some(first), Some(changed), Some(current)) => {
                let is_untouched = &mut |_: &str, is_edited: bool| !is_edited;
                self.before =
                    Some(crate::snapshot::row_merge::merge(&class.schema, first, changed, current, is_untouched));
            }
            (None, Some(added), Some(current)) if !class.edited_fields(added, current).is_empty() => {
                self.mixed.push(String::new());
            }
            (_, None, Some(_)) | (_, Some(_), None) => self.before = later.before,
            _ => {}
        }
        self.after = later.after;
        self.mixed.extend(later.mixed);
        self.others.extend(later.others);
    }
}

/// Changes by the encoded keys of their records. A record of a keyless class is identified by its content.
pub type Deltas = BTreeMap<Vec<u8>, RecordDelta>;

/// The selected changes of one class.
#[non_exhaustive]
pub struct ClassChanges {
    /// The class, in whose schema all rows are.
    pub class: ChangedClass,
    /// The changes.
    pub records: Deltas,
    /// The keys of unselected changes in which a new record may have taken the place of a removed one.
    pub(crate) reused: BTreeSet<Vec<u8>>,
}

impl ClassChanges {
    pub(crate) const fn new(class: ChangedClass) -> Self {
        Self { class, records: Deltas::new(), reused: BTreeSet::new() }
    }

    fn extend(&mut self, later: Deltas) {
        if self.records.is_empty() {
            self.records = later;
            return;
        }
        for (key, delta) in later {
            match self.records.entry(key) {
                Entry::Occupied(mut earlier) => earlier.get_mut().then(&self.class, delta),
                Entry::Vacant(entry) => drop(entry.insert(delta)),
            }
        }
        self.records.retain(|_, delta| delta.before != delta.after);
    }
}

/// The selected changes of a range of snapshots.
#[non_exhaustive]
pub struct ChangeSet {
    /// What they were collected for.
    pub purpose: Purpose,
    /// The changes, by class.
    pub classes: BTreeMap<String, ClassChanges>,
    /// What was left out or added, and why.
    pub findings: Vec<Finding>,
    /// If they are the changes of one transaction: the selector of the wanted state, for suggested commands.
    pub point: Option<String>,
    pub(crate) key_changes: KeyChanges,
}

impl ChangeSet {
    pub(crate) fn new(purpose: Purpose) -> Self {
        Self {
            purpose,
            classes: BTreeMap::new(),
            findings: Vec::new(),
            point: None,
            key_changes: KeyChanges::default(),
        }
    }
}

/// Changes that can't be collected.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ChangeSetError {
    /// A snapshot can't be read.
    #[error(transparent)]
    View(#[from] ViewError),
    /// Its references can't be resolved.
    #[error(transparent)]
    References(#[from] IntegrityError),
    /// The changes exceed the limits.
    #[error(
        "{records} records with {} MiB are selected, and the limit is {RECORDS_MAX} records or {} MiB",
        .bytes >> 20,
        ROW_BYTES_MAX >> 20
    )]
    TooLarge {
        /// The selected records.
        records: usize,
        /// The bytes of their rows.
        bytes: usize,
    },
    /// The filter names authors, and the source does not record them.
    #[error("the source's profile knows no change log that names the changed records")]
    NoChangeLog,
    /// The filter names requests or runs, and the change log has no such ids.
    #[error("the product's change log has no ids of requests or runs")]
    NoChangeIds,
}

impl ChangeSetError {
    /// The stable code.
    pub const fn code(&self) -> Code {
        match self {
            Self::View(error) => error.code(),
            Self::References(error) => error.code(),
            Self::TooLarge { .. } => Code::RestoreTooLarge,
            Self::NoChangeLog | Self::NoChangeIds => Code::Usage,
        }
    }
}

impl From<Malformed> for ChangeSetError {
    fn from(error: Malformed) -> Self {
        Self::View(error.into())
    }
}

impl From<KeyError> for ChangeSetError {
    fn from(error: KeyError) -> Self {
        Self::View(error.into())
    }
}
