//! MySQL and MariaDB as a live target: writes single records in one transaction on one connection.
//!
//! Foreign keys are checked with each statement, and triggers always fire: the server has no switch for either that
//! would be safe here. A named lock tells a later session whether this one is still running.

mod convert;
mod describe;
mod guards;
mod keyless;
mod names;
mod referrers;
mod stamps;
mod undrop;
mod update;

use std::collections::BTreeMap;
use std::time::Duration;

use strongroom_connector::live::{
    Change, ChangedRow, Dependent, Fate, Hold, Intent, LiveClass, LiveSession, LiveTarget, Lookup, Referrer, RowUpdate,
    TransactionMark,
};
use strongroom_connector::row::{Row, Value, key_columns};
use strongroom_connector::source::{Finding, NativeBlob, RowConsumer, RowWriter, SourceError};
use strongroom_connector::target::FeedRecord;
use strongroom_connector::undrop::{Dropped, Script, Statement};
use strongroom_core::digest::IdFunctions;
use strongroom_core::record::{ClassSchema, Codec, Column, ColumnId, Encoded};

use crate::catalog::{self, Table};
use crate::endpoint::Endpoint;
use crate::failure::{Failure, Side, number};
use crate::options::MysqlOptions;
use crate::rows::{self, Inserter, Literals, malformed};
use crate::session::{Session, VALUE_SETTINGS};
use crate::values::Bytes;
use crate::{counters, marker, quote, staged};

/// A MySQL or MariaDB database in use.
pub struct MysqlLive {
    endpoint: Endpoint,
    lock_wait: Duration,
}

impl MysqlLive {
    /// The database at a URL. Nothing is connected yet.
    pub fn new(url: &str, options: &MysqlOptions) -> Result<Self, SourceError> {
        Ok(Self { endpoint: Endpoint::parse(url, options.password.as_ref())?, lock_wait: options.lock_wait })
    }
}

impl LiveTarget for MysqlLive {
    fn connect(&self) -> Result<Box<dyn LiveSession>, SourceError> {
        let mut session = Session::open(&self.endpoint, Side::Target)?;
        session.set_lock_wait(self.lock_wait)?;
        session.execute("SET foreign_key_checks = 1, unique_checks = 1")?;
        let tables = read_tables(&mut session, &self.endpoint)?;
        Ok(Box::new(MysqlSession {
            spellings: names::Spellings::read(&mut session)?,
            session,
            endpoint: self.endpoint.clone(),
            intent: Intent::Look,
            tables,
            incoming: None,
            rejection: None,
        }))
    }

    fn place(&self) -> String {
        self.endpoint.location()
    }
}

/// The tables of the database, by class.
fn read_tables(session: &mut Session, endpoint: &Endpoint) -> Result<BTreeMap<String, Table>, SourceError> {
    let tables = catalog::describe(session, &endpoint.database)?.into_iter().filter(Table::is_table);
    let tables = tables.filter(|table| !staged::is_staged(&table.name));
    Ok(tables.map(|table| (quote::class_of(&table.name), table)).collect())
}

struct MysqlSession {
    session: Session,
    endpoint: Endpoint,
    intent: Intent,
    /// By class.
    tables: BTreeMap<String, Table>,
    spellings: names::Spellings,
    /// Read on first use, because the server has to search all databases.
    incoming: Option<Vec<referrers::IncomingKey>>,
    /// Why the rows of the last change were rejected.
    rejection: Option<String>,
}

impl LiveSession for MysqlSession {
    fn begin(&mut self, intent: Intent, whole: &[&str]) -> Result<(), SourceError> {
        self.intent = intent;
        self.use_class_names(whole);
        marker::refuse(&mut self.session, &self.endpoint)?;
        if intent == Intent::Look {
            return Ok(self.session.execute("START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY")?);
        }
        self.session.execute("START TRANSACTION READ WRITE")?;
        // Under REPEATABLE READ this also locks the gaps, so nobody can insert.
        for class in whole.iter().filter(|class| self.tables.contains_key(**class)) {
            let lock = format!("SELECT COUNT(*) FROM {} FOR UPDATE", table_name(class));
            self.session.execute(lock).map_err(|failure| failure.about(class))?;
        }
        Ok(())
    }

    fn use_class_names(&mut self, classes: &[&str]) {
        if self.spellings.adopt(classes, &mut self.tables) {
            self.incoming = None;
        }
    }

    fn describe(&mut self, classes: &[(&str, Option<&ClassSchema>)]) -> Result<Vec<Option<LiveClass>>, SourceError> {
        self.use_class_names(&classes.iter().map(|(name, _)| *name).collect::<Vec<_>>());
        let triggers = describe::triggers(&mut self.session, &self.endpoint.database)?;
        let triggers: Vec<_> = triggers.into_iter().map(|(table, name)| (self.spellings.of(&table), name)).collect();
        let mut described = Vec::new();
        for (name, beside) in classes {
            let table = self.tables.get(*name);
            let unwritable = table.map(|table| describe::unwritable(&mut self.session, table)).transpose()?.flatten();
            described.push(table.map(|table| describe::class(table, *beside, &self.tables, &triggers, unwritable)));
        }
        Ok(described)
    }

    fn update_stamps(&self, class: &str) -> Vec<String> {
        let columns = self.tables.get(class).into_iter().flat_map(|table| &table.columns);
        columns.filter(|column| column.changes_on_update()).map(|column| column.name.clone()).collect()
    }

    fn cascading(&mut self, class: &LiveClass) -> Result<Vec<Referrer>, SourceError> {
        referrers::cascading(self, class)
    }

    fn dependents(
        &mut self,
        class: &LiveClass,
        changed: &[ChangedRow<'_>],
        ids: &IdFunctions,
    ) -> Result<Vec<Dependent>, SourceError> {
        referrers::dependents(self, class, changed, ids)
    }

    fn next_key(&mut self, class: &LiveClass, column: ColumnId) -> Result<Option<i64>, SourceError> {
        let Some(table) = self.tables.get(&class.schema.name) else { return Ok(None) };
        let column = class.schema.column(column).filter(|column| column.codec == Codec::Integer);
        let Some(column) = column.and_then(|column| table.column(&column.name)) else { return Ok(None) };
        counters::next_key(&mut self.session, &self.endpoint.database, table, column)
    }

    fn can_rehearse(&mut self, classes: &[&LiveClass]) -> Result<bool, SourceError> {
        guards::can_rehearse(&mut self.session, classes)
    }

    fn rejection(&self) -> Option<String> {
        self.rejection.clone()
    }

    fn convert(&mut self, value: &Value, from: &Column, to: &Column) -> Result<Option<Value>, SourceError> {
        convert::convert(&mut self.session, value, from, to)
    }

    fn silence(&mut self) -> Result<bool, SourceError> {
        Ok(false)
    }

    fn lookup(&mut self, lookup: &Lookup<'_>, ids: &IdFunctions) -> Result<Vec<Row>, SourceError> {
        if lookup.values.is_empty() {
            return Ok(Vec::new());
        }
        let schema = &lookup.class.schema;
        let mut clauses =
            [table_name(&schema.name).into_bytes(), where_clause(schema, lookup.columns, lookup.values)?].join(&b' ');
        clauses.extend(format!(" LIMIT {}{}", lookup.rows_max, self.locking(lookup.hold)).bytes());
        let mut found = Vec::new();
        let mut take = |encoded: &Encoded<'_>| Row::of_encoded(encoded).map(|row| found.push(row)).map_err(malformed);
        rows::read(&mut self.session, schema, &clauses, &mut RowWriter::new(ids.clone(), schema, &mut take))?;
        Ok(found)
    }

    fn scan(&mut self, class: &LiveClass, ids: &IdFunctions, take: &mut RowConsumer<'_>) -> Result<(), SourceError> {
        let mut take = |encoded: &Encoded<'_>| take(encoded);
        let (locking, mut writer) = (self.locking(Hold::Keep), RowWriter::new(ids.clone(), &class.schema, &mut take));
        let from = format!("{}{locking}", table_name(&class.schema.name));
        Ok(rows::read(&mut self.session, &class.schema, from.as_bytes(), &mut writer).map(drop)?)
    }

    fn apply(&mut self, class: &LiveClass, change: &Change<'_>) -> Result<(), SourceError> {
        let schema = &class.schema;
        let table = self.tables.get(&schema.name);
        let guards = guards::Guards::new(class, table, change);
        self.rejection = None;
        let stamped = match change {
            Change::Insert { columns, .. } if !class.triggers.is_empty() && !schema.is_keyless() => {
                stamps::columns(&mut self.session, schema, columns)?
            }
            _ => Vec::new(),
        };
        let mut send = |sql: &[u8]| {
            guards.execute(&mut self.session, sql).map_err(|it| note_rejection(&mut self.rejection, it, schema))
        };
        match change {
            Change::Insert { columns, rows } => {
                let mut given = schema.clone();
                given.columns.retain(|column| columns.contains(&column.id));
                let mut inserter = Inserter::new(&given, table, Bytes::Escaped);
                for row in *rows {
                    inserter.push(&FeedRecord { record: row.as_bytes(), large: &[] }, &mut send)?;
                }
                inserter.flush(&mut send)?;
                let mut rows =
                    rows.iter().filter(|row| !stamped.is_empty() && row.values(key_columns(schema)).is_some());
                rows.try_for_each(|row| {
                    stamps::correction(schema, table, &stamped, row)?.map_or(Ok(()), |sql| send(&sql))
                })
            }
            Change::Update { row, columns, to } => {
                update::statement(schema, table, columns, &[RowUpdate { row, to }])?.map_or(Ok(()), |sql| send(&sql))
            }
            Change::Delete { rows } => send(
                &[format!("DELETE FROM {} ", table_name(&schema.name)).into_bytes(), by_keys(schema, rows)?].concat(),
            ),
        }
    }

    fn writes_keyless_rows(&self) -> bool {
        true
    }

    fn delete_keyless(&mut self, class: &LiveClass, rows: &[&Row], ids: &IdFunctions) -> Result<(), SourceError> {
        self.rejection = None;
        keyless::delete(self, class, rows, ids)
    }

    fn update_many(
        &mut self,
        class: &LiveClass,
        columns: &[ColumnId],
        updates: &[RowUpdate<'_>],
    ) -> Result<(), SourceError> {
        let schema = &class.schema;
        self.rejection = None;
        for batch in updates.chunks(update::ROWS_MAX) {
            let table = self.tables.get(&schema.name);
            let mut changes = batch.iter().map(|it| Change::Update { row: it.row, columns, to: it.to });
            let mut each = changes.clone().map(|change| guards::Guards::new(class, table, &change));
            let shared = each.next().filter(|first| each.all(|other| other == *first));
            match shared.zip(update::statement(schema, table, columns, batch)?) {
                Some((guards, sql)) => guards
                    .execute(&mut self.session, &sql)
                    .map_err(|it| note_rejection(&mut self.rejection, it, schema))?,
                None => changes.try_for_each(|change| self.apply(class, &change))?,
            }
        }
        Ok(())
    }

    fn undrop_script(&mut self, blobs: &[NativeBlob], dropped: &[Dropped]) -> Result<Option<Script>, SourceError> {
        undrop::script(self, blobs, dropped).map(Some)
    }

    fn define(&mut self, statement: &Statement) -> Result<Option<String>, SourceError> {
        marker::refuse(&mut self.session, &self.endpoint)?;
        let refusal = self.session.attempt(&statement.sql)?;
        self.session.execute(format!("{VALUE_SETTINGS}, foreign_key_checks = 1"))?;
        self.tables = read_tables(&mut self.session, &self.endpoint)?;
        (self.spellings, self.incoming) = (names::Spellings::read(&mut self.session)?, None);
        Ok(refusal)
    }

    fn defines_in_transaction(&self) -> bool {
        false
    }

    /// `AUTO_INCREMENT` counters advance by themselves; MariaDB's sequences do not.
    fn advance(&mut self, class: &LiveClass, rows: &[&Row]) -> Result<Vec<Finding>, SourceError> {
        let mut findings = Vec::new();
        for column in &class.schema.columns {
            let table = self.tables.get(&class.schema.name);
            let Some(sequence) = table.and_then(|it| it.column(&column.name)?.sequence()) else { continue };
            let values = rows
                .iter()
                .filter_map(|row| row.shown(&class.schema, column.id).to_json().as_str()?.parse::<i64>().ok());
            let Some(greatest) = values.max() else { continue };
            let refusal = self.session.attempt(format!("DO SETVAL({sequence}, {greatest})"))?;
            findings.extend(
                refusal.map(|it| Finding::warning(sequence, format!("could not be advanced to {greatest}: {it}"))),
            );
        }
        Ok(findings)
    }

    fn check(&mut self) -> Result<(), SourceError> {
        Ok(())
    }

    fn mark(&mut self) -> Result<Option<TransactionMark>, SourceError> {
        let name = self.session.value("SELECT CONCAT('strongroom_', UUID())")?;
        self.session.execute(format!("DO GET_LOCK({}, 0)", quote::text(&name)))?;
        Ok(Some(TransactionMark(name)))
    }

    fn commit(&mut self) -> Result<(), SourceError> {
        Ok(self.session.execute("COMMIT")?)
    }

    fn roll_back(&mut self) -> Result<(), SourceError> {
        Ok(self.session.execute("ROLLBACK")?)
    }

    /// The server does not remember ended transactions, so the caller decides by the records.
    fn fate(&mut self, mark: &TransactionMark) -> Result<Fate, SourceError> {
        let has_ended = self.session.value(&format!("SELECT GET_LOCK({}, 2)", quote::text(&mark.0)))? == "1";
        Ok(if has_ended { Fate::Unknown } else { Fate::Running })
    }
}

impl MysqlSession {
    /// In a transaction that writes, only a locking read sees the latest committed rows.
    const fn locking(&self, hold: Hold) -> &'static str {
        match (self.intent, hold) {
            (Intent::Look, _) => "",
            (Intent::Write, Hold::Change) => " FOR UPDATE",
            (Intent::Write, Hold::Keep | Hold::Nothing) => " LOCK IN SHARE MODE",
        }
    }
}

fn table_name(class: &str) -> String {
    quote::name(&quote::table_of(class))
}

/// Stores the server's message if it rejected the rows, and returns the error.
fn note_rejection(rejection: &mut Option<String>, failure: Failure, schema: &ClassSchema) -> SourceError {
    *rejection = failure.server.clone().filter(|_| failure.is(&number::ROW_REJECTED)).map(|it| it.1);
    failure.about(&schema.name).error
}

fn literal(column: &Column, value: &Value) -> Result<Vec<u8>, SourceError> {
    let mut out = Vec::new();
    Literals::new(column, Bytes::Escaped)
        .put(value.kind, &value.bytes, &mut Vec::new(), &mut out)
        .map_err(malformed)?;
    Ok(out)
}

fn equation(column: &Column, expression: &[u8]) -> Vec<u8> {
    [quote::name(&column.name).as_bytes(), b" = ", expression].concat()
}

/// The condition that some columns have these values.
fn condition(schema: &ClassSchema, columns: &[ColumnId], values: &[Value]) -> Result<Vec<u8>, SourceError> {
    let mut equations = Vec::new();
    for (id, value) in columns.iter().zip(values) {
        let column = schema.column(*id).ok_or_else(|| malformed(strongroom_core::codec::Malformed::new("column")))?;
        equations.push(equation(column, &literal(column, value)?));
    }
    Ok(equations.join(b" AND ".as_slice()))
}

fn where_clause(schema: &ClassSchema, columns: &[ColumnId], values: &[Vec<Value>]) -> Result<Vec<u8>, SourceError> {
    let alternatives: Vec<_> = values.iter().map(|it| condition(schema, columns, it)).collect::<Result<_, _>>()?;
    Ok([b"WHERE ".to_vec(), alternatives.join(b" OR ".as_slice())].concat())
}

fn by_keys(schema: &ClassSchema, rows: &[&Row]) -> Result<Vec<u8>, SourceError> {
    let keys: Vec<Vec<Value>> = rows.iter().filter_map(|row| row.values(key_columns(schema))).collect();
    where_clause(schema, key_columns(schema), &keys)
}
