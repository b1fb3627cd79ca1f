//! The network between hosts: delays, losses, duplicates, and links that are down one way or both.

use std::collections::BTreeSet;

use prost::Message as _;
use strongroom_coordinator::id::MemberId;
use strongroom_coordinator::member::Event;
use strongroom_proto::peers::v1::Envelope;

use super::{HostNumber, MS, Nanos, Plan, SimEvent, World};
use crate::invariants::InvariantViolation;
use crate::random::SeededRng;

/// The maximum delay of a duplicated client request. It is long enough for the duplicate to arrive after the client has
/// sent later requests.
const LATE_MAX: Nanos = 4_000 * MS;

/// The simulated network.
pub(super) struct Network {
    rng: SeededRng,
    loss: u64,
    duplicates: u64,
    delay_max: Nanos,
    stragglers: u64,
    turn_max: Nanos,
    /// The directed links that are down.
    cut: BTreeSet<(HostNumber, HostNumber)>,
}

impl Network {
    pub(super) fn new(plan: &Plan) -> Self {
        let Plan { seed, loss, duplicates, delay_max, stragglers, turn_max, .. } = *plan;
        Self {
            rng: SeededRng::new(seed, "network"),
            loss,
            duplicates,
            delay_max,
            stragglers,
            turn_max,
            cut: BTreeSet::new(),
        }
    }

    /// Restores all links and ends message loss, duplication and long delays.
    pub(super) fn heal(&mut self) {
        (self.loss, self.duplicates, self.stragglers) = (0, 0, 0);
        self.delay_max = 2 * MS;
        self.cut.clear();
    }

    pub(super) fn cut(&mut self, from: HostNumber, to: HostNumber) {
        self.cut.insert((from, to));
    }

    pub(super) fn reconnect_all(&mut self) {
        self.cut.clear();
    }

    pub(super) fn loses(&mut self, from: HostNumber, to: HostNumber) -> bool {
        self.rng.in_a_thousand(self.loss) || self.cut.contains(&(from, to))
    }

    pub(super) fn delay(&mut self) -> Nanos {
        let most = if self.rng.in_a_thousand(self.stragglers) { 2_000 * MS } else { self.delay_max };
        self.rng.between(MS / 10, most)
    }

    pub(super) fn work_delay(&mut self) -> Nanos {
        self.rng.between(MS / 2, 30 * MS)
    }

    pub(super) fn turn_delay(&mut self) -> Nanos {
        self.rng.between(MS / 10, self.turn_max)
    }

    pub(super) fn transfer_delay(&mut self) -> Nanos {
        self.rng.between(MS, 300 * MS)
    }

    /// Decides whether to corrupt a Raft snapshot transfer. If so, returns a random number that selects where to
    /// corrupt the data.
    pub(super) fn corrupts_transfer(&mut self) -> Option<u64> {
        self.rng.in_a_thousand(self.loss).then(|| self.rng.below(u64::MAX))
    }

    pub(super) fn reconnect(&mut self, one: HostNumber, other: HostNumber) {
        self.cut.remove(&(one, other));
        self.cut.remove(&(other, one));
    }

    pub(super) fn is_whole(&self) -> bool {
        self.cut.is_empty()
    }

    /// Decides whether the network drops or duplicates a client's request. For each copy that is delivered, returns the
    /// delay and whether the copy goes to a random host instead of the addressed host.
    pub(super) fn request_delays(&mut self) -> Vec<(Nanos, bool)> {
        if self.rng.in_a_thousand(self.loss) {
            return Vec::new();
        }
        let mut copies = vec![(self.delay(), false)];
        if self.rng.in_a_thousand(self.duplicates) {
            copies.push((self.rng.between(MS, LATE_MAX), self.rng.in_a_thousand(500)));
        }
        copies
    }

    fn copies(&mut self, from: HostNumber, to: HostNumber) -> u64 {
        if self.loses(from, to) { 0 } else { 1 + u64::from(self.rng.in_a_thousand(self.duplicates)) }
    }
}

impl World {
    /// Sends a member's message over the network.
    pub(super) fn transmit(&mut self, from: HostNumber, envelope: &Envelope) -> Result<(), InvariantViolation> {
        self.invariants.check_message(envelope)?;
        let to = MemberId::from_number(envelope.to).and_then(|id| self.host_of(id));
        let Some(host) = to else { return Ok(()) };
        let lag = self.lag_of(from) + self.lag_of(host);
        let bytes = envelope.encode_to_vec();
        for _ in 0..self.network.copies(from, host) {
            let delay = self.network.delay();
            self.schedule_in(delay + lag, SimEvent::Deliver { host, bytes: bytes.clone() });
        }
        Ok(())
    }

    /// The extra latency of a slow host.
    pub(super) fn lag_of(&self, number: HostNumber) -> Nanos {
        self.hosts.get(number).map_or(0, |host| host.lag)
    }

    pub(super) fn deliver(&mut self, number: HostNumber, bytes: &[u8]) -> Result<(), InvariantViolation> {
        let Some(host) = self.hosts.get(number).filter(|host| host.member.is_some()) else { return Ok(()) };
        if host.paused_until > self.now {
            let delay = host.paused_until - self.now;
            self.schedule_in(delay, SimEvent::Deliver { host: number, bytes: bytes.to_vec() });
            return Ok(());
        }
        self.note(3, number, blake3::hash(bytes).as_bytes());
        let Ok(envelope) = Envelope::decode(bytes) else { return Ok(()) };
        self.feed(number, Event::Envelope(envelope))
    }
}
