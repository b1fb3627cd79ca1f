//! Converts state rows into API messages.
//!
//! Ids are hexadecimal, and no message contains a secret.

use std::cmp::Ordering;

use strongroom_core::audit::LeafIndex;
use strongroom_core::id::{AgentId, CertificateSerial, DepotId, HostGroup, RunId, SnapshotId, TokenId};
use strongroom_core::time::WallTime;
use strongroom_proto::operators::v1 as wire;

use super::words;
use crate::policy::role_name;
use crate::state::base::text::{JurisdictionName, Name};
use crate::state::catalog::heads::SnapshotRow;
use crate::state::catalog::retention::suspects;
use crate::state::identity::certificates::CertificateRow;
use crate::state::identity::denials::Denial;
use crate::state::placement::damage::listed_damage;
use crate::state::placement::lost::is_lost;
use crate::state::placement::{DepotConditions, is_protected_now, snapshot_holders};
use crate::state::query::TokenView;
use crate::state::registry::agents::AgentRow;
use crate::state::registry::depots::DepotRow;
use crate::state::registry::operators::OperatorRow;
use crate::state::registry::places::{JurisdictionRow, RegionRow, SiteRow};
use crate::state::schedule::runs::{HostGroupRow, RunOutcome, RunRow, RunState};
use crate::state::{Rows, Unreadable, audit, query};

/// The current time and the health of depots and journals, which are needed to convert state rows into API messages.
pub(super) struct Moment {
    /// Cluster time.
    pub(super) ms: u64,
    /// Cluster time together with the other clocks that retention depends on.
    pub(super) time: strongroom_retention::guard::Now,
    /// This member's wall clock. Unlike cluster time, it advances even while no log entries commit.
    pub(super) wall: WallTime,
    pub(super) depots: DepotConditions,
    /// The status of the sources' journals. `None` in a stopped room.
    pub(super) journals: Option<crate::server::journals::JournalView>,
}

impl Moment {
    /// Returns the age of an event by cluster time or by the wall clock, whichever is greater.
    pub(super) fn age_ms(&self, cluster_ms: u64, wall: WallTime) -> u64 {
        let by_wall = u64::try_from(self.wall.0.saturating_sub(wall.0) / 1_000).unwrap_or(0);
        self.ms.saturating_sub(cluster_ms).max(by_wall)
    }
}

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
    let text = |name: &Option<Name>| name.as_ref().map_or_default(ToString::to_string);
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
        version: report.map_or_default(|it| it.version.to_string()),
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

/// A snapshot with its stored size and the locations of its copies.
pub(super) fn snapshot(
    rows: &Rows,
    snapshot: &SnapshotId,
    row: &SnapshotRow,
    depots: &DepotConditions,
) -> Result<wire::SnapshotRow, Unreadable> {
    let (places, unreachable_places) = places(rows, snapshot, row, depots)?;
    let added = query::snapshot_packs(rows, snapshot)?.unwrap_or_default().added;
    let damaged_places = depot_names(rows, listed_damage(rows, snapshot, row)?)?;
    let is_protected = match query::source(rows, &row.source)? {
        Some(_) => is_protected_now(rows, snapshot, row, depots)?,
        // A removed source has no policy, so its snapshots stay protected while their copies are intact and reachable.
        None => {
            row.protected_ms.is_some()
                && !places.is_empty()
                && unreachable_places.is_empty()
                && damaged_places.is_empty()
        }
    };
    let tags = crate::state::retention::tags(rows, row.source, row.facts.sequence)?;
    Ok(wire::SnapshotRow {
        is_lost: places.is_empty() && is_lost(rows, row.source, row.facts.sequence)?,
        are_tags_known: tags.is_some(),
        tags: tags.unwrap_or_default(),
        records: row.facts.records,
        classes: row.facts.classes,
        stored_bytes: added.iter().map(|pack| pack.bytes).fold(row.facts.manifest_bytes, u64::saturating_add),
        cut_wall_us: crate::state::retention::taken(rows, row)?.0,
        places,
        unreachable_places,
        damaged_places,
        comparison: comparison(rows, row)?,
        head: row.facts.head.to_string(),
        snapshot: snapshot.to_string(),
        sequence: row.facts.sequence,
        root: row.facts.root.to_string(),
        is_complete: row.facts.is_complete,
        committed_ms: row.committed_ms,
        committed_wall_us: row.committed_wall.0,
        is_protected,
        protected_ms: row.protected_ms.unwrap_or_default(),
        epoch: row.epoch,
        interval_lo_us: row.facts.interval.map(|(lo, _)| lo.0),
        interval_hi_us: row.facts.interval.map(|(_, hi)| hi.0),
    })
}

/// The names of depots. A removed depot is shown by its id.
pub(super) fn depot_names(rows: &Rows, depots: impl IntoIterator<Item = DepotId>) -> Result<Vec<String>, Unreadable> {
    let name = |id| Ok(query::depot(rows, &id)?.map_or_else(|| id.to_string(), |row| row.name.to_string()));
    depots.into_iter().map(name).collect()
}

/// Returns the names of the depots that hold a complete copy of a snapshot, as (reachable, unreachable).
pub(super) fn places(
    rows: &Rows,
    snapshot: &SnapshotId,
    row: &SnapshotRow,
    depots: &DepotConditions,
) -> Result<(Vec<String>, Vec<String>), Unreadable> {
    let (mut reachable, mut others) = (Vec::new(), Vec::new());
    for depot in snapshot_holders(rows, snapshot, row)? {
        let names = if depots.of(&depot).is_reachable() { &mut reachable } else { &mut others };
        names.extend(query::depot(rows, &depot)?.map(|row| row.name.to_string()));
    }
    Ok((reachable, others))
}

fn comparison(rows: &Rows, row: &SnapshotRow) -> Result<String, Unreadable> {
    Ok(suspects::state(rows, row.source)?.assess(row.facts.sequence).word().to_owned())
}

/// Finds the wall time for a cluster time, by searching for an audit event with that cluster time. The wall time can't
/// be calculated, because cluster time stops during an outage.
fn wall_time_at(rows: &Rows, cluster_ms: u64) -> Option<WallTime> {
    let (mut low, mut high) = (0, audit::head(rows).ok()?.size.0);
    while low < high {
        let middle = u64::midpoint(low, high);
        let (_, (_, event)) = query::audit_events(rows, LeafIndex(middle), 1).ok()?.rows.pop()?;
        match event.accrued_ms.cmp(&cluster_ms) {
            Ordering::Less => low = middle + 1,
            Ordering::Equal => return Some(event.wall),
            Ordering::Greater => high = middle,
        }
    }
    None
}

pub(super) fn run(rows: &Rows, run: &RunId, row: &RunRow) -> wire::RunRow {
    let (snapshot, failure) = match row.state {
        RunState::Finished(RunOutcome::Succeeded { snapshot } | RunOutcome::Durable { snapshot }) => {
            (Some(snapshot), String::new())
        }
        RunState::Finished(RunOutcome::Failed { code }) => (None, format!("SR{code:04}")),
        _ => (None, String::new()),
    };
    let assessed = |id: SnapshotId| comparison(rows, &query::snapshot(rows, &id).ok()??).ok();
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
        finished_wall_us: row.finished_ms.filter(|_| snapshot.is_none()).and_then(|ms| Some(wall_time_at(rows, ms)?.0)),
        bytes: row.bytes,
        records: row.records,
        snapshot: snapshot.map_or_default(|id| id.to_string()),
        comparison: snapshot.and_then(assessed).unwrap_or_default(),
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
