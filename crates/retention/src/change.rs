//! The changes to a source's retention that go through the coordinator's log.

use serde::{Deserialize, Serialize};
use strongroom_core::time::WallTime;

use crate::Sequences;
use crate::holds::{HoldReason, Scope};
use crate::order::Tombstones;

/// The most snapshots that one change forgets, collects or dates.
pub const BATCH_MAX: usize = 4_096;

/// A change to one source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// Applies its retention from now on.
    Activate {
        /// Whether it was just registered, and so gets the default quota.
        is_new: bool,
    },
    /// Moves snapshots into the trash.
    Forget {
        /// The snapshots.
        sequences: Sequences,
        /// The version of the policy whose rules selected them; `None` if an operator did.
        policy_version: Option<u32>,
    },
    /// Takes snapshots out of the trash.
    Undo(Sequences),
    /// Ends a pause of its deletions.
    Resume,
    /// Adds a hold, and takes what it covers out of the trash.
    AddHold {
        /// The hold's id.
        id: u32,
        /// What it covers.
        scope: Scope,
        /// Why.
        reason: HoldReason,
    },
    /// Releases a hold.
    ReleaseHold {
        /// The hold's id.
        id: u32,
        /// Why.
        reason: HoldReason,
    },
    /// Expires the trash that is due, and orders the deletion of packs that are no longer needed.
    Collect,
    /// Orders the deletion of everything of a removed source.
    Erase,
    /// Records when snapshots were taken that a rebuilt coordinator dates to the time of the rebuild.
    CorrectTimes(Vec<(u64, WallTime)>),
    /// Restores the tombstones of a room's depot to a coordinator that has lost them.
    Import(Tombstones),
}

impl Change {
    /// The changes that forget these snapshots.
    pub fn forgetting(sequences: &[u64], policy_version: Option<u32>) -> impl Iterator<Item = Self> {
        let batch = move |batch: &[u64]| Self::Forget { sequences: batch.iter().copied().collect(), policy_version };
        sequences.chunks(BATCH_MAX).map(batch)
    }
}
