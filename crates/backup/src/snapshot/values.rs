//! Reads, builds and compares the values of rows.

use std::collections::BTreeMap;

use serde_json::Value as Json;
use serde_json::value::RawValue;
use strongroom_connector::row::{Row, Value};
use strongroom_core::record::{Cell, CellKind, Codec, Column, ColumnId, DynamicValue, put_cell};

use crate::snapshot::view::{FieldValue, inline_value};

/// The members of a JSON object, each with its original text.
pub(crate) type Members = BTreeMap<String, Box<RawValue>>;

/// A field as text; `None` if it is NULL, empty or binary.
pub(crate) fn text(column: &Column, row: &Row) -> Option<String> {
    column_text(column, row.as_bytes())
}

/// The value that a column stores for a text.
pub(crate) fn parse(column: &Column, text: &str) -> Value {
    let declared = column.source_type.to_ascii_lowercase();
    let has = |words: &[&str]| words.iter().any(|word| declared.contains(word));
    let text = match (truth(text).filter(|_| has(&["bool", "tinyint(1)"])), column.codec) {
        (Some(true), Codec::Text) => "t",
        (Some(false), Codec::Text) => "f",
        (Some(true), _) => "1",
        (Some(false), _) => "0",
        (None, _) => text,
    };
    let mut bytes = Vec::new();
    if column.codec == Codec::Dynamic {
        let value = match (text.parse::<i64>(), text.parse::<f64>()) {
            _ if has(&["char", "clob", "text"]) => DynamicValue::Text(text.as_bytes()),
            (Ok(number), _) if !has(&["real", "floa", "doub"]) => DynamicValue::Integer(number),
            (_, Ok(number)) if number.is_finite() => DynamicValue::Real(number),
            _ => DynamicValue::Text(text.as_bytes()),
        };
        value.encode(&mut bytes);
    } else if !column.codec.encode(text.as_bytes(), &mut bytes) {
        return Value { kind: CellKind::Text, bytes: text.into() };
    }
    Value { kind: CellKind::Canonical, bytes }
}

/// A truth value in any engine's spelling.
pub(crate) fn truth(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "t" | "true" | "1" => Some(true),
        "f" | "false" | "0" => Some(false),
        _ => None,
    }
}

/// A copy of a row with some fields replaced. `None` is NULL.
pub(crate) fn with_fields(row: &Row, fields: impl IntoIterator<Item = (ColumnId, Option<Value>)>) -> Row {
    let mut fields: BTreeMap<ColumnId, Option<Value>> = fields.into_iter().collect();
    if fields.is_empty() {
        return row.clone();
    }
    for column in row.columns() {
        fields.entry(column).or_insert_with(|| row.value(column));
    }
    let (mut bytes, mut previous) = (Vec::new(), ColumnId(0));
    for (column, value) in fields.into_iter().filter_map(|(column, value)| Some((column, value?))) {
        put_cell(&mut bytes, previous, Cell { column, kind: value.kind, bytes: &value.bytes });
        previous = column;
    }
    // Cells in ascending order always parse.
    Row::from_bytes(&bytes).unwrap_or_default()
}

/// A copy of a row that has another row's values in some columns.
pub(crate) fn with_fields_of(row: &Row, other: &Row, columns: &[ColumnId]) -> Row {
    with_fields(row, columns.iter().map(|column| (*column, other.value(*column))))
}

/// Whether two rows have the same value in a column, apart from the notation of decimals and JSON.
pub(crate) fn is_equivalent(column: &Column, one: &Row, other: &Row) -> bool {
    if one.value(column.id) == other.value(column.id) {
        return true;
    }
    let (Some(one), Some(other)) = (text(column, one), text(column, other)) else { return false };
    let declared = column.source_type.to_ascii_lowercase();
    if declared.starts_with("json") {
        return json_tree(&one).is_some_and(|one| Some(one) == json_tree(&other));
    }
    let is_number = ["numeric", "decimal", "double", "real", "float"].iter().any(|it| declared.starts_with(it));
    is_number && without_trailing_zeros(&one) == without_trailing_zeros(&other)
}

/// Whether a JSON text has few enough values to be taken apart in memory. A larger one is treated as a single value.
pub(crate) fn fits_as_tree(text: &str) -> bool {
    const TREE_BYTES_MAX: usize = 128 << 20;
    const OBJECT_BYTES: usize = 640;
    const VALUE_BYTES: usize = 128;
    let cost = |byte| match byte {
        b'{' => OBJECT_BYTES,
        b'[' | b',' => VALUE_BYTES,
        _ => 0,
    };
    text.len() <= TREE_BYTES_MAX / OBJECT_BYTES || text.bytes().map(cost).sum::<usize>() <= TREE_BYTES_MAX
}

/// A parsed JSON text; `None` if it is invalid or has too many values.
pub(crate) fn json_tree(text: &str) -> Option<Json> {
    fits_as_tree(text).then(|| serde_json::from_str(text).ok()).flatten()
}

/// A decimal number without the zeros at the end of its fraction.
pub(crate) fn without_trailing_zeros(number: &str) -> &str {
    let has_fraction = number.contains('.') && !number.contains(['e', 'E']);
    if has_fraction { number.trim_end_matches('0').trim_end_matches('.') } else { number }
}

/// The JSON object in a field; `None` if it holds anything else.
pub(crate) fn members(column: &Column, row: &Row) -> Option<Members> {
    serde_json::from_str(&text(column, row)?).ok()
}

/// A value in the form of another codec.
pub(crate) fn convert(value: &Value, from: Codec, to: Codec) -> Value {
    if from == to {
        return value.clone();
    }
    let mut text = Vec::new();
    if value.kind == CellKind::Text || from.decode(&value.bytes, &mut text).is_err() {
        text.clone_from(&value.bytes);
    }
    let mut typed = Vec::new();
    if to.encode(&text, &mut typed) {
        Value { kind: CellKind::Canonical, bytes: typed }
    } else {
        Value { kind: CellKind::Text, bytes: text }
    }
}

/// The value of a column as text; `None` if it is NULL, empty or binary.
pub fn column_text(column: &Column, record: &[u8]) -> Option<String> {
    text_of(inline_value(column, record).ok()?).filter(|text| !text.is_empty())
}

pub(crate) fn text_of(value: FieldValue) -> Option<String> {
    match value {
        FieldValue::Text(text) => Some(text),
        FieldValue::Integer(number) => Some(number.to_string()),
        FieldValue::Real(number) => Some(number.to_string()),
        FieldValue::Bytes(_) | FieldValue::Null => None,
    }
}
