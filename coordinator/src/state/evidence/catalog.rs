//! Records a summary of a source's snapshots whenever it changes, because the catalog drops collected snapshots.

use serde::{Deserialize, Serialize};
use strongroom_core::id::SourceId;
use strongroom_model::evidence::{CATALOG_ACTION, CatalogState, RetentionMode};
use strongroom_retention::Sequences;

use crate::state::audit::printable;
use crate::state::base::context::Context;
use crate::state::base::outcome::Fault;
use crate::state::base::tables::tables;
use crate::state::catalog::heads::Heads;
use crate::state::catalog::retention::{Forgotten, Tracked, entry, snapshot_at, tracking};
use crate::state::command::Command;

tables! {
    /// The summary of each source's snapshots that was last written to the audit log.
    AuditedCatalogs = AUDITED_CATALOGS: SourceId => AuditedCatalog;
}

/// The summary of a source's snapshots that was last written to the audit log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditedCatalog {
    state: CatalogState,
    /// The number of collected snapshots when the summary was written.
    collected: u64,
    /// Whether the last change of retention came from a running cluster, as opposed to a stopped room. In a running
    /// cluster, a smaller clock jump is enough to pause deletions.
    has_scheduler: bool,
}

pub(super) fn record(cx: &mut Context<'_>, command: &Command) -> Result<(), Fault> {
    let (source, has_scheduler) = match command {
        Command::CommitSnapshot(it) => (it.source, None),
        Command::RegisterReceipt(it) => (it.source, None),
        Command::ReportInventory(it) => (it.source, None),
        Command::ReportComparison(it) => (it.source, None),
        Command::AcceptSnapshot(it) => (it.source, None),
        Command::ChangeRetention(it) => (it.source, Some(!it.is_stopped_room)),
        _ => return Ok(()),
    };
    let before = cx.change.get::<AuditedCatalogs>(&source)?.unwrap_or_default();
    let has_scheduler = has_scheduler.unwrap_or(before.has_scheduler);
    let after = updated(cx, source, AuditedCatalog { has_scheduler, ..before })?;
    if after.state != before.state {
        cx.audit((CATALOG_ACTION, printable(&after.state.object(source))));
    }
    if after == before { Ok(()) } else { cx.put::<AuditedCatalogs>(&source, &after) }
}

fn updated(cx: &Context<'_>, source: SourceId, before: AuditedCatalog) -> Result<AuditedCatalog, Fault> {
    let rows = &cx.change;
    let Some(head) = rows.get::<Heads>(&source)? else { return Ok(before) };
    let entry_at = |sequence| entry(rows, source, sequence, &Sequences::default());
    let Some((newest, (_, row))) = entry_at(head.sequence)?.zip(snapshot_at(rows, source, head.sequence)?) else {
        return Ok(before);
    };
    let tombstones = rows.get::<Forgotten>(&source)?.unwrap_or_default().tombstones();
    let collected = tombstones.collected.count();
    // Recompute the total manifest size if snapshots have been collected since the last summary. Their sizes can't be
    // subtracted, because their catalog rows are removed.
    let counted = if collected == before.collected { before.state } else { CatalogState::default() };
    let uncounted = Sequences::range(counted.newest.saturating_add(1), head.sequence).without(&tombstones.collected);
    let mut manifest_bytes = counted.manifest_bytes;
    for sequence in uncounted.numbers() {
        let bytes = snapshot_at(rows, source, sequence)?.map_or(0, |(_, row)| row.facts.manifest_bytes);
        manifest_bytes = manifest_bytes.saturating_add(bytes);
    }
    let tracked = rows.get::<Tracked>(&source)?;
    let retention = match tracked.as_ref().filter(|it| it.is_active) {
        None => RetentionMode::Inactive,
        Some(it) if it.guard.pause(tracking::now(cx, !before.has_scheduler)?).is_some() => RetentionMode::Paused,
        Some(_) => RetentionMode::Active,
    };
    let kept = Sequences::range(1, head.sequence).without(&tombstones.forgotten);
    let state = CatalogState {
        newest: head.sequence,
        taken: newest.is_complete.then_some(newest.taken),
        records: row.facts.records,
        added_bytes: newest.pack_bytes.saturating_add(row.facts.manifest_bytes),
        lacks_copies: head.unplaced > 0,
        pack_bytes: tracked.map_or(head.live_bytes, |it| it.stored_bytes),
        manifest_bytes,
        kept: kept.count(),
        oldest: kept.numbers().next().map(entry_at).transpose()?.flatten().map(|it| it.taken),
        retention,
    };
    Ok(AuditedCatalog { state, collected, ..before })
}
