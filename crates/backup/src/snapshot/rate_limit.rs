//! Limits the rate of pack uploads and source reads, in bytes per second across all workers.
//!
//! Callers reserve time slots in order of arrival. After an idle period, one second's worth may pass as a burst.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use strongroom_platform::clock::{Clock, MonotonicTime};

/// What may go at once after a silence, as the time that it takes.
const BURST: Duration = Duration::from_secs(1);

/// A bound on what is sent or read.
pub struct RateLimiter {
    bytes_per_s: u64,
    clock: Arc<dyn Clock>,
    /// When what was promised so far has gone.
    free_at: Mutex<MonotonicTime>,
}

impl fmt::Debug for RateLimiter {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} B/s", self.bytes_per_s)
    }
}

impl RateLimiter {
    /// So many bytes in a second, at least one.
    pub fn new(bytes_per_s: u64, clock: Arc<dyn Clock>) -> Self {
        Self { bytes_per_s: bytes_per_s.max(1), clock, free_at: Mutex::new(MonotonicTime::ORIGIN) }
    }

    /// Bytes to ask for at once: a quarter of a second's worth, so that whoever waits hears soon that he is to stop.
    pub const fn step(&self) -> u64 {
        self.bytes_per_s.div_ceil(4)
    }

    /// Takes a place for so many bytes; says how long to wait for it.
    fn place(&self, bytes: u64, now: MonotonicTime) -> Duration {
        let takes = Duration::from_nanos(
            u64::try_from(u128::from(bytes) * 1_000_000_000 / u128::from(self.bytes_per_s)).unwrap_or(u64::MAX),
        );
        let mut free_at = self.free_at.lock().unwrap_or_else(PoisonError::into_inner);
        let waits = free_at.since(now);
        // Who comes after a silence begins in the past.
        let begins = if now.since(*free_at) > BURST {
            MonotonicTime::ORIGIN.plus(now.since(MonotonicTime::ORIGIN).saturating_sub(BURST))
        } else {
            *free_at
        };
        *free_at = begins.plus(takes);
        waits
    }

    /// Waits until so many bytes may go. Blocks the thread.
    pub fn wait_for(&self, bytes: u64) {
        let now = self.clock.monotonic();
        let until = now.plus(self.place(bytes, now));
        loop {
            let left = until.since(self.clock.monotonic());
            if left.is_zero() {
                return;
            }
            std::thread::park_timeout(left);
        }
    }
}

#[cfg(test)]
mod tests {
    use strongroom_platform::clock::SystemClock;

    use super::*;

    #[test]
    fn what_is_sent_keeps_to_the_bound_after_a_second_at_once() {
        let pace = RateLimiter::new(1_000, Arc::new(SystemClock));
        let at = |ms| MonotonicTime::ORIGIN.plus(Duration::from_millis(ms));
        // A second's worth goes at once after a silence; from then on each waits for those before it.
        assert_eq!(pace.place(1_000, at(10_000)), Duration::ZERO);
        assert_eq!(pace.place(500, at(10_000)), Duration::ZERO);
        assert_eq!(pace.place(500, at(10_000)), Duration::from_millis(500));
        assert_eq!(pace.place(1, at(10_000)), Duration::from_secs(1));
        assert_eq!(pace.place(1, at(10_500)), Duration::from_millis(501));
        assert_eq!(pace.place(1_000, at(60_000)), Duration::ZERO);
    }
}
