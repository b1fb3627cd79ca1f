//! The commands with which a depot reports its deletions, and releases copies that the policy does not need.

use serde::{Deserialize, Serialize};
use strongroom_core::features::FeatureLevel;
use strongroom_core::id::{DepotId, SourceId};
use strongroom_core::receipt::{CONFIRMS_MANIFESTS, manifest_entry};
use strongroom_retention::order::Report;

use super::{Forgotten, Reports, Tracked, holds, snapshot_at};
use crate::state::base::context::Context;
use crate::state::base::effect::{Audited, Effect, ROWS_WRITTEN_MAX, Retry};
use crate::state::base::outcome::{Answer, ApplyResult, Fault, Refusal, ResourceKind, require};
use crate::state::base::rows::{Lookup, Unreadable};
use crate::state::catalog::copies::{CopyCheck, PACK_COPIES_MAX, PackCopies};
use crate::state::catalog::damage::{damaged_in, has_confirmed};
use crate::state::catalog::holdings;
use crate::state::catalog::packs::PACKS_PER_COMMIT_MAX;
use crate::state::catalog::receipts::remove_copy;
use crate::state::catalog::snapshots::SnapshotPacks;
use crate::state::registry::depots::Depots;
use crate::state::registry::residency;
use crate::state::registry::settings::Features;
use crate::state::registry::sources::Sources;

/// The maximum number of snapshots in one `ReleaseCopies` command.
pub const RELEASED_MAX: u64 = 16;

/// Records a depot's progress on the order to delete a source's collected snapshots.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportCollection {
    /// The depot.
    pub depot: DepotId,
    /// The source.
    pub source: SourceId,
    /// The report.
    pub report: Report,
    /// Whether the report confirms that the depot has erased the source.
    pub confirms_erasure: bool,
}

impl Effect for ReportCollection {
    fn audited(&self) -> Option<Audited> {
        let object = format!("{} at {}", self.source, self.depot);
        self.confirms_erasure.then_some(Audited { action: "erasure.confirm", object })
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        cx.need::<Depots>(&self.depot, ResourceKind::Depot)?;
        cx.need::<Tracked>(&self.source, ResourceKind::Source)?;
        let mut reports = cx.change.get::<Reports>(&self.source)?.unwrap_or_default();
        reports.retain(|(depot, ..)| *depot != self.depot);
        reports.push((self.depot, self.report.clone(), cx.wall));
        cx.put::<Reports>(&self.source, &reports)?;
        holdings::reduced(cx, self.source, self.depot)?;
        Ok(Answer::Applied)
    }
}

/// Stops counting a depot's copies of some snapshots, provided that the other copies meet the policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleaseCopies {
    /// The depot.
    pub depot: DepotId,
    /// The source.
    pub source: SourceId,
    /// The sequence number of the first snapshot to release. A depot releases the range that starts at 1 last.
    pub first: u64,
    /// The sequence number of the last snapshot.
    pub last: u64,
}

impl Effect for ReleaseCopies {
    fn audited(&self) -> Option<Audited> {
        let object = format!("{} at {}", self.source, self.depot);
        (self.first == 1).then_some(Audited { action: "copy.release", object })
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn rows_written_max(&self) -> usize {
        ROWS_WRITTEN_MAX + usize::try_from(RELEASED_MAX).unwrap_or_default() * 2 * (PACKS_PER_COMMIT_MAX + 1)
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        require(self.last.saturating_sub(self.first) < RELEASED_MAX, Refusal::TooMany(ResourceKind::Snapshot))?;
        let mut check =
            CopyCheck::new(cx, self.source, &cx.need::<Sources>(&self.source, ResourceKind::Source)?.terms)?;
        // A hold normally prevents the release, but not if the residency rules forbid this depot's location.
        let is_forbidden = residency::is_active(&cx.change)? && !check.allows(cx, self.depot)?;
        require(is_forbidden || holds(&cx.change, self.source)?.is_empty(), Refusal::Held)?;
        // Request a new inventory from the depot. That is unnecessary if the residency rules forbid this copy, because
        // the depot sends an inventory anyway after removing a forbidden copy.
        if !is_forbidden {
            holdings::reduced(cx, self.source, self.depot)?;
        }
        let collected = cx.change.get::<Forgotten>(&self.source)?.unwrap_or_default().collected;
        for sequence in self.first..=self.last {
            let Some((snapshot, _)) = snapshot_at(&cx.change, self.source, sequence)? else {
                require(collected.contains(sequence), Refusal::Missing(ResourceKind::Snapshot))?;
                continue;
            };
            // Counting the other copies of the manifest is enough, because a depot confirms a manifest only when it has
            // all packs that the snapshot needs.
            let manifest = manifest_entry(self.source, sequence).0;
            require(
                collected.contains(sequence)
                    || self.is_expendable(&cx.change, sequence)?
                    || self.others_suffice(cx, &mut check, sequence)?,
                Refusal::CopyNeeded,
            )?;
            let added = cx.change.get::<SnapshotPacks>(&snapshot)?.unwrap_or_default().added;
            for pack in added.iter().map(|added| added.pack).chain([manifest]) {
                remove_copy(cx, pack, self.depot)?;
            }
        }
        if self.first == 1 {
            remove_copy(cx, manifest_entry(self.source, CONFIRMS_MANIFESTS).0, self.depot)?;
        }
        Ok(Answer::Applied)
    }
}

impl ReleaseCopies {
    /// Whether a snapshot is forgotten, and this depot has no intact copy of it. Keeping the depot's other files would
    /// not protect it, and its required copies may never exist.
    pub(crate) fn is_expendable(&self, rows: &impl Lookup, sequence: u64) -> Result<bool, Unreadable> {
        let Self { source, depot, .. } = *self;
        Ok(rows.row::<Features>(&())?.unwrap_or_default() >= FeatureLevel::CONTROLS
            && rows.row::<Forgotten>(&source)?.unwrap_or_default().tombstones().forgotten.contains(sequence)
            && (!has_confirmed(rows, source, depot, sequence)? || damaged_in(rows, source, sequence)?.contains(&depot)))
    }

    fn others_suffice(&self, cx: &Context<'_>, check: &mut CopyCheck, sequence: u64) -> Result<bool, Fault> {
        let (entry, damaged) =
            (manifest_entry(self.source, sequence).0, damaged_in(&cx.change, self.source, sequence)?);
        let copies = cx.change.list_before::<PackCopies>(entry.as_bytes(), None, PACK_COPIES_MAX)?;
        let copies = copies.into_iter().map(|((_, depot), copy)| (depot, copy.generation));
        let others = copies.filter(|(depot, _)| *depot != self.depot && !damaged.contains(depot));
        check.is_enough(cx, &others.collect::<Vec<_>>())
    }
}
