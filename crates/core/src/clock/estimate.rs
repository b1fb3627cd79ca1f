//! An estimate of the true time, or the reason why there is none.

use std::time::Duration;

use super::{Bound, ClockDiscontinuity, Reading};
use crate::time::{Interval, WallTime};

/// An estimate of the true time, made at one instant. Its interval widens over time, and is valid until the machine
/// suspends or its clock jumps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Estimate {
    pub(super) made: Reading,
    pub(super) known: Result<Bound, Unknown>,
}

/// Why there is no corrected time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unknown {
    /// Too few members have responded since startup, or since the last suspend or clock jump.
    #[error("only {answered} of {asked} members reported the time, which is not a majority")]
    TooFew {
        /// The number of members that responded.
        answered: usize,
        /// The number of members queried.
        asked: usize,
    },
    /// No majority of the members reported time intervals that overlap.
    #[error("the clocks of {asked} members do not agree")]
    NoMajority {
        /// The number of members queried.
        asked: usize,
    },
    /// A suspend or clock jump invalidated the estimate, and no member has been queried since.
    #[error("{0}, and no member was asked since")]
    Broken(ClockDiscontinuity),
}

impl Estimate {
    /// The initial estimate, before any of the `asked` members has responded.
    pub const fn unknown(made: Reading, asked: usize) -> Self {
        Self { made, known: Err(Unknown::TooFew { answered: 0, asked }) }
    }

    /// The clock reading at which the estimate was made.
    pub const fn made(&self) -> &Reading {
        &self.made
    }

    /// The interval that contains the true time at the reading `now`.
    pub fn at(&self, now: &Reading) -> Result<Interval, Unknown> {
        let bound = self.known?;
        match now.broken_since(&self.made) {
            Some(broken) => Err(Unknown::Broken(broken)),
            None => Ok(bound.at(now.monotonic)),
        }
    }
}

/// A lower bound on a wall clock's distance from the true time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Skew {
    /// The wall clock may be correct, or off by less than half a second.
    Near,
    /// The wall clock is off by half a second or more, so timestamps in logs and in the source are misleading.
    Off(Duration),
    /// The wall clock is off by five seconds or more, which may affect certificates, tokens and schedules.
    FarOff(Duration),
}

impl Skew {
    /// The skew at which a warning is appropriate.
    pub const OFF: Duration = Duration::from_millis(500);
    /// The skew at which an operator must act.
    pub const FAR_OFF: Duration = Duration::from_secs(5);

    /// The skew of a wall clock that reads `wall` while the true time is within `interval`.
    pub fn of(wall: WallTime, interval: Interval) -> Self {
        let before = interval.lo.0.saturating_sub(wall.0);
        let after = wall.0.saturating_sub(interval.hi.0);
        match Duration::from_micros(before.max(after).max(0).unsigned_abs()) {
            least if least >= Self::FAR_OFF => Self::FarOff(least),
            least if least >= Self::OFF => Self::Off(least),
            _ => Self::Near,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skew_is_the_distance_from_the_interval() {
        let interval = Interval { lo: WallTime(10_000_000), hi: WallTime(12_000_000) };
        let of = |wall| Skew::of(WallTime(wall), interval);
        assert_eq!(of(9_500_001), Skew::Near);
        assert_eq!(of(9_500_000), Skew::Off(Duration::from_millis(500)));
        assert_eq!(of(12_499_999), Skew::Near);
        assert_eq!(of(16_999_999), Skew::Off(Duration::from_micros(4_999_999)));
        assert_eq!(of(17_000_000), Skew::FarOff(Duration::from_secs(5)));
        assert_eq!(of(i64::MIN), Skew::FarOff(Duration::from_micros(i64::MAX.unsigned_abs())));
    }
}
