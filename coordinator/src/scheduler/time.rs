//! Cluster time between log entries.
//!
//! Provides the current time for planning. Cluster time advances with log entries. Between them it is extrapolated with
//! this machine's monotonic clock, by at most `ACCRUED_STEP_MS_MAX` (the most that one log entry can add to cluster
//! time), and never goes backwards within a leader term.

use std::time::Duration;

use strongroom_core::time::ClusterTimeMs;
use strongroom_platform::clock::MonotonicTime;

use crate::state::base::actor::ACCRUED_STEP_MS_MAX;

/// How long the Raft log may be idle before the leader writes an entry only to advance cluster time. One entry can add
/// at most `ACCRUED_STEP_MS_MAX`. Waiting half of that ensures that no time is lost if a busy machine writes the entry
/// late.
pub const QUIET: Duration = Duration::from_millis(ACCRUED_STEP_MS_MAX / 2);

/// A clock that extrapolates cluster time from the newest Raft log entry, using the local monotonic clock.
#[derive(Clone, Copy, Debug)]
pub struct GroupTime {
    stamp: ClusterTimeMs,
    since: MonotonicTime,
    newest: ClusterTimeMs,
}

impl GroupTime {
    /// Creates the clock for a leader term that starts at `stamp`.
    pub const fn new(stamp: ClusterTimeMs, now: MonotonicTime) -> Self {
        Self { stamp, since: now, newest: stamp }
    }

    /// Returns the current cluster time, given the cluster time `stamp` of the newest Raft log entry.
    pub fn read(&mut self, stamp: ClusterTimeMs, now: MonotonicTime) -> ClusterTimeMs {
        if stamp != self.stamp {
            (self.stamp, self.since) = (stamp, now);
        }
        let passed_ms = u64::try_from(now.since(self.since).as_millis()).unwrap_or(u64::MAX);
        self.newest = self.newest.max(stamp.after(passed_ms.min(ACCRUED_STEP_MS_MAX)));
        self.newest
    }

    /// Whether the log has been idle for so long that an entry must advance cluster time.
    pub fn is_quiet(&self, now: MonotonicTime) -> bool {
        now.since(self.since) >= QUIET
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> MonotonicTime {
        MonotonicTime::from_nanos(ms * 1_000_000)
    }

    #[test]
    fn time_advances_between_entries_and_never_goes_backwards() {
        let mut time = GroupTime::new(ClusterTimeMs(1_000), at(50));
        assert_eq!(time.read(ClusterTimeMs(1_000), at(250)), ClusterTimeMs(1_200));
        assert_eq!(time.read(ClusterTimeMs(1_100), at(260)), ClusterTimeMs(1_200), "an entry that was stamped before");
        assert_eq!(time.read(ClusterTimeMs(1_100), at(500)), ClusterTimeMs(1_340));
        assert_eq!(time.read(ClusterTimeMs(1_100), at(1_000_000)), ClusterTimeMs(1_100 + ACCRUED_STEP_MS_MAX));
    }

    #[test]
    fn cluster_without_writes_becomes_quiet() {
        let mut time = GroupTime::new(ClusterTimeMs(0), at(0));
        assert!(!time.is_quiet(at(29_999)) && time.is_quiet(at(30_000)));
        time.read(ClusterTimeMs(5), at(30_000));
        assert!(!time.is_quiet(at(59_999)));
    }
}
