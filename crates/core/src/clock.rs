//! Estimates the true time from the clocks of the cluster's members. The result is always an interval.
//!
//! ```text
//!   four timestamps of one probe ─► Bound ─► latest per member ─► majority intersection ─► Estimate ─► Interval
//!                                                  ▲
//!   a suspend, a clock jump or a response that ────┘ discards the earlier bounds
//!   contradicts an earlier one
//! ```
//!
//! This module holds only the rules; the caller decides which members to query, and how. The estimate is tied to the
//! machine's monotonic clock, so setting the wall clock changes only the reported skew.
//!
//! The interval contains the true time if more than half of the queried members are correct: their clocks are within
//! the error that they report, or [`MEMBER_ERROR`] if they report none. The algorithm neither needs to know nor finds
//! out which members are faulty, so a faulty majority goes unnoticed. The machine's monotonic clock is assumed to drift
//! by at most [`DRIFT_PPM`]. No safety property depends on any of this, and nothing is kept across a restart.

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
