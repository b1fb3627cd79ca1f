//! The session of a partial restore into a system without transactions. Changes are buffered until the commit.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_connector::assigned_ids::{IdMap, Namesake};
use strongroom_connector::caveat::Caveat;
use strongroom_connector::live::{
    Change, CommitReport, Fate, Intent, LiveClass, LiveSession, Lookup, PlannedWrite, RecordKey, Referrer, Relink,
    SideEffect, StoredRecords, TransactionMark, UniqueKey,
};
use strongroom_connector::row::{Row, Value, key_columns};
use strongroom_connector::server_owned::is_server_owned;
use strongroom_connector::source::{Finding, RowConsumer, RowWriter, Severity, SourceError};
use strongroom_connector::target::FeedRecord;
use strongroom_core::digest::IdFunctions;
use strongroom_core::error::Code;
use strongroom_core::record::{CellKind, ClassSchema, Encoded};

use crate::converge::converge;
use crate::document::{Document, Key, from_record, key_of, write_row};
use crate::mapped::MappedStore;
use crate::namesakes;
use crate::relink::stale_referrers;
use crate::store::{Effect, RestoreKind, Write};

/// The buffered state of records; `None` for a deleted one.
type Buffered = BTreeMap<Key, Option<Document>>;

pub(crate) struct BufferedSession {
    store: MappedStore<'static>,
    place: String,
    /// By class.
    changes: BTreeMap<String, (ClassSchema, Buffered)>,
    /// The records that a planned deletion would take along as they are now, each with the deleted record's class.
    dependents: BTreeSet<(String, Key, String)>,
    /// What the commit has left out.
    left_out: Vec<Finding>,
}

impl BufferedSession {
    pub(crate) const fn new(store: MappedStore<'static>, place: String) -> Self {
        Self { store, place, changes: BTreeMap::new(), dependents: BTreeSet::new(), left_out: Vec::new() }
    }

    fn live_class(&self, mut schema: ClassSchema) -> LiveClass {
        schema.columns.retain(|column| !is_server_owned(column));
        schema.references.clear();
        let key = UniqueKey { name: "key".to_owned(), columns: key_columns(&schema).to_vec() };
        let other = self.store.inner.unique_column().and_then(|name| schema.column_named(name));
        let other = other.map(|column| UniqueKey { name: column.name.clone(), columns: vec![column.id] });
        let referrer = |(class, column): (&str, &str)| Referrer {
            class: class.to_owned(),
            columns: vec![column.to_owned()],
            target_columns: key.columns.clone(),
        };
        LiveClass {
            referrers: self.store.inner.referrers(&schema.name).into_iter().map(referrer).collect(),
            uniques: std::iter::once(key).chain(other).collect(),
            schema,
            defaults: Vec::new(),
            references: Vec::new(),
            triggers: Vec::new(),
            late_uniques: Vec::new(),
            unwritable: None,
        }
    }

    fn by_keys(&mut self, schema: &ClassSchema, keys: Vec<Key>) -> Result<Vec<Document>, SourceError> {
        let buffered = self.changes.get(&schema.name).map(|(_, buffered)| buffered);
        let (changed, others): (Vec<Key>, Vec<Key>) =
            keys.into_iter().partition(|key| buffered.is_some_and(|it| it.contains_key(key)));
        let mut found: Vec<Document> = changed.iter().filter_map(|key| buffered?.get(key)?.clone()).collect();
        found.extend(self.store.get(schema, &others)?);
        Ok(found)
    }

    /// If records that stay still depend on ones that go: makes all writes but the deletions, and checks that these no
    /// longer take them along.
    fn detach_survivors(&mut self) -> Result<(), SourceError> {
        let Self { store, changes, dependents, place, .. } = self;
        let stays =
            |class: &String, key: &Key| changes.get(class).and_then(|it| it.1.get(key)).is_some_and(Option::is_some);
        let parents: BTreeSet<&String> = dependents.iter().filter(|it| stays(&it.0, &it.1)).map(|it| &it.2).collect();
        // A write may need a unique value that a deletion frees. Such a store has to refuse these deletions itself.
        if parents.is_empty() || store.inner.unique_column().is_some() {
            return Ok(());
        }
        let classes: Vec<&ClassSchema> = changes.values().map(|(schema, _)| schema).collect();
        let (last, _) = converge(store, &classes, &|schema, visit| {
            let records = changes.get(&schema.name).into_iter().flat_map(|(_, buffered)| buffered);
            records
                .filter(|(_, it)| it.is_some())
                .try_for_each(|(key, document)| visit((key.clone(), document.clone())))
        })?;
        for (schema, buffered) in parents.into_iter().filter_map(|class| changes.get(class)) {
            let keys: Vec<Key> = buffered.iter().filter(|(_, it)| it.is_none()).map(|(key, _)| key.clone()).collect();
            let deleted: Vec<_> = store.get(schema, &keys)?.into_iter().map(|it| store.to_target(schema, it)).collect();
            let all = deleted.iter().map(|it| (schema.name.clone(), key_of(schema, it))).collect();
            for batch in deleted.chunks(store.inner.batch_size(&schema.name)) {
                for cascade in store.inner.cascades(schema, batch, &all)? {
                    let key = store.snapshot_key(&cascade.class, cascade.key)?;
                    if cascade.effect == Effect::Deletes && stays(&cascade.class, &key) {
                        let name = format!("{}:{}", cascade.class, key.join(","));
                        let why = last.examples.iter().find(|it| it.subject == name);
                        let why = why.map_or_default(|it| format!(". It {}", it.message));
                        let message = format!("nothing was deleted, because the server would delete {name} too{why}");
                        return Err(SourceError::engine(Code::TargetFailed, place.as_str(), message));
                    }
                }
            }
        }
        Ok(())
    }

    /// Converts a key that the store has reported.
    fn record_key(&mut self, class: String, key: Key) -> Result<RecordKey, SourceError> {
        let value = |text: String| Value { kind: CellKind::Canonical, bytes: text.into_bytes() };
        Ok(RecordKey { values: self.store.snapshot_key(&class, key)?.into_iter().map(value).collect(), class })
    }
}

impl LiveSession for BufferedSession {
    fn begin(&mut self, _: Intent, _: &[&str]) -> Result<(), SourceError> {
        Ok(())
    }

    fn describe(&mut self, classes: &[(&str, Option<&ClassSchema>)]) -> Result<Vec<Option<LiveClass>>, SourceError> {
        let describe =
            |(name, beside): &(&str, _)| Ok(self.store.inner.describe(name, *beside)?.map(|it| self.live_class(it)));
        classes.iter().map(describe).collect()
    }

    fn cascading(&mut self, class: &LiveClass) -> Result<Vec<Referrer>, SourceError> {
        let key = key_columns(&class.schema);
        let referrer = |(class, column)| Referrer { class, columns: vec![column], target_columns: key.to_vec() };
        Ok(self.store.inner.cascading(&class.schema.name)?.into_iter().map(referrer).collect())
    }

    fn side_effects(&mut self, deleted: &[(&LiveClass, &Row)], from: usize) -> Result<Vec<SideEffect>, SourceError> {
        let (mut all, mut by_class, mut effects) = (BTreeSet::new(), BTreeMap::new(), Vec::new());
        for (at, (LiveClass { schema, .. }, row)) in deleted.iter().enumerate() {
            let document = self.store.to_target(schema, to_document(schema, row)?);
            all.insert((schema.name.clone(), key_of(schema, &document)));
            if at >= from {
                by_class.entry(&schema.name).or_insert_with(|| (schema, Vec::new())).1.push((at, document));
            }
        }
        for (schema, records) in by_class.into_values() {
            for batch in records.chunks(self.store.inner.batch_size(&schema.name)) {
                let (positions, documents): (Vec<usize>, Vec<Document>) = batch.iter().cloned().unzip();
                for cascade in self.store.inner.cascades(schema, &documents, &all)? {
                    let Some(&of) = positions.get(cascade.of) else { continue };
                    if cascade.effect == Effect::Deletes {
                        let key = self.store.snapshot_key(&cascade.class, cascade.key.clone())?;
                        self.dependents.insert((cascade.class.clone(), key, schema.name.clone()));
                    }
                    let record = self.record_key(cascade.class, cascade.key)?;
                    effects.push(SideEffect { of, record, effect: cascade.effect });
                }
            }
        }
        Ok(effects)
    }

    fn is_create_only(&mut self, class: &str) -> Result<bool, SourceError> {
        self.store.inner.is_create_only(class)
    }

    fn undeletable(&self, class: &str) -> Option<&'static str> {
        self.store.inner.undeletable(class)
    }

    fn match_ids(&mut self, stored: StoredRecords<'_>, earlier: &IdMap) -> Result<(), SourceError> {
        self.store.match_ids(stored, earlier)
    }

    fn namesake(&self, class: &LiveClass, write: &PlannedWrite<'_>) -> Result<Option<Namesake>, SourceError> {
        let document = |row: Option<&Row>| row.map(|row| to_document(&class.schema, row)).transpose();
        let states = [document(write.wanted)?, document(write.live)?];
        Ok(namesakes::affected(self.store.inner.as_ref(), self.store.ids.map(), &class.schema, states))
    }

    fn is_equivalent(&mut self, class: &LiveClass, wanted: &Row, live: &Row) -> Result<bool, SourceError> {
        if !self.store.inner.has_derived_values() {
            return Ok(false);
        }
        let schema = &class.schema;
        let differing = self.store.differing(schema, &to_document(schema, wanted)?, &to_document(schema, live)?)?;
        // A difference that the server can't write is still one.
        let is_left_out = self.store.inner.finish()?.iter().any(|it| Caveat::of(&it.message) == Some(Caveat::LeftOut));
        Ok(differing.is_empty() && !is_left_out)
    }

    fn id_map(&self) -> IdMap {
        self.store.ids.map().clone()
    }

    fn relinks(
        &mut self,
        stored: StoredRecords<'_>,
        recreated: &BTreeSet<(String, i64)>,
        ids: &IdFunctions,
    ) -> Result<Vec<Relink>, SourceError> {
        let mut relinks = Vec::new();
        for schema in stored.classes {
            let Some(described) = self.store.inner.describe(&schema.name, Some(schema))? else { continue };
            let described = self.live_class(described).schema;
            for states in stale_referrers(&mut self.store, schema, stored.read, recreated)? {
                if let Ok([live, wanted]) = <[Row; 2]>::try_from(to_rows(&described, &states, ids)?) {
                    relinks.push(Relink { class: schema.name.clone(), live, wanted });
                }
            }
        }
        Ok(relinks)
    }

    fn review(&mut self, class: &LiveClass, writes: &[PlannedWrite<'_>]) -> Result<Vec<Finding>, SourceError> {
        let schema = &class.schema;
        if !self.store.inner.needs_review(&schema.name) {
            return Ok(Vec::new());
        }
        let document = |row: &Row| to_document(schema, row);
        let mut planned = Vec::new();
        for write in writes {
            planned.extend(match (write.wanted.map(document).transpose()?, write.live.map(document).transpose()?) {
                (Some(wanted), Some(found)) => Some(Write::Update { wanted, found }),
                (Some(wanted), None) => Some(Write::Create(wanted)),
                (None, found) => found.map(Write::Delete),
            });
        }
        self.store.review(schema, planned, RestoreKind::Partial)?;
        self.store.inner.finish()
    }

    fn silence(&mut self) -> Result<bool, SourceError> {
        Ok(false)
    }

    fn can_look_up(&self, column: &str, value: &str) -> bool {
        self.store.inner.can_get_by(column, value)
    }

    fn lookup(&mut self, lookup: &Lookup<'_>, ids: &IdFunctions) -> Result<Vec<Row>, SourceError> {
        let schema = &lookup.class.schema;
        let text = |value: &Value| String::from_utf8_lossy(&value.bytes).into_owned();
        let values: Vec<Key> = lookup.values.iter().map(|tuple| tuple.iter().map(text).collect()).collect();
        let documents = if lookup.columns == key_columns(schema) {
            self.by_keys(schema, values)?
        } else {
            let column = lookup.columns.first().and_then(|id| schema.column(*id));
            self.store.get_by(schema, column.map_or("", |column| &column.name), &values.concat())?
        };
        let mut rows = to_rows(schema, &documents, ids)?;
        // The store was asked about the first column only.
        if lookup.columns.len() > 1 && lookup.columns != key_columns(schema) {
            rows.retain(|row| row.values(lookup.columns).is_some_and(|it| lookup.values.contains(&it)));
        }
        Ok(rows)
    }

    fn scan(&mut self, class: &LiveClass, ids: &IdFunctions, take: &mut RowConsumer<'_>) -> Result<(), SourceError> {
        let mut take = |encoded: &Encoded<'_>| take(encoded);
        let mut rows = RowWriter::new(ids.clone(), &class.schema, &mut take);
        self.store.scan(&class.schema, &mut |document| write_row(&mut rows, &class.schema, &document).map(drop))
    }

    fn apply(&mut self, class: &LiveClass, change: &Change<'_>) -> Result<(), SourceError> {
        let schema = &class.schema;
        let document = |row: &Row| to_document(schema, row);
        let (_, buffered) =
            self.changes.entry(schema.name.clone()).or_insert_with(|| (schema.clone(), Buffered::new()));
        match change {
            Change::Insert { rows, .. } | Change::Delete { rows } => {
                for row in *rows {
                    let (document, stays) = (document(row)?, matches!(change, Change::Insert { .. }));
                    buffered.insert(key_of(schema, &document), stays.then_some(document));
                }
            }
            Change::Update { row, columns, to } => {
                let mut changed = document(&row.only(|column| !columns.contains(&column)))?;
                changed.extend(document(&to.only(|column| columns.contains(&column)))?);
                buffered.insert(key_of(schema, &changed), Some(changed));
            }
        }
        Ok(())
    }

    fn advance(&mut self, _: &LiveClass, _: &[&Row]) -> Result<Vec<Finding>, SourceError> {
        Ok(Vec::new())
    }

    fn check(&mut self) -> Result<(), SourceError> {
        Ok(())
    }

    fn mark(&mut self) -> Result<Option<TransactionMark>, SourceError> {
        Ok(None)
    }

    fn commit(&mut self) -> Result<(), SourceError> {
        self.detach_survivors()?;
        let changes = std::mem::take(&mut self.changes);
        let classes: Vec<&ClassSchema> = changes.values().map(|(schema, _)| schema).collect();
        let (last, _) = converge(&mut self.store, &classes, &|schema, visit| {
            let mut records = changes.get(&schema.name).into_iter().flat_map(|(_, buffered)| buffered);
            records.try_for_each(|(key, document)| visit((key.clone(), document.clone())))
        })?;
        let finished = self.store.inner.finish()?;
        self.left_out =
            finished.iter().filter(|it| Caveat::of(&it.message) == Some(Caveat::LeftOut)).cloned().collect();
        let unfinished = finished.into_iter().filter(|it| it.severity == Severity::Incomplete);
        if let Some((_, error)) = last.forbidden.into_iter().next() {
            return Err(error);
        }
        let Some(Finding { subject, message, .. }) = last.examples.into_iter().chain(unfinished).next() else {
            return Ok(());
        };
        let more = if last.differing > 1 { format!(" (and {} more)", last.differing - 1) } else { String::new() };
        let error = SourceError::engine(Code::TargetFailed, &self.place, format!("{subject} {message}{more}"));
        Err(error.advise("Check that the login may write these records, and that no rule of the server changes them."))
    }

    fn commit_report(&mut self) -> CommitReport {
        let mut report = CommitReport { created: Vec::new(), findings: self.store.assigned_findings() };
        report.findings.append(&mut self.left_out);
        for (class, key) in std::mem::take(&mut self.store.created_by_server) {
            match self.record_key(class.clone(), key) {
                Ok(record) => report.created.push(record),
                Err(error) => {
                    let message = format!("an undo keeps a record that the server has created: {error}");
                    report.findings.push(Finding::warning(class, message));
                }
            }
        }
        report
    }

    fn is_atomic(&self) -> bool {
        false
    }

    fn roll_back(&mut self) -> Result<(), SourceError> {
        self.changes.clear();
        Ok(())
    }

    fn fate(&mut self, _: &TransactionMark) -> Result<Fate, SourceError> {
        Ok(Fate::Unknown)
    }
}

fn to_document(schema: &ClassSchema, row: &Row) -> Result<Document, SourceError> {
    from_record(schema, &FeedRecord { record: row.as_bytes(), large: &[] })
}

fn to_rows(schema: &ClassSchema, documents: &[Document], ids: &IdFunctions) -> Result<Vec<Row>, SourceError> {
    let mut found = Vec::new();
    let mut take = |encoded: &Encoded<'_>| {
        found.push(Row::of_encoded(encoded).map_err(|error| SourceError::Key(error.into()))?);
        Ok(())
    };
    let mut rows = RowWriter::new(ids.clone(), schema, &mut take);
    documents.iter().try_for_each(|document| write_row(&mut rows, schema, document).map(drop))?;
    Ok(found)
}
