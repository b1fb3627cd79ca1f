//! The pseudonym, the blank and the "off" of one value, depending on its column's type.
//!
//! Each is the text that the server prints for it, so that a restored value reads back unchanged.

use std::net::IpAddr;

use jiff::civil::Date;
use strongroom_core::record::{Codec, Column};

use crate::pseudonym::PseudonymKey;

/// The largest whole number that every floating-point type prints exactly.
const FLOAT_MAX: i64 = 1 << 16;

/// How the values of a column are masked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Text,
    Json,
    Integer,
    Decimal,
    Float,
    /// A date, with or without a time.
    Date,
    /// Hexadecimal digits with separators: a UUID or a MAC address.
    Hex,
    Bytes,
    Address,
    Boolean,
    /// A type whose values have no pseudonyms, such as an enumeration.
    Opaque,
}

impl Kind {
    pub(crate) fn of(column: &Column) -> Self {
        let name = column.source_type.to_ascii_lowercase();
        // PostgreSQL names the types of extensions with their schema.
        let name = name.split_once('.').filter(|(schema, _)| !schema.contains('(')).map_or(&*name, |(_, name)| name);
        let word = name.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').next().unwrap_or_default();
        let is_textual = ["char", "text"].iter().any(|part| name.contains(part));
        match (column.codec, word) {
            (Codec::Integer, _) => Self::Integer,
            (Codec::Timestamp | Codec::TimestampZone | Codec::Date, _) => Self::Date,
            (Codec::HexBytes, _) => Self::Bytes,
            (Codec::Dynamic, _) => Self::Text,
            (_, "enum" | "set") => Self::Opaque,
            _ if name.ends_with("[]") => {
                if is_textual {
                    Self::Text
                } else {
                    Self::Opaque
                }
            }
            (Codec::Uuid, _) | (_, "uuid" | "macaddr" | "macaddr8") => Self::Hex,
            (_, "json" | "jsonb") => Self::Json,
            (_, "numeric" | "decimal" | "money") => Self::Decimal,
            (_, "real" | "float" | "double") => {
                if name.contains(',') {
                    Self::Decimal
                } else {
                    Self::Float
                }
            }
            (_, "date" | "datetime" | "timestamp") => Self::Date,
            (_, "inet") => Self::Address,
            (_, "boolean" | "bool") => Self::Boolean,
            (
                _,
                "bit" | "cidr" | "geometry" | "hstore" | "interval" | "point" | "time" | "tsvector" | "xml" | "year",
            ) => Self::Opaque,
            _ => Self::Text,
        }
    }

    /// The value that stands for no secret.
    pub(crate) const fn blank(self) -> Option<&'static str> {
        match self {
            Self::Text => Some(""),
            Self::Json => Some("{}"),
            Self::Bytes => Some("\\x"),
            Self::Integer | Self::Float => Some("0"),
            _ => None,
        }
    }

    /// Hexadecimal digits in place of a secret, with its length and its type's separators.
    pub(crate) fn filler(self, key: &PseudonymKey, secret: &[u8]) -> String {
        let mut digits = key.filler(secret);
        let is_free = self == Self::Text && !str::from_utf8(secret).is_ok_and(is_uuid);
        let replace = |c: char| if is_free || c.is_ascii_hexdigit() { digits.next() } else { Some(c) };
        String::from_utf8_lossy(secret).chars().filter_map(replace).collect()
    }

    /// The value that switches something off.
    pub(crate) const fn off(self) -> &'static str {
        if matches!(self, Self::Boolean) { "f" } else { "0" }
    }

    /// The pseudonym of a value's text; `None` if the value stays.
    pub(crate) fn pseudonym(self, key: &PseudonymKey, bytes: &[u8]) -> Option<Vec<u8>> {
        let text = str::from_utf8(bytes).ok()?;
        let masked = match self {
            Self::Text | Self::Json => plain_text(key, text),
            Self::Integer => number(key, text),
            Self::Decimal => decimal(key, text),
            Self::Float => float(key, text.parse().ok()?).to_string(),
            Self::Date => date(key, text)?,
            Self::Hex => key.hex(text),
            Self::Bytes => format!("\\x{}", key.hex(text.get(2..)?)),
            Self::Address => address(key, text)?,
            Self::Boolean | Self::Opaque => return None,
        };
        Some(masked.into_bytes())
    }
}

pub(crate) fn plain_text(key: &PseudonymKey, text: &str) -> String {
    date(key, text).unwrap_or_else(|| key.text(text))
}

pub(crate) fn number(key: &PseudonymKey, text: &str) -> String {
    match (text.parse::<i64>(), text.parse::<u64>()) {
        (Ok(value), _) => key.integer(value).to_string(),
        (_, Ok(large)) => key.bits(large.into(), 63).to_string(),
        _ => decimal(key, text),
    }
}

/// Hexadecimal digits in place of a secret within a text. Characters that may belong to the text's syntax stay.
pub(crate) fn embedded_filler(key: &PseudonymKey, secret: &str) -> String {
    let mut digits = key.filler(secret.as_bytes());
    let replace = |c: char| if c.is_whitespace() || "-,{}\"\\".contains(c) { Some(c) } else { digits.next() };
    secret.chars().filter_map(replace).collect()
}

pub(crate) fn is_uuid(text: &str) -> bool {
    text.len() == 36
        && text.split('-').map(str::len).eq([8, 4, 4, 4, 12])
        && text.bytes().all(|it| it == b'-' || it.is_ascii_hexdigit())
}

/// Keeps the sign and the first digit, so that the number stays within its column's precision.
fn decimal(key: &PseudonymKey, text: &str) -> String {
    let first = text.find(|c: char| c.is_ascii_digit()).map_or(text.len(), |at| at + 1);
    let (kept, rest) = text.split_at(first);
    if key.is_erasing() {
        // A first digit of 1 is within any precision that another digit but 0 is.
        let kept = kept.replace(|c| ('2'..='9').contains(&c), "1");
        let masked = key.text(rest);
        let is_zero = !kept.chars().chain(masked.chars()).any(|c| ('1'..='9').contains(&c));
        return format!("{}{masked}", if is_zero { kept.replace('-', "") } else { kept });
    }
    // A server drops the sign of a negative zero. Cycle walking skips that value and keeps the mapping a permutation.
    let is_zero = |digits: &str| !digits.contains(|c| ('1'..='9').contains(&c));
    let skips_zero = kept.contains('-') && is_zero(kept) && !is_zero(rest);
    let mut masked = key.text(rest);
    while skips_zero && is_zero(&masked) {
        masked = key.text(&masked);
    }
    format!("{kept}{masked}")
}

/// A whole number of about the same size.
#[expect(clippy::cast_possible_truncation, reason = "the fraction is dropped on purpose, and the cast saturates")]
pub(crate) fn float(key: &PseudonymKey, value: f64) -> i32 {
    key.integer(value as i64 % FLOAT_MAX) as i32
}

/// Another day for a text that is a date, with or without a time.
fn date(key: &PseudonymKey, text: &str) -> Option<String> {
    let (day, time) = split_date(text)?;
    Some(format!("{}{time}", key.date(day)?))
}

pub(crate) fn split_date(text: &str) -> Option<(Date, &str)> {
    let (day, time) = text.split_at_checked(10)?;
    let is_time = time.is_empty()
        || (time.starts_with([' ', 'T']) && time.len() <= 24 && time.chars().all(|c| "0123456789 T:.+-Z".contains(c)));
    let day: Date = Some(day).filter(|day| is_time && day.matches('-').count() == 2)?.parse().ok()?;
    Some((day, time))
}

fn address(key: &PseudonymKey, text: &str) -> Option<String> {
    let (host, prefix) = text.split_at(text.find('/').unwrap_or(text.len()));
    let host: IpAddr = match host.parse().ok()? {
        IpAddr::V4(host) => u32::try_from(key.bits(host.to_bits().into(), 32)).ok()?.to_be_bytes().into(),
        IpAddr::V6(host) => key.bits(host.to_bits(), 128).to_be_bytes().into(),
    };
    Some(format!("{host}{prefix}"))
}
