//! What time it truly is, as far as the members of the group tell: an interval, never an instant.
//!
//! ```text
//!   four readings of one question ─► Bound ─► the last of each member ─► where a majority agrees ─► Estimate
//!                                                     ▲                                                │ at any moment
//!   the machine slept, a clock leapt, an answer ──────┘ what was heard before is forgotten             ▼
//!   contradicts an earlier one                                                                      Interval
//! ```
//!
//! Owns the rules; who is asked, and how, is the caller's. True time is told by the machine's monotonic clock, so that
//! setting its wall clock changes nothing but what is said of that clock.
//!
//! The interval holds the true time if more than half of those that are asked are truthful: their clocks are right within
//! the error that they state, or [`MEMBER_ERROR`] if they state none. Which of them lie need not be known, and is not found
//! out: a majority that lies is believed. The machine's monotonic clock may go wrong by [`DRIFT_PPM`]. No safety rests on
//! any of it. Nothing is kept across a start.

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
pub use timekeeper::{Break, Timekeeper};

use crate::time::{MonotonicTime, WallTime};

/// Millionths by which a machine's monotonic clock may go too fast or too slow. Quartz stays below it, and so does a clock
/// that a time daemon steers once it is near.
pub const DRIFT_PPM: u64 = 50;
/// By how much the clock of a member is taken to be wrong that knows of no error: machines under a time daemon are nearer.
pub const MEMBER_ERROR: Duration = Duration::from_millis(5);
/// A wall clock that goes apart from the monotonic one by more between two looks was set. A time daemon that lets it catch
/// up does so to both.
pub const LEAP_MIN: Duration = Duration::from_millis(100);
/// A machine that slept for longer may have lost count.
pub const SLEEP_MIN: Duration = Duration::from_millis(10);

/// What the clocks of one machine said at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reading {
    /// The monotonic clock, which counts while the machine sleeps.
    pub monotonic: MonotonicTime,
    /// How much of that the machine has slept.
    pub asleep: Duration,
    /// The wall clock, right or wrong.
    pub wall: WallTime,
}

impl Reading {
    /// What has happened to the machine's clocks since an earlier reading, if it makes what was known then worthless.
    pub fn broken_since(&self, earlier: &Self) -> Option<Break> {
        let slept = self.asleep.saturating_sub(earlier.asleep);
        if slept > SLEEP_MIN {
            return Some(Break::Slept(slept));
        }
        let passed_us = self.monotonic.micros_after(earlier.monotonic);
        let leapt_us = self.wall.0.saturating_sub(earlier.wall.0).saturating_sub(passed_us);
        (leapt_us.unsigned_abs() > u64::try_from(LEAP_MIN.as_micros()).unwrap_or(u64::MAX))
            .then_some(Break::Leapt { by_us: leapt_us })
    }
}
