//! Snapshots: the chain of heads of each source.
//!
//! ```text
//!   CommitSnapshot ─► durable ──(every pack has enough compliant copies)──► protected
//! ```
//!
//! Owns the chain: a head is taken only from the live upload, and only if it follows the source's newest one. A snapshot
//! is marked protected once; what users see is computed from today's copies and policy (`placement/protection.rs`).
//! Those that are not yet marked wait as pending, the newest of them; one that waited for too long stays durable.
//! Nothing here is taken away; forgetting is another family.

mod of_head;
mod regained;

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};
use strongroom_core::id::{HeadHash, SnapshotId, SnapshotRoot, SourceId, UploadId};
use strongroom_core::manifest::ClassTags;
use strongroom_core::time::WallTime;

use super::command::{Audited, Effect, ROWS_WRITTEN_MAX};
use super::context::Context;
use super::counters::Counter;
use super::outcome::{Answer, Effected, Fault, Refusal, Thing, require};
use super::packs::{self, PACKS_LIVE_MAX, PackDifference};
use super::pending::{self, JudgedUnder};
use super::placement::Judge;
use super::sources::{SourceRow, Sources};
use super::tables::tables;
use super::uploads::require_live;
pub use of_head::Bringing;
pub use regained::{RegainSnapshot, may_be_regained};

tables! {
    /// The newest head of each source.
    Heads = HEADS: SourceId => HeadRow;
    /// Snapshots.
    Snapshots = SNAPSHOTS: SnapshotId => SnapshotRow;
    /// Snapshots of a source, the newest first.
    SourceSnapshots = SOURCE_SNAPSHOTS: (SourceId, Reverse<u64>) => SnapshotId;
    /// How each snapshot's list of packs differs from the one before.
    SnapshotPacks = SNAPSHOT_PACKS: SnapshotId => PackDifference;
}

/// The newest head of a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeadRow {
    /// Its snapshot.
    pub snapshot: SnapshotId,
    /// Its place in the chain, from 1.
    pub sequence: u64,
    /// Its hash, which the next head names.
    pub hash: HeadHash,
    /// Packs that it needs.
    pub live_packs: u32,
    /// Their bytes.
    pub live_bytes: u64,
    /// Packs among them without enough lawful copies.
    pub unplaced: u32,
    /// Snapshots that wait for copies.
    pub pending: u32,
    /// The newest head that dropped a pack; 0 before the first.
    pub last_drop: u64,
    /// Under which rules its packs were judged.
    pub judged: JudgedUnder,
}

/// A snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotRow {
    /// Its source.
    pub source: SourceId,
    /// The epoch of the upload that brought it; 0 if a depot did.
    pub epoch: u64,
    /// What its head says.
    pub facts: SnapshotFacts,
    /// Accrued time of the commit.
    pub committed_ms: u64,
    /// The leader's wall clock at the commit, for people; of one that a depot brought back, when its cut was made.
    pub committed_wall: WallTime,
    /// Accrued time from which on it has been protected.
    pub protected_ms: Option<u64>,
    /// Accrued time of its cut, as far as its agent knows.
    pub cut_ms: u64,
}

impl SnapshotRow {
    /// When its cut was made, by wall clocks, for people.
    pub fn cut_wall(&self) -> WallTime {
        // Accrued time of this founding does not reach back to one that a depot brought: its wall time is that of the cut.
        let passed_ms = if self.epoch == 0 { 0 } else { self.committed_ms.saturating_sub(self.cut_ms) };
        let passed = i64::try_from(passed_ms.saturating_mul(1_000)).unwrap_or_default();
        WallTime(self.committed_wall.0.saturating_sub(passed))
    }
}

/// What a head says of its snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotFacts {
    /// Its place in the source's chain, from 1.
    pub sequence: u64,
    /// Hash of its head.
    pub head: HeadHash,
    /// Hash of the head before; none at sequence 1.
    pub previous: Option<HeadHash>,
    /// Root over all classes and blobs.
    pub root: SnapshotRoot,
    /// Bytes of the manifest, head and body.
    pub manifest_bytes: u64,
    /// Bytes of records and blobs before compression.
    pub plaintext_bytes: u64,
    /// Records of all classes.
    pub records: u64,
    /// Number of classes.
    pub classes: u32,
    /// What policy may know of the classes.
    pub tags: ClassTags,
    /// Whether everything that was to be captured was.
    pub is_complete: bool,
    /// Between which true times it was taken, where clocks were measured: not before, not after.
    pub interval: Option<(WallTime, WallTime)>,
}

/// Makes a snapshot part of its source's chain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitSnapshot {
    /// The source.
    pub source: SourceId,
    /// The upload that brought it.
    pub upload: UploadId,
    /// The epoch of the upload.
    pub epoch: u64,
    /// The snapshot.
    pub snapshot: SnapshotId,
    /// What its head says.
    pub facts: SnapshotFacts,
    /// How its list of packs differs from that of the head before.
    pub packs: PackDifference,
    /// Milliseconds that had passed since its cut when the commit was proposed, by the agent's monotonic clock.
    pub cut_age_ms: u64,
}

impl Effect for CommitSnapshot {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("snapshot.commit", &self.snapshot))
    }

    fn rows_written_max(&self) -> usize {
        rows_written_max(&self.packs)
    }

    fn apply(&self, cx: &mut Context<'_>) -> Effected {
        let source = cx.need::<Sources>(&self.source, Thing::Source)?;
        require_live(cx, self.source, self.upload, self.epoch)?;
        let Self { source: id, epoch, snapshot, facts, ref packs, cut_age_ms, .. } = *self;
        Entering { source: id, epoch, snapshot, facts, packs, cut_age_ms, wall: cx.wall }.enter(cx, &source)
    }
}

/// Most rows that a snapshot with this difference writes.
fn rows_written_max(packs: &PackDifference) -> usize {
    let listed = if packs.restarts { PACKS_LIVE_MAX } else { 0 };
    let differing = packs.added.len() + packs.dropped.len();
    ROWS_WRITTEN_MAX + 2 * (listed + differing) + pending::ROWS_JUDGED_MAX
}

/// A snapshot on its way into the chain, whoever brings it.
struct Entering<'a> {
    source: SourceId,
    epoch: u64,
    snapshot: SnapshotId,
    facts: SnapshotFacts,
    packs: &'a PackDifference,
    cut_age_ms: u64,
    wall: WallTime,
}

impl Entering<'_> {
    /// Makes it the newest of its source, if it follows the one that is.
    fn enter(&self, cx: &mut Context<'_>, source: &SourceRow) -> Effected {
        cx.need_none::<Snapshots>(&self.snapshot, Thing::Snapshot)?;
        self.packs.require_plain()?;
        let mut judge = Judge::new(cx, &source.terms)?;
        let judged = JudgedUnder::now(cx, source)?;
        let newest = cx.change.get::<Heads>(&self.source)?;
        self.require_next(newest.as_ref())?;
        let mut head = self.head_after(newest, judged);
        if newest.is_some_and(|newest| newest.judged != judged) {
            pending::judge_anew(cx, &mut judge, self.source, &mut head)?;
        }
        packs::list(cx, &mut judge, self.source, self.facts.sequence, self.packs, &mut head)?;
        let is_protected = head.unplaced == 0;
        if is_protected {
            cx.count_up(Counter::SnapshotsProtected)?;
        } else {
            pending::wait(cx, self.source, self.snapshot, &mut head)?;
        }
        self.store(cx, &head, is_protected)?;
        Ok(Answer::Protected(is_protected))
    }

    fn require_next(&self, newest: Option<&HeadRow>) -> Result<(), Refusal> {
        let (sequence, previous) =
            newest.map_or((1, None), |newest| (newest.sequence.saturating_add(1), Some(newest.hash)));
        let is_next = self.facts.sequence == sequence && self.facts.previous == previous;
        require(is_next, Refusal::ChainBroken)
    }

    /// The head's row, with what is known of the packs of the one before.
    fn head_after(&self, newest: Option<HeadRow>, judged: JudgedUnder) -> HeadRow {
        let (snapshot, sequence, hash) = (self.snapshot, self.facts.sequence, self.facts.head);
        let first = HeadRow {
            snapshot,
            sequence,
            hash,
            live_packs: 0,
            live_bytes: 0,
            unplaced: 0,
            pending: 0,
            last_drop: 0,
            judged,
        };
        newest.map_or(first, |newest| HeadRow { snapshot, sequence, hash, judged, ..newest })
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
