//! PostgreSQL as a live target: writes single records in one transaction on one connection.
//!
//! Rows are read as `COPY` text and written with `COPY`, `UPDATE` and `DELETE`, so values round-trip unchanged. Rows
//! that will change are locked as they are read. The outcome of a COMMIT is looked up on the server by transaction
//! id.

mod convert;
mod describe;
mod referrers;
mod rehearsal;
mod transaction_status;
mod sequence;
mod statement;
mod update;

use std::time::Duration;

use strongroom_connector::generated::is_generated;
use strongroom_connector::keyless::{delete_by_address, with_address};
use strongroom_connector::live::{
    Change, ChangedRow, Dependent, Fate, Hold, Intent, LiveClass, LiveSession, LiveTarget, Lookup, Referrer, RowUpdate,
    TransactionMark,
};
use strongroom_connector::row::{Row, Value, key_columns};
use strongroom_connector::source::{Finding, NativeBlob, RowConsumer, RowWriter, SourceError};
use strongroom_connector::target::FeedRecord;
use strongroom_connector::undrop::{Dropped, Script, Statement};
use strongroom_core::codec::Malformed;
use strongroom_core::digest::IdFunctions;
use strongroom_core::error::Code;
use strongroom_core::record::{ClassSchema, Codec, Column, ColumnId, Encoded};

use super::copy::RowParser;
use super::endpoint::Endpoint;
use super::failure::{self, Side};
use super::marker;
use super::names::{parse_class_name, qualified};
use super::options::PostgresOptions;
use super::session::Session;
use crate::encoding::raw_encoding;
use crate::large_objects::LARGE_OBJECT_CLASS;
use crate::target::undrop;
use crate::text_format::RowFormat;

/// What is noted as committed must survive a loss of power, whatever the login or the database is set to.
const LASTING: &str = "SELECT set_config('synchronous_commit', 'on', true) \
    WHERE current_setting('synchronous_commit') = 'off'";

/// The search path for triggers, checks and index functions: the login's own. Another login than the application's
/// usually lacks the application's path, so the path of the database's owner and the owner's schema follow it.
const APPLICATION_PATH: &str = "SELECT pg_catalog.set_config('search_path', pg_catalog.concat_ws(', ',
        nullif((SELECT reset_val FROM pg_catalog.pg_settings WHERE name = 'search_path'), ''),
        (SELECT pg_catalog.substr(c, 13) FROM pg_catalog.pg_db_role_setting s, pg_catalog.unnest(s.setconfig) AS c
            WHERE s.setrole = d.datdba AND s.setdatabase IN (0, d.oid) AND pg_catalog.starts_with(c, 'search_path=')
            ORDER BY s.setdatabase DESC LIMIT 1),
        pg_catalog.quote_ident(pg_catalog.pg_get_userbyid(d.datdba))), true)
    FROM pg_catalog.pg_database d WHERE d.datname = pg_catalog.current_database()";

/// The search path under which the server qualifies every name.
const CATALOG_PATH: &str = "SET LOCAL search_path TO ''";

/// What the statements of a schema dump assume.
const DUMP_SETTINGS: &str = "SET LOCAL check_function_bodies TO off; SET LOCAL default_tablespace TO ''";

/// A PostgreSQL database in use.
#[derive(Clone, Debug)]
pub struct PostgresLive {
    endpoint: Endpoint,
    lock_wait: Duration,
}

impl PostgresLive {
    /// The database behind a URL. Nothing is connected yet.
    pub fn new(url: &str, options: &PostgresOptions) -> Result<Self, SourceError> {
        Ok(Self { endpoint: options.endpoint(url)?.for_writing(), lock_wait: options.lock_wait })
    }
}

impl LiveTarget for PostgresLive {
    fn connect(&self) -> Result<Box<dyn LiveSession>, SourceError> {
        let session = Session::open(&self.endpoint, Side::Live)?;
        let lock_wait = self.lock_wait;
        Ok(Box::new(PostgresSession {
            session,
            endpoint: self.endpoint.clone(),
            lock_wait,
            intent: Intent::Look,
            converter: convert::Converter::default(),
            rejection: None,
            undeletable: Vec::new(),
        }))
    }

    fn place(&self) -> String {
        // Another login may undo what this one did.
        let shown = self.endpoint.to_string();
        shown.split_once('@').map_or(shown.clone(), |(_, rest)| format!("postgres://{rest}"))
    }
}

struct PostgresSession {
    session: Session,
    endpoint: Endpoint,
    lock_wait: Duration,
    intent: Intent,
    converter: convert::Converter,
    /// Why the rows of the last change were rejected.
    rejection: Option<String>,
    /// The described classes from which the server refuses to delete.
    undeletable: Vec<String>,
}

impl LiveSession for PostgresSession {
    fn begin(&mut self, intent: Intent, whole: &[&str]) -> Result<(), SourceError> {
        self.intent = intent;
        if intent == Intent::Look {
            self.session.batch(&format!("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; {APPLICATION_PATH}"))?;
            return marker::refuse(&mut self.session, &self.endpoint);
        }
        let wait = self.lock_wait.as_millis();
        self.session.batch(&format!(
            "BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE; SET LOCAL lock_timeout TO {wait}; \
             SET CONSTRAINTS ALL DEFERRED; {LASTING}; {APPLICATION_PATH}"
        ))?;
        marker::refuse(&mut self.session, &self.endpoint)?;
        for class in whole {
            let lock = format!("LOCK TABLE ONLY {} IN SHARE ROW EXCLUSIVE MODE", table_of(class));
            self.session.batch(&lock).map_err(|error| error.about(class))?;
        }
        Ok(())
    }

    fn describe(&mut self, classes: &[(&str, Option<&ClassSchema>)]) -> Result<Vec<Option<LiveClass>>, SourceError> {
        self.session.batch(CATALOG_PATH)?;
        let described = describe::describe(&mut self.session, classes)?;
        for class in described.iter().flatten().filter(|class| class.schema.is_keyless()) {
            if describe::lacks_replica_identity(&mut self.session, &class.schema.name)? {
                self.undeletable.push(class.schema.name.clone());
            }
        }
        self.session.batch(APPLICATION_PATH)?;
        Ok(described)
    }

    fn refusal(&self, class: &ClassSchema) -> Option<String> {
        refusal(class)
    }

    fn undeletable(&self, class: &str) -> Option<&'static str> {
        let reason = "the table is in a publication and has no key, so it needs REPLICA IDENTITY FULL";
        self.undeletable.iter().any(|it| it == class).then_some(reason)
    }

    fn cascading(&mut self, class: &LiveClass) -> Result<Vec<Referrer>, SourceError> {
        let keys = referrers::IncomingKey::of_class(&mut self.session, class)?;
        Ok(keys.iter().filter(|key| key.cascades).filter_map(|key| key.referrer(&class.schema)).collect())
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
        sequence::next_key(&mut self.session, class, column)
    }

    fn can_rehearse(&mut self, classes: &[&LiveClass]) -> Result<bool, SourceError> {
        rehearsal::is_possible(&mut self.session, classes)
    }

    fn rejection(&self) -> Option<String> {
        self.rejection.clone()
    }

    fn convert(&mut self, value: &Value, from: &Column, to: &Column) -> Result<Option<Value>, SourceError> {
        self.converter.convert(&mut self.session, value, from, to)
    }

    fn silence(&mut self) -> Result<bool, SourceError> {
        self.session.batch("SAVEPOINT silence")?;
        let is_silent = self.session.try_batch("SET LOCAL session_replication_role TO replica");
        match is_silent.map_err(|refusal| (refusal.state, refusal.error)) {
            Ok(()) => self.session.batch("RELEASE silence").map(|()| true),
            Err((Some(_), _)) => self.session.batch("ROLLBACK TO silence").map(|()| false),
            Err((None, error)) => Err(error),
        }
    }

    fn lookup(&mut self, lookup: &Lookup<'_>, ids: &IdFunctions) -> Result<Vec<Row>, SourceError> {
        let class = lookup.class;
        if lookup.values.is_empty() {
            return Ok(Vec::new());
        }
        let condition = statement::condition(&class.schema, lookup.columns, lookup.values)?;
        let table = table_of(&class.schema.name);
        let strength = match lookup.hold {
            Hold::Change => Some("UPDATE"),
            // A lock needs the right to write; without it the server's own checks have to do.
            Hold::Keep => class.unwritable.is_none().then_some("KEY SHARE"),
            Hold::Nothing => None,
        };
        let lock = strength.filter(|_| self.intent == Intent::Write).map(|strength| format!(" FOR {strength}"));
        let lock = lock.unwrap_or_default();
        let columns = statement::column_list(&class.schema);
        let most = lookup.rows_max;
        let sql = format!("COPY (SELECT {columns} FROM ONLY {table} WHERE {condition} LIMIT {most}{lock}) TO STDOUT");
        let rows = self.collect(class, &sql, ids)?;
        // A transaction that was waited for may have added matching rows, which only a new statement sees.
        let has_every_key = lookup.columns == key_columns(&class.schema) && rows.len() == lookup.values.len();
        if lock.is_empty() || has_every_key { Ok(rows) } else { self.collect(class, &sql, ids) }
    }

    /// Rows are decoded while the server sends further ones, so a long statement keeps both sides busy.
    fn keys_at_once(&self) -> Option<usize> {
        Some(4_096)
    }

    fn scan(&mut self, class: &LiveClass, ids: &IdFunctions, take: &mut RowConsumer<'_>) -> Result<(), SourceError> {
        let columns = statement::column_list(&class.schema);
        let table = table_of(&class.schema.name);
        let sql = if class.schema.columns.iter().any(is_generated) {
            format!("COPY (SELECT {columns} FROM ONLY {table}) TO STDOUT")
        } else {
            format!("COPY {table} ({columns}) TO STDOUT")
        };
        self.read(class, &sql, ids, take)
    }

    fn row_versions_digest(&mut self, class: &str) -> Result<Option<String>, SourceError> {
        let digest = "pg_catalog.concat(pg_catalog.count(*), ' ', pg_catalog.sum(pg_catalog.hashtext(xmin::text)))";
        Ok(self.session.texts(&format!("SELECT {digest} FROM ONLY {}", table_of(class)))?.pop())
    }

    fn apply(&mut self, class: &LiveClass, change: &Change<'_>) -> Result<(), SourceError> {
        self.rejection = None;
        let done = match change {
            Change::Insert { columns, rows } => self.insert(class, columns, rows),
            Change::Update { row, columns, to } => {
                let sql = statement::update(&class.schema, row, columns, to)?;
                sql.map_or(Ok(()), |sql| self.session.batch(&sql))
            }
            Change::Delete { rows } => {
                let keys = key_columns(&class.schema);
                let values: Vec<_> = rows.iter().filter_map(|row| row.values(keys)).collect();
                let condition = statement::condition(&class.schema, keys, &values)?;
                self.session.batch(&format!("DELETE FROM ONLY {} WHERE {condition}", table_of(&class.schema.name)))
            }
        };
        done.map_err(|error| self.note_rejection(error).about(&class.schema.name))
    }

    fn writes_keyless_rows(&self) -> bool {
        true
    }

    fn delete_keyless(&mut self, class: &LiveClass, rows: &[&Row], ids: &IdFunctions) -> Result<(), SourceError> {
        self.rejection = None;
        let (class, address) = with_address(class, "ctid", Codec::Text);
        delete_by_address(self, &class, address, rows, ids)
    }

    fn update_many(
        &mut self,
        class: &LiveClass,
        columns: &[ColumnId],
        updates: &[RowUpdate<'_>],
    ) -> Result<(), SourceError> {
        self.rejection = None;
        let done = update::update_many(&mut self.session, &class.schema, columns, updates);
        done.map_err(|error| self.note_rejection(error).about(&class.schema.name))
    }

    fn undrop_script(&mut self, blobs: &[NativeBlob], dropped: &[Dropped]) -> Result<Option<Script>, SourceError> {
        undrop::script(&mut self.session, blobs, dropped).map(Some)
    }

    fn define(&mut self, statement: &Statement) -> Result<Option<String>, SourceError> {
        self.session.batch(&format!("SAVEPOINT definition; {CATALOG_PATH}; {DUMP_SETTINGS}"))?;
        let refusal = match self.session.try_batch(&statement.sql) {
            Ok(()) => None,
            Err(refusal) if refusal.state.is_some() => {
                self.session.batch("ROLLBACK TO definition")?;
                Some(failure::reason(refusal.error))
            }
            Err(refusal) => return Err(refusal.error),
        };
        self.session.batch(&format!("RELEASE definition; {APPLICATION_PATH}"))?;
        Ok(refusal)
    }

    fn advance(&mut self, class: &LiveClass, rows: &[&Row]) -> Result<Vec<Finding>, SourceError> {
        sequence::advance(&mut self.session, class, rows)
    }

    fn check(&mut self) -> Result<(), SourceError> {
        self.rejection = None;
        self.session.batch("SET CONSTRAINTS ALL IMMEDIATE").map_err(|error| self.note_rejection(error))
    }

    fn mark(&mut self) -> Result<Option<TransactionMark>, SourceError> {
        transaction_status::mark(&mut self.session).map(Some)
    }

    fn commit(&mut self) -> Result<(), SourceError> {
        self.session.batch("COMMIT")
    }

    fn roll_back(&mut self) -> Result<(), SourceError> {
        self.session.batch("ROLLBACK")
    }

    fn fate(&mut self, mark: &TransactionMark) -> Result<Fate, SourceError> {
        transaction_status::fate(&mut self.session, mark)
    }
}

impl PostgresSession {
    fn note_rejection(&mut self, error: SourceError) -> SourceError {
        self.rejection = rehearsal::rejection(&mut self.session, &error).or(self.rejection.take());
        error
    }

    fn collect(&mut self, class: &LiveClass, sql: &str, ids: &IdFunctions) -> Result<Vec<Row>, SourceError> {
        let mut rows = Vec::new();
        self.read(class, sql, ids, &mut |row| Row::of_encoded(row).map(|row| rows.push(row)).map_err(malformed))?;
        Ok(rows)
    }

    fn read(
        &mut self,
        class: &LiveClass,
        sql: &str,
        ids: &IdFunctions,
        take: &mut RowConsumer<'_>,
    ) -> Result<(), SourceError> {
        let schema = &class.schema;
        let mut parser = RowParser::new(&schema.name, schema.columns.len());
        let mut consume = |encoded: &Encoded<'_>| take(encoded);
        let mut rows = RowWriter::new(ids.clone(), schema, &mut consume);
        // Values of `regclass` and related types are qualified only under an empty path.
        let names_objects = schema.columns.iter().any(|column| column.source_type.starts_with("reg"));
        if names_objects {
            self.session.batch(CATALOG_PATH)?;
        }
        self.session
            .copy_out(sql, &mut |bytes| parser.feed(bytes, &mut rows))
            .map_err(|error| error.about(&schema.name))?;
        if names_objects {
            self.session.batch(APPLICATION_PATH)?;
        }
        parser.finish()
    }

    /// `COPY` gives identity columns the values that it is given, as `OVERRIDING SYSTEM VALUE` would.
    fn insert(&mut self, class: &LiveClass, columns: &[ColumnId], rows: &[&Row]) -> Result<(), SourceError> {
        let mut given = class.schema.clone();
        given.columns.retain(|column| columns.contains(&column.id) && !is_generated(column));
        let list = statement::column_list(&given);
        let sql = format!("COPY {} ({list}) FROM STDIN", table_of(&class.schema.name));
        let mut format = RowFormat::new(&given);
        let mut copy = self.session.copy_in(&sql)?;
        for row in rows {
            let row = row.only(|column| class.schema.column(column).is_none_or(|column| !is_generated(column)));
            format.put(&FeedRecord { record: row.as_bytes(), large: &[] }, copy.buffer()).map_err(malformed)?;
            copy.passed()?;
        }
        let (_, taken) = copy.finish()?;
        if taken == rows.len() as u64 {
            return Ok(());
        }
        let message = format!("{} records were sent, but the server accepted {taken}", rows.len());
        self.rejection = Some(message.clone());
        Err(SourceError::engine(Code::TargetFailed, class.schema.name.clone(), message))
    }
}

/// The quoted name of a class's table.
fn table_of(class: &str) -> String {
    let (schema, table) = parse_class_name(class).unwrap_or_default();
    qualified(&schema, &table)
}

fn malformed(error: Malformed) -> SourceError {
    SourceError::Key(error.into())
}

pub(crate) fn refusal(class: &ClassSchema) -> Option<String> {
    if class.name == LARGE_OBJECT_CLASS {
        return Some("large objects can be restored only by a full restore".to_owned());
    }
    let encoding = raw_encoding(class)?;
    Some(format!("it is stored as unconverted {encoding} text, which only a full restore can load"))
}

#[cfg(test)]
mod tests {
    use strongroom_core::record::{ColumnId, KeySpec};

    use super::*;

    #[test]
    fn large_objects_need_a_full_restore() {
        let class = |name: &str| {
            let key = KeySpec::Columns(vec![ColumnId(1)]);
            ClassSchema { name: name.into(), columns: vec![], key, references: vec![], dropped_id_max: 0 }
        };
        assert_eq!(refusal(&class("public.device")), None);
        assert!(refusal(&class(LARGE_OBJECT_CLASS)).unwrap().contains("full restore"));
    }
}
