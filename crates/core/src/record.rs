//! Records: typed rows in one canonical encoding, with their order-preserving keys and their schema.
//!
//! A record is the list of its (column id, value) pairs, without NULLs and without types. Equal rows have equal bytes,
//! regardless of the engine state that they were read from. The schema is stored separately from the records, so adding
//! a column changes no record.
//!
//! ```text
//! record  = cell*                          ascending column ids
//! cell    = varint(column id − previous id)  varint(value length << 2 | kind)  value
//! kind    = 0 canonical form of the column's codec · 1 the source's text, verbatim
//!           2, 3 reference to a blob that holds what 0 or 1 would
//! blob    = blob id (32)  varint(content length)
//! ```

mod cell;
mod civil;
mod encoder;
mod key;
mod schema;
mod value;

pub(crate) use cell::put_cell_head;
pub use cell::{Cell, CellKind, Cells, put_cell};
pub use encoder::{Encoded, LargeValue, RecordEncoder};
pub use key::{Key, KeyError, KeyPlan, keyless_key};
pub use schema::{ClassSchema, Column, ColumnId, KeySpec, Reference, SchemaError};
pub use value::{Codec, DynamicValue};
pub(crate) use value::{parse_integer, parse_uuid};
