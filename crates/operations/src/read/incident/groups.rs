//! Sorts the changes of one class into groups: added records, deleted records, and one for each changed field.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_backup::capture::comparison::{Anomaly, AnomalyKind};
use strongroom_backup::repair::changeset::{ChangedClass, ClassFilter, overlaps};
use strongroom_backup::snapshot::change_log::Authorship;
use strongroom_backup::snapshot::view::RecordChange;
use strongroom_connector::row::Row;
use strongroom_core::record::ClassSchema;
use strongroom_core::time::{Interval, WallTime};

use super::selection::{Groups, group_id};

/// The most groups of a class. Further JSON members, whose names may be data, count as their column.
const GROUPS_MAX: usize = 200;

/// An entry of the product's change log.
pub(super) type Entry = (Option<WallTime>, Authorship);

/// Changes of one kind, which are selected together.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ChangeGroup {
    /// What a selection calls it.
    pub id: String,
    /// The class.
    pub class: String,
    /// What happened to the records.
    pub kind: RecordChange,
    /// The changed field. For other kinds, `column=value` if only such records are suspect, or else empty.
    pub detail: String,
    /// The number of records.
    pub records: u64,
    /// The same for each author.
    pub users: BTreeMap<String, u64>,
    /// The times of the first and the last change, if the change log has them.
    pub period: Option<Interval>,
    /// Whether it made the later snapshot suspect.
    pub is_suspect: bool,
    /// Whether it is the application's bookkeeping, such as a time stamp or a log entry.
    pub is_automatic: bool,
    /// Whether it is selected.
    pub is_selected: bool,
}

impl ChangeGroup {
    /// Whether a log entry of one of its records is about this change.
    pub(super) fn is_subject_of(&self, entry: &Authorship) -> bool {
        if self.kind == RecordChange::Changed {
            entry.fields.as_ref().is_none_or(|fields| fields.iter().any(|it| overlaps(it, &self.detail)))
        } else {
            entry.kind.is_none_or(|kind| kind == self.kind)
        }
    }

    fn count(&mut self, entries: &[Entry]) {
        self.records += 1;
        let mut users = BTreeSet::new();
        for (time, entry) in entries {
            if self.is_subject_of(entry) {
                users.extend(&entry.user);
                let instant = time.map(|it| Interval { lo: it, hi: it });
                self.period = self.period.into_iter().chain(instant).reduce(Interval::hull);
            }
        }
        for user in users {
            *self.users.entry(user.clone()).or_default() += 1;
        }
    }
}

pub(super) const fn word(kind: RecordChange) -> &'static str {
    match kind {
        RecordChange::Added => "added",
        RecordChange::Removed => "removed",
        RecordChange::Changed => "changed",
    }
}

fn explains(anomaly: &Anomaly, kind: RecordChange, detail: &str) -> bool {
    match (kind, anomaly.kind) {
        (RecordChange::Changed, _) => anomaly.field.as_ref().is_some_and(|it| overlaps(it, detail)),
        (RecordChange::Removed, AnomalyKind::Emptied | AnomalyKind::Deleted)
        | (RecordChange::Added, AnomalyKind::Flood)
        | (_, AnomalyKind::Replaced) => anomaly.filter.as_deref().unwrap_or_default() == detail,
        _ => false,
    }
}

/// The groups of one class.
pub(super) struct ClassGroups<'a> {
    pub(super) class: ChangedClass,
    pub(super) anomalies: Vec<&'a Anomaly>,
    pub(super) wanted: &'a Groups,
    pub(super) groups: Vec<ChangeGroup>,
}

impl ClassGroups<'_> {
    /// The condition of the anomaly that an added or deleted record belongs to.
    pub(super) fn condition(&self, kind: RecordChange, schema: &ClassSchema, row: &Row) -> String {
        let is_met = |condition: &&String| {
            let mut filter = ClassFilter::default();
            filter
                .conditions
                .extend(condition.split_once('=').map(|(name, it)| (name.to_owned(), vec![it.to_owned()])));
            filter.matches(&[(schema, row)])
        };
        let conditions = self.anomalies.iter().map(|it| it.filter.as_ref().filter(|own| explains(it, kind, own)));
        conditions.flatten().find(is_met).cloned().unwrap_or_default()
    }

    /// Replaces the JSON members for which there is no room by their columns.
    pub(super) fn limit(&self, fields: &mut Vec<String>) {
        if self.groups.len() >= GROUPS_MAX {
            for field in fields.iter_mut().filter(|field| self.groups.iter().all(|it| it.detail != **field)) {
                field.truncate(field.find('.').unwrap_or(field.len()));
            }
            fields.sort();
            fields.dedup();
        }
    }

    /// Counts one change, and returns its group.
    pub(super) fn add(
        &mut self,
        kind: RecordChange,
        detail: &str,
        is_history: bool,
        entries: &[Entry],
    ) -> Option<&ChangeGroup> {
        let is_automatic = is_history || (kind == RecordChange::Changed && self.class.is_automatic(detail));
        let known =
            self.groups.iter().position(|it| (it.kind, it.is_automatic) == (kind, is_automatic) && it.detail == detail);
        let at = known.unwrap_or(self.groups.len());
        if known.is_none() {
            self.groups.push(self.new_group(kind, detail, is_automatic));
        }
        let group = self.groups.get_mut(at)?;
        group.count(entries);
        Some(group)
    }

    fn new_group(&self, kind: RecordChange, detail: &str, is_automatic: bool) -> ChangeGroup {
        let class = self.class.schema.name.clone();
        let id = group_id(&class, word(kind), detail);
        let is_suspect = self.anomalies.iter().any(|it| explains(it, kind, detail));
        let is_selected = match self.wanted {
            Groups::Suspect => is_suspect,
            Groups::Edits => !is_automatic,
            Groups::Class(name) => *name == class,
            Groups::Listed(ids) => ids.contains(&id),
        };
        let (detail, users) = (detail.to_owned(), BTreeMap::new());
        ChangeGroup { id, class, kind, detail, records: 0, users, period: None, is_suspect, is_automatic, is_selected }
    }
}
