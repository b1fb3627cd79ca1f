//! Attributes the changes between two snapshots to users and requests.
//!
//! The evidence for a record, the best first: its own log entries, those of the record that it belongs to, the deletion
//! of a record that it referred to, and its last-modifier columns.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet, HashMap};

use strongroom_connector::row::{Row, key_columns};
use strongroom_core::profile::{LastModified, LogRule, LoggedWith, RecordRule, names_class};
use strongroom_core::record::ClassSchema;
use strongroom_core::time::WallTime;

use super::authorship::Authorship;
use super::entries::{EntryIndex, IndexedEntry};
use super::log::{ChangeLog, column_field, stated_time};
use super::values::{MemberDigests, RowValues, has_one_spelling, is_within};
use crate::snapshot::profile::current_profile_of;
use crate::snapshot::view::{ObjectStore, RecordChange, SnapshotView, ViewError};

/// Changes with their times.
type Dated = Vec<(Option<WallTime>, Authorship)>;

/// The authors of the changes between two snapshots of one source.
pub struct Authors {
    logs: Vec<EntryIndex>,
    /// Whether the times of all logs are independent of the application's time zone.
    has_absolute_times: bool,
    classes: HashMap<String, AttributedClass>,
}

#[derive(Default)]
struct AttributedClass {
    before: Option<ClassSchema>,
    after: Option<ClassSchema>,
    rule: RecordRule,
}

impl Authors {
    /// Reads the log entries that are new in `after`. Returns `None` if the profile knows neither a log that names
    /// records nor last-modifier columns.
    pub fn between<S: ObjectStore>(
        before: &SnapshotView<'_, S>,
        after: &SnapshotView<'_, S>,
    ) -> Result<Option<Self>, ViewError>
    where
        S::Error: std::error::Error + Send + Sync + 'static,
    {
        let Some(profile) = current_profile_of(after)? else { return Ok(None) };
        let owners: Vec<_> = profile.records.iter().flat_map(|rule| &rule.logged_with).collect();
        let (earlier, mut logs) = (ChangeLog::of_profile(before, &profile)?, Vec::new());
        let mut has_absolute_times = true;
        for log in ChangeLog::of_profile(after, &profile)?.iter().filter(|log| log.names_records()) {
            let column = log.class.schema().column_ignoring_case(&log.changes.time);
            let index = EntryIndex::read(before, after, &earlier, log, &owners)?;
            has_absolute_times &= index.has_offsets
                || log.changes.unit.is_some()
                || column.is_some_and(|it| it.source_type.contains("with time zone"));
            logs.push(index);
        }
        let mut classes: HashMap<String, AttributedClass> = HashMap::new();
        for class in before.classes() {
            classes.entry(class.name().to_owned()).or_default().before = Some(class.schema().clone());
        }
        for class in after.classes() {
            classes.entry(class.name().to_owned()).or_default().after = Some(class.schema().clone());
        }
        for (name, class) in &mut classes {
            class.rule = RecordRule::of(&profile.records, name);
        }
        let is_known = !logs.is_empty() || classes.values().any(|class| class.rule.modified.is_some());
        Ok(is_known.then_some(Self { logs, has_absolute_times, classes }))
    }

    /// Whether changes have the id of a request or run.
    pub fn has_change_ids(&self) -> bool {
        self.logs.iter().any(|log| log.rule.change.is_some())
    }

    /// Whether the product records only the last editor of a class's records, so that earlier edits count as theirs.
    pub fn knows_only_last_editor(&self, class: &str) -> bool {
        let modified = self.classes.get(class).and_then(|class| class.rule.modified.as_ref());
        modified.is_some_and(|rule| rule.count.is_none())
    }

    /// The logged changes of one record, the oldest first. Each row is in its own snapshot's schema.
    pub fn of(&self, class: &str, before: Option<&Row>, after: Option<&Row>) -> Result<Vec<Authorship>, ViewError> {
        Ok(self.dated(class, before, after)?.into_iter().map(|(_, authorship)| authorship).collect())
    }

    /// The same with their times, if the log has them with a zone.
    pub fn dated(&self, class: &str, before: Option<&Row>, after: Option<&Row>) -> Result<Dated, ViewError> {
        let unknown = || ViewError::NoClass { name: class.to_owned(), close: Vec::new() };
        let class = self.classes.get(class).ok_or_else(unknown)?;
        let [before, after] = [(&class.before, before), (&class.after, after)]
            .map(|(schema, row)| Some(RowValues::new(schema.as_ref()?, row?.clone())));
        let Some(schema) = after.as_ref().or(before.as_ref()).map(|row| row.schema) else { return Ok(Vec::new()) };
        let mut record = ChangedRow { schema, rule: &class.rule, before, after, digests: OnceCell::new() };
        if class.rule.is_history(|field| record.text(field)) {
            return Ok(Vec::new());
        }
        let mut found = Dated::new();
        for log in &self.logs {
            found.extend(record.changes_in(log));
        }
        if let Some(rule) = class.rule.modified.as_ref().filter(|_| found.is_empty()) {
            return Ok(record.last_edit(rule).into_iter().map(|it| (None, it)).collect());
        }
        found.sort_by_key(|(time, _)| *time);
        found.dedup();
        Ok(found.into_iter().map(|(time, it)| (time.filter(|_| self.has_absolute_times), it)).collect())
    }
}

/// A record that differs between the snapshots.
struct ChangedRow<'a> {
    schema: &'a ClassSchema,
    rule: &'a RecordRule,
    before: Option<RowValues<'a>>,
    after: Option<RowValues<'a>>,
    digests: OnceCell<[MemberDigests; 2]>,
}

impl ChangedRow<'_> {
    /// The newest value of a field.
    fn text(&mut self, field: &str) -> Option<String> {
        self.after.iter_mut().chain(&mut self.before).find_map(|row| row.text(field))
    }

    /// A field before and after.
    fn both(&mut self, field: &str) -> [Option<String>; 2] {
        [&mut self.before, &mut self.after].map(|row| row.as_mut()?.text(field))
    }

    fn digests(&self) -> &[MemberDigests; 2] {
        let digests = || [&self.before, &self.after].map(|row| row.as_ref().map_or_default(RowValues::digests));
        self.digests.get_or_init(digests)
    }

    fn key(&mut self) -> Vec<String> {
        let schema = self.schema;
        key_columns(schema).iter().filter_map(|id| self.text(&schema.column(*id)?.name)).collect()
    }

    fn changes_in(&mut self, log: &EntryIndex) -> Dated {
        if log.rule.r#type.is_none() {
            return if log.class == self.schema.name { self.versions(log) } else { Vec::new() };
        }
        let key = self.key();
        let entries = log.of(Some(&self.schema.name), &key);
        let mut found = self.logged(&log.rule, entries.iter());
        if found.is_empty() {
            found = self.inherited(log, &key);
        } else if self.before.is_some() && self.after.is_some() {
            let mut fields = self.contradicted(&log.rule, entries);
            fields.retain(|field| found.iter().any(|(_, it)| it.fields.iter().flatten().any(|it| it == field)));
            if !fields.is_empty() {
                let (kind, fields) = (Some(RecordChange::Changed), Some(Vec::from_iter(fields)));
                found.push((None, Authorship { user: None, change: None, kind, fields }));
            }
        }
        if !found.iter().any(|(_, it)| it.kind == Some(RecordChange::Removed)) {
            found.extend(self.cascaded(log));
        }
        found
    }

    /// For a log that keeps versions. The version that the earlier snapshot has is not a change.
    fn versions(&mut self, log: &EntryIndex) -> Dated {
        let key: Vec<String> = log.rule.id.iter().filter_map(|field| self.text(field)).collect();
        let [time, _] = self.both(&log.changes.time);
        let time = time.and_then(|text| stated_time(&text, log.changes.unit)).map(|time| time.lo);
        let [user, _] = log.changes.user.as_ref().map_or_default(|field| self.both(field));
        let is_new = |entry: &&IndexedEntry| (entry.time, entry.user.as_deref()) != (time, user.as_ref());
        let mut found = self.logged(&log.rule, log.of(Some(&log.class), &key).iter().filter(is_new));
        for (at, (_, it)) in found.iter_mut().enumerate() {
            it.kind = Some(if at == 0 && self.before.is_none() { RecordChange::Added } else { RecordChange::Changed });
        }
        found
    }

    /// The record's own entries, without those that changed nothing in it.
    fn logged<'e>(&self, rule: &LogRule, entries: impl Iterator<Item = &'e IndexedEntry>) -> Dated {
        let (mut found, mut previous) = (Dated::new(), None);
        for entry in entries {
            let state = entry.state();
            let fields = match (&entry.members, &state) {
                _ if matches!(entry.kind, Some(RecordChange::Added | RecordChange::Removed)) => None,
                (Some(members), _) => Some(self.fields(rule, members)),
                (None, Some(state)) => self.fields_of_state(rule, previous.as_ref(), state),
                (None, None) => None,
            };
            previous = state;
            if fields.as_ref().is_none_or(|fields| !fields.is_empty()) {
                found.push((entry.time, entry.authorship(entry.kind, fields)));
            }
        }
        found
    }

    /// The fields whose logged values don't lead from the earlier snapshot to the later one. Someone has changed them
    /// without a log entry.
    fn contradicted(&self, rule: &LogRule, entries: &[IndexedEntry]) -> BTreeSet<String> {
        let [before, after] = self.digests();
        let comparable = |member: &String| {
            let field = self.field(rule, member)?;
            let column = self.schema.column_named(field.split('.').next()?)?;
            // A log has as one text what the row's digests treat as a document.
            let is_document = [before, after].iter().any(|row| !row.0.contains_key(&field) && row.has(&field));
            (has_one_spelling(column) && !is_document).then_some(field)
        };
        let (mut logged, mut baseline, mut fields) = (BTreeMap::new(), Some(before), BTreeSet::new());
        for entry in entries {
            if entry.members.is_none() || entry.kind.is_some_and(|kind| kind != RecordChange::Changed) {
                let state = entry.state().unwrap_or_default();
                logged = state.0.iter().filter_map(|(member, digest)| Some((comparable(member)?, *digest))).collect();
                baseline = None;
            }
            for (member, edit) in entry.members.as_deref().into_iter().flatten().zip(&entry.edits) {
                let Some(field) = comparable(member) else { continue };
                let expected = logged.insert(field.clone(), edit.new).or_else(|| Some(baseline?.at(&field)));
                if expected.zip(edit.old).is_some_and(|(expected, old)| expected != old) {
                    fields.insert(field);
                }
            }
        }
        fields.extend(logged.into_iter().filter(|(field, digest)| after.at(field) != *digest).map(|(field, _)| field));
        fields
    }

    /// The field that the log means by a name.
    fn field(&self, rule: &LogRule, member: &str) -> Option<String> {
        let head = member.split('.').next().unwrap_or(member);
        let document = rule.document.as_ref().and_then(|name| self.schema.column_ignoring_case(name));
        let holder = document.filter(|it| self.digests().iter().any(|row| row.has(&format!("{}.{head}", it.name))));
        holder.map(|it| format!("{}.{member}", it.name)).or_else(|| column_field(rule, self.schema, member))
    }

    fn fields(&self, rule: &LogRule, members: &[String]) -> Vec<String> {
        members.iter().filter_map(|it| self.field(rule, it)).filter(|it| !self.rule.is_stamp(it)).collect()
    }

    /// The fields in which a logged state differs from the previous one, or else from the earlier snapshot.
    fn fields_of_state(
        &self,
        rule: &LogRule,
        previous: Option<&MemberDigests>,
        state: &MemberDigests,
    ) -> Option<Vec<String>> {
        if let Some(previous) = previous {
            return Some(self.fields(rule, &previous.differences(state)));
        }
        self.before.as_ref()?;
        let logged = state.0.iter().filter_map(|(member, digest)| Some((self.field(rule, member)?, *digest)));
        let (logged, [before, after]) = (MemberDigests(logged.collect()), self.digests());
        let mut fields = before.differences(after);
        fields.retain(|field| !self.rule.is_stamp(field) && before.at(field) != logged.at(field));
        Some(fields)
    }

    /// The entries of the records that this one belongs to.
    fn inherited(&mut self, log: &EntryIndex, key: &[String]) -> Dated {
        let (schema, rule, mut found) = (self.schema, self.rule, Dated::new());
        let is_nested = log.rule.nested.keys().any(|class| names_class(class, &schema.name));
        for owner in &rule.logged_with {
            for entries in self.owner_entries(log, owner).unwrap_or_default() {
                found.extend(if is_nested {
                    self.nested(&log.rule, entries, key)
                } else {
                    self.concerning(log, entries, &owner.fields)
                });
            }
        }
        // The table of a many-to-many field is named after its owner and the field.
        for reference in schema.references.iter().filter(|_| rule.logged_with.is_empty()) {
            let field = schema.name.strip_prefix(&reference.class).and_then(|rest| rest.strip_prefix('_'));
            let Some(field) = field else { continue };
            let key: Vec<_> = reference.columns.iter().filter_map(|id| self.text(&schema.column(*id)?.name)).collect();
            found.extend(self.concerning(log, log.of(Some(&reference.class), &key), &[field.to_owned()]));
        }
        found
    }

    fn owner_entries<'l>(&mut self, log: &'l EntryIndex, owner: &LoggedWith) -> Option<Vec<&'l [IndexedEntry]>> {
        let value = self.text(&owner.column)?;
        let class = match (&owner.class, &owner.r#type) {
            (Some(class), _) => Some(log.types.named(class)?),
            (None, Some(column)) => Some(log.types.class(&self.text(column)?)?),
            (None, None) => None,
        };
        let shorter =
            owner.below.iter().flat_map(|it| value.rmatch_indices(it.as_str())).filter_map(|it| value.get(..it.0));
        let mut owners = std::iter::once(value.as_str()).chain(shorter).map(|value| match &owner.equals {
            Some(column) => log.by_alias(column, value),
            None => vec![log.of(class, &[value.to_owned()])],
        });
        owners.find(|owners| owners.iter().any(|entries| !entries.is_empty()))
    }

    /// The entries of an owner that may have changed one of some members.
    fn concerning(&self, log: &EntryIndex, entries: &[IndexedEntry], wanted: &[String]) -> Dated {
        let (mut found, mut previous) = (Dated::new(), None::<MemberDigests>);
        for entry in entries {
            let state = entry.state();
            let members =
                entry.members.as_deref().cloned().or_else(|| Some(previous.as_ref()?.differences(state.as_ref()?)));
            previous = state;
            let is_wanted = |member: &String| wanted.iter().any(|it| is_within(member, it));
            let is_concerned = match (entry.kind, members) {
                (Some(RecordChange::Removed), _) => self.before.is_some(),
                _ if wanted.is_empty() => true,
                (_, Some(members)) => members.iter().any(is_wanted),
                (_, None) => !wanted.iter().all(|member| log.kept(entry, member)),
            };
            found.extend(is_concerned.then(|| (entry.time, entry.authorship(None, None))));
        }
        found
    }

    /// For a record that its owner's entries list in full.
    fn nested(&mut self, rule: &LogRule, entries: &[IndexedEntry], key: &[String]) -> Dated {
        let deleted = self.rule.deleted.as_ref();
        let mut was_listed =
            self.before.as_mut().is_some_and(|row| !deleted.is_some_and(|it| it.is_set(|field| row.text(field))));
        let (mut found, mut previous) = (Dated::new(), None);
        for entry in entries.iter().filter(|entry| entry.state().is_some()) {
            let state = entry.nested_state(key);
            let change = match (&state, was_listed) {
                (Some(state), true) => {
                    let fields = self.fields_of_state(rule, previous.as_ref(), state).filter(|it| !it.is_empty());
                    fields.map(|fields| entry.authorship(Some(RecordChange::Changed), Some(fields)))
                }
                (Some(_), false) => Some(entry.authorship(self.before.is_none().then_some(RecordChange::Added), None)),
                (None, true) => Some(
                    entry.authorship(None, deleted.filter(|_| self.after.is_some()).map(|it| vec![it.field.clone()])),
                ),
                (None, false) => None,
            };
            found.extend(change.map(|change| (entry.time, change)));
            (was_listed, previous) = (state.is_some(), state);
        }
        found
    }

    /// The deletions of referenced records, which removed this one or cleared its reference.
    fn cascaded(&mut self, log: &EntryIndex) -> Dated {
        let (schema, mut found) = (self.schema, Dated::new());
        for reference in &schema.references {
            let [column] = reference.columns[..] else { continue };
            let Some(column) = schema.column(column).map(|column| &column.name) else { continue };
            let [Some(key), None] = self.both(column) else { continue };
            let cleared = std::iter::once(column).chain(self.rule.cleared_with.get(column).into_iter().flatten());
            let fields = self.after.is_some().then(|| cleared.cloned().collect());
            let deletion =
                log.of(Some(&reference.class), &[key]).iter().find(|it| it.kind == Some(RecordChange::Removed));
            found.extend(deletion.map(|entry| (entry.time, entry.authorship(None, fields))));
        }
        found
    }

    /// The last editor, after an unknown one if the record counts several edits.
    fn last_edit(&mut self, rule: &LastModified) -> Vec<Authorship> {
        let ([old_user, user], [old_time, time]) = (self.both(&rule.by), self.both(&rule.at));
        let counts = rule.count.as_ref().map_or_default(|field| self.both(field));
        let [old_count, count] = counts.map(|count| count.and_then(|text| text.parse::<u64>().ok()));
        if user.is_none() || (&old_user, old_time, old_count) == (&user, time, count) {
            return Vec::new();
        }
        let first = if self.before.is_none() { RecordChange::Added } else { RecordChange::Changed };
        let edit = |user, kind| Authorship { user, change: None, kind: Some(kind), fields: None };
        // Some connectors store the value as JSON.
        let user = user.map(|user| serde_json::from_str::<String>(&user).unwrap_or(user));
        if count > Some(old_count.map_or(0, |count| count.saturating_add(1))) {
            return vec![edit(None, first), edit(user, RecordChange::Changed)];
        }
        vec![edit(user, first)]
    }
}
