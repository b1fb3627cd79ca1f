//! Decides which tables' row numbers are captured.
//!
//! A restore numbers the rows of a table without an `INTEGER PRIMARY KEY` again, as `VACUUM` may. That would break a
//! search index that refers to rows by number. Capturing the numbers of every table would make each record differ after
//! a `VACUUM`, so they are captured only where the schema suggests such a reference.

use rusqlite::Connection;
use strongroom_core::record::ClassSchema;

use super::catalog::{Catalog, Kind, Object, module_of, option};
use super::schema::{ROW_NUMBER_TYPE, TableColumn};

/// The names of a row's number in SQL.
pub(super) const NAMES: [&str; 3] = ["rowid", "_rowid_", "oid"];

/// Whether the table's row numbers are captured. `compared` is the schema of a snapshot that it is compared with.
pub(super) fn are_captured(
    connection: &Connection,
    catalog: &Catalog,
    table: &Object,
    compared: Option<&ClassSchema>,
) -> rusqlite::Result<bool> {
    if catalog.is_counted_on(table) {
        return Ok(true);
    }
    if let Some(compared) = compared {
        return Ok(compared.columns.iter().any(|column| column.source_type == ROW_NUMBER_TYPE));
    }
    let indexes: Vec<&Object> = catalog.of(Kind::VirtualTable).collect();
    let is_shadow = indexes.iter().any(|index| table.name.starts_with(&format!("{}_", index.name)));
    if indexes.is_empty() || is_shadow {
        return Ok(false);
    }
    let mut users = catalog.of(Kind::Trigger).chain(catalog.of(Kind::View));
    if users.any(|it| mentions(&it.sql, &table.name) && NAMES.iter().any(|name| mentions(&it.sql, name))) {
        return Ok(true);
    }
    // The application may fill a full-text index itself, under the table's own column names.
    let columns = TableColumn::read(connection, &table.name)?;
    Ok(indexes.iter().map(|index| module_of(&index.sql)).any(|(module, arguments)| {
        let is_own = option(&arguments, "content").is_none_or(|content| content.is_empty());
        module.starts_with("fts") && is_own && columns.iter().any(|column| mentions(&arguments, &column.name))
    }))
}

/// Whether a name occurs in SQL text, in any case, and not as a part of a longer word.
pub(super) fn mentions(sql: &str, name: &str) -> bool {
    let (sql, name) = (sql.to_ascii_lowercase(), name.to_ascii_lowercase());
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    sql.match_indices(&name).any(|(at, _)| {
        let (before, after) = (sql.get(..at).unwrap_or_default(), sql.get(at + name.len()..).unwrap_or_default());
        !before.ends_with(is_word) && !after.starts_with(is_word)
    })
}
