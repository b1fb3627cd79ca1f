//! Normalises key values, so that a reference can be compared with its target even if their column types differ.
//!
//! `5`, `'5'` and `5.0` are the same key, and so are a UUID and its text. The normalised values of a key's columns form
//! a *tuple*. A tuple keeps enough information to be converted back into values of the target's columns. Its digest
//! ignores the differences that the database ignores in comparisons, such as letter case.
//! Each value in a tuple is encoded as a tag byte and a payload:
//!
//! ```text
//! tag   payload                 type
//! 01    i64                     integer
//! 02    16 bytes                UUID
//! 03    varint(length) bytes    text
//! 04    varint(length) bytes    case-insensitive text
//! 05    varint(length) bytes    bytes
//! ```

use std::hash::Hasher;

use siphasher::sip::SipHasher13;

use crate::codec::{Malformed, Reader, put_bytes};
use crate::record::{Cell, CellKind, Codec, Column, DynamicValue, parse_integer, parse_uuid};

/// Normalises the values of one column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ValueNormaliser {
    codec: Codec,
    comparison: Comparison,
}

/// The differences that an engine ignores when it compares values of a type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Comparison {
    /// Values must match exactly.
    Exact,
    /// Letter case is ignored.
    Case,
    /// Trailing spaces are ignored.
    Padding,
    /// Trailing zeros after the decimal point are ignored.
    Fraction,
}

impl ValueNormaliser {
    /// Returns the normaliser for a column.
    pub(super) fn of(column: &Column) -> Self {
        let declared = column.source_type.to_ascii_lowercase();
        let starts = |beginnings: &[&str]| beginnings.iter().any(|beginning| declared.starts_with(beginning));
        let comparison = match column.codec {
            Codec::Dynamic => Comparison::Exact,
            _ if declared.ends_with("citext") => Comparison::Case,
            _ if starts(&["character(", "bpchar", "char("]) => Comparison::Padding,
            _ if starts(&["numeric", "decimal", "double", "real"]) => Comparison::Fraction,
            _ => Comparison::Exact,
        };
        Self { codec: column.codec, comparison }
    }

    /// Appends a cell's normalised value. Returns false and appends nothing for a blob cell, since keys are never
    /// blobs.
    pub(super) fn put(self, cell: &Cell<'_>, out: &mut Vec<u8>) -> Result<bool, Malformed> {
        match (cell.kind, self.codec) {
            (CellKind::Blob | CellKind::TextBlob, _) => return Ok(false),
            (CellKind::Canonical, Codec::Integer) => {
                let mut reader = Reader::new(cell.bytes, "integer");
                put_integer(out, crate::codec::unzigzag(reader.varint()?));
            }
            (CellKind::Canonical, Codec::Uuid) => put_uuid(out, Reader::new(cell.bytes, "uuid").array()?),
            (CellKind::Canonical, Codec::HexBytes) => put_tagged(out, 5, cell.bytes),
            (CellKind::Canonical, Codec::Dynamic) => put_dynamic(out, DynamicValue::decode(cell.bytes)?),
            (CellKind::Text, _) | (CellKind::Canonical, Codec::Text) => self.put_text(out, cell.bytes),
            (CellKind::Canonical, codec) => {
                let mut text = Vec::new();
                codec.decode(cell.bytes, &mut text)?;
                put_text(out, &text);
            }
        }
        Ok(true)
    }

    /// The text of a document that is stored inline in a cell.
    pub(super) fn document<'c>(self, cell: &Cell<'c>) -> Result<&'c [u8], Malformed> {
        if self.codec != Codec::Dynamic || cell.kind == CellKind::Text {
            return Ok(cell.bytes);
        }
        Ok(match DynamicValue::decode(cell.bytes)? {
            DynamicValue::Text(bytes) | DynamicValue::Blob(bytes) => bytes,
            DynamicValue::Integer(_) | DynamicValue::Real(_) => &[],
        })
    }

    fn put_text(self, out: &mut Vec<u8>, text: &[u8]) {
        match self.comparison {
            Comparison::Exact => put_text(out, text),
            Comparison::Case => put_tagged(out, 4, text),
            Comparison::Padding => put_text(out, text.trim_ascii_end()),
            Comparison::Fraction => put_text(out, without_zeros(text)),
        }
    }
}

/// Removes trailing zeros from the fraction of a decimal number.
fn without_zeros(text: &[u8]) -> &[u8] {
    let has_fraction = text.contains(&b'.') && !text.contains(&b'e');
    let end = |zero: u8| move |byte: &u8| *byte != zero;
    if !has_fraction {
        return text;
    }
    let kept = text.iter().rposition(end(b'0')).map_or(0, |at| at + 1);
    let kept = text.get(..kept).unwrap_or(text);
    kept.strip_suffix(b".").unwrap_or(kept)
}

/// Appends the normalised value of a text.
pub(super) fn put_text(out: &mut Vec<u8>, text: &[u8]) {
    if let Some(number) = parse_integer(text) {
        put_integer(out, number);
    } else if let Some(uuid) = parse_uuid(text) {
        put_uuid(out, uuid);
    } else {
        put_tagged(out, 3, text);
    }
}

/// Appends the normalised value of an integer.
pub(super) fn put_integer(out: &mut Vec<u8>, value: i64) {
    out.push(1);
    out.extend_from_slice(&value.to_be_bytes());
}

fn put_uuid(out: &mut Vec<u8>, uuid: [u8; 16]) {
    out.push(2);
    out.extend_from_slice(&uuid);
}

fn put_tagged(out: &mut Vec<u8>, tag: u8, bytes: &[u8]) {
    out.push(tag);
    put_bytes(out, bytes);
}

fn put_dynamic(out: &mut Vec<u8>, value: DynamicValue<'_>) {
    match value {
        DynamicValue::Integer(value) => put_integer(out, value),
        DynamicValue::Real(value) => put_text(out, number_text(value).as_bytes()),
        DynamicValue::Text(text) => put_text(out, text),
        DynamicValue::Blob(bytes) => put_tagged(out, 5, bytes),
    }
}

/// Formats a double as text, as an integer if it has no fraction.
fn number_text(value: f64) -> String {
    if value.fract() == 0.0 && value.abs() < 1e15 { format!("{value:.0}") } else { format!("{value:?}") }
}

/// The normalised value of one column of a key or reference.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyValue<'a> {
    /// An integer.
    Integer(i64),
    /// A UUID.
    Uuid([u8; 16]),
    /// Text, and whether it is compared case-insensitively.
    Text(&'a [u8], bool),
    /// Bytes.
    Bytes(&'a [u8]),
}

impl KeyValue<'_> {
    /// The value as a source would write it.
    pub(super) fn text(&self) -> Vec<u8> {
        let mut out = Vec::new();
        match self {
            Self::Integer(value) => out.extend_from_slice(value.to_string().as_bytes()),
            // Any sixteen bytes are a valid UUID, so this can't fail.
            Self::Uuid(uuid) => drop(Codec::Uuid.decode(uuid, &mut out)),
            Self::Text(text, _) => out.extend_from_slice(text),
            Self::Bytes(bytes) => drop(Codec::HexBytes.decode(bytes, &mut out)),
        }
        out
    }
}

/// An iterator over the values of a tuple.
pub(super) struct Values<'a>(Reader<'a>);

impl<'a> Values<'a> {
    /// Starts at the first value.
    pub(super) const fn new(tuple: &'a [u8]) -> Self {
        Self(Reader::new(tuple, "tuple"))
    }

    fn next_value(&mut self) -> Result<Option<KeyValue<'a>>, Malformed> {
        let reader = &mut self.0;
        if reader.is_empty() {
            return Ok(None);
        }
        Ok(Some(match reader.u8()? {
            1 => KeyValue::Integer(i64::from_be_bytes(reader.array()?)),
            2 => KeyValue::Uuid(reader.array()?),
            3 => KeyValue::Text(reader.bytes()?, false),
            4 => KeyValue::Text(reader.bytes()?, true),
            5 => KeyValue::Bytes(reader.bytes()?),
            _ => return Err(reader.malformed()),
        }))
    }
}

impl<'a> Iterator for Values<'a> {
    type Item = KeyValue<'a>;

    /// Only this module creates tuples, so a malformed tuple just ends the iteration.
    fn next(&mut self) -> Option<KeyValue<'a>> {
        self.next_value().ok().flatten()
    }
}

/// Converts an encoded tuple of one UUID into a tuple that holds the UUID as text: 32 hexadecimal digits without
/// dashes. Returns any other tuple unchanged.
pub(super) fn undashed(tuple: &[u8]) -> Vec<u8> {
    let Some(KeyValue::Uuid(uuid)) = Values::new(tuple).next() else { return tuple.to_vec() };
    let mut digits = Vec::new();
    put_text(&mut digits, hex::encode(uuid).as_bytes());
    digits
}

/// Formats the values of a tuple for display, joined by commas.
pub fn tuple_text(tuple: &[u8]) -> String {
    let texts = Values::new(tuple).map(|key_value| String::from_utf8_lossy(&key_value.text()).into_owned());
    texts.collect::<Vec<_>>().join(",")
}

/// The `SipHash` key under which one reference check hashes tuples of column values. The key should be random, because
/// anyone who knows it can construct collisions.
#[derive(Clone, Copy, Debug)]
pub struct TupleKey(pub [u8; 16]);

impl TupleKey {
    /// Hashes raw bytes, without interpreting them as a tuple of normalised values.
    pub fn digest_bytes(&self, domain: u64, bytes: &[u8]) -> u64 {
        let mut hasher = SipHasher13::new_with_key(&self.0);
        hasher.write(&domain.to_be_bytes());
        hasher.write(bytes);
        hasher.finish()
    }

    /// Hashes a tuple of normalised values, with `domain` for domain separation. Tuples that compare equal have equal
    /// digests.
    pub fn digest(&self, domain: u64, tuple: &[u8]) -> u64 {
        if Values::new(tuple).any(|key_value| matches!(key_value, KeyValue::Text(_, true))) {
            let mut folded = Vec::new();
            for key_value in Values::new(tuple) {
                put_text(&mut folded, String::from_utf8_lossy(&key_value.text()).to_lowercase().as_bytes());
            }
            self.digest_bytes(domain, &folded)
        } else {
            self.digest_bytes(domain, tuple)
        }
    }
}
