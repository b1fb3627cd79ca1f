//! Read-only queries for the receipts that a depot has given and those that are missing.
//!
//! The cluster may lack receipts for packs that a depot holds, because the depot was once marked lost or the cluster
//! lost the receipts. The depot is then asked to sign again.

use std::collections::BTreeSet;

use strongroom_core::id::{DepotId, PackId, SourceId};

use super::choice::{PACKS_LOOKED_AT, held};
use crate::state::catalog::pending::PendingSnapshots;
use crate::state::registry::depots::{DepotRow, DepotState};
use crate::state::{Rows, Unreadable, query, retention};

/// Snapshots that wait and are looked at at once; the next ones are when these are signed for.
const PENDING_LOOKED_AT: usize = 16;
/// Snapshots before the live packs that are checked for stale receipts.
const SNAPSHOTS_SAMPLED: usize = 64;

/// The depots whose word stands that they hold a pack.
pub fn signers_of(rows: &Rows, pack: PackId) -> Result<Vec<DepotId>, Unreadable> {
    let mut signers = Vec::new();
    for (depot, copy) in query::copies(rows, pack)? {
        let stands = |row: DepotRow| row.state != DepotState::Lost && row.generation == copy.generation;
        signers.extend(query::depot(rows, &depot)?.is_some_and(stands).then_some(depot));
    }
    Ok(signers)
}

/// Whether a depot that was lost once has not signed again for all that it holds of a source, as far as some packs tell.
pub fn lacks_receipts(rows: &Rows, source: SourceId, depot: DepotId, row: &DepotRow) -> Result<bool, Unreadable> {
    if row.generation == 0 {
        return Ok(false);
    }
    let looked_at = query::live_packs(rows, source, None, PACKS_LOOKED_AT)?.rows.len();
    Ok(held(rows, source)?.get(&(depot, row.generation)).copied().unwrap_or_default() < looked_at
        || has_stale_receipts(rows, source, depot)?)
}

/// Whether a recent retained snapshot has a pack that the depot signed for only before it was lost, and that another depot
/// can supply. The live packs do not show this once a full snapshot has replaced them.
fn has_stale_receipts(rows: &Rows, source: SourceId, depot: DepotId) -> Result<bool, Unreadable> {
    let last_drop = query::head(rows, &source)?.map_or(0, |head| head.last_drop);
    let collected = retention::tombstones(rows, source)?.collected;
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

/// The places of some snapshots that brought packs which lack copies, and for which a depot has not signed; the oldest first.
/// Nothing lacks copies in a source that is well, so this costs nothing there; elsewhere it looks at a few packs, those that
/// newer snapshots need behind `from`. Asked often enough, each from another place, it tells all.
pub fn unsigned(rows: &Rows, source: SourceId, depot: DepotId, from: PackId) -> Result<Vec<u64>, Unreadable> {
    let has_signed =
        |pack| -> Result<bool, Unreadable> { Ok(query::copies(rows, pack)?.iter().any(|(by, _)| *by == depot)) };
    let mut unsigned = BTreeSet::new();
    // What older snapshots brought and nothing needs any more keeps them waiting, too.
    for ((_, sequence), waiting) in rows.list::<PendingSnapshots>(source.as_bytes(), None, PENDING_LOOKED_AT)? {
        let brought = query::snapshot_packs(rows, &waiting.snapshot)?.unwrap_or_default().added;
        if let Some(first) = brought.first()
            && !has_signed(first.pack)?
        {
            unsigned.insert(sequence);
        }
    }
    if query::head(rows, &source)?.is_some_and(|head| head.unplaced > 0) {
        let mut packs = query::live_packs(rows, source, Some(from), PACKS_LOOKED_AT)?.rows;
        if packs.len() < PACKS_LOOKED_AT {
            packs.extend(query::live_packs(rows, source, None, PACKS_LOOKED_AT)?.rows);
        }
        for (pack, facts) in packs {
            if !facts.is_placed && !has_signed(pack)? {
                unsigned.insert(facts.first);
            }
        }
    }
    Ok(unsigned.into_iter().collect())
}
