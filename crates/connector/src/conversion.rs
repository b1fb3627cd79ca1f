//! Lossless conversions between SQL types, for records that are restored after a column's type has changed.
//!
//! The rules work on the text that a connector captures. No rule applies to a value that the new type can't hold: the
//! value keeps its text, so that the server or the read-back refuses it.

use strongroom_core::record::{CellKind, Codec};

use crate::row::Value;
use crate::source::SourceError;

const MIDNIGHT: &str = " 00:00:00";
const UTC: &str = "+00";

/// A family of SQL types, with the parameters that affect the text of its values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TypeFamily {
    /// `t` or `f`.
    Boolean,
    /// A number that is printed with at least this many decimals.
    Number(usize),
    /// A time of day that is printed with at least this many decimals.
    Time(usize),
    /// A date.
    Date,
    /// A date and time without a zone.
    LocalTime,
    /// A date and time that is printed in UTC.
    Instant,
    /// A UUID.
    Uuid,
    /// Text, with its maximum length.
    Text(Option<usize>),
    /// Text that is padded with spaces to this length.
    Padded(usize),
    /// A type without rules.
    Other,
}

/// The direction of a conversion between UTC and the target's default time zone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shift {
    /// From the default time zone.
    ToUtc,
    /// To the default time zone.
    FromUtc,
}

/// Shifts a date and time. Returns `None` if shifting it back would give another one.
pub type ZoneShifter<'a> = dyn FnMut(&str, Shift) -> Result<Option<String>, SourceError> + 'a;

/// The text of a value.
pub fn decode(value: &Value, codec: Codec) -> Vec<u8> {
    let mut text = Vec::new();
    if value.kind == CellKind::Text || codec.decode(&value.bytes, &mut text).is_err() {
        text.clone_from(&value.bytes);
    }
    text
}

/// The value of a text.
pub fn encode(text: &[u8], codec: Codec) -> Value {
    let mut bytes = Vec::new();
    if codec.encode(text, &mut bytes) {
        Value { kind: CellKind::Canonical, bytes }
    } else {
        Value { kind: CellKind::Text, bytes: text.to_vec() }
    }
}

/// One of the numbers in a type's parentheses, counted from 0.
pub fn type_parameter(source_type: &str, at: usize) -> Option<usize> {
    source_type.split(['(', ')']).nth(1)?.split(',').nth(at)?.trim().parse().ok()
}

/// Converts the text of a value. Returns `None` if no rule applies.
pub fn convert(
    text: &str,
    from: TypeFamily,
    to: TypeFamily,
    shift: &mut ZoneShifter<'_>,
) -> Result<Option<String>, SourceError> {
    use TypeFamily::{Date, Instant, LocalTime};
    Ok(match (from, to) {
        (Date | LocalTime, Instant) => {
            let Some(local) = apply_rule(text, from, LocalTime) else { return Ok(None) };
            shift(&local, Shift::ToUtc)?.map(|utc| with_decimals(&utc, 0) + UTC)
        }
        (Instant, Date | LocalTime) => {
            let Some(utc) = text.strip_suffix(UTC) else { return Ok(None) };
            shift(utc, Shift::FromUtc)?.and_then(|local| apply_rule(&with_decimals(&local, 0), LocalTime, to))
        }
        _ => apply_rule(text, from, to),
    })
}

fn apply_rule(text: &str, from: TypeFamily, to: TypeFamily) -> Option<String> {
    use TypeFamily::{Boolean, Date, LocalTime, Number, Padded, Text, Time, Uuid};
    let is_numeric = text.bytes().all(|byte| byte.is_ascii_digit() || b"-.: ".contains(&byte));
    match (from, to) {
        (Padded(_), _) => {
            let text = text.trim_end_matches(' ');
            Some(apply_rule(text, Text(None), to).unwrap_or_else(|| text.to_owned()))
        }
        (Boolean, Number(decimals)) => Some(with_decimals(if text == "t" { "1" } else { "0" }, decimals)),
        (Boolean, Text(_)) => Some((text == "t").to_string()),
        (Number(_) | Text(_), Boolean) => match with_decimals(text, 0).as_str() {
            "1" | "true" => Some("t".to_owned()),
            "0" | "false" => Some("f".to_owned()),
            _ => None,
        },
        (Number(_) | Text(_), Number(decimals)) | (Time(_), Time(decimals)) if is_numeric => {
            Some(with_decimals(text, decimals))
        }
        (Date, LocalTime) if is_numeric => Some(format!("{text}{MIDNIGHT}")),
        (LocalTime | Text(_), LocalTime) if is_numeric => Some(with_decimals(text, 0)),
        (LocalTime, Date) => text.strip_suffix(MIDNIGHT).map(str::to_owned),
        (Text(_), Uuid) => uuid(text),
        (Uuid, Text(Some(32)) | Padded(32)) => Some(text.replace('-', "")),
        (_, Padded(length)) if !text.ends_with(' ') => {
            Some(format!("{text}{}", " ".repeat(length.saturating_sub(text.chars().count()))))
        }
        _ => None,
    }
}

/// Adds or removes trailing zeros. Other digits are kept, even beyond `decimals`.
fn with_decimals(text: &str, decimals: usize) -> String {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let fraction = fraction.trim_end_matches('0');
    if fraction.is_empty() && decimals == 0 { whole.to_owned() } else { format!("{whole}.{fraction:0<decimals$}") }
}

fn uuid(text: &str) -> Option<String> {
    let mut digits = text.replace('-', "").to_ascii_lowercase();
    if digits.len() != 32 || !digits.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    for at in [20, 16, 12, 8] {
        digits.insert(at, '-');
    }
    Some(digits)
}

#[cfg(test)]
mod tests {
    use super::TypeFamily::{Boolean, Date, Instant, LocalTime, Number, Padded, Text, Time, Uuid};
    use super::convert;

    #[test]
    fn values_are_converted_only_without_loss() {
        let (plain, dashed) = ("0123456789abcdef0123456789abcdef", "01234567-89ab-cdef-0123-456789abcdef");
        for (text, from, to, expected) in [
            ("1", Number(0), Boolean, Some("t")),
            ("10", Number(0), Boolean, None),
            ("f", Boolean, Number(0), Some("0")),
            ("10.00", Number(2), Number(0), Some("10")),
            ("1.255", Number(3), Number(2), Some("1.255")),
            ("1.5e10", Number(0), Number(2), None),
            ("10:00:00", Time(0), Time(3), Some("10:00:00.000")),
            ("2026-06-01", Date, Instant, Some("2026-06-01 00:00:00+00")),
            ("2026-06-01 09:00:00+00", Instant, Date, None),
            ("infinity", LocalTime, Instant, None),
            (plain, Padded(32), Uuid, Some(dashed)),
            (dashed, Uuid, Text(Some(32)), Some(plain)),
            ("ä ", Padded(2), Padded(3), Some("ä  ")),
            ("abc", Text(None), Padded(2), Some("abc")),
        ] {
            let converted = convert(text, from, to, &mut |time, _| Ok(Some(time.to_owned()))).unwrap();
            assert_eq!(converted.as_deref(), expected, "{text}");
        }
    }
}
