//! Parses sizes, durations and times as people type them, for flags, environment variables and files alike.

mod moment;

use std::fmt;

pub use moment::{BadTime, Moment, parse_moment};
use serde::Deserializer;
use serde::de::{Error, Visitor};

use crate::time::parse_seconds;

/// Each size unit in lower case, and its size in bytes.
const SIZE_UNITS: [(&str, u64); 18] = [
    ("", 1),
    ("b", 1),
    ("bytes", 1),
    ("kb", 1_000),
    ("mb", 1_000_000),
    ("gb", 1_000_000_000),
    ("tb", 1_000_000_000_000),
    ("pb", 1_000_000_000_000_000),
    ("kib", 1 << 10),
    ("mib", 1 << 20),
    ("gib", 1 << 30),
    ("tib", 1 << 40),
    ("pib", 1 << 50),
    ("ki", 1 << 10),
    ("mi", 1 << 20),
    ("gi", 1 << 30),
    ("ti", 1 << 40),
    ("pi", 1 << 50),
];

/// A text that is not a size or a duration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadQuantity {
    /// Not a size.
    #[error("not a size: write a number of bytes, or a size such as 4TB or 500 GiB")]
    Size,
    /// A one-letter unit, which means powers of 1000 in some tools and of 1024 in others.
    #[error("the unit {0} is ambiguous: write {0}B for powers of 1000 or {0}iB for powers of 1024")]
    AmbiguousUnit(char),
    /// Not a duration.
    #[error("not a duration: write it as 90s, 15m, 1.5h, 2 days or 1w")]
    Duration,
    /// The duration is not a whole number of minutes, which the setting requires.
    #[error("only whole minutes are allowed")]
    Minutes,
}

/// Parses a size such as `4TB`, `1.5 GiB`, `10Gi` or `1048576`. A fraction of a byte is dropped.
pub fn parse_bytes(text: &str) -> Result<u64, BadQuantity> {
    let text = text.trim().to_ascii_lowercase();
    let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len()));
    if let [letter @ (b'k' | b'm' | b'g' | b't' | b'p')] = unit.trim().as_bytes() {
        return Err(BadQuantity::AmbiguousUnit(char::from(letter.to_ascii_uppercase())));
    }
    let bytes = || {
        let (_, factor) = SIZE_UNITS.iter().find(|(name, _)| *name == unit.trim())?;
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        let digits: u128 = [whole, fraction].concat().parse().ok()?;
        let scale = 10_u128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
        u64::try_from(digits.checked_mul(u128::from(*factor))? / scale).ok()
    };
    bytes().ok_or(BadQuantity::Size)
}

/// Parses a duration into seconds. A plain number counts seconds.
pub fn seconds_or_duration(text: &str) -> Result<u64, BadQuantity> {
    text.trim().parse().ok().or_else(|| parse_seconds(text)).ok_or(BadQuantity::Duration)
}

/// Parses a duration into minutes. A plain number counts minutes.
pub fn minutes_or_duration(text: &str) -> Result<u64, BadQuantity> {
    if let Ok(minutes) = text.trim().parse() {
        return Ok(minutes);
    }
    let seconds = parse_seconds(text).ok_or(BadQuantity::Duration)?;
    if seconds.is_multiple_of(60) { Ok(seconds / 60) } else { Err(BadQuantity::Minutes) }
}

/// A serde visitor that accepts a plain number, or a string with a unit.
struct Quantity {
    expected: &'static str,
    parse: fn(&str) -> Result<u64, BadQuantity>,
}

impl Visitor<'_> for Quantity {
    type Value = u64;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.expected)
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<u64, E> {
        Ok(number)
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<u64, E> {
        u64::try_from(number).map_err(|_| E::custom("the value must not be negative"))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<u64, E> {
        (self.parse)(text).map_err(E::custom)
    }
}

/// Deserializes a size into a `u64` or an `Option<u64>`.
pub fn bytes<'de, D: Deserializer<'de>, T: From<u64>>(from: D) -> Result<T, D::Error> {
    let expected = "a number of bytes, or a size such as \"16GiB\"";
    from.deserialize_any(Quantity { expected, parse: parse_bytes }).map(T::from)
}

/// Deserializes a duration into seconds, as a `u32` or an `Option<u32>`.
pub fn seconds<'de, D: Deserializer<'de>, T: From<u32>>(from: D) -> Result<T, D::Error> {
    let expected = "a number of seconds, or a duration such as \"10m\"";
    let seconds = from.deserialize_any(Quantity { expected, parse: seconds_or_duration })?;
    u32::try_from(seconds).map(T::from).map_err(|_| D::Error::custom("the duration is too long"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_decimal_and_binary_units() {
        let cases =
            [("4TB", 4_000_000_000_000), ("500 GiB", 500 << 30), (" 1.5gib", 3 << 29), ("17", 17), ("2 kB", 2_000)];
        for (text, bytes) in cases {
            assert_eq!(parse_bytes(text), Ok(bytes), "{text}");
        }
        assert_eq!(parse_bytes("10Gi"), Ok(10 << 30));
        assert_eq!(parse_bytes("4G"), Err(BadQuantity::AmbiguousUnit('G')));
        for text in ["", "GB", "-1", "1.2.3MB", "99999PB", "4 apples"] {
            assert_eq!(parse_bytes(text), Err(BadQuantity::Size), "{text}");
        }
    }

    #[test]
    fn a_plain_number_keeps_the_unit_of_its_option() {
        assert_eq!((seconds_or_duration("30"), seconds_or_duration("2m")), (Ok(30), Ok(120)));
        assert_eq!((minutes_or_duration("30"), minutes_or_duration("1h")), (Ok(30), Ok(60)));
        assert_eq!(minutes_or_duration("90s"), Err(BadQuantity::Minutes));
    }
}
