//! The coordinator, depots and agents on which operations work, wherever they run.
//!
//! [`crate::network`] reaches them over the network. `strongroom-node` hosts those of a stopped room in this process.

pub mod agents;
pub mod client;
mod connectors;
pub mod depots;
pub mod host;
pub mod bad_value;
pub mod finding;
pub mod observer;
pub mod secret;
pub mod file_lock;
pub mod coordinator_access;
pub(crate) mod period;
pub mod source_url;
#[doc(hidden)]
pub mod server_url;
pub mod connection;
pub mod coordinator;
pub mod guards;
pub mod damage;
pub mod keyring;
pub mod stored_policy;
pub mod schedule;
pub mod agent_job;
pub mod login;
#[doc(hidden)]
pub mod write_login;

use agents::{AgentFiles, Agents};
use coordinator_access::CoordinatorAccess;
use depots::Depots;
use host::{Host, HostDefaults};

/// A resolved installation.
pub struct Installation {
    /// False if there is neither a room nor an endpoint.
    pub exists: bool,
    /// Whether daemons work in the background. Without them, nothing is scheduled, and there is nothing to wait for.
    pub has_scheduler: bool,
    /// The network addresses of coordinator members.
    pub addresses: Vec<String>,
    /// The coordinator.
    pub coordinator: Box<dyn CoordinatorAccess>,
    /// The depots.
    pub depots: Box<dyn Depots>,
    /// The agents.
    pub agents: Box<dyn Agents>,
    /// The identities and keys that this host supplies.
    pub defaults: HostDefaults,
    /// This host.
    pub host: Box<dyn Host>,
    /// The settings, hooks and spool of an agent on this host.
    pub agent_files: Box<dyn AgentFiles>,
}
