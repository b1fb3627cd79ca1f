//! `agent …`: enrolment, join tokens and revocation.

use clap::{Args, Subcommand, ValueEnum};
use strongroom_agent::daemon;

use super::coordinator::Cluster;
use super::operator::Asked;

/// `agent …`.
#[derive(Debug, Subcommand)]
pub(crate) enum AgentVerb {
    /// Commands shared with the stand-alone daemon.
    #[command(flatten)]
    Daemon(daemon::Verb),
    /// Create a single-use token with which an agent, depot or coordinator member joins the cluster
    Token(AgentToken),
    /// List the cluster's agents
    Ls(Cluster),
    /// Revoke an agent's identity or a join token
    Revoke(AgentRevoke),
    /// Forget an agent that has no sources, and revoke its certificates
    Rm(AgentRm),
}

/// The role that a join token grants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Joins {
    /// An agent
    Agent,
    /// A depot
    Depot,
    /// A coordinator member
    Member,
}

/// `agent token`.
#[derive(Debug, Args)]
pub(crate) struct AgentToken {
    /// Role of the joining host
    #[arg(long = "for", value_name = "ROLE", default_value = "agent", env = "STRONGROOM_FOR")]
    pub(crate) joins: Joins,
    /// Region of the joining host
    #[arg(long, value_name = "NAME", required_unless_present = "renew", env = "STRONGROOM_REGION")]
    pub(crate) region: Option<String>,
    /// Site of the joining host; required for agents and depots
    #[arg(long, value_name = "NAME", env = "STRONGROOM_SITE")]
    pub(crate) site: Option<String>,
    /// Re-enrol this agent or depot after it lost its key or was offline for too long; using the token revokes its old
    /// certificates
    #[arg(long, value_name = "NAME", conflicts_with_all = ["region", "site", "name"], env = "STRONGROOM_RENEW")]
    pub(crate) renew: Option<String>,
    /// Accept only a host with this name
    #[arg(long, value_name = "NAME", env = "STRONGROOM_NAME")]
    pub(crate) name: Option<String>,
    /// Token lifetime, from 1m to 1h; a plain number counts minutes
    #[arg(
        long,
        value_name = "MINUTES",
        default_value_t = 30,
        value_parser = super::host::parse_life,
        env = "STRONGROOM_LIFE"
    )]
    pub(crate) life: u64,
    /// The cluster and `--plan`.
    #[command(flatten)]
    pub(crate) asked: Asked,
}

/// `agent revoke`.
#[derive(Debug, Args)]
pub(crate) struct AgentRevoke {
    /// Agent name or ID, or token ID
    #[arg(value_name = "AGENT|TOKEN")]
    pub(crate) what: String,
    /// Do not ask for confirmation
    #[arg(long, env = "STRONGROOM_YES")]
    pub(crate) yes: bool,
    /// The cluster and `--plan`.
    #[command(flatten)]
    pub(crate) asked: Asked,
}

/// `agent rm`.
#[derive(Debug, Args)]
pub(crate) struct AgentRm {
    /// Agent name
    pub(crate) name: String,
    /// Do not ask for confirmation
    #[arg(long, short, env = "STRONGROOM_YES")]
    pub(crate) yes: bool,
    /// The cluster and `--plan`.
    #[command(flatten)]
    pub(crate) asked: Asked,
}
