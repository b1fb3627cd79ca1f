//! Collects a status from the leader's listings and from each member. A member that does not answer is a finding.

use std::collections::BTreeMap;
use std::time::Duration;

use strongroom_core::audit::{AuditEvent, SignedCheckpoint};
use strongroom_core::error::Code;
use strongroom_core::time::WallTime;
use strongroom_failover::detector::Liveness;
use strongroom_model::failure::Failure;
use strongroom_platform::clock::Clock;
use strongroom_platform::tls::SpiffeId;
use strongroom_proto::operators::v1::operators_client::OperatorsClient;
use strongroom_proto::operators::v1::row::Row;
use strongroom_proto::operators::v1::{
    AgentHeard, AgentRow, CertificateRow, DepotRow, Listing, SourceOutlook, SourceRow, StatusReply, StatusRequest,
};
use strongroom_retention::suspects::SuspectSummary;

use super::hosts::HostFindings;
use super::model::{
    AgentSeen, AuditSeen, CertificateSeen, DepotSeen, MemberSeen, MoveSeen, Overview, RegionSeen, SourceSeen,
    UnsentSeen,
};
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::audit::{checkpoint, events};
use crate::installation::coordinator::forecast::Forecast;
use crate::installation::coordinator::members::ask_leader;
use crate::installation::coordinator::topology::{Spread, Topology};
use crate::installation::finding::Finding;
use crate::protect::failover::warm;
use crate::protect::runs::{self, Histories, RunLine};

/// The timeout for a member's status.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(2);

/// Collects the status. The reasons for failures are those of their error codes.
pub fn gather(coordinator: &mut Coordinator, clock: &dyn Clock) -> Result<Overview, Failure> {
    gather_with(coordinator, clock, None).map(|(overview, _)| overview)
}

/// The same, with the reasons from the agents' histories, and the findings that the overview has no fields for.
pub(super) fn gather_with(
    coordinator: &mut Coordinator,
    clock: &dyn Clock,
    histories: Option<&Histories<'_>>,
) -> Result<(Overview, Vec<Finding>), Failure> {
    let status = coordinator.read("can't read the cluster's status", ask_leader)?;
    let forecast = Forecast::read(coordinator)?;
    let topology = Topology::read(coordinator)?;
    let (mut sources, mut findings, is_room) = (Vec::new(), Vec::new(), !coordinator.has_scheduler());
    for mut row in coordinator.sources()?.into_values() {
        let is_warm = crate::sources::standby::is_warm(&row);
        row.drills.retain(|it| is_warm || it.kind != warm::NAME);
        findings.extend(super::warm_standby::finding(coordinator, &row, clock.wall())?);
        findings.extend(super::standby::finding(&row, &topology, &forecast));
        findings.extend(super::damage::of_source(&row, is_room));
        findings.extend(super::damage::of_lost_snapshots(&row));
        findings.extend(super::drills::overdue(&row, clock.wall()));
        let moving = moving(&row, &topology);
        let unsent = if is_room { None } else { unsent(coordinator, &row, &topology)? };
        let runs = if row.failures > 0 && !row.is_imported {
            runs::of_source(coordinator, &row, histories)?
        } else {
            Vec::new()
        };
        let last_failure = runs.into_iter().find(RunLine::is_finished).filter(|run| run.state == "failed");
        findings.extend(super::imports::finding(coordinator, &row));
        let suspects = crate::installation::coordinator::rows::suspects(&row)?;
        sources.push(SourceSeen { last_failure, moving, unsent, suspects, ..source(row, &forecast) });
    }
    findings.extend(topology.depots.iter().filter_map(|depot| super::damage::of_depot(depot, &forecast)));
    let mut hosts = HostFindings::of_daemons(&topology, &forecast);
    let members = members(coordinator, &status, &mut hosts);
    findings.extend(hosts.findings().chain(super::hosts::outdated(&forecast)));
    let region = |name: &String| {
        Some(RegionSeen { name: name.clone(), liveness: known(forecast.region_liveness(&topology, name))? })
    };
    let regions = topology.places.regions.keys().filter_map(region).collect();
    let certificates = coordinator.list(Listing::Certificates, "can't list the certificates")?;
    let now = clock.wall();
    let mut overview = Overview {
        cluster: status.cluster.clone(),
        epoch: status.epoch,
        term: status.standing.as_ref().map_or(0, |standing| standing.term),
        leader: status.member.clone(),
        members,
        sources,
        agents: topology.agents.into_iter().filter_map(|row| agent(row, &forecast)).collect(),
        depots: topology.depots.into_iter().map(|row| depot(row, &forecast)).collect(),
        regions,
        audit: audit(coordinator, now)?,
        certificates: Vec::new(),
        is_planned: forecast.is_planned(),
        is_room,
        now,
    };
    if overview.is_room {
        for source in overview.sources.iter_mut().filter(|it| !it.imported) {
            by_wall(source, newest_protected(coordinator, &source.source)?, now);
        }
        // A room's log is signed when the room is opened to be changed.
        overview.audit.unsigned_ms = None;
    }
    overview.certificates = late(certificates, &overview);
    if !overview.certificates.is_empty() {
        // A revoked identity is not meant to renew. Not every role may list the denials.
        let denials = coordinator.list(Listing::Denials, "can't list the denials").unwrap_or_default();
        let is_revoked =
            |identity: &str| denials.iter().any(|row| matches!(row, Row::Denial(it) if it.identity == identity));
        overview.certificates.retain(|it| !is_revoked(&it.identity));
    }
    Ok((overview, findings))
}

/// When the newest complete, protected snapshot of a source was committed, by the wall clock.
fn newest_protected(coordinator: &mut Coordinator, source: &str) -> Result<Option<WallTime>, Failure> {
    if let Some(known) = coordinator.protected_at() {
        return Ok(known.get(source).copied());
    }
    let rows = coordinator.newest(Listing::Snapshots, source, "can't list the snapshots")?;
    let found = rows.into_iter().find_map(|row| match row {
        Row::Snapshot(it) if it.is_protected && it.is_complete => Some(WallTime(it.committed_wall_us)),
        _ => None,
    });
    Ok(found)
}

/// Evaluates a source by the wall clock, because cluster time does not advance in a stopped room.
fn by_wall(source: &mut SourceSeen, protected: Option<WallTime>, now: WallTime) {
    let age_ms = protected.map(|at| u64::try_from(now.0.saturating_sub(at.0) / 1_000).unwrap_or(0));
    source.protected = protected.is_some();
    source.age_ms = age_ms;
    source.debt_ms = if source.disabled { 0 } else { age_ms.map_or(0, |age_ms| age_ms.saturating_sub(source.rpo_ms)) };
}

fn members(coordinator: &mut Coordinator, status: &StatusReply, hosts: &mut HostFindings) -> Vec<MemberSeen> {
    let committed = status.standing.as_ref().map_or(0, |standing| standing.committed);
    let mut seen = Vec::new();
    for it in &status.members {
        let leads = it.member == status.member;
        let own = if leads {
            Some(status.clone())
        } else {
            let asked = coordinator.ask_member(&it.api_address, MEMBER_TIMEOUT, async |channel| {
                OperatorsClient::new(channel).status(StatusRequest {}).await.map(tonic::Response::into_inner)
            });
            // Another member may have that address by now.
            asked.filter(|own| own.member == it.member)
        };
        hosts.add("member", &it.name, own.as_ref().map_or(&[], |own| &own.problems));
        let standing = own.as_ref().and_then(|own| own.standing.clone());
        seen.push(MemberSeen {
            member: it.member.clone(),
            name: it.name.clone(),
            region: it.region.clone(),
            part: it.part.clone(),
            address: it.api_address.clone(),
            behind: if leads { 0 } else { committed.saturating_sub(it.matched) },
            role: standing.as_ref().map(|standing| standing.role.clone()),
            term: standing.map(|standing| standing.term),
            version: own.map(|own| own.version),
        });
    }
    seen
}

fn some(text: String) -> Option<String> {
    (!text.is_empty()).then_some(text)
}

fn source(it: SourceRow, forecast: &Forecast) -> SourceSeen {
    let journal = crate::installation::coordinator::rows::journal(&it).map(Into::into);
    let SourceRow { source, facts, is_protected, cut_age_ms, rpo_ms, rpo_debt_ms, .. } = it;
    let planned = forecast.source(&source).cloned().unwrap_or_default();
    let SourceOutlook { because, missed, over_s, next_start_wall_us, .. } = planned;
    let falls_short = it.copies_available < Some(it.copies_possible)
        || it.regions_available < Some(it.regions_possible.min(it.regions_required));
    SourceSeen {
        copies_required: it.copies_required,
        copies_reachable: it.copies_reachable,
        unreachable_depots: it.unreachable_depots,
        copies_available: it.copies_available.filter(|_| falls_short),
        standby: some(it.standby),
        moving: None,
        journal,
        unsent: None,
        suspects: SuspectSummary::default(),
        retention: it.retention.map(Into::into),
        residency: it.residency.map(Into::into),
        drills: it.drills.into_iter().map(Into::into).collect(),
        name: facts.map_or_default(|facts| facts.name),
        source,
        protected: is_protected,
        age_ms: is_protected.then_some(cut_age_ms),
        rpo_ms,
        debt_ms: rpo_debt_ms,
        forbidden_depots: it.forbidden_depots,
        paused: it.is_paused,
        disabled: it.is_disabled,
        imported: it.is_imported,
        running: some(it.running),
        queued: some(it.queued),
        failures: it.failures,
        over_ms: over_s.saturating_mul(1_000),
        missed,
        because: some(because),
        next_start: (next_start_wall_us != 0).then_some(WallTime(next_start_wall_us)),
        owner: some(it.owner),
        last_failure: None,
        shortfall: Spread { copies: it.copies_required.into(), regions: it.regions_required.into() }
            .shortfall(Spread { copies: it.copies_possible.into(), regions: it.regions_possible.into() }),
        unprotected_ms: it.unprotected_ms,
    }
}

fn moving(row: &SourceRow, topology: &Topology) -> Option<MoveSeen> {
    let (state, to) = (row.move_state.as_ref()?, topology.agent(&hex::encode(&row.facts.as_ref()?.agent))?);
    let region = topology.agent(&state.from).and_then(|from| topology.places.region_of(&from.site).ok());
    let region = region.filter(|_| state.is_failover).map(str::to_owned);
    Some(MoveSeen { phase: state.phase.clone(), to: to.name.clone(), region })
}

fn unsent(coordinator: &mut Coordinator, row: &SourceRow, topology: &Topology) -> Result<Option<UnsentSeen>, Failure> {
    let Some(agent) = topology.agent(&row.former_agent) else {
        return Ok(None);
    };
    let snapshots = crate::protect::failover::unsent::of_former_agent(coordinator, row)?.len() as u64;
    Ok((snapshots > 0).then(|| UnsentSeen { agent: agent.name.clone(), snapshots }))
}

fn known(liveness: Liveness) -> Option<&'static str> {
    (liveness != Liveness::Unknown).then(|| liveness.word())
}

fn agent(row: AgentRow, forecast: &Forecast) -> Option<AgentSeen> {
    let AgentRow { agent, name, site, identity, state, sources, version, .. } = row;
    let liveness = known(forecast.agent_liveness(&agent));
    let heard_ago_ms =
        forecast.agents().find(|heard| heard.agent == agent).map(|heard: &AgentHeard| heard.heard_ago_ms);
    (state == "active").then_some(AgentSeen {
        agent,
        name,
        site,
        sources,
        version: some(version),
        heard_ago_ms,
        liveness,
        identity,
    })
}

fn depot(row: DepotRow, forecast: &Forecast) -> DepotSeen {
    let DepotRow { depot, name, site, identity, state, capacity_bytes, .. } = row;
    let known = forecast.depot(&depot).filter(|it| it.state != "unknown");
    let (liveness, silent_ms) = known.map(|it| (it.state.clone(), it.silent_ms)).unzip();
    let (flapping, verifying, free_bytes) =
        known.map_or_default(|it| (it.is_flapping, it.is_unverified, it.free_bytes));
    DepotSeen {
        depot,
        name,
        site,
        state,
        liveness,
        silent_ms,
        flapping,
        verifying,
        free_bytes,
        capacity_bytes,
        identity,
    }
}

fn audit(coordinator: &mut Coordinator, now: WallTime) -> Result<AuditSeen, Failure> {
    let standing = coordinator.read("can't read the audit log's checkpoints", checkpoint)?;
    // An unreadable checkpoint covers no events; `audit export` reports why.
    let signed = SignedCheckpoint::parse(&standing.checkpoint).map_or(0, |it| it.unverified().head().size.0);
    let mut seen = AuditSeen { events: standing.events, signed, unsigned_ms: None };
    if signed < standing.events {
        let page = match coordinator.read("the events can't be read", |client| events(client, signed, 1)) {
            // Most roles may see the status but not the audit log.
            Err(failure) if failure.code() == Code::GroupRefused => return Ok(seen),
            page => page?,
        };
        let oldest = page.events.first().and_then(|bytes| AuditEvent::decode(bytes).ok());
        let age_us = oldest.map_or(0, |event| now.0.saturating_sub(event.wall.0));
        seen.unsigned_ms = Some(u64::try_from(age_us / 1_000).unwrap_or(0));
    }
    Ok(seen)
}

/// The newest certificate of each registered identity, if less than a quarter of its lifetime remains. Renewal is due
/// at half.
fn late(rows: Vec<Row>, overview: &Overview) -> Vec<CertificateSeen> {
    let mut newest: BTreeMap<String, i64> = BTreeMap::new();
    for row in rows {
        if let Row::Certificate(CertificateRow { identity, not_after_wall_us, .. }) = row {
            let ends = newest.entry(identity).or_insert(not_after_wall_us);
            *ends = not_after_wall_us.max(*ends);
        }
    }
    let late = |(identity, ends): (String, i64)| {
        let id: SpiffeId = identity.parse().ok()?;
        let life_us = i64::try_from(id.role.certificate_ttl().as_micros()).ok()?;
        let is_late = ends.saturating_sub(overview.now.0) < life_us / 4;
        let name = overview.name_of(&identity, &id)?;
        (is_late && !overview.may_have_unrecorded_certificate(&identity)).then_some(CertificateSeen {
            identity,
            name,
            ends: WallTime(ends),
        })
    };
    newest.into_iter().filter_map(late).collect()
}

impl Overview {
    /// A recovered cluster has no record of the renewals since its state backup. A host that is up has a valid certificate.
    fn may_have_unrecorded_certificate(&self, identity: &str) -> bool {
        let agents = self.agents.iter().map(|it| (&it.identity, it.liveness));
        let mut hosts = agents.chain(self.depots.iter().map(|it| (&it.identity, it.liveness.as_deref())));
        self.epoch > 1 && hosts.any(|(own, liveness)| own == identity && liveness == Some("up"))
    }

    /// The registered name of a host's identity. Operators manage their own certificates.
    fn name_of(&self, identity: &str, id: &SpiffeId) -> Option<String> {
        let agent = self.agents.iter().find(|it| it.identity == identity).map(|it| format!("agent {}", it.name));
        let depot = || self.depots.iter().find(|it| it.identity == identity).map(|it| format!("depot {}", it.name));
        let subject = id.subject.to_string();
        // A member's id is the second half of its subject.
        let is_it = |member: &&MemberSeen| {
            id.role == strongroom_platform::tls::Role::Coordinator && subject.ends_with(&member.member)
        };
        agent.or_else(depot).or_else(|| self.members.iter().find(is_it).map(|it| format!("member {}", it.name)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: u64 = 3_600_000;

    #[test]
    fn a_source_of_a_room_grows_older_while_nobody_looks() {
        let now = WallTime(1_790_000_000_000_000);
        let mut source = SourceSeen { rpo_ms: 24 * HOUR_MS, protected: true, age_ms: Some(5), ..SourceSeen::default() };
        by_wall(&mut source, Some(WallTime(now.0 - 40 * 24 * 3_600_000_000)), now);
        assert_eq!((source.age_ms, source.debt_ms), (Some(40 * 24 * HOUR_MS), 39 * 24 * HOUR_MS));
        by_wall(&mut source, None, now);
        assert_eq!((source.protected, source.age_ms, source.debt_ms), (false, None, 0));
    }
}
