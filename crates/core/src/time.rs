//! The kinds of time: wall-clock time, monotonic time, corrected time and cluster time.
//!
//! Each has its own type, so that they can't be confused. No safety rule may depend on a wall clock, so this module
//! deliberately reads no clock; the caller supplies all readings.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::ClusterTimeMs as AccruedMs;

/// A wall-clock reading: microseconds since the Unix epoch, UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(transparent)]
pub struct WallTime(pub i64);

impl WallTime {
    /// Parses a timestamp with a UTC offset, as databases and documents write it; `None` if the text is invalid.
    pub fn parse(text: &str) -> Option<Self> {
        text.parse().ok().map(|stamp: jiff::Timestamp| Self(stamp.as_microsecond()))
    }

    /// Formats the time as RFC 3339 with an offset, as all machine-readable output does.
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

/// Cluster time: the milliseconds that the coordinators have counted since the cluster was created.
///
/// It never decreases, and does not jump when a clock is set. All safety-relevant durations are measured in it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename = "AccruedMs")]
#[serde(transparent)]
pub struct ClusterTimeMs(pub u64);

impl ClusterTimeMs {
    /// Milliseconds since `earlier`; zero if `earlier` is the later of the two.
    pub const fn since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }

    /// The time `ms` milliseconds later.
    #[must_use]
    pub const fn after(self, ms: u64) -> Self {
        Self(self.0.saturating_add(ms))
    }
}

/// Corrected time: the bounds within which the true time of an event lies. It is never a single instant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Interval {
    /// The earliest possible time.
    pub lo: WallTime,
    /// The latest possible time.
    pub hi: WallTime,
}

impl Interval {
    /// The shortest interval that contains both `self` and `other`.
    #[must_use]
    pub fn hull(self, other: Self) -> Self {
        Self { lo: self.lo.min(other.lo), hi: self.hi.max(other.hi) }
    }

    /// Whether the intervals are disjoint.
    pub fn is_apart_from(self, other: Self) -> bool {
        self.hi < other.lo || other.hi < self.lo
    }

    /// The length of the interval.
    pub const fn width(self) -> Duration {
        Duration::from_micros(self.hi.0.saturating_sub(self.lo.0).unsigned_abs())
    }

    /// Returns how far the clock reading `wall` is ahead of this interval's midpoint, which estimates the true time.
    /// Also returns the error bound of that offset. Both values are in microseconds.
    pub const fn ahead(self, wall: WallTime) -> (i64, u64) {
        (wall.0.saturating_sub(self.middle().0), self.hi.0.abs_diff(self.lo.0).div_ceil(2))
    }

    /// The midpoint of the interval.
    pub const fn middle(self) -> WallTime {
        WallTime(self.lo.0.saturating_add(self.hi.0.saturating_sub(self.lo.0) / 2))
    }
}

/// A reading of a monotonic clock, in nanoseconds since the clock's origin. Readings are comparable only if they were
/// taken during the same boot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MonotonicTime(u64);

impl MonotonicTime {
    /// The clock's own origin.
    pub const ORIGIN: Self = Self(0);

    /// The reading `nanos` nanoseconds after the clock's origin.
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
        // Any `u64` of nanoseconds fits in an `i64` once it is converted to microseconds.
        let micros = (self.0.abs_diff(other.0) / 1_000).cast_signed();
        if self.0 < other.0 { -micros } else { micros }
    }

    /// The reading `duration` later, for a deadline. Saturates at the clock's maximum.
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
    fn parses_times_as_database_servers_write_them() {
        let noon = WallTime(1_795_348_800_000_000);
        assert_eq!(WallTime::parse("2026-11-22 12:00:00+00"), Some(noon));
        assert_eq!(WallTime::parse("2026-11-22 13:00:00.000001+01"), Some(WallTime(noon.0 + 1)));
        assert_eq!(WallTime::parse(&noon.to_rfc3339()), Some(noon));
        assert_eq!(WallTime::parse("2026-11-22 12:00:00"), None, "an offset is required");
    }

    #[test]
    fn a_deadline_saturates_at_the_clocks_maximum() {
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
