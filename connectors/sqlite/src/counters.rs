//! Reads `AUTOINCREMENT` counters, and keeps a restore from moving them back.

use std::path::Path;

use rusqlite::{Connection, OpenFlags};
use strongroom_connector::target::KeptSequences;

use crate::connect::open;
use crate::quote;

/// The lowest integer above a column's values and its table's counter; `None` if the column holds other values.
pub(crate) fn next_key(connection: &Connection, table: &str, column: &str) -> rusqlite::Result<Option<i64>> {
    let sql = format!("SELECT coalesce(max({}), 0) FROM main.{}", quote::name(column), quote::name(table));
    let greatest = connection.query_row(&sql, [], |row| Ok(row.get_ref(0)?.as_i64().ok()))?;
    let issued = counter(connection, table)?;
    Ok(greatest.and_then(|greatest| greatest.max(issued).checked_add(1)))
}

/// Advances the restored counters to those in the file that is being replaced.
pub(crate) fn keep_ahead(restored: &Connection, replaced: &Path) -> rusqlite::Result<KeptSequences> {
    let mut kept = KeptSequences::default();
    if !has_counters(restored)? {
        return Ok(kept);
    }
    // A table has no row in `sqlite_sequence` before its first insert.
    let sql = "SELECT name FROM main.sqlite_schema WHERE type = 'table' AND sql LIKE '%AUTOINCREMENT%' ORDER BY name";
    let tables = restored.prepare(sql)?.query_map([], |row| row.get(0))?.collect::<Result<Vec<String>, _>>()?;
    let previous = open(replaced, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
    // A locked or damaged file fails once here, instead of for each table.
    if has_counters(&previous)? {
        for table in &tables {
            kept.record(table, counter(&previous, table).and_then(|issued| advance(restored, table, issued)));
        }
    }
    Ok(kept)
}

/// Advances the counters of a database to those in `stored`.
pub(crate) fn catch_up(connection: &Connection, stored: &Connection) -> rusqlite::Result<()> {
    let mut statement = stored.prepare("SELECT DISTINCT name FROM main.sqlite_sequence")?;
    let tables = statement.query_map([], |row| row.get(0))?.collect::<Result<Vec<String>, _>>()?;
    tables.iter().try_for_each(|table| advance(connection, table, counter(stored, table)?).map(drop))
}

fn advance(connection: &Connection, table: &str, issued: i64) -> rusqlite::Result<bool> {
    if issued <= counter(connection, table)? {
        return Ok(false);
    }
    if connection.execute("UPDATE main.sqlite_sequence SET seq = ?2 WHERE name = ?1", (table, issued))? == 0 {
        connection.execute("INSERT INTO main.sqlite_sequence (name, seq) VALUES (?1, ?2)", (table, issued))?;
    }
    Ok(true)
}

fn has_counters(connection: &Connection) -> rusqlite::Result<bool> {
    connection.prepare("SELECT 1 FROM main.sqlite_schema WHERE name = 'sqlite_sequence'")?.exists([])
}

/// The last value that a table's counter has issued; 0 if there is none.
fn counter(connection: &Connection, table: &str) -> rusqlite::Result<i64> {
    let sql = "SELECT coalesce(max(CAST(seq AS INTEGER)), 0) FROM main.sqlite_sequence WHERE name = ?1 COLLATE NOCASE";
    if has_counters(connection)? { connection.query_row(sql, [table], |row| row.get(0)) } else { Ok(0) }
}
