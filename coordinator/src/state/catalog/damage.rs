//! Records which snapshots are damaged on which depot.
//!
//! Damage to one snapshot also affects the increments that follow it. In this example, snapshot 2 is damaged:
//!
//! ```text
//!   snapshots   1 (full) ── 2 ── 3 ── 4      5 (full) ── 6
//!   damaged                 2                                   reported by the depot
//!   affected                2 ── 3 ── 4                         up to the next full snapshot
//! ```
//!
//! A copy stops counting towards a snapshot's required copies only when the depot that holds it reports the damage. Any
//! other party that finds damage can only request that the depot checks its copy.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use strongroom_core::id::{DepotId, SourceId};
use strongroom_core::receipt::{CONFIRMS_MANIFESTS, manifest_entry};
pub use strongroom_model::constants::DAMAGE_ACTION;
use strongroom_retention::Sequences;
use strongroom_retention::integrity::{CopyState, DamageReport};

use super::copies::{PACK_COPIES_MAX, PackCopies};
use super::retention::{Forgotten, newest, snapshot_at};
use super::snapshots::SnapshotPacks;
use crate::state::base::context::Context;
use crate::state::base::effect::{Audited, Effect, Retry};
use crate::state::base::outcome::{Answer, ApplyResult, Fault, ResourceKind};
use crate::state::base::rows::{Lookup, Unreadable};
use crate::state::base::tables::tables;
use crate::state::registry::depots::Depots;
use crate::state::registry::settings::{RetentionSettings, announce};
use crate::state::registry::sources::Sources;

/// The audit action for a copy that is no longer damaged.
const INTACT_ACTION: &str = "copy.intact";

tables! {
    /// The copies of each source that are damaged or wait for a check. Other sources have no row.
    DamagedCopies = DAMAGE: SourceId => BTreeMap<DepotId, DamagedCopy>;
}

/// One depot's copy of a source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DamagedCopy {
    /// The damage that the depot has reported, and any check that was requested from it.
    pub state: CopyState,
    /// The snapshots that need a damaged file. Damage in the newest chain also affects its future increments.
    pub affected: Sequences,
}

/// Records the result of a depot's check of its own copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportDamage {
    /// The depot.
    pub depot: DepotId,
    /// The source.
    pub source: SourceId,
    /// The result.
    pub report: DamageReport,
}

impl Effect for ReportDamage {
    fn audited(&self) -> Option<Audited> {
        None
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let Self { depot, source, ref report } = *self;
        cx.need::<Sources>(&source, ResourceKind::Source)?;
        cx.need::<Depots>(&depot, ResourceKind::Depot)?;
        let mut copies = cx.change.get::<DamagedCopies>(&source)?.unwrap_or_default();
        let before = copies.remove(&depot).unwrap_or_default().state;
        // Ignore reported snapshots that the depot no longer has to hold. They may have been collected, or the depot's
        // copies released, while the check ran.
        let mut found = Vec::new();
        for sequence in report.damaged.within(&uncollected(&cx.change, source)?).without(&before.damaged).numbers() {
            found.extend(has_confirmed(&cx.change, source, depot, sequence)?.then_some(sequence));
        }
        let damaged = before.damaged.without(&report.intact).union(&found.iter().copied().collect());
        if !found.is_empty() {
            cx.audit((DAMAGE_ACTION, format!("{source} at {depot}")));
        } else if damaged.is_empty() && !before.damaged.is_empty() {
            cx.audit((INTACT_ACTION, format!("{source} at {depot}")));
        }
        let affected = affected_by(&cx.change, source, &damaged)?;
        let request = before.request.filter(|open| Some(*open) != report.request);
        copies.insert(depot, DamagedCopy { state: CopyState { damaged, request }, affected });
        store(cx, source, copies)
    }
}

/// Requests that depots read and verify their whole copy of a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestCheck {
    /// The source.
    pub source: SourceId,
    /// The only depot to check; `None` for all that store the source.
    pub depot: Option<DepotId>,
}

impl Effect for RequestCheck {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("copy.check", &self.source))
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        cx.need::<Sources>(&self.source, ResourceKind::Source)?;
        announce(cx, cx.change.get::<RetentionSettings>(&())?.unwrap_or_default())?;
        let request = cx.change.get::<RetentionSettings>(&())?.map(|it| it.orders_version);
        let mut copies = cx.change.get::<DamagedCopies>(&self.source)?.unwrap_or_default();
        let declaration = manifest_entry(self.source, CONFIRMS_MANIFESTS).0;
        for ((_, depot), _) in cx.change.list_before::<PackCopies>(declaration.as_bytes(), None, PACK_COPIES_MAX)? {
            if self.depot.is_none_or(|only| only == depot) {
                copies.entry(depot).or_default().state.request = request;
            }
        }
        store(cx, self.source, copies)
    }
}

fn store(cx: &mut Context<'_>, source: SourceId, mut copies: BTreeMap<DepotId, DamagedCopy>) -> ApplyResult {
    copies.retain(|_, copy| copy.state != CopyState::default());
    if copies.is_empty() {
        cx.change.remove::<DamagedCopies>(&source);
    } else {
        cx.put::<DamagedCopies>(&source, &copies)?;
    }
    Ok(Answer::Applied)
}

/// The snapshots that depend on a damaged file: each snapshot in `damaged`, and the increments that follow it up to the
/// next full snapshot.
fn affected_by(rows: &impl Lookup, source: SourceId, damaged: &Sequences) -> Result<Sequences, Unreadable> {
    let (mut ranges, mut end) = (Vec::new(), 0);
    for &(first, last) in damaged.ranges() {
        if last > end {
            end = chain_end(rows, source, last)?;
        }
        ranges.push((first, end));
    }
    Ok(ranges.into())
}

/// The sequence number of the last snapshot in the chain that contains `sequence`. Returns `u64::MAX` for the newest
/// chain, which can still grow.
fn chain_end(rows: &impl Lookup, source: SourceId, mut sequence: u64) -> Result<u64, Unreadable> {
    while let Some((next, _)) = snapshot_at(rows, source, sequence.saturating_add(1))? {
        if rows.row::<SnapshotPacks>(&next)?.is_some_and(|packs| packs.restarts) {
            return Ok(sequence);
        }
        sequence += 1;
    }
    // The next snapshot is not in the catalog. If it was deleted and pruned, the chain ends here. Otherwise this is the
    // newest chain.
    Ok(if sequence < newest(rows, source)? { sequence } else { u64::MAX })
}

/// Records that a full snapshot was committed. It needs no earlier file, so existing damage affects neither this
/// snapshot nor later snapshots.
pub(crate) fn chain_started(cx: &mut Context<'_>, source: SourceId, sequence: u64) -> Result<(), Fault> {
    let Some(mut copies) = cx.change.get::<DamagedCopies>(&source)? else { return Ok(()) };
    for copy in copies.values_mut() {
        copy.affected = copy.affected.without(&Sequences::range(sequence, u64::MAX));
    }
    cx.put::<DamagedCopies>(&source, &copies)
}

/// The snapshots whose files depots must keep.
pub(crate) fn uncollected(rows: &impl Lookup, source: SourceId) -> Result<Sequences, Unreadable> {
    let collected = rows.row::<Forgotten>(&source)?.unwrap_or_default().collected;
    Ok(Sequences::range(1, newest(rows, source)?).without(&collected))
}

/// Whether a depot has signed a receipt for a snapshot's manifest, and has not released that copy. Receipts from before
/// the depot was marked as lost count too.
pub(crate) fn has_confirmed(
    rows: &impl Lookup,
    source: SourceId,
    depot: DepotId,
    sequence: u64,
) -> Result<bool, Unreadable> {
    Ok(rows.row::<PackCopies>(&(manifest_entry(source, sequence).0, depot))?.is_some())
}

/// The depots whose copy of a snapshot needs a damaged file.
pub(crate) fn damaged_in(rows: &impl Lookup, source: SourceId, sequence: u64) -> Result<Vec<DepotId>, Unreadable> {
    let mut depots = Vec::new();
    for (depot, copy) in rows.row::<DamagedCopies>(&source)?.unwrap_or_default() {
        if copy.affected.contains(sequence) && has_confirmed(rows, source, depot, sequence)? {
            depots.push(depot);
        }
    }
    Ok(depots)
}
