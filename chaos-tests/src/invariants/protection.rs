//! A snapshot reported as protected stays protected and has all its receipts. A snapshot with all its receipts is
//! protected.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_coordinator::state::catalog::copies::PackCopies;
use strongroom_coordinator::state::catalog::heads::{Heads, SnapshotRow};
use strongroom_coordinator::state::catalog::pending::PendingSnapshots;
use strongroom_coordinator::state::catalog::receipts::Receipts;
use strongroom_coordinator::state::{Rows, Unreadable, query};
use strongroom_core::id::{DepotId, PackId, SnapshotId};

use super::InvariantViolation;

/// Number of copies that the backup policy requires, each in its own region.
const COPIES: usize = 2;
/// An upper bound on the number of depots.
const DEPOTS_MAX: usize = 16;

#[derive(Default)]
pub(crate) struct Protection {
    /// The packs that each snapshot needs, and whether the snapshot was reported as protected.
    snapshots: BTreeMap<SnapshotId, (BTreeSet<PackId>, bool)>,
    receipts: BTreeMap<PackId, BTreeSet<DepotId>>,
}

impl Protection {
    /// Records an acknowledged snapshot commit, and whether the snapshot was reported as protected.
    pub(crate) fn committed(&mut self, snapshot: SnapshotId, packs: BTreeSet<PackId>, is_protected: bool) {
        self.snapshots.insert(snapshot, (packs, is_protected));
    }

    /// Records that the coordinator has accepted a depot's receipt for `packs`.
    pub(crate) fn receipted(&mut self, packs: &[PackId], depot: DepotId) {
        for pack in packs {
            self.receipts.entry(*pack).or_default().insert(depot);
        }
    }

    pub(super) fn check_final(&self, rows: &Rows) -> Result<(), InvariantViolation> {
        for (snapshot, (packs, was_protected)) in &self.snapshots {
            let judged = self.check_snapshot(rows, snapshot, packs, *was_protected);
            if let Some(seen) = judged.map_err(|error| InvariantViolation::new("protection", format!("{error:?}")))? {
                return Err(InvariantViolation::new("protection", format!("{snapshot:?} {seen}")));
            }
        }
        Ok(())
    }

    fn check_snapshot(
        &self,
        rows: &Rows,
        snapshot: &SnapshotId,
        packs: &BTreeSet<PackId>,
        was_protected: bool,
    ) -> Result<Option<&'static str>, Unreadable> {
        let Some(row) = query::snapshot(rows, snapshot)? else { return Ok(Some("was taken, and is gone")) };
        let is_protected = row.protected_ms.is_some();
        if was_protected && !is_protected {
            return Ok(Some("was protected, and is not any more"));
        }
        let receipt_count = |pack| self.receipts.get(pack).map_or(0, BTreeSet::len);
        if !is_protected {
            let has_all = packs.iter().all(|pack| receipt_count(pack) >= COPIES);
            let fails = has_all && !has_stopped_waiting(rows, row)?;
            return Ok(fails.then_some("has all of its receipts, and is not protected"));
        }
        for pack in packs {
            let copies = rows.list::<PackCopies>(pack.as_bytes(), None, DEPOTS_MAX)?;
            let mut receipts = 0;
            for ((_, depot), copy) in &copies {
                receipts += usize::from(rows.get::<Receipts>(&(*depot, copy.receipt))?.is_some());
            }
            if receipts < COPIES {
                return Ok(Some("is protected, and lacks a receipt"));
            }
        }
        Ok(None)
    }
}

/// Whether the coordinator has stopped waiting for a snapshot to become protected. After a policy change, the
/// coordinator gives up on an unprotected snapshot if a later full snapshot has replaced its packs. That snapshot stays
/// merely captured.
fn has_stopped_waiting(rows: &Rows, row: SnapshotRow) -> Result<bool, Unreadable> {
    let place = (row.source, row.facts.sequence);
    let is_followed = rows.get::<Heads>(&row.source)?.is_some_and(|head| head.last_drop > row.facts.sequence);
    Ok(is_followed && rows.get::<PendingSnapshots>(&place)?.is_none())
}
