//! Reads `AUTO_INCREMENT` counters and MariaDB's sequences, and keeps a restore from moving them back.

use strongroom_connector::delta::unfinished;
use strongroom_connector::source::{Finding, SourceError};
use strongroom_connector::target::KeptSequences;
use strongroom_core::error::Code;

use crate::catalog::{self, Table, TableColumn, TableKind};
use crate::definitions::Definitions;
use crate::quote;
use crate::session::Session;
use crate::staged::Names;

/// The lowest value above a column's values and above those that its counter or sequence has issued.
pub(crate) fn next_key(
    session: &mut Session,
    database: &str,
    table: &Table,
    column: &TableColumn,
) -> Result<Option<i64>, SourceError> {
    let greatest = format!("SELECT MAX({}) + 0 FROM {}", quote::name(&column.name), quote::name(&table.name));
    let mut next = number(session, &greatest)?.max(0) + 1;
    if column.is_auto_increment() {
        next = next.max(auto_increment(session, database, &table.name)?);
    }
    if let Some(sequence) = column.sequence() {
        next = next.max(number(session, &format!("SELECT next_not_cached_value FROM {sequence}"))?);
    }
    Ok(i64::try_from(next).ok())
}

/// Advances the counters of `tables`, which are in the database `loaded`, to those in `replaced`.
pub(crate) fn keep_ahead(
    session: &mut Session,
    tables: &[Table],
    names: &Names,
    loaded: &str,
    replaced: &str,
) -> Result<KeptSequences, SourceError> {
    let (previous, mut kept) = (catalog::list(session, replaced)?, KeptSequences::default());
    for table in tables {
        let Some(old) = previous.iter().find(|old| old.name == names.original(&table.name)) else { continue };
        let outcome = match (table.kind, old.kind) {
            (TableKind::Sequence, TableKind::Sequence) => {
                advance_sequence(session, &quote::qualified(loaded, &table.name), replaced, &old.name)
            }
            _ if table.has_rows() => advance_counter(session, table, loaded, replaced, &old.name),
            _ => continue,
        };
        kept.record(&old.name, outcome);
    }
    Ok(kept)
}

/// Raises the snapshot's counters to those of the tables that an interrupted restore has left under temporary names. It
/// may have dropped the previous tables already.
pub(crate) fn inherit(session: &mut Session, database: &str, definitions: &mut Definitions) -> Result<(), SourceError> {
    let names = Names::temporary(definitions, session.server.is_mariadb);
    for table in catalog::list(session, database)?.iter().filter(|table| names.covers(&table.name)) {
        let next = if table.kind == TableKind::Sequence {
            number(session, &format!("SELECT next_not_cached_value FROM {}", quote::qualified(database, &table.name)))?
        } else {
            auto_increment(session, database, &table.name)?
        };
        let name = names.original(&table.name);
        if next > definitions.counters.get(name).and_then(|own| own.parse().ok()).unwrap_or(1) {
            definitions.counters.insert(name.to_owned(), next.to_string());
        }
    }
    Ok(())
}

/// Advances the counters of a database that are behind the snapshot's. Returns those that the server refused.
pub(crate) fn catch_up(
    session: &mut Session,
    database: &str,
    definitions: &Definitions,
) -> Result<Vec<Finding>, SourceError> {
    let mut findings = Vec::new();
    for table in catalog::list(session, database)? {
        let Some(next) = definitions.counters.get(&table.name).and_then(|it| it.parse::<i128>().ok()) else { continue };
        let name = quote::qualified(database, &table.name);
        let sql = if table.kind == TableKind::Sequence {
            // The server ignores a value that would move a sequence back.
            format!("DO SETVAL({name}, {next}, 0);")
        } else if auto_increment(session, database, &table.name)? < next {
            format!("ALTER TABLE {name} AUTO_INCREMENT = {next};")
        } else {
            continue;
        };
        let subject = format!("counter of {}", table.name);
        findings.extend(session.attempt(&sql)?.map(|reason| unfinished(&subject, &reason, &sql)));
    }
    Ok(findings)
}

fn advance_counter(
    session: &mut Session,
    table: &Table,
    loaded: &str,
    replaced: &str,
    name: &str,
) -> Result<bool, SourceError> {
    let Some(column) = table.columns.iter().find(|column| column.is_auto_increment()) else { return Ok(false) };
    let next = auto_increment(session, replaced, name)?;
    if next == 0 {
        // The catalog also reports NULL for a table that the server can't open.
        session.execute(format!("SELECT 1 FROM {} LIMIT 1", quote::qualified(replaced, name)))?;
    }
    if next <= auto_increment(session, loaded, &table.name)?.max(1) {
        return Ok(false);
    }
    let widths = [("tinyint", 8), ("smallint", 16), ("mediumint", 24), ("int", 32)];
    let bits = widths.iter().find(|(name, _)| column.declared_type.starts_with(name)).map_or(64, |(_, bits)| *bits);
    if next >= 1_i128 << (bits - u32::from(!column.declared_type.contains("unsigned"))) {
        return Err(out_of_range(name, next));
    }
    session.execute(format!("ALTER TABLE {} AUTO_INCREMENT = {next}", quote::qualified(loaded, &table.name)))?;
    Ok(true)
}

fn advance_sequence(session: &mut Session, sequence: &str, replaced: &str, name: &str) -> Result<bool, SourceError> {
    let next = number(session, &format!("SELECT next_not_cached_value FROM {}", quote::qualified(replaced, name)))?;
    let fits = session.value(&format!(
        "SELECT {next} BETWEEN minimum_value AND maximum_value FROM {sequence} \
         WHERE NOT cycle_option AND IF(increment < 0, {next} < next_not_cached_value, {next} > next_not_cached_value)"
    ))?;
    match fits.as_str() {
        "" => Ok(false),
        "0" => Err(out_of_range(name, next)),
        _ => Ok(!session.value(&format!("SELECT SETVAL({sequence}, {next}, 0)"))?.is_empty()),
    }
}

/// The next value of a table's counter; 0 if it has none.
fn auto_increment(session: &mut Session, database: &str, table: &str) -> Result<i128, SourceError> {
    if !session.server.is_mariadb {
        session.execute("SET SESSION information_schema_stats_expiry = 0")?;
    }
    let scope = format!("table_schema = {} AND table_name = {}", quote::text(database), quote::text(table));
    number(session, &format!("SELECT auto_increment FROM information_schema.tables WHERE {scope}"))
}

fn number(session: &mut Session, sql: &str) -> Result<i128, SourceError> {
    Ok(session.value(sql)?.parse().unwrap_or(0))
}

fn out_of_range(name: &str, next: i128) -> SourceError {
    SourceError::engine(
        Code::TargetFailed,
        name,
        format!("the next value {next} is out of range for the restored type"),
    )
}
