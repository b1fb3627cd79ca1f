//! Columns that the server sets itself, such as a modification time. They are captured, but a restore does not
//! compare them.

use strongroom_core::record::Column;

/// Ends the `source_type` of such a column.
pub const SERVER_OWNED: &str = " server-owned";

/// Whether the server sets a column itself.
pub fn is_server_owned(column: &Column) -> bool {
    column.source_type.ends_with(SERVER_OWNED)
}
