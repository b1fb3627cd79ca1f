//! A store as a restore uses it: under the snapshot's ids, and with an account of every record that is created.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use strongroom_connector::assigned_ids::{IdLog, IdMap, Recreation, list_pairs};
use strongroom_connector::journal::{Creation, JournalEntry, JournalWriter};
use strongroom_connector::live::StoredRecords;
use strongroom_connector::source::{Finding, SourceError};
use strongroom_core::error::Code;
use strongroom_core::record::ClassSchema;

use crate::document::{Document, Key, key_of};
use crate::matching::match_ids;
use crate::namesakes;
use crate::store::{DocumentVisitor, Identity, Rejections, RestoreKind, Service, Store, Write};
use crate::translation::{
    Reference, Resolved, Translation, ids_in, key_document, key_names, name_digest, only, own_id, with_ids,
    with_references,
};

pub(crate) struct MappedStore<'j> {
    /// The connection, which uses the target's ids.
    pub(crate) inner: Box<dyn Store>,
    pub(crate) ids: Translation,
    pub(crate) journal: Option<&'j JournalWriter<'j>>,
    /// The classes whose existing records are left as they are, each with the keys that this restore has created.
    pub(crate) create_only: BTreeMap<String, BTreeSet<Key>>,
    /// The records that the server has created by itself, under the target's keys.
    pub(crate) created_by_server: Vec<(String, Key)>,
    /// The missing records that must not be created, each with the id of its namesake.
    pub(crate) namesakes: BTreeMap<Reference, i64>,
    /// Whether a reference to a deleted record is as good as one to another deleted record, as in an undo.
    pub(crate) equates_broken_references: bool,
    log: Option<Arc<dyn IdLog>>,
    /// By class and the snapshot's id, the ids that this restore was assigned.
    assigned: BTreeMap<String, BTreeMap<i64, i64>>,
}

impl MappedStore<'_> {
    pub(crate) fn new(inner: Box<dyn Store>) -> Self {
        Self {
            inner,
            ids: Translation::default(),
            journal: None,
            create_only: BTreeMap::new(),
            created_by_server: Vec::new(),
            namesakes: BTreeMap::new(),
            equates_broken_references: false,
            log: None,
            assigned: BTreeMap::new(),
        }
    }

    /// Connects, and uses the service's log of re-created records.
    pub(crate) fn connect(service: &dyn Service) -> Result<Self, SourceError> {
        Ok(Self { log: service.id_log().and_then(|slot| slot.get().cloned()), ..Self::new(service.connect()?) })
    }

    /// Switches to the ids of stored records. `earlier` is the map of a restore that is undone.
    pub(crate) fn match_ids(&mut self, stored: StoredRecords<'_>, earlier: &IdMap) -> Result<(), SourceError> {
        let log = self.log.as_ref().map_or_default(|log| log.entries());
        self.ids = match_ids(self.inner.as_mut(), stored, earlier, &log)?;
        Ok(())
    }

    pub(crate) fn assigned_count(&self) -> usize {
        self.assigned.values().map(BTreeMap::len).sum()
    }

    /// Lists the ids that this restore was assigned.
    pub(crate) fn assigned_findings(&self) -> Vec<Finding> {
        let list = |(class, pairs): (&String, &BTreeMap<i64, i64>)| {
            list_pairs(class, "re-created with new ids", pairs.iter().map(|(old, new)| (*old, *new)))
        };
        self.assigned.iter().flat_map(list).collect()
    }

    pub(crate) fn to_target(&self, schema: &ClassSchema, document: Document) -> Document {
        if self.ids.is_trivial() {
            return document;
        }
        with_ids(self.inner.as_ref(), schema, document, &mut |class, id| self.ids.target_id(class, id))
    }

    fn to_snapshot(&self, schema: &ClassSchema, document: Document) -> Document {
        if self.ids.is_trivial() {
            return document;
        }
        with_ids(self.inner.as_ref(), schema, document, &mut |class, id| self.ids.snapshot_id(class, id))
    }

    /// Translates a key of the target.
    pub(crate) fn snapshot_key(&mut self, class: &str, key: Key) -> Result<Key, SourceError> {
        let schema = if self.ids.is_trivial() { None } else { self.inner.describe(class, None)? };
        let Some(schema) = schema else { return Ok(key) };
        Ok(key_of(&schema, &self.to_snapshot(&schema, key_document(&schema, key))))
    }

    /// Translates a key of the snapshot; `None` if it contains the id of a missing record.
    fn target_key(&self, schema: &ClassSchema, key: &Key) -> Option<Key> {
        let mut is_resolved = true;
        let document = with_ids(self.inner.as_ref(), schema, key_document(schema, key.clone()), &mut |class, id| {
            is_resolved &= matches!(self.ids.resolve(class, id), Resolved::Id(_));
            self.ids.target_id(class, id)
        });
        is_resolved.then(|| key_of(schema, &document))
    }

    /// The records with exactly these keys.
    pub(crate) fn get(&mut self, schema: &ClassSchema, keys: &[Key]) -> Result<Vec<Document>, SourceError> {
        let translated: Vec<Key> = keys.iter().filter_map(|key| self.target_key(schema, key)).collect();
        let (mut unseen, mut found): (BTreeSet<&Key>, _) = (keys.iter().collect(), Vec::new());
        for keys in translated.chunks(self.inner.batch_size(&schema.name)) {
            let documents = self.inner.get(schema, keys)?.into_iter().map(|it| self.to_snapshot(schema, it));
            found.extend(documents.filter(|it| unseen.remove(&key_of(schema, it))));
        }
        for id in unseen.into_iter().filter_map(|key| key.first()?.parse::<i64>().ok()) {
            // A server may take some time to return a record that it has just created.
            if self.assigned.get(&schema.name).is_none_or(|assigned| !assigned.contains_key(&id)) {
                self.ids.lose(&schema.name, id);
            }
        }
        Ok(found)
    }

    pub(crate) fn get_by(
        &mut self,
        schema: &ClassSchema,
        column: &str,
        values: &[String],
    ) -> Result<Vec<Document>, SourceError> {
        let translate = |value: &String| self.to_target(schema, [(column.to_owned(), value.clone())].into());
        let values: Vec<String> = values.iter().map(translate).flat_map(Document::into_values).collect();
        Ok(self.inner.get_by(schema, column, &values)?.into_iter().map(|it| self.to_snapshot(schema, it)).collect())
    }

    pub(crate) fn scan(&mut self, schema: &ClassSchema, visit: &mut DocumentVisitor<'_>) -> Result<(), SourceError> {
        if self.ids.map().values().all(|ids| ids.pairs.is_empty() && ids.taken.is_empty()) {
            return self.inner.scan(schema, visit);
        }
        // The store can't translate during its own scan. Only the values are kept until then, to save memory.
        let (mut rows, names) = (Vec::<Vec<Option<Box<str>>>>::new(), || schema.columns.iter().map(|it| &it.name));
        self.inner.scan(schema, &mut |mut document| {
            rows.push(names().map(|name| document.remove(name).map(String::into_boxed_str)).collect());
            Ok(())
        })?;
        rows.into_iter().try_for_each(|row| {
            let fields = names().zip(row).filter_map(|(name, value)| Some((name.clone(), value?.into_string())));
            visit(self.to_snapshot(schema, fields.collect()))
        })
    }

    pub(crate) fn differing(
        &mut self,
        schema: &ClassSchema,
        wanted: &Document,
        found: &Document,
    ) -> Result<Vec<String>, SourceError> {
        if self.ids.is_trivial() && !self.equates_broken_references {
            return self.inner.differing(schema, wanted, found);
        }
        let [wanted, found] = [wanted, found].map(|it| self.to_target(schema, it.clone()));
        let mut states = [wanted, found];
        if self.equates_broken_references {
            states = self.without_broken_references(schema, states)?;
        }
        let [wanted, found] = states;
        self.inner.differing(schema, &wanted, &found)
    }

    /// Replaces by 0 the target's ids that only one of two states has, and that lead to no record.
    fn without_broken_references(
        &mut self,
        schema: &ClassSchema,
        states: [Document; 2],
    ) -> Result<[Document; 2], SourceError> {
        let [one, other] = states.clone().map(|state| ids_in(self.inner.as_ref(), schema, state));
        let mut broken = BTreeSet::new();
        for (class, id) in one.symmetric_difference(&other) {
            let mut exists = false;
            for class in [Some(class.as_str()), self.inner.shares_ids_with(class)].into_iter().flatten() {
                let Some(schema) = self.inner.describe(class, None)?.filter(|_| *id > 0) else { continue };
                exists |= match self.inner.get(&schema, &[vec![id.to_string()]]) {
                    Err(error) if error.code() == Code::SourcePrivilege => true,
                    found => found?.iter().any(|it| own_id(&schema, it) == Some(*id)),
                };
            }
            broken.extend((!exists).then(|| (class.clone(), *id)));
        }
        let mut replace = |class: &str, id: i64| if broken.contains(&(class.to_owned(), id)) { 0 } else { id };
        Ok(states.map(|state| with_references(self.inner.as_ref(), &schema.name, state, &mut replace)))
    }

    pub(crate) fn review(
        &mut self,
        schema: &ClassSchema,
        writes: Vec<Write>,
        kind: RestoreKind,
    ) -> Result<(), SourceError> {
        let writes: Vec<Write> = writes.into_iter().map(|write| self.translated(schema, write)).collect();
        self.inner.review(schema, &writes, kind)
    }

    fn translated(&self, schema: &ClassSchema, write: Write) -> Write {
        let translate = |document| self.to_target(schema, document);
        match write {
            Write::Create(wanted) => Write::Create(translate(wanted)),
            Write::Update { wanted, found } => Write::Update { wanted: translate(wanted), found: translate(found) },
            Write::Delete(found) => Write::Delete(translate(found)),
        }
    }

    /// Makes changes. A record that needs the id of a missing one is rejected, and succeeds once that is created.
    pub(crate) fn write(&mut self, schema: &ClassSchema, writes: Vec<Write>) -> Result<Rejections, SourceError> {
        let identity = self.inner.identity(&schema.name);
        let (mut rejections, mut creations, mut others) = (Vec::new(), Vec::new(), Vec::new());
        for (at, write) in writes.into_iter().enumerate() {
            if let (Write::Create(wanted), Some(keys)) = (&write, self.create_only.get_mut(&schema.name)) {
                keys.insert(key_of(schema, wanted));
            }
            match (self.obstacle(schema, &write), write) {
                (Some(reason), _) => rejections.push((at, reason)),
                (None, Write::Create(wanted)) if identity.is_some() => creations.push((at, wanted)),
                (None, write) => others.push((at, self.translated(schema, write))),
            }
        }
        let (positions, writes): (Vec<usize>, Vec<Write>) = others.into_iter().unzip();
        if !writes.is_empty() {
            let refused = self.write_keyed(schema, &writes)?.into_iter();
            rejections.extend(refused.filter_map(|(at, reason)| Some((*positions.get(at)?, reason))));
        }
        if let Some(identity) = identity.filter(|_| !creations.is_empty()) {
            rejections.extend(self.create(schema, identity, &creations)?);
        }
        let mut by_class = BTreeMap::<String, Vec<Key>>::new();
        for (class, key) in self.inner.take_created() {
            by_class.entry(class.clone()).or_default().push(key.clone());
            self.created_by_server.push((class, key));
        }
        by_class.into_iter().try_for_each(|(class, keys)| self.record(&class, Creation::Keys(keys)))?;
        Ok(rejections)
    }

    /// Why a write can't be sent now.
    fn obstacle(&self, schema: &ClassSchema, write: &Write) -> Option<String> {
        if self.ids.is_trivial() {
            return None;
        }
        let unresolved = |document: Document, may_dangle: bool| {
            let mut reason = None;
            with_references(self.inner.as_ref(), &schema.name, document, &mut |class, id| {
                let resolved = self.ids.resolve(class, id);
                if resolved == Resolved::Taken || resolved == Resolved::Missing && !may_dangle {
                    reason = Some(format!("it refers to {class}:{id}, which is missing from the target"));
                }
                id
            });
            reason
        };
        match (write, self.inner.identity(&schema.name)) {
            (Write::Delete(_), _) => None,
            (Write::Update { wanted, .. }, _) => unresolved(wanted.clone(), true),
            (Write::Create(wanted), None) => unresolved(only(wanted, &key_names(schema).collect::<Vec<_>>()), false)
                .or_else(|| unresolved(wanted.clone(), true)),
            (Write::Create(wanted), Some(identity)) => {
                if let Some(old) = own_id(schema, wanted)
                    && let Some(new) = self.namesakes.get(&(schema.name.clone(), old))
                {
                    return Some(namesakes::explanation(&schema.name, old, *new));
                }
                unresolved(only(wanted, identity.columns), false).or_else(|| {
                    let id = self.assigned.get(&schema.name)?.get(&own_id(schema, wanted)?)?;
                    Some(format!("it was created with the id {id}, but the server does not return it"))
                })
            }
        }
    }

    /// Writes records whose keys are known.
    fn write_keyed(&mut self, schema: &ClassSchema, writes: &[Write]) -> Result<Rejections, SourceError> {
        let created = |write: &Write| matches!(write, Write::Create(_)).then(|| key_of(schema, write.document()));
        let keys: Vec<Key> = writes.iter().filter_map(created).collect();
        if self.journal.is_none() || keys.is_empty() {
            return self.inner.write(schema, writes);
        }
        self.record(&schema.name, Creation::Keys(keys))?;
        let rejections = self.inner.write(schema, writes)?;
        let mut refused: Vec<Key> = rejections.iter().filter_map(|(at, _)| created(writes.get(*at)?)).collect();
        if !refused.is_empty() {
            // The server may have created a record and refused only a part of it.
            let found: BTreeSet<Key> = self.inner.get(schema, &refused)?.iter().map(|it| key_of(schema, it)).collect();
            refused.retain(|key| !found.contains(key));
            self.record(&schema.name, Creation::Refused(refused))?;
        }
        Ok(rejections)
    }

    /// Creates records whose ids the server assigns, each given with its position.
    fn create(
        &mut self,
        schema: &ClassSchema,
        identity: Identity,
        records: &[(usize, Document)],
    ) -> Result<Rejections, SourceError> {
        let class = &schema.name;
        let documents: Vec<Document> = records.iter().map(|(_, it)| self.resolved_columns(class, it)).collect();
        let above = self.ids.map().get(class).map_or(0, |ids| ids.highest);
        let identities = documents.iter().map(|it| only(it, identity.columns)).collect();
        self.record(class, Creation::Requested { above, identities })?;
        let mut results = self.inner.create(schema, &documents)?.into_iter();
        let (mut rejections, mut created) = (Vec::new(), Vec::new());
        for (at, wanted) in records {
            match (results.next().map(|result| result.map(|id| id.parse::<i64>())), own_id(schema, wanted)) {
                (Some(Err(reason)), _) => rejections.push((*at, reason)),
                (Some(Ok(Ok(new))), Some(old)) => {
                    self.ids.pair(class, old, new);
                    self.assigned.entry(class.clone()).or_default().insert(old, new);
                    let name = name_digest(identity, wanted);
                    created.push(Recreation { class: class.clone(), old, name, new, created: None });
                }
                _ => return Err(SourceError::engine(Code::TargetFailed, class, "a created record has no numeric id")),
            }
        }
        self.record(class, Creation::Assigned(created.iter().map(|it| (it.old, it.new)).collect()))?;
        self.log_created(schema, identity, created).map(|()| rejections)
    }

    /// Adds records to the log with their creation times, unless their identity can't change.
    fn log_created(
        &mut self,
        schema: &ClassSchema,
        identity: Identity,
        mut entries: Vec<Recreation>,
    ) -> Result<(), SourceError> {
        let Some(log) = self.log.as_ref().filter(|_| !identity.is_key() && !entries.is_empty()) else { return Ok(()) };
        if let Some(column) = identity.created() {
            let keys: Vec<Key> = entries.iter().map(|it| vec![it.new.to_string()]).collect();
            let found = self.inner.get(schema, &keys)?.into_iter();
            let mut times: BTreeMap<i64, String> =
                found.filter_map(|mut it| own_id(schema, &it).zip(it.remove(column))).collect();
            for entry in &mut entries {
                entry.created = times.remove(&entry.new);
            }
        }
        log.append(entries)
    }

    /// Translates a record, without the columns that refer to missing ones. A later pass writes those, so that records
    /// may refer to each other.
    fn resolved_columns(&self, class: &str, wanted: &Document) -> Document {
        let [mut resolved, other] = [0, -1].map(|placeholder| {
            with_references(self.inner.as_ref(), class, wanted.clone(), &mut |class, id| {
                if let Resolved::Id(id) = self.ids.resolve(class, id) { id } else { placeholder }
            })
        });
        resolved.retain(|name, value| other.get(name) == Some(value));
        resolved
    }

    fn record(&self, class: &str, creation: Creation) -> Result<(), SourceError> {
        self.journal.map_or(Ok(()), |append| append(&JournalEntry { class: class.to_owned(), creation }))
    }
}
