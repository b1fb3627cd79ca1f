//! `coordinator …`, and the options of all commands that connect to a cluster.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use strongroom_coordinator::daemon;
use strongroom_operations::govern::access::totp;

use super::help::CLUSTER_OPTIONS;
use super::recovery::{BackupState, Recover};

/// The cluster to connect to, and the identity to use.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct Cluster {
    /// Addresses of coordinator members, separated by commas; one is enough to find the leader
    #[arg(
        long,
        value_name = "HOST:PORT",
        value_delimiter = ',',
        env = "STRONGROOM_ENDPOINT",
        help_heading = CLUSTER_OPTIONS
    )]
    pub(crate) endpoint: Vec<String>,
    /// Directory with the operator's certificate and key
    #[arg(long, value_name = "DIR", env = "STRONGROOM_IDENTITY", help_heading = CLUSTER_OPTIONS)]
    pub(crate) identity: Option<PathBuf>,
    /// Current code of your authenticator, if your role requires one
    #[arg(long, value_name = "CODE", value_parser = totp::parse_code, env = "STRONGROOM_TOTP", hide_env_values = true, help_heading = CLUSTER_OPTIONS)]
    pub(crate) totp: Option<u32>,
    /// How long to wait for the cluster, such as 2m; a plain number counts seconds
    #[arg(
        long = "timeout",
        visible_alias = "patience",
        value_name = "TIME",
        default_value_t = 30,
        value_parser = strongroom_core::input::seconds_or_duration,
        env = "STRONGROOM_PATIENCE",
        help_heading = CLUSTER_OPTIONS
    )]
    pub(crate) patience: u64,
}

/// `coordinator …`.
#[derive(Debug, Subcommand)]
pub(crate) enum CoordinatorVerb {
    /// Commands shared with the stand-alone daemon.
    #[command(flatten)]
    Daemon(daemon::Verb),
    /// List the coordinator members and show the leader
    Members(Cluster),
    /// Transfer leadership to another voting member
    Transfer(Transfer),
    /// Remove a member from the cluster permanently
    Remove(Remove),
    /// Deny the issuer of a removed member or a leaked token, and every certificate that it has signed
    DenyIssuer(DenyIssuer),
    /// Back up the coordinator's state to a file or a depot
    Backup(BackupState),
    /// Recover from a permanent loss of quorum: create a new cluster from surviving members or a state backup
    Recover(Recover),
    /// Set the preferred regions for the leader
    Prefer(Prefer),
    /// Set whether a write must reach two regions before it is committed
    CommitRule(CommitRule),
}

/// `coordinator prefer`.
#[derive(Debug, Args)]
pub(crate) struct Prefer {
    /// Regions, in order of preference
    #[arg(required_unless_present = "any", conflicts_with = "any")]
    pub(crate) region: Vec<String>,
    /// Clear the preference: the leader may be in any region
    #[arg(long)]
    pub(crate) any: bool,
    /// The cluster.
    #[command(flatten)]
    pub(crate) cluster: Cluster,
}

/// `coordinator commit-rule`.
#[derive(Debug, Args)]
pub(crate) struct CommitRule {
    /// Quorum for a write: a majority that spans two regions, or any majority
    #[arg(value_parser = ["across-regions", "any-majority"])]
    pub(crate) rule: String,
    /// Do not ask for confirmation
    #[arg(long, env = "STRONGROOM_YES")]
    pub(crate) yes: bool,
    /// The cluster.
    #[command(flatten)]
    pub(crate) cluster: Cluster,
}

/// `coordinator transfer`.
#[derive(Debug, Args)]
pub(crate) struct Transfer {
    /// Name or ID of the new leader
    pub(crate) member: String,
    /// The cluster.
    #[command(flatten)]
    pub(crate) cluster: Cluster,
}

/// `coordinator remove`.
#[derive(Debug, Args)]
pub(crate) struct Remove {
    /// Member name or ID
    pub(crate) member: String,
    /// Show the plan without changing anything
    #[arg(long, visible_alias = "dry-run", env = "STRONGROOM_PLAN")]
    pub(crate) plan: bool,
    /// Do not ask for confirmation
    #[arg(long, env = "STRONGROOM_YES")]
    pub(crate) yes: bool,
    /// The cluster.
    #[command(flatten)]
    pub(crate) cluster: Cluster,
}

/// `coordinator deny-issuer`.
#[derive(Debug, Args)]
pub(crate) struct DenyIssuer {
    /// SPIFFE ID of the issuer, as printed by `coordinator remove` or `token --json`
    pub(crate) issuer: String,
    /// Deny it even if it has signed your own certificate
    #[arg(long, env = "STRONGROOM_FORCE")]
    pub(crate) force: bool,
    /// Show the plan without changing anything
    #[arg(long, visible_alias = "dry-run", env = "STRONGROOM_PLAN")]
    pub(crate) plan: bool,
    /// Do not ask for confirmation
    #[arg(long, env = "STRONGROOM_YES")]
    pub(crate) yes: bool,
    /// The cluster.
    #[command(flatten)]
    pub(crate) cluster: Cluster,
}
