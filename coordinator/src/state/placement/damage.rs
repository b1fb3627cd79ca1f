//! Read-only queries about damaged copies, and about the files that a depot must have.

use std::collections::BTreeSet;

use strongroom_core::id::{DepotId, SnapshotId, SourceId};
use strongroom_core::receipt::CONFIRMS_MANIFESTS;
use strongroom_retention::Sequences;
use strongroom_retention::integrity::{Confirmed, ConfirmedPage, CopyState, Extent};

use super::{is_protected, snapshot_holders};
use crate::state::catalog::damage::{DamagedCopies, damaged_in, has_confirmed, uncollected};
use crate::state::catalog::heads::SnapshotRow;
use crate::state::catalog::holdings::holdings;
use crate::state::catalog::packs::PACKS_PER_COMMIT_MAX;
use crate::state::catalog::retention::tombstones;
use crate::state::catalog::retention::{newest, snapshot_at};
use crate::state::query::PAGE_ROWS_MAX;
use crate::state::{Rows, Unreadable, query};

/// Maximum number of snapshots examined for one page.
const PAGE_SNAPSHOTS: usize = 512;

/// The effect of damaged copies on a source's retained snapshots.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Impact {
    /// The snapshots without an intact copy, ascending.
    pub unrestorable: Vec<u64>,
    /// The number of snapshots that have a damaged copy and are still restorable, but have too few intact copies.
    pub degraded: u64,
    /// The depots with a damaged copy of an unrestorable or degraded snapshot.
    pub depots: BTreeSet<DepotId>,
    /// The depots that have not finished a requested check.
    pub checking: Vec<DepotId>,
}

/// The effect of damaged copies on a source's snapshots; `None` if no copy is damaged or waits for a check.
pub fn impact(rows: &Rows, source: SourceId) -> Result<Option<Impact>, Unreadable> {
    let Some(copies) = rows.get::<DamagedCopies>(&source)? else { return Ok(None) };
    let checking = copies.iter().filter(|(_, copy)| copy.state.request.is_some()).map(|(depot, _)| *depot).collect();
    let affected = copies.values().fold(Sequences::default(), |all, copy| all.union(&copy.affected));
    let retained = uncollected(rows, source)?.without(&tombstones(rows, source)?.forgotten);
    let mut impact = Impact { checking, ..Impact::default() };
    for sequence in retained.within(&affected).numbers() {
        let depots = damaged_in(rows, source, sequence)?;
        let Some((id, row)) = snapshot_at(rows, source, sequence)?.filter(|_| !depots.is_empty()) else { continue };
        if snapshot_holders(rows, &id, &row)?.is_empty() {
            impact.unrestorable.push(sequence);
        } else if is_protected(rows, &id, &row)? {
            continue;
        } else {
            impact.degraded += 1;
        }
        impact.depots.extend(depots);
    }
    Ok(Some(impact))
}

/// The depots whose copy of a snapshot needs a corrupt or missing file.
pub fn damaged_holders(rows: &Rows, source: SourceId, sequence: u64) -> Result<Vec<DepotId>, Unreadable> {
    damaged_in(rows, source, sequence)
}

/// The damaged copies that clients see. After a recovery from older state, the catalog can have the receipts of a copy
/// that its depot has removed since. Such a copy is listed only if none is intact, to mark the snapshot as damaged.
pub(crate) fn listed_damage(rows: &Rows, snapshot: &SnapshotId, row: &SnapshotRow) -> Result<Vec<DepotId>, Unreadable> {
    let mut depots = damaged_in(rows, row.source, row.facts.sequence)?;
    if !depots.is_empty() && !snapshot_holders(rows, snapshot, row)?.is_empty() {
        let holdings = holdings(rows, row.source)?;
        depots.retain(|depot| !holdings.iter().any(|(id, holding)| id == depot && holding.removed.is_some()));
    }
    Ok(depots)
}

/// Whether every copy of a source's newest snapshot is damaged, so that an increment could not be restored.
pub fn needs_full_backup(rows: &Rows, source: SourceId) -> Result<bool, Unreadable> {
    let sequence = newest(rows, source)?;
    if damaged_in(rows, source, sequence)?.is_empty() {
        return Ok(false);
    }
    let Some((id, row)) = snapshot_at(rows, source, sequence)? else { return Ok(false) };
    Ok(snapshot_holders(rows, &id, &row)?.is_empty())
}

/// All sources for which [`needs_full_backup`] holds.
pub fn needing_full_backups(rows: &Rows) -> Result<BTreeSet<SourceId>, Unreadable> {
    let (mut found, mut after) = (BTreeSet::new(), None);
    loop {
        let page = rows.list::<DamagedCopies>(&[], after.as_ref(), PAGE_ROWS_MAX)?;
        if page.is_empty() {
            return Ok(found);
        }
        for (source, _) in page {
            found.extend(needs_full_backup(rows, source)?.then_some(source));
            after = Some(source);
        }
    }
}

/// The recorded state of a depot's copy of a source; `None` if the depot has nothing to check.
pub fn copy_state(rows: &Rows, source: SourceId, depot: DepotId) -> Result<Option<CopyState>, Unreadable> {
    let recorded = rows.get::<DamagedCopies>(&source)?.and_then(|mut copies| copies.remove(&depot));
    let stores_it = has_confirmed(rows, source, depot, CONFIRMS_MANIFESTS)?;
    Ok(recorded.map(|copy| copy.state).or_else(|| stores_it.then(CopyState::default)))
}

/// The next page of the snapshots that a depot has confirmed storing and must still have.
pub fn confirmed_page(
    rows: &Rows,
    source: SourceId,
    depot: DepotId,
    extent: Extent,
    after: u64,
) -> Result<ConfirmedPage, Unreadable> {
    // Only a full snapshot drops packs from the pack list, so the newest chain starts at `last_drop`.
    let chain_start =
        query::head(rows, &source)?.filter(|_| extent == Extent::NewestChain).map_or(0, |it| it.last_drop);
    let wanted = uncollected(rows, source)?.without(&Sequences::range(0, after.max(chain_start.saturating_sub(1))));
    let (mut page, mut packs) = (ConfirmedPage::default(), 0);
    for (examined, sequence) in wanted.numbers().enumerate() {
        if examined == PAGE_SNAPSHOTS || packs >= PACKS_PER_COMMIT_MAX {
            page.more_after = Some(sequence - 1);
            break;
        }
        if has_confirmed(rows, source, depot, sequence)?
            && let Some((id, _)) = snapshot_at(rows, source, sequence)?
        {
            let added = query::snapshot_packs(rows, &id)?.unwrap_or_default().added;
            packs += added.len();
            page.snapshots
                .push(Confirmed { sequence, packs: added.iter().map(|it| (it.pack, it.bytes, it.root)).collect() });
        }
    }
    Ok(page)
}
