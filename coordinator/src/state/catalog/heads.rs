//! The tables of snapshots, and of each source's newest manifest head.

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};
use strongroom_core::id::{HeadHash, SnapshotId, SnapshotRoot, SourceId};
use strongroom_core::manifest::ClassTags;
use strongroom_core::time::WallTime;

use crate::state::base::context::Context;
use crate::state::base::counters::Counter;
use crate::state::base::outcome::Fault;
use crate::state::base::tables::tables;
use crate::state::registry::sources::SourceRow;

tables! {
    /// The newest head of each source.
    Heads = HEADS: SourceId => HeadRow;
    /// Snapshots.
    Snapshots = SNAPSHOTS: SnapshotId => SnapshotRow;
    /// Snapshots of a source, the newest first.
    SourceSnapshots = SOURCE_SNAPSHOTS: (SourceId, Reverse<u64>) => SnapshotId;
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
    /// Packs among them without enough compliant copies.
    pub unplaced: u32,
    /// Snapshots that wait for copies.
    pub pending: u32,
    /// The newest head that dropped a pack; 0 before the first.
    pub last_drop: u64,
    /// Under which rules its packs were judged.
    pub judged: JudgedUnder,
}

impl HeadRow {
    /// The row of a new head, with what is known of the packs of the one before.
    pub(in crate::state) fn after(
        before: Option<Self>,
        snapshot: SnapshotId,
        facts: &SnapshotFacts,
        judged: JudgedUnder,
    ) -> Self {
        let (sequence, hash) = (facts.sequence, facts.head);
        let first = Self {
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
        before.map_or(first, |before| Self { snapshot, sequence, hash, judged, ..before })
    }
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

/// The rules under which packs were judged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JudgedUnder {
    placement: u64,
    terms: u32,
}

impl JudgedUnder {
    /// The rules that hold now for a source.
    pub(in crate::state) fn now(cx: &Context<'_>, source: &SourceRow) -> Result<Self, Fault> {
        Ok(Self { placement: cx.count(Counter::PlacementVersion)?, terms: source.terms_version })
    }
}
