//! Decides when to transfer leadership to a region that the operators prefer. The caller performs the transfer.
//!
//! Leadership moves to a voter in a more preferred region when all of these conditions hold:
//!
//! - The voter has been active and caught up for the *waiting period* (initially `preference_ticks`). Brief lapses are
//!   tolerated, but a longer lag restarts the wait.
//! - The leader has led for the *minimum tenure*, which is twice the waiting period.
//! - No membership change is in progress.
//!
//! The count restarts after every transfer, whether it fails or starts a new leader term. Two transfers are therefore
//! always at least the minimum tenure apart. Time is counted in ticks of the leader's timer, so like cluster time it
//! stops while there is no leader.
//!
//! **Backoff.** A region that can't keep leadership must wait longer for it. A region counts as *stable* once it has
//! led for `STABLE_FACTOR` times the minimum tenure. Its waiting period changes as follows:
//!
//! - It doubles when a transfer to the region fails.
//! - It doubles when the region loses leadership to a less preferred region before becoming stable.
//! - It is halved each time the region leads for long enough to count as stable.
//!
//! The period doubles at most `DOUBLINGS_MAX` times. Every running member observes the leader and tracks the backoff,
//! so it does not matter which member leads next. The backoff is kept in memory, and a restart resets it.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_platform::mutant::{self, Mutant};

use crate::id::{MemberId, Term};
use crate::state::base::text::Name;

/// The number of ticks for which a voter may appear inactive and still remain the candidate for a leadership transfer.
/// Healthy voters appear inactive briefly, because each Raft quorum check clears the leader's activity flags until the
/// next heartbeat responses arrive.
const LAPSE_TICKS: u32 = 5;
/// How long a leader must lead before transferring leadership to a preferred region, as a multiple of the waiting
/// period (`preference_ticks`).
const MIN_TENURE_FACTOR: u32 = 2;

/// The maximum number of times that backoff doubles the wait before a leadership transfer to a region. With the LAN
/// settings, the wait grows from a minute to about an hour.
const DOUBLINGS_MAX: u32 = 6;
/// How long a region must keep leadership to count as stable, as a multiple of the minimum tenure. The minimum tenure
/// is how long a leader must lead before transferring leadership to that region.
const STABLE_FACTOR: u32 = 8;

/// Ticks after which a leadership transfer counts as failed if its target has not become the leader.
const TRANSFER_TIMEOUT_TICKS: u32 = 2 * LAPSE_TICKS;

/// The inputs to the choice of leader.
pub(super) struct View<'a> {
    /// This member.
    pub(super) me: MemberId,
    /// The voters, which are eligible to lead.
    pub(super) voters: &'a BTreeSet<MemberId>,
    /// The region of each member.
    pub(super) regions: &'a BTreeMap<MemberId, Name>,
    /// The regions that are preferred for the leader, the most preferred first.
    pub(super) preferred: &'a [Name],
}

impl View<'_> {
    /// Returns a member's rank in the preference order; lower is better. All unlisted regions rank last.
    fn rank(&self, member: MemberId) -> usize {
        self.place(self.regions.get(&member))
    }

    /// Returns a region's position in the list of preferred leader regions. Lower is better, and unlisted regions come
    /// last.
    fn place(&self, region: Option<&Name>) -> usize {
        let place = region.and_then(|region| self.preferred.iter().position(|it| it == region));
        place.unwrap_or(self.preferred.len())
    }

    /// Returns the voter in `ready` whose region is most preferred for the leader. Returns `None` unless that region is
    /// more preferred than this member's region.
    fn best(&self, ready: &BTreeSet<MemberId>) -> Option<MemberId> {
        let others = self.voters.intersection(ready).filter(|voter| **voter != self.me);
        let (rank, best) = others.map(|voter| (self.rank(*voter), *voter)).min()?;
        (rank < self.rank(self.me)).then_some(best)
    }
}

/// The voter that should become the leader.
#[derive(Clone, Copy, Debug)]
struct Candidate {
    member: MemberId,
    /// The number of ticks for which the candidate has been eligible to take over leadership.
    ticks: u32,
    /// The number of consecutive ticks for which the candidate has appeared ineligible to take over leadership.
    away_ticks: u32,
}

/// The backoff that delays leadership transfers to a region, and how long the region has had the leader since the
/// backoff was last evaluated.
#[derive(Clone, Copy, Debug, Default)]
struct RegionBackoff {
    doublings: u32,
    led_ticks: u32,
    /// Whether the region, since it last gained leadership, has kept it long enough to count as stable (see
    /// `STABLE_FACTOR`).
    is_steady: bool,
}

/// Decides when to transfer leadership to a preferred region. Holds the timers for the current leader term and each
/// region's backoff.
#[derive(Debug, Default)]
pub(super) struct Preference {
    leader_term: Option<Term>,
    /// Ticks since the leader term began or since the last attempt to transfer leadership.
    tenure_ticks: u32,
    candidate: Option<Candidate>,
    /// The region of the last leader that this member saw.
    leader_region: Option<Name>,
    /// The target region of the last leadership transfer. Cleared when a member in that region is seen to be the
    /// leader, or when the transfer times out.
    transfer_region: Option<Name>,
    /// For each region that has members, the backoff that delays leadership transfers to that region.
    backoff: BTreeMap<Name, RegionBackoff>,
    /// The number of attempts to transfer leadership since this member was opened.
    count: u64,
}

impl Preference {
    /// Number of attempts to transfer leadership since the member was opened.
    pub(super) const fn count(&self) -> u64 {
        self.count
    }

    /// Advances one tick on the leader, and returns the member that should take over leadership now, if any. `view` is
    /// `None` if no region is preferred or a membership change is in progress. `ready` contains the members that are
    /// caught up.
    pub(super) fn tick(
        &mut self,
        term: Term,
        view: Option<&View<'_>>,
        ready: &BTreeSet<MemberId>,
        wait_ticks: u32,
    ) -> Option<MemberId> {
        if self.leader_term != Some(term) {
            (self.leader_term, self.tenure_ticks, self.candidate) = (Some(term), 0, None);
        }
        self.tenure_ticks = self.tenure_ticks.saturating_add(1);
        // Count the last leadership transfer as failed once it times out, or sooner if the next transfer could already
        // be due. Otherwise the next transfer would overwrite `transfer_region`, and the failure would cause no
        // backoff.
        if self.tenure_ticks >= TRANSFER_TIMEOUT_TICKS.min(wait_ticks.saturating_mul(MIN_TENURE_FACTOR))
            && let Some(region) = self.transfer_region.take()
        {
            self.increase_backoff(region);
        }
        let wait_ticks = if mutant::is_active(Mutant::PreferenceImpatient) { 1 } else { wait_ticks };
        self.candidate = view.and_then(|view| self.next_candidate(view.best(ready)));
        let Candidate { member, ticks, away_ticks } = self.candidate?;
        let region = view.and_then(|view| view.regions.get(&member));
        let wait_ticks = wait_ticks.saturating_mul(1 << region.map_or(0, |region| self.doublings(region)));
        let is_old = self.tenure_ticks >= wait_ticks.saturating_mul(MIN_TENURE_FACTOR);
        if away_ticks > 0 || ticks < wait_ticks || !is_old {
            return None;
        }
        (self.tenure_ticks, self.candidate, self.transfer_region) = (0, None, region.cloned());
        self.count += 1;
        Some(member)
    }

    fn next_candidate(&self, best: Option<MemberId>) -> Option<Candidate> {
        match self.candidate {
            Some(known) if best == Some(known.member) => {
                Some(Candidate { ticks: known.ticks.saturating_add(1), away_ticks: 0, ..known })
            }
            Some(known) if known.away_ticks < LAPSE_TICKS => {
                Some(Candidate { away_ticks: known.away_ticks + 1, ..known })
            }
            _ => best.map(|member| Candidate { member, ticks: 1, away_ticks: 0 }),
        }
    }

    /// Tracks which region has the leader, and updates the regions' backoff. Called at each tick on every member that
    /// knows the current leader.
    pub(super) fn watch(&mut self, leader: MemberId, view: &View<'_>, wait_ticks: u32) {
        self.backoff.retain(|region, _| view.regions.values().any(|it| it == region));
        let Some(region) = view.regions.get(&leader) else { return };
        self.transfer_region.take_if(|transfer_region| transfer_region == region);
        if self.leader_region.as_ref() != Some(region) {
            self.on_leader_region_change(region, view);
            self.leader_region = Some(region.clone());
        }
        let backoff = self.backoff.entry(region.clone()).or_default();
        backoff.led_ticks = backoff.led_ticks.saturating_add(1);
        let steady_ticks = wait_ticks.saturating_mul((MIN_TENURE_FACTOR * STABLE_FACTOR) << backoff.doublings);
        if backoff.led_ticks >= steady_ticks {
            *backoff = RegionBackoff { doublings: backoff.doublings.saturating_sub(1), led_ticks: 0, is_steady: true };
        }
    }

    /// Records that leadership moved to `region`.
    fn on_leader_region_change(&mut self, region: &Name, view: &View<'_>) {
        if let Some(before) = self.leader_region.take()
            && view.place(Some(&before)) < view.place(Some(region))
            && self.backoff.get(&before).is_some_and(|backoff| !backoff.is_steady)
        {
            // The previous leader's region is more preferred, but lost leadership before it counted as stable. Wait
            // longer before transferring back.
            self.increase_backoff(before);
        }
        let backoff = self.backoff.entry(region.clone()).or_default();
        (backoff.led_ticks, backoff.is_steady) = (0, false);
    }

    fn increase_backoff(&mut self, region: Name) {
        let backoff = self.backoff.entry(region).or_default();
        backoff.doublings = DOUBLINGS_MAX.min(backoff.doublings + 1);
    }

    fn doublings(&self, region: &Name) -> u32 {
        self.backoff.get(region).map_or(0, |backoff| backoff.doublings)
    }

    /// Resets the leadership transfer timers. Called while this member is not the leader or can't transfer leadership.
    pub(super) fn reset(&mut self) {
        (self.leader_term, self.candidate) = (None, None);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const WAIT_TICKS: u32 = 5;

    fn id(number: u64) -> MemberId {
        MemberId::from_number(number).unwrap()
    }

    fn name(text: &str) -> Name {
        Name::new(text).unwrap()
    }

    struct Group {
        voters: BTreeSet<MemberId>,
        regions: BTreeMap<MemberId, Name>,
        preferred: Vec<Name>,
    }

    impl Group {
        /// Members 1 to 3, in south, north and west. North is preferred, then west.
        fn new() -> Self {
            let regions: BTreeMap<MemberId, Name> =
                [(id(1), name("south")), (id(2), name("north")), (id(3), name("west"))].into();
            Self { voters: regions.keys().copied().collect(), regions, preferred: vec![name("north"), name("west")] }
        }

        fn seen_by(&self, me: u64) -> View<'_> {
            View { me: id(me), voters: &self.voters, regions: &self.regions, preferred: &self.preferred }
        }

        fn all(&self) -> BTreeSet<MemberId> {
            self.voters.clone()
        }
    }

    fn ticks_until_handed_over(
        preference: &mut Preference,
        view: &View<'_>,
        ready: &BTreeSet<MemberId>,
    ) -> Option<u32> {
        (1..100).find(|_| preference.tick(Term(1), Some(view), ready, WAIT_TICKS).is_some())
    }

    #[test]
    fn leadership_moves_to_most_preferred_voter_after_minimum_tenure() {
        let group = Group::new();
        let mut preference = Preference::default();
        let view = group.seen_by(1);
        for _ in 1..WAIT_TICKS * MIN_TENURE_FACTOR {
            assert_eq!(preference.tick(Term(1), Some(&view), &group.all(), WAIT_TICKS), None);
        }
        assert_eq!(preference.tick(Term(1), Some(&view), &group.all(), WAIT_TICKS), Some(id(2)));
        assert_eq!(preference.count(), 1);
    }

    #[test]
    fn leadership_moves_to_best_available_region_and_never_to_a_worse_one() {
        let group = Group::new();
        let without_north = BTreeSet::from([id(1), id(3)]);
        let mut preference = Preference::default();
        assert_eq!(ticks_until_handed_over(&mut preference, &group.seen_by(1), &without_north), Some(10));
        let mut preference = Preference::default();
        assert_eq!(ticks_until_handed_over(&mut preference, &group.seen_by(3), &without_north), None);
        assert_eq!(ticks_until_handed_over(&mut preference, &group.seen_by(2), &group.all()), None);
    }

    #[test]
    fn frequently_inactive_voter_never_gets_leadership() {
        let group = Group::new();
        let mut preference = Preference::default();
        for tick in 0..200 {
            let is_away = tick % (WAIT_TICKS + LAPSE_TICKS) < LAPSE_TICKS + 1;
            let ready = if is_away { BTreeSet::from([id(1)]) } else { BTreeSet::from([id(1), id(2)]) };
            assert_eq!(preference.tick(Term(1), Some(&group.seen_by(1)), &ready, WAIT_TICKS), None);
        }
    }

    #[test]
    fn briefly_inactive_voter_stays_a_candidate() {
        let group = Group::new();
        let mut preference = Preference::default();
        let handed = (1..100).find(|tick| {
            let ready = if tick % 4 == 0 { BTreeSet::from([id(1)]) } else { group.all() };
            preference.tick(Term(1), Some(&group.seen_by(1)), &ready, WAIT_TICKS).is_some()
        });
        assert_eq!(handed, Some(10));
    }

    /// Simulates a preferred region that repeatedly goes down and comes back, and returns the number of leadership
    /// transfers to that region.
    fn transfers_to_flapping_region(up_ticks: u32, down_ticks: u32, ticks: u32) -> u32 {
        let group = Group::new();
        let mut preference = Preference::default();
        let (mut leads, mut term, mut count) = (1, 1, 0);
        for tick in 0..ticks {
            let is_up = tick % (up_ticks + down_ticks) < up_ticks;
            if leads == 2 && !is_up {
                (leads, term) = (1, term + 1);
            }
            let view = group.seen_by(1);
            preference.watch(id(leads), &view, WAIT_TICKS);
            if leads != 1 {
                preference.reset();
                continue;
            }
            let ready = if is_up { BTreeSet::from([id(1), id(2)]) } else { BTreeSet::from([id(1)]) };
            if preference.tick(Term(term), Some(&view), &ready, WAIT_TICKS).is_some() {
                (leads, term, count) = (2, term + 1, count + 1);
            }
        }
        count
    }

    #[test]
    fn backoff_stops_transfers_to_a_flapping_region() {
        // Without backoff, the region would stay up long enough to receive leadership each time it comes back.
        let (up_ticks, down_ticks) = (8 * WAIT_TICKS, 2 * LAPSE_TICKS);
        let count = transfers_to_flapping_region(up_ticks, down_ticks, 20_000);
        assert!((1..=5).contains(&count), "{count}");
    }

    #[test]
    fn backoff_decays_while_a_region_is_stable() {
        let group = Group::new();
        let (mut preference, view) = (Preference::default(), group.seen_by(1));
        for _ in 0..3 {
            preference.watch(id(2), &view, WAIT_TICKS);
            preference.watch(id(1), &view, WAIT_TICKS);
        }
        assert_eq!(preference.doublings(&name("north")), 3);
        let handed = (1..1_000).find(|_| preference.tick(Term(9), Some(&view), &group.all(), WAIT_TICKS).is_some());
        assert_eq!(handed, Some((MIN_TENURE_FACTOR * WAIT_TICKS) << 3));
        for _ in 0..(MIN_TENURE_FACTOR * STABLE_FACTOR * WAIT_TICKS) << 4 {
            preference.watch(id(2), &view, WAIT_TICKS);
        }
        assert_eq!(preference.doublings(&name("north")), 0);
        // Losing leadership to a more preferred region causes no backoff.
        preference.watch(id(3), &view, WAIT_TICKS);
        preference.watch(id(2), &view, WAIT_TICKS);
        assert_eq!(preference.doublings(&name("west")), 0);
    }

    proptest! {
        #[test]
        fn slow_hand_overs_are_few_however_a_region_flaps(up_ticks in 1_u32..300, down_ticks in 1_u32..100) {
            let ticks = 20_000;
            let count = transfers_to_flapping_region(up_ticks, down_ticks, ticks);
            prop_assert!(count <= 1 + DOUBLINGS_MAX + ticks / (MIN_TENURE_FACTOR * STABLE_FACTOR * WAIT_TICKS), "{count}");
        }

        #[test]
        fn transfers_are_at_least_the_minimum_tenure_apart(steps in proptest::collection::vec((0u8..4, any::<bool>(), any::<bool>()), 1..400)) {
            let group = Group::new();
            let mut preference = Preference::default();
            let (mut term, mut since) = (1, u32::MAX);
            for (kind, has_north, has_west) in steps {
                if kind == 0 {
                    term += 1;
                }
                let mut ready = BTreeSet::from([id(1)]);
                ready.extend(has_north.then_some(id(2)));
                ready.extend(has_west.then_some(id(3)));
                since = since.saturating_add(1);
                if preference.tick(Term(term), Some(&group.seen_by(1)), &ready, 2).is_some() {
                    prop_assert!(since >= 2 * MIN_TENURE_FACTOR);
                    since = 0;
                }
            }
        }
    }
}
