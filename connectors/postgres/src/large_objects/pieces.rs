//! Assembles the pages of large objects into pieces.
//!
//! A piece holds the data between two multiples of [`PIECE_BYTES`], regardless of page boundaries. A missing or short
//! page represents zeros, and an empty page only marks the object's end. An all-zero piece is omitted unless it is the
//! last, so holes are neither stored nor restored (nor read, when reading pages). An empty object has one empty piece.

use std::str::FromStr;

use strongroom_connector::source::{PartRead, RowWriter, SourceError};
use strongroom_core::error::Code;
use strongroom_core::record::ClassSchema;

use super::{OFFSET, PIECE_BYTES};
use crate::copy::{RowParser, RowSink};
use crate::session::Session;

/// What the text of bytes begins with.
const PREFIX: &[u8] = b"\\x";

/// Fields of a page: object, offset, bytes.
const FIELDS: usize = 3;

/// Reads one part of the class.
pub(crate) fn read(
    session: &mut Session,
    schema: &ClassSchema,
    statement: &str,
    rows: &mut RowWriter<'_>,
) -> Result<PartRead, SourceError> {
    let before = rows.rows();
    let mut parser = RowParser::new(&schema.name, FIELDS);
    let mut pieces = Pieces::new(schema, rows);
    let mut bytes = 0;
    let sent = session.copy_out(statement, &mut |message| {
        bytes += message.len() as u64;
        parser.feed(message, &mut pieces)
    })?;
    parser.finish()?;
    let taken = pieces.finish()?;
    let captured = rows.rows() - before;
    // The server counts pages. Each that it sent and that did not come is taken for a piece.
    Ok(PartRead { captured, expected: sent.map(|sent| captured + sent.abs_diff(taken)), bytes })
}

/// Puts pages together. Those of an object come one after the other, in their order.
struct Pieces<'r, 'w> {
    schema: &'r ClassSchema,
    rows: &'r mut RowWriter<'w>,
    page: [Vec<u8>; FIELDS],
    pages: u64,
    object: Option<u32>,
    /// Where the piece at hand begins.
    offset: u64,
    /// Its bytes as text.
    data: Vec<u8>,
}

impl RowSink for Pieces<'_, '_> {
    fn begin(&mut self) {
        self.page.iter_mut().for_each(Vec::clear);
    }

    fn text(&mut self, column: usize, text: &[u8]) {
        if let Some(field) = self.page.get_mut(column) {
            field.extend_from_slice(text);
        }
    }

    fn end(&mut self) -> Result<(), SourceError> {
        let page = std::mem::take(&mut self.page);
        let taken = self.take(&page);
        self.page = page;
        taken
    }
}

impl<'r, 'w> Pieces<'r, 'w> {
    const fn new(schema: &'r ClassSchema, rows: &'r mut RowWriter<'w>) -> Self {
        let page = [const { Vec::new() }; FIELDS];
        Self { schema, rows, page, pages: 0, object: None, offset: 0, data: Vec::new() }
    }

    /// Ends the last object, and tells how many pages came.
    fn finish(mut self) -> Result<u64, SourceError> {
        self.close()?;
        Ok(self.pages)
    }

    fn take(&mut self, [object, at, bytes]: &[Vec<u8>; FIELDS]) -> Result<(), SourceError> {
        let (object, at, digits) = (number::<u32>(object), number::<u64>(at), bytes.strip_prefix(PREFIX));
        let (Some(object), Some(at), Some(digits)) = (object, at, digits) else { return Err(malformed()) };
        self.pages += 1;
        if self.object != Some(object) {
            self.close()?;
            self.object = Some(object);
        }
        self.put(at, digits)
    }

    /// Adds the digits of a page that begins at `at`.
    fn put(&mut self, at: u64, digits: &[u8]) -> Result<(), SourceError> {
        // An empty page belongs to the piece that it ends.
        let first = if digits.is_empty() { at.saturating_sub(1) } else { at };
        let offset = first / PIECE_BYTES * PIECE_BYTES;
        if offset > self.offset {
            self.pass()?;
            self.offset = offset;
        }
        let start = at.checked_sub(self.offset).and_then(digits_of).filter(|start| *start >= self.data.len());
        self.data.resize(start.ok_or_else(malformed)?, b'0');
        self.data.extend_from_slice(digits);
        if digits_of(PIECE_BYTES).is_some_and(|most| self.data.len() <= most) { Ok(()) } else { Err(malformed()) }
    }

    /// Ends the piece at hand, which others follow.
    fn pass(&mut self) -> Result<(), SourceError> {
        if self.data.iter().any(|digit| *digit != b'0') {
            self.data.resize(digits_of(PIECE_BYTES).unwrap_or_default(), b'0');
            self.give()?;
        }
        self.data.clear();
        Ok(())
    }

    /// Ends the object at hand with its last piece.
    fn close(&mut self) -> Result<(), SourceError> {
        if self.object.is_some() {
            self.give()?;
        }
        self.offset = 0;
        self.data.clear();
        Ok(())
    }

    fn give(&mut self) -> Result<(), SourceError> {
        self.rows.begin();
        for (at, column) in self.schema.columns.iter().enumerate() {
            match column.name.as_str() {
                "data" => self.rows.text(at, &[PREFIX, &self.data].concat()),
                OFFSET => self.rows.text(at, self.offset.to_string().as_bytes()),
                _ => self.rows.text(at, self.object.unwrap_or_default().to_string().as_bytes()),
            }
        }
        self.rows.end()
    }
}

fn digits_of(bytes: u64) -> Option<usize> {
    usize::try_from(bytes).ok()?.checked_mul(2)
}

fn number<T: FromStr>(text: &[u8]) -> Option<T> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

fn malformed() -> SourceError {
    SourceError::engine(
        Code::SourceFailed,
        super::LARGE_OBJECT_CLASS,
        "the server returned inconsistent pages for a large object",
    )
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;
    use strongroom_core::digest::{CipherSuite, IdFunctions, IdKey};
    use strongroom_core::id::RecordDigest;
    use strongroom_core::record::{Codec, Encoded};

    use super::super::schema;
    use super::*;

    const PAGE: usize = 2048;
    const PIECE: usize = 256 * 1024;

    /// The records that the pages of objects give: key, digest and bytes.
    fn records(pages: &[(u32, usize, &[u8])]) -> Vec<(Vec<u8>, RecordDigest, Vec<u8>)> {
        let mut given = Vec::new();
        let mut keep = |row: &Encoded<'_>| {
            given.push((row.key.to_vec(), row.digest, row.large_bytes.to_vec()));
            Ok(())
        };
        let (schema, ids) = (schema(), IdFunctions::new(CipherSuite::Blake3, &IdKey::from_bytes([7; 32])));
        let mut rows = RowWriter::new(ids, &schema, &mut keep);
        let mut pieces = Pieces::new(&schema, &mut rows);
        for (object, at, bytes) in pages {
            pieces.begin();
            pieces.text(0, object.to_string().as_bytes());
            pieces.text(1, at.to_string().as_bytes());
            let mut text = Vec::new();
            Codec::HexBytes.decode(bytes, &mut text).unwrap();
            pieces.text(2, &text);
            pieces.end().unwrap();
        }
        assert_eq!(pieces.finish().unwrap(), pages.len() as u64);
        given
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 60, ..ProptestConfig::default() })]

        /// Holes, short pages and empty ones are zeros; how the server keeps an object does not show.
        #[test]
        fn pieces_are_those_of_the_content(
            pages in prop::collection::btree_map(0_usize..400, (any::<u8>(), prop::sample::select(vec![0, 1, 900, PAGE])), 0..6),
        ) {
            let pages: BTreeMap<usize, Vec<u8>> =
                pages.into_iter().map(|(number, (byte, len))| (number * PAGE, vec![byte & 1; len])).collect();
            let mut content = Vec::new();
            for (at, bytes) in &pages {
                content.resize(*at, 0);
                content.extend_from_slice(bytes);
            }
            let kept: Vec<(u32, usize, &[u8])> = pages.iter().map(|(at, bytes)| (5, *at, bytes.as_slice())).collect();
            let called: Vec<(u32, usize, &[u8])> =
                content.chunks(PIECE).enumerate().map(|(at, bytes)| (5, at * PIECE, bytes)).collect();
            // Of an object without pages comes one that is empty.
            let or_none = |pages: &[(u32, usize, &[u8])]| records(if pages.is_empty() { &[(5, 0, &[])] } else { pages });
            let (found, expected) = (or_none(&kept), or_none(&called));
            prop_assert!(found == expected);
            let holes = called.iter().rev().skip(1).filter(|(_, _, bytes)| bytes.iter().all(|byte| *byte == 0)).count();
            prop_assert_eq!(found.len(), called.len().max(1) - holes);
        }
    }

    #[test]
    fn each_object_has_its_own_pieces_and_an_empty_one_has_one() {
        let long = vec![1; PAGE];
        let found = records(&[(3, 0, &long), (3, PIECE, b"x"), (4, 0, b""), (9, PIECE * 7, &long)]);
        let lengths: Vec<usize> = found.iter().map(|(_, _, large)| large.len()).collect();
        // One byte and nothing stand in their records.
        assert_eq!(lengths, [PIECE, 0, 0, PAGE]);
    }

    #[test]
    fn pages_that_overlap_are_refused() {
        let schema = schema();
        let mut ignore = |_: &Encoded<'_>| Ok(());
        let ids = IdFunctions::new(CipherSuite::Blake3, &IdKey::from_bytes([7; 32]));
        let mut rows = RowWriter::new(ids, &schema, &mut ignore);
        let mut pieces = Pieces::new(&schema, &mut rows);
        pieces.put(0, b"0102").unwrap();
        assert_eq!(pieces.put(1, b"03").unwrap_err().code(), Code::SourceFailed);
    }
}
