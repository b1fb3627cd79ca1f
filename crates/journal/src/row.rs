//! Encodes the rows of changes. Large values stay inline, so no key is needed.

use strongroom_core::record::{Cell, CellKind, Column, ColumnId, put_cell};

/// Builds one row after another. Values are added in the order of the schema's columns, and NULLs are not added.
#[derive(Debug, Default)]
pub struct RowEncoder {
    row: Vec<u8>,
    previous: u32,
    scratch: Vec<u8>,
}

impl RowEncoder {
    /// Adds a value as the text that a scan would read.
    pub fn text(&mut self, column: &Column, text: &[u8]) {
        let mut scratch = std::mem::take(&mut self.scratch);
        scratch.clear();
        if column.codec.encode(text, &mut scratch) {
            self.canonical(column, &scratch);
        } else {
            self.put(Cell { column: column.id, kind: CellKind::Text, bytes: text });
        }
        self.scratch = scratch;
    }

    /// Adds a value in the form that its column's codec gives its text.
    pub fn canonical(&mut self, column: &Column, bytes: &[u8]) {
        self.put(Cell { column: column.id, kind: CellKind::Canonical, bytes });
    }

    /// Returns the row, and starts the next one.
    pub fn finish(&mut self) -> Vec<u8> {
        let row = self.row.clone();
        self.row.clear();
        self.previous = 0;
        row
    }

    fn put(&mut self, cell: Cell<'_>) {
        put_cell(&mut self.row, ColumnId(self.previous), cell);
        self.previous = cell.column.0;
    }
}
