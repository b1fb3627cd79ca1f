//! Read-only queries of retention: a source's state and history, and what a depot is to delete.

#[doc(hidden)]
pub mod pass;
pub(crate) mod sets;

use strongroom_core::id::{DepotId, PackId, SourceId};
use strongroom_core::receipt::manifest_entry;
use strongroom_core::time::WallTime;
use strongroom_failover::detector::Liveness;
use strongroom_retention::Sequences;
use strongroom_retention::deletions::Expiry;
use strongroom_retention::guard::Now;
use strongroom_retention::order::{ExtendedOrder, Order, Role};
use strongroom_retention::rules::Entry;
use strongroom_retention::state::{QUOTA_BYTES_DEFAULT, SourceState};
use strongroom_retention::tags::KnownTags;

use crate::state::base::counters::{Counter, count};
use crate::state::base::rows::{Rows, Unreadable};
use crate::state::catalog::damage::DamagedCopies;
use crate::state::catalog::heads::SnapshotRow;
use crate::state::catalog::retention::pruning::{self, Pruned};
pub use crate::state::catalog::retention::tombstones;
use crate::state::catalog::retention::tracking::RECOVERIES_MAX;
use crate::state::catalog::retention::{
    self as tables, Forgotten, Reports, RetentionSettings, Settings, Tracked, entry, holds, indispensable, newest,
};
use crate::state::cluster::forced_bootstrap::Refoundings;
use crate::state::placement::{DepotConditions, Placement, is_protected, signers_of, snapshot_holders};
use crate::state::query::{self, PAGE_ROWS_MAX};
use crate::state::registry::contracts::Journals;
use crate::state::registry::depots::DepotState;
use crate::state::residency;

/// The most snapshots whose copies are looked up for one deletion order, from the newest that has absorbed a journal.
const ABSORBING_CHECKED_MAX: usize = 256;

/// The retention settings that apply to all sources.
pub fn settings(rows: &Rows) -> Result<Settings, Unreadable> {
    Ok(rows.get::<RetentionSettings>(&())?.unwrap_or_default())
}

/// Builds the `Now` with which a query evaluates retention rules: both clocks, and the numbers of snapshots and cluster
/// recoveries.
pub fn now(rows: &Rows, cluster_ms: u64, wall: WallTime, is_stopped_room: bool) -> Result<Now, Unreadable> {
    let recoveries = rows.list::<Refoundings>(&[], None, RECOVERIES_MAX)?.len() as u64;
    Ok(Now { cluster_ms, wall, snapshots: count(rows, Counter::Snapshots)?, recoveries, is_stopped_room })
}

/// The next page of sources whose retention was ever changed.
pub fn tracked(rows: &Rows, after: Option<&SourceId>, limit: usize) -> Result<Vec<SourceId>, Unreadable> {
    Ok(rows.list::<Tracked>(&[], after, limit)?.into_iter().map(|(source, _)| source).collect())
}

/// The next page of sources for which depots get deletion orders: sources whose retention was ever changed, and sources
/// that have a journal.
pub fn ordered(rows: &Rows, after: Option<&SourceId>, limit: usize) -> Result<Vec<SourceId>, Unreadable> {
    let mut sources = tracked(rows, after, limit)?;
    sources.extend(rows.list::<Journals>(&[], after, limit)?.into_iter().map(|(source, _)| source));
    sources.sort_unstable();
    sources.dedup();
    sources.truncate(limit);
    Ok(sources)
}

/// When a snapshot was taken, by the wall clock. A `SnapshotRow` can't represent a time before the start of cluster
/// time, so such times are stored in `SnapshotTimes`.
pub fn taken(rows: &Rows, snapshot: &SnapshotRow) -> Result<WallTime, Unreadable> {
    let recorded = rows.get::<tables::SnapshotTimes>(&(snapshot.source, snapshot.facts.sequence))?;
    Ok(recorded.unwrap_or_else(|| snapshot.cut_wall()))
}

/// A snapshot's tags, if its agent has reported them.
pub fn tags(rows: &Rows, source: SourceId, sequence: u64) -> Result<Option<Vec<String>>, Unreadable> {
    rows.get::<tables::SnapshotTags>(&(source, sequence))
}

/// The tags that the agent has reported for the snapshots in `history`.
pub fn known_tags(rows: &Rows, source: SourceId, history: &[Entry]) -> Result<KnownTags, Unreadable> {
    let mut known = KnownTags::new();
    for entry in history {
        known.extend(tags(rows, source, entry.sequence)?.map(|tags| (entry.sequence, tags)));
    }
    Ok(known)
}

/// Whether the catalog still has entries for a source's deleted snapshots that the next collection would remove.
pub fn needs_pruning(rows: &Rows, source: SourceId) -> Result<bool, Unreadable> {
    Ok(!pruning::due(rows, source, &tombstones(rows, source)?)?.is_empty())
}

/// A source's deleted snapshots whose entries were removed from the coordinator's catalog.
pub fn pruned(rows: &Rows, source: SourceId) -> Result<Sequences, Unreadable> {
    Ok(rows.get::<Pruned>(&source)?.unwrap_or_default().removed)
}

/// For an erased source, the version of the deletion order that tells depots to erase it. `None` for any other source.
pub fn erasure(rows: &Rows, source: SourceId) -> Result<Option<u64>, Unreadable> {
    Ok(rows.get::<Forgotten>(&source)?.and_then(|it| it.erased.map(|_| it.version)))
}

/// Whether depots may have deleted a pack.
pub fn is_collected(rows: &Rows, pack: &PackId) -> Result<bool, Unreadable> {
    query::pack(rows, pack)?.map_or(Ok(false), |row| tables::is_collected(rows, &row))
}

/// The known size of a source's packs, and its quota. A quota of 0 means no limit.
pub fn usage(rows: &Rows, source: SourceId) -> Result<(u64, u64), Unreadable> {
    let tracking = rows.get::<Tracked>(&source)?;
    let default = tracking.as_ref().and_then(|it| it.has_default_quota.then_some(QUOTA_BYTES_DEFAULT));
    let quota = query::contract(rows, &source)?.and_then(|it| it.contract().quota_bytes).or(default);
    let live_bytes = query::head(rows, &source)?.map_or(0, |head| head.live_bytes);
    Ok((tracking.map_or(live_bytes, |it| it.stored_bytes), quota.unwrap_or_default()))
}

/// The retention state of a registered or removed source.
pub fn state(rows: &Rows, source: SourceId, now: Now) -> Result<Option<SourceState>, Unreadable> {
    let registered = query::source(rows, &source)?;
    if registered.is_none() && query::retired_source(rows, &source)?.is_none() {
        return Ok(None);
    }
    let tracking = rows.get::<Tracked>(&source)?;
    let policy = query::contract(rows, &source)?.or_else(|| tracking.as_ref()?.final_policy.clone());
    let deletions = rows.get::<Forgotten>(&source)?.unwrap_or_default();
    let unordered = tracking.as_ref().map_or_default(|it| it.unordered.clone());
    let (trash_ms, is_removed) = (settings(rows)?.trash_ms, registered.is_none());
    let state = SourceState {
        source,
        is_active: tracking.as_ref().is_some_and(|it| it.is_active),
        policy: policy.map(|it| it.contract().clone()),
        policy_version: registered.map_or(0, |row| row.terms_version),
        holds: holds(rows, source)?,
        pause: tracking.as_ref().and_then(|it| it.guard.pause(now)),
        observed: tracking.as_ref().map_or(now.wall, |it| it.guard.observed()),
        indispensable: indispensable(rows, source, &unordered, &deletions.tombstones().forgotten)?,
        expiry: Expiry { now, trash_ms, newest: newest(rows, source)?, is_removed },
        reports: rows.get::<Reports>(&source)?.unwrap_or_default(),
        deletions,
    };
    Ok(Some(state.with_journal(rows.get::<Journals>(&source)?.is_some())))
}

/// The next page of a source's uncollected snapshots, ascending. The page after the last one is empty.
pub fn history(rows: &Rows, source: SourceId, after: u64) -> Result<Vec<Entry>, Unreadable> {
    let unordered = rows.get::<Tracked>(&source)?.map_or_default(|it| it.unordered);
    let remaining = Sequences::range(after.saturating_add(1), newest(rows, source)?);
    let remaining = remaining.without(&rows.get::<Forgotten>(&source)?.unwrap_or_default().collected);
    let page = remaining.numbers().take(PAGE_ROWS_MAX);
    let checked = |entry: Entry| {
        Ok(Entry { is_protected: entry.is_protected && was_uploaded(rows, source, entry.sequence)?, ..entry })
    };
    page.filter_map(|sequence| entry(rows, source, sequence, &unordered).transpose()).map(|it| checked(it?)).collect()
}

/// Whether a depot ever had a snapshot's manifest. A snapshot without one can't be read, and must displace no other.
fn was_uploaded(rows: &Rows, source: SourceId, sequence: u64) -> Result<bool, Unreadable> {
    if !query::copies(rows, manifest_entry(source, sequence).0)?.is_empty() {
        return Ok(true);
    }
    // Depots of release 0.1.0 confirm no manifests.
    let Some((id, row)) = tables::snapshot_at(rows, source, sequence)? else { return Ok(false) };
    Ok(!snapshot_holders(rows, &id, &row)?.is_empty())
}

/// The order that tells a depot what to delete of a source.
pub fn order(
    rows: &Rows,
    source: SourceId,
    depot: DepotId,
    now: Now,
    conditions: &DepotConditions,
) -> Result<Order, Unreadable> {
    extended_order(rows, source, depot, now, conditions).map(|order| order.basic)
}

/// The order that tells a depot what to delete of a source, extended to cover manifests, journal segments and erasures.
pub fn extended_order(
    rows: &Rows,
    source: SourceId,
    depot: DepotId,
    now: Now,
    conditions: &DepotConditions,
) -> Result<ExtendedOrder, Unreadable> {
    let Some(state) = state(rows, source, now)? else { return Ok(ExtendedOrder::default()) };
    let may_delete = state.is_active && state.pause.is_none();
    let is_compliant = |row| residency::is_compliant(rows, source, depot, &row);
    let is_forbidden = residency::is_enabled(rows)? && !query::depot(rows, &depot)?.map_or(Ok(true), is_compliant)?;
    let role = if state.deletions.erased.is_some() {
        Role::Erased
    } else if is_forbidden {
        // A copy that residency rules forbid is removed by a residency directive, not by this deletion order.
        Role::Existing
    } else {
        role(rows, source, depot, conditions, may_delete && state.holds.is_empty())?
    };
    let days_min = state.policy.as_ref().map_or(0, |policy| policy.retention.days_min);
    let basic = Order {
        version: state.deletions.version,
        tombstones: state.deletions.tombstones(),
        newest: state.expiry.newest,
        role,
        cluster_ms: now.cluster_ms,
        trash_ms: state.expiry.trash_ms,
        settled_ms: rows.get::<Tracked>(&source)?.and_then(|it| it.settled_ms).filter(|_| may_delete),
        lock_days_min: (!is_forbidden && (state.is_active || !state.holds.is_empty())).then_some(days_min),
        reported: state.reports.iter().find(|(by, ..)| *by == depot).map(|(_, report, _)| report.clone()),
    };
    Ok(ExtendedOrder {
        basic,
        prunes_manifests: pruning::is_enabled(rows)?,
        unproven: rows.get::<Pruned>(&source)?.filter(|_| role != Role::Erased).unwrap_or_default().unproven,
        absorbing: absorbing(rows, source)?,
        replicas: journal_replicas(rows, source, conditions)?,
        erasures: tables::erasures::list(rows, source)?,
        journal: deletable_journal(rows, &state, depot)?,
    })
}

/// The snapshots whose following journal segments a depot may delete.
///
/// A snapshot is marked as protected by the receipts for its packs, and its agent may be lost before it uploads the
/// manifest. So segments stay unless this depot has the snapshot that absorbed them, or enough others have it.
fn deletable_journal(rows: &Rows, state: &SourceState, depot: DepotId) -> Result<Sequences, Unreadable> {
    let (source, collected) = (state.source, &state.deletions.collected);
    let obsolete = tables::journal::obsolete_bases(rows, state)?;
    let chains = rows.get::<Tracked>(&source)?.map_or_default(|it| it.chains);
    let (candidates, mut needed) = (obsolete.without(collected), Sequences::default());
    let mut next = candidates.last();
    for _ in 0..ABSORBING_CHECKED_MAX {
        let Some(base) = next else { break };
        let (mut checked_from, absorbing) = (base, base.saturating_add(1));
        if !is_stored(rows, source, absorbing, depot)? {
            needed = needed.union(&Sequences::range(base, base));
        } else if let Some(start) = chains.starts.floor(absorbing).filter(|_| absorbing <= chains.known) {
            // A depot confirms an increment only while it has the earlier snapshots of its chain.
            checked_from = start.saturating_sub(1);
        }
        next = checked_from.checked_sub(1).and_then(|before| candidates.floor(before));
    }
    Ok(obsolete.without(&needed))
}

/// Whether a depot has confirmed a snapshot, or the snapshot has all its copies elsewhere.
fn is_stored(rows: &Rows, source: SourceId, sequence: u64, depot: DepotId) -> Result<bool, Unreadable> {
    if signers_of(rows, manifest_entry(source, sequence).0)?.contains(&depot) {
        return Ok(true);
    }
    tables::snapshot_at(rows, source, sequence)?.map_or(Ok(false), |(id, row)| is_protected(rows, &id, &row))
}

/// The undamaged snapshots that have absorbed the journal segments before them, for [`ExtendedOrder::absorbing`].
pub fn absorbing(rows: &Rows, source: SourceId) -> Result<Sequences, Unreadable> {
    let damaged = rows.get::<DamagedCopies>(&source)?.unwrap_or_default();
    let Some(history) = rows.get::<Journals>(&source)? else { return Ok(Sequences::default()) };
    let intact = damaged.into_iter().fold(history.absorbed, |intact, (_, copy)| intact.without(&copy.affected));
    Ok(intact.union(&Sequences::range(0, 0)))
}

fn journal_replicas(rows: &Rows, source: SourceId, conditions: &DepotConditions) -> Result<Vec<DepotId>, Unreadable> {
    let (Some(row), Some(_)) = (query::source(rows, &source)?, rows.get::<Journals>(&source)?) else {
        return Ok(Vec::new());
    };
    Ok(Placement::read(rows, source, &row, conditions)?.replicas().into_iter().map(|(id, _)| id).collect())
}

fn role(
    rows: &Rows,
    source: SourceId,
    depot: DepotId,
    conditions: &DepotConditions,
    may_be_surplus: bool,
) -> Result<Role, Unreadable> {
    let Some(row) = query::source(rows, &source)? else { return Ok(Role::Existing) };
    let placement = Placement::read(rows, source, &row, conditions)?;
    let replicas = placement.replicas();
    if replicas.iter().chain(&placement.uploads()).any(|(id, _)| *id == depot) {
        return Ok(Role::Replica);
    }
    let are_up = !replicas.is_empty() && replicas.iter().all(|(id, _)| conditions.of(id).liveness == Liveness::Up);
    let is_active = query::depot(rows, &depot)?.is_some_and(|row| row.state == DepotState::Active);
    Ok(if may_be_surplus && are_up && is_active { Role::Surplus } else { Role::Existing })
}
