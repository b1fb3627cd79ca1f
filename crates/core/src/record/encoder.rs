//! Encodes a source's rows into canonical records, keys and digests. This is the hot path of every scan.
//!
//! An encoder belongs to one class and one reader thread and reuses its buffers: nothing is allocated per row. It does
//! not validate values: a value that its codec can't represent is stored as text.

use std::ops::Range;

use crate::codec::{put_bytes, put_varint};
use crate::digest::IdFunctions;
use crate::id::{BlobId, RecordDigest};
use crate::limits::VALUE_INLINE_BYTES_MAX;

use super::cell::{Cell, CellKind, put_cell};
use super::key::{KeyError, KeyPlan};
use super::schema::{ClassSchema, ColumnId};
use super::value::{Codec, DynamicValue};

/// The longest hexadecimal text whose bytes are stored inline: `\x` and two digits per byte.
const HEX_INLINE_BYTES_MAX: usize = 2 + 2 * VALUE_INLINE_BYTES_MAX;

/// A value that is too long to be stored inline in its record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LargeValue {
    /// The id of the blob that holds the value. The record stores this id instead of the value.
    pub id: BlobId,
    /// The range of the value's bytes in [`Encoded::large_bytes`].
    pub span: Range<usize>,
}

/// One encoded row. It borrows the encoder's buffers, so it is valid only until the next row is started.
#[derive(Clone, Copy, Debug)]
pub struct Encoded<'a> {
    /// The record's key. For a class without a key, this is only the record's digest, without the ordinal that
    /// distinguishes duplicate rows.
    pub key: &'a [u8],
    /// The canonical record.
    pub record: &'a [u8],
    /// The record's digest.
    pub digest: RecordDigest,
    /// Values that the record stores as blob references.
    pub large: &'a [LargeValue],
    /// The concatenated contents of the values listed in `large`.
    pub large_bytes: &'a [u8],
}

struct Field {
    id: ColumnId,
    codec: Codec,
    in_key: bool,
}

/// Encodes the rows of one class.
pub struct RecordEncoder {
    ids: IdFunctions,
    fields: Vec<Field>,
    key_plan: Option<KeyPlan>,
    previous: ColumnId,
    record: Vec<u8>,
    key: Vec<u8>,
    scratch: Vec<u8>,
    large: Vec<LargeValue>,
    large_bytes: Vec<u8>,
}

impl RecordEncoder {
    /// Creates an encoder for a class. Each row's values must be added in the order of the schema's columns.
    pub fn new(ids: IdFunctions, schema: &ClassSchema) -> Self {
        let key_plan = KeyPlan::new(schema);
        let in_key = |id| key_plan.as_ref().is_some_and(|plan| plan.has(id));
        let fields = schema.columns.iter().map(|c| Field { id: c.id, codec: c.codec, in_key: in_key(c.id) }).collect();
        Self {
            ids,
            fields,
            key_plan,
            previous: ColumnId(0),
            record: Vec::new(),
            key: Vec::new(),
            scratch: Vec::new(),
            large: Vec::new(),
            large_bytes: Vec::new(),
        }
    }

    /// The number of columns that a row has.
    pub fn columns(&self) -> usize {
        self.fields.len()
    }

    /// Starts a row.
    #[inline]
    pub fn begin(&mut self) {
        self.previous = ColumnId(0);
        self.record.clear();
        self.key.clear();
        self.large.clear();
        self.large_bytes.clear();
    }

    /// Adds the value of the `index`-th column as the source's text. NULLs are simply not added.
    #[inline]
    pub fn text(&mut self, index: usize, text: &[u8]) {
        let Some(field) = self.fields.get(index) else { return };
        let (id, codec, in_key) = (field.id, field.codec, field.in_key);
        if codec == Codec::Text {
            self.put(id, CellKind::Canonical, text, in_key);
            return;
        }
        if codec == Codec::HexBytes && text.len() > HEX_INLINE_BYTES_MAX && !in_key {
            return self.put_large_hex(id, text);
        }
        let mut scratch = std::mem::take(&mut self.scratch);
        scratch.clear();
        if codec.encode(text, &mut scratch) {
            self.put(id, CellKind::Canonical, &scratch, in_key);
        } else {
            self.put(id, CellKind::Text, text, in_key);
        }
        self.scratch = scratch;
    }

    /// Adds a value that is already encoded, as [`Codec::encode`] would encode its text. For sources that read typed
    /// values.
    #[inline]
    pub fn canonical(&mut self, index: usize, bytes: &[u8]) {
        let Some(field) = self.fields.get(index) else { return };
        self.put(field.id, CellKind::Canonical, bytes, field.in_key);
    }

    /// Adds a dynamically typed value, as in SQLite, where each value carries its own type.
    pub fn dynamic(&mut self, index: usize, value: DynamicValue<'_>) {
        let Some(field) = self.fields.get(index) else { return };
        let (id, in_key) = (field.id, field.in_key);
        let mut scratch = std::mem::take(&mut self.scratch);
        scratch.clear();
        value.encode(&mut scratch);
        self.put(id, CellKind::Canonical, &scratch, in_key);
        self.scratch = scratch;
    }

    /// Ends the row.
    #[inline]
    pub fn finish(&mut self) -> Result<Encoded<'_>, KeyError> {
        let digest = self.ids.record(&self.record);
        match &self.key_plan {
            Some(plan) => plan.key_of(&self.record, &mut self.key)?,
            None => self.key.extend_from_slice(digest.as_bytes()),
        }
        Ok(Encoded { key: &self.key, record: &self.record, digest, large: &self.large, large_bytes: &self.large_bytes })
    }

    #[inline]
    fn put(&mut self, column: ColumnId, kind: CellKind, bytes: &[u8], in_key: bool) {
        if bytes.len() > VALUE_INLINE_BYTES_MAX && !in_key {
            return self.put_large(column, kind, bytes);
        }
        put_cell(&mut self.record, self.previous, Cell { column, kind, bytes });
        self.previous = column;
    }

    fn put_large(&mut self, column: ColumnId, kind: CellKind, bytes: &[u8]) {
        let start = self.large_bytes.len();
        self.large_bytes.extend_from_slice(bytes);
        self.put_blob_reference(column, kind, start);
    }

    /// Decodes a large hexadecimal value without an intermediate copy, since it may be half a gigabyte.
    fn put_large_hex(&mut self, column: ColumnId, text: &[u8]) {
        let start = self.large_bytes.len();
        let kind = if Codec::HexBytes.encode(text, &mut self.large_bytes) {
            CellKind::Canonical
        } else {
            self.large_bytes.extend_from_slice(text);
            CellKind::Text
        };
        self.put_blob_reference(column, kind, start);
    }

    /// Appends a cell that refers to the blob in `large_bytes[start..]`.
    fn put_blob_reference(&mut self, column: ColumnId, kind: CellKind, start: usize) {
        let bytes = self.large_bytes.get(start..).unwrap_or_default();
        let id = self.ids.blob(bytes);
        let mut reference = id.as_bytes().to_vec();
        put_varint(&mut reference, bytes.len() as u64);
        self.large.push(LargeValue { id, span: start..self.large_bytes.len() });
        put_cell(&mut self.record, self.previous, Cell { column, kind: kind.in_blob(), bytes: &reference });
        self.previous = column;
    }
}

impl Encoded<'_> {
    /// Serialises the row as key, digest, record and large values. Scans of a source use this format to pass rows on
    /// and to spill them to disk.
    pub fn put(&self, out: &mut Vec<u8>) {
        put_bytes(out, self.key);
        out.extend_from_slice(self.digest.as_bytes());
        put_bytes(out, self.record);
        put_varint(out, self.large.len() as u64);
        for value in self.large {
            put_bytes(out, self.large_bytes.get(value.span.clone()).unwrap_or_default());
        }
    }
}
