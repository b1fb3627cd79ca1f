//! Reversibly escapes the text of `SQL_ASCII` databases, whose bytes have no known encoding.
//!
//! Each byte that is not valid UTF-8 becomes U+FFFD followed by two hexadecimal digits, as does each byte of a U+FFFD
//! in the data, so different bytes give different text. Databases in other encodings return UTF-8 and need no escaping.

use std::borrow::Cow;
use std::fmt::Write as _;

use tokio_postgres::types::{FromSql, Type};

/// Begins the two digits of a byte.
const MARK: char = char::REPLACEMENT_CHARACTER;

/// The bytes of a text as the server sends them.
pub(crate) struct RawText<'a>(pub(crate) &'a [u8]);

impl<'a> FromSql<'a> for RawText<'a> {
    fn from_sql(_: &Type, raw: &'a [u8]) -> Result<Self, Box<dyn std::error::Error + Sync + Send>> {
        Ok(Self(raw))
    }

    fn accepts(_: &Type) -> bool {
        true
    }
}

/// The text for some bytes.
pub(crate) fn from_bytes(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for part in chunk.valid().split_inclusive(MARK) {
            let plain = part.strip_suffix(MARK);
            text.push_str(plain.unwrap_or(part));
            if plain.is_some() {
                put_digits(&mut text, MARK.encode_utf8(&mut [0; 4]).as_bytes());
            }
        }
        put_digits(&mut text, chunk.invalid());
    }
    text
}

fn put_digits(text: &mut String, bytes: &[u8]) {
    for byte in bytes {
        // Writing to a string can't fail.
        let _ = write!(text, "{MARK}{byte:02x}");
    }
}

/// The bytes for a text.
pub(crate) fn to_bytes(text: &str) -> Vec<u8> {
    let mut parts = text.split(MARK);
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        match part.split_at_checked(2).and_then(|(digits, rest)| Some((byte_of(digits)?, rest))) {
            Some((byte, rest)) => {
                bytes.push(byte);
                bytes.extend_from_slice(rest.as_bytes());
            }
            // A mark without digits stands for itself.
            None => bytes.extend([MARK.encode_utf8(&mut [0; 4]), part].iter().flat_map(|text| text.bytes())),
        }
    }
    bytes
}

fn byte_of(digits: &str) -> Option<u8> {
    let is_number = digits.bytes().all(|digit| digit.is_ascii_hexdigit());
    u8::from_str_radix(digits, 16).ok().filter(|_| is_number)
}

/// Statements as they can be sent to such a database. The client library sends UTF-8 and nothing else, so what holds
/// other bytes goes as digits, which the server turns back, reads in `encoding`, and runs.
pub(crate) fn sendable<'s>(sql: &'s str, encoding: &str) -> Cow<'s, str> {
    if sql.is_ascii() || (encoding == "SQL_ASCII" && !sql.contains(MARK)) {
        return Cow::Borrowed(sql);
    }
    let mut sent = String::from("DO $$BEGIN EXECUTE pg_catalog.convert_from('\\x");
    for byte in to_bytes(sql) {
        let _ = write!(sent, "{byte:02x}");
    }
    let _ = write!(sent, "', {}); END$$", super::names::literal(encoding));
    Cow::Owned(sent)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_text_leads_back_to_its_bytes_and_to_no_others() {
        let all: [&[u8]; 8] = [
            b"",
            b"plain",
            "größe".as_bytes(),
            b"\xff\xfe tab\t",
            b"caf\xe9",
            "\u{fffd}ff".as_bytes(),
            b"\xc3",
            b"a\xe2\x82",
        ];
        for bytes in all {
            assert_eq!(to_bytes(&from_bytes(bytes)), bytes, "{bytes:?}");
        }
        assert_eq!(from_bytes(b"caf\xe9"), "caf\u{fffd}e9");
        assert_ne!(from_bytes(b"\xff"), from_bytes(b"\xfe"));
        assert_ne!(from_bytes(b"\xff"), from_bytes("\u{fffd}ff".as_bytes()));
        assert_eq!(to_bytes("\u{fffd}, \u{fffd}x\u{fffd}"), "\u{fffd}, \u{fffd}x\u{fffd}".as_bytes());
    }

    #[test]
    fn only_what_is_no_text_goes_as_digits() {
        assert_eq!(sendable("SELECT 'ö'", "SQL_ASCII"), "SELECT 'ö'");
        assert!(sendable("'\u{fffd}ff'", "SQL_ASCII").contains("'\\x27ff27'"));
    }
}
