//! A timeout-based failure detector for depots.
//!
//! It is the memory of one leader term. A new leader starts again, because depots first have to find it, and a member that
//! does not lead decides nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use strongroom_core::id::DepotId;

/// The interval between a depot's heartbeats.
pub const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);

/// The silence after which a depot is suspect, and after which it is down.
#[derive(Clone, Copy, Debug)]
struct Timeouts {
    suspect: Duration,
    down: Duration,
}

const AFTER_HEARTBEAT: Timeouts = Timeouts { suspect: Duration::from_secs(12), down: Duration::from_secs(30) };
/// A depot of release 0.1.0 sends no heartbeats. It polls every 30 seconds, but not while it replicates.
const AFTER_POLL: Timeouts = Timeouts { suspect: Duration::from_mins(30), down: Duration::from_hours(1) };
/// Long enough for the first poll of such a depot.
const AFTER_ELECTION: Timeouts = Timeouts { suspect: Duration::from_secs(40), down: Duration::from_mins(1) };

/// Whether a depot responds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Liveness {
    /// The leader is new, and has not heard from it yet.
    Unknown,
    /// It was heard recently.
    Up,
    /// It has missed several heartbeats.
    Suspect,
    /// It has been silent for longer than a restart takes.
    Down,
}

impl Liveness {
    /// Its name in the API.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Up => "up",
            Self::Suspect => "suspect",
            Self::Down => "down",
        }
    }
}

/// How a depot made itself heard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// A heartbeat, or a request of a depot that sends them.
    Heartbeat,
    /// A request of a depot that sends no heartbeats.
    Poll,
}

/// The detector's opinion of a depot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Assessment {
    /// Whether it responds.
    pub liveness: Liveness,
    /// The time since its last signal, or since the term began.
    pub silence: Duration,
}

impl Timeouts {
    fn assess(self, silence: Duration, before_timeout: Liveness) -> Assessment {
        let liveness = match silence {
            _ if silence >= self.down => Liveness::Down,
            _ if silence >= self.suspect => Liveness::Suspect,
            _ => before_timeout,
        };
        Assessment { liveness, silence }
    }
}

/// The last signal of each depot. All times are measured from the start of the term.
#[derive(Debug, Default)]
pub struct Detector(BTreeMap<DepotId, (Duration, Signal)>);

impl Detector {
    /// Records a signal.
    pub fn record(&mut self, depot: DepotId, signal: Signal, now: Duration) {
        self.0.insert(depot, (now, signal));
    }

    /// The depots that have been heard in this term.
    pub fn heard(&self, now: Duration) -> impl Iterator<Item = (DepotId, Assessment)> {
        self.0.iter().map(move |(depot, (at, signal))| {
            let timeouts = if *signal == Signal::Heartbeat { AFTER_HEARTBEAT } else { AFTER_POLL };
            (*depot, timeouts.assess(now.saturating_sub(*at), Liveness::Up))
        })
    }

    /// The assessment of every other depot.
    pub fn unheard(now: Duration) -> Assessment {
        AFTER_ELECTION.assess(now, Liveness::Unknown)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEPOT: DepotId = DepotId([1; 16]);

    fn liveness(detector: &Detector, seconds: u64) -> Liveness {
        detector.heard(Duration::from_secs(seconds)).next().unwrap().1.liveness
    }

    #[test]
    fn a_silent_depot_becomes_suspect_then_down_and_recovers() {
        let mut detector = Detector::default();
        detector.record(DEPOT, Signal::Heartbeat, Duration::from_secs(100));
        let seen = [111, 112, 129, 130].map(|seconds| liveness(&detector, seconds));
        assert_eq!(seen, [Liveness::Up, Liveness::Suspect, Liveness::Suspect, Liveness::Down]);
        detector.record(DEPOT, Signal::Heartbeat, Duration::from_secs(500));
        assert_eq!(liveness(&detector, 501), Liveness::Up);
    }

    #[test]
    fn a_depot_without_heartbeats_may_be_silent_while_it_replicates() {
        let mut detector = Detector::default();
        detector.record(DEPOT, Signal::Poll, Duration::ZERO);
        assert_eq!([600, 3_600].map(|seconds| liveness(&detector, seconds)), [Liveness::Up, Liveness::Down]);
    }

    #[test]
    fn a_new_leader_waits_for_depots_to_find_it() {
        let seen = [35, 40, 60].map(|seconds| Detector::unheard(Duration::from_secs(seconds)).liveness);
        assert_eq!(seen, [Liveness::Unknown, Liveness::Suspect, Liveness::Down]);
    }
}
