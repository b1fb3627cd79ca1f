//! Reads a table's rows through a query in binary `COPY`, and finds the tables that can't be queried.

use strongroom_connector::source::{PartRead, RowWriter, SourceError};
use strongroom_core::record::{ClassSchema, Column};

use super::binary_copy::{BinaryParser, Decoder};
use super::catalog::{Table, codec_of};
use super::encoding::raw_encoding;
use super::names::{literal, qualified, quoted};
use super::session::Session;

/// The first version that reads a range of blocks without reading the whole table.
pub(crate) const RANGE_SCAN_VERSION: i32 = 14;

/// Tables planned in one round trip. Their indexes are locked at the same time.
const PROBE_TABLES: usize = 50;

/// The query that reads a table.
#[derive(Clone, Debug)]
pub(crate) struct TableScan {
    pub(crate) oid: u32,
    /// The table after `ONLY`, because inheriting tables are classes of their own.
    pub(crate) from: String,
    /// The table's length, measured after the snapshot was taken.
    pub(crate) blocks: u64,
    class: String,
    expressions: Vec<String>,
    decoders: Vec<Decoder>,
}

impl TableScan {
    pub(crate) fn new(table: &Table, schema: &ClassSchema, blocks: u64) -> Self {
        let encoding = raw_encoding(schema);
        let (expressions, decoders) = schema.columns.iter().map(|column| select(table, column, encoding)).unzip();
        let from = format!("ONLY {}", qualified(&table.schema, &table.name));
        Self { oid: table.oid, from, blocks, class: schema.name.clone(), expressions, decoders }
    }

    /// The `WHERE` clause for the blocks from `start` to before `end`. It is empty for the whole table.
    pub(crate) fn block_filter(&self, start: u64, end: u64) -> String {
        match (start, end < self.blocks) {
            (0, false) => String::new(),
            (_, false) => format!("WHERE ctid >= '({start},0)'"),
            (_, true) => format!("WHERE ctid >= '({start},0)' AND ctid < '({end},0)'"),
        }
    }

    /// The `WHERE` clause for one of `parts` equal parts.
    pub(crate) fn part_filter(&self, part: usize, parts: usize) -> String {
        let border = |part: usize| self.blocks * part as u64 / parts as u64;
        self.block_filter(border(part), border(part + 1))
    }

    /// Writes the rows that pass a `WHERE` clause.
    pub(crate) fn copy(
        &self,
        session: &mut Session,
        filter: &str,
        with_versions: bool,
        rows: &mut RowWriter<'_>,
    ) -> Result<PartRead, SourceError> {
        let versions = with_versions.then_some("ctid, xmin");
        let list: Vec<&str> = self.expressions.iter().map(String::as_str).chain(versions).collect();
        let sql = format!("COPY (SELECT {} FROM {} {filter}) TO STDOUT (FORMAT binary)", list.join(", "), self.from);
        let mut parser = BinaryParser::new(&self.class, &self.decoders, with_versions);
        let (before, mut bytes) = (rows.rows(), 0);
        let expected = session.copy_out(&sql, &mut |message| {
            bytes += message.len() as u64;
            parser.feed(message, rows)
        })?;
        parser.finish()?;
        Ok(PartRead { captured: rows.rows() - before, expected, bytes })
    }
}

/// The expression that reads a column, and the decoder for its result.
fn select(table: &Table, column: &Column, raw_encoding: Option<&str>) -> (String, Decoder) {
    let name = quoted(&column.name);
    let base_type = table.columns.iter().find(|it| it.name == column.name).map(|it| it.base_type);
    let decoder = base_type.filter(|it| codec_of(*it) == column.codec).and_then(Decoder::of);
    // `concat` calls the type's output function, whereas a cast to text may be any function. `IS NOT NULL` would be false
    // for a composite value with a NULL field.
    let text = format!("CASE WHEN {name} IS DISTINCT FROM NULL THEN concat({name}) END");
    match (decoder, raw_encoding) {
        // Binary `COPY` ignores its `ENCODING` option.
        (None | Some(Decoder::Text | Decoder::Jsonb), Some(encoding)) => {
            (format!("convert_to({text}, {})", literal(encoding)), Decoder::Text)
        }
        (Some(decoder), _) => (name, decoder),
        (None, None) => (text, Decoder::Text),
    }
}

/// Tests on which tables the server can plan a query. Planning opens every index, so it fails if one is corrupt, is
/// locked by `REINDEX`, or calls a function that needs a search path. A plain `COPY` still reads such a table.
pub(crate) fn mark_plannable(leader: &mut Session, tables: &mut [Table]) -> Result<(), SourceError> {
    let explain = |table: &Table| format!("EXPLAIN SELECT FROM ONLY {};", qualified(&table.schema, &table.name));
    let mut succeeds =
        |sql: &str| leader.probe(&format!("SET LOCAL lock_timeout TO 100; {sql}")).map(|refusal| refusal.is_none());
    let mut captured: Vec<&mut Table> = tables.iter_mut().filter(|table| table.is_captured()).collect();
    for batch in captured.chunks_mut(PROBE_TABLES) {
        let all_succeed = succeeds(&batch.iter().map(|table| explain(table)).collect::<String>())?;
        for table in batch {
            table.is_plannable = all_succeed || succeeds(&explain(table))?;
        }
    }
    Ok(())
}
