//! Maps streamed tables and tuples to the classes and records of the base snapshot.

use std::collections::{BTreeMap, HashMap};

use strongroom_connector::row::key_columns;
use strongroom_connector::source::{CaptureOptions, Finding, SourceError};
use strongroom_core::record::{ClassSchema, ColumnId};
use strongroom_journal::{Change, Coverage, Gap, Operation, RowEncoder};

use super::Stop;
use super::stamp::SCHEMA_CHANGED;
use super::test_decoding::{Datum, Field, RowChange};
use super::transcoder::Transcoder;
use crate::catalog::{guessed_facts, list_tables};
use crate::classes::plan_table;
use crate::names::{class_name, qualified};
use crate::session::Session;
use crate::{LARGE_OBJECT_CLASS, raw_encoding};

pub(super) const LARGE_OBJECTS: &str = "large objects";

/// Every relation that the stream can name, in the order of [`Relation`]'s fields.
const RELATIONS: &str = "SELECT n.nspname, c.relname, c.oid,
        convert_to(format('%I.%I', n.nspname, c.relname), getdatabaseencoding()),
        coalesce(a.names, '{}'), coalesce(a.printed, '{}'),
        CASE WHEN c.relreplident <> 'f' THEN ARRAY(SELECT k.attname::text FROM pg_index i
            JOIN pg_attribute k ON k.attrelid = c.oid AND k.attnum = ANY ((i.indkey::int2[])[0:i.indnkeyatts - 1])
            WHERE i.indrelid = c.oid AND i.indisvalid AND i.indimmediate
                AND CASE c.relreplident WHEN 'd' THEN i.indisprimary WHEN 'i' THEN i.indisreplident END) END,
        CASE WHEN c.relpersistence = 'u' THEN 'unlogged table'
            WHEN m.amhandler <> 'heap_tableam_handler'::regproc THEN 'access method ' || m.amname
            WHEN EXISTS (SELECT FROM pg_extension e WHERE e.extcondition[array_position(e.extconfig, c.oid)] <> '')
                THEN 'rows selected by an extension' END
    FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace LEFT JOIN pg_am m ON m.oid = c.relam,
        LATERAL (SELECT array_agg(attname::text ORDER BY attnum),
                array_agg(convert_to(quote_ident(attname), getdatabaseencoding()) ORDER BY attnum)
            FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped) AS a (names, printed)
    WHERE c.relkind IN ('r', 'p', 'm') AND c.relpersistence <> 't' AND n.nspname <> 'pg_catalog'";

struct Relation {
    oid: u32,
    /// The qualified name as the plugin prints it.
    printed: Vec<u8>,
    columns: Vec<String>,
    printed_columns: Vec<Vec<u8>>,
    /// The columns of the replica identity. `None` if it is `FULL`.
    identity: Option<Vec<String>>,
    /// Why the log does not describe the class's rows, if so.
    uncovered: Option<String>,
}

impl Relation {
    /// All relations by class name.
    fn list(session: &mut Session) -> Result<BTreeMap<String, Self>, SourceError> {
        let mut relations = BTreeMap::new();
        for row in session.rows(RELATIONS, &[])? {
            let relation = Self {
                oid: session.cell(&row, 2)?,
                printed: session.cell(&row, 3)?,
                columns: session.cell(&row, 4)?,
                printed_columns: session.cell(&row, 5)?,
                identity: session.cell(&row, 6)?,
                uncovered: session.cell(&row, 7)?,
            };
            relations.insert(class_name(session.cell(&row, 0)?, session.cell(&row, 1)?), relation);
        }
        Ok(relations)
    }

    /// Whether updates and deletions say which record they change.
    fn identifies(&self, schema: &ClassSchema) -> bool {
        let Some(identity) = &self.identity else { return true };
        let key = key_columns(schema);
        !key.is_empty() && key.iter().all(|id| schema.column(*id).is_some_and(|it| identity.contains(&it.name)))
    }
}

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

/// A table whose changes enter the journal.
pub(super) struct FollowedTable {
    pub(super) oid: u32,
    schema: ClassSchema,
    /// Each streamed column's printed name, and its index in the schema if it is captured.
    columns: Vec<(Vec<u8>, Option<usize>)>,
    is_identified: bool,
    /// Whether the class holds text in the database's encoding.
    is_raw: bool,
}

impl FollowedTable {
    fn new(relation: &Relation, schema: &ClassSchema) -> Self {
        let indexes = relation.columns.iter().map(|name| schema.columns.iter().position(|it| it.name == *name));
        Self {
            oid: relation.oid,
            schema: schema.clone(),
            columns: relation.printed_columns.iter().cloned().zip(indexes).collect(),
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

    /// Puts a tuple's values into the order of the schema's columns.
    fn arrange<'a>(&self, fields: Vec<Field<'a>>) -> Result<Vec<Datum<'a>>, Gap> {
        let mut values = vec![Datum::Null; self.schema.columns.len()];
        let mut columns = self.columns.iter();
        for field in fields {
            let (_, index) = columns.find(|(name, _)| name == field.name).ok_or_else(|| self.gap(SCHEMA_CHANGED))?;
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
    /// Reads the catalog, which must have the base snapshot's stamp in the session's view.
    pub(super) fn read(session: &mut Session, schemas: &BTreeMap<String, ClassSchema>) -> Result<Self, SourceError> {
        let (mut relations, mut coverage) = (HashMap::new(), Coverage::default());
        for (class, relation) in Relation::list(session)? {
            let schema = schemas.get(&class);
            let followed = schema.filter(|_| relation.uncovered.is_none()).map(|it| FollowedTable::new(&relation, it));
            coverage.uncovered.extend(schema.and(relation.uncovered).map(|reason| (class, reason)));
            relations.insert(relation.printed, followed);
        }
        if schemas.contains_key(LARGE_OBJECT_CLASS) {
            coverage.uncovered.insert(LARGE_OBJECT_CLASS.into(), LARGE_OBJECTS.into());
        }
        Ok(Self { relations, coverage })
    }

    /// The table with a printed name, or `None` if its changes are dropped. An unknown name means DDL.
    pub(super) fn get(&self, name: &[u8]) -> Result<Option<&FollowedTable>, Gap> {
        self.relations.get(name).map(Option::as_ref).ok_or_else(|| Gap::new(SCHEMA_CHANGED))
    }

    /// The class names of the followed tables, by OID.
    pub(super) fn classes(&self) -> BTreeMap<u32, String> {
        self.relations.values().flatten().map(|table| (table.oid, table.schema.name.clone())).collect()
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
            RowChange::Insert(new) => Operation::Insert { row: self.row(session, table, &table.arrange(new)?)? },
            RowChange::Update { old, new } if table.is_identified => {
                let (old, mut new) = (old.map(|old| table.arrange(old)).transpose()?, table.arrange(new)?);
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
