//! The problems that a depot reports in its heartbeats. They are derived from the same values as its metrics.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use strongroom_host::Home;
use strongroom_host::problems::{self, Kind, Problem, VolumeWatch};
use strongroom_platform::clock::MonotonicTime;
use strongroom_platform::disk::RealDisk;
use strongroom_platform::tls::Role;

use super::Settings;
use super::health::HealthPages;
use crate::delay::DeletionDelay;
use crate::server::{ChallengeResult, ServerCounters};

const USED_PERCENT_MAX: u64 = 85;
/// How far the scrub may be behind schedule, and how long it may take to catch up after downtime.
const SCRUB_DELAY_MAX: Duration = Duration::from_hours(24);
const SCRUB_CATCH_UP: Duration = Duration::from_hours(6);
/// The period over which the growth of the server's counters is measured, and the interval at which the counters are
/// sampled.
const WINDOW: Duration = Duration::from_hours(1);
const SAMPLE_INTERVAL: Duration = Duration::from_mins(5);
const REFUSALS_MAX: u64 = 20;
/// The number of unanswered challenges that is tolerated, because a short outage of a peer depot may cause that many.
const UNANSWERED_MAX: u64 = 10;

pub(super) struct DepotProblems {
    pages: HealthPages,
    volume: Option<VolumeWatch>,
    scrub_late_since: Option<MonotonicTime>,
    samples: VecDeque<(MonotonicTime, ServerCounters)>,
}

impl DepotProblems {
    pub(super) fn new(pages: HealthPages, home: &Home, settings: &Settings) -> Self {
        let disk = RealDisk::open(settings.data_directory(home.path())).ok();
        let volume = disk.map(|disk| VolumeWatch::new(Arc::new(disk), settings.free_bytes_min));
        Self { pages, volume, scrub_late_since: None, samples: VecDeque::new() }
    }

    pub(super) fn current(&mut self) -> Vec<Problem> {
        let (now, mut found) = (self.pages.machine.clock.monotonic(), problems::logged(Role::Depot));
        found.extend(self.volume.as_ref().and_then(|volume| volume.problem(now)));
        found.extend(
            self.pages.corrected.ahead().and_then(|(ahead_us, error_us)| problems::of_clock(ahead_us, error_us)),
        );
        let used = self.pages.capacity.used_percent();
        found.extend(
            (used > USED_PERCENT_MAX).then(|| Kind::CAPACITY_LOW.problem(format!("it uses {used}% of its capacity"))),
        );
        let failed = self.pages.server.failed_checks();
        found.extend(failed.first().map(|code| {
            let sources = failed.len();
            Kind::CHECK_FAILED
                .problem(format!("its copies may be damaged: the check failed for {sources} of its sources ({code})"))
        }));
        found.extend(self.late_scrub(now));
        found.extend(self.pages.server.delay().into_iter().flat_map(DeletionDelay::problems));
        let counters = self.pages.server.done();
        self.samples.retain(|(taken, _)| now.since(*taken) <= WINDOW);
        found.extend(self.samples.front().into_iter().flat_map(|(_, before)| of_counters(before, &counters)));
        if self.samples.back().is_none_or(|(taken, _)| now.since(*taken) >= SAMPLE_INTERVAL) {
            self.samples.push_back((now, counters));
        }
        found
    }

    fn late_scrub(&mut self, now: MonotonicTime) -> Option<Problem> {
        let delay = self.pages.scrub.borrow().round.late(self.pages.machine.clock.wall());
        self.scrub_late_since = self.scrub_late_since.or(Some(now)).filter(|_| delay > SCRUB_DELAY_MAX);
        let hours = delay.as_secs() / 3_600;
        (now.since(self.scrub_late_since?) > SCRUB_CATCH_UP).then(|| {
            Kind::SCRUB_LATE.problem(format!("its scrub is {hours} hours behind, so corruption may go unnoticed"))
        })
    }
}

/// Returns the problems indicated by the growth of the counters since `before`.
fn of_counters(before: &ServerCounters, now: &ServerCounters) -> Vec<Problem> {
    let mut found = Vec::new();
    for (code, total) in &now.refusals {
        let count = total.saturating_sub(before.refusals.get(code).copied().unwrap_or_default());
        if count > REFUSALS_MAX {
            found.push(
                Kind::UPLOADS_REFUSED.problem(format!("it refused {count} uploads in the last hour (SR{code:04})")),
            );
        }
    }
    let increase =
        |key| now.challenges.get(&key).unwrap_or(&0).saturating_sub(*before.challenges.get(&key).unwrap_or(&0));
    for &(depot, result) in now.challenges.keys().filter(|(_, result)| *result == ChallengeResult::Silent) {
        if increase((depot, result)) > UNANSWERED_MAX && increase((depot, ChallengeResult::Kept)) == 0 {
            found.push(
                Kind::PEER_UNREACHABLE.problem(format!("it can't read from depot {depot}, which a repair would need")),
            );
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use strongroom_core::id::DepotId;

    use super::*;

    fn counters(refusals: u64, silent: u64, kept: u64) -> ServerCounters {
        let challenges = [(ChallengeResult::Silent, silent), (ChallengeResult::Kept, kept)]
            .map(|(it, n)| ((DepotId([1; 16]), it), n));
        ServerCounters { refusals: [(17, refusals)].into(), challenges: challenges.into(), ..ServerCounters::default() }
    }

    #[test]
    fn only_the_growth_of_counters_is_a_problem() {
        let kinds = |now| of_counters(&counters(100, 100, 5), &now).into_iter().map(|it| it.kind).collect::<Vec<_>>();
        assert_eq!(kinds(counters(121, 111, 5)), ["uploads_refused", "peer_unreachable"]);
        assert!(kinds(counters(120, 111, 6)).is_empty() && kinds(counters(100, 110, 5)).is_empty());
    }
}
