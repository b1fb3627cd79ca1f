//! A dump for `psql`: definitions, `COPY` blocks, then what stands on rows, sequences, and large objects.
//!
//! Roles are not made, as `pg_dump` does not make them: the head names those that must be there.

use std::io::Write;

use strongroom_agent::postgres::{LARGE_OBJECT_CLASS, ScriptFrame, copy_options, parse_class_name};
use strongroom_agent::view::{FieldValue, field_values};

use super::{Class, ExportError, View, Written, copy, for_each_record, header, quoted};

/// The encoding of databases that hold any bytes. Text of all others is kept as UTF-8.
const RAW_ENCODING: &str = "SQL_ASCII";

/// Writes a snapshot, or the rows of one class.
pub(super) fn write(
    view: &View<'_>,
    classes: &[Class<'_>],
    whole: bool,
    out: &mut dyn Write,
) -> Result<Written, ExportError> {
    header(view, whole, out)?;
    let encoding = view.body().environment.get("encoding").filter(|encoding| *encoding == RAW_ENCODING);
    let encoding = encoding.map_or("UTF8", String::as_str);
    writeln!(out, "SET client_encoding = '{encoding}';\nSET standard_conforming_strings = on;")?;
    let frame = if whole { Some(ScriptFrame::new(&view.native_blobs()?)?) } else { None };
    if let Some(frame) = &frame {
        let roles: Vec<String> = frame.roles.iter().map(|role| role.replace(['\n', '\r'], " ")).collect();
        writeln!(out, "-- Roles that must be there: {}", roles.join(", "))?;
        out.write_all(&frame.before)?;
    }
    let mut written = Written::default();
    for class in classes {
        written.records +=
            if class.name() == LARGE_OBJECT_CLASS { large_objects(class, out)? } else { rows(class, out)? };
        written.classes += 1;
    }
    if let Some(frame) = &frame {
        out.write_all(&frame.after)?;
    }
    Ok(written)
}

fn rows(class: &Class<'_>, out: &mut dyn Write) -> Result<u64, ExportError> {
    let (schema, table) = parse_class_name(class.name()).unwrap_or_else(|| ("public".into(), class.name().into()));
    let columns: Vec<String> = class.schema().columns.iter().map(|column| quoted(&column.name)).collect();
    let list = if columns.is_empty() { String::new() } else { format!(" ({})", columns.join(", ")) };
    writeln!(out, "\nCOPY {}.{}{list} FROM stdin{};", quoted(&schema), quoted(&table), copy_options(class.schema()))?;
    let records = for_each_record(class, |record, large| {
        let fields = field_values(class.schema(), record, large).map_err(strongroom_agent::view::ViewError::from)?;
        for (at, (_, value)) in fields.iter().enumerate() {
            if at > 0 {
                out.write_all(b"\t")?;
            }
            copy::put_field(out, value)?;
        }
        Ok(out.write_all(b"\n")?)
    })?;
    writeln!(out, "\\.")?;
    Ok(records)
}

/// Makes each object with its first piece, and writes piece by piece. A snapshot of an earlier release has an object in
/// one record, without an offset.
fn large_objects(class: &Class<'_>, out: &mut dyn Write) -> Result<u64, ExportError> {
    writeln!(out)?;
    let mut last = None;
    for_each_record(class, |record, large| {
        let fields = field_values(class.schema(), record, large).map_err(strongroom_agent::view::ViewError::from)?;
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
