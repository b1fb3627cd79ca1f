//! A source's forgotten snapshots: the trash, its expiry, and the packs that no snapshot needs any more.
//!
//! A snapshot needs the packs that were added from the start of its chain up to itself. So the packs of a snapshot can be
//! deleted once it and all later snapshots of its chain have expired.

use serde::{Deserialize, Serialize};
use strongroom_core::time::WallTime;

use crate::guard::Now;
use crate::order::Tombstones;
use crate::{HOUR_MS, Sequences, elapsed_ms};

/// The trash period unless an operator sets another.
pub const TRASH_MS_DEFAULT: u64 = 72 * HOUR_MS;

/// How long the snapshots that a shorter retention drops stay in the trash, unless its period is below the default.
#[doc(hidden)]
pub const DROPPED_TRASH_MS: u64 = 30 * 24 * HOUR_MS;

/// The audit action for a retention that was shortened. Its object is the source's id.
#[doc(hidden)]
pub const SHORTENED_ACTION: &str = "retention.shorten";
/// The backups that must follow before the trash of a stopped room expires by the wall clock.
pub const LATER_BACKUPS: u64 = 3;

/// Snapshots that were forgotten together.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrashBatch {
    /// The snapshots.
    pub sequences: Sequences,
    /// When their trash period starts: when they were forgotten, or later for those that a shorter retention dropped.
    pub forgotten: Now,
    /// The source's newest snapshot at that time.
    pub newest: u64,
}

/// The circumstances in which the trash is examined.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Expiry {
    /// The time.
    pub now: Now,
    /// The trash period.
    pub trash_ms: u64,
    /// The source's newest snapshot.
    pub newest: u64,
    /// Whether the source was removed.
    pub is_removed: bool,
}

impl TrashBatch {
    /// The time and the number of backups that must still pass.
    pub fn remaining(&self, Expiry { now, trash_ms, newest, is_removed }: Expiry) -> (u64, u64) {
        let in_cluster_time = trash_ms.saturating_sub(now.cluster_ms.saturating_sub(self.forgotten.cluster_ms));
        if in_cluster_time == 0 {
            return (0, 0);
        }
        if !now.is_stopped_room {
            return (in_cluster_time.saturating_add(self.forgotten.cluster_ms.saturating_sub(now.cluster_ms)), 0);
        }
        // A removed source has no later backups, so those of other sources count.
        let (before, after) =
            if is_removed { (self.forgotten.snapshots, now.snapshots) } else { (self.newest, newest) };
        let backups = LATER_BACKUPS.saturating_sub(after.saturating_sub(before));
        let until_start = elapsed_ms(now.wall, self.forgotten.wall);
        (trash_ms.saturating_sub(elapsed_ms(self.forgotten.wall, now.wall)).saturating_add(until_start), backups)
    }
}

/// Where a source's chains start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chains {
    /// The full snapshots.
    pub starts: Sequences,
    /// The snapshot up to which they are known.
    pub known: u64,
}

/// A source's forgotten snapshots.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deletions {
    /// Increases with every change.
    pub version: u64,
    /// Those that can be brought back, the oldest batch first.
    pub trash: Vec<TrashBatch>,
    /// Those that can't.
    pub expired: Sequences,
    /// The expired ones whose packs depots are to delete.
    pub collected: Sequences,
    /// The snapshots that were last brought back, and when.
    pub restored: Option<(Sequences, WallTime)>,
    /// When the source was erased.
    pub erased: Option<WallTime>,
}

impl Deletions {
    /// The snapshots in the trash.
    pub fn in_trash(&self) -> Sequences {
        self.trash.iter().flat_map(|batch| batch.sequences.ranges()).copied().collect::<Vec<_>>().into()
    }

    /// What readers and depots need to know.
    pub fn tombstones(&self) -> Tombstones {
        Tombstones { forgotten: self.expired.union(&self.in_trash()), collected: self.collected.clone() }
    }

    /// Moves snapshots into the trash, unless they are forgotten already.
    pub fn forget(&mut self, sequences: &Sequences, now: Now, newest: u64) {
        let sequences = sequences.without(&self.tombstones().forgotten);
        if !sequences.is_empty() {
            self.trash.push(TrashBatch { sequences, forgotten: now, newest });
        }
    }

    /// Takes snapshots out of the trash.
    pub fn restore(&mut self, sequences: &Sequences) {
        for batch in &mut self.trash {
            batch.sequences = batch.sequences.without(sequences);
        }
        self.trash.retain(|batch| !batch.sequences.is_empty());
    }

    /// Expires what has been in the trash for long enough.
    pub fn expire(&mut self, expiry: Expiry) {
        for batch in self.trash.extract_if(.., |batch| batch.remaining(expiry) == (0, 0)) {
            self.expired = self.expired.union(&batch.sequences);
        }
    }

    /// The expired snapshots whose packs are not needed, and are not collected yet.
    pub fn collectable(&self, chains: &Chains, expiry: Expiry) -> Sequences {
        let unneeded = self.expired.ranges().iter().filter_map(|&(first, last)| {
            if last == expiry.newest {
                return (expiry.is_removed && last <= chains.known).then_some((first, last));
            }
            let next = last.checked_add(1).filter(|next| *next <= chains.known)?;
            Some((first, chains.starts.floor(next)?.checked_sub(1)?))
        });
        Sequences::from(unneeded.collect::<Vec<_>>()).without(&self.collected)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn expiry(cluster_hours: u64, wall_hours: u64, newest: u64, is_stopped_room: bool) -> Expiry {
        let wall = crate::later(WallTime(0), wall_hours * HOUR_MS);
        let now = Now { cluster_ms: cluster_hours * HOUR_MS, wall, snapshots: newest, recoveries: 0, is_stopped_room };
        Expiry { now, trash_ms: TRASH_MS_DEFAULT, newest, is_removed: false }
    }

    #[test]
    fn the_trash_expires_in_cluster_time_and_in_a_stopped_room_after_three_backups() {
        let expires = |expiry_then: Expiry| {
            let mut deletions = Deletions::default();
            deletions.forget(&Sequences::range(1, 2), expiry(0, 0, 5, false).now, 5);
            deletions.expire(expiry_then);
            deletions.trash.is_empty()
        };
        assert!(expires(expiry(72, 0, 5, false)) && !expires(expiry(71, 90_000, 99, false)));
        assert!(expires(expiry(0, 72, 8, true)));
        assert!(!expires(expiry(0, 90_000, 7, true)) && !expires(expiry(0, 71, 99, true)));
    }

    proptest! {
        #[test]
        fn exactly_the_packs_that_no_snapshot_needs_are_collectable(
            snapshots in prop::collection::vec((prop::bool::weighted(0.25), prop::bool::weighted(0.7)), 1..30),
            is_removed: bool,
        ) {
            let newest = snapshots.len() as u64;
            let numbered = || (1..=newest).zip(&snapshots);
            let starts: Sequences = numbered().filter(|(at, it)| *at == 1 || it.0).map(|(at, _)| at).collect();
            let expired: Sequences =
                numbered().filter(|(at, it)| it.1 && (is_removed || *at < newest)).map(|(at, _)| at).collect();
            let kept = (1..=newest).filter(|at| !expired.contains(*at));
            let needed: Sequences = kept.flat_map(|at| starts.floor(at).unwrap()..=at).collect();
            let (deletions, chains) = (Deletions { expired, ..Deletions::default() }, Chains { starts, known: newest });
            let collectable = deletions.collectable(&chains, Expiry { is_removed, ..expiry(0, 0, newest, false) });
            prop_assert_eq!(collectable, Sequences::range(1, newest).without(&needed));
        }
    }
}
