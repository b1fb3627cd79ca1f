//! Lists every depot with the rule that allows or refuses it.

use serde::Serialize;
use strongroom_core::incident::Suspect;
use strongroom_model::failure::Failure;
use strongroom_proto::operators::v1::SourceRow;
use strongroom_residency::messages::SourceResidency;
use strongroom_residency::rules::Rule;
use strongroom_residency::{Countries, Residency};

use crate::Client;
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::residency::evaluated;
use crate::installation::coordinator::rows::name;
use crate::installation::coordinator::topology::Topology;
use crate::installation::schedule::Schedule;

/// The residency of a source.
#[derive(Serialize, schemars::JsonSchema)]
pub struct Explanation {
    /// The source's name.
    pub source: String,
    /// Its rules. A place must satisfy all of them.
    pub rules: Vec<Rule>,
    /// Every depot.
    pub depots: Vec<HostRuling>,
    /// Its agent.
    pub agent: Option<HostRuling>,
    /// The countries in which its snapshots may be decrypted; null for all.
    pub restore_in: Option<Countries>,
    /// Its lock; null if it has none.
    pub lock: Option<LockStatus>,
}

/// Whether a host may have a source's data.
#[derive(Serialize, schemars::JsonSchema)]
pub struct HostRuling {
    /// The host's name.
    pub name: String,
    /// Its site.
    pub site: String,
    /// The site's jurisdiction.
    pub jurisdiction: String,
    /// Whether it may.
    pub allowed: bool,
    /// The rule that decides.
    pub reason: String,
}

/// A source's lock, and which hosts enforce it.
#[derive(Clone, Default, Serialize, schemars::JsonSchema)]
pub struct LockStatus {
    /// Its version.
    pub version: u64,
    /// The id of its key.
    pub key_id: String,
    /// The hosts that have pinned this version.
    pub pinned_by: Vec<String>,
    /// The hosts that have not reported it yet.
    pub waiting_for: Vec<String>,
    /// The hosts that reject it, each with the reason.
    pub rejected_by: Vec<String>,
}

/// The ruling for each depot.
pub(super) fn depot_rulings(topology: &Topology, residency: &Residency) -> Vec<HostRuling> {
    let mut rulings: Vec<HostRuling> = topology
        .located_depots()
        .map(|(id, row, location)| {
            let ruling = residency.depot(id, Some(&location));
            let (name, site, allowed, reason) =
                (row.name.clone(), row.site.clone(), ruling.is_allowed(), ruling.to_string());
            HostRuling { name, site, jurisdiction: location.jurisdiction, allowed, reason }
        })
        .collect();
    rulings.sort_by(|a, b| a.name.cmp(&b.name));
    rulings
}

impl LockStatus {
    pub(super) fn of(topology: &Topology, row: &SourceRow, state: &SourceResidency) -> Option<Self> {
        let signed = state.copy.lock.as_ref()?;
        let (version, key_id) = (signed.contents().ok()?.version, signed.key_id()?.to_string());
        let mut status = Self { version, key_id, ..Self::default() };
        let agent = topology
            .agent_of(row)
            .and_then(|it| Some((Suspect::Agent(it.agent.parse().ok()?), format!("agent {}", it.name))));
        let depots = topology.located_depots().filter(|(_, it, _)| it.state != "lost");
        for (host, name) in depots.map(|(id, it, _)| (Suspect::Depot(id), format!("depot {}", it.name))).chain(agent) {
            let report = state.reports.iter().find(|(by, _)| *by == host).map_or_default(|(_, it)| *it);
            match report.rejected {
                Some(fault) => status.rejected_by.push(format!("{name}: {fault}")),
                None if report.lock_version == version => status.pinned_by.push(name),
                None => status.waiting_for.push(name),
            }
        }
        for hosts in [&mut status.pinned_by, &mut status.waiting_for, &mut status.rejected_by] {
            hosts.sort();
        }
        Some(status)
    }
}

/// Explains the residency of a source.
pub fn explain(client: &Client, source: &str) -> Result<Explanation, Failure> {
    let Schedule { mut coordinator, row, .. } = Schedule::find(Coordinator::look(client)?, source)?;
    let (topology, state) = (Topology::read(&mut coordinator)?, coordinator.residency(&row.source)?);
    let residency = evaluated(&state)?;
    let agent = topology.agent_of(&row).and_then(|agent| {
        let location = topology.location(&agent.site)?;
        let (allowed, reason) = (residency.site(&location).is_allowed(), residency.site(&location).to_string());
        Some(HostRuling {
            name: agent.name.clone(),
            site: agent.site.clone(),
            jurisdiction: location.jurisdiction,
            allowed,
            reason,
        })
    });
    Ok(Explanation {
        source: name(&row).to_owned(),
        depots: depot_rulings(&topology, &residency),
        agent,
        restore_in: residency.policy.reading_countries(),
        lock: LockStatus::of(&topology, &row, &state),
        rules: residency.policy.rules,
    })
}
