//! Shows where a source is stored: now from the coordinator's state, or at a past time from the audit log.

use std::path::Path;

use jiff::tz::TimeZone;
use serde::Serialize;
use strongroom_core::error::Code;
use strongroom_core::input::parse_moment;
use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_proto::operators::v1::SourceRow;
use strongroom_residency::events::Event;
use strongroom_residency::history::{History, PlacementAt, StoredCopy};

use super::evidence;
use crate::Client;
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::residency::evaluated;
use crate::installation::coordinator::rows::{id_of, is_in, name};
use crate::installation::coordinator::topology::Topology;

/// Where a source is or was stored.
#[derive(Serialize, schemars::JsonSchema)]
pub struct PlacementReport {
    /// The copies.
    #[serde(flatten)]
    pub placement: PlacementAt,
    /// Without `--at`: the depots whose copies the policy forbids.
    pub forbidden_depots: Vec<String>,
    /// Without `--at`: the depots whose copies may have changed since their last inventory.
    pub outdated_depots: Vec<String>,
    /// Whether the cluster records placement.
    pub active: bool,
    /// The file with the evidence, if one was written.
    pub evidence: Option<String>,
}

/// A [`PlacementReport`] with the copies in the caches of former agents.
#[derive(Serialize, schemars::JsonSchema)]
#[doc(hidden)]
pub struct PlacementWithAgents {
    /// The copies in depots.
    #[serde(flatten)]
    pub report: PlacementReport,
    /// Without `--at`: the agents that the source has left, and that have not confirmed the deletion of their cache.
    pub former_agents: Vec<CachedCopy>,
}

/// A former agent's cache, from which all records can be read without a key.
#[derive(Serialize, schemars::JsonSchema)]
#[doc(hidden)]
pub struct CachedCopy {
    /// The agent's name.
    pub agent: String,
    /// The jurisdiction of its site.
    pub jurisdiction: String,
    /// Whether the policy forbids copies there.
    pub forbidden: bool,
    /// Whether the agent was removed, so that its directory must be deleted by hand.
    pub removed: bool,
}

impl PlacementWithAgents {
    /// Adds the former agents to a report about the present.
    pub fn new(client: &Client, report: PlacementReport, is_present: bool) -> Result<Self, Failure> {
        let all = if is_present { Coordinator::look(client)?.former_agents()? } else { Vec::new() };
        let own = all.into_iter().filter(|it| it.source == report.placement.source_id);
        let former_agents = own
            .map(|it| CachedCopy {
                agent: it.name,
                jurisdiction: it.jurisdiction,
                forbidden: it.is_forbidden,
                removed: it.is_retired,
            })
            .collect();
        Ok(Self { report, former_agents })
    }
}

/// The end of the period that a text names, or the present if that is earlier.
fn moment(client: &Client, text: &str) -> Result<WallTime, Failure> {
    let now = client.clock.wall();
    let next = "Write a day such as 2026-03-03, or a time such as 2026-03-03T12:00Z.";
    let moment = parse_moment(text, &text::zoned(now, TimeZone::system()), jiff::tz::db());
    let moment = moment.map_err(|error| {
        Failure::because(Code::Usage, format!("{} is not a valid time", text::shown(text)), error).advise(next)
    })?;
    if moment.first > now {
        return Err(Failure::new(Code::Usage, format!("{} is in the future", text::shown(text))).advise(next));
    }
    Ok(moment.last.min(now))
}

/// Finds the copies of a registered or removed source. With `output`, it also writes the evidence to that new file.
pub fn find(
    client: &Client,
    source: &str,
    at: Option<&str>,
    output: Option<&Path>,
) -> Result<PlacementReport, Failure> {
    let time = at.map(|text| moment(client, text)).transpose()?;
    if let Some(path) = output.filter(|path| path.exists()) {
        let failure = Failure::new(Code::Usage, format!("{} already exists", path.display()));
        return Err(failure.advise("Give --output a new file name."));
    }
    // Opening a room for a change signs its log.
    let mut coordinator = if output.is_some() { Coordinator::open(client)? } else { Coordinator::look(client)? };
    let row = coordinator.source_rows(Some(source))?.swap_remove(0);
    let mut report = present(client, &mut coordinator, &row)?;
    if time.is_some() || output.is_some() {
        let history = History::new(id_of(&row)?, time.unwrap_or_else(|| client.clock.wall()));
        let placement = match output {
            Some(path) => evidence::write(client, &mut coordinator, history, path)?,
            None => evidence::replay(&mut coordinator, history, u64::MAX)?,
        };
        report = PlacementReport {
            placement: PlacementAt { source: Some(name(&row).to_owned()), ..placement },
            forbidden_depots: Vec::new(),
            outdated_depots: Vec::new(),
            evidence: output.map(|path| path.display().to_string()),
            ..report
        };
    }
    Ok(report)
}

fn present(client: &Client, coordinator: &mut Coordinator, row: &SourceRow) -> Result<PlacementReport, Failure> {
    let (topology, state) = (Topology::read(coordinator)?, coordinator.residency(&row.source)?);
    let (residency, snapshots) = (evaluated(&state)?, coordinator.snapshots(&row.source)?);
    let (mut copies, mut forbidden_depots, mut outdated_depots) = (Vec::new(), Vec::new(), Vec::new());
    for (id, depot, location) in topology.located_depots() {
        let holding = state.holdings.iter().find(|(by, _)| *by == id).map(|(_, holding)| holding);
        let mut copy = StoredCopy::new(depot.name.clone(), id, location.jurisdiction.clone());
        // Until there is an inventory, the receipts say what the depot has.
        copy.snapshots = snapshots.iter().filter(|it| is_in(it, &depot.name)).count() as u64;
        if holding.is_none() && copy.snapshots == 0 {
            continue;
        }
        copy.since = holding.map(|it| it.since.to_rfc3339());
        copy.removed = holding.and_then(|it| it.removed).map(WallTime::to_rfc3339);
        if let Some(stated) = holding.and_then(|it| it.stated.as_ref()) {
            copy.confirm(&stated.signed.inventory, stated.wall);
            copy.removal_signature = copy.removed.as_ref().map(|_| stated.signed.signature.clone());
        }
        let is_forbidden = copy.removed.is_none() && !residency.depot(id, Some(&location)).is_allowed();
        forbidden_depots.extend(is_forbidden.then(|| depot.name.clone()));
        outdated_depots
            .extend(holding.is_some_and(|it| it.stated.is_some() && it.is_outdated()).then(|| depot.name.clone()));
        copies.push(copy);
    }
    copies.sort_by(|a, b| a.depot.cmp(&b.depot));
    let placement = PlacementAt {
        source_id: id_of(row)?,
        source: Some(name(row).to_owned()),
        at: client.clock.wall().to_rfc3339(),
        recorded_since: state.holdings.iter().map(|(_, it)| it.since).min().map(WallTime::to_rfc3339),
        rules: (!residency.policy.rules.is_empty()).then(|| Event::rules(&residency.policy)),
        copies,
    };
    Ok(PlacementReport { placement, forbidden_depots, outdated_depots, active: state.is_active, evidence: None })
}
