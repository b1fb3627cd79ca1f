//! Columns that describe the other fields of a record, such as the order of their values. Such a column holds a JSON
//! object with a member for each field. `--field` selects that member together with the field.

use strongroom_core::record::Column;

/// The `source_type` of such a column.
pub const ANNOTATION: &str = "field annotations";

/// Whether a column describes other fields.
pub fn is_annotation(column: &Column) -> bool {
    column.source_type == ANNOTATION
}
