//! Converts keys from the binlog to the text that a query returns, and fetches their rows.

use std::collections::{BTreeSet, HashSet};

use strongroom_connector::row::key_columns;
use strongroom_connector::source::RowWriter;
use strongroom_core::record::ClassSchema;

use crate::binlog::encoding::Encoding;
use crate::binlog::images::Cell;
use crate::catalog::{Table, TableColumn};
use crate::failure::Failure;
use crate::session::{Session, TextRow};
use crate::values::{Bytes, ValueType};
use crate::{quote, rows};

/// Keys per query. From 1,000, MariaDB turns a list into a join.
const KEYS_AT_ONCE: usize = 400;

/// The values of a key as a query returns them, in the order of the class's columns.
pub(super) type Key = Vec<Vec<u8>>;

struct KeyColumn {
    /// Its index in the class, which lacks generated columns.
    in_class: usize,
    in_log: usize,
    quoted: String,
    encoding: Encoding,
    value_type: ValueType,
}

/// The key of a table.
pub(super) struct KeyFormat(Vec<KeyColumn>);

impl KeyFormat {
    /// Fails with the reason why the table is read in full once it has changed.
    pub(super) fn of(table: &Table, schema: &ClassSchema) -> Result<Self, &'static str> {
        if schema.is_keyless() {
            return Err("a table without a key has changed. Add a primary key");
        }
        let columns = schema.columns.iter().enumerate().filter(|(_, it)| key_columns(schema).contains(&it.id));
        let columns = columns.map(|(in_class, column)| {
            let stored = table.column(&column.name).filter(|it| !it.is_generated())?;
            Some(KeyColumn {
                in_class,
                in_log: stored.index()?,
                quoted: quote::name(&column.name),
                encoding: Encoding::of(stored).filter(|_| is_searchable(stored))?,
                value_type: ValueType::of(&column.source_type),
            })
        });
        columns.collect::<Option<_>>().map(Self).ok_or("the key has a type that is not decoded from the binlog")
    }

    /// The key of a row image. Columns that it omits are taken from `before`.
    pub(super) fn decode(&self, image: &[Cell<'_>], before: &[Cell<'_>]) -> Option<Key> {
        let value = |column: &KeyColumn| match (image.get(column.in_log)?, before.get(column.in_log)) {
            (Cell::Value(bytes), _) | (Cell::Absent, Some(Cell::Value(bytes))) => column.decode(bytes),
            _ => None,
        };
        self.0.iter().map(value).collect()
    }

    /// Writes the keys to `touched`, and the rows that have them to `found`. Returns the number of bytes read.
    pub(super) fn fetch(
        &self,
        session: &mut Session,
        schema: &ClassSchema,
        keys: &BTreeSet<Key>,
        touched: &mut RowWriter<'_>,
        found: &mut RowWriter<'_>,
    ) -> Result<u64, Failure> {
        // Under a collation, keys in different queries can select the same row, and its key may differ from them all.
        let mut seen = HashSet::<Key>::new();
        let mut is_new = |row: &TextRow| {
            seen.insert(self.0.iter().map(|column| row.bytes(column.in_class).unwrap_or_default().to_vec()).collect())
        };
        let (mut bytes, mut scratch) = (0, Vec::new());
        for batch in keys.iter().collect::<Vec<_>>().chunks(KEYS_AT_ONCE) {
            let mut from = format!("{} WHERE ", quote::name(&quote::table_of(&schema.name))).into_bytes();
            from.extend(self.condition(batch));
            bytes += rows::read_if(session, schema, &from, found, &mut is_new)?;
        }
        for key in keys.iter().chain(seen.iter().filter(|key| !keys.contains(*key))) {
            touched.begin();
            for (column, value) in self.0.iter().zip(key) {
                touched.text(column.in_class, column.value_type.canonical(value, &mut scratch));
            }
            touched.end()?;
        }
        Ok(bytes)
    }

    /// A condition that selects the keys. `(a, b) IN (…)` is avoided: on MariaDB it misses rows if the character sets of
    /// the columns differ from the connection's.
    fn condition(&self, keys: &[&Key]) -> Vec<u8> {
        let term = |(column, value): (&KeyColumn, &Vec<u8>)| {
            let mut term = if self.0.len() == 1 { Vec::new() } else { format!("{} = ", column.quoted).into_bytes() };
            column.value_type.put_literal(value, Bytes::Hex, &mut term);
            term
        };
        let terms = |key: &&Key| self.0.iter().zip(*key).map(term).collect::<Vec<_>>().join(b" AND ".as_slice());
        let alternatives: Vec<Vec<u8>> = keys.iter().map(terms).collect();
        match self.0.as_slice() {
            [only] => [only.quoted.as_bytes(), b" IN (", &alternatives.join(&b','), b")"].concat(),
            _ => alternatives.join(b" OR ".as_slice()),
        }
    }
}

/// Whether a comparison with a literal is known to find the column's values.
fn is_searchable(column: &TableColumn) -> bool {
    match column.declared_type.split(['(', ' ']).next().unwrap_or_default() {
        "char" | "varchar" => matches!(column.charset.as_str(), "utf8" | "utf8mb3" | "utf8mb4" | "latin1" | "ascii"),
        "tinyint" | "smallint" | "mediumint" | "int" | "bigint" | "binary" | "varbinary" | "uuid" | "date"
        | "datetime" => true,
        _ => false,
    }
}

impl KeyColumn {
    /// `None` also for invalid text and for a date with a zero part, which servers compare in special ways.
    fn decode(&self, bytes: &[u8]) -> Option<Vec<u8>> {
        let mut value = Vec::new();
        self.encoding.decode(bytes, &mut value)?;
        let is_ordinary = match self.value_type {
            ValueType::Text => std::str::from_utf8(&value).is_ok(),
            ValueType::RawText(_) => value.is_ascii(),
            ValueType::Date | ValueType::DateTime => {
                !value.starts_with(b"0000") && value.windows(3).all(|it| it != b"-00")
            }
            _ => true,
        };
        is_ordinary.then_some(value)
    }
}
