//! The current state of the installation, with which a file is compared.

use std::collections::BTreeMap;
use strongroom_agent_state::folder::AgentFolder;
use strongroom_agent_state::registered::RegisteredSource;
use strongroom_core::contract::BackupPolicy;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::Client;
use strongroom_operations::installation::coordinator::Coordinator;
use strongroom_operations::installation::coordinator::topology::Topology;
use strongroom_operations::installation::schedule::Schedule;
use strongroom_operations::protect::failover::settings;
use strongroom_proto::operators::v1::{FailoverSettings, SourceRow};

/// What the coordinator has. Sources of imported dumps are not declared in files, and never pruned.
pub(crate) struct Cluster {
    pub(super) topology: Topology,
    pub(super) sources: BTreeMap<String, (SourceRow, BackupPolicy)>,
    pub(super) failover: FailoverSettings,
}

impl Cluster {
    pub(super) fn read(client: &Client) -> Result<Self, Failure> {
        let mut coordinator = Coordinator::look(client)?;
        let (topology, mut sources) = (Topology::read(&mut coordinator)?, BTreeMap::new());
        for (name, row) in coordinator.sources()?.into_iter().filter(|(_, row)| !row.is_imported) {
            let schedule = Schedule::read(coordinator, &row.source)?;
            sources.insert(name, (row, schedule.policy()?));
            coordinator = schedule.coordinator;
        }
        Ok(Self { topology, sources, failover: settings::read(&mut coordinator)? })
    }
}

/// The agent on this host, and its sources.
pub(crate) struct LocalAgent {
    pub(super) folder: AgentFolder,
    pub(super) sources: Vec<RegisteredSource>,
}

impl LocalAgent {
    pub(super) fn read(client: &Client) -> Result<Option<Self>, Failure> {
        let Some(folder) = client.local_agent()? else { return Ok(None) };
        let sources = folder
            .all()
            .attempt(|| "can't read the agent's sources")?
            .into_values()
            .flatten()
            .filter(|it| !it.is_imported())
            .collect();
        Ok(Some(Self { folder, sources }))
    }
}
