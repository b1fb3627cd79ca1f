//! Generated columns. One is captured only if it is part of its table's key, and is never written.

use strongroom_core::codec::Malformed;
use strongroom_core::record::{Cells, ClassSchema, Column, ColumnId, put_cell};

/// Ends the `source_type` of a generated column.
pub const GENERATED: &str = " generated";

/// Whether the engine computes a column.
pub fn is_generated(column: &Column) -> bool {
    column.source_type.ends_with(GENERATED)
}

/// A schema without its generated columns; `None` if it has none.
pub fn written_schema(schema: &ClassSchema) -> Option<ClassSchema> {
    schema.columns.iter().any(is_generated).then(|| {
        let columns = schema.columns.iter().filter(|column| !is_generated(column)).cloned().collect();
        ClassSchema { columns, ..schema.clone() }
    })
}

/// A record without the cells that `written` lacks. Key columns are never large values, so those stay in order.
pub fn written_record(written: &ClassSchema, record: &[u8]) -> Result<Vec<u8>, Malformed> {
    let (mut out, mut previous) = (Vec::with_capacity(record.len()), ColumnId(0));
    for cell in Cells::new(record) {
        let cell = cell?;
        if written.column(cell.column).is_some() {
            put_cell(&mut out, previous, cell);
            previous = cell.column;
        }
    }
    Ok(out)
}
