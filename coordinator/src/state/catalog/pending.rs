//! Tracks *pending* snapshots: those that are committed, but need more copies before they are protected.
//!
//! Each pending snapshot has a count of its packs that lack enough compliant copies. When a pack gets its last required
//! copy, the count drops for every snapshot that uses the pack. At zero, the snapshot is protected.
//!
//! Which copies suffice can change: the backup policy or a jurisdiction's countries may be edited, or a depot may be
//! lost. A source's packs are then re-evaluated once, at its next snapshot commit or receipt.

use serde::{Deserialize, Serialize};
use strongroom_core::id::{SnapshotId, SourceId};

use crate::state::base::context::Context;
use crate::state::base::counters::Counter;
use crate::state::base::outcome::{Fault, ResourceKind};
use crate::state::base::tables::tables;
use crate::state::catalog::copies::CopyCheck;
use crate::state::catalog::heads::{HeadRow, SnapshotRow, Snapshots};
use crate::state::catalog::packs::{LivePacks, PACKS_LIVE_MAX, PackRow, Packs};

/// Maximum number of snapshots per source that are tracked while they wait for copies: ten days' worth at one snapshot
/// every 15 minutes. Beyond that, the oldest is no longer tracked, and stays marked as durable rather than protected.
pub const PENDING_MAX: usize = 1_024;

/// Maximum number of rows that `recheck_packs` and [`PlacedPacks::settle`] write: one per live pack, and two per
/// pending snapshot.
pub(crate) const ROWS_RECHECKED_MAX: usize = PACKS_LIVE_MAX + 2 * PENDING_MAX;

tables! {
    /// The snapshots of each source that wait for copies, by sequence number.
    PendingSnapshots = PENDING_SNAPSHOTS: (SourceId, u64) => PendingRow;
}

/// A snapshot that waits for copies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingRow {
    /// The snapshot.
    pub snapshot: SnapshotId,
    /// Number of its packs that lack enough compliant copies.
    pub missing: u32,
}

/// Records that a source's newest snapshot needs more copies before it is protected.
pub(crate) fn wait(
    cx: &mut Context<'_>,
    source: SourceId,
    snapshot: SnapshotId,
    head: &mut HeadRow,
) -> Result<(), Fault> {
    cx.put::<PendingSnapshots>(&(source, head.sequence), &PendingRow { snapshot, missing: head.unplaced })?;
    head.pending = head.pending.saturating_add(1);
    if usize::try_from(head.pending).unwrap_or(usize::MAX) > PENDING_MAX {
        for (key, _) in cx.change.list_before::<PendingSnapshots>(source.as_bytes(), None, 1)? {
            cx.change.remove::<PendingSnapshots>(&key);
            head.pending = head.pending.saturating_sub(1);
        }
    }
    Ok(())
}

/// For each pack that has just got its last required copy, the range of heads that list it.
#[derive(Default)]
pub(crate) struct PlacedPacks {
    starts: Vec<u64>,
    ends: Vec<u64>,
}

impl PlacedPacks {
    /// Records that a pack has reached enough copies.
    pub(in crate::state) fn note(&mut self, pack: &PackRow) {
        self.starts.push(pack.since);
        self.ends.push(pack.dropped.unwrap_or(u64::MAX));
    }

    /// Subtracts the packs that now have enough copies from each pending snapshot's `missing` count. A snapshot whose
    /// count reaches zero is marked as protected. Writes at most two rows for each of [`PENDING_MAX`] snapshots.
    pub(in crate::state) fn settle(
        mut self,
        cx: &mut Context<'_>,
        source: SourceId,
        head: &mut HeadRow,
    ) -> Result<(), Fault> {
        if self.starts.is_empty() || head.pending == 0 {
            return Ok(());
        }
        self.starts.sort_unstable();
        self.ends.sort_unstable();
        for (key, row) in cx.change.list_before::<PendingSnapshots>(source.as_bytes(), None, PENDING_MAX)? {
            // Read the pending snapshot's row again, because `recheck_packs` may have changed or removed it earlier in
            // this command.
            let Some(row) = cx.change.get::<PendingSnapshots>(&key)?.filter(|now| now.snapshot == row.snapshot) else {
                continue;
            };
            let up_to = |places: &[u64]| places.partition_point(|place| *place <= key.1);
            let relieved = u32::try_from(up_to(&self.starts) - up_to(&self.ends)).unwrap_or(u32::MAX);
            if relieved > 0 {
                set(cx, key, PendingRow { missing: row.missing.saturating_sub(relieved), ..row }, head)?;
            }
        }
        Ok(())
    }
}

/// Rechecks whether each pack in a source's newest manifest head has enough copies under the current backup policy and
/// placement rules.
///
/// A pending snapshot's `missing` count is recomputed if no later head dropped a pack. Any other pending snapshot is no
/// longer tracked and stays marked as durable, because it may need packs that the newest head doesn't list.
///
/// Touches at most [`PACKS_LIVE_MAX`] packs and [`PENDING_MAX`] snapshots.
pub(crate) fn recheck_packs(
    cx: &mut Context<'_>,
    checker: &mut CopyCheck,
    source: SourceId,
    head: &mut HeadRow,
) -> Result<(), Fault> {
    let mut unplaced_since = Vec::new();
    for ((_, pack), ()) in cx.change.list_before::<LivePacks>(source.as_bytes(), None, PACKS_LIVE_MAX)? {
        let row = cx.need::<Packs>(&pack, ResourceKind::Pack)?;
        let is_placed = checker.is_placed(cx, pack)?;
        if !is_placed {
            unplaced_since.push(row.since);
        }
        if row.is_placed != is_placed {
            cx.put::<Packs>(&pack, &PackRow { is_placed, ..row })?;
        }
    }
    unplaced_since.sort_unstable();
    head.unplaced = u32::try_from(unplaced_since.len()).unwrap_or(u32::MAX);
    for (key, row) in cx.change.list_before::<PendingSnapshots>(source.as_bytes(), None, PENDING_MAX)? {
        if key.1 < head.last_drop {
            cx.change.remove::<PendingSnapshots>(&key);
            head.pending = head.pending.saturating_sub(1);
        } else {
            let missing = unplaced_since.partition_point(|since| *since <= key.1);
            set(cx, key, PendingRow { missing: u32::try_from(missing).unwrap_or(u32::MAX), ..row }, head)?;
        }
    }
    Ok(())
}

/// Stores how many of a pending snapshot's packs still lack copies. At zero, the snapshot is marked as protected and is
/// no longer pending.
fn set(cx: &mut Context<'_>, key: (SourceId, u64), row: PendingRow, head: &mut HeadRow) -> Result<(), Fault> {
    if row.missing > 0 {
        return cx.put::<PendingSnapshots>(&key, &row);
    }
    let snapshot = cx.need::<Snapshots>(&row.snapshot, ResourceKind::Snapshot)?;
    let protected_ms = Some(cx.now_ms);
    cx.put::<Snapshots>(&row.snapshot, &SnapshotRow { protected_ms, ..snapshot })?;
    cx.count_up(Counter::SnapshotsProtected)?;
    cx.change.remove::<PendingSnapshots>(&key);
    head.pending = head.pending.saturating_sub(1);
    Ok(())
}
