//! Durations, sizes and rates, which are read as people type them and written without rounding.

use std::fmt;

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use strongroom_core::input;
use strongroom_model::text::duration_setting;

/// A duration, such as `"15m"`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Seconds(pub u64);

/// A size, such as `"4TB"`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Bytes(pub u64);

/// A rate, such as `"50MB/s"` or `"100Mbit/s"`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BytesPerSecond(pub u64);

/// Writes a number in the first unit that divides it.
fn exact(f: &mut fmt::Formatter<'_>, number: u64, units: &[(&str, u64)], smallest: &str) -> fmt::Result {
    match units.iter().find(|(_, factor)| number > 0 && number.is_multiple_of(*factor)) {
        Some((unit, factor)) => write!(f, "{}{unit}", number / factor),
        None => write!(f, "{number}{smallest}"),
    }
}

impl fmt::Display for Seconds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&duration_setting(self.0))
    }
}

impl fmt::Display for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let units = [
            ("TiB", 1 << 40),
            ("TB", 1_000_000_000_000),
            ("GiB", 1 << 30),
            ("GB", 1_000_000_000),
            ("MiB", 1 << 20),
            ("MB", 1_000_000),
            ("kB", 1_000),
        ];
        exact(f, self.0, &units, "B")
    }
}

impl Serialize for Seconds {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(self)
    }
}

impl Serialize for Bytes {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(self)
    }
}

impl Serialize for BytesPerSecond {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(&format_args!("{}/s", Bytes(self.0)))
    }
}

impl<'de> Deserialize<'de> for Seconds {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        input::seconds(from).map(Self)
    }
}

impl<'de> Deserialize<'de> for Bytes {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        input::bytes(from).map(Self)
    }
}

impl<'de> Deserialize<'de> for BytesPerSecond {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let rate = match toml::Value::deserialize(from)? {
            toml::Value::Integer(number) => u64::try_from(number).ok(),
            toml::Value::String(text) => parse_rate(&text),
            _ => None,
        };
        rate.map(Self).ok_or_else(|| D::Error::custom("not a rate: write it as 50MB/s or 100Mbit/s"))
    }
}

/// `Mb/s` is refused: sizes ignore case, so it would be read as eight times what it usually means.
fn parse_rate(text: &str) -> Option<u64> {
    let amount = text.trim().trim_end_matches("/s");
    match amount.strip_suffix("bit").or_else(|| amount.strip_suffix("bps")) {
        Some(bits) => input::parse_bytes(&format!("{bits}B")).ok().map(|bits| bits / 8),
        None if amount.ends_with('b') => None,
        None => input::parse_bytes(amount).ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_are_in_bytes_or_bits() {
        let rates = ["50MB/s", "100 Mbit/s", "1Gbps", "2 MiB", "100Mb/s", "fast"].map(parse_rate);
        assert_eq!(rates, [Some(50_000_000), Some(12_500_000), Some(125_000_000), Some(2 << 20), None, None]);
    }

    #[test]
    fn what_is_written_is_read_back_exactly() {
        for number in [0, 1, 61, 5_400, 86_400, 1 << 30, 4_000_000_000] {
            assert_eq!(input::seconds_or_duration(&Seconds(number).to_string()), Ok(number));
            assert_eq!(input::parse_bytes(&Bytes(number).to_string()), Ok(number));
        }
    }
}
