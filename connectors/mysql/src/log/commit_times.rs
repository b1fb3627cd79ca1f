//! Dates transactions by the server's clock, and bounds the error.
//!
//! MariaDB logs only the second in which the committing statement began, which may be long before the commit. That gives
//! a lower bound. The only upper bound is the time at which the reader first saw the transaction in the log.
//! On a replica, both bounds concern the commit on the primary.

use strongroom_connector::server_clock::ServerClock;
use strongroom_core::time::WallTime;
use strongroom_journal::Position;

use crate::binlog::LoggedTime;

const SECOND_US: i64 = 1_000_000;

/// On a replica that is further behind, a commit's logged second is a better estimate than its arrival.
const LAG_US_MAX: u64 = 4_000_000;

/// Everything that was committed by `complete` precedes `end`, and everything before `end` was committed by `finished`.
#[derive(Clone, Copy)]
pub(super) struct Sample {
    pub(super) time: WallTime,
    /// Equal to `time`, unless the server receives commits from another one.
    pub(super) complete: WallTime,
    pub(super) finished: WallTime,
    pub(super) clock: ServerClock,
    pub(super) end: Position,
}

impl Sample {
    const fn is_lagging(&self) -> bool {
        self.time.0.abs_diff(self.complete.0) > LAG_US_MAX
    }
}

/// Converts a time of this host to the server's clock.
pub(super) const fn on_server(clock: ServerClock, host_time: WallTime) -> WallTime {
    WallTime(host_time.0.saturating_add(clock.ahead_us))
}

/// What is known about commit times at the reader's position.
pub(super) struct CommitTimes {
    pub(super) sample: Sample,
    /// The end of the log when the reader connected, or when the replica caught up after a lag.
    backlog_end: Position,
    /// Neither the open transaction nor a later one was committed before this time.
    earliest: WallTime,
    /// The commit time of the open transaction, and its error bound.
    open: (WallTime, u64),
    /// The time of the last mark or commit.
    reported: WallTime,
    /// The widest error bound of a commit since the last mark.
    error_us: u64,
}

impl CommitTimes {
    /// Starts after a snapshot whose view was requested at `view_requested`, by this host's clock.
    pub(super) const fn new(sample: Sample, view_requested: WallTime, base_time: WallTime) -> Self {
        let earliest = on_server(sample.clock, view_requested);
        Self { sample, backlog_end: sample.end, earliest, open: (earliest, 0), reported: base_time, error_us: 0 }
    }

    /// Takes a newer sample. What a replica has applied since it was last seen lagging is a backlog.
    pub(super) const fn resample(&mut self, sample: Sample) {
        if self.sample.is_lagging() {
            self.backlog_end = sample.end;
        }
        self.sample = sample;
    }

    /// Dates a transaction by its first event, which ends at `position` and arrived at `arrived` by this host's clock.
    ///
    /// An estimate is the upper bound, so that a restore to a time includes no later commit. That would give a backlog
    /// of hours a single time, so a backlog keeps its logged seconds, with a bound that reaches to the present.
    pub(super) fn begin(&mut self, logged: LoggedTime, position: Position, arrived: WallTime) {
        let (seen, latest) = if position <= self.sample.end {
            (self.sample.time, self.sample.finished)
        } else {
            self.earliest = self.earliest.max(self.sample.complete);
            let arrived = on_server(self.sample.clock, arrived).max(self.sample.time);
            (arrived, arrived)
        };
        (self.earliest, self.open) = match logged {
            LoggedTime::Exact(time) => (time.min(seen), (time, 0)),
            LoggedTime::Second(second) | LoggedTime::SecondOnPrimary(second) => {
                let earliest = match logged {
                    // A second in the future was set by the session, or by a replica's source.
                    _ if second > latest => self.earliest,
                    // The snapshot may have been taken while the replica lagged.
                    LoggedTime::SecondOnPrimary(_) => second,
                    _ => self.earliest.max(second),
                }
                .min(seen);
                let end_of_second = WallTime(earliest.0 - earliest.0 % SECOND_US + SECOND_US - 1);
                let is_backlog = position <= self.backlog_end || self.sample.is_lagging();
                let time = if is_backlog { end_of_second.min(seen) } else { seen };
                (earliest, (time, time.0.abs_diff(earliest.0).max(time.0.abs_diff(latest.0))))
            }
        };
    }

    /// The time of the open transaction. The next mark covers its error.
    pub(super) fn commit(&mut self) -> WallTime {
        let (time, error_us) = self.open;
        (self.reported, self.error_us) = (time, self.error_us.max(error_us));
        time
    }

    /// The time for a mark that precedes the open transaction.
    pub(super) fn before_open(&self) -> WallTime {
        WallTime(self.earliest.0 - 1).max(self.reported)
    }

    /// Notes a mark, and returns the error bound of the commits that it confirms.
    pub(super) fn mark(&mut self, time: WallTime) -> u64 {
        (self.earliest, self.reported) = (time, time);
        self.sample.clock.error_us + std::mem::take(&mut self.error_us)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    const CLOCK: ServerClock = ServerClock { ahead_us: 7 * SECOND_US, error_us: 0 };

    const fn on_host(time: i64) -> WallTime {
        WallTime(time - CLOCK.ahead_us)
    }

    const fn sample(time: i64, end: u64) -> Sample {
        let time = WallTime(time);
        Sample { time, complete: time, finished: time, clock: CLOCK, end: Position(end) }
    }

    const fn logged(began: i64) -> LoggedTime {
        LoggedTime::Second(WallTime(began - began % SECOND_US))
    }

    proptest! {
        /// Statements take up to a minute. A negative duration is a session whose clock is ahead.
        #[test]
        fn a_connected_reader_never_dates_a_commit_too_early(
            steps in vec((1..3 * SECOND_US, prop_oneof![0..60 * SECOND_US, Just(-99 * SECOND_US)], 0..SECOND_US), 1..9),
            is_sampled_first in any::<bool>(),
        ) {
            let mut now = 100 * SECOND_US;
            let mut times = CommitTimes::new(sample(now, 0), on_host(now), WallTime(now));
            for (position, (pause, duration, delay)) in (1..).zip(steps) {
                let committed = now + pause;
                now = committed + delay;
                if is_sampled_first {
                    times.resample(sample(now, position));
                }
                times.begin(logged(committed - duration), Position(position), on_host(now));
                prop_assert!(times.before_open().0 < committed);
                let time = times.commit().0;
                times.resample(sample(now, position));
                let error = times.mark(WallTime(now)).cast_signed();
                prop_assert!((time - error..=time).contains(&committed) && error <= pause + delay);
            }
        }
    }

    #[test]
    fn a_lagging_replica_keeps_the_primarys_second_and_bounds_the_rest() {
        let (committed, now) = (60 * SECOND_US, 3600 * SECOND_US);
        let lagging = Sample { complete: WallTime(committed - SECOND_US), ..sample(now, 0) };
        let mut times = CommitTimes::new(lagging, on_host(now), WallTime(now));
        times.begin(LoggedTime::SecondOnPrimary(WallTime(committed)), Position(1), on_host(now));
        assert_eq!(times.commit().0 / SECOND_US, 60);
        assert_eq!(times.mark(lagging.complete), now.abs_diff(committed + SECOND_US - 1));
    }

    #[test]
    fn a_replica_that_catches_up_during_a_sample_keeps_the_primarys_second() {
        let (committed, now) = (60 * SECOND_US, 3600 * SECOND_US);
        let lagging = Sample { complete: WallTime(committed - SECOND_US), ..sample(now, 0) };
        let mut times = CommitTimes::new(lagging, on_host(now), WallTime(now));
        times.resample(sample(now + SECOND_US, 1));
        let dated = [1, 2].map(|position| {
            let arrived = on_host(now + 2 * SECOND_US);
            times.begin(LoggedTime::SecondOnPrimary(WallTime(committed)), Position(position), arrived);
            times.commit().0 / SECOND_US
        });
        assert_eq!(dated, [60, 3602]);
    }

    #[test]
    fn a_backlog_keeps_its_seconds_and_its_bound_reaches_the_time_of_reading() {
        let (base, now) = (10 * SECOND_US, 3600 * SECOND_US);
        let mut times = CommitTimes::new(sample(now, 9), on_host(base), WallTime(base));
        for (position, (began, expected)) in (1..).zip([(0, 10), (60, 60), (30, 60), (9999, 60), (120, 120)]) {
            times.begin(logged(began * SECOND_US), Position(position), on_host(now));
            assert_eq!(times.commit().0 / SECOND_US, expected);
        }
        assert_eq!(times.mark(WallTime(now)), now.abs_diff(11 * SECOND_US - 1));
    }
}
