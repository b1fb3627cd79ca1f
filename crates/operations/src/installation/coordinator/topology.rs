//! The places, agents and depots of a cluster, and what they mean for a backup policy.

use std::collections::BTreeSet;
use std::convert::Infallible;

use strongroom_core::contract::BackupPolicy;
use strongroom_core::error::Code;
use strongroom_core::id::{AgentId, DepotId};
use strongroom_model::failure::Failure;
use strongroom_model::text::plural;
use strongroom_proto::operators::v1::{AgentRow, DepotRow, SourceRow};
use strongroom_residency::{Countries, Location, Policy, Residency};

use super::Coordinator;
use super::sites::{Places, places};

/// Where everything is.
#[derive(Default)]
pub struct Topology {
    /// The sites, regions and jurisdictions.
    pub places: Places,
    /// The registered agents.
    pub agents: Vec<AgentRow>,
    /// The registered depots.
    pub depots: Vec<DepotRow>,
}

impl Topology {
    /// Reads the topology from the coordinator.
    pub fn read(coordinator: &mut Coordinator) -> Result<Self, Failure> {
        let (agents, depots) = (super::agents::agents(coordinator)?, super::depots::depots(coordinator)?);
        let places = Places { defaults: coordinator.residency_defaults()?, ..places(coordinator)? };
        Ok(Self { places, agents, depots })
    }

    /// The agents that may have sources.
    pub fn active_agents(&self) -> impl Iterator<Item = &AgentRow> {
        self.agents.iter().filter(|it| it.state == "active")
    }

    /// The jurisdiction of a site's region, if the site exists.
    pub fn jurisdiction_of_site(&self, site: &str) -> Option<&str> {
        self.places.regions.get(&self.places.sites.get(site)?.region).map(String::as_str)
    }

    /// The jurisdiction of an active agent.
    pub(crate) fn jurisdiction_of_agent(&self, agent: AgentId) -> Result<&str, Failure> {
        let id = agent.to_string();
        let found = self.active_agents().find(|it| it.agent == id).and_then(|it| self.jurisdiction_of_site(&it.site));
        found.ok_or_else(|| {
            Failure::new(Code::NotFound, format!("the agent {id} is not enrolled in this cluster"))
                .advise("List the agents: strongroom agent ls")
        })
    }

    /// The active agent with a name.
    pub(crate) fn agent_named(&self, name: &str) -> Option<&AgentRow> {
        self.active_agents().find(|it| it.name == name)
    }

    /// The agent with an id in hexadecimal digits, even a retired one.
    pub fn agent(&self, id: &str) -> Option<&AgentRow> {
        self.agents.iter().find(|it| it.agent == id)
    }

    /// The agent of a source.
    pub fn agent_of(&self, source: &SourceRow) -> Option<&AgentRow> {
        self.agent(&hex::encode(&source.facts.as_ref()?.agent))
    }

    fn countries(&self, jurisdiction: &str) -> Option<Countries> {
        Some(self.places.jurisdictions.get(jurisdiction)?.iter().cloned().collect())
    }

    /// The jurisdiction of a site, with its countries.
    pub(crate) fn location(&self, site: &str) -> Option<Location> {
        let jurisdiction = self.jurisdiction_of_site(site)?;
        Some(Location { jurisdiction: jurisdiction.to_owned(), countries: self.countries(jurisdiction)? })
    }

    /// All depots with their ids and locations.
    pub(crate) fn located_depots(&self) -> impl Iterator<Item = (DepotId, &DepotRow, Location)> {
        self.depots.iter().filter_map(|it| Some((it.depot.parse().ok()?, it, self.location(&it.site)?)))
    }

    /// The residency rules of a policy, without a lock. Its groups must be among the places.
    pub(crate) fn rules(&self, policy: &BackupPolicy) -> Residency {
        let Ok(policy) = Policy::of(policy, |group| Ok::<_, Infallible>(self.countries(group)));
        Residency { policy, lock: None }
    }

    /// Whether a policy allows data at a site.
    pub(crate) fn allows(&self, policy: &BackupPolicy, site: &str) -> bool {
        self.location(site).is_some_and(|at| self.rules(policy).site(&at).is_allowed())
    }

    /// Refuses an agent at a site at which a source's policy allows no data.
    pub fn require_agent(&self, source: &str, policy: &BackupPolicy, agent: &AgentRow) -> Result<(), Failure> {
        let rules = self.rules(policy);
        let Some(at) = self.location(&agent.site).filter(|at| !rules.site(at).is_allowed()) else { return Ok(()) };
        let what =
            format!("the agent {} is in {}, which for {source} is {}", agent.name, at.jurisdiction, rules.site(&at));
        Err(Failure::new(Code::ResidencyRefused, what).advise(format!(
            "An agent reads and caches the source's records. Use one in an allowed jurisdiction, or allow {}.",
            at.jurisdiction
        )))
    }

    /// The active depots that a policy allows.
    pub(crate) fn compliant_depots(&self, policy: &BackupPolicy) -> Vec<&DepotRow> {
        self.depots.iter().filter(|it| it.state == "active" && self.allows(policy, &it.site)).collect()
    }

    /// Why the active depots can't meet a policy, if they can't.
    pub(crate) fn shortfall(&self, policy: &BackupPolicy) -> Option<String> {
        self.shortfall_among(policy, &self.compliant_depots(policy))
    }

    /// Why these depots can't provide a policy's copies, if they can't.
    pub(crate) fn shortfall_among(&self, policy: &BackupPolicy, depots: &[&DepotRow]) -> Option<String> {
        let regions: BTreeSet<&str> = depots.iter().filter_map(|it| self.places.region_of(&it.site).ok()).collect();
        let possible = Spread { copies: depots.len() as u64, regions: regions.len() as u64 };
        Spread { copies: policy.copies.into(), regions: policy.regions.into() }.shortfall(possible)
    }
}

/// A number of copies over a number of regions.
#[derive(Clone, Copy)]
pub(crate) struct Spread {
    pub(crate) copies: u64,
    pub(crate) regions: u64,
}

impl Spread {
    /// Describes by how much the `possible` spread falls short of this required one.
    pub(crate) fn shortfall(self, possible: Self) -> Option<String> {
        if possible.copies < self.copies {
            let depots = plural(possible.copies, "active depot is", "active depots are");
            return Some(format!(
                "it requires {}, but {depots} in its jurisdictions",
                plural(self.copies, "copy", "copies")
            ));
        }
        let regions = plural(possible.regions, "region", "regions");
        (possible.regions < self.regions).then(|| {
            format!("it requires {} regions, but the depots in its jurisdictions are in {regions}", self.regions)
        })
    }
}
