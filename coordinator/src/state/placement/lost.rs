//! Read-only queries for the snapshots whose only copies were in depots that are lost or removed.

use strongroom_core::id::SourceId;
use strongroom_core::receipt::{CONFIRMS_MANIFESTS, manifest_entry};

use super::protection::{confirmed, confirming};
use super::snapshot_holders;
use crate::state::catalog::damage::{damaged_in, uncollected};
use crate::state::catalog::retention::{Tracked, snapshot_at, tombstones};
use crate::state::{Rows, Unreadable, query};

/// Whether a snapshot is lost: a depot once confirmed storing it, but no copy is known now, not even a damaged one.
pub(crate) fn is_lost(rows: &Rows, source: SourceId, sequence: u64) -> Result<bool, Unreadable> {
    if !confirmed(rows, source, sequence)?.is_empty()
        || query::copies(rows, manifest_entry(source, sequence).0)?.is_empty()
        || !damaged_in(rows, source, sequence)?.is_empty()
    {
        return Ok(false);
    }
    let Some((id, row)) = snapshot_at(rows, source, sequence)? else { return Ok(false) };
    Ok(snapshot_holders(rows, &id, &row)?.is_empty())
}

/// The number of a source's retained snapshots that are lost.
///
/// A depot confirms an increment only while it has the earlier snapshots of its chain. So each chain is searched from its
/// end, until a snapshot has a copy.
pub(crate) fn count_lost(rows: &Rows, source: SourceId) -> Result<u64, Unreadable> {
    if !has_lost_a_depot(rows, source)? {
        return Ok(0);
    }
    let retained = uncollected(rows, source)?.without(&tombstones(rows, source)?.forgotten);
    let chains = rows.get::<Tracked>(&source)?.map_or_default(|it| it.chains);
    let (mut lost, mut next) = (0, retained.last());
    while let Some(sequence) = next {
        let has_copy = sequence <= chains.known && !confirmed(rows, source, sequence)?.is_empty();
        lost += u64::from(!has_copy && is_lost(rows, source, sequence)?);
        let checked_from = chains.starts.floor(sequence).filter(|_| has_copy).unwrap_or(sequence);
        next = checked_from.checked_sub(1).and_then(|before| retained.floor(before));
    }
    Ok(lost)
}

/// Whether a depot that has stored the source was ever marked as lost.
fn has_lost_a_depot(rows: &Rows, source: SourceId) -> Result<bool, Unreadable> {
    let receipts = query::copies(rows, manifest_entry(source, CONFIRMS_MANIFESTS).0)?;
    Ok(receipts.iter().any(|(_, receipt)| receipt.generation > 0) || confirming(rows, source)?.len() < receipts.len())
}
