//! The session of a partial restore into a system without transactions. Changes are buffered until the commit.

use std::collections::BTreeMap;

use strongroom_connector::live::{
    Change, Fate, Intent, LiveClass, LiveSession, Lookup, PlannedWrite, Referrer, TransactionMark, UniqueKey,
};
use strongroom_connector::row::{Row, Value, key_columns};
use strongroom_connector::server_owned::is_server_owned;
use strongroom_connector::source::{Finding, RowConsumer, RowWriter, Severity, SourceError};
use strongroom_connector::target::FeedRecord;
use strongroom_core::digest::IdFunctions;
use strongroom_core::error::Code;
use strongroom_core::record::{ClassSchema, Encoded};

use crate::converge::converge;
use crate::document::{Document, Key, from_record, key_of, write_row};
use crate::store::{RestoreKind, Store, Write};

/// The buffered state of records; `None` for a deleted one.
type Buffered = BTreeMap<Key, Option<Document>>;

pub(crate) struct BufferedSession {
    store: Box<dyn Store>,
    place: String,
    /// By class.
    changes: BTreeMap<String, (ClassSchema, Buffered)>,
}

impl BufferedSession {
    pub(crate) fn new(store: Box<dyn Store>, place: String) -> Self {
        Self { store, place, changes: BTreeMap::new() }
    }

    fn live_class(&self, mut schema: ClassSchema) -> LiveClass {
        schema.columns.retain(|column| !is_server_owned(column));
        schema.references.clear();
        let key = UniqueKey { name: "key".to_owned(), columns: key_columns(&schema).to_vec() };
        let other = self.store.unique_column().and_then(|name| schema.column_named(name));
        let other = other.map(|column| UniqueKey { name: column.name.clone(), columns: vec![column.id] });
        let referrer = |(class, column): (&str, &str)| Referrer {
            class: class.to_owned(),
            columns: vec![column.to_owned()],
            target_columns: key.columns.clone(),
        };
        LiveClass {
            referrers: self.store.referrers(&schema.name).into_iter().map(referrer).collect(),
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
        for keys in others.chunks(self.store.batch_size(&schema.name)) {
            found.extend(self.store.get(schema, keys)?.into_iter().filter(|it| keys.contains(&key_of(schema, it))));
        }
        Ok(found)
    }
}

impl LiveSession for BufferedSession {
    fn begin(&mut self, _: Intent, _: &[&str]) -> Result<(), SourceError> {
        Ok(())
    }

    fn describe(&mut self, classes: &[(&str, Option<&ClassSchema>)]) -> Result<Vec<Option<LiveClass>>, SourceError> {
        let describe =
            |(name, beside): &(&str, _)| Ok(self.store.describe(name, *beside)?.map(|it| self.live_class(it)));
        classes.iter().map(describe).collect()
    }

    fn review(&mut self, class: &LiveClass, writes: &[PlannedWrite<'_>]) -> Result<Vec<Finding>, SourceError> {
        let schema = &class.schema;
        if !self.store.needs_review(&schema.name) {
            return Ok(Vec::new());
        }
        let document = |row: &Row| from_record(schema, &FeedRecord { record: row.as_bytes(), large: &[] });
        let mut planned = Vec::new();
        for write in writes {
            planned.extend(match (write.wanted.map(document).transpose()?, write.live.map(document).transpose()?) {
                (Some(wanted), Some(found)) => Some(Write::Update { wanted, found }),
                (Some(wanted), None) => Some(Write::Create(wanted)),
                (None, found) => found.map(Write::Delete),
            });
        }
        self.store.review(schema, &planned, RestoreKind::Partial)?;
        self.store.finish()
    }

    fn silence(&mut self) -> Result<bool, SourceError> {
        Ok(false)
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
        let mut found = Vec::new();
        let mut take = |encoded: &Encoded<'_>| {
            found.push(Row::of_encoded(encoded).map_err(|error| SourceError::Key(error.into()))?);
            Ok(())
        };
        let mut rows = RowWriter::new(ids.clone(), schema, &mut take);
        documents.iter().try_for_each(|document| write_row(&mut rows, schema, document).map(drop))?;
        Ok(found)
    }

    fn scan(&mut self, class: &LiveClass, ids: &IdFunctions, take: &mut RowConsumer<'_>) -> Result<(), SourceError> {
        let mut take = |encoded: &Encoded<'_>| take(encoded);
        let mut rows = RowWriter::new(ids.clone(), &class.schema, &mut take);
        self.store.scan(&class.schema, &mut |document| write_row(&mut rows, &class.schema, &document).map(drop))
    }

    fn apply(&mut self, class: &LiveClass, change: &Change<'_>) -> Result<(), SourceError> {
        let schema = &class.schema;
        let document = |row: &Row| from_record(schema, &FeedRecord { record: row.as_bytes(), large: &[] });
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
        let changes = std::mem::take(&mut self.changes);
        let classes: Vec<&ClassSchema> = changes.values().map(|(schema, _)| schema).collect();
        let (last, _) = converge(self.store.as_mut(), &classes, &|schema, visit| {
            let mut records = changes.get(&schema.name).into_iter().flat_map(|(_, buffered)| buffered);
            records.try_for_each(|(key, document)| visit((key.clone(), document.clone())))
        })?;
        let unfinished = self.store.finish()?.into_iter().filter(|it| it.severity == Severity::Incomplete);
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
