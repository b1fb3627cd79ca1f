//! Maps tables to classes: schemas, keys, references, and the parts in which a class is read.

use std::collections::BTreeMap;

use strongroom_connector::generated::{GENERATED, is_generated};
use strongroom_connector::source::{CaptureOptions, SourceClass};
use strongroom_core::record::{ClassSchema, Column, ColumnId, KeySpec, Reference};

use super::catalog::{Table, TableFacts, codec_of};
use super::encoding;
use super::names::{class_name, qualified, quoted};
use super::table_scan::{RANGE_SCAN_VERSION, TableScan};

/// Parts of one class: enough to balance lanes, and few enough to plan and report.
pub(super) const PARTS_MAX: u64 = 4096;

/// A class of a consistent view, and how it is read.
#[derive(Clone, Debug)]
pub(crate) struct PlannedClass {
    pub(crate) class: SourceClass,
    pub(crate) reader: ClassReader,
}

/// How the rows of a class are read.
#[derive(Clone, Debug)]
pub(crate) enum ClassReader {
    /// By a query in binary `COPY`, which can include row versions.
    Binary(TableScan),
    /// By one text `COPY` statement per part, and always in full, for the given reason.
    Text { statements: Vec<String>, reason: &'static str },
}

impl ClassReader {
    pub(crate) const fn scan(&self) -> Option<&TableScan> {
        match self {
            Self::Binary(scan) => Some(scan),
            Self::Text { .. } => None,
        }
    }
}

/// The class of a table.
pub(crate) fn plan_table(
    table: &Table,
    facts: &TableFacts,
    estimate: u64,
    part_bytes: u64,
    version: i32,
    options: &CaptureOptions,
) -> PlannedClass {
    let name = class_name(&table.schema, &table.name);
    // A comparison keeps the shape of its snapshot, and release 0.1.0 captured no generated columns.
    let earlier = options.earlier.get(&name).filter(|_| options.is_comparison);
    let keys = facts.keys.iter().filter(|_| earlier.is_none_or(|earlier| earlier.columns.iter().any(is_generated)));
    let is_required = |number: &i16| table.columns.iter().any(|column| column.number == *number && column.is_not_null);
    let key = keys.map(Vec::as_slice).find(|key| key.iter().all(is_required));
    let schema = schema_of(table, facts, &name, key.unwrap_or_default());
    plan_with_schema(table, facts, estimate, part_bytes, version, with_earlier_ids(schema, options))
}

/// The class of a table that is read by a given schema, whose columns it must have.
pub(crate) fn plan_with_schema(
    table: &Table,
    facts: &TableFacts,
    estimate: u64,
    part_bytes: u64,
    version: i32,
    schema: ClassSchema,
) -> PlannedClass {
    let skipped = (!table.is_captured()).then(|| skip_reason(table));
    let reader = reader_of(table, &schema, facts);
    let is_divisible = reader.scan().is_some() && version >= RANGE_SCAN_VERSION;
    let parts = facts.bytes.div_ceil(part_bytes.max(1)).min(facts.blocks).clamp(1, PARTS_MAX);
    let parts = if is_divisible { usize::try_from(parts).unwrap_or(1) } else { 1 };
    let class = SourceClass { schema, parts, records_estimate: estimate, bytes_estimate: facts.bytes, skipped };
    PlannedClass { class, reader }
}

fn skip_reason(table: &Table) -> String {
    if let Some(reason) = table.unavailable {
        return reason.to_owned();
    }
    match &table.extension {
        Some(extension) => format!("the rows belong to the extension {extension}, which brings them itself"),
        None => "a foreign table: its rows are in another system".to_owned(),
    }
}

/// The schema with the column ids of the preceding snapshot, if that has the class.
pub(super) fn with_earlier_ids(mut schema: ClassSchema, options: &CaptureOptions) -> ClassSchema {
    if let Some(earlier) = options.earlier.get(&schema.name) {
        schema.adopt_ids(earlier);
    }
    schema
}

/// The schema of a table. Of its generated columns, only those in `key` are captured.
fn schema_of(table: &Table, facts: &TableFacts, name: &str, key: &[i16]) -> ClassSchema {
    let kept = table.columns.iter().filter(|column| !column.is_generated || key.contains(&column.number));
    let columns: Vec<Column> = (1..)
        .zip(kept)
        .map(|(id, column)| Column {
            id: ColumnId(id),
            name: column.name.clone(),
            source_type: encoding::type_text(column, table.raw_encoding.as_deref())
                + if column.is_generated { GENERATED } else { "" },
            codec: codec_of(column.base_type),
            nullable: !column.is_not_null,
            source_ordinal: u32::try_from(column.number).unwrap_or_default(),
        })
        .collect();
    let ids: BTreeMap<i16, ColumnId> =
        columns.iter().filter_map(|column| Some((i16::try_from(column.source_ordinal).ok()?, column.id))).collect();
    let all_ids = |numbers: &[i16]| numbers.iter().map(|number| ids.get(number).copied()).collect::<Option<Vec<_>>>();
    let is_required = |id: &ColumnId| columns.iter().any(|column| column.id == *id && !column.nullable);
    let key = facts
        .keys
        .iter()
        .filter_map(|numbers| all_ids(numbers))
        .find(|ids| ids.iter().all(is_required))
        .map_or(KeySpec::Keyless, KeySpec::Columns);
    let references = facts
        .foreign_keys
        .iter()
        .filter_map(|key| {
            Some(Reference {
                name: key.name.clone(),
                columns: all_ids(&key.columns)?,
                class: class_name(&key.schema, &key.table),
                target_columns: key.target_columns.clone(),
            })
        })
        .collect();
    ClassSchema { name: name.to_owned(), columns, key, references, dropped_id_max: 0 }
}

fn reader_of(table: &Table, schema: &ClassSchema, facts: &TableFacts) -> ClassReader {
    if !table.is_captured() {
        return ClassReader::Text { statements: Vec::new(), reason: "the table is not captured" };
    }
    let filter = table.filter.as_deref().unwrap_or_default();
    // Only a query can read generated columns.
    if filter.is_empty() && (table.is_plannable || schema.columns.iter().any(is_generated)) {
        return ClassReader::Binary(TableScan::new(table, schema, facts.blocks));
    }
    let columns: Vec<String> = schema.columns.iter().map(|column| quoted(&column.name)).collect();
    let (columns, name) = (columns.join(", "), qualified(&table.schema, &table.name));
    let (rows, reason) = if filter.is_empty() {
        let list = if columns.is_empty() { columns } else { format!(" ({columns})") };
        (
            format!("{name}{list}"),
            "the table can't be queried: an index is locked, corrupt or calls a function that fails",
        )
    } else {
        (format!("(SELECT {columns} FROM ONLY {name} {filter})"), "an extension's condition selects the rows")
    };
    ClassReader::Text { statements: vec![format!("COPY {rows} TO STDOUT{}", encoding::copy_options(schema))], reason }
}

#[cfg(test)]
mod tests {
    use strongroom_core::record::Codec;

    use super::*;
    use crate::catalog::TableColumn;

    fn table(columns: &[(&str, u32, bool, bool)]) -> Table {
        let columns =
            (1_i16..).zip(columns).map(|(number, (name, base_type, is_not_null, is_generated))| TableColumn {
                number,
                name: (*name).into(),
                type_text: "some type".into(),
                base_type: *base_type,
                is_not_null: *is_not_null,
                is_generated: *is_generated,
            });
        Table {
            oid: 1,
            schema: "public".into(),
            name: "Device".into(),
            is_foreign: false,
            is_unlogged: false,
            unavailable: None,
            plans_user_code: false,
            is_plannable: true,
            raw_encoding: None,
            file: Some(1),
            is_readable: true,
            hides_rows: false,
            extension: None,
            filter: None,
            columns: columns.collect(),
        }
    }

    fn plan(table: &Table, facts: &TableFacts, version: i32) -> PlannedClass {
        plan_table(table, facts, 0, 100, version, &CaptureOptions::default())
    }

    #[test]
    fn a_key_needs_required_columns_and_a_comparison_keeps_an_earlier_key() {
        let table = table(&[("sum", 23, true, true), ("name", 25, false, false), ("id", 2950, true, false)]);
        let facts = TableFacts { keys: vec![vec![1], vec![2], vec![2, 3], vec![3]], ..TableFacts::default() };
        let generated = plan(&table, &facts, 15);
        assert_eq!(generated.class.schema.key, KeySpec::Columns(vec![ColumnId(1)]));
        assert_eq!(generated.class.schema.columns[0].name, "sum");

        let name = generated.class.schema.name;
        let earlier = [(name.clone(), schema_of(&table, &facts, &name, &[]))].into();
        let comparison = CaptureOptions { earlier, is_comparison: true, ..CaptureOptions::default() };
        let planned = plan_table(&table, &facts, 0, 100, 15, &comparison);
        assert_eq!(planned.class.schema.key, KeySpec::Columns(vec![ColumnId(2)]));
        assert_eq!(planned.class.schema.columns[1].codec, Codec::Uuid);
        assert_eq!(planned.class.schema.columns.len(), 2);
    }

    #[test]
    fn parts_cover_every_block_once() {
        let table = table(&[("id", 23, true, false)]);
        let facts = TableFacts { bytes: 250, blocks: 10, ..TableFacts::default() };
        let planned = plan(&table, &facts, 15);
        let (scan, parts) = (planned.reader.scan().unwrap(), planned.class.parts);
        assert_eq!(
            (0..parts).map(|part| scan.part_filter(part, parts)).collect::<Vec<_>>(),
            [
                "WHERE ctid >= '(0,0)' AND ctid < '(3,0)'",
                "WHERE ctid >= '(3,0)' AND ctid < '(6,0)'",
                "WHERE ctid >= '(6,0)'"
            ]
        );
        assert_eq!(plan(&table, &facts, 13).class.parts, 1);
    }
}
