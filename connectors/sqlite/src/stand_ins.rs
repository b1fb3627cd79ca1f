//! Stand-ins for the collations and functions that an application registers with SQLite.
//!
//! SQLite refuses to create a table whose definition names an unknown one. With a stand-in, the table gets its exact
//! definition and all its rows. Anything computed with a stand-in is reported, with the statements that make the
//! application recompute it. Separately declared indexes are never built with a stand-in.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use rusqlite::Connection;
use rusqlite::functions::FunctionFlags;
use strongroom_connector::comparison::Difference;
use strongroom_connector::source::Finding;

use super::catalog::{Catalog, Kind};
use super::connect::{open_in_memory, pragma_rows};
use super::native::DdlObject;
use super::quote;
use super::row_numbers::mentions;

/// The stand-ins of one connection.
#[derive(Default)]
pub(super) struct StandIns {
    collations: Vec<String>,
    functions: Vec<String>,
    calls: Arc<Calls>,
}

#[derive(Default)]
struct Calls {
    count: AtomicI64,
    /// Whether the functions return distinct numbers instead of NULL, for a column that is NOT NULL.
    return_numbers: AtomicBool,
}

/// Lets a connection read tables that are ordered by an unknown collation. It must not search or write them.
pub(super) fn allow_reading(connection: &Connection) -> rusqlite::Result<()> {
    connection.collation_needed(|connection, name| connection.create_collation(name, str::cmp))
}

impl StandIns {
    /// Runs a statement with a stand-in for each unknown name in it. Returns the names that were new.
    pub(super) fn execute(&mut self, connection: &Connection, sql: &str) -> rusqlite::Result<Vec<String>> {
        let mut added = Vec::new();
        loop {
            let Err(error) = connection.execute_batch(sql) else { return Ok(added) };
            let (rusqlite::Error::SqliteFailure(_, Some(message))
            | rusqlite::Error::SqlInputError { msg: message, .. }) = &error
            else {
                return Err(error);
            };
            let unknown = |prefix, known: &[String]| {
                message.strip_prefix(prefix).map(str::to_owned).filter(|name| !known.contains(name))
            };
            if let Some(name) = unknown("no such collation sequence: ", &self.collations) {
                connection.create_collation(name.as_str(), str::cmp)?;
                added.push(format!("collation {name}"));
                self.collations.push(name);
            } else if let Some(name) = unknown("no such function: ", &self.functions) {
                let calls = Arc::clone(&self.calls);
                let flags =
                    FunctionFlags::SQLITE_DETERMINISTIC | FunctionFlags::SQLITE_INNOCUOUS | FunctionFlags::SQLITE_UTF8;
                connection.create_scalar_function(name.as_str(), -1, flags, move |_| {
                    let call = calls.count.fetch_add(1, Ordering::Relaxed);
                    Ok(calls.return_numbers.load(Ordering::Relaxed).then_some(call))
                })?;
                added.push(format!("function {name}"));
                self.functions.push(name);
            } else {
                return Err(error);
            }
        }
    }

    /// Readies the functions for the rows of a table.
    pub(super) fn begin_table(&self, connection: &Connection, table: &str) -> rusqlite::Result<()> {
        let is_required = columns(connection, table)?.iter().any(|column| column.is_generated() && column.not_null);
        self.calls.return_numbers.store(is_required, Ordering::Relaxed);
        self.calls.count.store(0, Ordering::Relaxed);
        Ok(())
    }

    /// What the stand-ins got wrong in a table whose rows were just loaded. `later` is what will be built on the rows.
    pub(super) fn end_table(
        &self,
        connection: &Connection,
        table: &str,
        later: &[DdlObject],
    ) -> rusqlite::Result<Option<Difference>> {
        let columns = columns(connection, table)?;
        let was_called = self.calls.count.load(Ordering::Relaxed) > 0;
        let mut is_misordered = false;
        for index in pragma_rows(connection, "index_list", table, |row| row.get::<_, String>("name"))? {
            let members =
                pragma_rows(connection, "index_xinfo", &index, |row| Ok((row.get("name")?, row.get("coll")?)))?;
            is_misordered |= members.iter().any(|(name, collation): &(Option<String>, String)| {
                self.collations.iter().any(|known| known.eq_ignore_ascii_case(collation))
                    || was_called && columns.iter().any(|it| it.is_generated() && Some(&it.name) == name.as_ref())
            });
        }
        let is_miscomputed = was_called && columns.iter().any(|column| column.hidden == STORED);
        let reindex = format!("REINDEX {};", quote::name(table));
        let plain = columns.iter().find(|column| !column.is_generated()).map(|column| quote::name(&column.name));
        let (what, found, sql) = match plain.filter(|_| is_miscomputed) {
            Some(plain) => {
                let update = format!("UPDATE {} SET {plain} = {plain};", quote::name(table));
                let update = without_triggers(&update, table, later);
                ("stored generated columns", "placeholder values", format!("{reindex} {update} {reindex}"))
            }
            None if is_misordered => {
                ("index of a PRIMARY KEY or UNIQUE constraint", "in byte order; lookups may miss rows", reindex)
            }
            None => return Ok(None),
        };
        let names = [&self.collations[..], &self.functions].concat().join(", ");
        Ok(Some(Difference {
            object: format!("{what} of table {table}"),
            expected: Some("computed by the application's own collation or function".to_owned()),
            found: Some(found.to_owned()),
            reason: Some(format!("only the application has {names}: run the SQL through it before using the table")),
            sql: Some(sql),
        }))
    }
}

/// A statement, in a transaction during which the table's triggers do not exist.
fn without_triggers(sql: &str, table: &str, objects: &[DdlObject]) -> String {
    let triggers = objects.iter().filter(|object| object.kind == "trigger" && mentions(&object.sql, table));
    let (drops, creates): (String, String) =
        triggers.map(|it| (format!(" DROP TRIGGER {};", quote::name(&it.name)), format!(" {};", it.sql))).unzip();
    if drops.is_empty() { sql.to_owned() } else { format!("BEGIN;{drops} {sql}{creates} COMMIT;") }
}

/// Values of `hidden` in `PRAGMA table_xinfo`.
const VIRTUAL: i64 = 2;
const STORED: i64 = 3;

struct Column {
    name: String,
    hidden: i64,
    not_null: bool,
}

impl Column {
    const fn is_generated(&self) -> bool {
        matches!(self.hidden, VIRTUAL | STORED)
    }
}

fn columns(connection: &Connection, table: &str) -> rusqlite::Result<Vec<Column>> {
    pragma_rows(connection, "table_xinfo", table, |row| {
        Ok(Column { name: row.get("name")?, hidden: row.get("hidden")?, not_null: row.get("notnull")? })
    })
}

/// A warning for each collation and function that a restore will lack, found by creating the schema in memory.
pub(super) fn findings(catalog: &Catalog) -> rusqlite::Result<Vec<Finding>> {
    let (connection, mut stand_ins) = (open_in_memory()?, StandIns::default());
    let mut findings = Vec::new();
    for object in catalog.of(Kind::Table).chain(catalog.of(Kind::Index)) {
        for name in stand_ins.execute(&connection, &object.sql).unwrap_or_default() {
            let message = format!(
                "uses the application's own {name}: a restore brings back all rows, and prints the SQL with which the \
                 application must rebuild any index or generated column that depends on it"
            );
            findings.push(Finding::warning(&object.name, message));
        }
    }
    Ok(findings)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_math_functions_need_no_stand_in() {
        let sql = "CREATE TABLE t (x, r AS (sqrt(x)) STORED)";
        assert_eq!(StandIns::default().execute(&open_in_memory().unwrap(), sql).unwrap(), [""; 0]);
    }
}
