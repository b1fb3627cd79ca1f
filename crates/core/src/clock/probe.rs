//! Derives a range for the true time from one time request to a cluster member.
//!
//! The request and its response yield the four timestamps of NTP (RFC 5905, section 8):
//!
//! ```text
//!   member's clock           received ──► replied
//!                             ▲              │
//!   requester's clock       asked            └──► heard
//! ```
//!
//! When the response arrives, the true time is no earlier than `replied`. It is no later than `received` plus the
//! round-trip time (`heard - asked`). NTP computes an offset and a delay, but this module keeps the interval. The
//! interval contains the true time even if the request and the response have very different network delays.

use std::time::Duration;

use super::bound::{Bound, drift_us};
use crate::time::{Interval, MonotonicTime, WallTime};

/// The four timestamps of one request for a member's time: two from the requester and two from the member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Probe {
    /// When the request was sent, by the requester's monotonic clock.
    pub asked: MonotonicTime,
    /// When the member received the request, by its own time.
    pub received: WallTime,
    /// When the member responded, by its own time.
    pub replied: WallTime,
    /// When the response arrived, by the requester's monotonic clock.
    pub heard: MonotonicTime,
    /// The maximum error of the member's time.
    pub error: Duration,
}

impl Probe {
    /// The resulting bound on the true time; `None` if the timestamps are inconsistent.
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
