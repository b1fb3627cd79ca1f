//! What is to be done next so that the snapshots of a source come to all of its depots.
//!
//! ```text
//!   spooled ─► its packs are signed for ─► committed by the group ─► its manifest is kept ─► delivered
//!                by each depot that is there                          by each depot that can take it
//! ```
//!
//! Owns this order, as a state machine without a clock or a socket. A depot that is away, or lags, holds up no commit. Nothing is
//! delivered without it, unless there is no more room for what it lacks: then it is left to the other depots to fill it up. One that lacks what came before signs for packs, and can't take manifests until it is filled up by
//! another depot.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_core::id::{DepotId, PackId};
use strongroom_platform::mutant::{Mutant, is_active};

/// Something to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Step {
    /// Have the group commit the snapshot at this place of the chain.
    Commit(u64),
    /// Bring its manifest to a depot.
    Hand(DepotId, u64),
    /// Everything up to this place is where it should be.
    Delivered(u64),
}

/// How things stand with the snapshots that are not delivered yet.
#[derive(Default)]
pub(super) struct Delivery {
    /// The place in the chain that new snapshots build upon.
    base: u64,
    /// Whether snapshots that a depot has skipped stay until it has their base, which another depot still holds.
    pub(super) keeps_skipped: bool,
    depots: BTreeMap<DepotId, Depot>,
    snapshots: BTreeMap<u64, Snapshot>,
}

#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts about a depot")]
struct Depot {
    signed: BTreeSet<PackId>,
    /// Manifests that it was given, and the newest that it keeps.
    handed: u64,
    kept: u64,
    is_away: bool,
    lags: bool,
    /// It has said whether it has the base.
    is_ready: bool,
    lacks_base: bool,
    /// It went on with a full snapshot, and lacks manifests before that.
    has_skipped: bool,
    /// It has skipped, and has received the base since.
    can_fill_gap: bool,
}

struct Snapshot {
    packs: Vec<PackId>,
    stands_alone: bool,
    commit: Commit,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Commit {
    Open,
    Asked,
    Done,
}

impl Delivery {
    /// Nothing yet, for these depots. Everything up to `delivered` is where it should be.
    pub(super) fn to(depots: impl IntoIterator<Item = DepotId>, delivered: u64) -> Self {
        let depot = || Depot { handed: delivered, kept: delivered, ..Depot::default() };
        let depots = depots.into_iter().map(|id| (id, depot())).collect();
        Self { base: delivered, keeps_skipped: false, depots, snapshots: BTreeMap::new() }
    }

    /// A snapshot is in the spool: the packs that it brought, and whether it needs none of those before.
    pub(super) fn add(&mut self, sequence: u64, packs: Vec<PackId>, stands_alone: bool) {
        self.snapshots.insert(sequence, Snapshot { packs, stands_alone, commit: Commit::Open });
    }

    /// A depot takes the upload, and has or lacks what came before.
    pub(super) fn ready(&mut self, depot: DepotId, has_base: bool) {
        if let Some(depot) = self.depots.get_mut(&depot) {
            // One that was given a later manifest since needs the base no more.
            (depot.is_away, depot.lacks_base) = (false, !has_base && depot.handed == self.base);
            depot.is_ready = true;
            depot.can_fill_gap = has_base && depot.has_skipped;
        }
    }

    /// A depot said something: it is there.
    pub(super) fn heard(&mut self, depot: DepotId) {
        if let Some(depot) = self.depots.get_mut(&depot) {
            depot.is_away = false;
        }
    }

    /// The depots that are there, and have not signed for a snapshot for which another one has.
    pub(super) fn behind(&self) -> Vec<DepotId> {
        let is_signed = |snapshot: &&Snapshot| self.depots.values().any(|depot| depot.has_signed(snapshot));
        let signed: Vec<&Snapshot> = self.snapshots.values().filter(is_signed).collect();
        let is_behind = |depot: &Depot| !depot.is_away && !signed.iter().all(|snapshot| depot.has_signed(snapshot));
        self.depots.iter().filter(|(_, depot)| is_behind(depot)).map(|(id, _)| *id).collect()
    }

    /// A depot is not waited for until it has caught up; says whether that is news.
    pub(super) fn lags(&mut self, depot: DepotId) -> bool {
        self.depots.get_mut(&depot).is_some_and(|depot| !std::mem::replace(&mut depot.lags, true))
    }

    /// Whether all depots that are there lack what came before, so that no snapshot which builds upon it can be restored.
    pub(super) fn is_base_lost(&self) -> bool {
        let mut there = self.depots.values().filter(|depot| !depot.is_away).peekable();
        there.peek().is_some() && there.all(|depot| depot.lacks_base)
    }

    /// Whether a new delivery could give a depot the manifests that it has skipped.
    pub(super) fn can_fill_gap(&self) -> bool {
        self.keeps_skipped && self.depots.values().any(|depot| depot.can_fill_gap)
    }

    /// Whether any depot is away.
    pub(super) fn has_absent(&self) -> bool {
        self.depots.values().any(|depot| depot.is_away)
    }

    /// The depots that are there.
    pub(super) fn there(&self) -> BTreeSet<DepotId> {
        self.depots.iter().filter(|(_, depot)| !depot.is_away).map(|(id, _)| *id).collect()
    }

    /// Whether no depot is there.
    pub(super) fn is_alone(&self) -> bool {
        self.depots.values().all(|depot| depot.is_away)
    }

    /// The newest place up to which all that are there have the manifests, if any is there and others are not.
    pub(super) fn delivered_but_to_absent(&self) -> Option<u64> {
        let takers = self.depots.values().filter(|depot| !depot.is_away && !depot.lacks_base);
        let kept = takers.map(|depot| depot.kept).min().filter(|_| self.has_absent())?;
        self.over_up_to(kept)
    }

    /// A depot can't be reached, or takes nothing.
    pub(super) fn away(&mut self, depot: DepotId) {
        if let Some(depot) = self.depots.get_mut(&depot) {
            depot.is_away = true;
        }
    }

    /// A depot has signed for packs.
    pub(super) fn signed(&mut self, depot: DepotId, packs: impl IntoIterator<Item = PackId>) {
        if let Some(depot) = self.depots.get_mut(&depot) {
            depot.is_ready = true;
            depot.signed.extend(packs);
            depot.lags = depot.lags && !self.snapshots.values().all(|snapshot| depot.has_signed(snapshot));
        }
    }

    /// A depot keeps a manifest.
    pub(super) fn kept(&mut self, depot: DepotId, sequence: u64) {
        if let Some(depot) = self.depots.get_mut(&depot) {
            depot.kept = depot.kept.max(sequence);
        }
    }

    /// The group has committed a snapshot.
    pub(super) fn committed(&mut self, sequence: u64) {
        if let Some(snapshot) = self.snapshots.get_mut(&sequence) {
            snapshot.commit = Commit::Done;
        }
    }

    /// What can be done now, and was not said before.
    pub(super) fn steps(&mut self) -> Vec<Step> {
        let mut steps = Vec::new();
        steps.extend(self.next_commit().map(Step::Commit));
        for (id, depot) in &mut self.depots {
            steps.extend(depot.next_manifest(&self.snapshots).map(|sequence| Step::Hand(*id, sequence)));
        }
        steps.extend(self.take_delivered().map(Step::Delivered));
        steps
    }

    /// The oldest snapshot that is not committed, if all that keep up have signed for it, and at least one has.
    fn next_commit(&mut self) -> Option<u64> {
        let (sequence, snapshot) = self.snapshots.iter_mut().find(|(_, snapshot)| snapshot.commit != Commit::Done)?;
        let has_signed = |depot: &Depot| depot.has_signed(snapshot);
        let is_ready = self.depots.values().any(has_signed)
            && self.depots.values().all(|depot| depot.is_away || depot.lags || has_signed(depot));
        let is_ready = is_ready || is_active(Mutant::CommitUnsigned);
        if snapshot.commit == Commit::Asked || !is_ready {
            return None;
        }
        snapshot.commit = Commit::Asked;
        Some(*sequence)
    }

    /// The newest snapshot up to a place behind which nothing waits for the group.
    fn over_up_to(&self, kept: u64) -> Option<u64> {
        let is_over = |(sequence, snapshot): (&u64, &Snapshot)| {
            (*sequence <= kept && snapshot.commit == Commit::Done).then_some(*sequence)
        };
        self.snapshots.iter().map_while(is_over).last()
    }

    /// The newest place up to which every depot that can has the manifests, if that is news.
    fn take_delivered(&mut self) -> Option<u64> {
        let takers = || self.depots.values().filter(|depot| !depot.lacks_base);
        if self.keeps_skipped && takers().all(|depot| depot.has_skipped) {
            // The spool has the only copy of the skipped manifests.
            return None;
        }
        let kept = takers().map(|depot| depot.kept);
        let kept = if is_active(Mutant::DeliveredToOne) { kept.max() } else { kept.min() }?;
        let newest = self.over_up_to(kept)?;
        for (_, snapshot) in self.snapshots.extract_if(..=newest, |_, _| true) {
            for depot in self.depots.values_mut() {
                depot.signed.retain(|pack| !snapshot.packs.contains(pack));
            }
        }
        Some(newest)
    }
}

impl Depot {
    fn has_signed(&self, snapshot: &Snapshot) -> bool {
        snapshot.packs.iter().all(|pack| self.signed.contains(pack))
    }

    /// The manifest that it is to be given next: it keeps the one before, and has signed for the packs. One that lacks what came
    /// before goes on with the first that needs none of it.
    fn next_manifest(&mut self, snapshots: &BTreeMap<u64, Snapshot>) -> Option<u64> {
        let mut waiting = snapshots.range(self.handed + 1..);
        let (sequence, snapshot) = waiting.find(|(_, snapshot)| !self.lacks_base || snapshot.stands_alone)?;
        let has_before = self.kept >= self.handed;
        // The snapshot of an unchanged source has no packs, and must not arrive before the depot says that it lacks the base.
        let has_packs = self.is_ready && self.has_signed(snapshot);
        if snapshot.commit != Commit::Done || self.is_away || !has_before || !has_packs {
            return None;
        }
        self.has_skipped |= *sequence > self.handed + 1;
        self.handed = *sequence;
        self.lacks_base = false;
        Some(*sequence)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: DepotId = DepotId([1; 16]);
    const B: DepotId = DepotId([2; 16]);

    fn pack(number: u8) -> PackId {
        PackId([number; 16])
    }

    #[test]
    fn a_snapshot_is_committed_once_all_that_are_there_have_signed_and_then_handed_out() {
        let mut delivery = Delivery::to([A, B], 3);
        delivery.add(4, vec![pack(1), pack(2)], false);
        delivery.signed(A, [pack(1), pack(2)]);
        delivery.signed(B, [pack(1)]);
        assert_eq!(delivery.steps(), []);
        delivery.signed(B, [pack(2)]);
        assert_eq!(delivery.steps(), [Step::Commit(4)]);
        assert_eq!(delivery.steps(), [], "asked for once");
        delivery.committed(4);
        assert_eq!(delivery.steps(), [Step::Hand(A, 4), Step::Hand(B, 4)]);
        delivery.kept(A, 4);
        assert_eq!(delivery.steps(), []);
        delivery.kept(B, 4);
        assert_eq!(delivery.steps(), [Step::Delivered(4)]);
        assert!(delivery.snapshots.is_empty());
    }

    #[test]
    fn a_depot_that_is_away_holds_up_no_commit_and_gets_everything_later() {
        let mut delivery = Delivery::to([A, B], 0);
        delivery.add(1, vec![pack(1)], true);
        delivery.away(A);
        delivery.away(B);
        assert_eq!(delivery.steps(), [], "nobody has it");
        delivery.ready(A, true);
        delivery.signed(A, [pack(1)]);
        assert_eq!(delivery.steps(), [Step::Commit(1)]);
        delivery.committed(1);
        assert_eq!(delivery.steps(), [Step::Hand(A, 1)]);
        delivery.kept(A, 1);
        assert_eq!(delivery.steps(), []);
        delivery.ready(B, true);
        delivery.signed(B, [pack(1)]);
        assert_eq!(delivery.steps(), [Step::Hand(B, 1)]);
        delivery.kept(B, 1);
        assert_eq!(delivery.steps(), [Step::Delivered(1)]);
    }

    #[test]
    fn what_all_that_are_there_have_can_be_let_go_of_though_one_is_away() {
        let mut delivery = Delivery::to([A, B], 0);
        delivery.ready(A, true);
        delivery.ready(B, true);
        for sequence in 1..=2 {
            delivery.add(sequence, vec![], sequence == 1);
        }
        assert_eq!(delivery.delivered_but_to_absent(), None);
        delivery.away(B);
        assert_eq!((delivery.steps(), delivery.delivered_but_to_absent()), (vec![Step::Commit(1)], None));
        delivery.committed(1);
        delivery.steps();
        delivery.kept(A, 1);
        assert_eq!(delivery.delivered_but_to_absent(), Some(1));
        delivery.away(A);
        assert_eq!(delivery.delivered_but_to_absent(), None, "nobody is there who could pass it on");
    }

    #[test]
    fn one_that_is_silent_is_waited_for_only_while_the_courier_wants_it() {
        let mut delivery = Delivery::to([A, B], 0);
        delivery.add(1, vec![pack(1)], true);
        assert_eq!(delivery.behind(), [], "nobody has signed");
        delivery.signed(A, [pack(1)]);
        assert_eq!((delivery.behind(), delivery.steps()), (vec![B], vec![]));
        delivery.away(B);
        assert_eq!(delivery.steps(), [Step::Commit(1)]);
        delivery.heard(B);
        delivery.committed(1);
        delivery.signed(B, [pack(1)]);
        assert_eq!(delivery.steps(), [Step::Hand(A, 1), Step::Hand(B, 1)]);
    }

    #[test]
    fn one_that_lags_holds_up_no_commit_whatever_it_says_until_it_has_caught_up() {
        let mut delivery = Delivery::to([A, B], 0);
        delivery.add(1, vec![pack(1)], true);
        delivery.signed(A, [pack(1)]);
        assert!(delivery.lags(B) && !delivery.lags(B));
        delivery.heard(B);
        assert_eq!(delivery.steps(), [Step::Commit(1)]);
        delivery.committed(1);
        assert_eq!(delivery.steps(), [Step::Hand(A, 1)]);
        delivery.kept(A, 1);
        assert_eq!((delivery.steps(), delivery.delivered_but_to_absent()), (vec![], None), "its share is kept");
        delivery.signed(B, [pack(1)]);
        delivery.add(2, vec![pack(2)], false);
        delivery.signed(A, [pack(2)]);
        assert_eq!(delivery.steps(), [Step::Hand(B, 1)]);
    }

    #[test]
    fn where_nobody_has_what_came_before_a_snapshot_that_stands_alone_goes_first() {
        let mut delivery = Delivery::to([A], 5);
        assert!(!delivery.is_base_lost());
        delivery.ready(A, false);
        assert!(delivery.is_base_lost());
        for (sequence, stands_alone) in [(6, false), (7, true)] {
            delivery.add(sequence, vec![], stands_alone);
            assert_eq!(delivery.steps()[0], Step::Commit(sequence));
            delivery.committed(sequence);
        }
        assert_eq!(delivery.steps(), [Step::Hand(A, 7)]);
        delivery.ready(A, false);
        delivery.kept(A, 7);
        assert!(!delivery.is_base_lost());
        assert_eq!(delivery.steps(), [Step::Delivered(7)]);
    }

    #[test]
    fn a_skipped_snapshot_stays_in_the_spool_while_a_depot_that_is_down_has_its_base() {
        let mut delivery = Delivery { keeps_skipped: true, ..Delivery::to([A], 5) };
        delivery.ready(A, false);
        for (sequence, stands_alone) in [(6, false), (7, true)] {
            delivery.add(sequence, vec![], stands_alone);
            delivery.committed(sequence);
        }
        assert_eq!(delivery.steps(), [Step::Hand(A, 7)]);
        delivery.kept(A, 7);
        assert_eq!((delivery.steps(), delivery.can_fill_gap()), (vec![], false));
        delivery.ready(A, true);
        assert!(delivery.can_fill_gap());
        delivery.keeps_skipped = false;
        assert_eq!(delivery.steps(), [Step::Delivered(7)]);
    }

    #[test]
    fn a_snapshot_without_packs_waits_until_the_depot_says_whether_it_has_the_base() {
        let mut delivery = Delivery::to([A], 1);
        delivery.add(2, vec![], false);
        delivery.committed(2);
        assert_eq!(delivery.steps(), []);
        delivery.ready(A, true);
        assert_eq!(delivery.steps(), [Step::Hand(A, 2)]);
    }

    #[test]
    fn manifests_follow_each_other_and_commits_too() {
        let mut delivery = Delivery::to([A], 0);
        delivery.add(1, vec![pack(1)], true);
        delivery.add(2, vec![], false);
        delivery.signed(A, [pack(1)]);
        assert_eq!(delivery.steps(), [Step::Commit(1)]);
        delivery.committed(1);
        assert_eq!(delivery.steps(), [Step::Commit(2), Step::Hand(A, 1)]);
        delivery.committed(2);
        assert_eq!(delivery.steps(), []);
        delivery.kept(A, 1);
        assert_eq!(delivery.steps(), [Step::Hand(A, 2), Step::Delivered(1)]);
        delivery.kept(A, 2);
        assert_eq!(delivery.steps(), [Step::Delivered(2)]);
    }

    #[test]
    fn one_that_lacks_what_came_before_signs_and_gets_no_manifest_until_a_snapshot_stands_alone() {
        let mut delivery = Delivery::to([A, B], 5);
        delivery.ready(B, false);
        delivery.add(6, vec![pack(6)], false);
        for depot in [A, B] {
            delivery.signed(depot, [pack(6)]);
        }
        assert_eq!(delivery.steps(), [Step::Commit(6)]);
        delivery.committed(6);
        assert_eq!(delivery.steps(), [Step::Hand(A, 6)]);
        delivery.kept(A, 6);
        assert_eq!(delivery.steps(), [Step::Delivered(6)]);
        delivery.add(7, vec![pack(7)], true);
        for depot in [A, B] {
            delivery.signed(depot, [pack(7)]);
        }
        assert_eq!(delivery.steps(), [Step::Commit(7)]);
        delivery.committed(7);
        assert_eq!(delivery.steps(), [Step::Hand(A, 7), Step::Hand(B, 7)]);
    }
}
