//! Converts a value to the storage class that a column's affinity gives it, if nothing is lost.

use rusqlite::Connection;
use rusqlite::types::ValueRef;
use strongroom_connector::row::Value;
use strongroom_core::record::{CellKind, DynamicValue};

use crate::insert::bind;

/// The value as a column of the declared type stores it; `None` if it stays as it is, or can't be converted back.
pub(super) fn convert(
    connection: &Connection,
    value: DynamicValue<'_>,
    declared: &str,
) -> rusqlite::Result<Option<Value>> {
    let from = match value {
        DynamicValue::Integer(_) => "INTEGER",
        DynamicValue::Real(_) => "REAL",
        DynamicValue::Text(_) => "TEXT",
        DynamicValue::Blob(_) => return Ok(None),
    };
    for to in storage_classes(declared).iter().take_while(|to| **to != from) {
        let sql = format!("SELECT CAST(?1 AS {to}) WHERE CAST(CAST(?1 AS {to}) AS {from}) = ?1");
        let mut statement = connection.prepare_cached(&sql)?;
        bind(&mut statement, 1, Some(value))?;
        let mut rows = statement.raw_query();
        let converted = match rows.next()?.map(|row| row.get_ref(0)).transpose()? {
            Some(ValueRef::Integer(number)) => DynamicValue::Integer(number),
            Some(ValueRef::Real(number)) => DynamicValue::Real(number),
            Some(ValueRef::Text(text)) => DynamicValue::Text(text),
            _ => continue,
        };
        let mut bytes = Vec::new();
        converted.encode(&mut bytes);
        // The text `1.0` becomes a real number first, and then an integer.
        return Ok(convert(connection, converted, declared)?.or(Some(Value { kind: CellKind::Canonical, bytes })));
    }
    Ok(None)
}

/// The storage classes that a declared type prefers, in order.
pub(super) fn storage_classes(declared: &str) -> &'static [&'static str] {
    let declared = declared.to_ascii_uppercase();
    let has = |words: &[&str]| !declared.contains("INT") && words.iter().any(|word| declared.contains(word));
    if has(&["CHAR", "CLOB", "TEXT"]) {
        &["TEXT"]
    } else if has(&["BLOB"]) || declared.is_empty() || declared == "ANY" {
        &[]
    } else if has(&["REAL", "FLOA", "DOUB"]) {
        &["REAL"]
    } else {
        &["INTEGER", "REAL"]
    }
}
