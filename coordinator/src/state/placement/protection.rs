//! Finds the depots that hold a complete snapshot, and checks whether they satisfy the source's current policy.
//!
//! A depot stores a manifest only after every pack that the manifest needs, and then confirms the manifest with a
//! receipt ([`manifest_entry`]). Depots of release 0.1.0 confirm no manifests, so their pack receipts are used instead.
//! The result is computed on each read; no state row depends on it.

use std::collections::BTreeSet;

use strongroom_core::id::{DepotId, PackId, SnapshotId, SourceId};
use strongroom_core::receipt::{CONFIRMS_MANIFESTS, manifest_entry};
use strongroom_failover::detector::Liveness;
use strongroom_residency::Residency;

use super::{DepotConditions, holders_of, signers_of};
use crate::state::catalog::damage::{damaged_in, has_confirmed};
use crate::state::catalog::heads::SnapshotRow;
use crate::state::catalog::holdings::holdings;
use crate::state::catalog::residency;
use crate::state::catalog::retention::tombstones;
use crate::state::cluster::failover::settings;
use crate::state::registry::contracts::EnforcedTerms;
use crate::state::registry::depots::{DepotRow, DepotState};
use crate::state::registry::residency::allows;
use crate::state::registry::residency::is_active;
use crate::state::{Rows, Unreadable, query};

/// Number of a snapshot's packs whose receipts are sampled to decide whether a depot holds the snapshot. Used for
/// depots that send no receipts for manifests.
const PACKS_SAMPLED: usize = 16;

/// Number of recent snapshots that are checked for a missing manifest receipt, which the depot is then asked to resend.
const CONFIRMATIONS_CHECKED: u64 = 64;

/// The depots that hold the manifest and every pack of a snapshot. Lost depots and damaged copies are left out.
pub fn snapshot_holders(rows: &Rows, id: &SnapshotId, row: &SnapshotRow) -> Result<BTreeSet<DepotId>, Unreadable> {
    let mut holders = intact(rows, row.source, row.facts.sequence)?;
    let damaged = damaged_in(rows, row.source, row.facts.sequence)?;
    for depot in pack_holders(rows, id, row.source)? {
        // Pack receipts suffice only for depots of release 0.1.0, which never confirm manifests. A failed verification
        // voids a newer depot's manifest confirmations, and that depot must not be mistaken for an old one.
        if !damaged.contains(&depot) && !has_confirmed(rows, row.source, depot, CONFIRMS_MANIFESTS)? {
            holders.insert(depot);
        }
    }
    Ok(holders)
}

/// Whether enough compliant depots, in enough regions, hold the whole snapshot under the current policy.
pub fn is_protected(rows: &Rows, id: &SnapshotId, row: &SnapshotRow) -> Result<bool, Unreadable> {
    is_protected_now(rows, id, row, &DepotConditions::default())
}

/// Like [`is_protected`], but counts only reachable depots.
pub fn is_protected_now(
    rows: &Rows,
    id: &SnapshotId,
    row: &SnapshotRow,
    conditions: &DepotConditions,
) -> Result<bool, Unreadable> {
    let is_marked = row.protected_ms.is_some();
    let Some(source) = query::source(rows, &row.source)? else { return Ok(false) };
    let residency = residency::read(rows, row.source)?;
    let suffice = |mut holders: BTreeSet<DepotId>| {
        holders.retain(|depot| conditions.of(depot).is_reachable());
        satisfies(rows, &source.terms, &residency, &holders)
    };
    // The depots' manifest receipts usually suffice, and checking them needs no read of the pack list. They also count
    // for a snapshot that was never marked as protected, whose pack receipts may no longer be tracked.
    Ok(suffice(intact(rows, row.source, row.facts.sequence)?)?
        || (is_marked && suffice(snapshot_holders(rows, id, row)?)?))
}

/// The availability of the base snapshot on which an agent's next snapshots build.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BaseState {
    /// A depot that is not down holds the snapshot.
    Available,
    /// Only depots that are down hold the snapshot.
    Unreachable,
    /// No depot has a valid copy of the snapshot.
    Lost,
}

/// The availability of the snapshot `sequence` as a base for increments. Returns `None` if there is no such snapshot,
/// or if automatic failover is off and the snapshot is not damaged.
pub fn base_state(
    rows: &Rows,
    source: SourceId,
    sequence: u64,
    conditions: &DepotConditions,
) -> Result<Option<BaseState>, Unreadable> {
    let found = query::snapshots(rows, source, sequence.checked_add(1), 1)?.rows.pop();
    let Some((id, row)) = found.filter(|(_, row)| row.facts.sequence == sequence) else { return Ok(None) };
    let state = match snapshot_holders(rows, &id, &row)?.iter().map(|depot| conditions.of(depot).liveness).min() {
        None => BaseState::Lost,
        Some(Liveness::Down) => BaseState::Unreachable,
        Some(_) => BaseState::Available,
    };
    let is_damaged = state != BaseState::Available && !damaged_in(rows, source, sequence)?.is_empty();
    Ok((is_damaged || settings(rows)?.is_automatic).then_some(state))
}

/// The depots that send receipts for a source's manifests. These are all depots that have received data of the source,
/// by upload or replication.
pub fn confirming(rows: &Rows, source: SourceId) -> Result<BTreeSet<DepotId>, Unreadable> {
    confirmed(rows, source, CONFIRMS_MANIFESTS)
}

/// The sequence numbers, up to `newest`, of recent manifests that a depot has confirmed. The source's first manifest is
/// checked too, because a depot that the source stopped using long ago has none of the recent manifests.
pub fn confirmed_by(rows: &Rows, source: SourceId, depot: DepotId, newest: u64) -> Result<Vec<u64>, Unreadable> {
    let recent = newest.saturating_sub(CONFIRMATIONS_CHECKED).max(1).saturating_add(1)..=newest;
    let (mut found, prunable) = (Vec::new(), tombstones(rows, source)?.prunable());
    for sequence in std::iter::once(1).chain(recent).filter(|it| !prunable.contains(*it)) {
        found.extend(confirmed(rows, source, sequence)?.contains(&depot).then_some(sequence));
    }
    Ok(found)
}

/// The sequence numbers, up to `newest`, of recent manifests that a depot has not confirmed.
pub fn unconfirmed(rows: &Rows, source: SourceId, depot: DepotId, newest: u64) -> Result<Vec<u64>, Unreadable> {
    let recent = newest.saturating_sub(CONFIRMATIONS_CHECKED).saturating_add(1)..=newest;
    let (mut missing, prunable) = (Vec::new(), tombstones(rows, source)?.prunable());
    for sequence in std::iter::once(CONFIRMS_MANIFESTS).chain(recent).filter(|it| !prunable.contains(*it)) {
        if !confirmed(rows, source, sequence)?.contains(&depot) {
            missing.push(sequence);
        }
    }
    Ok(missing)
}

/// The depots that hold data of a source although the source's policy forbids those depots. Checking the packs of the
/// first and the newest snapshot is enough: replication starts with the first snapshot, and uploads deliver the newest.
pub fn forbidden_holders(rows: &Rows, source: SourceId) -> Result<Vec<DepotRow>, Unreadable> {
    let mut holders: BTreeSet<DepotId> = holders_of(rows, source)?.into_iter().map(|(depot, _)| depot).collect();
    for (first, _) in query::snapshots(rows, source, Some(2), 1)?.rows {
        holders.extend(pack_holders(rows, &first, source)?);
    }
    let stored = holdings(rows, source)?.into_iter().filter(|(_, it)| it.removed.is_none());
    holders.extend(stored.map(|(depot, _)| depot));
    let (residency, mut forbidden) = (residency::read(rows, source)?, Vec::new());
    for depot in holders {
        if let Some(row) = query::depot(rows, &depot)?
            && row.state != DepotState::Lost
            && !allows(rows, &residency, depot, &row)?
        {
            forbidden.push(row);
        }
    }
    Ok(forbidden)
}

/// Whether raising the feature level would start to enforce residency rules, and so delete existing copies in forbidden
/// depots. Only an operator may decide to raise the level then.
pub fn would_delete_copies(rows: &Rows) -> Result<bool, Unreadable> {
    let (mut after, mut has_more) = (None, !is_active(rows)?);
    while has_more {
        let page = query::sources(rows, after.as_ref(), query::PAGE_ROWS_MAX)?;
        for (source, _) in &page.rows {
            if !forbidden_holders(rows, *source)?.is_empty() {
                return Ok(true);
            }
        }
        (after, has_more) = (page.rows.last().map(|(source, _)| *source), page.has_more);
    }
    Ok(false)
}

/// Whether compliant depots have confirmed all required copies of the snapshots from `first` to `last`.
pub fn is_replaced(rows: &Rows, source: SourceId, first: u64, last: u64) -> Result<bool, Unreadable> {
    let Some(row) = query::source(rows, &source)? else { return Ok(false) };
    let (residency, collected) = (residency::read(rows, source)?, tombstones(rows, source)?.collected);
    for sequence in (first..=last).filter(|sequence| !collected.contains(*sequence)) {
        if !satisfies(rows, &row.terms, &residency, &intact(rows, source, sequence)?)? {
            return Ok(false);
        }
    }
    Ok(true)
}

pub(super) fn confirmed(rows: &Rows, source: SourceId, sequence: u64) -> Result<BTreeSet<DepotId>, Unreadable> {
    Ok(signers_of(rows, manifest_entry(source, sequence).0)?.into_iter().collect())
}

/// The depots that have confirmed a snapshot, and have reported no damage to it.
fn intact(rows: &Rows, source: SourceId, sequence: u64) -> Result<BTreeSet<DepotId>, Unreadable> {
    let (mut depots, damaged) = (confirmed(rows, source, sequence)?, damaged_in(rows, source, sequence)?);
    depots.retain(|depot| !damaged.contains(depot));
    Ok(depots)
}

/// The depots that have signed receipts for the packs that a snapshot added. If the snapshot added no packs, returns
/// the depots that hold an earlier pack.
fn pack_holders(rows: &Rows, id: &SnapshotId, source: SourceId) -> Result<BTreeSet<DepotId>, Unreadable> {
    let added = query::snapshot_packs(rows, id)?.unwrap_or_default().added;
    let mut packs: Vec<PackId> = added.iter().map(|pack| pack.pack).take(PACKS_SAMPLED).collect();
    if packs.is_empty() {
        packs.extend(query::live_packs(rows, source, None, 1)?.rows.into_iter().map(|(pack, _)| pack));
    }
    let mut holders: Option<BTreeSet<DepotId>> = None;
    for pack in packs {
        let signers: BTreeSet<DepotId> = signers_of(rows, pack)?.into_iter().collect();
        holders = Some(holders.map_or_else(|| signers.clone(), |holders| &holders & &signers));
    }
    Ok(holders.unwrap_or_default())
}

fn satisfies(
    rows: &Rows,
    terms: &EnforcedTerms,
    residency: &Residency,
    holders: &BTreeSet<DepotId>,
) -> Result<bool, Unreadable> {
    let (mut copies, mut regions) = (0_usize, BTreeSet::new());
    for depot in holders {
        if let Some(row) = query::depot(rows, depot)?
            && allows(rows, residency, *depot, &row)?
        {
            copies += 1;
            regions.extend(query::site(rows, &row.site)?.map(|site| site.region));
        }
    }
    Ok(copies >= usize::from(terms.copies) && regions.len() >= usize::from(terms.regions))
}
