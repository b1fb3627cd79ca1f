//! Encodes record keys, so that comparing their bytes gives the order of records within a class.
//!
//! Numbers sort by value, and everything else by bytes. The order never depends on a collation.
//!
//! A key concatenates one self-delimiting component per key column. Each component is a type tag followed by the
//! encoded value, so that values of different types are ordered too. The tags (in hexadecimal) and encodings are:
//!
//! ```text
//! tag  type      encoding                       tag  type        encoding
//! 05   NULL      no bytes                       28   timestamp   i64 + 2^63
//! 10   integer   i64 + 2^63                     29   date        i32 + 2^31
//! 18   double    f64 bits, made sortable        30   text        escaped, then 00 00
//! 20   UUID      16 bytes                       31   bytes       escaped, then 00 00
//! ```
//!
//! Escaping writes each byte `00` as `00 FF`. Tag `32` marks a value of a typed column that had to be kept as text. It
//! is encoded like other text.

use std::ops::Deref;

use crate::codec::{Malformed, Reader, put_varint, unzigzag, zigzag};
use crate::id::RecordDigest;
use crate::limits::KEY_BYTES_MAX;

use super::cell::{Cell, CellKind, Cells};
use super::schema::{ClassSchema, ColumnId, KeySpec};
use super::value::{Codec, DynamicValue};

/// An encoded key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key(Box<[u8]>);

impl Key {
    /// A key from its encoded bytes.
    pub fn from_bytes(bytes: &[u8]) -> Self {
        Self(bytes.into())
    }
}

impl Deref for Key {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

/// Why a record's key can't be computed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// The record does not follow the format.
    #[error(transparent)]
    Malformed(#[from] Malformed),
    /// The key is longer than the format allows.
    #[error("a key has {bytes} bytes, more than the {KEY_BYTES_MAX} that are allowed")]
    TooLong {
        /// The key's length.
        bytes: usize,
    },
}

/// The key of a record in a class without key columns: the record's digest, then an ordinal that distinguishes
/// identical records.
pub fn keyless_key(digest: RecordDigest, ordinal: u32) -> [u8; 20] {
    let mut key = [0; 20];
    key[..16].copy_from_slice(digest.as_bytes());
    key[16..].copy_from_slice(&ordinal.to_be_bytes());
    key
}

/// How the key of a class is made from a record.
#[derive(Clone, Debug)]
pub struct KeyPlan {
    columns: Vec<(ColumnId, Codec)>,
}

impl KeyPlan {
    /// Creates the plan for computing a class's record keys; `None` if the class has no key columns.
    pub fn new(schema: &ClassSchema) -> Option<Self> {
        let KeySpec::Columns(ids) = &schema.key else { return None };
        let columns = ids.iter().filter_map(|id| schema.column(*id)).map(|column| (column.id, column.codec)).collect();
        Some(Self { columns })
    }

    /// Appends the key of a record.
    pub fn key_of(&self, record: &[u8], out: &mut Vec<u8>) -> Result<(), KeyError> {
        let start = out.len();
        if let [(id, codec)] = self.columns.as_slice() {
            put_component(out, *codec, find(record, *id)?)?;
        } else {
            for (id, codec) in &self.columns {
                put_component(out, *codec, find(record, *id)?)?;
            }
        }
        let bytes = out.len() - start;
        if bytes > KEY_BYTES_MAX { Err(KeyError::TooLong { bytes }) } else { Ok(()) }
    }

    /// The kind and the bytes of each cell that a key was made from; `None` if one was NULL.
    #[doc(hidden)]
    pub fn decode(&self, key: &[u8]) -> Option<Vec<(CellKind, Vec<u8>)>> {
        let mut reader = Reader::new(key, "key");
        self.columns.iter().map(|(_, codec)| read_component(&mut reader, *codec).ok()).collect()
    }

    /// Whether the column is part of the key.
    pub fn has(&self, id: ColumnId) -> bool {
        self.columns.iter().any(|(column, _)| *column == id)
    }
}

fn find(record: &[u8], id: ColumnId) -> Result<Option<Cell<'_>>, Malformed> {
    let mut cells = Cells::new(record);
    while let Some(cell) = cells.next_cell()? {
        if cell.column >= id {
            return Ok((cell.column == id).then_some(cell));
        }
    }
    Ok(None)
}

fn put_component(out: &mut Vec<u8>, codec: Codec, cell: Option<Cell<'_>>) -> Result<(), Malformed> {
    let Some(cell) = cell else {
        out.push(0x05);
        return Ok(());
    };
    match (cell.kind, codec) {
        (CellKind::Text, _) => put_escaped(out, 0x32, cell.bytes),
        (CellKind::Blob | CellKind::TextBlob, _) => {
            return Err(Malformed::new("key: a key column is stored in a blob"));
        }
        (CellKind::Canonical, Codec::Text) => put_escaped(out, 0x30, cell.bytes),
        (CellKind::Canonical, Codec::HexBytes) => put_escaped(out, 0x31, cell.bytes),
        (CellKind::Canonical, Codec::Dynamic) => put_dynamic(out, DynamicValue::decode(cell.bytes)?),
        (CellKind::Canonical, typed) => put_typed(out, typed, cell.bytes)?,
    }
    Ok(())
}

fn put_typed(out: &mut Vec<u8>, codec: Codec, bytes: &[u8]) -> Result<(), Malformed> {
    let mut reader = Reader::new(bytes, "key component");
    match codec {
        Codec::Integer => put_integer(out, unzigzag(reader.varint()?)),
        Codec::Uuid => {
            out.push(0x20);
            out.extend_from_slice(&reader.array::<16>()?);
        }
        Codec::Date => {
            out.push(0x29);
            out.extend_from_slice(&(reader.u32()? ^ 1 << 31).to_be_bytes());
        }
        _ => {
            out.push(0x28);
            out.extend_from_slice(&(reader.u64()? ^ 1 << 63).to_be_bytes());
        }
    }
    reader.finish()
}

fn put_integer(out: &mut Vec<u8>, value: i64) {
    out.push(0x10);
    out.extend_from_slice(&(value.cast_unsigned() ^ 1 << 63).to_be_bytes());
}

fn put_dynamic(out: &mut Vec<u8>, value: DynamicValue<'_>) {
    match value {
        DynamicValue::Integer(value) => put_integer(out, value),
        DynamicValue::Real(value) => {
            let bits = value.to_bits();
            let ordered = if bits >> 63 == 1 { !bits } else { bits | 1 << 63 };
            out.push(0x18);
            out.extend_from_slice(&ordered.to_be_bytes());
        }
        DynamicValue::Text(bytes) => put_escaped(out, 0x30, bytes),
        DynamicValue::Blob(bytes) => put_escaped(out, 0x31, bytes),
    }
}

fn put_escaped(out: &mut Vec<u8>, tag: u8, mut bytes: &[u8]) {
    out.push(tag);
    while let Some(at) = memchr::memchr(0, bytes) {
        let (head, tail) = bytes.split_at(at);
        out.extend_from_slice(head);
        out.extend_from_slice(&[0, 0xff]);
        bytes = tail.get(1..).unwrap_or_default();
    }
    out.extend_from_slice(bytes);
    out.extend_from_slice(&[0, 0]);
}

/// The inverse of [`put_component`], for a value that is not NULL.
fn read_component(reader: &mut Reader<'_>, codec: Codec) -> Result<(CellKind, Vec<u8>), Malformed> {
    let (tag, is_dynamic, mut out) = (reader.u8()?, codec == Codec::Dynamic, Vec::new());
    let mut sortable = || reader.u64().map(|bits| bits ^ 1 << 63);
    match tag {
        0x10 if is_dynamic => DynamicValue::Integer(sortable()?.cast_signed()).encode(&mut out),
        0x10 => put_varint(&mut out, zigzag(sortable()?.cast_signed())),
        0x18 => {
            let bits = sortable()?;
            let bits = if bits >> 63 == 1 { !bits | 1 << 63 } else { bits };
            DynamicValue::Real(f64::from_bits(bits)).encode(&mut out);
        }
        0x20 => out.extend(reader.array::<16>()?),
        0x28 => out.extend(sortable()?.to_be_bytes()),
        0x29 => out.extend((reader.u32()? ^ 1 << 31).to_be_bytes()),
        0x30 if is_dynamic => DynamicValue::Text(&read_escaped(reader)?).encode(&mut out),
        0x31 if is_dynamic => DynamicValue::Blob(&read_escaped(reader)?).encode(&mut out),
        0x30..=0x32 => out = read_escaped(reader)?,
        _ => return Err(reader.malformed()),
    }
    Ok((if tag == 0x32 { CellKind::Text } else { CellKind::Canonical }, out))
}

fn read_escaped(reader: &mut Reader<'_>) -> Result<Vec<u8>, Malformed> {
    let mut bytes = Vec::new();
    loop {
        let byte = reader.u8()?;
        if byte == 0 && reader.u8()? == 0 {
            return Ok(bytes);
        }
        bytes.push(byte);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn escaped(bytes: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        put_escaped(&mut out, 0x30, bytes);
        out
    }

    fn dynamic(value: DynamicValue<'_>) -> Vec<u8> {
        let mut out = Vec::new();
        put_dynamic(&mut out, value);
        out
    }

    proptest! {
        #[test]
        fn a_key_gives_its_cells_back(integer: i64, real: f64, bytes: Vec<u8>, fixed: [u8; 16]) {
            let encoded = |value: DynamicValue<'_>| {
                let mut out = Vec::new();
                value.encode(&mut out);
                out
            };
            let number = encoded(DynamicValue::Integer(integer));
            let values = [
                (Codec::Integer, CellKind::Canonical, number[1..].to_vec()),
                (Codec::Dynamic, CellKind::Canonical, number),
                (Codec::Dynamic, CellKind::Canonical, encoded(DynamicValue::Real(real))),
                (Codec::Dynamic, CellKind::Canonical, encoded(DynamicValue::Text(&bytes))),
                (Codec::Dynamic, CellKind::Canonical, encoded(DynamicValue::Blob(&bytes))),
                (Codec::Text, CellKind::Canonical, bytes.clone()),
                (Codec::HexBytes, CellKind::Canonical, bytes.clone()),
                (Codec::Date, CellKind::Text, bytes),
                (Codec::Date, CellKind::Canonical, fixed[..4].to_vec()),
                (Codec::Timestamp, CellKind::Canonical, fixed[..8].to_vec()),
                (Codec::Uuid, CellKind::Canonical, fixed.to_vec()),
            ];
            let (mut key, column) = (Vec::new(), ColumnId(1));
            for (codec, kind, bytes) in &values {
                put_component(&mut key, *codec, Some(Cell { column, kind: *kind, bytes })).unwrap();
            }
            let plan = KeyPlan { columns: values.iter().map(|it| (column, it.0)).collect() };
            prop_assert_eq!(plan.decode(&key), Some(values.into_iter().map(|it| (it.1, it.2)).collect()));
            prop_assert_eq!(plan.decode(&[0x05]), None);
        }

        #[test]
        fn text_keys_order_as_their_bytes(a: Vec<u8>, b: Vec<u8>, more_a: u8, more_b: u8) {
            let (mut ka, mut kb) = (escaped(&a), escaped(&b));
            prop_assert_eq!(ka.cmp(&kb), a.cmp(&b));
            ka.push(more_a);
            kb.push(more_b);
            if a != b {
                prop_assert_eq!(ka.cmp(&kb), a.cmp(&b), "a component must delimit itself");
            }
        }

        #[test]
        fn number_keys_order_as_their_values(a: i64, b: i64, x: f64, y: f64) {
            prop_assert_eq!(dynamic(DynamicValue::Integer(a)).cmp(&dynamic(DynamicValue::Integer(b))), a.cmp(&b));
            prop_assert_eq!(dynamic(DynamicValue::Real(x)).cmp(&dynamic(DynamicValue::Real(y))), x.total_cmp(&y));
        }
    }
}
