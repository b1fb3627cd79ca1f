//! The operating system's clocks. No other module may read them.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::time::{ClockId, clock_gettime};

use super::{Clock, MonotonicTime, WallTime};

const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// The id of the current boot. Monotonic clock readings are comparable only within one boot. `None` if the system does
/// not provide one.
pub fn boot_id() -> Option<String> {
    let read = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    Some(read.trim().to_owned()).filter(|id| !id.is_empty())
}

/// The clocks of this machine.
#[derive(Debug, Clone, Copy, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    /// Reads the wall clock through the standard library, and so through libc. A test can then preload a library to run
    /// a process with a wrong clock.
    #[expect(clippy::disallowed_methods, reason = "the clock seam itself")]
    fn wall(&self) -> WallTime {
        let micros = |length: Duration| i64::try_from(length.as_micros()).unwrap_or(i64::MAX);
        match SystemTime::now().duration_since(UNIX_EPOCH) {
            Ok(since) => WallTime(micros(since)),
            Err(before) => WallTime(-micros(before.duration())),
        }
    }

    fn monotonic(&self) -> MonotonicTime {
        MonotonicTime::from_nanos(nanos(ClockId::Boottime))
    }

    /// The time spent suspended: `CLOCK_BOOTTIME`, which counts during suspend, minus `CLOCK_MONOTONIC`, which does
    /// not.
    fn asleep(&self) -> Duration {
        let awake = nanos(ClockId::Monotonic);
        Duration::from_nanos(nanos(ClockId::Boottime).saturating_sub(awake))
    }
}

#[expect(clippy::disallowed_methods, reason = "the clock seam itself")]
fn nanos(clock: ClockId) -> u64 {
    let now = clock_gettime(clock);
    let (seconds, nanos) = (now.tv_sec.unsigned_abs(), now.tv_nsec.unsigned_abs());
    seconds.saturating_mul(NANOS_PER_SECOND).saturating_add(nanos)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_monotonic_clock_does_not_go_back() {
        let clock = SystemClock;
        let first = clock.monotonic();
        assert!(clock.monotonic() >= first);
    }

    #[test]
    fn the_wall_clock_counts_from_the_unix_epoch() {
        // 2020-01-01: only a broken clock shows an earlier time on a machine that builds this code.
        assert!(SystemClock.wall() > WallTime(1_577_836_800_000_000));
    }
}
