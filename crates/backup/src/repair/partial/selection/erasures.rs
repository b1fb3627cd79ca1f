//! Keeps pseudonyms out of the rows of erased people whom the target still has.

use strongroom_connector::row::Row;

use super::classes::Table;
use super::{NodeId, Selection};
use crate::repair::partial::error::PartialError;
use crate::snapshot::erasure::Eraser;
use crate::snapshot::values::with_fields_of;

/// The erasures that have masked a snapshot.
#[derive(Clone, Copy)]
pub(in crate::repair::partial) struct Erasures<'a> {
    pub(in crate::repair::partial) eraser: &'a Eraser,
    /// The snapshot's sequence number.
    pub(in crate::repair::partial) sequence: u64,
}

impl Selection<'_, '_> {
    /// Replaces a record's masked values with the target's, if that row is the erased person's.
    pub(super) fn adopt_erased_values(&mut self, id: NodeId, table: &Table) -> Result<(), PartialError> {
        let node = &mut self.nodes[id];
        let (Some(erasures), Some(live)) = (self.inputs.erasures, node.live()) else { return Ok(()) };
        let live = live.only(|column| table.map.same.contains(&column));
        let Some(mut found) = erasures.eraser.match_live(&node.class.schema, &live)? else { return Ok(()) };
        found.columns.retain(|column| table.map.same.contains(column));
        // In an earlier snapshot, the key may be someone else's.
        if erasures.sequence >= found.first || node.change.as_ref().is_some_and(|it| it.is_removal) {
            node.row = with_fields_of(&node.row, &live, &found.columns);
        }
        if let Some(expected) = node.change.as_mut().and_then(|it| it.expected.as_mut()) {
            *expected = with_fields_of(expected, &live, &found.columns);
        }
        Ok(())
    }

    /// The same for a row in the target's schema.
    pub(super) fn with_erased_values(&self, table: &Table, row: Row, live: &Row) -> Result<Row, PartialError> {
        let Some(erasures) = self.inputs.erasures else { return Ok(row) };
        let Some(found) = erasures.eraser.match_live(table.schema(), live)? else { return Ok(row) };
        Ok(with_fields_of(&row, live, &found.columns))
    }
}
