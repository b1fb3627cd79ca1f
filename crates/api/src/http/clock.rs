//! Estimates a server's clock from the `Date` headers of its responses.
//!
//! A header is truncated to the second, and was written between the request and the response. Each one therefore bounds
//! the server's offset from both sides.

use strongroom_connector::server_clock::ServerClock;
use strongroom_core::time::{Interval, WallTime};

const SECOND_US: i64 = 1_000_000;

/// The bounds of a server's offset, in microseconds ahead of this host.
#[derive(Clone, Copy, Debug)]
pub(super) struct ClockBounds {
    at_least: i64,
    at_most: i64,
    /// The latest header.
    pub(super) date: WallTime,
}

impl ClockBounds {
    /// The bounds from one exchange, which is timed by this host's clock.
    pub(super) const fn new(date: WallTime, exchange: Interval) -> Self {
        let at_most = date.0.saturating_add(SECOND_US).saturating_sub(exchange.lo.0);
        Self { at_least: date.0.saturating_sub(exchange.hi.0), at_most, date }
    }

    pub(super) fn narrowed_by(self, later: Self) -> Self {
        Self { at_least: self.at_least.max(later.at_least), at_most: self.at_most.min(later.at_most), date: later.date }
    }

    /// Servers cache the header, so the error is never taken to be below its resolution. Contradictory bounds come from
    /// several nodes, or from a clock that was set: the result then covers all of them.
    pub(super) fn estimate(self) -> ServerClock {
        let (radius, second) = (self.at_most.abs_diff(self.at_least).div_ceil(2), SECOND_US.unsigned_abs());
        let error_us = if self.at_least <= self.at_most { radius.max(second / 2) } else { radius + second };
        ServerClock { ahead_us: self.at_least.midpoint(self.at_most), error_us }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn sample(ahead: i64, sent: i64, there: i64, back: i64) -> ClockBounds {
        let date = WallTime((sent + there + ahead).div_euclid(SECOND_US) * SECOND_US);
        ClockBounds::new(date, Interval { lo: WallTime(sent), hi: WallTime(sent + there + back) })
    }

    proptest! {
        #[test]
        fn the_estimate_contains_the_true_offset(
            ahead in -9_000_000_000_i64..9_000_000_000,
            exchanges in prop::collection::vec((0..60 * SECOND_US, 0..SECOND_US, 0..SECOND_US), 1..9),
        ) {
            let samples = exchanges.into_iter().map(|(sent, there, back)| sample(ahead, sent, there, back));
            let clock = samples.reduce(ClockBounds::narrowed_by).unwrap().estimate();
            prop_assert!(clock.ahead_us.abs_diff(ahead) <= clock.error_us && clock.error_us <= 1_500_000);
        }
    }

    #[test]
    fn nodes_that_disagree_are_both_covered() {
        let clock = sample(0, 300_000, 10, 10).narrowed_by(sample(60 * SECOND_US, 700_000, 10, 10)).estimate();
        assert!([0, 60 * SECOND_US].iter().all(|ahead| clock.ahead_us.abs_diff(*ahead) <= clock.error_us));
    }
}
