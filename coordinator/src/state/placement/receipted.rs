//! Read-only queries for the receipts that a depot has given and those that are missing.
//!
//! The cluster may lack receipts for packs that a depot holds, because the depot was once marked lost or the cluster
//! lost the receipts. The depot is then asked to sign again.

use std::collections::BTreeSet;

use strongroom_core::id::{DepotId, PackId, SourceId};

use super::choice::{LIVE_PACKS_SAMPLED, held};
use crate::state::catalog::pending::PendingSnapshots;
use crate::state::catalog::retention::tombstones;
use crate::state::registry::depots::{DepotRow, DepotState};
use crate::state::{Rows, Unreadable, query};

/// Number of snapshots still waiting for copies that one call checks for missing receipts. Later snapshots are checked
/// once the earlier ones have their receipts.
const PENDING_SAMPLED: usize = 16;
/// Number of older snapshots that are checked for receipts from before a depot was marked as lost. The check goes back
/// from the newest snapshot that dropped a pack.
const SNAPSHOTS_SAMPLED: usize = 64;

/// The depots that have a valid receipt for a pack.
pub fn signers_of(rows: &Rows, pack: PackId) -> Result<Vec<DepotId>, Unreadable> {
    let mut signers = Vec::new();
    for (depot, copy) in query::copies(rows, pack)? {
        let stands = |row: DepotRow| row.state != DepotState::Lost && row.generation == copy.generation;
        signers.extend(query::depot(rows, &depot)?.is_some_and(stands).then_some(depot));
    }
    Ok(signers)
}

/// Whether a depot that was once marked as lost still lacks new receipts for a source, judging by a sample of packs.
pub fn lacks_receipts(rows: &Rows, source: SourceId, depot: DepotId, row: &DepotRow) -> Result<bool, Unreadable> {
    if row.generation == 0 {
        return Ok(false);
    }
    let looked_at = query::live_packs(rows, source, None, LIVE_PACKS_SAMPLED)?.rows.len();
    Ok(held(rows, source)?.get(&(depot, row.generation)).copied().unwrap_or_default() < looked_at
        || has_stale_receipts(rows, source, depot)?)
}

/// Whether a recent retained snapshot has a pack with a stale receipt from this depot, and another depot can supply
/// that pack. A receipt is stale if it predates the depot being marked as lost. Checking only the newest snapshot would
/// miss packs that a full snapshot has replaced.
fn has_stale_receipts(rows: &Rows, source: SourceId, depot: DepotId) -> Result<bool, Unreadable> {
    let last_drop = query::head(rows, &source)?.map_or(0, |head| head.last_drop);
    let collected = tombstones(rows, source)?.collected;
    for (id, row) in query::snapshots(rows, source, Some(last_drop), SNAPSHOTS_SAMPLED)?.rows {
        let added = query::snapshot_packs(rows, &id)?.unwrap_or_default().added;
        let Some(first) = added.first().filter(|_| !collected.contains(row.facts.sequence)) else { continue };
        let signers = signers_of(rows, first.pack)?;
        let has_signed = query::copies(rows, first.pack)?.iter().any(|(by, _)| *by == depot);
        if has_signed && !signers.is_empty() && !signers.contains(&depot) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The sequence numbers, ascending, of the snapshots that need receipts from this depot. Such a snapshot added a pack
/// that has too few copies, and the depot has not signed for that pack.
///
/// For a healthy source no pack lacks copies, so no packs are read. Otherwise a few of the newest snapshot's packs are
/// sampled, starting after `from`. Repeated calls with different values of `from` find all such snapshots.
pub fn unsigned(rows: &Rows, source: SourceId, depot: DepotId, from: PackId) -> Result<Vec<u64>, Unreadable> {
    let has_signed =
        |pack| -> Result<bool, Unreadable> { Ok(query::copies(rows, pack)?.iter().any(|(by, _)| *by == depot)) };
    let mut unsigned = BTreeSet::new();
    // An older snapshot stays pending while the packs that it added lack copies, even if the newest snapshot no longer
    // lists those packs.
    for ((_, sequence), waiting) in rows.list::<PendingSnapshots>(source.as_bytes(), None, PENDING_SAMPLED)? {
        let added_packs = query::snapshot_packs(rows, &waiting.snapshot)?.unwrap_or_default().added;
        if let Some(first) = added_packs.first()
            && !has_signed(first.pack)?
        {
            unsigned.insert(sequence);
        }
    }
    if query::head(rows, &source)?.is_some_and(|head| head.unplaced > 0) {
        let mut packs = query::live_packs(rows, source, Some(from), LIVE_PACKS_SAMPLED)?.rows;
        if packs.len() < LIVE_PACKS_SAMPLED {
            packs.extend(query::live_packs(rows, source, None, LIVE_PACKS_SAMPLED)?.rows);
        }
        for (pack, facts) in packs {
            if !facts.is_placed && !has_signed(pack)? {
                unsigned.insert(facts.first);
            }
        }
    }
    Ok(unsigned.into_iter().collect())
}
