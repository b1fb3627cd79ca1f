//! Deletes the records that a full restore has created, according to its journal. All keys are the target's.
//!
//! A record is kept if the server would delete or change, together with it, a record that is neither in the journal nor
//! in the safety copy.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_connector::assigned_ids::IdMap;
use strongroom_connector::caveat::Caveat;
use strongroom_connector::journal::{Creation, JournalEntry};
use strongroom_connector::live::StoredRecords;
use strongroom_connector::source::{Finding, SourceError};
use strongroom_core::error::Code;
use strongroom_core::record::ClassSchema;

use crate::converge::{Wanted, converge, review};
use crate::document::{Document, Key, from_record, key_of};
use crate::mapped::MappedStore;
use crate::store::{Effect, RestoreKind, Store};
use crate::translation::{only, own_id};

/// Records of a class that a plan names.
const NAMES_MAX: usize = 20;

/// A class and a key.
type Record = (String, Key);

pub(crate) struct Deletions {
    store: MappedStore<'static>,
    classes: Vec<ClassSchema>,
    /// The records to delete, with their names.
    records: BTreeMap<Record, String>,
    /// The records that stay, and why.
    kept: Vec<Finding>,
}

/// A record that the server would change when it deletes `cause`.
struct Dependent {
    cause: Record,
    record: Record,
    effect: Effect,
}

impl Deletions {
    pub(crate) fn find(
        store: Box<dyn Store>,
        copy: StoredRecords<'_>,
        journal: &[JournalEntry],
    ) -> Result<Self, SourceError> {
        let store = MappedStore::new(store);
        let mut this = Self { store, classes: Vec::new(), records: BTreeMap::new(), kept: Vec::new() };
        let (mut created, mut dependents) = (BTreeSet::new(), Vec::new());
        for class in journal.iter().map(|entry| &entry.class).collect::<BTreeSet<_>>() {
            let beside = copy.classes.iter().copied().find(|it| it.name == *class);
            let Some(schema) = this.store.inner.describe(class, beside)? else { continue };
            let keys = created_keys(this.store.inner.as_mut(), &schema, journal)?;
            created.extend(keys.into_iter().map(|key| (class.clone(), key)));
            this.classes.push(schema);
        }
        remove_saved(&mut created, copy)?;
        for schema in this.classes.clone() {
            if let Some(reason) = this.store.inner.undeletable(&schema.name) {
                let count = created.iter().filter(|it| it.0 == schema.name).count();
                let message = format!("the deletion of the records that the restore created ({count}): {reason}");
                this.kept.extend((count > 0).then(|| Caveat::LeftOut.finding(&schema.name, message)));
                continue;
            }
            match this.read_class(&schema, &created) {
                Err(error) if error.code() == Code::SourcePrivilege => this.kept.push(forbidden(&schema.name, &error)),
                found => dependents.extend(found?),
            }
        }
        let mut later = dependents.iter().map(|it| it.record.clone()).filter(|it| !created.contains(it)).collect();
        remove_saved(&mut later, copy)?;
        this.keep_causes(&dependents, &later);
        this.keep_parts(&dependents, &later);
        Ok(this)
    }

    /// Adds the created records of a class that still exist, and returns their dependents.
    fn read_class(&mut self, schema: &ClassSchema, created: &BTreeSet<Record>) -> Result<Vec<Dependent>, SourceError> {
        let keys: Vec<Key> = created.iter().filter(|it| it.0 == schema.name).map(|it| it.1.clone()).collect();
        let record = |document: &Document| (schema.name.clone(), key_of(schema, document));
        let mut dependents = Vec::new();
        for keys in keys.chunks(self.store.inner.batch_size(&schema.name)) {
            let found = self.store.get(schema, keys)?;
            for cascade in self.store.inner.cascades(schema, &found, created)? {
                let Some(cause) = found.get(cascade.of).map(record) else { continue };
                dependents.push(Dependent { cause, record: (cascade.class, cascade.key), effect: cascade.effect });
            }
            for document in &found {
                let mut columns = self.store.inner.unique_column().into_iter().chain(["name", "title"]);
                let name = columns.find_map(|column| document.get(column));
                let key = key_of(schema, document).join(",");
                self.records.insert(record(document), name.map_or_else(|| key.clone(), |it| format!("{key} ({it})")));
            }
        }
        Ok(dependents)
    }

    /// Keeps the records that `later` ones depend on, and those whose deletion would take a kept one along.
    fn keep_causes(&mut self, dependents: &[Dependent], later: &BTreeSet<Record>) {
        let mut pending: Vec<&Dependent> = dependents.iter().filter(|it| later.contains(&it.record)).collect();
        while let Some(Dependent { cause, record: (class, key), .. }) = pending.pop() {
            let Some(name) = self.records.remove(cause) else { continue };
            let message = format!(
                "was created by the restore, but stays with its parts because {class}:{} depends on it. Delete that record or its \
                 reference, then run the undo again",
                key.join(",")
            );
            self.kept.push(Finding::incomplete(format!("{}:{name}", cause.0), message));
            pending
                .extend(dependents.iter().filter(|it| it.record == *cause && !matches!(it.effect, Effect::Clears(_))));
        }
    }

    /// Keeps the parts of the records that `later` ones depend on, unless they go with another record.
    fn keep_parts(&mut self, dependents: &[Dependent], later: &BTreeSet<Record>) {
        let links = || dependents.iter().filter(|it| !matches!(it.effect, Effect::Clears(_)));
        let mut owners: BTreeSet<&Record> =
            dependents.iter().filter(|it| later.contains(&it.record)).map(|it| &it.cause).collect();
        while !owners.is_empty() {
            let taken: BTreeSet<&Record> =
                links().filter(|it| self.records.contains_key(&it.cause)).map(|it| &it.record).collect();
            let parts = links().filter(|it| owners.contains(&it.cause)).map(|it| &it.record);
            owners = parts.filter(|part| !taken.contains(part) && self.records.remove(*part).is_some()).collect();
        }
    }

    /// What the plan of the undo says.
    pub(crate) fn plan(mut self) -> Result<Vec<Finding>, SourceError> {
        let mut findings = Vec::new();
        for schema in &self.classes {
            let names: Vec<&str> =
                self.records.iter().filter(|(it, _)| it.0 == schema.name).map(|(_, name)| name.as_str()).collect();
            let Some(first) = names.chunks(NAMES_MAX).next() else { continue };
            let more = names.len() - first.len();
            let more = if more > 0 { format!(", and {more} more") } else { String::new() };
            let message = format!("the records that the restore created are deleted: {}{more}", first.join(", "));
            findings.push(Finding::warning(&schema.name, message));
        }
        let classes: Vec<_> = self.classes.iter().filter(|it| self.store.inner.needs_review(&it.name)).collect();
        let records = &self.records;
        review(
            &mut self.store,
            &classes,
            &|schema, visit| absent(records, schema).try_for_each(visit),
            RestoreKind::Replace,
        )?;
        Ok([findings, self.kept, self.store.inner.finish()?].concat())
    }

    /// Returns the number of deleted records, and findings that name those which remain.
    pub(crate) fn run(mut self) -> Result<(u64, Vec<Finding>), SourceError> {
        let (classes, records) = (self.classes.iter().collect::<Vec<_>>(), &self.records);
        let (last, _) =
            converge(&mut self.store, &classes, &|schema, visit| absent(records, schema).try_for_each(visit))?;
        let (deleted, mut findings) = (last.matching.values().sum::<u64>(), self.kept);
        findings.extend(last.examples.into_iter().map(|it| Finding::incomplete(it.subject, it.message)));
        findings.extend(last.forbidden.iter().map(|(class, error)| forbidden(class, error)));
        findings.extend(self.store.inner.finish()?);
        let message = format!("{deleted} of {} deleted", records.len());
        findings.extend((!records.is_empty()).then(|| Finding::note("records that the restore created", message)));
        Ok((deleted, findings))
    }
}

/// The old and new ids of the re-created records, which the undo deletes again. A reference to the new id is not changed
/// back to that of the deleted original, which a server may refuse.
pub(crate) fn deleted_again(copy: StoredRecords<'_>, journal: &[JournalEntry]) -> Result<IdMap, SourceError> {
    let mut pairs = BTreeMap::new();
    for JournalEntry { class, creation } in journal {
        let Creation::Assigned(assigned) = creation else { continue };
        let deleted = assigned.iter().filter(|(old, new)| old != new);
        pairs.extend(deleted.map(|(old, new)| ((class.clone(), vec![old.to_string()]), (*old, *new))));
    }
    let (mut unused, mut map) = (pairs.keys().cloned().collect(), IdMap::new());
    remove_saved(&mut unused, copy)?;
    for ((class, _), (old, new)) in pairs.into_iter().filter(|(record, _)| unused.contains(record)) {
        let ids = map.entry(class).or_default();
        ids.pairs.insert(old, new);
        ids.missing.insert(old);
    }
    Ok(map)
}

fn absent<'a>(records: &'a BTreeMap<Record, String>, schema: &'a ClassSchema) -> impl Iterator<Item = Wanted> + 'a {
    records.keys().filter(|(class, _)| *class == schema.name).map(|(_, key)| (key.clone(), None))
}

fn forbidden(class: &str, error: &SourceError) -> Finding {
    Finding::incomplete(class, format!("the records that the restore created can't be deleted: {error}"))
}

/// Replays the journal of a class. The records of a request that was interrupted are found by their identities.
fn created_keys(
    store: &mut dyn Store,
    schema: &ClassSchema,
    journal: &[JournalEntry],
) -> Result<BTreeSet<Key>, SourceError> {
    let (mut created, mut unanswered) = (BTreeSet::new(), Vec::new());
    for entry in journal.iter().filter(|entry| entry.class == schema.name) {
        match &entry.creation {
            Creation::Keys(keys) => created.extend(keys.iter().cloned()),
            Creation::Refused(keys) => {
                for key in keys {
                    created.remove(key);
                }
            }
            Creation::Requested { above, identities } => unanswered.push((*above, identities)),
            Creation::Assigned(pairs) => {
                unanswered.pop();
                created.extend(pairs.iter().map(|(_, id)| vec![id.to_string()]));
            }
        }
    }
    if let Some(identity) = store.identity(&schema.name).filter(|_| !unanswered.is_empty()) {
        store.scan(schema, &mut |document| {
            let (id, identity) = (own_id(schema, &document), only(&document, identity.columns));
            if unanswered.iter().any(|(above, identities)| id > Some(*above) && identities.contains(&identity)) {
                created.insert(key_of(schema, &document));
            }
            Ok(())
        })?;
    }
    Ok(created)
}

/// Removes the records that the safety copy has.
fn remove_saved(records: &mut BTreeSet<Record>, copy: StoredRecords<'_>) -> Result<(), SourceError> {
    let classes: BTreeSet<String> = records.iter().map(|(class, _)| class.clone()).collect();
    for schema in copy.classes.iter().filter(|schema| classes.contains(&schema.name)) {
        (copy.read)(schema, &mut |record| {
            records.remove(&(schema.name.clone(), key_of(schema, &from_record(schema, record)?)));
            Ok(())
        })?;
    }
    Ok(())
}
