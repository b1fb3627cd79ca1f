//! A timeout-based failure detector for depots and agents, with flap damping.
//!
//! It is the memory of one leader term. A new leader starts again, because hosts first have to find it, and a member that
//! does not lead decides nothing.

use std::collections::BTreeMap;
use std::time::Duration;

/// The interval between a depot's heartbeats.
pub const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);

/// A host that has returned twice within this time is flapping.
const FLAP_WINDOW: Duration = Duration::from_hours(1);

/// The silence after which a host is suspect, and after which it is down.
#[derive(Clone, Copy, Debug)]
struct Timeouts {
    suspect: Duration,
    down: Duration,
}

const AFTER_HEARTBEAT: Timeouts = Timeouts { suspect: Duration::from_secs(12), down: Duration::from_secs(20) };
/// A depot of release 0.1.0 sends no heartbeats. It polls every 30 seconds, but not while it replicates.
const AFTER_POLL: Timeouts = Timeouts { suspect: Duration::from_mins(30), down: Duration::from_hours(1) };
/// An agent sends a keepalive every 5 seconds.
const AFTER_KEEPALIVE: Timeouts = Timeouts { suspect: Duration::from_secs(20), down: Duration::from_secs(30) };
/// Long enough for the first poll of a depot of release 0.1.0.
const AFTER_ELECTION: Timeouts = Timeouts { suspect: Duration::from_secs(40), down: Duration::from_secs(50) };

/// Whether a host or a region responds, from best to worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Liveness {
    /// It was heard recently.
    Up,
    /// The leader is new, and has not heard from it yet.
    #[default]
    Unknown,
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

    /// The state with a name.
    pub fn named(word: &str) -> Option<Self> {
        [Self::Up, Self::Unknown, Self::Suspect, Self::Down].into_iter().find(|it| it.word() == word)
    }

    /// The state of a region: the best of its depots and agents. `None` if it has none.
    pub fn of_region(hosts: impl IntoIterator<Item = Self>) -> Option<Self> {
        hosts.into_iter().min()
    }
}

/// How a host made itself heard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// A heartbeat, or a request of a depot that sends them.
    Heartbeat,
    /// A request of a depot that sends no heartbeats.
    Poll,
    /// A message on an agent's stream.
    Keepalive,
}

/// The detector's opinion of a host. The default is that of a host about which nothing is known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Assessment {
    /// Whether it responds.
    pub liveness: Liveness,
    /// The time since its last signal, or since the term began.
    pub silence: Duration,
    /// Whether it has repeatedly been down and returned.
    pub is_flapping: bool,
    /// Whether it is a depot that has returned and has not yet checked its data.
    pub is_unverified: bool,
}

impl Assessment {
    /// Whether a depot's copies count.
    pub fn is_reachable(&self) -> bool {
        self.liveness < Liveness::Suspect && !self.is_unverified
    }
}

impl Timeouts {
    fn assess(self, silence: Duration, before_timeout: Liveness) -> Assessment {
        let liveness = match silence {
            _ if silence >= self.down => Liveness::Down,
            _ if silence >= self.suspect => Liveness::Suspect,
            _ => before_timeout,
        };
        Assessment { liveness, silence, ..Assessment::default() }
    }
}

#[derive(Clone, Copy, Debug)]
struct Host {
    heard: Duration,
    signal: Signal,
    /// When it last returned from being down, and the time before that.
    returns: [Option<Duration>; 2],
    is_unverified: bool,
}

/// The signals of hosts, by their ids. All times are measured from the start of the term.
#[derive(Clone, Debug)]
pub struct Detector<K>(BTreeMap<K, Host>);

impl<K> Default for Detector<K> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<K: Ord + Copy> Detector<K> {
    /// Records a signal. A depot that was down is unverified from then on, if it sends heartbeats and so can be asked.
    pub fn record(&mut self, id: K, signal: Signal, now: Duration) {
        let (was_down, is_known) = (self.assess(id, now).liveness == Liveness::Down, self.0.contains_key(&id));
        let host = self.0.entry(id).or_insert(Host { heard: now, signal, returns: [None; 2], is_unverified: false });
        (host.heard, host.signal) = (host.heard.max(now), signal);
        if was_down {
            let [latest, _] = host.returns;
            // The first signal may be that of a host that has just joined.
            host.returns = [is_known.then_some(now), latest];
            host.is_unverified = signal == Signal::Heartbeat;
        }
    }

    /// Records that a host was running at `now` and all the time before, as a series of signals would.
    pub fn record_running(&mut self, id: K, now: Duration) {
        if let Some(host) = self.0.get_mut(&id) {
            host.heard = host.heard.max(now);
        }
    }

    /// Records that a depot has checked its data, or is doing so.
    pub fn set_verified(&mut self, id: K, is_verified: bool) {
        if let Some(host) = self.0.get_mut(&id) {
            host.is_unverified = !is_verified;
        }
    }

    /// The assessment of one host.
    pub fn assess(&self, id: K, now: Duration) -> Assessment {
        let Some(host) = self.0.get(&id) else { return unheard(now) };
        let timeouts = match host.signal {
            Signal::Heartbeat => AFTER_HEARTBEAT,
            Signal::Poll => AFTER_POLL,
            Signal::Keepalive => AFTER_KEEPALIVE,
        };
        let [_, earlier_return] = host.returns;
        Assessment {
            is_flapping: earlier_return.is_some_and(|at| now.saturating_sub(at) < FLAP_WINDOW),
            is_unverified: host.is_unverified,
            ..timeouts.assess(now.saturating_sub(host.heard), Liveness::Up)
        }
    }

    /// The hosts that have been heard in this term.
    pub fn heard(&self, now: Duration) -> impl Iterator<Item = (K, Assessment)> {
        self.0.keys().map(move |id| (*id, self.assess(*id, now)))
    }
}

/// The assessment of a host that has not been heard in this term.
pub fn unheard(now: Duration) -> Assessment {
    AFTER_ELECTION.assess(now, Liveness::Unknown)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn a_silent_host_becomes_suspect_and_then_down() {
        use Liveness::{Down, Suspect, Unknown, Up};
        let mut detector = Detector::default();
        detector.record(1, Signal::Heartbeat, at(5));
        detector.record(2, Signal::Poll, at(5));
        detector.record(3, Signal::Keepalive, at(5));
        let states = |now| [1, 2, 3, 4].map(|id| detector.assess(id, at(now)).liveness);
        assert_eq!(states(16), [Up, Up, Up, Unknown]);
        assert_eq!(states(17), [Suspect, Up, Up, Unknown]);
        assert_eq!(states(25), [Down, Up, Suspect, Unknown]);
        assert_eq!(states(40), [Down, Up, Down, Suspect]);
        assert_eq!(states(3_605), [Down, Down, Down, Down]);
    }

    #[test]
    fn a_depot_that_returns_counts_once_it_is_verified() {
        let mut detector = Detector::default();
        detector.record(1, Signal::Heartbeat, at(0));
        detector.record(1, Signal::Heartbeat, at(15));
        assert!(detector.assess(1, at(15)).is_reachable(), "a suspect depot needs no verification");
        detector.record(1, Signal::Heartbeat, at(60));
        detector.record(1, Signal::Heartbeat, at(63));
        assert!(!detector.assess(1, at(63)).is_reachable());
        detector.set_verified(1, true);
        assert!(detector.assess(1, at(63)).is_reachable());
    }

    #[test]
    fn a_second_return_within_an_hour_is_flapping() {
        let mut detector = Detector::default();
        detector.record(1, Signal::Heartbeat, at(0));
        detector.record(1, Signal::Heartbeat, at(100));
        assert!(!detector.assess(1, at(100)).is_flapping);
        detector.record(1, Signal::Heartbeat, at(200));
        assert!(detector.assess(1, at(200)).is_flapping);
        detector.record_running(1, at(3_700));
        assert_eq!(
            detector.assess(1, at(3_700)),
            Assessment { liveness: Liveness::Up, is_unverified: true, ..Assessment::default() }
        );
    }

    #[test]
    fn a_region_is_up_while_any_of_its_hosts_is() {
        use Liveness::{Down, Suspect, Up};
        assert_eq!(Liveness::of_region([Down, Up]), Some(Up));
        assert_eq!(Liveness::of_region([Down, Suspect]), Some(Suspect));
        assert_eq!(Liveness::of_region([]), None);
    }
}
