//! Between which true times one moment of a monotonic clock lies, and any other moment after that.

use super::DRIFT_PPM;
use crate::time::{Interval, MonotonicTime, WallTime};

const MILLION: u64 = 1_000_000;

/// True time, tied to a machine's monotonic clock. It grows wider with the distance from the moment that it was made for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bound {
    at: MonotonicTime,
    then: Interval,
}

impl Bound {
    /// `then` holds the true time at the moment `at`.
    pub const fn new(at: MonotonicTime, then: Interval) -> Self {
        Self { at, then }
    }

    /// Between which true times another moment lies, later or earlier.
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

/// By how much a monotonic clock may go wrong in so many microseconds, and one more for what was rounded.
pub(super) fn drift_us(passed_us: u64) -> i64 {
    let drift_us = passed_us.saturating_mul(DRIFT_PPM) / MILLION + 2;
    i64::try_from(drift_us).unwrap_or(i64::MAX)
}
