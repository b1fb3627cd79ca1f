//! Moves rows between the server and records: `SELECT` in one direction, `INSERT` statements in the other.

use strongroom_connector::generated::is_generated;
use strongroom_connector::source::{RowWriter, SourceError};
use strongroom_connector::target::FeedRecord;
use strongroom_core::codec::Malformed;
use strongroom_core::error::Code;
use strongroom_core::record::{CellKind, Cells, ClassSchema, Codec, Column, ColumnId};

use crate::catalog::Table;
use crate::failure::{Failure, LARGER_PACKETS, number};
use crate::session::{Session, TextRow};
use crate::values::{Bytes, ValueType};
use crate::{quote, row_order};

/// An `INSERT` is sent before it grows past this size, unless it has a single row.
const STATEMENT_BYTES: usize = 1_000_000;

/// The start of a query for the columns of a class, up to `FROM`, and their types.
fn select(schema: &ClassSchema) -> (String, Vec<ValueType>) {
    let types: Vec<ValueType> = schema.columns.iter().map(|column| ValueType::of(&column.source_type)).collect();
    let list: Vec<String> =
        schema.columns.iter().zip(&types).map(|(it, of)| of.select(&quote::name(&it.name))).collect();
    let list = if list.is_empty() { "NULL".to_owned() } else { list.join(", ") };
    (format!("SELECT {list} FROM "), types)
}

/// The encoded order of a keyless table's rows; `None` if it is too large.
pub(crate) fn read_order(
    session: &mut Session,
    schema: &ClassSchema,
    table: &Table,
) -> Result<Option<Vec<i64>>, Failure> {
    if table.bytes_estimate > row_order::BYTES_MAX as u64 {
        return Ok(None);
    }
    let (select, types) = select(schema);
    let sql = format!("{select}{} LIMIT {}", quote::name(&table.name), row_order::ROWS_MAX + 1);
    let (mut tuples, mut bytes, mut scratch) = (Vec::new(), 0, Vec::new());
    session.stream(sql.as_bytes(), &mut |row| {
        let mut tuple = Vec::new();
        for (at, of) in types.iter().enumerate() {
            tuple.push(if at == 0 { b'(' } else { b',' });
            match row.bytes(at) {
                None => tuple.extend_from_slice(b"NULL"),
                Some(value) if *of == ValueType::Binary => of.put_literal(value, Bytes::Escaped, &mut tuple),
                Some(value) => of.put_literal(of.canonical(value, &mut scratch), Bytes::Escaped, &mut tuple),
            }
        }
        tuple.push(b')');
        bytes += tuple.len();
        tuples.extend((bytes <= row_order::BYTES_MAX).then_some(tuple));
        Ok(())
    })?;
    Ok((bytes <= row_order::BYTES_MAX && tuples.len() <= row_order::ROWS_MAX).then(|| row_order::encode(tuples)))
}

/// Reads the rows of a class. `from` is its table, with any further clauses. Returns the number of bytes read.
pub(crate) fn read(
    session: &mut Session,
    schema: &ClassSchema,
    from: &[u8],
    rows: &mut RowWriter<'_>,
) -> Result<u64, Failure> {
    read_if(session, schema, from, rows, |_| true)
}

/// Like [`read`], but drops the rows that `is_wanted` rejects.
pub(crate) fn read_if(
    session: &mut Session,
    schema: &ClassSchema,
    from: &[u8],
    rows: &mut RowWriter<'_>,
    mut is_wanted: impl FnMut(&TextRow) -> bool,
) -> Result<u64, Failure> {
    let (select, types) = select(schema);
    let (mut bytes, mut scratch) = (0, Vec::new());
    let mut take = |row: &TextRow| {
        if !is_wanted(row) {
            return Ok(());
        }
        rows.begin();
        for (at, value_type) in types.iter().enumerate() {
            if let Some(value) = row.bytes(at) {
                bytes += value.len() as u64;
                rows.text(at, value_type.canonical(value, &mut scratch));
            }
        }
        rows.end()
    };
    session.stream(&[select.as_bytes(), from].concat(), &mut take).map_err(|failure| failure.about(&schema.name))?;
    // The server replaces an expression's value by NULL if it is too large, and only warns.
    match session.warnings()?.into_iter().find(|(warning, _)| *warning == number::RESULT_TOO_LARGE) {
        Some((_, message)) => Err(SourceError::engine(Code::SourceFailed, &schema.name, message)
            .advise(LARGER_PACKETS)
            .class_only()
            .into()),
        None => Ok(bytes),
    }
}

/// Writes the cells of one column as literals.
pub(crate) struct Literals {
    column: ColumnId,
    codec: Codec,
    value_type: ValueType,
    bytes: Bytes,
}

impl Literals {
    pub(crate) fn new(column: &Column, bytes: Bytes) -> Self {
        Self { column: column.id, codec: column.codec, value_type: ValueType::of(&column.source_type), bytes }
    }

    /// Appends the literal of a cell's content.
    pub(crate) fn put(
        &self,
        kind: CellKind,
        content: &[u8],
        scratch: &mut Vec<u8>,
        out: &mut Vec<u8>,
    ) -> Result<(), Malformed> {
        if kind == CellKind::Text || matches!(self.codec, Codec::Text | Codec::HexBytes) {
            self.value_type.put_literal(content, self.bytes, out);
        } else {
            scratch.clear();
            self.codec.decode(content, scratch)?;
            self.value_type.put_literal(scratch, self.bytes, out);
        }
        Ok(())
    }
}

/// Collects records into multi-row `INSERT` statements.
pub(crate) struct Inserter {
    columns: Vec<Literals>,
    statement: Vec<u8>,
    /// The length of the statement without rows.
    head: usize,
    bytes_max: usize,
    row: Vec<u8>,
    scratch: Vec<u8>,
}

impl Inserter {
    /// An inserter for all columns of a schema but the generated ones. `target` is the table, if it exists already.
    pub(crate) fn new(schema: &ClassSchema, target: Option<&Table>, bytes: Bytes) -> Self {
        let written = || schema.columns.iter().filter(|column| !is_generated(column));
        let literals = |column: &Column| {
            let mut literals = Literals::new(column, bytes);
            // MariaDB stores JSON as text.
            let found = target.and_then(|table| table.column(&column.name));
            if literals.value_type == ValueType::Json && found.is_some_and(|found| found.declared_type != "json") {
                literals.value_type = ValueType::Text;
            }
            literals
        };
        let names: Vec<String> = written().map(|column| quote::name(&column.name)).collect();
        let table = quote::name(&target.map_or_else(|| quote::table_of(&schema.name), |table| table.name.clone()));
        let statement = format!("INSERT INTO {table} ({}) VALUES ", names.join(",")).into_bytes();
        let (head, columns) = (statement.len(), written().map(literals).collect());
        Self { columns, statement, head, bytes_max: STATEMENT_BYTES, row: Vec::new(), scratch: Vec::new() }
    }

    /// Adds a record, and passes a statement to `send` when it is full.
    pub(crate) fn push<E>(
        &mut self,
        record: &FeedRecord<'_>,
        send: &mut dyn FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<(), E>
    where
        E: From<SourceError>,
    {
        self.format(record).map_err(malformed)?;
        self.append_row(send)
    }

    /// A record's values in parentheses.
    pub(crate) fn tuple(&mut self, record: &FeedRecord<'_>) -> Result<Vec<u8>, SourceError> {
        self.format(record).map_err(malformed)?;
        Ok(self.row.clone())
    }

    /// Adds a result of [`Self::tuple`].
    pub(crate) fn push_tuple<E>(
        &mut self,
        tuple: Vec<u8>,
        send: &mut dyn FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        self.row = tuple;
        self.append_row(send)
    }

    /// Keeps statements below the server's packet size.
    pub(crate) fn limited_to(self, packet_bytes: usize) -> Self {
        Self { bytes_max: STATEMENT_BYTES.min(packet_bytes.saturating_sub(16)), ..self }
    }

    fn append_row<E>(&mut self, send: &mut dyn FnMut(&[u8]) -> Result<(), E>) -> Result<(), E> {
        if self.statement.len() + self.row.len() > self.bytes_max {
            self.flush(send)?;
        }
        if self.statement.len() > self.head {
            self.statement.extend_from_slice(b",\n");
        }
        self.statement.append(&mut self.row);
        Ok(())
    }

    /// Sends the remaining rows.
    pub(crate) fn flush<E>(&mut self, send: &mut dyn FnMut(&[u8]) -> Result<(), E>) -> Result<(), E> {
        if self.statement.len() > self.head {
            send(&self.statement)?;
            self.statement.truncate(self.head);
        }
        Ok(())
    }

    fn format(&mut self, record: &FeedRecord<'_>) -> Result<(), Malformed> {
        let (mut cells, mut large) = (Cells::new(record.record), record.large.iter());
        let mut next = cells.next_cell()?;
        self.row.clear();
        self.row.push(b'(');
        for (at, literals) in self.columns.iter().enumerate() {
            if at > 0 {
                self.row.push(b',');
            }
            let mut found = None;
            while let Some(cell) = next.filter(|cell| cell.column <= literals.column) {
                let content = match cell.blob()? {
                    Some(_) => large.next().ok_or(Malformed::new("large value"))?,
                    None => cell.bytes,
                };
                found = (cell.column == literals.column).then_some((cell.kind.out_of_blob(), content));
                next = cells.next_cell()?;
            }
            match found {
                Some((kind, content)) => literals.put(kind, content, &mut self.scratch, &mut self.row)?,
                None => self.row.extend_from_slice(b"NULL"),
            }
        }
        self.row.push(b')');
        Ok(())
    }
}

pub(crate) fn malformed(error: Malformed) -> SourceError {
    SourceError::Key(error.into())
}
