//! Determines the snapshot time that the manifest records.
//!
//! The consistent view is established while the source is being opened, so the interval runs from the earliest possible
//! true time before opening to the latest one after it. Clock problems never prevent a snapshot: if the time is unknown
//! there is no interval, and a wrong clock is a finding.

use strongroom_connector::server_clock::ServerClock;
use strongroom_connector::source::{Finding, Severity, SourceMetadata};
use strongroom_core::clock::{Skew, Unknown};
use strongroom_core::manifest::ClockReadings;
use strongroom_core::time::{Interval, WallTime};
use strongroom_host::CorrectedClock;
use strongroom_platform::clock::{Clock, Reading, boot_id};

/// The moment of a cut.
pub(super) struct SnapshotTime<'a> {
    corrected: Option<&'a CorrectedClock>,
    /// What the host's clocks said before the cut, and what that was worth.
    reading: Reading,
    then: Option<Interval>,
    /// Between which true times the cut was made.
    pub(super) interval: Option<Interval>,
    /// Why that is not known, where it is measured.
    unknown: Option<Unknown>,
}

impl<'a> SnapshotTime<'a> {
    /// Begins before the source is opened.
    pub(super) fn begin(clock: &dyn Clock, corrected: Option<&'a CorrectedClock>) -> Self {
        let Some((reading, then)) = corrected.map(CorrectedClock::now) else {
            let reading = clock.reading();
            return Self { corrected, reading, then: None, interval: None, unknown: None };
        };
        Self { corrected, reading, then: then.ok(), interval: then.ok(), unknown: then.err() }
    }

    /// Lets the moment last until now.
    pub(super) fn extend(&mut self) {
        let Some((_, now)) = self.corrected.map(CorrectedClock::now) else { return };
        self.interval = self.interval.and_then(|interval| Some(interval.hull(now.ok()?)));
        self.unknown = self.unknown.or(now.err());
    }

    /// The host's wall clock before the cut.
    pub(super) const fn started(&self) -> WallTime {
        self.reading.wall
    }

    /// What the manifest says of the host's clocks.
    pub(super) fn readings(&self) -> ClockReadings {
        let ahead = self.then.map(|then| then.ahead(self.reading.wall));
        ClockReadings {
            wall: Some(self.reading.wall),
            monotonic_ns: Some(self.reading.monotonic.nanos()),
            boot_id: boot_id(),
            offset_us: ahead.map(|(ahead_us, _)| ahead_us.saturating_neg()),
            error_us: ahead.map(|(_, error_us)| error_us),
            commit: None,
        }
    }

    /// What a person should know of the clocks of host and source.
    pub(super) fn findings(&self, facts: &SourceMetadata) -> Vec<Finding> {
        let unknown = self.unknown.map(|why| Finding {
            severity: Severity::Info,
            subject: "the time".into(),
            message: format!("the exact time of this snapshot is unknown: {why}"),
        });
        let host = self.then.and_then(|then| wrong("this host's clock", self.reading.wall, then));
        let error_us = ServerClock::of(&facts.position).map_or(0, |clock| clock.error_us);
        let server = ServerClock::reported_time(&facts.position).zip(self.interval).and_then(|(server, interval)| {
            let lo = WallTime(interval.lo.0.saturating_sub_unsigned(error_us));
            let hi = WallTime(interval.hi.0.saturating_add_unsigned(error_us));
            wrong("the source's clock", server, Interval { lo, hi })
        });
        unknown.into_iter().chain(host).chain(server).collect()
    }
}

/// A finding on a clock that said `wall` at a time within `interval`.
fn wrong(whose: &str, wall: WallTime, interval: Interval) -> Option<Finding> {
    let (Skew::Off(by) | Skew::FarOff(by)) = Skew::of(wall, interval) else { return None };
    let way = if wall < interval.lo { "behind" } else { "ahead of" };
    let message = format!("is {:.1} s or more {way} the true time: check its time daemon", by.as_secs_f64());
    Some(Finding { severity: Severity::Warning, subject: whose.into(), message })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use strongroom_core::clock::{MEMBER_ERROR, Probe, Timekeeper};
    use strongroom_platform::clock::SimClock;
    use tokio::sync::watch;

    use super::*;

    const NOON: i64 = 1_795_348_800_000_000;
    const SECOND: i64 = 1_000_000;

    /// A host whose clock is wrong by so much, and which has just asked one member.
    fn host(wrong_us: i64) -> (SimClock, CorrectedClock) {
        let clock = SimClock::starting_at(WallTime(NOON + wrong_us));
        let mut keeper = Timekeeper::new(1, clock.reading());
        let (at, noon) = (clock.monotonic(), WallTime(NOON));
        keeper.hear(&[(0, Probe { asked: at, received: noon, replied: noon, heard: at, error: MEMBER_ERROR })]);
        let (_, estimate) = watch::channel(keeper.estimate());
        (clock.clone(), CorrectedClock::new(Arc::new(clock), estimate))
    }

    fn facts(server_time: &str) -> SourceMetadata {
        SourceMetadata {
            position: [("server_time".to_owned(), server_time.to_owned())].into(),
            ..SourceMetadata::default()
        }
    }

    #[test]
    fn the_interval_reaches_from_before_the_opening_to_after_it() {
        let (clock, corrected) = host(0);
        let mut moment = SnapshotTime::begin(&clock, Some(&corrected));
        clock.advance(Duration::from_secs(2));
        moment.extend();
        let interval = moment.interval.unwrap();
        assert!((NOON - 6_000..NOON).contains(&interval.lo.0), "{interval:?}");
        assert!((NOON + 2 * SECOND..NOON + 2 * SECOND + 6_000).contains(&interval.hi.0), "{interval:?}");
        assert_eq!(moment.findings(&facts("2026-11-22 12:00:01+00")), []);
        let readings = moment.readings();
        assert!(readings.offset_us.unwrap().abs() <= 1 && readings.error_us.unwrap() < 6_000, "{readings:?}");
    }

    #[test]
    fn clocks_that_are_wrong_are_told_and_keep_the_interval_true() {
        let (clock, corrected) = host(-3 * SECOND);
        let mut moment = SnapshotTime::begin(&clock, Some(&corrected));
        moment.extend();
        assert!(moment.interval.unwrap().lo.0 > NOON - 6_000);
        assert_eq!(moment.readings().offset_us.unwrap() / 1_000, 3_000);
        let told: Vec<_> = moment.findings(&facts("2026-11-22 12:01:00+00")).into_iter().map(|it| it.message).collect();
        assert!(told[0].starts_with("is 3.0 s or more behind"), "{told:?}");
        assert!(told[1].starts_with("is 60.0 s or more ahead of"), "{told:?}");
    }

    #[test]
    fn a_clock_that_is_set_while_the_source_is_opened_leaves_no_interval() {
        let (clock, corrected) = host(0);
        let mut moment = SnapshotTime::begin(&clock, Some(&corrected));
        clock.set_wall(WallTime(0));
        moment.extend();
        assert_eq!(moment.interval, None);
        assert_eq!(moment.findings(&SourceMetadata::default()).len(), 1);
    }

    #[test]
    fn where_nothing_is_measured_nothing_is_claimed() {
        let clock = SimClock::starting_at(WallTime(NOON));
        let mut moment = SnapshotTime::begin(&clock, None);
        moment.extend();
        assert_eq!((moment.interval, moment.readings().offset_us), (None, None));
        assert_eq!(moment.findings(&facts("1999-01-01 00:00:00+00")), []);
    }
}
