//! Estimates the true time from the clocks of the cluster's members, because this machine's wall clock may be wrong.
//!
//! The caller decides which members to query, and how. This module only computes the result, which is an interval:
//!
//! 1. Each time request to a member yields four timestamps, as in NTP. They give a `Bound`: a range for the true time.
//! 2. Each member's latest bounds are kept. All are discarded if this machine is suspended, if its clock jumps, or if a
//!    response contradicts an earlier one.
//! 3. The times on which a majority of the members agree form the `Estimate`.
//! 4. The estimate turns a reading of this machine's monotonic clock into an `Interval`. Setting the wall clock
//!    therefore changes only the reported skew.
//!
//! The interval contains the true time under two assumptions:
//!
//! - More than half of the queried members have a clock that is within the error that they report ([`MEMBER_ERROR`] if
//!   they report none). The algorithm does not identify faulty members, so a faulty majority goes unnoticed.
//! - This machine's monotonic clock drifts by at most [`DRIFT_PPM`].
//!
//! No safety property depends on the estimate, and nothing is kept across a restart.

mod bound;
mod estimate;
mod majority;
mod probe;
#[cfg(test)]
mod tests;
mod timekeeper;

use std::time::Duration;

pub use bound::Bound;
pub use estimate::{Estimate, Skew, Unknown};
pub use majority::{Span, agreed};
pub use probe::Probe;
pub use timekeeper::{ClockDiscontinuity, Timekeeper};

use crate::time::{MonotonicTime, WallTime};

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::ClockDiscontinuity as Break;

/// The assumed maximum drift of a monotonic clock, in parts per million. Quartz oscillators stay below it, and so does
/// a clock that a time daemon has brought close to the true time.
pub const DRIFT_PPM: u64 = 50;
/// The assumed clock error of a member that does not report its own error. Machines with a time daemon are more
/// accurate than this.
pub const MEMBER_ERROR: Duration = Duration::from_millis(5);
/// If the wall and monotonic clocks diverge by more than this between two readings, the wall clock was stepped. A time
/// daemon's gradual adjustment (slewing) affects both clocks equally, so it is not mistaken for a step.
pub const LEAP_MIN: Duration = Duration::from_millis(100);
/// After a suspend longer than this, the monotonic clock may be inaccurate.
pub const SLEEP_MIN: Duration = Duration::from_millis(10);

/// The values of one machine's clocks at one instant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reading {
    /// The monotonic clock, which includes time spent suspended.
    pub monotonic: MonotonicTime,
    /// The total time spent suspended.
    pub asleep: Duration,
    /// The wall clock, which may be wrong.
    pub wall: WallTime,
}

impl Reading {
    /// The suspend or clock jump since the `earlier` reading, if there was one. Either event invalidates all earlier
    /// estimates of the true time.
    pub fn broken_since(&self, earlier: &Self) -> Option<ClockDiscontinuity> {
        let slept = self.asleep.saturating_sub(earlier.asleep);
        if slept > SLEEP_MIN {
            return Some(ClockDiscontinuity::Slept(slept));
        }
        let passed_us = self.monotonic.micros_after(earlier.monotonic);
        let leapt_us = self.wall.0.saturating_sub(earlier.wall.0).saturating_sub(passed_us);
        (leapt_us.unsigned_abs() > u64::try_from(LEAP_MIN.as_micros()).unwrap_or(u64::MAX))
            .then_some(ClockDiscontinuity::Leapt { by_us: leapt_us })
    }
}
