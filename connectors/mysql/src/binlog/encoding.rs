//! Converts a value in a row image to what [`ValueType::select`] returns for it.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, Ipv6Addr};

use flate2::bufread::{DeflateDecoder, ZlibDecoder};

use super::images::{big_endian, little_endian};
use super::numbers::{Decimal, signed};
use super::{json, times};
use crate::catalog::TableColumn;
use crate::values::ValueType;

/// The characters of the bytes 0x80 to 0x9F in the server's `latin1`. All other bytes equal their code points.
const LATIN1: &str = "€\u{81}‚ƒ„…†‡ˆ‰Š‹Œ\u{8d}Ž\u{8f}\u{90}‘’“”•–—˜™š›œ\u{9d}žŸ";

/// The text of an `ENUM` or `SET` member; `None` if the server does not reveal it.
pub(crate) type Member = Option<Vec<u8>>;

/// How the log stores a column.
#[derive(Clone, Debug)]
pub(crate) enum Encoding {
    Signed,
    Unsigned,
    Bit,
    Year {
        is_short: bool,
    },
    Decimal(Decimal),
    Float,
    Double,
    /// Padded with zeros to this length, which the log omits.
    Bytes(usize),
    Latin1,
    /// MariaDB's `COMPRESSED` columns.
    Compressed(Box<Self>),
    Uuid,
    Inet4,
    Inet6,
    Date,
    /// With so many digits after the point, like the next two.
    DateTime(usize),
    Timestamp(usize),
    Time(usize),
    Json,
    /// The error value, then the members.
    Enum(Vec<Member>),
    Set {
        members: Vec<Member>,
        comma: Vec<u8>,
    },
}

impl Encoding {
    /// `None` for an unknown type, and for `ENUM` and `SET`, whose members have to be queried.
    pub(crate) fn of(column: &TableColumn) -> Option<Self> {
        let declared = column.declared_type.as_str();
        let mut words = declared.split(['(', ',', ')', ' ']);
        let name = words.next()?;
        let [size, scale] = [words.next(), words.next()].map(|word| word.and_then(|it| it.parse().ok()).unwrap_or(0));
        let plain = match name {
            // A comment marks an obsolete storage format.
            _ if declared.contains("/* ") => return None,
            "tinyint" | "smallint" | "mediumint" | "int" | "bigint" => {
                if declared.contains("unsigned") {
                    Self::Unsigned
                } else {
                    Self::Signed
                }
            }
            "char" | "varchar" | "tinytext" | "text" | "mediumtext" | "longtext" => {
                if column.charset == "latin1" {
                    Self::Latin1
                } else {
                    Self::Bytes(0)
                }
            }
            "bit" => Self::Bit,
            "year" => Self::Year { is_short: size == 2 },
            "decimal" => Self::Decimal(Decimal { precision: size, scale, is_zerofill: declared.contains("zerofill") }),
            "float" => Self::Float,
            "double" => Self::Double,
            "binary" => Self::Bytes(size),
            "uuid" => Self::Uuid,
            "inet4" => Self::Inet4,
            "inet6" => Self::Inet6,
            "date" => Self::Date,
            "datetime" => Self::DateTime(size),
            "timestamp" => Self::Timestamp(size),
            "time" => Self::Time(size),
            "json" => Self::Json,
            _ if ValueType::of(name) == ValueType::Binary => Self::Bytes(0),
            _ => return None,
        };
        Some(if declared.contains("COMPRESSED") { Self::Compressed(Box::new(plain)) } else { plain })
    }

    /// Replaces the contents of `out` by a value. `None` if the bytes are not one of this type.
    pub(crate) fn decode(&self, bytes: &[u8], out: &mut Vec<u8>) -> Option<()> {
        out.clear();
        match self {
            Self::Signed => write!(out, "{}", signed(bytes)?).ok()?,
            Self::Unsigned => write!(out, "{}", little_endian(bytes)).ok()?,
            Self::Bit => write!(out, "{}", big_endian(bytes)).ok()?,
            Self::Year { is_short } => {
                let year = if bytes == [0] { 0 } else { 1900 + u32::from(*bytes.first()?) };
                write!(out, "{}", if *is_short { year % 100 } else { year }).ok()?;
            }
            Self::Decimal(decimal) => decimal.decode(bytes, out)?,
            Self::Float => write!(out, "{:e}", f64::from(f32::from_le_bytes(bytes.try_into().ok()?))).ok()?,
            Self::Double => write!(out, "{:e}", f64::from_le_bytes(bytes.try_into().ok()?)).ok()?,
            Self::Bytes(length) => {
                out.extend_from_slice(bytes);
                out.resize(bytes.len().max(*length), 0);
            }
            Self::Latin1 if bytes.is_ascii() => out.extend_from_slice(bytes),
            Self::Latin1 => *out = bytes.iter().copied().map(latin1).collect::<String>().into_bytes(),
            Self::Compressed(plain) => plain.decode(&inflate(bytes)?, out)?,
            Self::Uuid => {
                write!(out, "{:032x}", u128::from_be_bytes(padded(bytes)?)).ok()?;
                for at in [20, 16, 12, 8] {
                    out.insert(at, b'-');
                }
            }
            Self::Inet4 => write!(out, "{}", Ipv4Addr::from(padded::<4>(bytes)?)).ok()?,
            Self::Inet6 => put_inet6(Ipv6Addr::from(padded::<16>(bytes)?), out)?,
            Self::Date => times::date(bytes.try_into().ok()?, out)?,
            Self::DateTime(digits) => times::date_time(bytes, *digits, out)?,
            Self::Timestamp(digits) => times::timestamp(bytes, *digits, out)?,
            Self::Time(digits) => times::time(bytes, *digits, out)?,
            Self::Json => json::decode(bytes, out)?,
            Self::Enum(members) => {
                out.extend_from_slice(members.get(usize::try_from(little_endian(bytes)).ok()?)?.as_ref()?);
            }
            Self::Set { members, comma } => {
                let bits = little_endian(bytes);
                for at in (0..64_usize).filter(|at| (bits >> at) & 1 == 1) {
                    if !out.is_empty() {
                        out.extend_from_slice(comma);
                    }
                    out.extend_from_slice(members.get(at)?.as_ref()?);
                }
            }
        }
        Some(())
    }
}

fn latin1(byte: u8) -> char {
    byte.checked_sub(0x80).and_then(|at| LATIN1.chars().nth(at.into())).unwrap_or(char::from(byte))
}

fn padded<const N: usize>(bytes: &[u8]) -> Option<[u8; N]> {
    let mut full = [0; N];
    full.get_mut(..bytes.len())?.copy_from_slice(bytes);
    Some(full)
}

/// The first byte has the method in its upper half, a bit for a stream without the zlib wrapper, and the size of the
/// original length, which follows.
fn inflate(mut bytes: &[u8]) -> Option<Vec<u8>> {
    let header = match bytes.split_off_first().copied() {
        None | Some(0) => return Some(bytes.to_vec()),
        Some(header @ 0x80..=0x8f) => header,
        Some(_) => return None,
    };
    let (length, mut plain) = (big_endian(bytes.split_off(..usize::from(header & 7))?), Vec::new());
    let read = if header & 8 == 0 {
        ZlibDecoder::new(bytes).take(length + 1).read_to_end(&mut plain)
    } else {
        DeflateDecoder::new(bytes).take(length + 1).read_to_end(&mut plain)
    };
    (read.ok()? as u64 == length).then_some(plain)
}

/// Unlike RFC 5952, MariaDB also abbreviates a single zero, and prints IPv4-compatible addresses with dots.
fn put_inet6(address: Ipv6Addr, out: &mut Vec<u8>) -> Option<()> {
    let words = address.segments();
    let zeros = |at: &usize| words.iter().skip(*at).take_while(|word| **word == 0).count();
    let start = (0..words.len()).rev().max_by_key(zeros)?;
    let joined = |words: &[u16]| words.iter().map(|word| format!("{word:x}")).collect::<Vec<_>>().join(":");
    let written = match (address.to_ipv4(), zeros(&start)) {
        (Some(mapped), 5) => write!(out, "::ffff:{mapped}"),
        (Some(compatible), 6) => write!(out, "::{compatible}"),
        (_, 0) => write!(out, "{}", joined(&words)),
        (_, length) => write!(out, "{}::{}", joined(words.get(..start)?), joined(words.get(start + length..)?)),
    };
    written.ok()
}
