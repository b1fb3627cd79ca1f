//! Finds the jurisdiction of each agent of a cluster.

use std::collections::BTreeMap;

use strongroom_core::error::Code;
use strongroom_core::id::AgentId;
use strongroom_proto::operators::v1::Listing;
use strongroom_proto::operators::v1::row::Row;

use crate::coordinator::Coordinator;
use crate::failure::Failure;

/// The jurisdictions of agents.
#[derive(Default)]
pub(crate) struct Jurisdictions {
    /// Region by site.
    sites: BTreeMap<String, String>,
    /// Jurisdiction by region.
    regions: BTreeMap<String, String>,
    /// Site by agent, and whether it is active.
    agents: BTreeMap<String, (String, bool)>,
}

impl Jurisdictions {
    /// Reads agents and places.
    pub(crate) fn read(coordinator: &mut Coordinator) -> Result<Self, Failure> {
        let mut jurisdictions = Self::default();
        for listing in [Listing::Regions, Listing::Sites, Listing::Agents] {
            for row in coordinator.list(listing, "can't list the agents and their sites")? {
                jurisdictions.take(row);
            }
        }
        Ok(jurisdictions)
    }

    fn take(&mut self, row: Row) {
        match row {
            Row::Region(it) => drop(self.regions.insert(it.name, it.jurisdiction)),
            Row::Site(it) => drop(self.sites.insert(it.name, it.region)),
            Row::Agent(it) => drop(self.agents.insert(it.agent, (it.site, it.state == "active"))),
            _ => {}
        }
    }

    fn jurisdiction(&self, agent: &str) -> Option<&str> {
        let (site, _) = self.agents.get(agent)?;
        self.regions.get(self.sites.get(site)?).map(String::as_str)
    }

    /// The jurisdiction under which an agent stands that may protect sources.
    pub(crate) fn of_agent(&self, agent: AgentId) -> Result<&str, Failure> {
        let id = agent.to_string();
        let is_active = self.agents.get(&id).is_some_and(|(_, is_active)| *is_active);
        let jurisdiction = self.jurisdiction(&id).filter(|_| is_active);
        jurisdiction.ok_or_else(|| {
            Failure::new(Code::NotFound, format!("the agent {id} is not enrolled in this cluster"))
                .advise("List the agents: strongroom agent ls")
        })
    }
}

#[cfg(test)]
mod tests {
    use strongroom_proto::operators::v1::{AgentRow, RegionRow, SiteRow};

    use super::*;

    fn jurisdictions() -> Jurisdictions {
        let mut jurisdictions = Jurisdictions::default();
        for (number, region, jurisdiction) in [(1_u8, "berlin", "DE"), (2, "munich", "DE"), (3, "paris", "FR")] {
            let (name, site) = (region.to_owned(), format!("{region}-1"));
            jurisdictions.take(Row::Region(RegionRow {
                name: name.clone(),
                jurisdiction: jurisdiction.into(),
                references: 0,
            }));
            jurisdictions.take(Row::Site(SiteRow { name: site.clone(), region: name, references: 0 }));
            let (agent, state) = (AgentId([number; 16]).to_string(), "active".to_owned());
            jurisdictions.take(Row::Agent(AgentRow { agent, site, state, ..AgentRow::default() }));
        }
        jurisdictions
    }

    #[test]
    fn an_agent_stands_under_the_law_of_its_region() {
        let jurisdictions = jurisdictions();
        assert_eq!(jurisdictions.of_agent(AgentId([2; 16])).unwrap(), "DE");
        assert_eq!(jurisdictions.of_agent(AgentId([3; 16])).unwrap(), "FR");
    }

    #[test]
    fn an_agent_that_is_unknown_or_retired_protects_nothing_new() {
        let mut jurisdictions = jurisdictions();
        assert_eq!(jurisdictions.of_agent(AgentId([9; 16])).unwrap_err().code(), Code::NotFound);
        jurisdictions.agents.insert(AgentId([1; 16]).to_string(), ("berlin-1".into(), false));
        assert_eq!(jurisdictions.of_agent(AgentId([1; 16])).unwrap_err().code(), Code::NotFound);
    }
}
