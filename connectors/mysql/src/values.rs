//! How the values of each column type are selected, stored in records, and written as SQL literals.
//!
//! Every conversion here is lossless. Text in `utf8mb3`, `utf8mb4` and `latin1` is stored as UTF-8: the server maps all
//! 256 `latin1` bytes, so UTF-8 that was stored in such a column returns unchanged. Text in other character sets is
//! stored as its raw bytes.

use std::io::Write as _;

use strongroom_connector::generated::GENERATED;
use strongroom_core::record::Codec;

use crate::json_numbers::inexact_numbers;
use crate::quote::put_string;

/// Precedes the character set in the type of a column that is stored raw.
pub(crate) const CHARACTER_SET: &str = " character set ";

/// Stands for an `ENUM`'s error value (index 0) where the empty string is also a member.
pub(crate) const ENUM_ERROR: &[u8] = b"\0";

/// The treatment of a column's values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ValueType {
    Integer,
    /// An integer that the server prints in another form: `BIT`, `YEAR`, `ZEROFILL`.
    FormattedInteger,
    Decimal,
    Float,
    Double,
    Date,
    DateTime,
    Timestamp,
    Uuid,
    /// Binary strings, geometries and vectors.
    Binary,
    /// MySQL's binary JSON.
    Json,
    EnumWithEmptyMember,
    Text,
    /// Text in the named character set.
    RawText(String),
}

/// How binary values are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Bytes {
    /// As they are, which halves the packet.
    Escaped,
    /// As hexadecimal digits, which survive the `mysql` client.
    Hex,
}

impl ValueType {
    /// The treatment for a column's `source_type`.
    pub(crate) fn of(source_type: &str) -> Self {
        let declared = source_type.strip_suffix(GENERATED).unwrap_or(source_type);
        if let Some((_, charset)) = declared.rsplit_once(CHARACTER_SET)
            && charset.bytes().all(|byte| byte.is_ascii_alphanumeric())
        {
            return Self::RawText(charset.to_owned());
        }
        match declared.split(['(', ' ']).next().unwrap_or_default() {
            "tinyint" | "smallint" | "mediumint" | "int" | "bigint" if !declared.contains("zerofill") => Self::Integer,
            "tinyint" | "smallint" | "mediumint" | "int" | "bigint" | "bit" | "year" => Self::FormattedInteger,
            "decimal" => Self::Decimal,
            "float" => Self::Float,
            "double" => Self::Double,
            "date" => Self::Date,
            "datetime" => Self::DateTime,
            "timestamp" => Self::Timestamp,
            "uuid" => Self::Uuid,
            "json" => Self::Json,
            "binary" | "varbinary" | "tinyblob" | "blob" | "mediumblob" | "longblob" | "vector" | "geometry"
            | "point" | "linestring" | "polygon" | "multipoint" | "multilinestring" | "multipolygon"
            | "geometrycollection" | "geomcollection" => Self::Binary,
            "enum" if ["('',", ",'',", ",'')", "('')"].iter().any(|member| declared.contains(member)) => {
                Self::EnumWithEmptyMember
            }
            _ => Self::Text,
        }
    }

    pub(crate) const fn codec(&self) -> Codec {
        match self {
            Self::Integer | Self::FormattedInteger => Codec::Integer,
            Self::Date => Codec::Date,
            Self::DateTime => Codec::Timestamp,
            Self::Timestamp => Codec::TimestampZone,
            Self::Uuid => Codec::Uuid,
            Self::Binary => Codec::HexBytes,
            _ => Codec::Text,
        }
    }

    /// The expression that selects a column without loss.
    pub(crate) fn select(&self, column: &str) -> String {
        match self {
            Self::FormattedInteger => format!("{column} + 0"),
            // The server prints a FLOAT with six digits, and a DOUBLE(M,D) with D decimals.
            Self::Float | Self::Double => format!("{column} * 1e0"),
            Self::EnumWithEmptyMember => format!("IF({column} + 0 = 0, '\\0', {column})"),
            Self::RawText(_) => format!("CAST({column} AS BINARY)"),
            _ => column.to_owned(),
        }
    }

    /// The text that the column's codec expects, for a selected value.
    pub(crate) fn canonical<'v>(&self, value: &'v [u8], scratch: &'v mut Vec<u8>) -> &'v [u8] {
        scratch.clear();
        match self {
            Self::Float | Self::Double => {
                let Some(number) = parse::<f64>(value) else { return value };
                #[expect(clippy::cast_possible_truncation, reason = "the double was widened from a float")]
                let text = if *self == Self::Float { format!("{:?}", number as f32) } else { format!("{number:?}") };
                scratch.extend_from_slice(text.strip_suffix(".0").unwrap_or(&text).as_bytes());
            }
            Self::DateTime => return without_trailing_zeros(value),
            Self::Timestamp => {
                scratch.extend_from_slice(without_trailing_zeros(value));
                scratch.extend_from_slice(b"+00");
            }
            Self::Binary => {
                scratch.extend_from_slice(b"\\x");
                put_hex(value, scratch);
            }
            _ => return value,
        }
        scratch
    }

    /// Appends the literal for a value: the raw bytes of a binary one, and the canonical text of any other.
    pub(crate) fn put_literal(&self, value: &[u8], bytes: Bytes, out: &mut Vec<u8>) {
        match self {
            Self::Integer | Self::FormattedInteger | Self::Decimal if is_number(value) => out.extend_from_slice(value),
            // Writing to a vector can't fail.
            Self::Float if let Some(number) = parse::<f32>(value) => drop(write!(out, "{:e}", f64::from(number))),
            Self::Double if let Some(number) = parse::<f64>(value) => drop(write!(out, "{number:e}")),
            Self::Timestamp => put_string(value.strip_suffix(b"+00").unwrap_or(value), out),
            Self::EnumWithEmptyMember if value == ENUM_ERROR => out.push(b'0'),
            Self::Binary if bytes == Bytes::Escaped => {
                out.extend_from_slice(b"_binary");
                put_string(value, out);
            }
            Self::Binary => put_hex_literal("binary", value, out),
            // An `ascii` column accepts other bytes, but its literals do not.
            Self::RawText(charset) if charset == "ascii" && !value.is_ascii() => put_hex_literal("binary", value, out),
            Self::RawText(charset) => put_hex_literal(charset, value, out),
            Self::Json => put_json(value, out),
            _ => put_string(value, out),
        }
    }
}

fn parse<N: std::str::FromStr>(text: &[u8]) -> Option<N> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

fn is_number(text: &[u8]) -> bool {
    let digits = text.strip_prefix(b"-").unwrap_or(text);
    digits.first().is_some_and(u8::is_ascii_digit) && digits.iter().all(|byte| byte.is_ascii_digit() || *byte == b'.')
}

/// A timestamp without the zeros that pad its fraction.
fn without_trailing_zeros(mut text: &[u8]) -> &[u8] {
    const WHOLE_SECONDS: usize = "2000-01-01 00:00:00".len();
    while let [rest @ .., b'0' | b'.'] = text
        && text.len() > WHOLE_SECONDS
    {
        text = rest;
    }
    text
}

fn put_hex(bytes: &[u8], out: &mut Vec<u8>) {
    let start = out.len();
    out.resize(start + bytes.len() * 2, 0);
    // The slice has exactly the length that is needed.
    let _ = hex::encode_to_slice(bytes, out.get_mut(start..).unwrap_or_default());
}

fn put_hex_literal(charset: &str, bytes: &[u8], out: &mut Vec<u8>) {
    out.extend_from_slice(format!("_{charset} X'").as_bytes());
    put_hex(bytes, out);
    out.push(b'\'');
}

fn put_json(document: &[u8], out: &mut Vec<u8>) {
    let numbers = inexact_numbers(document);
    if numbers.is_empty() {
        return put_string(document, out);
    }
    out.extend_from_slice(b"JSON_REPLACE(");
    put_string(document, out);
    for (path, literal) in numbers {
        out.push(b',');
        put_string(&path, out);
        out.push(b',');
        out.extend_from_slice(literal.as_bytes());
    }
    out.push(b')');
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selected_values_become_canonical_text_and_literals() {
        for (source_type, selected, canonical, literal) in [
            ("float", "1.2345677614212036", "1.2345678", "1.2345677614212036e0"),
            ("double", "-0", "-0", "-0e0"),
            ("datetime(6)", "2020-01-10 00:00:00.000000", "2020-01-10 00:00:00", "'2020-01-10 00:00:00'"),
            ("timestamp(3)", "2020-01-10 00:00:10.100", "2020-01-10 00:00:10.1+00", "'2020-01-10 00:00:10.1'"),
            ("int", "1 OR 1", "1 OR 1", "'1 OR 1'"),
            ("char(2) character set sjis generated", "a", "a", "_sjis X'61'"),
            ("enum('a character set b')", "a", "a", "'a'"),
        ] {
            let (value_type, mut scratch, mut out) = (ValueType::of(source_type), Vec::new(), Vec::new());
            assert_eq!(value_type.canonical(selected.as_bytes(), &mut scratch), canonical.as_bytes());
            value_type.put_literal(canonical.as_bytes(), Bytes::Hex, &mut out);
            assert_eq!(String::from_utf8(out).unwrap(), literal);
        }
    }
}
