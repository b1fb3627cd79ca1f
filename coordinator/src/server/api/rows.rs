//! Rows of the state as messages.
//!
//! Owns the form in which each is shown; ids are hexadecimal, nothing secret is among them.

use strongroom_core::id::{AgentId, CertificateSerial, DepotId, HostGroup, RunId, SnapshotId, SourceId, TokenId};
use strongroom_proto::operators::v1 as wire;

use super::commands::TAGS;
use super::words;
use crate::policy::role_name;
use crate::state::base::text::{JurisdictionName, Name};
use crate::state::catalog::heads::SnapshotRow;
use crate::state::identity::certificates::CertificateRow;
use crate::state::identity::denials::Denial;
use crate::state::placement::{depots_for, forbidden_holders, is_protected, snapshot_holders};
use crate::state::query::TokenView;
use crate::state::registry::agents::AgentRow;
use crate::state::registry::depots::DepotRow;
use crate::state::registry::operators::OperatorRow;
use crate::state::registry::places::{JurisdictionRow, RegionRow, SiteRow};
use crate::state::registry::sources::{RetiredRow, SourceFacts, SourceRow};
use crate::state::schedule::runs::{HostGroupRow, RunOutcome, RunRow, RunState};
use crate::state::{Rows, Unreadable, query};

/// Newest snapshots among which a protected one is looked for, so that a page stays quick. A source that has none among
/// so many needs help, and is shown as it was at its registration.
const SNAPSHOTS_SEARCHED_MAX: usize = 64;

pub(super) fn jurisdiction(name: &JurisdictionName, row: &JurisdictionRow) -> wire::JurisdictionRow {
    let codes = row.codes.iter().map(ToString::to_string).collect();
    wire::JurisdictionRow { name: name.to_string(), codes, references: row.references }
}

pub(super) fn region(name: &Name, row: &RegionRow) -> wire::RegionRow {
    let jurisdiction = row.jurisdiction.to_string();
    wire::RegionRow { name: name.to_string(), jurisdiction, references: row.references }
}

pub(super) fn site(name: &Name, row: &SiteRow) -> wire::SiteRow {
    wire::SiteRow { name: name.to_string(), region: row.region.to_string(), references: row.references }
}

pub(super) fn token(token: TokenId, row: &TokenView, now_ms: u64) -> wire::TokenRow {
    let text = |name: &Option<Name>| name.as_ref().map(ToString::to_string).unwrap_or_default();
    wire::TokenRow {
        token: token.to_string(),
        role: words::join_role_word(row.terms.role).to_owned(),
        region: row.terms.region.to_string(),
        site: text(&row.terms.site),
        name_hint: text(&row.terms.name_hint),
        expires_ms: row.terms.expires_ms,
        state: words::token_state_word(row.state, row.terms.expires_ms, now_ms).to_owned(),
        minted_by: row.minted_by.as_str().to_owned(),
    }
}

pub(super) fn agent(agent: &AgentId, row: &AgentRow) -> wire::AgentRow {
    let report = row.report.as_ref();
    wire::AgentRow {
        agent: agent.to_string(),
        name: row.name.to_string(),
        site: row.site.to_string(),
        identity: row.subject.to_string(),
        state: words::agent_state_word(row.state).to_owned(),
        sources: row.sources,
        version: report.map(|it| it.version.to_string()).unwrap_or_default(),
        boot: report.map_or(0, |it| it.boot),
        reported_ms: report.map_or(0, |it| it.at_ms),
    }
}

pub(super) fn depot(depot: &DepotId, row: &DepotRow) -> wire::DepotRow {
    wire::DepotRow {
        depot: depot.to_string(),
        name: row.name.to_string(),
        site: row.site.to_string(),
        identity: row.subject.to_string(),
        state: words::depot_state_word(row.state).to_owned(),
        generation: row.generation,
        capacity_bytes: row.facts.capacity_bytes,
        address: row.facts.address.to_string(),
    }
}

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

pub(super) fn source(rows: &Rows, id: SourceId, row: &SourceRow, now_ms: u64) -> Result<wire::SourceRow, Unreadable> {
    let schedule = query::schedule(rows, &id)?.unwrap_or_default();
    let cut_ms = newest_cut(rows, id)?;
    let rpo_ms = row.terms.rpo_s.saturating_mul(1_000);
    let age_ms = now_ms.saturating_sub(cut_ms.unwrap_or(row.created_ms));
    let run = |run: Option<RunId>| run.map(|run| run.to_string()).unwrap_or_default();
    let depots = depots_for(rows, id, row)?;
    let mut regions = std::collections::BTreeSet::new();
    for (_, depot) in &depots {
        regions.extend(query::site(rows, &depot.site)?.map(|site| site.region));
    }
    let owner = query::contract(rows, &id)?.and_then(|it| Some(it.contract().owner.as_ref()?.as_str().to_owned()));
    Ok(wire::SourceRow {
        removed_ms: 0,
        owner: owner.unwrap_or_default(),
        copies_required: row.terms.copies.into(),
        regions_required: row.terms.regions.into(),
        copies_possible: u32::try_from(depots.len()).unwrap_or(u32::MAX),
        regions_possible: u32::try_from(regions.len()).unwrap_or(u32::MAX),
        unprotected_ms: unprotected_since(rows, id)?.map(|since| now_ms.saturating_sub(since)),
        source: id.to_string(),
        facts: Some(facts(&row.facts)),
        is_paused: row.is_paused,
        created_ms: row.created_ms,
        rpo_ms,
        rpo_debt_ms: if row.is_disabled { 0 } else { age_ms.saturating_sub(rpo_ms) },
        is_protected: cut_ms.is_some(),
        running: run(schedule.seen.running),
        queued: run(schedule.queued),
        succeeded_ms: schedule.succeeded_ms.unwrap_or_default(),
        failures: schedule.failures,
        terms_version: row.terms_version,
        cut_age_ms: cut_ms.map_or(0, |_| age_ms),
        is_disabled: row.is_disabled,
        forbidden_depots: forbidden_holders(rows, id, &row.terms)?.iter().map(|depot| depot.name.to_string()).collect(),
    })
}

pub(super) fn removed_source(id: &SourceId, row: &RetiredRow) -> wire::SourceRow {
    wire::SourceRow {
        source: id.to_string(),
        facts: Some(facts(&row.facts)),
        created_ms: row.created_ms,
        removed_ms: row.retired_ms,
        ..wire::SourceRow::default()
    }
}

/// When the newest snapshot was committed, if it is complete and lacks copies.
fn unprotected_since(rows: &Rows, source: SourceId) -> Result<Option<u64>, Unreadable> {
    let Some((id, row)) = query::snapshots(rows, source, None, 1)?.rows.pop() else { return Ok(None) };
    Ok((row.facts.is_complete && !is_protected(rows, &id, &row)?).then_some(row.committed_ms))
}

/// Accrued time of the cut of the newest snapshot that is complete and protected: what came later would be lost.
fn newest_cut(rows: &Rows, source: SourceId) -> Result<Option<u64>, Unreadable> {
    for (id, row) in query::snapshots(rows, source, None, SNAPSHOTS_SEARCHED_MAX)?.rows {
        if row.facts.is_complete && is_protected(rows, &id, &row)? {
            return Ok(Some(row.cut_ms));
        }
    }
    Ok(None)
}

/// A snapshot with what is known of its packs.
pub(super) fn snapshot(rows: &Rows, snapshot: &SnapshotId, row: &SnapshotRow) -> Result<wire::SnapshotRow, Unreadable> {
    let added = query::snapshot_packs(rows, snapshot)?.unwrap_or_default().added;
    Ok(wire::SnapshotRow {
        records: row.facts.records,
        classes: row.facts.classes,
        stored_bytes: added.iter().map(|pack| pack.bytes).fold(row.facts.manifest_bytes, u64::saturating_add),
        cut_wall_us: row.cut_wall().0,
        places: places(rows, snapshot, row)?,
        snapshot: snapshot.to_string(),
        sequence: row.facts.sequence,
        root: row.facts.root.to_string(),
        is_complete: row.facts.is_complete,
        committed_ms: row.committed_ms,
        committed_wall_us: row.committed_wall.0,
        is_protected: is_protected(rows, snapshot, row)?,
        protected_ms: row.protected_ms.unwrap_or_default(),
        epoch: row.epoch,
        interval_lo_us: row.facts.interval.map(|(lo, _)| lo.0),
        interval_hi_us: row.facts.interval.map(|(_, hi)| hi.0),
    })
}

/// The names of the depots that hold all of a snapshot.
fn places(rows: &Rows, snapshot: &SnapshotId, row: &SnapshotRow) -> Result<Vec<String>, Unreadable> {
    let holders = snapshot_holders(rows, snapshot, row)?;
    let names = holders.into_iter().map(|depot| Ok(query::depot(rows, &depot)?.map(|row| row.name)));
    let names = names.collect::<Result<Vec<_>, Unreadable>>()?;
    Ok(names.into_iter().flatten().map(|name| name.to_string()).collect())
}

pub(super) fn run(run: &RunId, row: &RunRow) -> wire::RunRow {
    let (snapshot, failure) = match row.state {
        RunState::Finished(RunOutcome::Succeeded { snapshot } | RunOutcome::Durable { snapshot }) => {
            (snapshot.to_string(), String::new())
        }
        RunState::Finished(RunOutcome::Failed { code }) => (String::new(), format!("SR{code:04}")),
        _ => (String::new(), String::new()),
    };
    wire::RunRow {
        run: run.to_string(),
        source: row.source.to_string(),
        ordinal: row.ordinal,
        cause: words::cause_word(row.plan.cause).to_owned(),
        state: words::run_state_word(row.state).to_owned(),
        attempt: row.plan.attempt,
        queued_ms: row.queued_ms,
        started_ms: row.started_ms.unwrap_or_default(),
        finished_ms: row.finished_ms.unwrap_or_default(),
        bytes: row.bytes,
        records: row.records,
        snapshot,
        failure,
    }
}

pub(super) fn operator(name: &Name, row: &OperatorRow) -> wire::OperatorRow {
    let roles = row.roles.iter().map(|role| role_name(*role).to_owned()).collect();
    wire::OperatorRow { name: name.to_string(), identity: row.subject.to_string(), roles, added_ms: row.added_ms }
}

pub(super) fn denial(version: u64, denial: &Denial) -> wire::DenialRow {
    let (serial, identity) = match denial {
        Denial::Serial(serial) => (serial.to_string(), String::new()),
        Denial::Identity(identity) => (String::new(), identity.to_string()),
    };
    wire::DenialRow { version, serial, identity }
}

pub(super) fn host_group(host_group: &HostGroup, row: HostGroupRow) -> wire::HostGroupRow {
    wire::HostGroupRow { host_group: host_group.to_string(), cap: row.cap.into(), running: row.running.into() }
}

pub(super) fn certificate(serial: CertificateSerial, row: &CertificateRow) -> wire::CertificateRow {
    let (serial, identity) = (serial.to_string(), row.subject.to_string());
    wire::CertificateRow { serial, identity, not_after_wall_us: row.not_after.0 }
}
