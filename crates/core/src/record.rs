//! Records: the canonical encoding of database rows, with their order-preserving keys and their schema.
//!
//! Equal rows encode to equal bytes, regardless of the database engine's internal state. A record is a list of *cells*:
//! one (column id, value) pair for each column that is not NULL. Types are stored separately in the schema, so adding a
//! column changes no record. The schema gives each column a *codec*, which encodes its values.
//!
//! A long value is stored outside the record, as a *blob*. The layout is as follows, where `*` means repetition:
//!
//! ```text
//! record    = cell*                        sorted by column id
//! cell      = varint(column id − previous column id)  varint(value length << 2 | kind)  value
//! value     = kind 0: the value as the column's codec encodes it
//!             kind 1: the source's text, verbatim
//!             kind 2: a reference to a blob that holds a value of kind 0
//!             kind 3: a reference to a blob that holds a value of kind 1
//! reference = blob id (32 bytes)  varint(content length)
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
