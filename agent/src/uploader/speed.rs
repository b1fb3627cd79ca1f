//! Measures the upload throughput to a depot, and estimates the remaining time.
//!
//! The caller supplies the time. Only the last minute counts, so the estimate follows current network conditions.

use std::collections::VecDeque;
use std::time::Duration;

use strongroom_platform::clock::MonotonicTime;

/// The length of the sliding window.
const WINDOW: Duration = Duration::from_mins(1);

/// Samples of the total number of bytes sent.
#[derive(Debug, Default)]
pub(super) struct Speed(VecDeque<(MonotonicTime, u64)>);

impl Speed {
    /// Records the total number of bytes sent so far.
    pub(super) fn note(&mut self, now: MonotonicTime, sent: u64) {
        while self.0.len() > 1 && self.0.get(1).is_some_and(|(at, _)| now.since(*at) >= WINDOW) {
            self.0.pop_front();
        }
        self.0.push_back((now, sent));
    }

    /// The total number of bytes sent, as of the newest sample.
    pub(super) fn last(&self) -> u64 {
        self.0.back().map_or(0, |(_, sent)| *sent)
    }

    /// The estimated time to send `bytes`; `None` if nothing was sent within the window.
    pub(super) fn time_for(&self, bytes: u64) -> Option<Duration> {
        if bytes == 0 {
            return Some(Duration::ZERO);
        }
        let ((from, before), (to, after)) = (self.0.front()?, self.0.back()?);
        let moved = after.saturating_sub(*before);
        let takes = u128::from(bytes) * to.since(*from).as_millis();
        let takes = takes.checked_div(moved.into())?;
        Some(Duration::from_millis(u64::try_from(takes).unwrap_or(u64::MAX)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn estimate_uses_only_the_last_minute() {
        let (mut speed, at) = (Speed::default(), |s| MonotonicTime::ORIGIN.plus(Duration::from_secs(s)));
        assert_eq!(speed.time_for(1), None);
        speed.note(at(0), 0);
        assert_eq!(speed.time_for(1), None);
        speed.note(at(10), 1_000);
        assert_eq!(speed.time_for(500), Some(Duration::from_secs(5)));
        // The throughput rises tenfold, and after a minute the older samples no longer count.
        (2..=8).for_each(|ten| speed.note(at(ten * 10), 1_000 + (ten - 1) * 10_000));
        assert_eq!(speed.time_for(500), Some(Duration::from_millis(500)));
        (9..=16).for_each(|ten| speed.note(at(ten * 10), 71_000));
        assert_eq!((speed.time_for(500), speed.time_for(0)), (None, Some(Duration::ZERO)), "no throughput");
    }
}
