//! Recovers from depots the snapshots that the catalog has lost.
//!
//! A cluster that is rebuilt from saved state (a *forced bootstrap*) lacks whatever was committed after that state was
//! saved. Without saved state, it lacks everything. In this example, snapshots 3 and 4 must be recovered:
//!
//! ```text
//!   held by           snapshots
//!   rebuilt catalog   1 ── 2
//!   depots            1 ── 2 ── 3 ── 4
//!   agent                                 5   can't be committed until 4 is recovered
//! ```
//!
//! Depots accept a manifest only after the cluster has committed it. So if a depot has a newer manifest than the
//! catalog, that manifest must have been committed before the state was lost. Depots are trusted in this way only until
//! the source's agent commits a new snapshot. From then on, only the agent can extend the chain.

use serde::{Deserialize, Serialize};
use strongroom_core::id::{SnapshotId, SourceId};
use strongroom_core::manifest::ManifestHead;
use strongroom_core::time::WallTime;

use super::{HeadRow, Heads, NewSnapshot, SnapshotFacts, SnapshotRow, Snapshots, of_head, rows_written_max};
use crate::id::ClusterEpoch;
use crate::state::base::context::Context;
use crate::state::base::effect::{Audited, Effect, Retry};
use crate::state::base::outcome::{Answer, ApplyResult, Fault, Refusal, ResourceKind, require};
use crate::state::catalog::packs::PackDifference;
use crate::state::cluster::forced_bootstrap::{ForcedBootstrapRow, Refoundings};
use crate::state::registry::sources::Sources;
use crate::state::{Rows, Unreadable};

/// The upload epoch recorded for a snapshot that was recovered from a depot instead of uploaded.
const RECOVERED_EPOCH: u64 = 0;
/// The row limit when forced bootstraps are listed to find the latest. No cluster loses its quorum this many times.
const FORCED_BOOTSTRAPS_MAX: usize = 4_096;

/// Recovers a snapshot that a depot holds into its source's chain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegainSnapshot {
    /// The source.
    pub source: SourceId,
    /// The snapshot.
    pub snapshot: SnapshotId,
    /// The metadata from its manifest head.
    pub facts: SnapshotFacts,
    /// The difference between the snapshot's pack list and that of the previous snapshot.
    pub packs: PackDifference,
    /// The snapshot's age in milliseconds, estimated from the clocks of its host and of the leader.
    pub cut_age_ms: u64,
    /// The snapshot time, by the clock of its host.
    pub started: WallTime,
}

impl RegainSnapshot {
    /// Builds the command for a manifest head that a depot reports. `manifest_bytes` is the size of the whole manifest.
    pub fn of_head(head: &ManifestHead, manifest_bytes: u64, cut_age_ms: u64) -> Self {
        let (facts, packs) = (of_head::facts(head, manifest_bytes), of_head::packs(head));
        Self { source: head.source, snapshot: head.snapshot, facts, packs, cut_age_ms, started: head.started }
    }
}

impl Effect for RegainSnapshot {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("snapshot.regain", &self.snapshot))
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn rows_written_max(&self) -> usize {
        rows_written_max(&self.packs)
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let source = cx.need::<Sources>(&self.source, ResourceKind::Source)?;
        if let Some(known) = cx.change.get::<Snapshots>(&self.snapshot)? {
            // Another depot has already reported this snapshot.
            require(known.source == self.source && known.facts == self.facts, Refusal::Exists(ResourceKind::Snapshot))?;
            return Ok(Answer::Protected(known.protected_ms.is_some()));
        }
        require_recoverable(cx, cx.change.get::<Heads>(&self.source)?.as_ref())?;
        let Self { source: id, snapshot, facts, ref packs, cut_age_ms, started } = *self;
        NewSnapshot { source: id, epoch: RECOVERED_EPOCH, snapshot, facts, packs, cut_age_ms, wall: started }
            .append(cx, &source)
    }
}

/// Refuses to recover snapshots from depots if an agent's upload has committed a snapshot of the source since the
/// cluster was last bootstrapped.
pub(in crate::state) fn require_recoverable(cx: &Context<'_>, newest: Option<&HeadRow>) -> Result<(), Fault> {
    let Some(newest) = newest else { return Ok(()) };
    let newest = cx.need::<Snapshots>(&newest.snapshot, ResourceKind::Snapshot)?;
    let bootstraps = cx.change.list_before::<Refoundings>(&[], None, FORCED_BOOTSTRAPS_MAX)?;
    Ok(require(is_recoverable(&newest, &bootstraps), Refusal::Fenced(newest.epoch))?)
}

/// Whether a source's snapshots can still be recovered into the catalog from depots, which may hold snapshots that the
/// catalog lacks.
pub fn may_be_regained(rows: &Rows, source: SourceId) -> Result<bool, Unreadable> {
    let Some(head) = rows.get::<Heads>(&source)? else { return Ok(true) };
    let Some(newest) = rows.get::<Snapshots>(&head.snapshot)? else { return Ok(false) };
    Ok(is_recoverable(&newest, &rows.list::<Refoundings>(&[], None, FORCED_BOOTSTRAPS_MAX)?))
}

/// Whether the cluster's state may lack earlier changes to a source. That is so if the cluster has had a forced
/// bootstrap, or has no record of the upload of the source's first snapshot.
pub(crate) fn was_recovered(rows: &Rows, source: SourceId) -> Result<bool, Unreadable> {
    let first = crate::state::catalog::retention::snapshot_at(rows, source, 1)?;
    Ok(first.is_none_or(|(_, row)| row.epoch == RECOVERED_EPOCH) || !rows.list::<Refoundings>(&[], None, 1)?.is_empty())
}

fn is_recoverable(newest: &SnapshotRow, bootstraps: &[(ClusterEpoch, ForcedBootstrapRow)]) -> bool {
    let predates_bootstrap = bootstraps.last().is_some_and(|(_, bootstrap)| newest.committed_ms <= bootstrap.at_ms);
    newest.epoch == RECOVERED_EPOCH || predates_bootstrap
}
