//! The tables of retention, and the snapshot lookups that its commands and queries share.
//!
//! A source has no rows here until its first retention change, so a log without such commands produces the same state
//! as in earlier releases. The rules themselves are in [`strongroom_retention`].

mod change;
mod depots;
pub mod erasures;
pub mod journal;
pub mod pruning;
#[doc(hidden)]
pub mod shortening;
pub mod suspects;
pub(crate) mod tracking;

use std::cmp::Reverse;

pub use change::{ChangeRetention, SetTrashPeriod, TRASH_MS_MAX};
pub use depots::{RELEASED_MAX, ReleaseCopies, ReportCollection};
use serde::{Deserialize, Serialize};
use strongroom_core::id::{DepotId, SnapshotId, SourceId};
use strongroom_core::time::WallTime;
use strongroom_platform::mutant::{Mutant, is_active};
use strongroom_retention::Sequences;
use strongroom_retention::deletions::{Chains, Deletions};
use strongroom_retention::guard::Guard;
use strongroom_retention::holds::Hold;
use strongroom_retention::order::Report;
use strongroom_retention::order::Tombstones;
use strongroom_retention::rules::Entry;
use strongroom_retention::suspects::Suspects;

use crate::state::base::rows::Rows;
use crate::state::base::rows::{Lookup, Unreadable};
use crate::state::base::tables::tables;
use crate::state::catalog::damage::damaged_in;
use crate::state::catalog::heads::{Heads, SnapshotRow, Snapshots, SourceSnapshots};
use crate::state::catalog::packs::{PackRow, Packs};
use crate::state::catalog::snapshots::SnapshotPacks;
use crate::state::registry::contracts::BackupPolicyDocument;
pub(in crate::state) use crate::state::registry::settings::RetentionSettings;
pub use crate::state::registry::settings::Settings;
use crate::state::registry::sources::Sources;

/// Maximum number of recent snapshots that are searched for a protected one.
const SEARCHED_MAX: usize = 4_096;
/// Maximum number of ranges of snapshot sequence numbers that an audit event lists.
const RANGES_AUDITED: usize = 4;

tables! {
    /// The retention state of each source.
    Tracked = RETENTION_TRACKING: SourceId => Tracking;
    /// Each source's forgotten snapshots.
    Forgotten = DELETIONS: SourceId => Deletions;
    /// Each source's holds.
    Holds = HOLDS: SourceId => Vec<Hold>;
    /// Each depot's latest report on its progress in deleting a source's snapshots, with the time of the report.
    Reports = COLLECTION_REPORTS: SourceId => Vec<(DepotId, Report, WallTime)>;
    /// The wall-clock times of snapshots that predate the start of cluster time, which a snapshot row can't represent.
    SnapshotTimes = SNAPSHOT_TIMES: (SourceId, u64) => WallTime;
    /// The tags of each snapshot whose agent has reported them.
    SnapshotTags = SNAPSHOT_TAGS: (SourceId, u64) => Vec<String>;
    /// Each source's suspect snapshots: those in which a comparison with the previous snapshot found an anomaly.
    Findings = SUSPECTS: SourceId => Suspects;
}

/// The retention state of a source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tracking {
    /// Whether the source's retention policy is being applied.
    pub is_active: bool,
    /// Whether the default quota applies to the source when its backup policy sets no quota.
    pub has_default_quota: bool,
    /// Detects clock jumps and sudden changes of the source's size.
    pub guard: Guard,
    /// The snapshots that are not the result of a run that the coordinator started.
    pub unordered: Sequences,
    /// The start, in cluster time, of the newest run that committed a snapshot.
    pub settled_ms: Option<u64>,
    /// The start of each snapshot chain.
    pub chains: Chains,
    /// The total pack size of the snapshots that are not collected, counted up to the sequence number `chains.known`.
    pub stored_bytes: u64,
    /// The source's backup policy at the time of its removal.
    pub final_policy: Option<BackupPolicyDocument>,
}

/// Formats sequence numbers for an audit event.
fn listed(sequences: &Sequences) -> String {
    let range = |&(first, last): &(u64, u64)| if first == last { first.to_string() } else { format!("{first}-{last}") };
    let shown: Vec<String> = sequences.ranges().iter().take(RANGES_AUDITED).map(range).collect();
    let more = if sequences.ranges().len() > RANGES_AUDITED { ",..." } else { "" };
    format!("{}{more} ({})", shown.join(","), sequences.count())
}

/// The sequence number of a source's newest snapshot; 0 if it has none.
pub(crate) fn newest(rows: &impl Lookup, source: SourceId) -> Result<u64, Unreadable> {
    Ok(rows.row::<Heads>(&source)?.map_or(0, |head| head.sequence))
}

pub(crate) fn snapshot_at(
    rows: &impl Lookup,
    source: SourceId,
    sequence: u64,
) -> Result<Option<(SnapshotId, SnapshotRow)>, Unreadable> {
    let Some(id) = rows.row::<SourceSnapshots>(&(source, Reverse(sequence)))? else { return Ok(None) };
    Ok(rows.row::<Snapshots>(&id)?.map(|row| (id, row)))
}

/// Builds the `Entry` that describes a snapshot to the retention rules.
pub(crate) fn entry(
    rows: &impl Lookup,
    source: SourceId,
    sequence: u64,
    unordered: &Sequences,
) -> Result<Option<Entry>, Unreadable> {
    let Some((snapshot, row)) = snapshot_at(rows, source, sequence)? else { return Ok(None) };
    let packs = rows.row::<SnapshotPacks>(&snapshot)?.unwrap_or_default();
    let (mut is_full, mut pack_bytes) = (packs.restarts || sequence == 1, 0_u64);
    for added in &packs.added {
        // A manifest head that replaces the whole pack list can still list packs of earlier snapshots. Its snapshot
        // then depends on those snapshots, so it is not a full snapshot.
        if packs.restarts && rows.row::<Packs>(&added.pack)?.is_some_and(|pack| pack.first < sequence) {
            is_full = false;
        } else {
            pack_bytes = pack_bytes.saturating_add(added.bytes);
        }
    }
    Ok(Some(Entry {
        sequence,
        snapshot,
        taken: rows.row::<SnapshotTimes>(&(source, sequence))?.unwrap_or_else(|| row.cut_wall()),
        is_complete: row.facts.is_complete,
        is_protected: row.protected_ms.is_some(),
        is_ordered: !unordered.contains(sequence),
        is_full,
        pack_bytes,
    }))
}

/// The snapshots that must not be forgotten.
///
/// These include the snapshots just before and after each suspect change whose finding is still open. A source that is
/// still registered also keeps:
///
/// - its newest snapshot,
/// - its newest snapshot that is complete and protected, and
/// - its newest snapshot that is complete, protected and has no damaged copy.
pub(crate) fn indispensable(
    rows: &impl Lookup,
    source: SourceId,
    unordered: &Sequences,
    forgotten: &Sequences,
) -> Result<Sequences, Unreadable> {
    let newest = newest(rows, source)?;
    let suspect = rows.row::<Findings>(&source)?.unwrap_or_default().kept();
    if newest == 0 || rows.row::<Sources>(&source)?.is_none() {
        return Ok(suspect);
    }
    let (mut good, mut undamaged) = (None, None);
    for sequence in Sequences::range(1, newest).without(unordered).without(forgotten).numbers().rev().take(SEARCHED_MAX)
    {
        let is_good = |(_, row): (_, SnapshotRow)| row.facts.is_complete && row.protected_ms.is_some();
        if snapshot_at(rows, source, sequence)?.is_some_and(is_good) {
            good = good.or(Some(sequence));
            if damaged_in(rows, source, sequence)?.is_empty() {
                undamaged = Some(sequence);
                break;
            }
        }
    }
    Ok(suspect.union(&[undamaged, good, Some(newest)].into_iter().flatten().collect()))
}

/// The holds that deletions must respect.
pub(crate) fn holds(rows: &impl Lookup, source: SourceId) -> Result<Vec<Hold>, Unreadable> {
    Ok(rows.row::<Holds>(&source)?.filter(|_| !is_active(Mutant::HoldsIgnored)).unwrap_or_default())
}

/// Whether depots may have deleted a pack.
pub(crate) fn is_collected(rows: &impl Lookup, pack: &PackRow) -> Result<bool, Unreadable> {
    Ok(rows.row::<Forgotten>(&pack.source)?.is_some_and(|it| it.collected.contains(pack.first)))
}

/// A source's forgotten snapshots.
pub fn tombstones(rows: &Rows, source: SourceId) -> Result<Tombstones, Unreadable> {
    Ok(rows.get::<Forgotten>(&source)?.unwrap_or_default().tombstones())
}
