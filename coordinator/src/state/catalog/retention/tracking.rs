//! Keeps a source's [`Tracking`] up to date while snapshots are committed, runs end and the source is removed.

use strongroom_core::features::FeatureLevel;
use strongroom_core::id::{SnapshotId, SourceId};
use strongroom_core::time::WallTime;
use strongroom_retention::Sequences;
use strongroom_retention::deletions::Chains;
use strongroom_retention::guard::{Guard, Now, Size};

use super::{Findings, SnapshotTimes, Tracked, Tracking, entry, newest, snapshot_at, suspects};
use crate::state::base::context::Context;
use crate::state::base::counters::Counter;
use crate::state::base::outcome::Fault;
use crate::state::base::rows::Unreadable;
use crate::state::catalog::heads::Snapshots;
use crate::state::cluster::features::Features;
use crate::state::cluster::forced_bootstrap::Refoundings;
use crate::state::registry::contracts::{Contracts, is_imported};

/// The row limit when the cluster's forced bootstraps are listed in order to count them.
pub(crate) const RECOVERIES_MAX: usize = 1_024;
/// Maximum number of snapshots that each snapshot commit adds to the index of chain starts. It is more than one, so
/// that the index catches up with older snapshots.
const INDEXED_PER_COMMIT: usize = 64;

pub(crate) fn now(cx: &Context<'_>, is_stopped_room: bool) -> Result<Now, Unreadable> {
    Ok(Now {
        cluster_ms: cx.now_ms,
        wall: cx.wall,
        snapshots: cx.count(Counter::Snapshots)?,
        recoveries: cx.change.list_before::<Refoundings>(&[], None, RECOVERIES_MAX)?.len() as u64,
        is_stopped_room,
    })
}

/// Loads a source's retention state, or initialises it as of `now`.
pub(super) fn load(cx: &Context<'_>, source: SourceId, now: Now) -> Result<Tracking, Unreadable> {
    if let Some(tracking) = cx.change.get::<Tracked>(&source)? {
        return Ok(tracking);
    }
    let last = snapshot_at(&cx.change, source, newest(&cx.change, source)?)?;
    let records = last.filter(|(_, row)| row.facts.is_complete).map_or(0, |(_, row)| row.facts.records);
    let full_bytes = cx.change.get::<super::Heads>(&source)?.map_or(0, |head| head.live_bytes);
    Ok(Tracking {
        is_active: false,
        has_default_quota: false,
        guard: Guard::new(now, records, full_bytes),
        unordered: Sequences::default(),
        settled_ms: None,
        chains: Chains::default(),
        stored_bytes: 0,
        final_policy: None,
    })
}

/// Scans up to `most` snapshots that `tracking.chains` does not cover yet, and records which of them start a chain.
pub(super) fn index(
    cx: &Context<'_>,
    source: SourceId,
    tracking: &mut Tracking,
    most: usize,
) -> Result<(), Unreadable> {
    let mut starts = Vec::new();
    for sequence in (tracking.chains.known.saturating_add(1)..=newest(&cx.change, source)?).take(most) {
        let Some(entry) = entry(&cx.change, source, sequence, &tracking.unordered)? else { break };
        starts.extend(entry.is_full.then_some(sequence));
        tracking.stored_bytes = tracking.stored_bytes.saturating_add(entry.pack_bytes);
        tracking.chains.known = sequence;
    }
    tracking.chains.starts = tracking.chains.starts.union(&starts.into_iter().collect());
    Ok(())
}

/// Updates the retention state for a source's newest snapshot, which was just committed and is `age_ms` old.
pub(crate) fn committed(cx: &mut Context<'_>, source: SourceId, age_ms: u64) -> Result<(), Fault> {
    let is_repair = suspects::committed(cx, source)?;
    let Some(mut tracking) = cx.change.get::<Tracked>(&source)? else { return Ok(()) };
    let sequence = newest(&cx.change, source)?;
    let found =
        snapshot_at(&cx.change, source, sequence)?.zip(entry(&cx.change, source, sequence, &tracking.unordered)?);
    let Some(((_, row), entry)) = found else { return Ok(()) };
    // Upload epoch 0 marks a snapshot that was recovered from a depot, whose row already has the correct time.
    if age_ms > cx.now_ms && row.epoch > 0 {
        let taken = WallTime(cx.wall.0.saturating_sub_unsigned(age_ms.saturating_mul(1_000)));
        cx.put::<SnapshotTimes>(&(source, sequence), &taken)?;
    }
    tracking.guard.observe_clocks(cx.now_ms, cx.wall);
    let size = Size {
        sequence,
        records: row.facts.records,
        pack_bytes: entry.pack_bytes,
        is_full: entry.is_full,
        is_complete: entry.is_complete,
    };
    let findings = cx.change.get::<Findings>(&source)?.unwrap_or_default();
    tracking.guard.observe_reported(size, findings.is_compared(sequence), findings.open());
    if is_repair || is_imported(cx, source)? {
        // Don't pause deletions because of this snapshot's size. Reverting a mass insertion is not data loss, and
        // neither is the difference between two imported dumps.
        tracking.guard.end_pause_of(&Sequences::range(sequence, sequence));
    }
    tracking.unordered = tracking.unordered.union(&Sequences::range(sequence, sequence));
    index(cx, source, &mut tracking, INDEXED_PER_COMMIT)?;
    cx.put::<Tracked>(&source, &tracking)
}

/// Records that `snapshot` came from a run that the coordinator started, by removing it from `Tracking::unordered`. A
/// failed run reports no snapshot. The source's newest snapshot is then used instead, provided that it is incomplete.
pub(crate) fn run_ended(
    cx: &mut Context<'_>,
    source: SourceId,
    started_ms: u64,
    snapshot: Option<SnapshotId>,
) -> Result<(), Fault> {
    let Some(mut tracking) = cx.change.get::<Tracked>(&source)? else { return Ok(()) };
    let row = match snapshot {
        Some(snapshot) => cx.change.get::<Snapshots>(&snapshot)?,
        None => snapshot_at(&cx.change, source, newest(&cx.change, source)?)?
            .map(|(_, row)| row)
            .filter(|row| !row.facts.is_complete),
    };
    let Some(row) = row.filter(|row| row.committed_ms >= started_ms) else { return Ok(()) };
    tracking.unordered = tracking.unordered.without(&Sequences::range(row.facts.sequence, row.facts.sequence));
    tracking.settled_ms = Some(started_ms);
    cx.put::<Tracked>(&source, &tracking)
}

/// Saves the backup policy of a source that is being removed, because it still determines when the snapshots expire.
pub(crate) fn removing(cx: &mut Context<'_>, source: SourceId) -> Result<(), Fault> {
    if cx.change.get::<Features>(&())?.unwrap_or_default() < FeatureLevel::RETENTION {
        return Ok(());
    }
    let tracking = load(cx, source, now(cx, false)?)?;
    let (final_policy, settled_ms) = (cx.change.get::<Contracts>(&source)?, Some(u64::MAX));
    cx.put::<Tracked>(&source, &Tracking { settled_ms, final_policy, ..tracking })
}
