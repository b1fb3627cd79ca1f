//! Reads the foreign keys that lead to a database's tables, and finds the referring rows that a plain lookup can't.

use std::collections::BTreeMap;

use strongroom_connector::live::{ChangedRow, Dependent, Hold, LiveClass, Referrer};
use strongroom_connector::row::Row;
use strongroom_connector::source::{RowWriter, SourceError};
use strongroom_core::digest::IdFunctions;
use strongroom_core::record::{ClassSchema, Encoded, KeyPlan};

use super::names::Spellings;
use super::{MysqlSession, by_keys, table_name};
use crate::failure::{Failure, number};
use crate::rows::{self, malformed};
use crate::session::Session;
use crate::{classes, quote};

/// A foreign key, seen from the referenced table.
#[derive(Clone, Default)]
pub(super) struct IncomingKey {
    referenced: String,
    /// The referring class, with its database if that is another one.
    class: String,
    /// The referring table, quoted and qualified.
    table: String,
    columns: Vec<String>,
    target_columns: Vec<String>,
    cascades: bool,
    restricts_updates: bool,
}

impl IncomingKey {
    /// The referrer by which a lookup follows this key, if there is one.
    fn referrer<'c>(&self, class: &'c LiveClass) -> Option<&'c Referrer> {
        class.referrers.iter().find(|referrer| referrer.class == self.class && referrer.columns == self.columns)
    }

    /// The `WHERE` clause for the rows that refer to one row.
    fn clause(&self, schema: &ClassSchema, row: &Row, locking: &str) -> Result<Vec<u8>, SourceError> {
        let (from, to, parent) = (list(&self.columns), list(&self.target_columns), table_name(&schema.name));
        let (head, tail) = (format!("WHERE ({from}) IN (SELECT {to} FROM {parent} "), format!("{locking}){locking}"));
        Ok([head.into_bytes(), by_keys(schema, &[row])?, tail.into_bytes()].concat())
    }
}

fn list(columns: &[String]) -> String {
    columns.iter().map(|column| quote::name(column)).collect::<Vec<_>>().join(", ")
}

/// The keys of all tables that the login can see, in any database.
fn read(session: &mut Session, database: &str, spellings: &Spellings) -> Result<Vec<IncomingKey>, Failure> {
    let is_here = |column: &str| {
        format!(
            "IF(@@lower_case_table_names, LOWER({column}) = LOWER({0}), CAST({column} AS BINARY) = {0})",
            quote::text(database)
        )
    };
    let columns = format!(
        "SELECT table_schema, table_name, constraint_name, column_name, referenced_table_name, referenced_column_name, \
         referenced_table_schema FROM information_schema.key_column_usage WHERE {} ORDER BY ordinal_position",
        is_here("referenced_table_schema")
    );
    let mut keys: BTreeMap<[String; 3], IncomingKey> = BTreeMap::new();
    for row in session.rows(&columns)? {
        let key = keys.entry([0, 1, 2].map(|at| row.text(at))).or_default();
        let (schema, table) = (row.text(0), row.text(1));
        key.class = if schema == row.text(6) {
            quote::class_of(&spellings.of(&table))
        } else {
            format!("{}.{}", quote::class_of(&schema), quote::class_of(&table))
        };
        key.table = quote::qualified(&schema, &table);
        key.referenced = quote::class_of(&spellings.of(&row.text(4)));
        key.columns.push(row.text(3));
        key.target_columns.push(row.text(5));
    }
    let rules = format!(
        "SELECT constraint_schema, table_name, constraint_name, delete_rule, update_rule \
         FROM information_schema.referential_constraints WHERE {}",
        is_here("unique_constraint_schema")
    );
    for row in session.rows(&rules)? {
        let Some(key) = keys.get_mut(&[0, 1, 2].map(|at| row.text(at))) else { continue };
        key.cascades = row.text(3) == "CASCADE";
        key.restricts_updates = matches!(row.text(4).as_str(), "RESTRICT" | "NO ACTION");
    }
    Ok(keys.into_values().collect())
}

fn keys_to(live: &mut MysqlSession, class: &LiveClass) -> Result<Vec<IncomingKey>, Failure> {
    if live.incoming.is_none() {
        live.incoming = Some(read(&mut live.session, &live.endpoint.database, &live.spellings)?);
    }
    Ok(live.incoming.iter().flatten().filter(|key| key.referenced == class.schema.name).cloned().collect())
}

/// The referrers with `ON DELETE CASCADE`.
pub(super) fn cascading(live: &mut MysqlSession, class: &LiveClass) -> Result<Vec<Referrer>, SourceError> {
    Ok(keys_to(live, class)?.iter().filter(|key| key.cascades).filter_map(|key| key.referrer(class)).cloned().collect())
}

/// The rows that refer to changed rows by keys that are not among the class's referrers.
pub(super) fn dependents(
    live: &mut MysqlSession,
    class: &LiveClass,
    changed: &[ChangedRow<'_>],
    ids: &IdFunctions,
) -> Result<Vec<Dependent>, SourceError> {
    let mut found = Vec::new();
    for incoming in keys_to(live, class)?.iter().filter(|key| key.referrer(class).is_none()) {
        for (of, change) in changed.iter().enumerate() {
            if !change.affects(&class.schema, &incoming.target_columns, !incoming.restricts_updates) {
                continue;
            }
            let clause = incoming.clause(&class.schema, change.row, live.locking(Hold::Nothing))?;
            for (key, key_text) in referring(live, incoming, &clause, ids)? {
                let (class, columns) = (incoming.class.clone(), incoming.columns.clone());
                found.push(Dependent { of, class, columns, key, key_text });
            }
        }
    }
    Ok(found)
}

/// The encoded and displayed keys of the referring rows. Those in another database are only counted.
fn referring(
    live: &mut MysqlSession,
    incoming: &IncomingKey,
    clause: &[u8],
    ids: &IdFunctions,
) -> Result<Vec<(Vec<u8>, String)>, SourceError> {
    let (select, mut count) = (format!("SELECT COUNT(*) FROM {} ", incoming.table), 0_u64);
    let outcome = live.session.stream(&[select.as_bytes(), clause].concat(), &mut |row| {
        count = row.number(0).unwrap_or(0);
        Ok(())
    });
    if outcome.as_ref().is_err_and(|failure| failure.is(&number::DENIED)) {
        return Ok(vec![(Vec::new(), Dependent::UNREADABLE.to_owned())]);
    }
    outcome?;
    let mut keys = Vec::new();
    if count == 0 {
        return Ok(keys);
    }
    let schema = live.tables.get(&incoming.class).map(|table| classes::schema(table, None));
    let Some((plan, schema)) = schema.and_then(|schema| Some((KeyPlan::new(&schema)?, schema))) else {
        return Ok(vec![(Vec::new(), format!("({count} of its rows)"))]);
    };
    let mut take = |encoded: &Encoded<'_>| -> Result<(), SourceError> {
        let row = Row::of_encoded(encoded).map_err(malformed)?;
        keys.push((row.key(&plan)?, row.key_text(&schema)));
        Ok(())
    };
    rows::read(&mut live.session, &schema, clause, &mut RowWriter::new(ids.clone(), &schema, &mut take))?;
    Ok(keys)
}
