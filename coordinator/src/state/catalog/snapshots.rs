//! Adds snapshots to the catalog, with the command `CommitSnapshot`.
//!
//! A snapshot is accepted only from its source's current upload session (see `uploads.rs`). Its manifest head must
//! directly follow the source's newest head. Only `retention/pruning.rs` removes a snapshot.
//!
//! A committed snapshot is marked *durable*. It is marked *protected* once each of its packs has enough compliant
//! copies. Until then it is on its source's list of pending snapshots. That list keeps only the newest ones, and a
//! snapshot that drops out of it is never marked protected.
//!
//! The mark is set only once, and is not the status that users see. `placement/protection.rs` computes that status from
//! the current copies and backup policy. So a snapshot that dropped out of the pending list is still shown as protected
//! once enough depots have confirmed its manifest.

mod of_head;
mod recovered;

use std::cmp::Reverse;

pub use of_head::CommittingUpload;
pub(in crate::state) use recovered::require_recoverable;
pub(crate) use recovered::was_recovered;
pub use recovered::{RegainSnapshot, may_be_regained};
use serde::{Deserialize, Serialize};
use strongroom_core::id::{SnapshotId, SourceId, UploadId};
use strongroom_core::time::WallTime;

use crate::state::base::context::Context;
use crate::state::base::counters::Counter;
use crate::state::base::effect::{Audited, Effect, ROWS_WRITTEN_MAX};
use crate::state::base::outcome::{Answer, ApplyResult, Fault, Refusal, ResourceKind, require};
use crate::state::base::tables::tables;
use crate::state::catalog::copies::CopyCheck;
use crate::state::catalog::heads::{
    HeadRow, Heads, RuleVersions, SnapshotFacts, SnapshotRow, Snapshots, SourceSnapshots,
};
use crate::state::catalog::packs::{PACKS_LIVE_MAX, PackDifference};
use crate::state::catalog::retention::tracking;
use crate::state::catalog::uploads::require_live;
use crate::state::catalog::{damage, packs, pending};
use crate::state::registry::sources::{SourceRow, Sources};

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::CommittingUpload as Bringing;

tables! {
    /// The difference between each snapshot's pack list and the previous one.
    SnapshotPacks = SNAPSHOT_PACKS: SnapshotId => PackDifference;
}

/// Appends a snapshot to its source's chain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitSnapshot {
    /// The source.
    pub source: SourceId,
    /// The upload that sent the snapshot.
    pub upload: UploadId,
    /// The upload epoch: the fencing number that the upload session got when it was opened.
    pub epoch: u64,
    /// The snapshot.
    pub snapshot: SnapshotId,
    /// The metadata from its manifest head.
    pub facts: SnapshotFacts,
    /// The difference between the snapshot's pack list and that of the previous snapshot.
    pub packs: PackDifference,
    /// The snapshot's age in milliseconds when the commit was proposed, by the agent's monotonic clock.
    pub cut_age_ms: u64,
}

impl Effect for CommitSnapshot {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("snapshot.commit", &self.snapshot))
    }

    fn rows_written_max(&self) -> usize {
        rows_written_max(&self.packs)
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let source = cx.need::<Sources>(&self.source, ResourceKind::Source)?;
        require_live(cx, self.source, self.upload, self.epoch)?;
        let Self { source: id, epoch, snapshot, facts, ref packs, cut_age_ms, .. } = *self;
        NewSnapshot { source: id, epoch, snapshot, facts, packs, cut_age_ms, wall: cx.wall }.append(cx, &source)
    }
}

/// Maximum number of rows written when a snapshot with this pack difference is committed.
fn rows_written_max(packs: &PackDifference) -> usize {
    let listed = if packs.restarts { PACKS_LIVE_MAX } else { 0 };
    let differing = packs.added.len() + packs.dropped.len();
    ROWS_WRITTEN_MAX + 2 * (listed + differing) + pending::ROWS_RECHECKED_MAX
}

/// A snapshot to append to the chain, either uploaded by an agent or recovered from a depot.
struct NewSnapshot<'a> {
    source: SourceId,
    epoch: u64,
    snapshot: SnapshotId,
    facts: SnapshotFacts,
    packs: &'a PackDifference,
    cut_age_ms: u64,
    wall: WallTime,
}

impl NewSnapshot<'_> {
    /// Makes the snapshot its source's newest, if it follows the current head.
    fn append(&self, cx: &mut Context<'_>, source: &SourceRow) -> ApplyResult {
        cx.need_none::<Snapshots>(&self.snapshot, ResourceKind::Snapshot)?;
        self.packs.require_valid()?;
        let mut checker = CopyCheck::new(cx, self.source, &source.terms)?;
        let judged = RuleVersions::now(cx, source)?;
        let newest = cx.change.get::<Heads>(&self.source)?;
        self.require_next(newest.as_ref())?;
        let mut head = HeadRow::after(newest, self.snapshot, &self.facts, judged);
        if newest.is_some_and(|newest| newest.judged != judged) {
            pending::recheck_packs(cx, &mut checker, self.source, &mut head)?;
        }
        packs::list(cx, &mut checker, self.source, self.facts.sequence, self.packs, &mut head)?;
        let is_protected = head.unplaced == 0;
        if is_protected {
            cx.count_up(Counter::SnapshotsProtected)?;
        } else {
            pending::wait(cx, self.source, self.snapshot, &mut head)?;
        }
        self.store(cx, &head, is_protected)?;
        if self.packs.restarts {
            damage::chain_started(cx, self.source, self.facts.sequence)?;
        }
        tracking::committed(cx, self.source, self.cut_age_ms)?;
        Ok(Answer::Protected(is_protected))
    }

    fn require_next(&self, newest: Option<&HeadRow>) -> Result<(), Refusal> {
        let (sequence, previous) =
            newest.map_or((1, None), |newest| (newest.sequence.saturating_add(1), Some(newest.hash)));
        let is_next = self.facts.sequence == sequence && self.facts.previous == previous;
        require(is_next, Refusal::ChainBroken)
    }

    fn store(&self, cx: &mut Context<'_>, head: &HeadRow, is_protected: bool) -> Result<(), Fault> {
        let row = SnapshotRow {
            source: self.source,
            epoch: self.epoch,
            facts: self.facts,
            committed_ms: cx.now_ms,
            committed_wall: self.wall,
            protected_ms: is_protected.then_some(cx.now_ms),
            cut_ms: cx.now_ms.saturating_sub(self.cut_age_ms),
        };
        cx.count_up(Counter::Snapshots)?;
        cx.put::<Heads>(&self.source, head)?;
        cx.put::<Snapshots>(&self.snapshot, &row)?;
        cx.put::<SourceSnapshots>(&(self.source, Reverse(self.facts.sequence)), &self.snapshot)?;
        cx.put::<SnapshotPacks>(&self.snapshot, self.packs)
    }
}
