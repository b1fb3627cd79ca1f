//! Collects the selected changes from one pair of snapshots after another. Only selected records are kept in memory.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_connector::source::{Finding, Severity};
use strongroom_core::profile::{Profile, Role};
use strongroom_core::record::KeyPlan;

use super::authors::{Share, users};
use super::class::{ChangedClass, Translation};
use super::filter::{ChangeFilter, overlaps};
use super::notes::Note;
use super::related::{Relation, Relations};
use super::{ChangeSet, ChangeSetError, ClassChanges, Deltas, Purpose, RECORDS_MAX, ROW_BYTES_MAX, RecordDelta};
use crate::snapshot::change_log::{Authors, Authorship};
use crate::snapshot::entity::Entities;
use crate::snapshot::identity::{Identity, Likeness};
use crate::snapshot::integrity::snapshot_graph;
use crate::snapshot::key_changes::KeyChanges;
use crate::snapshot::profile::OmittedColumns;
use crate::snapshot::progress::Progress;
use crate::snapshot::row_merge::changed_fields;
use crate::snapshot::values::with_fields_of;
use crate::snapshot::view::{ClassView, ObjectStore, RecordChange, SnapshotView, compare, not_compared};

/// The most authors that a finding names.
const AUTHORS_SHOWN_MAX: usize = 10;

/// Receives a record's key, its change, and its entries in the change log.
type Visit<'v> = dyn FnMut(Vec<u8>, RecordDelta, &[Authorship]) -> Result<(), ChangeSetError> + 'v;

/// Two snapshots.
pub(crate) struct Step<'a, S> {
    pub before: &'a SnapshotView<'a, S>,
    pub after: &'a SnapshotView<'a, S>,
    pub authors: Option<Authors>,
    pub progress: &'a Progress,
}

impl<'a, S: ObjectStore> Step<'a, S>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    pub(crate) fn sides(&self, name: &str) -> [Option<ClassView<'a, S>>; 2] {
        [self.before, self.after].map(|view| view.classes().find(|class| class.name() == name))
    }

    /// Visits the changes of a class. A column that one snapshot lacks counts as unchanged.
    pub(crate) fn read(&self, class: &ChangedClass, visit: &mut Visit<'_>) -> Result<(), ChangeSetError> {
        let (name, plan) = (class.schema.name.as_str(), KeyPlan::new(&class.schema));
        let [old, new] = self.sides(name);
        let [mut from_old, mut from_new] = [&old, &new]
            .map(|it| Translation::new(it.as_ref().map_or(&class.schema, ClassView::schema), &class.schema));
        from_old.missing.extend(OmittedColumns::of(self.before.body()).ids(&class.schema));
        from_new.missing.extend(OmittedColumns::of(self.after.body()).ids(&class.schema));
        let row = |class: Option<&ClassView<'_, S>>, record: Option<&[u8]>| {
            class.zip(record).map(|(class, it)| class.row(it)).transpose()
        };
        // Equal rows of a keyless class follow each other, and are visited as one change.
        let mut held: Option<(Vec<u8>, RecordDelta, Vec<Authorship>)> = None;
        let mut take = |before: Option<&[u8]>, after: Option<&[u8]>| -> Result<(), ChangeSetError> {
            let (before, after) = (row(old.as_ref(), before)?, row(new.as_ref(), after)?);
            let entries = self.authors.as_ref().map(|it| it.of(name, before.as_ref(), after.as_ref())).transpose()?;
            let (mut before, mut after) = (before.map(|it| from_old.apply(&it)), after.map(|it| from_new.apply(&it)));
            if let Some((before, after)) = before.as_mut().zip(after.as_mut()) {
                *before = with_fields_of(before, after, &from_old.missing);
                *after = with_fields_of(after, before, &from_new.missing);
            }
            let Some(row) = before.as_ref().or(after.as_ref()).filter(|_| before != after) else { return Ok(()) };
            let key = plan.as_ref().map_or_else(|| Ok(row.as_bytes().to_vec()), |plan| row.key(plan))?;
            if let Some((_, delta, _)) = held.as_mut().filter(|it| it.1.before == before && it.1.after == after) {
                delta.extra_copies += 1;
                return Ok(());
            }
            let next = (key, RecordDelta { before, after, ..RecordDelta::default() }, entries.unwrap_or_default());
            held.replace(next).map_or(Ok(()), |(key, delta, entries)| visit(key, delta, &entries))
        };
        let mut result = Ok(());
        let mut each = |_: &str, _: RecordChange, before: Option<&[u8]>, after: Option<&[u8]>| {
            if result.is_ok() {
                result = take(before, after);
            }
        };
        compare(self.before, self.after, Some(name), self.progress, Some(&mut each))?;
        result?;
        held.map_or(Ok(()), |(key, delta, entries)| visit(key, delta, &entries))
    }
}

/// The changes of one class in one step.
struct Found {
    class: ChangedClass,
    records: Deltas,
    /// Whether it has changes that are not selected, or only in part.
    has_rest: bool,
    reused: BTreeSet<Vec<u8>>,
    notes: BTreeMap<Note, usize>,
}

/// Builds a [`ChangeSet`].
pub struct Collector<'a, S> {
    reference: &'a SnapshotView<'a, S>,
    profile: Option<&'a Profile>,
    filter: &'a ChangeFilter,
    relations: Relations,
    set: ChangeSet,
    notes: BTreeMap<Note, BTreeMap<String, usize>>,
    authors: BTreeSet<String>,
    /// The number and size of the selected records, including those beyond the limits.
    records: usize,
    bytes: usize,
}

impl<'a, S: ObjectStore> Collector<'a, S>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    /// Starts a collection. All rows get the schemas of `reference`: the first snapshot for a revert, otherwise the last.
    pub fn new(
        reference: &'a SnapshotView<'a, S>,
        profile: Option<&'a Profile>,
        filter: &'a ChangeFilter,
        purpose: Purpose,
    ) -> Result<Self, ChangeSetError> {
        let graph = snapshot_graph(reference, &profile.map_or_default(|it| it.references.clone()))?;
        let relations = Relations::new(graph, Entities::new(reference, profile).into_links().links, profile, purpose);
        let (set, notes, authors) = (ChangeSet::new(purpose), BTreeMap::new(), BTreeSet::new());
        Ok(Self { reference, profile, filter, relations, set, notes, authors, records: 0, bytes: 0 })
    }

    /// Keeps the parts of each key change together, whichever of them the filter selects.
    #[must_use]
    pub fn with_key_changes(mut self, key_changes: KeyChanges) -> Self {
        self.set.key_changes = key_changes;
        self
    }

    /// Adds the changes between two snapshots. Steps are added oldest first.
    pub fn add_step(
        &mut self,
        before: &SnapshotView<'_, S>,
        after: &SnapshotView<'_, S>,
        progress: &Progress,
    ) -> Result<(), ChangeSetError> {
        let mut step = Step { before, after, authors: None, progress };
        if self.filter.names_authors() {
            let authors = Authors::between(before, after)?.ok_or(ChangeSetError::NoChangeLog)?;
            if !self.filter.changes.is_empty() && !authors.has_change_ids() {
                return Err(ChangeSetError::NoChangeIds);
            }
            step.authors = Some(authors);
        } else if self.set.purpose == Purpose::Revert {
            // The log only serves a warning here, so a revert does not depend on it.
            step.authors = Authors::between(before, after).ok().flatten();
        }
        let first = if self.set.purpose == Purpose::Inspect { before } else { self.reference };
        for side in [before, after] {
            for (class, column) in OmittedColumns::differing(first.body(), side.body()).columns() {
                self.report(Severity::Warning, class, format!("{column} is not compared, because a snapshot omits it"));
            }
        }
        let mut all = self.differing_classes(&step);
        for found in &mut all {
            self.select(&step, found)?;
            if self.filter.names_authors()
                && step.authors.as_ref().is_some_and(|it| it.knows_only_last_editor(&found.class.schema.name))
            {
                found.notes.insert(Note::LastEditor, found.records.len());
            }
        }
        if self.set.purpose != Purpose::Inspect && self.is_within_limits() && all.iter().any(|it| it.has_rest) {
            self.add_related(&step, &mut all)?;
            while self.is_within_limits() && self.complete_key_changes(&step, &mut all)? {
                self.add_related(&step, &mut all)?;
            }
        }
        for Found { class, records, reused, mut notes, .. } in all {
            notes.insert(Note::Reused, reused.len());
            for (note, count) in notes.into_iter().filter(|(_, count)| *count > 0) {
                *self.notes.entry(note).or_default().entry(class.schema.name.clone()).or_default() += count;
            }
            let changes = self.set.classes.entry(class.schema.name.clone());
            let changes = changes.or_insert_with(|| ClassChanges::new(class));
            changes.extend(records);
            changes.reused.extend(reused);
        }
        if self.is_within_limits() {
            let deltas = || self.set.classes.values().flat_map(|it| it.records.values());
            (self.records, self.bytes) = (deltas().count(), deltas().map(RecordDelta::bytes).sum());
        }
        Ok(())
    }

    /// The changes of all steps.
    pub fn finish(mut self) -> Result<ChangeSet, ChangeSetError> {
        if !self.is_within_limits() {
            return Err(ChangeSetError::TooLarge { records: self.records, bytes: self.bytes });
        }
        self.set.classes.retain(|_, changes| !changes.records.is_empty());
        for (note, classes) in std::mem::take(&mut self.notes) {
            let (severity, subject, message) = note.describe();
            let counts: Vec<String> = classes.iter().map(|(class, count)| format!("{count} in {class}")).collect();
            self.report(severity, subject, format!("{message}: {}", counts.join(", ")));
        }
        let authors = Vec::from_iter(std::mem::take(&mut self.authors));
        let (is_empty, names) = (self.set.classes.is_empty(), authors.join(", "));
        if is_empty && !authors.is_empty() {
            self.report(Severity::Warning, "change log", format!("no change matches. Its entries are by {names}"));
        } else if is_empty && !self.filter.is_all() && self.set.purpose != Purpose::Inspect {
            self.report(
                Severity::Warning,
                "filter",
                "no change in the range matches; a diff of the snapshots shows them all",
            );
        } else if authors.len() > 1 && !self.filter.names_authors() {
            let message =
                format!("the selected changes are by several users: {names}. --by USER keeps the others' work");
            self.report(Severity::Warning, "change log", message);
        }
        Ok(self.set)
    }

    /// History is never reverted, and has no authors of its own.
    fn skips_history(&self) -> bool {
        self.set.purpose != Purpose::Inspect || self.filter.names_authors()
    }

    const fn is_within_limits(&self) -> bool {
        self.records <= RECORDS_MAX && self.bytes <= ROW_BYTES_MAX
    }

    fn report(&mut self, severity: Severity, subject: &str, message: impl Into<String>) {
        let finding = Finding { severity, subject: subject.to_owned(), message: message.into() };
        if !self.set.findings.contains(&finding) {
            self.set.findings.push(finding);
        }
    }

    fn differing_classes(&mut self, step: &Step<'_, S>) -> Vec<Found> {
        let names: BTreeSet<&str> = step.before.classes().chain(step.after.classes()).map(|it| it.name()).collect();
        let (incomparable, purpose, mut all) = (not_compared(step.before, step.after), self.set.purpose, Vec::new());
        for name in names {
            let [old, new] = step.sides(name);
            if old.as_ref().map(|it| it.entry().root) == new.as_ref().map(|it| it.entry().root) {
                continue;
            }
            let own = self.reference.classes().find(|it| it.name() == name).map(|it| it.schema());
            let earlier = self.set.classes.get(name).map(|it| &it.class.schema);
            let Some(schema) = own.or(earlier).or(old.as_ref().or(new.as_ref()).map(ClassView::schema)) else {
                continue;
            };
            let mut class = ChangedClass::new(schema, self.profile, self.filter.of(name));
            let is_guarded = purpose != Purpose::Inspect && !class.is_named();
            let skips_history = self.skips_history() && !class.is_named() && !self.filter.records.contains_key(name);
            class.filter.take_if(|_| skips_history && !matches!(class.role, Role::Curated | Role::Discovered));
            if incomparable.iter().any(|it| it == name) {
                if class.filter.is_some() {
                    self.report(Severity::Incomplete, name, "it can't be compared; a diff of the snapshots shows why");
                }
                continue;
            }
            // The class may have existed all along, outside the scope of the backup.
            if class.filter.take_if(|_| is_guarded && own.is_none()).is_some() {
                let message = "only one of the snapshots has this class. Name it with --class to delete its records";
                self.report(Severity::Warning, name, message);
            }
            let unshared = old.iter().chain(&new).flat_map(|it| Translation::new(it.schema(), &class.schema).unshared);
            class.unshared = unshared.collect();
            let unshared: BTreeSet<String> = class
                .unshared
                .clone()
                .into_iter()
                .filter(|it| class.filter.as_ref().is_some_and(|filter| filter.selects(it)))
                .collect();
            if !unshared.is_empty() {
                let is_lost = purpose != Purpose::Inspect
                    && unshared.iter().any(|it| class.schema.column_named(it).is_some() && !class.is_automatic(it));
                let message = format!(
                    "columns that were added or dropped are not compared: {}. Once the target has such a column, \
                     `strongroom restore --field` fills it",
                    Vec::from_iter(unshared).join(", ")
                );
                self.report(if is_lost { Severity::Incomplete } else { Severity::Warning }, name, message);
            }
            all.push(Found {
                has_rest: class.filter.is_none(),
                class,
                records: Deltas::new(),
                reused: BTreeSet::new(),
                notes: BTreeMap::new(),
            });
        }
        all
    }

    /// The part of a change that the filter selects.
    fn selected(&self, class: &ChangedClass, key: &[u8], delta: &RecordDelta) -> Option<RecordDelta> {
        let (filter, purpose) = (class.filter.as_ref()?, self.set.purpose);
        let is_in_part = self.filter.part.is_none_or(|part| part.contains(key));
        if let Some(records) = self.filter.records.get(&class.schema.name) {
            let fields = records.get(key).filter(|_| is_in_part)?;
            let whole = (delta.kind() != RecordChange::Changed).then(|| delta.clone());
            return whole
                .or_else(|| class.narrow(delta, purpose, &|field| fields.iter().any(|it| overlaps(it, field))));
        }
        let is_wanted = is_in_part
            && self.filter.keys.get(&class.schema.name).is_none_or(|keys| keys.contains(key))
            && !(self.skips_history() && class.is_history(delta))
            && filter.matches(&delta.rows().map(|row| (&class.schema, row)).collect::<Vec<_>>());
        if !is_wanted || filter.kinds.contains(&delta.kind()) {
            return is_wanted.then(|| delta.clone());
        }
        class.narrow(delta, purpose, &|field| filter.selects(field))
    }

    fn select(&mut self, step: &Step<'_, S>, found: &mut Found) -> Result<(), ChangeSetError> {
        let Found { class, records, has_rest, notes, .. } = found;
        if class.filter.is_none() {
            return Ok(());
        }
        step.read(class, &mut |key, delta, entries| {
            let mut selected = self.selected(class, &key, &delta);
            if let Some(change) = selected.as_ref().filter(|_| !entries.is_empty()) {
                let room = AUTHORS_SHOWN_MAX.saturating_sub(self.authors.len());
                self.authors.extend(users(class, change, entries).take(room));
            }
            if let Some(change) = selected.take_if(|_| self.filter.names_authors()) {
                let is_edit = change.before.as_ref().zip(change.after.as_ref());
                let is_edit = is_edit.is_none_or(|(before, after)| !class.edited_fields(before, after).is_empty());
                match self.filter.share(class, change, entries, self.set.purpose) {
                    Share::Own(share) => {
                        *notes.entry(Note::EditedBefore).or_default() +=
                            usize::from(share.mixed.is_empty() && !share.others.is_empty());
                        selected = Some(share);
                    }
                    Share::Unknown => *notes.entry(Note::NoAuthor).or_default() += usize::from(is_edit),
                    Share::Hidden => *notes.entry(Note::Hidden).or_default() += 1,
                    Share::Foreign => {}
                }
            }
            *has_rest |= selected.as_ref() != Some(&delta);
            if let Some(selected) = selected {
                self.keep(records, key, selected);
            }
            Ok(())
        })
    }

    fn keep(&mut self, records: &mut Deltas, key: Vec<u8>, delta: RecordDelta) {
        if !records.contains_key(&key) {
            self.records += 1;
            self.bytes += delta.bytes();
        }
        if self.is_within_limits() {
            records.insert(key, delta);
        }
    }

    /// Adds the rest of each key change that is selected in part. Returns whether that has added records.
    fn complete_key_changes(&mut self, step: &Step<'_, S>, all: &mut [Found]) -> Result<bool, ChangeSetError> {
        let (mut groups, before) = (BTreeSet::new(), self.records);
        for Found { class, records, .. } in all.iter() {
            groups
                .extend(records.values().flat_map(|delta| self.set.key_changes.groups_of(&class.schema, delta.rows())));
        }
        for Found { class, records, notes, .. } in all.iter_mut().filter(|it| it.has_rest && !groups.is_empty()) {
            if class.filter.is_none() && records.is_empty() {
                continue;
            }
            step.read(class, &mut |key, delta, _| {
                if self.set.key_changes.groups_of(&class.schema, delta.rows()).any(|group| groups.contains(&group)) {
                    *notes.entry(Note::Related).or_default() += usize::from(!records.contains_key(&key));
                    self.keep(records, key, delta);
                }
                Ok(())
            })?;
        }
        Ok(self.records > before)
    }

    /// Reads the unselected changes again and again, until no more of them belong to the selected ones.
    fn add_related(&mut self, step: &Step<'_, S>, all: &mut [Found]) -> Result<(), ChangeSetError> {
        for found in all.iter() {
            found.records.iter().try_for_each(|(key, delta)| self.relations.add(&found.class, key, delta, false))?;
        }
        let mut extent = 0;
        while self.relations.extent() > extent && self.is_within_limits() {
            extent = self.relations.extent();
            for found in all.iter_mut().filter(|found| found.has_rest) {
                self.add_related_of(step, found)?;
            }
        }
        self.relations.clear();
        Ok(())
    }

    /// Whether the record with the highest key was removed, after which some engines give out old keys again.
    fn has_freed_keys(&self, class: &ChangedClass, records: &Deltas) -> Result<bool, ChangeSetError> {
        let highest = records.values().rev().find(|it| it.after.is_none()).and_then(|it| it.before.as_ref());
        let Some((highest, view)) = highest.zip(self.reference.class(&class.schema.name).ok()) else {
            return Ok(false);
        };
        let last = view.nth(view.entry().records.saturating_sub(1))?.map(|it| view.row(&it)).transpose()?;
        Ok(last.as_ref() == Some(highest))
    }

    fn add_related_of(&mut self, step: &Step<'_, S>, found: &mut Found) -> Result<(), ChangeSetError> {
        let (Found { class, records, reused, notes, .. }, purpose) = (found, self.set.purpose);
        let identity = self.has_freed_keys(class, records)?.then(|| Identity::new(&class.schema, self.profile));
        notes.remove(&Note::Neighbour);
        step.read(class, &mut |key, delta, entries| {
            let known = records.get(&key);
            if known.is_some_and(|it| it.rows().eq(delta.rows())) || class.is_history(&delta) {
                return Ok(());
            }
            if let (Some(identity), Some(before), Some(after), None) = (&identity, &delta.before, &delta.after, known)
                && identity.compare(before.as_bytes(), after.as_bytes()) != Likeness::Same
            {
                reused.insert(key.clone());
            }
            let entries = if self.filter.names_authors() { entries } else { &[] };
            let Some(relation) = self.relations.of(class, &key, &delta)? else { return Ok(()) };
            let is_needed = matches!(relation, Relation::Needed);
            let mut fields = match relation {
                Relation::Neighbour => {
                    if !self.filter.covers_in_some_part(&class.schema.name, delta.kind()) {
                        *notes.entry(Note::Neighbour).or_default() += 1;
                    }
                    return Ok(());
                }
                Relation::Columns(columns) => columns,
                Relation::Part | Relation::Needed => class.rule.deleted.iter().map(|it| it.field.clone()).collect(),
            };
            let related = class.narrow(&delta, purpose, &|field| fields.iter().any(|it| overlaps(it, field)));
            let Some(mut related) = related.or_else(|| (delta.kind() != RecordChange::Changed).then(|| delta.clone()))
            else {
                return Ok(());
            };
            match self.filter.share(class, related.clone(), entries, purpose) {
                Share::Foreign | Share::Hidden => return Ok(()),
                Share::Unknown if known.is_none() && self.selected(class, &key, &delta).is_some() => {
                    notes.entry(Note::NoAuthor).and_modify(|count| *count = count.saturating_sub(1));
                }
                Share::Own(share) => (related.mixed, related.others) = (share.mixed, share.others),
                Share::Unknown => {}
            }
            if let Some(known @ RecordDelta { before: Some(before), after: Some(after), .. }) = known {
                fields.extend(changed_fields(&class.schema, before, after));
                let both = RecordDelta { before: delta.before, after: delta.after, ..known.clone() };
                related = class
                    .narrow(&both, purpose, &|field| fields.iter().any(|it| overlaps(it, field)))
                    .unwrap_or(related);
            }
            *notes.entry(Note::Related).or_default() += usize::from(known.is_none());
            self.relations.add(class, &key, &related, is_needed)?;
            self.keep(records, key, related);
            Ok(())
        })
    }
}
