//! Parses `COPY … TO STDOUT (FORMAT binary)` into rows. This is the hot path of a capture.
//!
//! Each record is byte for byte the one that text `COPY` gives. The server sends one row per message, with the header
//! before the first row and the trailer after the last.

use std::io::Write as _;
use std::net::{Ipv4Addr, Ipv6Addr};

use strongroom_connector::changes::RowVersion;
use strongroom_connector::source::{RowWriter, SourceError};
use strongroom_core::codec::{put_varint, zigzag};
use strongroom_core::error::Code;
use strongroom_core::record::Codec;

/// The signature, no flags, and no header extension.
const HEADER: &[u8] = b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0";
const TRAILER: &[u8] = b"\xff\xff";
const NULL_LENGTH: i32 = -1;

/// Days from 2000-01-01 to the year 1,000,000. Records hold later dates as text.
const FIRST_TEXT_DATE: i32 = 364_512_015;

/// How a binary field becomes a cell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Decoder {
    /// The field is the value's output text.
    Text,
    /// The field is already in the form of the column's codec.
    Canonical,
    Integer,
    Date,
    Boolean,
    Jsonb,
    Network,
    MacAddress,
}

impl Decoder {
    /// The decoder for a base type's binary form, by the type's fixed OID. Other types are read as their output text.
    pub(crate) const fn of(base_type: u32) -> Option<Self> {
        Some(match base_type {
            // name, text, json, char(n), varchar
            19 | 25 | 114 | 1042 | 1043 => Self::Text,
            // bytea, timestamp, timestamptz, uuid
            17 | 1114 | 1184 | 2950 => Self::Canonical,
            20 | 21 | 23 => Self::Integer,
            1082 => Self::Date,
            16 => Self::Boolean,
            3802 => Self::Jsonb,
            650 | 869 => Self::Network,
            774 | 829 => Self::MacAddress,
            _ => return None,
        })
    }

    /// Adds the field to the row. `None` means that it is malformed.
    #[inline]
    fn put(self, column: usize, field: &[u8], scratch: &mut Vec<u8>, rows: &mut RowWriter<'_>) -> Option<()> {
        scratch.clear();
        match self {
            Self::Text => rows.text(column, field),
            Self::Date if (FIRST_TEXT_DATE..i32::MAX).contains(&i32::from_be_bytes(field.try_into().ok()?)) => {
                Codec::Date.decode(field, scratch).ok()?;
                rows.text(column, scratch);
            }
            Self::Canonical | Self::Date => rows.canonical(column, field),
            Self::Integer => {
                put_varint(scratch, zigzag(integer(field)?));
                rows.canonical(column, scratch);
            }
            Self::Boolean => rows.text(column, if *field.first()? == 0 { b"f" } else { b"t" }),
            // A format version precedes the text.
            Self::Jsonb => rows.text(column, field.strip_prefix(&[1])?),
            Self::Network => {
                put_network(scratch, field)?;
                rows.text(column, scratch);
            }
            Self::MacAddress => {
                let digit = |value: u8| if value < 10 { b'0' + value } else { b'a' + value - 10 };
                scratch.extend(field.iter().flat_map(|byte| [b':', digit(byte >> 4), digit(byte & 15)]));
                rows.text(column, scratch.get(1..)?);
            }
        }
        Some(())
    }
}

#[inline]
fn integer(field: &[u8]) -> Option<i64> {
    Some(match field.len() {
        2 => i16::from_be_bytes(field.try_into().ok()?).into(),
        4 => i32::from_be_bytes(field.try_into().ok()?).into(),
        _ => i64::from_be_bytes(field.try_into().ok()?),
    })
}

/// Writes an `inet` or `cidr` value as the server prints it.
fn put_network(out: &mut Vec<u8>, field: &[u8]) -> Option<()> {
    let [_family, prefix, is_cidr, _length, address @ ..] = field else { return None };
    if let Ok(octets) = <[u8; 4]>::try_from(address) {
        write!(out, "{}", Ipv4Addr::from(octets)).ok()?;
    } else {
        let address = Ipv6Addr::from(<[u8; 16]>::try_from(address).ok()?);
        // Unlike Rust, the server also prints IPv4-compatible addresses with dots.
        match u32::try_from(address.to_bits()) {
            Ok(low) if low > 0xffff => write!(out, "::{}", Ipv4Addr::from(low)).ok()?,
            _ => write!(out, "{address}").ok()?,
        }
    }
    if *is_cidr != 0 || usize::from(*prefix) != 8 * address.len() {
        write!(out, "/{prefix}").ok()?;
    }
    Some(())
}

/// The block number and the item number in a binary `ctid`.
#[inline]
pub(crate) const fn split_ctid(ctid: [u8; 6]) -> (u32, u16) {
    let [block @ .., high, low] = ctid;
    (u32::from_be_bytes(block), u16::from_be_bytes([high, low]))
}

/// The version of the row with this binary `ctid` and `xmin`.
#[inline]
pub(crate) fn row_version(ctid: [u8; 6], xmin: [u8; 4]) -> RowVersion {
    let (block, item) = split_ctid(ctid);
    RowVersion { location: block, revision: (u64::from(item) << 32) | u64::from(u32::from_be_bytes(xmin)) }
}

/// Parses the output of one `COPY`.
pub(crate) struct BinaryParser<'a> {
    class: &'a str,
    decoders: &'a [Decoder],
    /// Whether `ctid` and `xmin` follow the columns.
    has_versions: bool,
    has_started: bool,
    has_ended: bool,
    scratch: Vec<u8>,
}

impl<'a> BinaryParser<'a> {
    pub(crate) const fn new(class: &'a str, decoders: &'a [Decoder], has_versions: bool) -> Self {
        Self { class, decoders, has_versions, has_started: false, has_ended: false, scratch: Vec::new() }
    }

    /// Writes the rows of one message.
    #[inline]
    pub(crate) fn feed(&mut self, mut message: &[u8], rows: &mut RowWriter<'_>) -> Result<(), SourceError> {
        if !self.has_started {
            message = message.strip_prefix(HEADER).ok_or_else(|| self.malformed("the header is unknown"))?;
            self.has_started = true;
        }
        while !message.is_empty() && message != TRAILER {
            rows.begin();
            self.row(&mut message, rows).ok_or_else(|| self.malformed("a row does not match the class's columns"))?;
            rows.end()?;
        }
        self.has_ended = !message.is_empty();
        Ok(())
    }

    /// Checks that the output was complete.
    pub(crate) fn finish(&self) -> Result<(), SourceError> {
        if self.has_ended { Ok(()) } else { Err(self.malformed("the trailer is missing")) }
    }

    #[inline]
    fn row(&mut self, rest: &mut &[u8], rows: &mut RowWriter<'_>) -> Option<()> {
        if usize::from(u16::from_be_bytes(take(rest)?)) != self.decoders.len() + 2 * usize::from(self.has_versions) {
            return None;
        }
        for (column, decoder) in self.decoders.iter().enumerate() {
            let length = i32::from_be_bytes(take(rest)?);
            if length != NULL_LENGTH {
                let field = rest.split_off(..usize::try_from(length).ok()?)?;
                decoder.put(column, field, &mut self.scratch, rows)?;
            }
        }
        if self.has_versions {
            let [0, 0, 0, 6, ctid @ ..] = take::<10>(rest)? else { return None };
            let [0, 0, 0, 4, xmin @ ..] = take::<8>(rest)? else { return None };
            rows.set_version(Some(row_version(ctid, xmin)));
        }
        Some(())
    }

    #[cold]
    fn malformed(&self, what: &str) -> SourceError {
        let message = format!("the server's binary COPY data is malformed: {what}");
        SourceError::engine(Code::SourceFailed, self.class, message)
    }
}

#[inline]
fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (head, tail) = rest.split_first_chunk()?;
    *rest = tail;
    Some(*head)
}

#[cfg(test)]
mod tests {
    use strongroom_core::digest::{CipherSuite, IdFunctions, IdKey};
    use strongroom_core::record::{ClassSchema, Encoded, KeySpec};

    use super::*;

    fn parse(decoder: Decoder, message: &[u8]) -> Result<u64, SourceError> {
        let (columns, references) = (Vec::new(), Vec::new());
        let schema = ClassSchema { name: "t".into(), columns, key: KeySpec::Keyless, references, dropped_id_max: 0 };
        let mut discard = |_: &Encoded<'_>| Ok(());
        let ids = IdFunctions::new(CipherSuite::Blake3, &IdKey::from_bytes([7; 32]));
        let mut rows = RowWriter::new(ids, &schema, &mut discard);
        let decoders = [decoder];
        let mut parser = BinaryParser::new("t", &decoders, true);
        parser.feed(message, &mut rows)?;
        parser.finish().map(|()| rows.rows())
    }

    #[test]
    fn truncated_output_and_fields_of_another_type_are_errors() {
        let row = b"\0\x03\0\0\0\x02\0\x07\0\0\0\x06\0\0\0\0\0\x01\0\0\0\x04\0\0\x02\0";
        let output = [HEADER, row, TRAILER].concat();
        assert_eq!(parse(Decoder::Integer, &output).unwrap(), 1);
        for length in 0..output.len() {
            assert!(parse(Decoder::Integer, &output[..length]).is_err(), "{length}");
        }
        for decoder in [Decoder::Date, Decoder::Jsonb, Decoder::Network] {
            assert!(parse(decoder, &output).is_err(), "{decoder:?}");
        }
    }
}
