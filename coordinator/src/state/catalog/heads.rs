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

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::RuleVersions as JudgedUnder;

tables! {
    /// The newest manifest head of each source.
    Heads = HEADS: SourceId => HeadRow;
    /// Snapshots.
    Snapshots = SNAPSHOTS: SnapshotId => SnapshotRow;
    /// Snapshots of a source, the newest first.
    SourceSnapshots = SOURCE_SNAPSHOTS: (SourceId, Reverse<u64>) => SnapshotId;
}

/// A source's newest manifest head, with counters for the packs that the head lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeadRow {
    /// The newest snapshot.
    pub snapshot: SnapshotId,
    /// The head's sequence number in the chain, from 1.
    pub sequence: u64,
    /// The head's hash, to which the next head refers.
    pub hash: HeadHash,
    /// Number of packs that the head needs.
    pub live_packs: u32,
    /// Total size of the packs that the manifest head lists.
    pub live_bytes: u64,
    /// Number of the manifest head's packs that don't yet have the copies that the backup policy requires.
    pub unplaced: u32,
    /// Number of the source's snapshots that still need more copies to become protected.
    pub pending: u32,
    /// The sequence number of the newest manifest head that removed a pack from the pack list; 0 if no head has.
    pub last_drop: u64,
    /// The versions of the placement rules and the backup policy against which the packs' copies were last checked.
    pub judged: RuleVersions,
}

impl HeadRow {
    /// The row of a new head, which inherits the pack counters of the previous head.
    pub(in crate::state) fn after(
        before: Option<Self>,
        snapshot: SnapshotId,
        facts: &SnapshotFacts,
        judged: RuleVersions,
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
    /// The source that the snapshot belongs to.
    pub source: SourceId,
    /// The upload epoch under which the snapshot was committed; 0 if the snapshot was recovered from a depot.
    pub epoch: u64,
    /// The metadata from its manifest head.
    pub facts: SnapshotFacts,
    /// Cluster time of the commit.
    pub committed_ms: u64,
    /// The leader's wall clock at the commit, for display. For a snapshot recovered from a depot, the snapshot time.
    pub committed_wall: WallTime,
    /// Cluster time at which the snapshot became protected.
    pub protected_ms: Option<u64>,
    /// The cluster time at which the snapshot was taken, derived from the snapshot age that the agent reported.
    pub cut_ms: u64,
}

impl SnapshotRow {
    /// The snapshot time by the wall clock, for display.
    pub fn cut_wall(&self) -> WallTime {
        // Upload epoch 0 marks a snapshot recovered from a depot. Such a snapshot may be older than the start of
        // cluster time, and its `committed_wall` already is the time at which it was taken.
        let passed_ms = if self.epoch == 0 { 0 } else { self.committed_ms.saturating_sub(self.cut_ms) };
        let passed = i64::try_from(passed_ms.saturating_mul(1_000)).unwrap_or_default();
        WallTime(self.committed_wall.0.saturating_sub(passed))
    }
}

/// The metadata in a snapshot's manifest head.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotFacts {
    /// The sequence number in the source's chain, from 1.
    pub sequence: u64,
    /// The hash of the snapshot's manifest head.
    pub head: HeadHash,
    /// Hash of the previous head; `None` for sequence number 1.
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
    /// The class tags that policies may evaluate.
    pub tags: ClassTags,
    /// Whether the snapshot captured everything that it should.
    pub is_complete: bool,
    /// The earliest and latest true time at which the snapshot was taken, if clock error was measured.
    pub interval: Option<(WallTime, WallTime)>,
}

/// The versions of the placement rules and the backup policy against which the copies of a source's packs were checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "JudgedUnder")]
pub struct RuleVersions {
    placement: u64,
    terms: u32,
}

impl RuleVersions {
    /// The current versions of the placement rules and of this source's backup policy.
    pub(in crate::state) fn now(cx: &Context<'_>, source: &SourceRow) -> Result<Self, Fault> {
        Ok(Self { placement: cx.count(Counter::PlacementVersion)?, terms: source.terms_version })
    }
}
