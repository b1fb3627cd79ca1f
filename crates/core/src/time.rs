//! The kinds of time: what a wall clock says, what a monotonic clock says, corrected time, and accrued cluster time.
//!
//! Each is a type of its own, so that none can be taken for another. Owns the types only. No rule of safety may rest on a
//! wall clock, so this module has no "now" and never will; readings come from the caller.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A wall-clock reading: microseconds since the Unix epoch, UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(transparent)]
pub struct WallTime(pub i64);

impl WallTime {
    /// Reads a time with its offset, as databases and documents write it; nothing if it is none.
    pub fn parse(text: &str) -> Option<Self> {
        text.parse().ok().map(|stamp: jiff::Timestamp| Self(stamp.as_microsecond()))
    }

    /// RFC 3339 with offset, as every document for programs shows times.
    pub fn to_rfc3339(self) -> String {
        self.to_string()
    }
}

impl fmt::Display for WallTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match jiff::Timestamp::from_microsecond(self.0) {
            Ok(stamp) => write!(f, "{}", stamp.strftime("%Y-%m-%dT%H:%M:%S%.6f+00:00")),
            Err(_) => write!(f, "{} µs", self.0),
        }
    }
}

/// Accrued cluster time: milliseconds that the coordinators have counted together since the cluster began.
///
/// It never goes back and does not jump when somebody sets a clock, and it is the only measure of durations that matter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct AccruedMs(pub u64);

impl AccruedMs {
    /// Milliseconds from `earlier` to this; zero if that is not earlier.
    pub const fn since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }

    /// The time that many milliseconds later.
    #[must_use]
    pub const fn after(self, ms: u64) -> Self {
        Self(self.0.saturating_add(ms))
    }
}

/// Corrected time: between which true times a moment lies. It is never a single instant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Interval {
    /// No earlier.
    pub lo: WallTime,
    /// No later.
    pub hi: WallTime,
}

impl Interval {
    /// The shortest interval that holds both.
    #[must_use]
    pub fn hull(self, other: Self) -> Self {
        Self { lo: self.lo.min(other.lo), hi: self.hi.max(other.hi) }
    }

    /// Whether no time lies in both.
    pub fn is_apart_from(self, other: Self) -> bool {
        self.hi < other.lo || other.hi < self.lo
    }

    /// Its length.
    pub const fn width(self) -> Duration {
        Duration::from_micros(self.hi.0.saturating_sub(self.lo.0).unsigned_abs())
    }

    /// By how many microseconds a clock that says `wall` is ahead of the true time, and by how many that may be wrong.
    pub const fn ahead(self, wall: WallTime) -> (i64, u64) {
        (wall.0.saturating_sub(self.middle().0), self.hi.0.abs_diff(self.lo.0).div_ceil(2))
    }

    /// Its middle.
    pub const fn middle(self) -> WallTime {
        WallTime(self.lo.0.saturating_add(self.hi.0.saturating_sub(self.lo.0) / 2))
    }
}

/// A reading of a monotonic clock: nanoseconds since an origin that only readings of the same boot share.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MonotonicTime(u64);

impl MonotonicTime {
    /// The clock's own origin.
    pub const ORIGIN: Self = Self(0);

    /// The reading that lies `nanos` nanoseconds after the clock's origin.
    pub const fn from_nanos(nanos: u64) -> Self {
        Self(nanos)
    }

    /// Nanoseconds since the clock's origin.
    pub const fn nanos(self) -> u64 {
        self.0
    }

    /// The time that passed since `earlier`; zero if `earlier` is the later of the two.
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }

    /// Microseconds from `other` to this; negative if `other` is the later of the two.
    pub const fn micros_after(self, other: Self) -> i64 {
        // Half of what the clock can say in microseconds is less than what fits.
        let micros = (self.0.abs_diff(other.0) / 1_000).cast_signed();
        if self.0 < other.0 { -micros } else { micros }
    }

    /// The reading `duration` from now, for a deadline; the last reading there is if it lies past that.
    #[must_use]
    pub fn plus(self, duration: Duration) -> Self {
        let nanos = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        Self(self.0.saturating_add(nanos))
    }
}

/// Parses a duration of whole seconds, such as `90s`, `1h30m`, `1.5h`, `2 days` or `1w`. A day has 24 hours.
pub fn parse_seconds(text: &str) -> Option<u64> {
    let span: jiff::Span = text.trim().parse().ok()?;
    let duration = span.to_duration(jiff::SpanRelativeTo::days_are_24_hours()).ok()?;
    u64::try_from(duration.as_secs()).ok().filter(|_| duration.subsec_nanos() == 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_servers_time_is_read_as_it_writes_it() {
        let noon = WallTime(1_795_348_800_000_000);
        assert_eq!(WallTime::parse("2026-11-22 12:00:00+00"), Some(noon));
        assert_eq!(WallTime::parse("2026-11-22 13:00:00.000001+01"), Some(WallTime(noon.0 + 1)));
        assert_eq!(WallTime::parse(&noon.to_rfc3339()), Some(noon));
        assert_eq!(WallTime::parse("2026-11-22 12:00:00"), None, "no offset, no time");
    }

    #[test]
    fn a_deadline_past_the_end_of_the_clock_is_the_end() {
        let late = MonotonicTime::from_nanos(u64::MAX - 1);
        assert_eq!(late.plus(Duration::MAX).nanos(), u64::MAX);
    }

    #[test]
    fn no_time_has_passed_since_a_later_reading() {
        let (early, late) = (MonotonicTime::from_nanos(3), MonotonicTime::from_nanos(10));
        assert_eq!(late.since(early), Duration::from_nanos(7));
        assert_eq!(early.since(late), Duration::ZERO);
    }
}
