//! Limits the handshakes in progress, so that an attacker who starts many and finishes none blocks only itself.
//!
//! Handshakes are counted by *origin*: the peer's IPv4 address or IPv6 /64 prefix. The rules are:
//!
//! - One origin may use only a fraction of the total limit.
//! - At the total limit, a new handshake from a less busy origin evicts a handshake of the busiest origin.
//! - An origin's oldest handshake is evicted first, because a normal handshake takes only milliseconds.
//!
//! This module only makes the decisions. It holds no connections, so the caller must abort an evicted handshake.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::origin::Origin;
use crate::clock::MonotonicTime;

/// The maximum number of concurrent handshakes, if there are enough file descriptors. Each needs a task and a socket.
pub const HANDSHAKES_MAX: usize = 1_024;
/// Each origin is limited to a quarter of the handshakes, so that no single origin can use them all.
const ORIGIN_SHARE_DIVISOR: usize = 4;
/// The age at which a handshake counts as stalled. A new handshake may evict a stalled one, even if both come from the
/// same network origin, or from origins with about equally many handshakes in progress.
const STALLED_AFTER: Duration = Duration::from_secs(3);

/// The decision about a new handshake.
#[derive(Debug, PartialEq, Eq)]
pub enum Admission<T> {
    /// The new handshake is admitted, because no limit has been reached.
    Free,
    /// The new handshake is admitted, and evicts the handshake with this handle. The caller must abort the evicted
    /// handshake.
    InPlaceOf(T),
    /// The new handshake is rejected.
    Refused,
}

/// The handshakes in progress, each identified by a handle.
pub struct Handshakes<T> {
    in_progress: BTreeMap<Origin, VecDeque<(MonotonicTime, T)>>,
    number: usize,
    /// The maximum numbers of concurrent handshakes: in total, and per network origin.
    most: (usize, usize),
}

impl<T> Handshakes<T> {
    /// Creates an empty set that allows `most` concurrent handshakes.
    pub fn new(most: usize) -> Self {
        Self { in_progress: BTreeMap::new(), number: 0, most: (most, (most / ORIGIN_SHARE_DIVISOR).max(1)) }
    }

    /// Decides whether a new handshake from `from` may begin. Finished handshakes are removed when room is needed.
    pub fn admit(&mut self, from: Origin, now: MonotonicTime, is_over: impl Fn(&T) -> bool) -> Admission<T> {
        let (most, most_per_origin) = self.most;
        if self.number >= most || self.of(from) >= most_per_origin {
            self.remove_finished(is_over);
        }
        let own = self.of(from);
        if own >= most_per_origin {
            return self.evict_stalled(from, now);
        }
        if self.number < most {
            return Admission::Free;
        }
        let busiest = self.in_progress.iter().max_by_key(|(_, all)| all.len()).map(|(place, all)| (*place, all.len()));
        match busiest {
            Some((place, most)) if most > own + 1 => self.evict_oldest(place),
            _ => {
                let first = |all: &VecDeque<(MonotonicTime, T)>| all.front().map(|(since, _)| *since);
                let oldest = self.in_progress.iter().min_by_key(|(_, all)| first(all)).map(|(place, _)| *place);
                oldest.map_or(Admission::Refused, |place| self.evict_stalled(place, now))
            }
        }
    }

    /// Whether at least `number` handshakes are in progress, not counting finished ones.
    pub fn are_at_least(&mut self, number: usize, is_over: impl Fn(&T) -> bool) -> bool {
        if self.number >= number {
            self.remove_finished(is_over);
        }
        self.number >= number
    }

    /// Records a handshake that has begun.
    pub fn begin(&mut self, from: Origin, now: MonotonicTime, handle: T) {
        self.in_progress.entry(from).or_default().push_back((now, handle));
        self.number += 1;
    }

    fn of(&self, place: Origin) -> usize {
        self.in_progress.get(&place).map_or(0, VecDeque::len)
    }

    fn remove_finished(&mut self, is_over: impl Fn(&T) -> bool) {
        self.in_progress.retain(|_, all| {
            all.retain(|(_, handle)| !is_over(handle));
            !all.is_empty()
        });
        self.number = self.in_progress.values().map(VecDeque::len).sum();
    }

    fn evict_stalled(&mut self, place: Origin, now: MonotonicTime) -> Admission<T> {
        let since = self.in_progress.get(&place).and_then(VecDeque::front).map(|(since, _)| *since);
        match since {
            Some(since) if now.since(since) >= STALLED_AFTER => self.evict_oldest(place),
            _ => Admission::Refused,
        }
    }

    fn evict_oldest(&mut self, place: Origin) -> Admission<T> {
        let Some(all) = self.in_progress.get_mut(&place) else { return Admission::Refused };
        let oldest = all.pop_front();
        if all.is_empty() {
            self.in_progress.remove(&place);
        }
        self.number -= usize::from(oldest.is_some());
        oldest.map_or(Admission::Refused, |(_, handle)| Admission::InPlaceOf(handle))
    }
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use super::*;

    const HANDSHAKES_PER_ORIGIN_MAX: usize = HANDSHAKES_MAX / ORIGIN_SHARE_DIVISOR;

    fn origin(number: usize) -> Origin {
        let [.., high, low] = number.to_be_bytes();
        Origin::of(IpAddr::from([10, 0, high, low]))
    }

    fn at(millis: u64) -> MonotonicTime {
        MonotonicTime::ORIGIN.plus(Duration::from_millis(millis))
    }

    /// Starts a handshake if it is admitted, and returns the decision.
    fn arrive(all: &mut Handshakes<usize>, from: Origin, now: MonotonicTime, handle: usize) -> Admission<usize> {
        let admission = all.admit(from, now, |_| false);
        if admission != Admission::Refused {
            all.begin(from, now, handle);
        }
        admission
    }

    #[test]
    fn an_origin_that_stalls_blocks_only_itself() {
        let mut all = Handshakes::new(HANDSHAKES_MAX);
        for handle in 0..10_000 {
            arrive(&mut all, origin(1), at(0), handle);
        }
        assert_eq!(all.number, HANDSHAKES_PER_ORIGIN_MAX);
        assert_eq!(arrive(&mut all, origin(2), at(1), 1), Admission::Free);
        assert_eq!(arrive(&mut all, origin(1), at(2_999), 1), Admission::Refused);
        assert_eq!(arrive(&mut all, origin(1), at(3_000), 1), Admission::InPlaceOf(0), "the oldest gives way");
    }

    #[test]
    fn a_flood_from_many_origins_is_evicted_before_a_normal_client() {
        let mut all = Handshakes::new(HANDSHAKES_MAX);
        arrive(&mut all, origin(9), at(0), 9);
        for handle in 0..10_000 {
            arrive(&mut all, origin(100 + handle % 50), at(1), 1_000 + handle);
        }
        assert_eq!(all.number, HANDSHAKES_MAX);
        for honest in 0..20 {
            let admission = arrive(&mut all, origin(200 + honest), at(2), honest);
            assert!(matches!(admission, Admission::InPlaceOf(handle) if handle >= 1_000), "{admission:?}");
        }
        assert_eq!(all.of(origin(9)), 1);
    }

    #[test]
    fn among_origins_with_one_handshake_each_only_stalled_ones_are_evicted() {
        let mut all = Handshakes::new(HANDSHAKES_MAX);
        for handle in 0..HANDSHAKES_MAX {
            assert_eq!(arrive(&mut all, origin(handle), at(0), handle), Admission::Free);
        }
        assert_eq!(arrive(&mut all, origin(5_000), at(100), 1), Admission::Refused);
        assert_eq!(arrive(&mut all, origin(5_000), at(3_000), 1), Admission::InPlaceOf(0));
    }

    #[test]
    fn finished_handshakes_make_room() {
        let mut all = Handshakes::new(HANDSHAKES_MAX);
        for handle in 0..HANDSHAKES_PER_ORIGIN_MAX {
            arrive(&mut all, origin(1), at(0), handle);
        }
        assert_eq!(all.admit(origin(1), at(0), |handle| *handle < 10), Admission::Free);
        assert_eq!(all.number, HANDSHAKES_PER_ORIGIN_MAX - 10);
    }
}
