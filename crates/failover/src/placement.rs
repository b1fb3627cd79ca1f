//! Chooses the depots for a source among those that its backup policy allows.
//!
//! Callers pass only compliant depots, so no failure can widen where data is stored. A snapshot needs packs of earlier
//! snapshots, so the depots with the most recent copies come first: a source stays with a substitute when its former depot
//! returns. The others are ranked by rendezvous hashing, which spreads sources and is stable when a depot is added.

use std::cmp::Reverse;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use strongroom_core::digest::CipherSuite;
use strongroom_core::id::{DepotId, SourceId};
use strongroom_core::merkle::labelled_hash;

use crate::detector::{Assessment, Liveness};

/// The cluster's settings for automatic storage failover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// Whether depots that are down are replaced.
    pub is_automatic: bool,
    /// How long a depot is silent before its copies are rebuilt elsewhere.
    pub repair_delay_s: u32,
    /// The rate at which each depot copies from others; 0 for no limit.
    pub repair_bytes_per_s: u64,
}

impl Default for Settings {
    fn default() -> Self {
        Self { is_automatic: true, repair_delay_s: 600, repair_bytes_per_s: 50_000_000 }
    }
}

/// A number of copies over a number of regions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Spread {
    /// Copies.
    pub copies: usize,
    /// Distinct regions among them.
    pub regions: usize,
}

impl Spread {
    /// The spread of copies, given the region of each.
    pub fn of<R: Ord>(regions: impl IntoIterator<Item = R>) -> Self {
        let mut regions: Vec<R> = regions.into_iter().collect();
        let copies = regions.len();
        regions.sort_unstable();
        regions.dedup();
        Self { copies, regions: regions.len() }
    }

    /// Whether it is at least the required one.
    pub const fn meets(self, required: Self) -> bool {
        self.copies >= required.copies && self.regions >= required.regions
    }
}

/// An active depot that a source's policy allows.
#[derive(Clone, Debug)]
pub struct Candidate<D, R> {
    /// The depot.
    pub depot: D,
    /// Its region.
    pub region: R,
    /// Whether it responds.
    pub health: Assessment,
    /// Whether it has space for the source; see [`has_room`].
    pub has_room: bool,
    /// The sequence number of the newest snapshot of the source that it holds; 0 if it has no recent one.
    pub newest_held: u64,
    /// How many of a sample of the source's packs it holds.
    pub packs_held: usize,
    /// Its rank among equals; see [`tie_breaker`].
    pub tie_breaker: [u8; 32],
}

/// What depots are chosen for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// New snapshots, which avoid a depot as soon as it is down.
    Upload,
    /// Copies of existing snapshots, which wait for a depot until the repair delay is over.
    Repair,
    /// What the policy could have if every depot responded and had space.
    Capability,
}

/// The rendezvous hash of a source and a depot.
pub fn tie_breaker(source: SourceId, depot: DepotId) -> [u8; 32] {
    labelled_hash(CipherSuite::Blake3, "place", &[source.0, depot.0].concat())
}

/// Whether a depot with `free_bytes` has space for a source whose newest snapshot needs `source_bytes`. One that has not
/// reported its free space is assumed to have it.
pub fn has_room(free_bytes: Option<u64>, holds_source: bool, source_bytes: u64) -> bool {
    free_bytes.is_none_or(|free| free > if holds_source { 0 } else { source_bytes })
}

/// The urgency of a source's repair; the highest goes first. Fewer reachable copies count before a higher priority.
pub fn repair_urgency(reachable_copies: usize, priority: u8) -> u32 {
    let missing = u8::MAX - u8::try_from(reachable_copies).unwrap_or(u8::MAX);
    u32::from(missing) << 8 | u32::from(priority)
}

/// Chooses up to `required.copies` depots, in `required.regions` regions if possible. Full depots are chosen only if there
/// are too few others.
pub fn choose<D, R: PartialEq>(
    candidates: &[Candidate<D, R>],
    required: Spread,
    settings: Settings,
    purpose: Purpose,
) -> Vec<&Candidate<D, R>> {
    let is_failing_over = |wanted| settings.is_automatic && purpose == wanted;
    let is_replaced = |health: &Assessment| {
        let is_overdue = health.silence.as_secs() >= settings.repair_delay_s.into();
        health.liveness == Liveness::Down
            && (is_failing_over(Purpose::Upload) || (is_failing_over(Purpose::Repair) && is_overdue))
    };
    let mut ranked: Vec<_> = candidates.iter().filter(|it| !is_replaced(&it.health)).collect();
    let is_damped = |it: &Candidate<D, R>| is_failing_over(Purpose::Upload) && it.health.is_flapping;
    ranked.sort_by_key(|it| (is_damped(it), Reverse((it.newest_held, it.packs_held)), it.tie_breaker));
    let (with_room, full) = ranked.into_iter().partition(|it| it.has_room || purpose == Purpose::Capability);
    let mut chosen = Vec::with_capacity(required.copies);
    extend(&mut chosen, with_room, required);
    extend(&mut chosen, full, required);
    chosen
}

/// The depots that are to copy what they lack of a source now. A substitute waits for the repair delay, unless a new
/// snapshot has reached it (`has_upload`): that is not protected without the earlier ones.
pub fn replicas<D: PartialEq, R: PartialEq>(
    candidates: &[Candidate<D, R>],
    required: Spread,
    settings: Settings,
    has_upload: impl Fn(&D) -> bool,
) -> Vec<&Candidate<D, R>> {
    let after_delay = choose(candidates, required, settings, Purpose::Repair);
    let mut chosen = choose(candidates, required, settings, Purpose::Upload);
    chosen.retain(|it| after_delay.iter().any(|other| other.depot == it.depot) || has_upload(&it.depot));
    chosen
}

/// Takes the best of each region until there are enough regions, and the best of all for the rest.
fn extend<'a, D, R: PartialEq>(
    chosen: &mut Vec<&'a Candidate<D, R>>,
    mut ranked: Vec<&'a Candidate<D, R>>,
    required: Spread,
) {
    while chosen.len() < required.copies && !ranked.is_empty() {
        let is_first = |at: usize, it: &Candidate<D, R>| chosen.iter().take(at).all(|other| other.region != it.region);
        let wants_region = chosen.iter().enumerate().filter(|(at, it)| is_first(*at, it)).count() < required.regions;
        let best = ranked.iter().position(|it| wants_region && is_first(chosen.len(), it)).unwrap_or(0);
        chosen.push(ranked.remove(best));
    }
}

impl Settings {
    /// The repair delay.
    pub const fn repair_delay(&self) -> Duration {
        Duration::from_secs(self.repair_delay_s as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TWO: Spread = Spread { copies: 2, regions: 2 };

    /// Depots `a` to `d`, ranked in that order; `a` and `b` hold the source, and `b` and `c` share a region.
    fn depots() -> Vec<Candidate<char, u8>> {
        let depot = |(depot, region, newest_held): (char, u8, u64)| Candidate {
            depot,
            region,
            health: Assessment::default(),
            has_room: true,
            newest_held,
            packs_held: 0,
            tie_breaker: [depot as u8; 32],
        };
        [('a', 1, 7), ('b', 2, 7), ('c', 2, 0), ('d', 3, 0)].map(depot).into()
    }

    fn down(seconds: u64) -> Assessment {
        Assessment { liveness: Liveness::Down, silence: Duration::from_secs(seconds), ..Assessment::default() }
    }

    fn names(chosen: Vec<&Candidate<char, u8>>) -> String {
        chosen.into_iter().map(|it| it.depot).collect()
    }

    fn uploads(depots: &[Candidate<char, u8>]) -> String {
        names(choose(depots, TWO, Settings::default(), Purpose::Upload))
    }

    #[test]
    fn uploads_leave_a_dead_depot_at_once_and_copies_after_the_delay() {
        let mut depots = depots();
        depots[0].health = down(30);
        assert_eq!(uploads(&depots), "bd", "c would not add a region");
        assert_eq!(names(replicas(&depots, TWO, Settings::default(), |_| false)), "b");
        assert_eq!(names(replicas(&depots, TWO, Settings::default(), |it| *it == 'd')), "bd");
        depots[0].health = down(600);
        assert_eq!(names(replicas(&depots, TWO, Settings::default(), |_| false)), "bd");
    }

    #[test]
    fn nothing_moves_while_automatic_failover_is_off() {
        let (mut depots, off) = (depots(), Settings { is_automatic: false, ..Settings::default() });
        depots[0].health = down(6_000);
        assert_eq!(names(choose(&depots, TWO, off, Purpose::Upload)), "ab");
        assert_eq!(names(replicas(&depots, TWO, off, |_| true)), "ab");
    }

    #[test]
    fn a_source_stays_with_its_substitute_and_avoids_a_flapping_depot() {
        let mut depots = depots();
        (depots[1].newest_held, depots[3].newest_held) = (8, 8);
        assert_eq!(uploads(&depots), "bd");
        depots[0].newest_held = 8;
        depots[0].health.is_flapping = true;
        assert_eq!(uploads(&depots), "bd");
        assert_eq!(uploads(&depots[..2]), "ba", "it is better than no depot");
    }

    #[test]
    fn a_full_depot_is_the_last_resort() {
        let mut depots = depots();
        depots[0].has_room = has_room(Some(0), true, 10);
        depots[3].has_room = has_room(Some(10), false, 10);
        assert_eq!(uploads(&depots), "bc");
        assert_eq!(uploads(&depots[..2]), "ba");
        assert!(has_room(Some(1), true, 10) && has_room(None, false, 10));
    }

    #[test]
    fn the_source_with_fewer_copies_is_repaired_first() {
        assert!(repair_urgency(1, 0) > repair_urgency(2, 100) && repair_urgency(1, 60) > repair_urgency(1, 50));
    }
}
