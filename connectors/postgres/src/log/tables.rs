//! Maps streamed tables and tuples to the classes and records of the base snapshot.

use std::collections::{BTreeMap, HashMap};

use strongroom_connector::row::key_columns;
use strongroom_connector::source::{CaptureOptions, Finding, SourceError};
use strongroom_core::record::{ClassSchema, ColumnId};
use strongroom_journal::{Change, Coverage, Gap, Operation, RowEncoder};

use super::Stop;
use super::shape::{Relation, Shape};
use super::test_decoding::{Datum, Field, RowChange};
use super::transcoder::Transcoder;
use crate::catalog::{guessed_facts, list_tables};
use crate::classes::plan_table;
use crate::names::qualified;
use crate::session::Session;
use crate::{LARGE_OBJECT_CLASS, raw_encoding};

pub(super) const LARGE_OBJECTS: &str = "large objects";

/// The message for a class that the journal leaves out.
pub(super) fn not_covered(reason: &str) -> String {
    format!("is not in the log ({reason}), so a point-in-time restore takes it from the base snapshot")
}

/// Warns of each table that the journal leaves out, or whose updates and deletions cause gaps.
pub(super) fn findings(session: &mut Session) -> Result<Vec<Finding>, SourceError> {
    let (tables, _) = list_tables(session)?;
    let (mut facts, relations) = (guessed_facts(session, &tables)?, Relation::list(session)?);
    let mut findings = Vec::new();
    for table in tables.iter().filter(|table| table.is_captured()) {
        let facts = facts.remove(&table.oid).unwrap_or_default();
        let schema = plan_table(table, &facts, 0, u64::MAX, session.version(), &CaptureOptions::default()).class.schema;
        let Some(relation) = relations.get(&schema.name) else { continue };
        if let Some(reason) = &relation.uncovered {
            findings.push(Finding::warning(schema.name, not_covered(reason)));
        } else if !relation.identifies(&schema) {
            let message = format!(
                "has no usable replica identity, so each UPDATE or DELETE opens a gap until the next snapshot. \
                 To avoid that, run: ALTER TABLE {} REPLICA IDENTITY FULL;",
                qualified(&table.schema, &table.name)
            );
            findings.push(Finding::warning(schema.name, message));
        }
    }
    Ok(findings)
}

struct StreamedColumn {
    name: Vec<u8>,
    type_name: Vec<u8>,
    /// Its index in the schema, if it is captured.
    index: Option<usize>,
}

/// A table whose changes enter the journal.
pub(super) struct FollowedTable {
    schema: ClassSchema,
    columns: Vec<StreamedColumn>,
    is_identified: bool,
    /// Whether the class holds text in the database's encoding.
    is_raw: bool,
}

impl FollowedTable {
    fn new(relation: &Relation, schema: &ClassSchema) -> Self {
        let indexes = relation.columns.iter().map(|name| schema.columns.iter().position(|it| it.name == *name));
        let printed = relation.printed_columns.iter().cloned().zip(relation.printed_types.iter().cloned());
        Self {
            schema: schema.clone(),
            columns: printed
                .zip(indexes)
                .map(|((name, type_name), index)| StreamedColumn { name, type_name, index })
                .collect(),
            is_identified: relation.identifies(schema),
            is_raw: raw_encoding(schema).is_some(),
        }
    }

    pub(super) fn change(&self, operation: Operation) -> Change {
        Change { class: self.schema.name.clone(), operation, cascades: false }
    }

    pub(super) fn gap(&self, reason: &str) -> Gap {
        Gap::new(reason).in_class(&self.schema.name)
    }

    /// A new tuple must have exactly the base snapshot's columns.
    fn arrange_new<'a>(&self, fields: Vec<Field<'a>>) -> Result<Vec<Datum<'a>>, Gap> {
        if fields.len() == self.columns.len() { self.arrange(fields) } else { Err(self.gap(Gap::SCHEMA_CHANGED)) }
    }

    /// Puts a tuple's values into the order of the schema's columns.
    fn arrange<'a>(&self, fields: Vec<Field<'a>>) -> Result<Vec<Datum<'a>>, Gap> {
        let mut values = vec![Datum::Null; self.schema.columns.len()];
        let mut columns = self.columns.iter();
        for field in fields {
            let column = columns.find(|it| it.name == field.name).filter(|it| it.type_name == field.type_name);
            let index = column.ok_or_else(|| self.gap(Gap::SCHEMA_CHANGED))?.index;
            if let Some(value) = index.and_then(|index| values.get_mut(index)) {
                *value = field.value;
            }
        }
        Ok(values)
    }

    /// Takes unchanged key values from the old tuple, and removes and lists the other unchanged columns.
    fn resolve_unchanged<'a>(&self, new: &mut [Datum<'a>], old: &[Datum<'a>]) -> Vec<ColumnId> {
        let (key, mut unchanged) = (key_columns(&self.schema), Vec::new());
        let values = self.schema.columns.iter().zip(new).enumerate();
        for (index, (column, value)) in values.filter(|(_, (_, value))| **value == Datum::Unchanged) {
            if !key.is_empty() && !key.contains(&column.id) {
                unchanged.push(column.id);
                *value = Datum::Null;
            } else if let Some(known @ Datum::Text(_)) = old.get(index) {
                value.clone_from(known);
            }
        }
        unchanged
    }
}

/// The relations of the base snapshot's catalog, by their printed names.
pub(super) struct Tables {
    relations: HashMap<Vec<u8>, Option<FollowedTable>>,
    pub(super) coverage: Coverage,
}

impl Tables {
    pub(super) fn new(shape: &Shape, schemas: &BTreeMap<String, ClassSchema>) -> Self {
        let (mut relations, mut coverage) = (HashMap::new(), Coverage::default());
        for (class, relation) in &shape.relations {
            let schema = schemas.get(class);
            let followed = schema.filter(|_| relation.uncovered.is_none()).map(|it| FollowedTable::new(relation, it));
            coverage.uncovered.extend(schema.and(relation.uncovered.clone()).map(|reason| (class.clone(), reason)));
            relations.insert(relation.printed.clone(), followed);
        }
        if schemas.contains_key(LARGE_OBJECT_CLASS) {
            coverage.uncovered.insert(LARGE_OBJECT_CLASS.into(), LARGE_OBJECTS.into());
        }
        Self { relations, coverage }
    }

    /// Drops the rows of the materialised views that a later shape has gained.
    pub(super) fn ignore_views(&mut self, later: &Shape) {
        for view in later.relations.values().filter(|it| it.is_view) {
            self.relations.entry(view.printed.clone()).or_insert(None);
        }
    }

    /// The table with a printed name, or `None` if its changes are dropped. An unknown name means DDL.
    pub(super) fn get(&self, name: &[u8]) -> Result<Option<&FollowedTable>, Gap> {
        self.relations.get(name).map(Option::as_ref).ok_or_else(|| Gap::new(Gap::SCHEMA_CHANGED))
    }
}

/// Encodes tuples as the records that a scan gives.
pub(super) struct ChangeEncoder {
    rows: RowEncoder,
    transcoder: Option<Transcoder>,
}

impl ChangeEncoder {
    pub(super) fn new(session: &mut Session) -> Result<Self, SourceError> {
        Ok(Self { rows: RowEncoder::default(), transcoder: Transcoder::new(session)? })
    }

    pub(super) fn encode(
        &mut self,
        session: &mut Session,
        table: &FollowedTable,
        change: RowChange<'_>,
    ) -> Result<Change, Stop> {
        let operation = match change {
            RowChange::Insert(new) => Operation::Insert { row: self.row(session, table, &table.arrange_new(new)?)? },
            RowChange::Update { old, new } if table.is_identified => {
                let (old, mut new) = (old.map(|old| table.arrange(old)).transpose()?, table.arrange_new(new)?);
                let unchanged = table.resolve_unchanged(&mut new, old.as_deref().unwrap_or_default());
                let old = old.map(|old| self.row(session, table, &old)).transpose()?;
                Operation::Update { old, row: self.row(session, table, &new)?, unchanged }
            }
            RowChange::Delete(Some(old)) if table.is_identified => {
                Operation::Delete { old: self.row(session, table, &table.arrange(old)?)? }
            }
            _ => {
                return Err(table
                    .gap("a row was updated or deleted in a table without a usable replica identity")
                    .into());
            }
        };
        Ok(table.change(operation))
    }

    fn row(&mut self, session: &mut Session, table: &FollowedTable, values: &[Datum<'_>]) -> Result<Vec<u8>, Stop> {
        for (column, value) in table.schema.columns.iter().zip(values) {
            match (value, &mut self.transcoder) {
                (Datum::Null, _) => {}
                (Datum::Unchanged, _) => return Err(table.gap("the log omits a TOAST value that is needed").into()),
                (Datum::Text(text), Some(transcoder)) if !table.is_raw && !text.is_ascii() => {
                    match transcoder.convert(session, text) {
                        Ok(utf8) => self.rows.text(column, &utf8),
                        Err(stop) => return Err(stop.into_gap()?.in_class(&table.schema.name).into()),
                    }
                }
                (Datum::Text(text), _) => self.rows.text(column, text),
            }
        }
        Ok(self.rows.finish())
    }
}
