//! Writes a dump for `psql`: definitions, `COPY` blocks, post-data definitions, sequences and large objects.
//!
//! Like `pg_dump`, it does not create roles; the header lists those that must exist.

mod copy_text;

use std::io::Write;

use strongroom_connector::export::{ExportError, SqlDump};
use strongroom_connector::generated::written_schema;
use strongroom_connector::target::FeedRecord;
use strongroom_connector::value_text::{FieldValue, field_values};
use strongroom_core::record::ClassSchema;

use crate::names::quoted;
use crate::{LARGE_OBJECT_CLASS, ScriptFrame, copy_options, parse_class_name};

/// The encoding of databases that hold any bytes. Text of all others is kept as UTF-8.
const RAW_ENCODING: &str = "SQL_ASCII";

/// Writes a snapshot, or the rows of one class.
pub(crate) fn write(dump: &SqlDump<'_>, out: &mut dyn Write) -> Result<(), ExportError> {
    let encoding = dump.settings.get("encoding").filter(|encoding| *encoding == RAW_ENCODING);
    let encoding = encoding.map_or("UTF8", String::as_str);
    writeln!(out, "SET client_encoding = '{encoding}';\nSET standard_conforming_strings = on;")?;
    let frame = dump.blobs.map(ScriptFrame::new).transpose()?;
    if let Some(frame) = &frame {
        let roles: Vec<String> = frame.roles.iter().map(|role| role.replace(['\n', '\r'], " ")).collect();
        writeln!(out, "-- Roles that must be there: {}", roles.join(", "))?;
        out.write_all(&frame.before)?;
    }
    for class in dump.classes {
        let write = if class.name == LARGE_OBJECT_CLASS { large_objects } else { rows };
        write(dump, class, out)?;
    }
    if let Some(frame) = &frame {
        out.write_all(&frame.after)?;
    }
    Ok(())
}

fn rows(dump: &SqlDump<'_>, class: &ClassSchema, out: &mut dyn Write) -> Result<(), ExportError> {
    let (schema, table) =
        parse_class_name(class.name.as_str()).unwrap_or_else(|| ("public".into(), class.name.as_str().into()));
    let written = written_schema(class).unwrap_or_else(|| class.clone());
    let columns: Vec<String> = written.columns.iter().map(|column| quoted(&column.name)).collect();
    let list = if columns.is_empty() { String::new() } else { format!(" ({})", columns.join(", ")) };
    writeln!(out, "\nCOPY {}.{}{list} FROM stdin{};", quoted(&schema), quoted(&table), copy_options(class))?;
    (dump.records)(class, &mut |&FeedRecord { record, large }| {
        let fields = field_values(&written, record, large)?;
        for (at, (_, value)) in fields.iter().enumerate() {
            if at > 0 {
                out.write_all(b"\t")?;
            }
            copy_text::put_field(out, value)?;
        }
        Ok(out.write_all(b"\n")?)
    })?;
    writeln!(out, "\\.")?;
    Ok(())
}

/// Makes each object with its first piece, and writes piece by piece. A snapshot of an earlier release has an object in
/// one record, without an offset.
fn large_objects(dump: &SqlDump<'_>, class: &ClassSchema, out: &mut dyn Write) -> Result<(), ExportError> {
    writeln!(out)?;
    let mut last = None;
    (dump.records)(class, &mut |&FeedRecord { record, large }| {
        let fields = field_values(class, record, large)?;
        let field = |wanted: &str| match fields.iter().find(|(name, _)| *name == wanted) {
            Some((_, FieldValue::Text(text))) => Some(literal(text)),
            _ => None,
        };
        let (Some(object), Some(data)) = (field("loid"), field("data")) else {
            return Err(ExportError::NoBlob { role: "large object in the form that is known" });
        };
        if last.as_ref() != Some(&object) {
            writeln!(out, "SELECT pg_catalog.lo_create({object});")?;
        }
        let offset = field("offset").unwrap_or_else(|| "0".into());
        writeln!(out, "SELECT pg_catalog.lo_put({object}, {offset}, {data});")?;
        last = Some(object);
        Ok(())
    })
}

/// A string that means itself where `standard_conforming_strings` is on.
fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}
