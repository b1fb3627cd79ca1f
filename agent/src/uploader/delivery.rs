//! Decides the next steps in delivering a source's snapshots to all of its depots.
//!
//! This is a state machine without a clock or I/O. A spooled snapshot is *delivered* after these steps:
//!
//! 1. Each available depot signs receipts for the packs.
//! 2. The coordinator commits the snapshot.
//! 3. Each depot that can accept the manifest stores it.
//!
//! An unavailable or lagging depot does not block the commit, but delivery waits for that depot. If the spool runs out
//! of space, delivery stops waiting, and the depot later replicates the snapshot from the other depots.
//!
//! A depot may lack the *base*: the snapshot on which the new one builds. Such a depot signs receipts for packs, but
//! can't accept manifests until it has replicated the base from another depot.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_core::id::{DepotId, PackId};
use strongroom_platform::mutant::{Mutant, is_active};

/// An action for the uploader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Step {
    /// Commit the snapshot with this sequence number at the coordinator.
    Commit(u64),
    /// Send the manifest with this sequence number to a depot.
    SendManifest(DepotId, u64),
    /// All snapshots up to this sequence number are delivered.
    Delivered(u64),
}

/// The state of the snapshots that are not yet delivered.
#[derive(Default)]
pub(super) struct Delivery {
    /// The sequence number of the snapshot on which the new snapshots build.
    base: u64,
    /// Whether to keep spooled increments that a depot skipped because it lacked their base snapshot, until that depot
    /// has the base. Set while some other depot still holds the base.
    pub(super) keeps_skipped: bool,
    depots: BTreeMap<DepotId, Depot>,
    snapshots: BTreeMap<u64, Snapshot>,
}

#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts about a depot")]
struct Depot {
    signed: BTreeSet<PackId>,
    /// The newest manifest that was sent to the depot, and the newest that it has stored.
    sent: u64,
    kept: u64,
    is_unavailable: bool,
    lags: bool,
    /// The depot has reported whether it has the base snapshot.
    is_ready: bool,
    lacks_base: bool,
    /// The depot skipped ahead to a full snapshot, so it lacks the manifests that precede that snapshot.
    has_skipped: bool,
    /// The depot skipped manifests because it lacked their base snapshot, and has since received that base.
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
    /// Creates an empty delivery to these depots. All snapshots up to `delivered` are already delivered.
    pub(super) fn to(depots: impl IntoIterator<Item = DepotId>, delivered: u64) -> Self {
        let depot = || Depot { sent: delivered, kept: delivered, ..Depot::default() };
        let depots = depots.into_iter().map(|id| (id, depot())).collect();
        Self { base: delivered, keeps_skipped: false, depots, snapshots: BTreeMap::new() }
    }

    /// Adds a spooled snapshot with its new packs. `stands_alone` means that it needs no earlier snapshot.
    pub(super) fn add(&mut self, sequence: u64, packs: Vec<PackId>, stands_alone: bool) {
        self.snapshots.insert(sequence, Snapshot { packs, stands_alone, commit: Commit::Open });
    }

    /// Records that a depot has accepted the upload, and whether the depot has the base snapshot.
    pub(super) fn ready(&mut self, depot: DepotId, has_base: bool) {
        if let Some(depot) = self.depots.get_mut(&depot) {
            // The base snapshot no longer matters once the depot has been sent a later manifest.
            (depot.is_unavailable, depot.lacks_base) = (false, !has_base && depot.sent == self.base);
            depot.is_ready = true;
            depot.can_fill_gap = has_base && depot.has_skipped;
        }
    }

    /// Marks a depot as available after a message from it.
    pub(super) fn heard(&mut self, depot: DepotId) {
        if let Some(depot) = self.depots.get_mut(&depot) {
            depot.is_unavailable = false;
        }
    }

    /// The available depots that are behind: each has yet to sign for a snapshot that another depot has already signed
    /// for.
    pub(super) fn behind(&self) -> Vec<DepotId> {
        let is_signed = |snapshot: &&Snapshot| self.depots.values().any(|depot| depot.has_signed(snapshot));
        let signed: Vec<&Snapshot> = self.snapshots.values().filter(is_signed).collect();
        let is_behind =
            |depot: &Depot| !depot.is_unavailable && !signed.iter().all(|snapshot| depot.has_signed(snapshot));
        self.depots.iter().filter(|(_, depot)| is_behind(depot)).map(|(id, _)| *id).collect()
    }

    /// Stops waiting for a depot until it has caught up. Returns `false` if it was already marked as lagging.
    pub(super) fn lags(&mut self, depot: DepotId) -> bool {
        self.depots.get_mut(&depot).is_some_and(|depot| !std::mem::replace(&mut depot.lags, true))
    }

    /// Whether all available depots lack the base snapshot, so that no increment of that snapshot can be restored.
    pub(super) fn is_base_lost(&self) -> bool {
        let mut available = self.depots.values().filter(|depot| !depot.is_unavailable).peekable();
        available.peek().is_some() && available.all(|depot| depot.lacks_base)
    }

    /// Whether restarting the upload would let a depot receive the manifests that it skipped while it lacked their base
    /// snapshot.
    pub(super) fn can_fill_gap(&self) -> bool {
        self.keeps_skipped && self.depots.values().any(|depot| depot.can_fill_gap)
    }

    /// Whether any depot is unavailable.
    pub(super) fn has_unavailable(&self) -> bool {
        self.depots.values().any(|depot| depot.is_unavailable)
    }

    /// The available depots.
    pub(super) fn available(&self) -> BTreeSet<DepotId> {
        self.depots.iter().filter(|(_, depot)| !depot.is_unavailable).map(|(id, _)| *id).collect()
    }

    /// Whether no depot is available.
    pub(super) fn all_unavailable(&self) -> bool {
        self.depots.values().all(|depot| depot.is_unavailable)
    }

    /// The highest sequence number whose manifest all available depots have. Returns `None` if no depot is unavailable.
    pub(super) fn delivered_to_available(&self) -> Option<u64> {
        let takers = self.depots.values().filter(|depot| !depot.is_unavailable && !depot.lacks_base);
        let kept = takers.map(|depot| depot.kept).min().filter(|_| self.has_unavailable())?;
        self.committed_up_to(kept)
    }

    /// Records that a depot is unreachable or refuses uploads.
    pub(super) fn mark_unavailable(&mut self, depot: DepotId) {
        if let Some(depot) = self.depots.get_mut(&depot) {
            depot.is_unavailable = true;
        }
    }

    /// Records a depot's receipt for packs.
    pub(super) fn signed(&mut self, depot: DepotId, packs: impl IntoIterator<Item = PackId>) {
        if let Some(depot) = self.depots.get_mut(&depot) {
            depot.is_ready = true;
            depot.signed.extend(packs);
            depot.lags = depot.lags && !self.snapshots.values().all(|snapshot| depot.has_signed(snapshot));
        }
    }

    /// Records that a depot has stored a manifest.
    pub(super) fn kept(&mut self, depot: DepotId, sequence: u64) {
        if let Some(depot) = self.depots.get_mut(&depot) {
            depot.kept = depot.kept.max(sequence);
        }
    }

    /// Records that the coordinator has committed a snapshot.
    pub(super) fn committed(&mut self, sequence: u64) {
        if let Some(snapshot) = self.snapshots.get_mut(&sequence) {
            snapshot.commit = Commit::Done;
        }
    }

    /// Returns the steps that are ready and have not been returned before.
    pub(super) fn steps(&mut self) -> Vec<Step> {
        let mut steps = Vec::new();
        steps.extend(self.next_commit().map(Step::Commit));
        for (id, depot) in &mut self.depots {
            steps.extend(depot.next_manifest(&self.snapshots).map(|sequence| Step::SendManifest(*id, sequence)));
        }
        steps.extend(self.take_delivered().map(Step::Delivered));
        steps
    }

    /// Returns the oldest uncommitted snapshot if it is ready to commit. It is ready when at least one depot has signed
    /// for its packs, and every depot that has not signed is unavailable or lagging.
    fn next_commit(&mut self) -> Option<u64> {
        let (sequence, snapshot) = self.snapshots.iter_mut().find(|(_, snapshot)| snapshot.commit != Commit::Done)?;
        let has_signed = |depot: &Depot| depot.has_signed(snapshot);
        let is_ready = self.depots.values().any(has_signed)
            && self.depots.values().all(|depot| depot.is_unavailable || depot.lags || has_signed(depot));
        let is_ready = is_ready || is_active(Mutant::CommitUnsigned);
        if snapshot.commit == Commit::Asked || !is_ready {
            return None;
        }
        snapshot.commit = Commit::Asked;
        Some(*sequence)
    }

    /// The highest sequence number, at most `kept`, up to which all snapshots are committed.
    fn committed_up_to(&self, kept: u64) -> Option<u64> {
        let is_over = |(sequence, snapshot): (&u64, &Snapshot)| {
            (*sequence <= kept && snapshot.commit == Commit::Done).then_some(*sequence)
        };
        self.snapshots.iter().map_while(is_over).last()
    }

    /// Stops tracking the snapshots whose manifests all depots have stored, and returns the newest of their sequence
    /// numbers. Depots that lack the base snapshot are ignored.
    fn take_delivered(&mut self) -> Option<u64> {
        let takers = || self.depots.values().filter(|depot| !depot.lacks_base);
        if self.keeps_skipped && takers().all(|depot| depot.has_skipped) {
            // Every depot that accepts manifests has skipped some, so the spool has their only copy and must keep them.
            return None;
        }
        let kept = takers().map(|depot| depot.kept);
        let kept = if is_active(Mutant::DeliveredToOne) { kept.max() } else { kept.min() }?;
        let newest = self.committed_up_to(kept)?;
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

    /// The next manifest to send, once the depot has stored the previous manifest and signed for the packs. A depot
    /// that lacks the base snapshot skips ahead to the first full snapshot.
    fn next_manifest(&mut self, snapshots: &BTreeMap<u64, Snapshot>) -> Option<u64> {
        let mut waiting = snapshots.range(self.sent + 1..);
        let (sequence, snapshot) = waiting.find(|(_, snapshot)| !self.lacks_base || snapshot.stands_alone)?;
        let has_before = self.kept >= self.sent;
        // Wait until the depot has reported whether it has the base snapshot. The snapshot of an unchanged source has
        // no packs to wait for, so its manifest would otherwise be sent too early.
        let has_packs = self.is_ready && self.has_signed(snapshot);
        if snapshot.commit != Commit::Done || self.is_unavailable || !has_before || !has_packs {
            return None;
        }
        self.has_skipped |= *sequence > self.sent + 1;
        self.sent = *sequence;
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
    fn snapshot_is_committed_after_all_available_depots_sign_and_then_manifests_are_sent() {
        let mut delivery = Delivery::to([A, B], 3);
        delivery.add(4, vec![pack(1), pack(2)], false);
        delivery.signed(A, [pack(1), pack(2)]);
        delivery.signed(B, [pack(1)]);
        assert_eq!(delivery.steps(), []);
        delivery.signed(B, [pack(2)]);
        assert_eq!(delivery.steps(), [Step::Commit(4)]);
        assert_eq!(delivery.steps(), [], "asked for once");
        delivery.committed(4);
        assert_eq!(delivery.steps(), [Step::SendManifest(A, 4), Step::SendManifest(B, 4)]);
        delivery.kept(A, 4);
        assert_eq!(delivery.steps(), []);
        delivery.kept(B, 4);
        assert_eq!(delivery.steps(), [Step::Delivered(4)]);
        assert!(delivery.snapshots.is_empty());
    }

    #[test]
    fn unavailable_depot_does_not_block_a_commit_and_catches_up_later() {
        let mut delivery = Delivery::to([A, B], 0);
        delivery.add(1, vec![pack(1)], true);
        delivery.mark_unavailable(A);
        delivery.mark_unavailable(B);
        assert_eq!(delivery.steps(), [], "no depot has the packs");
        delivery.ready(A, true);
        delivery.signed(A, [pack(1)]);
        assert_eq!(delivery.steps(), [Step::Commit(1)]);
        delivery.committed(1);
        assert_eq!(delivery.steps(), [Step::SendManifest(A, 1)]);
        delivery.kept(A, 1);
        assert_eq!(delivery.steps(), []);
        delivery.ready(B, true);
        delivery.signed(B, [pack(1)]);
        assert_eq!(delivery.steps(), [Step::SendManifest(B, 1)]);
        delivery.kept(B, 1);
        assert_eq!(delivery.steps(), [Step::Delivered(1)]);
    }

    #[test]
    fn snapshots_that_all_available_depots_have_can_be_dropped() {
        let mut delivery = Delivery::to([A, B], 0);
        delivery.ready(A, true);
        delivery.ready(B, true);
        for sequence in 1..=2 {
            delivery.add(sequence, vec![], sequence == 1);
        }
        assert_eq!(delivery.delivered_to_available(), None);
        delivery.mark_unavailable(B);
        assert_eq!((delivery.steps(), delivery.delivered_to_available()), (vec![Step::Commit(1)], None));
        delivery.committed(1);
        delivery.steps();
        delivery.kept(A, 1);
        assert_eq!(delivery.delivered_to_available(), Some(1));
        delivery.mark_unavailable(A);
        assert_eq!(delivery.delivered_to_available(), None, "no depot is available to replicate from");
    }

    #[test]
    fn unresponsive_depot_blocks_a_commit_until_it_is_marked_unavailable() {
        let mut delivery = Delivery::to([A, B], 0);
        delivery.add(1, vec![pack(1)], true);
        assert_eq!(delivery.behind(), [], "no depot has signed");
        delivery.signed(A, [pack(1)]);
        assert_eq!((delivery.behind(), delivery.steps()), (vec![B], vec![]));
        delivery.mark_unavailable(B);
        assert_eq!(delivery.steps(), [Step::Commit(1)]);
        delivery.heard(B);
        delivery.committed(1);
        delivery.signed(B, [pack(1)]);
        assert_eq!(delivery.steps(), [Step::SendManifest(A, 1), Step::SendManifest(B, 1)]);
    }

    #[test]
    fn lagging_depot_does_not_block_commits_until_it_has_caught_up() {
        let mut delivery = Delivery::to([A, B], 0);
        delivery.add(1, vec![pack(1)], true);
        delivery.signed(A, [pack(1)]);
        assert!(delivery.lags(B) && !delivery.lags(B));
        delivery.heard(B);
        assert_eq!(delivery.steps(), [Step::Commit(1)]);
        delivery.committed(1);
        assert_eq!(delivery.steps(), [Step::SendManifest(A, 1)]);
        delivery.kept(A, 1);
        assert_eq!((delivery.steps(), delivery.delivered_to_available()), (vec![], None), "kept for the lagging depot");
        delivery.signed(B, [pack(1)]);
        delivery.add(2, vec![pack(2)], false);
        delivery.signed(A, [pack(2)]);
        assert_eq!(delivery.steps(), [Step::SendManifest(B, 1)]);
    }

    #[test]
    fn full_snapshot_is_sent_first_if_no_depot_has_the_base() {
        let mut delivery = Delivery::to([A], 5);
        assert!(!delivery.is_base_lost());
        delivery.ready(A, false);
        assert!(delivery.is_base_lost());
        for (sequence, stands_alone) in [(6, false), (7, true)] {
            delivery.add(sequence, vec![], stands_alone);
            assert_eq!(delivery.steps()[0], Step::Commit(sequence));
            delivery.committed(sequence);
        }
        assert_eq!(delivery.steps(), [Step::SendManifest(A, 7)]);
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
        assert_eq!(delivery.steps(), [Step::SendManifest(A, 7)]);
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
        assert_eq!(delivery.steps(), [Step::SendManifest(A, 2)]);
    }

    #[test]
    fn commits_and_manifests_are_sent_in_order() {
        let mut delivery = Delivery::to([A], 0);
        delivery.add(1, vec![pack(1)], true);
        delivery.add(2, vec![], false);
        delivery.signed(A, [pack(1)]);
        assert_eq!(delivery.steps(), [Step::Commit(1)]);
        delivery.committed(1);
        assert_eq!(delivery.steps(), [Step::Commit(2), Step::SendManifest(A, 1)]);
        delivery.committed(2);
        assert_eq!(delivery.steps(), []);
        delivery.kept(A, 1);
        assert_eq!(delivery.steps(), [Step::SendManifest(A, 2), Step::Delivered(1)]);
        delivery.kept(A, 2);
        assert_eq!(delivery.steps(), [Step::Delivered(2)]);
    }

    #[test]
    fn depot_without_the_base_signs_but_gets_no_manifest_until_a_full_snapshot() {
        let mut delivery = Delivery::to([A, B], 5);
        delivery.ready(B, false);
        delivery.add(6, vec![pack(6)], false);
        for depot in [A, B] {
            delivery.signed(depot, [pack(6)]);
        }
        assert_eq!(delivery.steps(), [Step::Commit(6)]);
        delivery.committed(6);
        assert_eq!(delivery.steps(), [Step::SendManifest(A, 6)]);
        delivery.kept(A, 6);
        assert_eq!(delivery.steps(), [Step::Delivered(6)]);
        delivery.add(7, vec![pack(7)], true);
        for depot in [A, B] {
            delivery.signed(depot, [pack(7)]);
        }
        assert_eq!(delivery.steps(), [Step::Commit(7)]);
        delivery.committed(7);
        assert_eq!(delivery.steps(), [Step::SendManifest(A, 7), Step::SendManifest(B, 7)]);
    }
}
