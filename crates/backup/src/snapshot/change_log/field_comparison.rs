//! Names the fields in which two rows differ, each in its own schema.

use strongroom_connector::row::Row;
use strongroom_core::record::{ClassSchema, Column, ColumnId};

use crate::snapshot::row_merge::changed_fields;
use crate::snapshot::values::{convert, with_fields};

/// Compares the rows of a class in two snapshots. A column that one side lacks is NULL there.
pub struct FieldComparison {
    /// The later schema, and the columns that were dropped from it.
    union: ClassSchema,
    /// Each earlier column with its counterpart in the union; empty if the earlier rows can be read as they are.
    moves: Vec<(Column, Column)>,
}

impl FieldComparison {
    /// Matches columns by name, and a renamed one by its id.
    pub fn new(before: &ClassSchema, after: &ClassSchema) -> Self {
        let (mut union, mut moves) = (after.clone(), Vec::new());
        for column in &before.columns {
            let is_renamed = |it: &&Column| it.codec == column.codec && before.column_named(&it.name).is_none();
            let known = after.column_named(&column.name).or_else(|| after.column(column.id).filter(is_renamed));
            let counterpart = known.cloned().unwrap_or_else(|| {
                let dropped =
                    Column { id: ColumnId(union.columns.last().map_or(1, |it| it.id.0 + 1)), ..column.clone() };
                union.columns.push(dropped.clone());
                dropped
            });
            moves.push((column.clone(), counterpart));
        }
        if moves.iter().all(|(from, to)| (from.id, from.codec) == (to.id, to.codec)) {
            moves.clear();
        }
        Self { union, moves }
    }

    /// The columns and JSON members that differ.
    pub fn fields(&self, before: &Row, after: &Row) -> Vec<String> {
        if self.moves.is_empty() {
            return changed_fields(&self.union, before, after);
        }
        let value =
            |(from, to): &(Column, Column)| (to.id, before.value(from.id).map(|it| convert(&it, from.codec, to.codec)));
        changed_fields(&self.union, &with_fields(&Row::default(), self.moves.iter().map(value)), after)
    }
}
