//! Prints MySQL's binary JSON exactly as the server does. The driver's conversion loses the order of keys, the scale of
//! decimals and the spelling of doubles.

use std::io::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use mysql_async::consts::ColumnType;

use super::images::little_endian;
use super::numbers::{Decimal, signed};
use super::times;

const SMALL_OBJECT: u8 = 0;
const LARGE_OBJECT: u8 = 1;
const LARGE_ARRAY: u8 = 3;
const LITERAL: u8 = 4;
const INT16: u8 = 5;
const UINT16: u8 = 6;
const INT32: u8 = 7;
const UINT32: u8 = 8;
const INT64: u8 = 9;
const UINT64: u8 = 10;
const DOUBLE: u8 = 11;
const STRING: u8 = 12;
const OPAQUE: u8 = 15;

/// Above the server's limit of 100.
const DEPTH_MAX: usize = 128;

/// Bytes of text for each stored byte. Only a corrupt document, whose values overlap, needs more.
const EXPANSION_MAX: usize = 16;

/// The bytes in one line of Base64.
const LINE_BYTES: usize = 57;

pub(super) fn decode(document: &[u8], out: &mut Vec<u8>) -> Option<()> {
    // Outside strict mode, a NOT NULL column without a value is empty.
    let Some((kind, data)) = document.split_first() else { return write!(out, "null").ok() };
    Printer { length_max: out.len() + document.len().saturating_mul(EXPANSION_MAX), out }.value(*kind, data, 0)
}

struct Printer<'a> {
    length_max: usize,
    out: &'a mut Vec<u8>,
}

impl Printer<'_> {
    fn value(&mut self, kind: u8, data: &[u8], depth: usize) -> Option<()> {
        let integer = || data.get(..2_usize << ((kind - INT16) / 2));
        match kind {
            _ if depth > DEPTH_MAX || self.out.len() > self.length_max => None,
            SMALL_OBJECT..=LARGE_ARRAY => self.container(kind, data, depth),
            LITERAL => write!(self.out, "{}", ["null", "true", "false"].get(usize::from(*data.first()?))?).ok(),
            INT16 | INT32 | INT64 => write!(self.out, "{}", signed(integer()?)?).ok(),
            UINT16 | UINT32 | UINT64 => write!(self.out, "{}", little_endian(integer()?)).ok(),
            DOUBLE => put_double(f64::from_le_bytes(*data.first_chunk()?), self.out),
            STRING => put_string(prefixed(data)?, self.out),
            OPAQUE => put_opaque(*data.first()?, prefixed(data.get(1..)?)?, self.out),
            _ => None,
        }
    }

    /// A count and a size, the offset and length of each key, then the type of each value with its offset or itself.
    fn container(&mut self, kind: u8, data: &[u8], depth: usize) -> Option<()> {
        let is_object = matches!(kind, SMALL_OBJECT | LARGE_OBJECT);
        let word = if matches!(kind, LARGE_OBJECT | LARGE_ARRAY) { 4 } else { 2 };
        let number = |from: &mut &[u8], width: usize| usize::try_from(little_endian(from.split_off(..width)?)).ok();
        let mut entries = data;
        let count = number(&mut entries, word)?;
        let data = data.get(..number(&mut entries, word)?)?;
        let mut keys = entries.split_off(..if is_object { count.checked_mul(word + 2)? } else { 0 })?;
        self.out.push(if is_object { b'{' } else { b'[' });
        for at in 0..count {
            if at > 0 {
                self.out.extend_from_slice(b", ");
            }
            if is_object {
                put_string(data.get(number(&mut keys, word)?..)?.get(..number(&mut keys, 2)?)?, self.out)?;
                self.out.extend_from_slice(b": ");
            }
            let kind = *entries.split_off_first()?;
            let is_inline = matches!((kind, word), (LITERAL | INT16 | UINT16, _) | (INT32 | UINT32, 4));
            let value = if is_inline { entries.split_off(..word) } else { data.get(number(&mut entries, word)?..) };
            self.value(kind, value?, depth + 1)?;
        }
        self.out.push(if is_object { b'}' } else { b']' });
        Some(())
    }
}

/// The bytes after a length that has seven bits in each of its bytes.
fn prefixed(data: &[u8]) -> Option<&[u8]> {
    let (prefix, rest) = data.split_at_checked(data.iter().take(5).position(|byte| *byte < 0x80)? + 1)?;
    rest.get(..prefix.iter().rfold(0, |length, byte| (length << 7) | usize::from(byte & 0x7f)))
}

fn put_string(text: &[u8], out: &mut Vec<u8>) -> Option<()> {
    out.push(b'"');
    for byte in text.iter().copied() {
        match byte {
            b'"' | b'\\' | b'\n' | b'\r' | b'\t' => out.extend(byte.escape_ascii()),
            0x08 => out.extend_from_slice(b"\\b"),
            0x0c => out.extend_from_slice(b"\\f"),
            _ if byte < 0x20 => write!(out, "\\u{byte:04x}").ok()?,
            _ => out.push(byte),
        }
    }
    out.push(b'"');
    Some(())
}

fn put_double(number: f64, out: &mut Vec<u8>) -> Option<()> {
    let shortest = format!("{number:e}");
    let decimals = shortest.split_once('e')?.0.split_once('.').map_or(0, |(_, decimals)| decimals.len());
    // Of two equally close spellings the server takes the even one. Rust does so only with a given precision.
    let is_equal = |text: &String| text.parse::<f64>().is_ok_and(|parsed| parsed.to_bits() == number.to_bits());
    let text = Some(format!("{number:.decimals$e}")).filter(is_equal).unwrap_or(shortest);
    let (mantissa, exponent) = text.split_once('e')?;
    let (digits, exponent) = (mantissa.replace(['-', '.'], ""), exponent.parse::<isize>().ok()?);
    let (sign, places) = (if number.is_sign_negative() { "-" } else { "" }, exponent.unsigned_abs());
    let written = if (-15..0).contains(&exponent) {
        write!(out, "{sign}0.{digits:0>width$}", width = places + decimals)
    } else if exponent >= 0 && places < decimals {
        let (whole, fraction) = digits.split_at_checked(places + 1)?;
        write!(out, "{sign}{whole}.{fraction}")
    } else if (0..15).contains(&exponent) {
        write!(out, "{sign}{digits:0<width$}.0", width = places + 1)
    } else {
        write!(out, "{text}")
    };
    written.ok()
}

/// A value of an SQL type that JSON lacks.
fn put_opaque(column_type: u8, data: &[u8], out: &mut Vec<u8>) -> Option<()> {
    let moment = data.try_into().ok().map(i64::from_le_bytes);
    let (fields, microseconds) = moment.map(|it| (it.unsigned_abs() >> 24, it.unsigned_abs() & 0xff_ffff)).unzip();
    let mut text = Vec::new();
    match ColumnType::try_from(column_type).ok()? {
        ColumnType::MYSQL_TYPE_NEWDECIMAL => {
            let (&[precision, scale], digits) = data.split_first_chunk()?;
            return Decimal { precision: precision.into(), scale: scale.into(), is_zerofill: false }
                .decode(digits, out);
        }
        ColumnType::MYSQL_TYPE_VAR_STRING => return put_string(data, out),
        ColumnType::MYSQL_TYPE_DATE => times::put_date(fields?, &mut text)?,
        ColumnType::MYSQL_TYPE_DATETIME | ColumnType::MYSQL_TYPE_TIMESTAMP => {
            times::put_date_time(fields?, &mut text)?;
            times::put_fraction(microseconds?, 6, &mut text)?;
        }
        ColumnType::MYSQL_TYPE_TIME => {
            text.extend((moment? < 0).then_some(b'-'));
            times::put_time(fields?, &mut text)?;
            times::put_fraction(microseconds?, 6, &mut text)?;
        }
        _ => {
            let lines: Vec<String> = data.chunks(LINE_BYTES).map(|line| STANDARD.encode(line)).collect();
            write!(text, "base64:type{column_type}:{}", lines.join("\n")).ok()?;
        }
    }
    put_string(&text, out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_document_is_printed_unless_it_is_truncated_or_contains_itself() {
        let (document, mut out) = (hex::decode("00010015000b000100020c0061010009000c07000178").unwrap(), Vec::new());
        decode(&document, &mut out).unwrap();
        assert_eq!(out, br#"{"a": ["x"]}"#);
        assert!((1..document.len()).all(|end| decode(&document[..end], &mut out).is_none()));
        assert_eq!(decode(&[2, 1, 0, 7, 0, 2, 0, 0], &mut out), None);
    }

    #[test]
    fn doubles_are_spelled_as_the_server_does() {
        for text in ["100000000000000.0", "1e15", "1234567890123456.2", "0.000000000000001", "1e-16", "-0.0", "-1.5"] {
            let mut out = Vec::new();
            put_double(text.parse().unwrap(), &mut out).unwrap();
            assert_eq!(String::from_utf8(out).unwrap(), text);
        }
    }
}
