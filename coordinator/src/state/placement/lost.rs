//! Read-only queries for the snapshots whose only copies were in depots that are lost or removed.

use strongroom_core::id::SourceId;
use strongroom_core::receipt::{CONFIRMS_MANIFESTS, manifest_entry};

use super::protection::{confirmed, confirming};
use super::snapshot_holders;
use crate::state::catalog::damage::{damaged_in, uncollected};
use crate::state::catalog::retention::snapshot_at;
use crate::state::catalog::retention::tombstones;
use crate::state::{Rows, Unreadable, query};

/// Number of retained snapshots that are sampled to decide whether a full count of lost snapshots is needed. A lost
/// depot takes a consecutive range of snapshots with it, so an evenly spaced sample finds most losses. Sampling keeps
/// the cost of `status` independent of the history's length.
const SNAPSHOTS_SAMPLED: u64 = 8;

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

/// The number of a source's retained snapshots that are lost. Checks a sample first, and returns 0 if no sampled
/// snapshot is lost.
pub(crate) fn count_lost(rows: &Rows, source: SourceId) -> Result<u64, Unreadable> {
    if !has_lost_a_depot(rows, source)? {
        return Ok(0);
    }
    let retained = uncollected(rows, source)?.without(&tombstones(rows, source)?.forgotten);
    let count = |step: usize| -> Result<u64, Unreadable> {
        let mut sequences = retained.numbers().step_by(step);
        sequences.try_fold(0, |lost, sequence| Ok(lost + u64::from(is_lost(rows, source, sequence)?)))
    };
    let step = usize::try_from(retained.count().div_ceil(SNAPSHOTS_SAMPLED)).unwrap_or(usize::MAX).max(1);
    if count(step)? == 0 { Ok(0) } else { count(1) }
}

/// Whether a depot that has stored the source was ever marked as lost.
fn has_lost_a_depot(rows: &Rows, source: SourceId) -> Result<bool, Unreadable> {
    let receipts = query::copies(rows, manifest_entry(source, CONFIRMS_MANIFESTS).0)?;
    Ok(receipts.iter().any(|(_, receipt)| receipt.generation > 0) || confirming(rows, source)?.len() < receipts.len())
}
