//! A restore for one scan of one table. It builds no optional index, and leaves the unread values of that table out.

use strongroom_connector::row::{Value, key_columns};
use strongroom_core::codec::Malformed;
use strongroom_core::record::{Cell, Cells, ClassSchema, ColumnId, put_cell};

use crate::snapshot::values::parse;

/// The table, and what replaces its unread values.
#[derive(Clone, Debug)]
pub struct Sketch {
    class: String,
    /// `None` stands for NULL.
    blanks: Vec<(ColumnId, Option<Value>)>,
}

impl Sketch {
    /// Keys stay, and so does a column that allows neither NULL nor a known short value.
    pub fn new(class: &ClassSchema, unread: &[ColumnId]) -> Self {
        let columns = class.columns.iter().filter(|it| unread.contains(&it.id) && !key_columns(class).contains(&it.id));
        let blanks = columns.filter_map(|column| match column.source_type.as_str() {
            _ if column.nullable => Some((column.id, None)),
            "text" | "json" | "jsonb" => Some((column.id, Some(parse(column, "0")))),
            _ => None,
        });
        Self { class: class.name.clone(), blanks: blanks.collect() }
    }

    pub(super) fn blanks(&self, class: &str) -> bool {
        self.class == class && !self.blanks.is_empty()
    }

    /// Writes a record of its class without the unread values.
    pub(super) fn apply(&self, record: &[u8], out: &mut Vec<u8>) -> Result<(), Malformed> {
        out.clear();
        let (mut cells, mut previous) = (Cells::new(record), ColumnId(0));
        while let Some(cell) = cells.next_cell()? {
            let cell = match self.blanks.iter().find(|(column, _)| *column == cell.column) {
                None => cell,
                Some((_, None)) => continue,
                Some((_, Some(value))) => Cell { column: cell.column, kind: value.kind, bytes: &value.bytes },
            };
            put_cell(out, std::mem::replace(&mut previous, cell.column), cell);
        }
        Ok(())
    }
}
