//! How fast a depot is brought what waits for it, and how long the rest will take.
//!
//! Owns the reckoning, and has no clock. It remembers a minute, so that it follows the way as it is now.

use std::collections::VecDeque;
use std::time::Duration;

use strongroom_platform::clock::MonotonicTime;

/// How far back it looks.
const REMEMBERED: Duration = Duration::from_mins(1);

/// What was sent up to some moments.
#[derive(Debug, Default)]
pub(super) struct Speed(VecDeque<(MonotonicTime, u64)>);

impl Speed {
    /// Notes how many bytes were sent up to now.
    pub(super) fn note(&mut self, now: MonotonicTime, sent: u64) {
        while self.0.len() > 1 && self.0.get(1).is_some_and(|(at, _)| now.since(*at) >= REMEMBERED) {
            self.0.pop_front();
        }
        self.0.push_back((now, sent));
    }

    /// Bytes that were sent when it was noted last.
    pub(super) fn last(&self) -> u64 {
        self.0.back().map_or(0, |(_, sent)| *sent)
    }

    /// How long so many bytes will take; nothing while that can't be told, since none moved.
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
    fn the_last_minute_tells_how_long_the_rest_will_take() {
        let (mut speed, at) = (Speed::default(), |s| MonotonicTime::ORIGIN.plus(Duration::from_secs(s)));
        assert_eq!(speed.time_for(1), None);
        speed.note(at(0), 0);
        assert_eq!(speed.time_for(1), None);
        speed.note(at(10), 1_000);
        assert_eq!(speed.time_for(500), Some(Duration::from_secs(5)));
        // Ten times as fast from then on, and after a minute nothing else counts.
        (2..=8).for_each(|ten| speed.note(at(ten * 10), 1_000 + (ten - 1) * 10_000));
        assert_eq!(speed.time_for(500), Some(Duration::from_millis(500)));
        (9..=16).for_each(|ten| speed.note(at(ten * 10), 71_000));
        assert_eq!((speed.time_for(500), speed.time_for(0)), (None, Some(Duration::ZERO)), "nothing moves");
    }
}
