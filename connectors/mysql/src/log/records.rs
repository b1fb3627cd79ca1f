//! Converts row images to operations on a class, with the same records as a scan.

use strongroom_connector::row::key_columns;
use strongroom_connector::source::SourceError;
use strongroom_core::record::{ClassSchema, Column};
use strongroom_journal::{Operation, RowEncoder};

use super::members;
use crate::binlog::encoding::Encoding;
use crate::binlog::images::{Cell, RowChange};
use crate::catalog::{Table, TableColumn, TableKind};
use crate::session::Session;
use crate::values::ValueType;
use crate::{history, quote};

const PARTIAL_IMAGE: &str = "the binlog has incomplete rows. Set binlog_row_image = FULL in all sessions";
const UNDECODED: &str = "the binlog has a value that can't be decoded";

/// Buffers that are reused for each row.
#[derive(Default)]
pub(super) struct Buffers {
    row: RowEncoder,
    selected: Vec<u8>,
    canonical: Vec<u8>,
}

struct Field {
    column: Column,
    in_log: usize,
    encoding: Encoding,
    value_type: ValueType,
    /// Whether an old row needs it.
    identifies: bool,
}

/// Which rows of its table a class holds. A system-versioned table has two classes, with the index of its row end.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    All,
    Current(usize),
    Versions(usize),
}

/// The decoder of one class.
pub(super) struct ClassDecoder {
    pub(super) class: String,
    fields: Vec<Field>,
    scope: Scope,
    is_mariadb: bool,
}

/// The start and end columns of a system-versioned table. Implicit ones follow all others.
pub(super) fn period(table: &Table) -> Option<[TableColumn; 2]> {
    let last = table.columns.last().filter(|_| table.kind == TableKind::Versioned)?.position;
    Some([("ROW START", 1), ("ROW END", 2)].map(|(bound, offset)| {
        let declared = table.columns.iter().find(|column| column.expression == bound).cloned();
        declared.unwrap_or_else(|| TableColumn::plain("", last + offset, "timestamp(6)"))
    }))
}

/// Whether a row end is the greatest `TIMESTAMP(6)`, which is in 2038 or in 2106.
fn is_current(end: Option<&Cell<'_>>) -> bool {
    matches!(end, Some(Cell::Value([0x7f | 0xff, 0xff, 0xff, 0xff, 0x0f, 0x42, 0x3f])))
}

impl ClassDecoder {
    /// `None` if a column can't be decoded.
    pub(super) fn new(session: &mut Session, table: &Table, schema: &ClassSchema) -> Result<Option<Self>, SourceError> {
        let period = period(table);
        let scope = match period.as_ref().and_then(|[_, end]| end.index()) {
            None => Scope::All,
            Some(end) if schema.name == quote::class_of(&table.name) => Scope::Current(end),
            Some(end) => Scope::Versions(end),
        };
        let mut fields = Vec::new();
        for column in &schema.columns {
            let stored = match (column.name.as_str(), &period) {
                (history::START, Some([bound, _])) | (history::END, Some([_, bound])) => Some(bound),
                (name, _) => table.column(name),
            };
            let Some(stored) = stored else { return Ok(None) };
            let value_type = ValueType::of(&column.source_type);
            let encoding =
                members::encoding(session, &table.name, stored, &value_type)?.or_else(|| Encoding::of(stored));
            let Some((encoding, in_log)) = encoding.zip(stored.index()) else { return Ok(None) };
            let identifies = schema.is_keyless() || key_columns(schema).contains(&column.id);
            fields.push(Field { column: column.clone(), in_log, encoding, value_type, identifies });
        }
        Ok(Some(Self { class: schema.name.clone(), fields, scope, is_mariadb: session.server.is_mariadb }))
    }

    fn holds(&self, image: &[Cell<'_>]) -> bool {
        if let Scope::Current(end) = self.scope { is_current(image.get(end)) } else { !image.is_empty() }
    }

    /// `None` if the row is not in this class. An error is the reason for a gap.
    pub(super) fn operation(
        &self,
        change: &RowChange<'_>,
        buffers: &mut Buffers,
    ) -> Result<Option<Operation>, &'static str> {
        let RowChange { before, after } = change;
        if let Scope::Current(end) = self.scope
            && [before, after].iter().any(|image| image.get(end) == Some(&Cell::Absent))
        {
            return Err(PARTIAL_IMAGE);
        }
        let key = self.fields.iter().filter(|field| field.identifies);
        let row = self.holds(after).then(|| self.encode(self.fields.iter(), after, buffers)).transpose()?;
        let old = self.holds(before).then(|| self.encode(key, before, buffers)).transpose()?;
        Ok(match (old, row) {
            (None, None) => None,
            (None, Some(row)) => Some(Operation::Insert { row }),
            (Some(old), None) => Some(Operation::Delete { old }),
            (old, Some(row)) => Some(Operation::Update { old, row, unchanged: Vec::new() }),
        })
    }

    fn encode<'f>(
        &self,
        fields: impl Iterator<Item = &'f Field>,
        image: &[Cell<'_>],
        buffers: &mut Buffers,
    ) -> Result<Vec<u8>, &'static str> {
        let Buffers { row, selected, canonical } = buffers;
        for Field { column, in_log, encoding, value_type, .. } in fields {
            match image.get(*in_log) {
                None | Some(Cell::Absent) => return Err(PARTIAL_IMAGE),
                Some(Cell::Null) => continue,
                Some(Cell::Value(bytes)) => encoding.decode(bytes, selected).ok_or(UNDECODED)?,
            }
            match value_type {
                ValueType::Binary => row.canonical(column, selected),
                // MariaDB stores a negative zero after an underflow, but never prints its sign.
                ValueType::Float | ValueType::Double if self.is_mariadb && selected.as_slice() == b"-0e0" => {
                    row.text(column, b"0");
                }
                ValueType::DateTime if self.scope == Scope::Versions(*in_log) && is_current(image.get(*in_log)) => {
                    row.text(column, history::CURRENT_IN_RECORDS);
                }
                _ => row.text(column, value_type.canonical(selected, canonical)),
            }
        }
        Ok(row.finish())
    }
}
