//! SQLite as a live target: writes single records in one transaction on one connection.
//!
//! The transaction takes the write lock when it begins, so the rows that it reads can't change. It waits for other
//! writers up to a configured timeout. Triggers do not fire. Foreign key enforcement is a setting of each connection,
//! not of the file; it is off here, and the planner checks the references.
//!
//! SQLite can't report the status of a past transaction, so after a crash the outcome is inferred from the records.

mod affinity;
mod describe;
mod undrop;

use std::path::{Path, PathBuf};
use std::time::Duration;

use rusqlite::config::DbConfig;
use rusqlite::{Connection, ErrorCode, OpenFlags};
use strongroom_connector::keyless::{delete_by_address, with_address};
use strongroom_connector::live::{
    Change, Fate, Intent, LiveClass, LiveSession, LiveTarget, Lookup, Referrer, TransactionMark,
};
use strongroom_connector::row::{Row, Value, key_columns};
use strongroom_connector::source::{Finding, NativeBlob, RowConsumer, RowWriter, SourceError};
use strongroom_connector::target::FeedRecord;
use strongroom_connector::undrop::{Dropped, Script, Statement};
use strongroom_core::codec::Malformed;
use strongroom_core::digest::IdFunctions;
use strongroom_core::error::Code;
use strongroom_core::record::{ClassSchema, Codec, Column, ColumnId, DynamicValue, Encoded};

use super::connect::{failed, missing_file, open, pragma_word};
use super::insert::{Inserter, bind, is_wide};
use super::location::SqliteLocation;
use super::rows::{Which, read_rows};
use super::staging::load_failed;
use super::utf16::ByteOrder;
use super::{counters, quote, row_numbers};

/// How long to wait for another writer, unless told otherwise.
const BUSY_WAIT: Duration = Duration::from_secs(5);

/// Rows that one statement names: a parameter each, of which SQLite has some thousands.
const ROWS_AT_ONCE: usize = 64;

/// A SQLite database in use.
#[derive(Clone, Debug)]
pub struct SqliteLive {
    location: SqliteLocation,
    busy_wait: Duration,
}

impl SqliteLive {
    /// A database at `sqlite:PATH`. Nothing is opened yet.
    pub fn from_url(url: &str) -> Result<Self, SourceError> {
        Ok(Self { location: SqliteLocation::parse(url)?, busy_wait: BUSY_WAIT })
    }

    /// The same database with another limit to how long another writer is waited for.
    #[must_use]
    pub fn with_busy_wait(self, busy_wait: Duration) -> Self {
        Self { busy_wait, ..self }
    }

    /// Runs a statement on a connection of its own.
    pub(crate) fn execute(&self, sql: &str) -> Result<(), SourceError> {
        let done = open_for_writing(&self.path()?, self.busy_wait).and_then(|connection| connection.execute_batch(sql));
        done.map_err(|error| live_failed(&self.location.shown(), error))
    }

    fn path(&self) -> Result<PathBuf, SourceError> {
        self.location.resolve()?.filter(|path| path.is_file()).ok_or_else(|| missing_file(&self.location))
    }
}

impl LiveTarget for SqliteLive {
    fn connect(&self) -> Result<Box<dyn LiveSession>, SourceError> {
        let path = self.path()?;
        let shown = self.location.shown();
        let prepared = || -> rusqlite::Result<(Connection, String)> {
            let connection = open_for_writing(&path, self.busy_wait)?;
            let encoding = pragma_word(&connection, "encoding")?;
            Ok((connection, encoding))
        };
        let (connection, encoding) = prepared().map_err(|error| live_failed(&shown, error))?;
        let order = ByteOrder::of_encoding(&encoding);
        Ok(Box::new(SqliteSession { connection, shown, order, rejection: None }))
    }

    fn place(&self) -> String {
        let path = self.location.resolve().ok().flatten().unwrap_or_else(|| self.location.path().to_owned());
        format!("sqlite:{}", path.display())
    }
}

fn open_for_writing(path: &Path, busy_wait: Duration) -> rusqlite::Result<Connection> {
    let connection = open(path, OpenFlags::SQLITE_OPEN_READ_WRITE)?;
    connection.busy_timeout(busy_wait)?;
    // What is noted as committed must survive a loss of power: the journal's end, too, which is the commit.
    connection.execute_batch("PRAGMA foreign_keys = OFF; PRAGMA synchronous = EXTRA;")?;
    Ok(connection)
}

struct SqliteSession {
    connection: Connection,
    shown: String,
    order: Option<ByteOrder>,
    /// Why the rows of the last change were rejected.
    rejection: Option<String>,
}

impl LiveSession for SqliteSession {
    fn begin(&mut self, intent: Intent, _whole: &[&str]) -> Result<(), SourceError> {
        let begin = if intent == Intent::Write { "BEGIN IMMEDIATE" } else { "BEGIN" };
        self.run(begin)?;
        if intent == Intent::Write && self.connection.is_readonly("main").unwrap_or(false) {
            return Err(SourceError::engine(Code::SourcePrivilege, &self.shown, "the file can't be written"));
        }
        // The first read takes the snapshot.
        self.connection
            .query_row("SELECT count(*) FROM main.sqlite_schema", [], |_| Ok(()))
            .map_err(|error| live_failed(&self.shown, error))
    }

    fn describe(&mut self, classes: &[(&str, Option<&ClassSchema>)]) -> Result<Vec<Option<LiveClass>>, SourceError> {
        let described = describe::describe(&self.connection, classes);
        let mut described = described.map_err(|error| live_failed(&self.shown, error))?;
        if self.connection.is_readonly("main").unwrap_or(false) {
            let why = "the file can't be written by this user".to_owned();
            described.iter_mut().flatten().for_each(|class| class.unwritable = Some(why.clone()));
        }
        Ok(described)
    }

    fn cascading(&mut self, class: &LiveClass) -> Result<Vec<Referrer>, SourceError> {
        describe::cascading(&self.connection, class).map_err(|error| live_failed(&self.shown, error))
    }

    fn next_key(&mut self, class: &LiveClass, column: ColumnId) -> Result<Option<i64>, SourceError> {
        let takes_integers = |it: &&Column| matches!(affinity::storage_classes(&it.source_type), [] | ["INTEGER", ..]);
        let Some(column) = class.schema.column(column).filter(takes_integers) else { return Ok(None) };
        counters::next_key(&self.connection, &class.schema.name, &column.name)
            .map_err(|error| live_failed(&self.shown, error))
    }

    fn can_rehearse(&mut self, _classes: &[&LiveClass]) -> Result<bool, SourceError> {
        Ok(true)
    }

    fn rejection(&self) -> Option<String> {
        self.rejection.clone()
    }

    fn convert(&mut self, value: &Value, _from: &Column, to: &Column) -> Result<Option<Value>, SourceError> {
        let Ok(value) = DynamicValue::decode(&value.bytes) else { return Ok(None) };
        affinity::convert(&self.connection, value, &to.source_type).map_err(|error| live_failed(&self.shown, error))
    }

    fn silence(&mut self) -> Result<bool, SourceError> {
        let is_on = self.connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_TRIGGER, false);
        is_on.map(|is_on| !is_on).map_err(|error| live_failed(&self.shown, error))
    }

    fn lookup(&mut self, lookup: &Lookup<'_>, ids: &IdFunctions) -> Result<Vec<Row>, SourceError> {
        let mut rows = Vec::new();
        let mut take = |encoded: &Encoded<'_>| {
            rows.push(Row::of_encoded(encoded).map_err(malformed)?);
            Ok(())
        };
        let schema = &lookup.class.schema;
        for values in lookup.values.chunks(ROWS_AT_ONCE) {
            let condition = condition(schema, lookup.columns, values)?;
            let clause = format!(" WHERE {} LIMIT {}", condition.clause, lookup.rows_max);
            let which = Which { clause, values: condition.values };
            let mut writer = RowWriter::new(ids.clone(), schema, &mut take);
            read_rows(&self.connection, schema, self.order, &which, &mut writer)?;
        }
        Ok(rows)
    }

    fn scan(&mut self, class: &LiveClass, ids: &IdFunctions, take: &mut RowConsumer<'_>) -> Result<(), SourceError> {
        let mut consume = |encoded: &Encoded<'_>| take(encoded);
        let mut writer = RowWriter::new(ids.clone(), &class.schema, &mut consume);
        read_rows(&self.connection, &class.schema, self.order, &Which::all(), &mut writer).map(drop)
    }

    fn apply(&mut self, class: &LiveClass, change: &Change<'_>) -> Result<(), SourceError> {
        let outcome = self.write(class, change);
        self.rejection = outcome.as_ref().err().and_then(rejection);
        outcome
    }

    fn writes_keyless_rows(&self) -> bool {
        true
    }

    fn delete_keyless(&mut self, class: &LiveClass, rows: &[&Row], ids: &IdFunctions) -> Result<(), SourceError> {
        self.rejection = None;
        let is_free = |name: &&str| class.schema.column_ignoring_case(name).is_none();
        let Some(name) = row_numbers::NAMES.into_iter().find(is_free) else {
            let message = "it has no key, and its columns hide the row id";
            self.rejection = Some(message.to_owned());
            return Err(SourceError::engine(Code::TargetFailed, &class.schema.name, message));
        };
        let (class, address) = with_address(class, name, Codec::Dynamic);
        delete_by_address(self, &class, address, rows, ids)
    }

    fn undrop_script(&mut self, blobs: &[NativeBlob], dropped: &[Dropped]) -> Result<Option<Script>, SourceError> {
        let existing = undrop::existing(&self.connection).map_err(|error| live_failed(&self.shown, error))?;
        undrop::script(blobs, dropped, &existing).map(Some)
    }

    fn define(&mut self, statement: &Statement) -> Result<Option<String>, SourceError> {
        // The application's triggers must not see the update that stores a new column's NULLs.
        let fires = self.connection.db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_TRIGGER);
        self.silence()?;
        let defined = fires.and_then(|fires| {
            let refusal = undrop::define(&self.connection, statement)?;
            self.connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_TRIGGER, fires).map(|_| refusal)
        });
        defined.map_err(|error| live_failed(&self.shown, error))
    }

    fn advance(&mut self, _class: &LiveClass, _rows: &[&Row]) -> Result<Vec<Finding>, SourceError> {
        // SQLite itself moves the counter of AUTOINCREMENT past every row number that is given, and never back.
        Ok(Vec::new())
    }

    fn check(&mut self) -> Result<(), SourceError> {
        Ok(())
    }

    fn mark(&mut self) -> Result<Option<TransactionMark>, SourceError> {
        Ok(None)
    }

    fn commit(&mut self) -> Result<(), SourceError> {
        self.run("COMMIT")
    }

    fn roll_back(&mut self) -> Result<(), SourceError> {
        // A trigger's RAISE(ROLLBACK) has already ended the transaction.
        if self.connection.is_autocommit() { Ok(()) } else { self.run("ROLLBACK") }
    }

    fn fate(&mut self, _mark: &TransactionMark) -> Result<Fate, SourceError> {
        Ok(Fate::Unknown)
    }
}

impl SqliteSession {
    fn run(&self, sql: &str) -> Result<(), SourceError> {
        self.connection.execute_batch(sql).map_err(|error| live_failed(&self.shown, error))
    }

    fn write(&self, class: &LiveClass, change: &Change<'_>) -> Result<(), SourceError> {
        let schema = &class.schema;
        match change {
            Change::Insert { columns, rows } => {
                let mut given = schema.clone();
                given.columns.retain(|column| columns.contains(&column.id));
                let mut inserter = Inserter::new(&self.connection, &given, self.order)?;
                for row in *rows {
                    inserter.insert(&FeedRecord { record: row.as_bytes(), large: &[] })?;
                }
                Ok(())
            }
            Change::Update { row, columns, to } => self.update(schema, row, columns, to),
            Change::Delete { rows } => {
                for rows in rows.chunks(ROWS_AT_ONCE) {
                    let values: Vec<_> = rows.iter().filter_map(|row| row.values(key_columns(schema))).collect();
                    let which = condition(schema, key_columns(schema), &values)?;
                    let sql = format!("DELETE FROM main.{} WHERE {}", quote::name(&schema.name), which.clause);
                    let values: Vec<_> = which.values.iter().copied().map(Some).collect();
                    self.execute(schema, &sql, &values)?;
                }
                Ok(())
            }
        }
    }

    fn update(&self, schema: &ClassSchema, row: &Row, columns: &[ColumnId], to: &Row) -> Result<(), SourceError> {
        if columns.is_empty() {
            return Ok(());
        }
        let new: Vec<Option<Value>> = columns.iter().map(|column| to.value(*column)).collect();
        let mut wide: Vec<Option<Vec<u8>>> = Vec::with_capacity(new.len());
        let mut values = Vec::with_capacity(new.len() + 1);
        for value in &new {
            let value =
                value.as_ref().map(|value| DynamicValue::decode(&value.bytes)).transpose().map_err(malformed)?;
            // Text that can't go through UTF-8 is bound as raw UTF-16.
            wide.push(match (value, self.order) {
                (Some(text @ DynamicValue::Text(bytes)), Some(order)) if is_wide(&text) => order.restore(bytes),
                _ => None,
            });
            values.push(value);
        }
        let mut sets = Vec::with_capacity(columns.len());
        for (at, (column, raw)) in columns.iter().zip(&wide).enumerate() {
            let name = schema.column(*column).map_or_default(|column| quote::name(&column.name));
            let number = at + 1;
            sets.push(match raw {
                Some(_) => format!("{name} = CAST(?{number} AS TEXT)"),
                None => format!("{name} = ?{number}"),
            });
        }
        for (value, raw) in values.iter_mut().zip(&wide) {
            *value = raw.as_deref().map(DynamicValue::Blob).or(*value);
        }
        let keys = key_columns(schema);
        let key = row.values(keys).unwrap_or_default();
        let mut conditions = Vec::with_capacity(keys.len());
        for (column, value) in keys.iter().zip(&key) {
            let name = schema.column(*column).map_or_default(|column| quote::name(&column.name));
            values.push(Some(DynamicValue::decode(&value.bytes).map_err(malformed)?));
            conditions.push(format!("{name} = ?{}", values.len()));
        }
        let sql = format!(
            "UPDATE OR ABORT main.{} SET {} WHERE {}",
            quote::name(&schema.name),
            sets.join(", "),
            conditions.join(" AND ")
        );
        self.execute(schema, &sql, &values)
    }

    fn execute(&self, schema: &ClassSchema, sql: &str, values: &[Option<DynamicValue<'_>>]) -> Result<(), SourceError> {
        let run = || -> rusqlite::Result<()> {
            let mut statement = self.connection.prepare_cached(sql)?;
            for (at, value) in values.iter().enumerate() {
                bind(&mut statement, at + 1, *value)?;
            }
            statement.raw_execute().map(drop)
        };
        run().map_err(|error| load_failed(&schema.name, error))
    }
}

/// The condition that some columns have one of some values.
fn condition<'v>(
    schema: &ClassSchema,
    columns: &[ColumnId],
    values: &'v [Vec<Value>],
) -> Result<Which<'v>, SourceError> {
    let mut bound = Vec::with_capacity(values.len() * columns.len());
    let mut any = Vec::with_capacity(values.len());
    for values in values {
        let mut all = Vec::with_capacity(columns.len());
        for (column, value) in columns.iter().zip(values) {
            bound.push(DynamicValue::decode(&value.bytes).map_err(malformed)?);
            let name = schema.column(*column).map_or_default(|column| quote::name(&column.name));
            all.push(format!("{name} = ?{}", bound.len()));
        }
        any.push(format!("({})", all.join(" AND ")));
    }
    Ok(Which { clause: any.join(" OR "), values: bound })
}

/// SQLite's message, if it rejected the rows.
fn rejection(error: &SourceError) -> Option<String> {
    let SourceError::Engine { source: Some(cause), .. } = error else { return None };
    let code = cause.downcast_ref::<rusqlite::Error>()?.sqlite_error_code()?;
    matches!(code, ErrorCode::ConstraintViolation | ErrorCode::TypeMismatch | ErrorCode::TooBig)
        .then(|| cause.to_string())
}

/// The error of a live target for an error of SQLite.
fn live_failed(subject: &str, error: rusqlite::Error) -> SourceError {
    match error.sqlite_error_code() {
        Some(ErrorCode::DatabaseBusy | ErrorCode::DatabaseLocked) => SourceError::Engine {
            code: Code::SourceLocked,
            subject: subject.into(),
            message: "timed out waiting for another connection to finish writing".into(),
            source: Some(Box::new(error)),
        },
        Some(ErrorCode::DiskFull) => load_failed(subject, error),
        Some(ErrorCode::ReadOnly) => SourceError::Engine {
            code: Code::SourcePrivilege,
            subject: subject.into(),
            message: "the database can't be written".into(),
            source: Some(Box::new(error)),
        },
        _ => failed(subject, error),
    }
}

fn malformed(error: Malformed) -> SourceError {
    SourceError::Key(error.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_lasts_whatever_the_journal() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("live.db");
        Connection::open(&path).unwrap().execute_batch("CREATE TABLE t (x)").unwrap();
        let connection = open_for_writing(&path, BUSY_WAIT).unwrap();
        let level: u8 = connection.query_row("PRAGMA synchronous", [], |row| row.get(0)).unwrap();
        assert_eq!(level, 3, "the folder is synchronised after the journal is gone");
    }
}
