//! Reaches the daemons of a cluster, or of a room that is `up`: the coordinator over gRPC, agents through it, and depots
//! over QUIC.

pub(crate) mod agents;
pub(crate) mod backup;
pub mod depots;

use strongroom_model::failure::Failure;
use tokio::runtime::Runtime;

use crate::Client;
use crate::installation::Installation;
use crate::installation::agents::AgentFiles;
use crate::installation::connection::renewed_transport;
use crate::installation::coordinator_access::{CoordinatorAccess, CoordinatorLink, Dialer, Purpose};
use crate::installation::host::{Host, HostDefaults};

/// The installation whose coordinator members are at these addresses.
pub fn installation(
    addresses: Vec<String>,
    defaults: HostDefaults,
    host: Box<dyn Host>,
    agent_files: Box<dyn AgentFiles>,
) -> Installation {
    Installation {
        exists: true,
        has_scheduler: true,
        coordinator: Box::new(RemoteCoordinator(addresses.clone())),
        depots: Box::new(depots::RemoteDepots),
        agents: Box::new(agents::RemoteAgents),
        addresses,
        defaults,
        host,
        agent_files,
    }
}

struct RemoteCoordinator(Vec<String>);

impl CoordinatorAccess for RemoteCoordinator {
    fn connect(&self, client: &Client, _: Purpose, runtime: &Runtime) -> Result<CoordinatorLink, Failure> {
        let (transport, roots) = renewed_transport(client, runtime)?;
        let own = transport.own.current().id().clone();
        Ok(CoordinatorLink {
            dialer: Dialer::new(transport),
            addresses: self.0.clone(),
            roots: Some(roots),
            own,
            embedded: None,
        })
    }
}
