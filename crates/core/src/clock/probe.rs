//! One question for the time and its answer.
//!
//! ```text
//!   member     received ──► replied          true time at `heard`: not before what the member said last,
//!               ▲              │             and after what it said first by no more than the whole question took
//!   machine   asked            └──► heard
//! ```
//!
//! These are the four timestamps of NTP (RFC 5905, section 8), kept as an interval in place of offset and delay: however
//! unequal the two ways are, the true time lies within.

use std::time::Duration;

use super::bound::{Bound, drift_us};
use crate::time::{Interval, MonotonicTime, WallTime};

/// The four readings of one question, two of each end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Probe {
    /// When the question left, by the monotonic clock of who asks.
    pub asked: MonotonicTime,
    /// When the member took it, by the time that it goes by.
    pub received: WallTime,
    /// When the member answered.
    pub replied: WallTime,
    /// When the answer was there.
    pub heard: MonotonicTime,
    /// By how much the member's time may be wrong.
    pub error: Duration,
}

impl Probe {
    /// What it says of the true time; nothing if its readings can't be those of one question.
    pub fn bound(&self) -> Option<Bound> {
        let took_us = self.heard.micros_after(self.asked);
        let worked_us = self.replied.0.checked_sub(self.received.0)?;
        let took_us = took_us.checked_add(drift_us(took_us.unsigned_abs()))?;
        if self.heard < self.asked || worked_us < 0 || worked_us > took_us {
            return None;
        }
        let error_us = i64::try_from(self.error.as_micros()).unwrap_or(i64::MAX);
        let lo = WallTime(self.replied.0.saturating_sub(error_us));
        let hi = WallTime(self.received.0.saturating_add(took_us).saturating_add(error_us));
        Some(Bound::new(self.heard, Interval { lo, hi }))
    }
}
