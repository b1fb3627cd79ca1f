//! Decides what a restore can do without: the values of a column, or for a while the rows of a table.

use strongroom_connector::fingerprint::Fingerprint;
use strongroom_connector::row::key_columns;
use strongroom_connector::source::{NativeBlob, SourceError};
use strongroom_core::error::Code;
use strongroom_core::record::ClassSchema;

use crate::catalog::{Catalog, Kind};

/// How often a statement has a name or keyword, in any case.
fn mentions(sql: &str, word: &str) -> usize {
    let (sql, word) = (sql.to_ascii_lowercase(), word.to_ascii_lowercase());
    let is_name_part = |letter: char| letter.is_alphanumeric() || letter == '_';
    let between: Vec<&str> = sql.split(&word).collect();
    between
        .windows(2)
        .filter(|it| matches!(it, [a, b] if !a.ends_with(is_name_part) && !b.starts_with(is_name_part)))
        .count()
}

/// Whether a table's name is that of a shadow table, in which a virtual table keeps its data.
pub(crate) fn is_shadow_of(table: &str, virtual_table: &str) -> bool {
    table.strip_prefix(virtual_table).is_some_and(|rest| rest.starts_with('_'))
}

/// The columns that a check, a generated column or a unique index may use.
pub(crate) fn constrained_columns(catalog: &Catalog, class: &ClassSchema) -> Option<Vec<String>> {
    let table = catalog.table(&class.name)?;
    if catalog.is_counted_on(table) || catalog.of(Kind::VirtualTable).any(|it| is_shadow_of(&table.name, &it.name)) {
        return None;
    }
    let has_expressions = mentions(&table.sql, "CHECK") + mentions(&table.sql, "AS") > 0;
    let is_used = |column: &String| {
        let words = ["UNIQUE", table.name.as_str(), column.as_str()];
        has_expressions && mentions(&table.sql, column) != 1
            || catalog.of(Kind::Index).any(|index| words.iter().all(|word| mentions(&index.sql, word) > 0))
    };
    Some(class.columns.iter().map(|column| column.name.clone()).filter(is_used).collect())
}

/// Excludes shadow tables, and tables that would give the row numbers of the missing rows to new ones.
pub(crate) fn deferrable_classes(blobs: &[NativeBlob], classes: &[&ClassSchema]) -> Result<Vec<String>, SourceError> {
    let content = blobs.iter().find(|blob| blob.role == "fingerprint").map(|blob| blob.content.as_slice());
    let Fingerprint { objects } = Fingerprint::from_blob(content.unwrap_or_default())
        .map_err(|error| SourceError::engine(Code::Damaged, "the snapshot", error.to_string()))?;
    let is_deferrable = |class: &&ClassSchema| {
        let Some(sql) = objects.get(&format!("table {}", class.name)) else { return false };
        let is_integer = |id| class.column(id).is_some_and(|it| it.source_type.eq_ignore_ascii_case("INTEGER"));
        let is_numbered = matches!(key_columns(class), [id] if is_integer(*id))
            || class.columns.iter().any(|column| mentions(sql, &column.name) == 0);
        let mut virtual_tables = objects.keys().filter_map(|name| name.strip_prefix("virtual table "));
        (!is_numbered || mentions(sql, "AUTOINCREMENT") > 0) && !virtual_tables.any(|it| is_shadow_of(&class.name, it))
    };
    Ok(classes.iter().copied().filter(is_deferrable).map(|class| class.name.clone()).collect())
}
