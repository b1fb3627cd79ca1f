//! Writes a dump for the `sqlite3` shell: settings, tables, `INSERT`s, then indexes, views and triggers.

use std::fmt::Write as _;
use std::io::Write;

use strongroom_connector::export::{ExportError, SqlDump, blob};
use strongroom_connector::source::NativeBlob;
use strongroom_connector::target::FeedRecord;
use strongroom_core::codec::Malformed;
use strongroom_core::record::{Cells, ClassSchema, DynamicValue};

use crate::native::{Pragmas, parse_ddl};
use crate::quote;

/// Writes a snapshot, or the rows of one class.
pub(crate) fn write(dump: &SqlDump<'_>, out: &mut dyn Write) -> Result<(), ExportError> {
    if let Some(blobs) = dump.blobs {
        let unusable = |source| ExportError::Blob { role: "pragmas", source: Box::new(source) };
        let pragmas = Pragmas::from_blob(blob(blobs, "pragmas")?).map_err(unusable)?;
        writeln!(out, "PRAGMA encoding = '{}';", pragmas.encoding.replace('\'', "''"))?;
        writeln!(out, "PRAGMA page_size = {};\nPRAGMA auto_vacuum = {};", pragmas.page_size, pragmas.auto_vacuum)?;
        writeln!(
            out,
            "PRAGMA application_id = {};\nPRAGMA user_version = {};",
            pragmas.application_id, pragmas.user_version
        )?;
    }
    writeln!(out, "PRAGMA foreign_keys = OFF;\nBEGIN;")?;
    if let Some(blobs) = dump.blobs {
        definitions(blobs, "ddl-before", out)?;
    }
    for class in dump.classes {
        rows(dump, class, out)?;
    }
    if let Some(blobs) = dump.blobs {
        if let Ok(sequences) = blob(blobs, "sequences") {
            out.write_all(sequences)?;
        }
        definitions(blobs, "ddl-after", out)?;
    }
    writeln!(out, "COMMIT;")?;
    Ok(())
}

fn definitions(blobs: &[NativeBlob], role: &'static str, out: &mut dyn Write) -> Result<(), ExportError> {
    let unusable = |source| ExportError::Blob { role, source: Box::new(source) };
    for object in parse_ddl(blob(blobs, role)?).map_err(unusable)? {
        // The end of the statement has a line of its own: the statement may end in a comment.
        writeln!(out, "{}\n;", object.sql)?;
    }
    Ok(())
}

fn rows(dump: &SqlDump<'_>, class: &ClassSchema, out: &mut dyn Write) -> Result<(), ExportError> {
    let columns: Vec<String> = class.columns.iter().map(|column| quote::name(&column.name)).collect();
    let insert = format!("INSERT INTO {} ({}) VALUES (", quote::name(class.name.as_str()), columns.join(", "));
    let mut line = String::new();
    (dump.records)(class, &mut |&FeedRecord { record, large }| {
        line.clear();
        line.push_str(&insert);
        put_values(&mut line, class, record, large)?;
        line.push_str(");\n");
        Ok(out.write_all(line.as_bytes())?)
    })
}

/// Appends a record's values in the order of the columns, each in its own storage class.
fn put_values(line: &mut String, schema: &ClassSchema, record: &[u8], large: &[Vec<u8>]) -> Result<(), Malformed> {
    let mut cells = Cells::new(record);
    let mut large = large.iter();
    let mut next = cells.next_cell()?;
    for (at, column) in schema.columns.iter().enumerate() {
        if at > 0 {
            line.push_str(", ");
        }
        let Some(cell) = next.filter(|cell| cell.column == column.id) else {
            line.push_str("NULL");
            continue;
        };
        let bytes = match cell.blob()? {
            Some(_) => large.next().ok_or(Malformed::new("large value"))?,
            None => cell.bytes,
        };
        put_value(line, DynamicValue::decode(bytes)?);
        next = cells.next_cell()?;
    }
    Ok(())
}

fn put_value(out: &mut String, value: DynamicValue<'_>) {
    // Writing to a string can't fail.
    let _ = match value {
        DynamicValue::Integer(number) => write!(out, "{number}"),
        DynamicValue::Real(number) if number.is_infinite() => {
            write!(out, "{}9e999", if number < 0.0 { "-" } else { "" })
        }
        DynamicValue::Real(number) => write!(out, "{number:?}"),
        DynamicValue::Blob(bytes) => write!(out, "X'{}'", hex::encode(bytes)),
        DynamicValue::Text(bytes) => match std::str::from_utf8(bytes) {
            Ok(text) if !text.contains('\0') => write!(out, "'{}'", text.replace('\'', "''")),
            _ => write!(out, "CAST(X'{}' AS TEXT)", hex::encode(bytes)),
        },
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_storage_class_is_written_so_that_it_comes_back() {
        let mut out = String::new();
        for value in [
            DynamicValue::Integer(i64::MIN),
            DynamicValue::Real(1e16),
            DynamicValue::Real(f64::NEG_INFINITY),
            DynamicValue::Text(b"it's"),
            DynamicValue::Text(b"\xff"),
            DynamicValue::Blob(b"\x00\x01"),
        ] {
            put_value(&mut out, value);
            out.push('|');
        }
        assert_eq!(out, "-9223372036854775808|1e16|-9e999|'it''s'|CAST(X'ff' AS TEXT)|X'0001'|");
    }
}
