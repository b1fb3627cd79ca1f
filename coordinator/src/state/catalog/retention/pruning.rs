//! Removes collected snapshots from the catalog. Also lets a catalog that is being recovered from depots skip the
//! snapshots whose manifests were deleted.
//!
//! The catalog keeps exactly the snapshots whose manifests the depots keep, so it can confirm every replicated
//! manifest.

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};
use strongroom_core::features::FeatureLevel;
use strongroom_core::id::{HeadHash, PackId, SnapshotId, SnapshotRoot, SourceId};
use strongroom_core::manifest::{ClassTags, ManifestHead};
use strongroom_core::receipt::manifest_entry;
use strongroom_retention::Sequences;
use strongroom_retention::change::{BATCH_MAX, Change};
use strongroom_retention::order::Tombstones;

use super::{
    ChangeRetention, Forgotten, RetentionSettings, SnapshotTags, SnapshotTimes, Tracked, newest, snapshot_at, tracking,
};
use crate::state::base::context::Context;
use crate::state::base::effect::{Audited, Effect, ROWS_WRITTEN_MAX, Retry};
use crate::state::base::outcome::{Answer, ApplyResult, Fault, Refusal, ResourceKind, require};
use crate::state::base::rows::{Lookup, Unreadable};
use crate::state::base::tables::tables;
use crate::state::catalog::copies::{PACK_COPIES_MAX, PackCopies};
use crate::state::catalog::heads::{
    HeadRow, Heads, RuleVersions, SnapshotFacts, SnapshotRow, Snapshots, SourceSnapshots,
};
use crate::state::catalog::packs::{PACKS_PER_COMMIT_MAX, Packs};
use crate::state::catalog::pending::{PENDING_MAX, PendingSnapshots};
use crate::state::catalog::receipts::remove_copy;
use crate::state::catalog::snapshots::{SnapshotPacks, require_recoverable};
use crate::state::registry::settings::{Features, announce};
use crate::state::registry::sources::Sources;

/// No further snapshot is pruned once a command has written this many rows.
const BATCH_ROWS: usize = 8 * BATCH_MAX;
/// Maximum number of rows that pruning writes: one batch plus the largest possible snapshot.
pub(super) const ROWS_PRUNED_MAX: usize = BATCH_ROWS + (PACKS_PER_COMMIT_MAX + 2) * (1 + 2 * PACK_COPIES_MAX);

tables! {
    /// For each source, the deleted snapshots that are missing from the catalog.
    Pruned = PRUNED_HISTORY: SourceId => Gaps;
}

/// The gaps that deleted snapshots have left in a source's catalog.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gaps {
    /// The deleted snapshots whose entries were removed from the coordinator's catalog.
    pub removed: Sequences,
    /// The snapshots that a depot reported as collected after the coordinator was recovered. The coordinator has no
    /// other evidence that their deletion was ordered.
    pub unproven: Sequences,
}

/// Whether the cluster's feature level allows collected snapshots to be removed from the catalog.
pub(crate) fn is_enabled(rows: &impl Lookup) -> Result<bool, Unreadable> {
    Ok(rows.row::<Features>(&())?.unwrap_or_default() >= FeatureLevel::COMPACT_HISTORY)
}

/// The collected snapshots that are still to be removed from the catalog.
pub(crate) fn due(rows: &impl Lookup, source: SourceId, tombstones: &Tombstones) -> Result<Sequences, Unreadable> {
    let last = if is_enabled(rows)? { newest(rows, source)?.saturating_sub(1) } else { 0 };
    let removed = rows.row::<Pruned>(&source)?.unwrap_or_default().removed;
    Ok(tombstones.prunable().within(&Sequences::range(1, last)).without(&removed))
}

/// Removes one batch of the snapshots that [`due`] returns from the catalog. Returns whether any snapshot was removed.
pub(super) fn prune(cx: &mut Context<'_>, source: SourceId, tombstones: &Tombstones) -> Result<bool, Fault> {
    let mut removed = Vec::new();
    for sequence in due(&cx.change, source, tombstones)?.numbers().take(BATCH_MAX) {
        remove_snapshot(cx, source, sequence)?;
        removed.push(sequence);
        if cx.change.written() >= BATCH_ROWS {
            break;
        }
    }
    if removed.is_empty() {
        return Ok(false);
    }
    let mut gaps = cx.change.get::<Pruned>(&source)?.unwrap_or_default();
    gaps.removed = gaps.removed.union(&removed.into_iter().collect());
    cx.put::<Pruned>(&source, &gaps).map(|()| true)
}

fn remove_snapshot(cx: &mut Context<'_>, source: SourceId, sequence: u64) -> Result<(), Fault> {
    let Some((snapshot, _)) = snapshot_at(&cx.change, source, sequence)? else { return Ok(()) };
    for added in cx.change.get::<SnapshotPacks>(&snapshot)?.unwrap_or_default().added {
        // Keep a pack that the newest manifest head still lists. This happens for a removed source, whose last chain
        // can be collected too.
        if cx.change.get::<Packs>(&added.pack)?.is_some_and(|it| it.first == sequence && it.dropped.is_some()) {
            cx.change.remove::<Packs>(&added.pack);
            remove_copies(cx, added.pack)?;
        }
    }
    cx.change.remove::<Snapshots>(&snapshot);
    cx.change.remove::<SnapshotPacks>(&snapshot);
    cx.change.remove::<SourceSnapshots>(&(source, Reverse(sequence)));
    cx.change.remove::<SnapshotTimes>(&(source, sequence));
    cx.change.remove::<SnapshotTags>(&(source, sequence));
    cx.change.remove::<PendingSnapshots>(&(source, sequence));
    remove_copies(cx, manifest_entry(source, sequence).0)
}

fn remove_copies(cx: &mut Context<'_>, pack: PackId) -> Result<(), Fault> {
    let copies = cx.change.list_before::<PackCopies>(pack.as_bytes(), None, PACK_COPIES_MAX)?;
    copies.into_iter().try_for_each(|((pack, depot), _)| remove_copy(cx, pack, depot))
}

/// Advances a source's newest manifest head past collected snapshots, while the catalog is recovered from depots. Those
/// snapshots can't be recovered, because their manifests are deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SkipCollected {
    /// The source.
    pub source: SourceId,
    /// The sequence number of the last skipped snapshot.
    pub last: u64,
    /// The hash of the last skipped snapshot's manifest head, as recorded in the next snapshot's signed manifest.
    pub head: HeadHash,
    /// Whether the command comes from a stopped room, which trusts its own depot's tombstones.
    pub is_stopped_room: bool,
}

impl SkipCollected {
    /// The command that skips to just before the head `next`; `None` if that is the source's first head.
    pub fn before(next: &ManifestHead, is_stopped_room: bool) -> Option<Self> {
        Some(Self { source: next.source, last: next.sequence.checked_sub(1)?, head: next.previous?, is_stopped_room })
    }

    /// An empty row for the last skipped snapshot, because a source's head must have a snapshot row.
    fn placeholder(&self, cx: &Context<'_>) -> SnapshotRow {
        let facts = SnapshotFacts {
            sequence: self.last,
            head: self.head,
            previous: None,
            root: SnapshotRoot([0; 32]),
            manifest_bytes: 0,
            plaintext_bytes: 0,
            records: 0,
            classes: 0,
            tags: ClassTags::default(),
            is_complete: false,
            interval: None,
        };
        let (committed_ms, committed_wall) = (cx.now_ms, cx.wall);
        SnapshotRow {
            source: self.source,
            epoch: 0,
            facts,
            committed_ms,
            committed_wall,
            protected_ms: None,
            cut_ms: 0,
        }
    }

    /// Marks the snapshot just before the skipped snapshots as collected too, if that snapshot was recovered from a
    /// depot. It is the first snapshot of the collected range, although its manifest still exists.
    fn collect_predecessor(&self, cx: &mut Context<'_>, sequence: u64) -> Result<(), Fault> {
        let (source, collected) = (self.source, Sequences::range(sequence, sequence));
        if snapshot_at(&cx.change, source, sequence)?.is_none_or(|(_, row)| row.epoch > 0) {
            return Ok(());
        }
        let gaps = cx.change.get::<Pruned>(&source)?.unwrap_or_default();
        cx.put::<Pruned>(&source, &Gaps { unproven: gaps.unproven.union(&collected), ..gaps })?;
        let change = Change::Import(Tombstones { forgotten: collected.clone(), collected });
        ChangeRetention { source, change, is_stopped_room: false }.apply(cx).map(drop)
    }

    fn mark_collected(&self, cx: &mut Context<'_>, first: u64) -> Result<(), Fault> {
        let (source, skipped) = (self.source, Sequences::range(first, self.last));
        let mut tracked = tracking::load(cx, source, tracking::now(cx, self.is_stopped_room)?)?;
        tracking::index(cx, source, &mut tracked, usize::MAX)?;
        tracked.chains.known = self.last;
        cx.put::<Tracked>(&source, &tracked)?;

        let mut deletions = cx.change.get::<Forgotten>(&source)?.unwrap_or_default();
        deletions.version = deletions.version.saturating_add(1);
        deletions.expired = deletions.expired.union(&skipped);
        deletions.collected = deletions.collected.union(&skipped);
        cx.put::<Forgotten>(&source, &deletions)?;

        let mut gaps = cx.change.get::<Pruned>(&source)?.unwrap_or_default();
        gaps.removed = gaps.removed.union(&Sequences::range(first, self.last.saturating_sub(1)));
        if !self.is_stopped_room {
            gaps.unproven = gaps.unproven.union(&skipped);
        }
        cx.put::<Pruned>(&source, &gaps)?;
        let settings = cx.change.get::<RetentionSettings>(&())?.unwrap_or_default();
        announce(cx, settings)
    }
}

impl Effect for SkipCollected {
    fn audited(&self) -> Option<Audited> {
        Some(Audited { action: "snapshot.skip", object: format!("{} up to number {}", self.source, self.last) })
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn rows_written_max(&self) -> usize {
        2 * ROWS_WRITTEN_MAX + PENDING_MAX
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let source = cx.need::<Sources>(&self.source, ResourceKind::Source)?;
        let known = newest(&cx.change, self.source)?;
        if self.last <= known {
            // Another depot has already reported this range of collected snapshots.
            return Ok(Answer::Applied);
        }
        require(self.last < u64::MAX, Refusal::ChainBroken)?;
        if !self.is_stopped_room {
            require_recoverable(cx, cx.change.get::<Heads>(&self.source)?.as_ref())?;
            self.collect_predecessor(cx, known)?;
        }
        let snapshot = SnapshotId(self.head.0.first_chunk().copied().unwrap_or_default());
        cx.need_none::<Snapshots>(&snapshot, ResourceKind::Snapshot)?;
        self.mark_collected(cx, known + 1)?;
        let before = cx.change.get::<Heads>(&self.source)?;
        let judged = before.map_or_else(|| RuleVersions::now(cx, &source), |it| Ok(it.judged))?;
        let row = self.placeholder(cx);
        cx.put::<Heads>(&self.source, &HeadRow::after(before, snapshot, &row.facts, judged))?;
        cx.put::<Snapshots>(&snapshot, &row)?;
        cx.put::<SourceSnapshots>(&(self.source, Reverse(self.last)), &snapshot)?;
        Ok(Answer::Applied)
    }
}
