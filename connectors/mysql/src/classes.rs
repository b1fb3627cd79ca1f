//! Maps tables to classes, and splits large ones into key ranges.

use strongroom_connector::generated::GENERATED;
use strongroom_core::record::{ClassSchema, Column, ColumnId, KeySpec, Reference};

use crate::catalog::{Table, TableColumn};
use crate::failure::Failure;
use crate::quote;
use crate::session::Session;
use crate::values::{CHARACTER_SET, ValueType};

/// The most parts of one class.
const PARTS_MAX: u64 = 4096;

/// Character sets whose text is stored as UTF-8.
const CONVERTED: [&str; 5] = ["", "utf8", "utf8mb3", "utf8mb4", "latin1"];

/// The schema of a table, with the column ids of `earlier`.
pub(crate) fn schema(table: &Table, earlier: Option<&ClassSchema>) -> ClassSchema {
    let key = key_columns(table);
    let is_in_key = |column: &TableColumn| key.iter().any(|part| part.name == column.name);
    let captured = table.columns.iter().filter(|column| !column.is_generated() || is_in_key(column));
    let columns = (1..).zip(captured).map(|(id, column)| {
        let source_type = source_type(column);
        Column {
            id: ColumnId(id),
            name: column.name.clone(),
            codec: ValueType::of(&source_type).codec(),
            source_type,
            nullable: column.nullable,
            source_ordinal: column.position,
        }
    });
    let mut schema = ClassSchema {
        name: quote::class_of(&table.name),
        columns: columns.collect(),
        key: KeySpec::Keyless,
        references: Vec::new(),
        dropped_id_max: 0,
    };
    let names: Vec<String> = key.iter().map(|column| column.name.clone()).collect();
    if let Some(ids) = column_ids(&schema, table, &names).filter(|ids| !ids.is_empty()) {
        schema.key = KeySpec::Columns(ids);
    }
    for key in table.foreign_keys.iter().filter(|key| key.other_database.is_none()) {
        let Some(columns) = column_ids(&schema, table, &key.columns) else { continue };
        let (name, target_columns) = (key.name.clone(), key.target_columns.clone());
        schema.references.push(Reference { name, columns, class: quote::class_of(&key.table), target_columns });
    }
    if let Some(earlier) = earlier {
        schema.adopt_ids(earlier);
    }
    schema
}

/// The ids of some columns; `None` unless all are captured.
pub(crate) fn column_ids(schema: &ClassSchema, table: &Table, names: &[String]) -> Option<Vec<ColumnId>> {
    names.iter().map(|name| Some(schema.column_named(&table.column(name)?.name)?.id)).collect()
}

/// The primary key, or else the first unique key whose columns are all `NOT NULL`.
fn key_columns(table: &Table) -> Vec<&TableColumn> {
    let required = |name: &String| table.column(name).filter(|column| !column.nullable);
    table.unique_keys.iter().find_map(|key| key.columns.iter().map(required).collect()).unwrap_or_default()
}

fn source_type(column: &TableColumn) -> String {
    let mut text = column.declared_type.clone();
    // Only MariaDB prints the display width of integers.
    if let Some((base, rest)) = text.split_once('(')
        && ["tinyint", "smallint", "mediumint", "int", "bigint", "year"].contains(&base)
        && let Some((_, attributes)) = rest.split_once(')')
    {
        text = format!("{base}{attributes}");
    }
    if !CONVERTED.contains(&column.charset.as_str()) {
        text = format!("{text}{CHARACTER_SET}{}", column.charset);
    }
    if column.is_generated() {
        text.push_str(GENERATED);
    }
    text
}

/// The `WHERE` clause of each part. Only a table whose primary key starts with an integer has several.
pub(crate) fn parts(session: &mut Session, table: &Table, part_bytes: u64) -> Result<Vec<String>, Failure> {
    let count = i128::from(table.bytes_estimate.div_ceil(part_bytes.max(1)).min(PARTS_MAX));
    let primary = table.unique_keys.first().filter(|key| key.name == "PRIMARY");
    let first = primary.and_then(|key| table.column(key.columns.first()?));
    let first = first.filter(|column| ValueType::of(&column.declared_type) == ValueType::Integer);
    let Some(column) = first.filter(|_| count > 1 && table.is_transactional()) else { return Ok(vec![String::new()]) };
    let column = quote::name(&column.name);
    let rows = session
        .optional_rows(&format!("SELECT MIN({column}), MAX({column}) FROM {}", quote::name(&table.name)))?
        .unwrap_or_default();
    let range = rows.first().and_then(|row| row.number::<i128>(0).zip(row.number::<i128>(1)));
    let (least, greatest) = range.unwrap_or((0, 0));
    let mut borders: Vec<Option<i128>> = (1..count).map(|at| Some(least + (greatest - least) * at / count)).collect();
    borders.dedup();
    let starts = std::iter::once(None).chain(borders.clone());
    let clause = |(from, to): (Option<i128>, Option<i128>)| {
        let limits = [from.map(|from| format!("{column} > {from}")), to.map(|to| format!("{column} <= {to}"))];
        format!("WHERE {}", limits.into_iter().flatten().collect::<Vec<_>>().join(" AND "))
    };
    Ok(starts.zip(borders.into_iter().chain([None])).map(clause).collect())
}
