//! A source as the API shows it: its registration, its current protection, and its moves between agents.

use strongroom_core::id::{RunId, SourceId};
use strongroom_proto::operators::v1 as wire;
use strongroom_retention::journal::{JournalState, JournalStatus};

use super::commands::TAGS;
use super::rows::{Moment, depot_names, places};
use super::words;
use crate::server::journals::Observation;
use crate::state::placement::damage::{impact, needs_full_backup};
use crate::state::placement::lost::count_lost;
use crate::state::placement::{Placement, forbidden_holders, is_protected, is_protected_now};
use crate::state::registry::contracts::BackupPolicyDocument;
use crate::state::registry::sources::{RetiredRow, SourceFacts, SourceRow};
use crate::state::schedule::source_move::{CurrentMove, MoveRow};
use crate::state::{Rows, Unreadable, query, retention};

/// How many of a source's newest snapshots are searched for a protected one. The limit keeps listings fast. If none of
/// them is protected, the source needs attention anyway, and is shown as if it had never been protected.
const SNAPSHOTS_SEARCHED_MAX: usize = 64;

fn facts(facts: &SourceFacts) -> wire::SourceFacts {
    let tags =
        TAGS.iter().enumerate().filter(|(_, tag)| facts.tags.has(**tag)).fold(0, |bits, (bit, _)| bits | 1 << bit);
    wire::SourceFacts {
        name: facts.name.to_string(),
        engine: words::engine_word(facts.engine).to_owned(),
        domain: facts.domain.0.to_vec(),
        agent: facts.agent.0.to_vec(),
        host_group: facts.host_group.0.to_vec(),
        signer: facts.signer.as_bytes().to_vec(),
        tags,
    }
}

fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

pub(super) fn source(rows: &Rows, id: SourceId, row: &SourceRow, now: &Moment) -> Result<wire::SourceRow, Unreadable> {
    let schedule = query::schedule(rows, &id)?.unwrap_or_default();
    let ages = SnapshotAges::read(rows, id, now)?;
    let rpo_ms = row.terms.rpo_s.saturating_mul(1_000);
    let run = |run: Option<RunId>| run.map_or_default(|run| run.to_string());
    let placement = Placement::read(rows, id, row, &now.depots)?;
    let (possible, available) = (placement.possible(), placement.available());
    let contract = query::contract(rows, &id)?;
    let policy = contract.as_ref().map(BackupPolicyDocument::contract);
    let (mut reachable, mut unreachable_depots, mut unprotected_ms) = (Vec::new(), Vec::new(), None);
    if let Some((snapshot, newest)) = query::snapshots(rows, id, None, 1)?.rows.pop() {
        (reachable, unreachable_depots) = places(rows, &snapshot, &newest, &now.depots)?;
        let lacks_copies = newest.facts.is_complete && !is_protected_now(rows, &snapshot, &newest, &now.depots)?;
        unprotected_ms = lacks_copies.then(|| now.age_ms(newest.committed_ms, newest.committed_wall));
    }
    let debt_ms = ages.restorable_ms.unwrap_or(now.ms.saturating_sub(row.created_ms)).saturating_sub(rpo_ms);
    let observation =
        Observation { cluster_ms: now.ms, wall: now.wall, depots: &now.depots, view: now.journals.as_ref() };
    let journal = policy.map(|policy| observation.status(rows, id, row, policy)).transpose()?.flatten();
    let debt_ms = journal.as_ref().map_or(debt_ms, |it| it.debt_ms);
    let is_imported = policy.is_some_and(strongroom_core::contract::BackupPolicy::is_imported);
    Ok(wire::SourceRow {
        is_imported,
        journal: journal.and_then(|it| serde_json::to_vec(&it).ok()).unwrap_or_default(),
        owner: policy.and_then(|it| Some(it.owner.as_ref()?.as_str().to_owned())).unwrap_or_default(),
        set: policy.and_then(|it| Some(it.set.as_ref()?.name.as_str().to_owned())).unwrap_or_default(),
        set_order: policy.and_then(|it| it.set.as_ref()).map_or(0, |set| set.order.into()),
        standby: policy.and_then(|it| Some(it.standby.as_ref()?.as_str().to_owned())).unwrap_or_default(),
        copies_required: row.terms.copies.into(),
        regions_required: row.terms.regions.into(),
        copies_possible: count(possible.copies),
        regions_possible: count(possible.regions),
        copies_available: Some(count(available.copies)),
        regions_available: Some(count(available.regions)),
        copies_reachable: count(reachable.len()),
        unreachable_depots,
        unprotected_ms,
        live_bytes: query::head(rows, &id)?.map_or(0, |head| head.live_bytes),
        facts: Some(facts(&row.facts)),
        is_paused: row.is_paused,
        created_ms: row.created_ms,
        rpo_ms,
        rpo_debt_ms: if row.is_disabled || is_imported { 0 } else { debt_ms },
        is_protected: ages.protected_ms.is_some(),
        running: run(schedule.seen.running),
        queued: run(schedule.queued),
        succeeded_ms: schedule.succeeded_ms.unwrap_or_default(),
        failures: schedule.failures,
        terms_version: row.terms_version,
        cut_age_ms: ages.protected_ms.unwrap_or(0),
        is_disabled: row.is_disabled,
        forbidden_depots: forbidden_holders(rows, id)?.iter().map(|depot| depot.name.to_string()).collect(),
        retention: super::retention::summary(rows, id, now.time)?,
        residency: Some(crate::server::residency::summary(rows, id, row)?),
        drills: super::drills::newest(rows, id)?,
        drill_deadlines: super::drills::deadlines(rows, id)?,
        damage: damage(rows, id, now)?,
        lost_snapshots: count_lost(rows, id)?,
        suspects: super::retention::findings(rows, id, now.time)?,
        ..moves(rows, id, now.ms)?
    })
}

fn damage(rows: &Rows, id: SourceId, now: &Moment) -> Result<Option<wire::DamageSummary>, Unreadable> {
    let Some(impact) = impact(rows, id)? else { return Ok(None) };
    Ok(Some(wire::DamageSummary {
        unrestorable: impact.unrestorable.len() as u64,
        is_newest_unrestorable: needs_full_backup(rows, id)?,
        degraded: impact.degraded,
        depots: depot_names(rows, impact.depots)?,
        checking: depot_names(rows, impact.checking.into_iter().filter(|it| now.depots.of(it).is_reachable()))?,
    }))
}

pub(super) fn removed(
    rows: &Rows,
    id: SourceId,
    row: &RetiredRow,
    now: &Moment,
) -> Result<wire::SourceRow, Unreadable> {
    Ok(wire::SourceRow {
        facts: Some(facts(&row.facts)),
        created_ms: row.created_ms,
        removed_ms: row.retired_ms,
        journal: former_journal(rows, id)?,
        move_state: None,
        retention: super::retention::summary(rows, id, now.time)?,
        suspects: super::retention::findings(rows, id, now.time)?,
        ..moves(rows, id, row.retired_ms)?
    })
}

/// Returns the journal history of a removed source as JSON. Reports still need that history after the source is
/// removed.
fn former_journal(rows: &Rows, id: SourceId) -> Result<Vec<u8>, Unreadable> {
    let history = crate::state::catalog::retention::journal::history(rows, id)?;
    let status = JournalStatus { state: JournalState::Stopped, history, ..JournalStatus::default() };
    Ok(status.history.enabled.and_then(|_| serde_json::to_vec(&status).ok()).unwrap_or_default())
}

/// Returns a `SourceRow` in which only the source's id and the fields about its moves between agents are set.
fn moves(rows: &Rows, id: SourceId, now_ms: u64) -> Result<wire::SourceRow, Unreadable> {
    let MoveRow { former_signers, former_agent, current } = query::source_moves(rows, &id)?.unwrap_or_default();
    let state = |it: CurrentMove| wire::MoveState {
        phase: match (it.is_adopted, it.recovery) {
            (true, _) => "adopted",
            (false, Some(_)) => "restored",
            (false, None) => "fenced",
        }
        .to_owned(),
        from: it.from.to_string(),
        is_failover: it.is_failover,
        elapsed_ms: now_ms.saturating_sub(it.fenced_ms),
        fenced_wall_us: it.fenced_wall.0,
        recovery: it.recovery.map(|it| wire::Recovery {
            snapshot: it.snapshot.0.to_vec(),
            rpo_ms: it.rpo_ms,
            rto_ms: it.rto_ms,
        }),
    };
    Ok(wire::SourceRow {
        source: id.to_string(),
        former_signers: former_signers.iter().map(|key| key.as_bytes().to_vec()).collect(),
        former_agent: former_agent.map_or_default(|agent| agent.to_string()),
        move_state: current.map(state),
        ..wire::SourceRow::default()
    })
}

/// The ages of the newest complete snapshots.
struct SnapshotAges {
    /// The age of the newest snapshot that is protected, counting only the copies on reachable depots.
    protected_ms: Option<u64>,
    /// The age of the newest snapshot that has all its required copies, at least one of them on a reachable depot. That
    /// snapshot can be restored, so an outage of the other depots does not breach the RPO.
    restorable_ms: Option<u64>,
}

impl SnapshotAges {
    fn read(rows: &Rows, source: SourceId, now: &Moment) -> Result<Self, Unreadable> {
        let (depots, mut restorable_ms) = (&now.depots, None);
        let forgotten = retention::tombstones(rows, source)?.forgotten;
        for (id, row) in query::snapshots(rows, source, None, SNAPSHOTS_SEARCHED_MAX)?.rows {
            if !row.facts.is_complete || forgotten.contains(row.facts.sequence) {
                continue;
            }
            let age_ms = now.age_ms(row.cut_ms, retention::taken(rows, &row)?);
            if is_protected_now(rows, &id, &row, depots)? {
                return Ok(Self { protected_ms: Some(age_ms), restorable_ms: restorable_ms.or(Some(age_ms)) });
            }
            if restorable_ms.is_none()
                && is_protected(rows, &id, &row)?
                && !places(rows, &id, &row, depots)?.0.is_empty()
            {
                restorable_ms = Some(age_ms);
            }
        }
        Ok(Self { protected_ms: None, restorable_ms })
    }
}
