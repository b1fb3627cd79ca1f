//! The time zone in which a source's application writes times without a zone.

use jiff::tz::{AmbiguousOffset, Offset, TimeZone};
use strongroom_core::contract::ZoneName;
use strongroom_core::time::{Interval, WallTime};

/// The entry of a snapshot's position that holds the zone's name.
pub const POSITION_KEY: &str = "source_time_zone";

/// A time zone with its rules.
#[derive(Clone, Debug)]
pub struct SourceZone {
    name: String,
    rules: TimeZone,
}

impl SourceZone {
    /// Looks up `UTC`, an offset such as `+02:00`, or an IANA name in this host's time zone data.
    pub fn find(text: &str) -> Option<Self> {
        let name: ZoneName = text.trim().parse().ok()?;
        let rules = name.resolve(jiff::tz::db()).filter(|rules| !rules.is_unknown())?;
        Some(Self { name: rules.iana_name().map_or_else(|| name.as_str().to_owned(), str::to_owned), rules })
    }

    /// Its name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Converts the time that `text` states, which was read as UTC if it has no zone. A local time that a change of
    /// daylight saving time repeats or skips has two readings, and the result covers both.
    pub fn to_utc(&self, text: &str, stated: Interval) -> Interval {
        let is_local = WallTime::parse(text).is_none();
        let Some(local) = text.parse().ok().filter(|_| is_local) else { return stated };
        let (one, other) = match self.rules.to_ambiguous_timestamp(local).offset() {
            AmbiguousOffset::Unambiguous { offset } => (offset, offset),
            AmbiguousOffset::Gap { before, after } | AmbiguousOffset::Fold { before, after } => (before, after),
        };
        let shift = |time: WallTime, by: Offset| WallTime(time.0.saturating_sub(i64::from(by.seconds()) * 1_000_000));
        Interval { lo: shift(stated.lo, one.max(other)), hi: shift(stated.hi, one.min(other)) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_times_without_a_zone_are_shifted_and_daylight_saving_applies() {
        let zone = SourceZone::find(" europe/berlin").unwrap();
        assert_eq!(zone.name(), "Europe/Berlin");
        for (text, hours) in [
            ("2026-01-15 12:00:00", [-1, -1]),
            ("2026-07-15T12:00:00.5", [-2, -2]),
            ("2026-10-25 02:30:00", [-2, -1]),
            ("2026-03-29 02:30:00", [-2, -1]),
            ("2026-07-15 12:00:00+00", [0, 0]),
            ("2026-07-15T12:00:00Z", [0, 0]),
            ("1784116800000", [0, 0]),
        ] {
            let Interval { lo, hi } = zone.to_utc(text, Interval { lo: WallTime(0), hi: WallTime(0) });
            assert_eq!([lo, hi].map(|time| time.0 / 3_600_000_000), hours, "{text}");
        }
        assert!(["Europe/Nowhere", "Etc/Unknown", "+25:00", ""].iter().all(|text| SourceZone::find(text).is_none()));
    }
}
