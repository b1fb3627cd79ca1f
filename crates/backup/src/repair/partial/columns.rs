//! Maps columns and values between two classes: snapshot and target, or referring and referenced.

use strongroom_connector::live::LiveClass;
use strongroom_connector::row::Value;
use strongroom_core::record::{ClassSchema, Codec, Column, ColumnId};

pub(super) use crate::snapshot::values::convert;

/// The ids of columns by their names; those that are not there are left out.
pub(super) fn target_columns(schema: &ClassSchema, names: &[String]) -> Vec<ColumnId> {
    names.iter().filter_map(|name| schema.column_named(name)).map(|column| column.id).collect()
}

/// Values of one class's columns in the forms that another class's columns have.
pub(super) fn convert_all(
    values: &[Value],
    from: &ClassSchema,
    from_columns: &[ColumnId],
    to: &ClassSchema,
    to_columns: &[ColumnId],
) -> Vec<Value> {
    let codec = |schema: &ClassSchema, column: &ColumnId| schema.column(*column).map_or(Codec::Text, |c| c.codec);
    let pairs = values.iter().zip(from_columns.iter().zip(to_columns));
    pairs.map(|(value, (one, other))| convert(value, codec(from, one), codec(to, other))).collect()
}

/// The columns that both sides of a class have.
pub(super) fn common_columns(live: &LiveClass, snapshot: &ClassSchema) -> Vec<ColumnId> {
    live.schema.columns.iter().map(|column| column.id).filter(|id| snapshot.column(*id).is_some()).collect()
}

/// Whether a reference within one class makes a tree.
pub(super) fn names_parent(column: &Column) -> bool {
    column.name.to_lowercase().contains("parent")
}
