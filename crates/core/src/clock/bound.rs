//! Bounds on the true time at one instant of a monotonic clock, and their extrapolation to other instants.

use super::DRIFT_PPM;
use crate::time::{Interval, MonotonicTime, WallTime};

const MILLION: u64 = 1_000_000;

/// An interval that contains the true time at the instant `at` of a machine's monotonic clock. For other instants the
/// interval is shifted, and widened to allow for clock drift.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bound {
    at: MonotonicTime,
    then: Interval,
}

impl Bound {
    /// Creates a bound from an interval `then` that contains the true time at the instant `at`.
    pub const fn new(at: MonotonicTime, then: Interval) -> Self {
        Self { at, then }
    }

    /// The interval that contains the true time at another instant, earlier or later.
    pub fn at(&self, moment: MonotonicTime) -> Interval {
        let passed_us = moment.micros_after(self.at);
        let drift_us = drift_us(passed_us.unsigned_abs());
        let Interval { lo, hi } = self.then;
        Interval {
            lo: WallTime(lo.0.saturating_add(passed_us).saturating_sub(drift_us)),
            hi: WallTime(hi.0.saturating_add(passed_us).saturating_add(drift_us)),
        }
    }
}

/// The maximum drift of a monotonic clock over `passed_us`, with an allowance for rounding.
pub(super) fn drift_us(passed_us: u64) -> i64 {
    let drift_us = passed_us.saturating_mul(DRIFT_PPM) / MILLION + 2;
    i64::try_from(drift_us).unwrap_or(i64::MAX)
}
