//! Sets back the columns that a `BEFORE INSERT` trigger has overwritten, such as a creation time. The server can't
//! suppress triggers.

use strongroom_connector::generated::is_generated;
use strongroom_connector::live::RowUpdate;
use strongroom_connector::row::{Row, key_columns};
use strongroom_connector::source::SourceError;
use strongroom_core::record::{ClassSchema, Column, ColumnId};

use super::{literal, update};
use crate::catalog::Table;
use crate::lexer::{Token, tokens};
use crate::quote;
use crate::session::Session;
use crate::values::ValueType;

/// The columns among `given` that the table's `BEFORE INSERT` triggers mention.
pub(super) fn columns(
    session: &mut Session,
    schema: &ClassSchema,
    given: &[ColumnId],
) -> Result<Vec<ColumnId>, SourceError> {
    let bodies = session.rows(&format!(
        "SELECT action_statement FROM information_schema.triggers WHERE event_object_schema = DATABASE() \
         AND event_object_table = {} AND action_timing = 'BEFORE' AND event_manipulation = 'INSERT'",
        quote::text(&quote::table_of(&schema.name))
    ))?;
    let words: Vec<Token<'_>> = bodies.iter().filter_map(|row| row.bytes(0)).flat_map(tokens).collect();
    let mentioned = words.windows(3).filter_map(|window| match window {
        [new, dot, column] if new.is("NEW") && dot.is(".") => schema.column_ignoring_case(&column.text()),
        _ => None,
    });
    let written = mentioned.filter(|column| !is_generated(column)).map(|column| column.id);
    Ok(written.filter(|id| given.contains(id) && !key_columns(schema).contains(id)).collect())
}

/// An update that matches the row only if one of these columns differs, so that no trigger fires needlessly.
pub(super) fn correction(
    schema: &ClassSchema,
    table: Option<&Table>,
    columns: &[ColumnId],
    row: &Row,
) -> Result<Option<Vec<u8>>, SourceError> {
    let Some(update) = update::statement(schema, table, columns, &[RowUpdate { row, to: row }])? else {
        return Ok(None);
    };
    let checked = schema.columns.iter().filter(|column| columns.contains(&column.id));
    let equal: Vec<Vec<u8>> = checked.map(|column| equality(column, row)).collect::<Result<_, _>>()?;
    Ok(Some([update.as_slice(), b" AND NOT (", &equal.join(b" AND ".as_slice()), b")"].concat()))
}

fn equality(column: &Column, row: &Row) -> Result<Vec<u8>, SourceError> {
    let name = quote::name(&column.name);
    let Some(value) = row.value(column.id) else { return Ok(format!("{name} IS NULL").into_bytes()) };
    let stored = match ValueType::of(&column.source_type) {
        ValueType::Text | ValueType::Json => format!("CAST(CONVERT({name} USING utf8mb4) AS BINARY)"),
        ValueType::RawText(_) => format!("CAST({name} AS BINARY)"),
        _ => name,
    };
    Ok([stored.as_bytes(), b" <=> ", &literal(column, &value)?].concat())
}
