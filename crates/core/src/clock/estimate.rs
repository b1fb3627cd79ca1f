//! What is known of the true time, or why nothing is.

use std::time::Duration;

use super::{Bound, Break, Reading};
use crate::time::{Interval, WallTime};

/// What was known at one moment. It serves until the machine's clocks break, and grows wider meanwhile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Estimate {
    pub(super) made: Reading,
    pub(super) known: Result<Bound, Unknown>,
}

/// Why there is no corrected time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unknown {
    /// Too few members have answered since the start, or since the machine's clocks broke.
    #[error("only {answered} of {asked} members reported the time, which is not a majority")]
    TooFew {
        /// Those that have.
        answered: usize,
        /// All that are asked.
        asked: usize,
    },
    /// No time is within what a majority says.
    #[error("the clocks of {asked} members do not agree")]
    NoMajority {
        /// All that are asked.
        asked: usize,
    },
    /// What was known is worthless, and nobody was asked since.
    #[error("{0}, and no member was asked since")]
    Broken(Break),
}

impl Estimate {
    /// Nothing is known yet of the time, which so many members will be asked for.
    pub const fn unknown(made: Reading, asked: usize) -> Self {
        Self { made, known: Err(Unknown::TooFew { answered: 0, asked }) }
    }

    /// When it was made.
    pub const fn made(&self) -> &Reading {
        &self.made
    }

    /// Between which true times the moment of a reading lies.
    pub fn at(&self, now: &Reading) -> Result<Interval, Unknown> {
        let bound = self.known?;
        match now.broken_since(&self.made) {
            Some(broken) => Err(Unknown::Broken(broken)),
            None => Ok(bound.at(now.monotonic)),
        }
    }
}

/// How far a wall clock is surely from the true time, at the least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Skew {
    /// By less than half a second, if at all.
    Near,
    /// By half a second or more: times in logs and in the source mislead.
    Off(Duration),
    /// By five seconds or more: certificates, tokens and schedules may suffer.
    FarOff(Duration),
}

impl Skew {
    /// From when on it is worth a word.
    pub const OFF: Duration = Duration::from_millis(500);
    /// From when on somebody must act.
    pub const FAR_OFF: Duration = Duration::from_secs(5);

    /// That of a wall clock which says `wall` while the true time is within `interval`.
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
    fn a_clock_is_off_only_if_it_surely_is() {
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
