//! The options of commands that work on a live source in a cluster.

use std::path::PathBuf;

use clap::Args;

use super::Tools;
use super::coordinator::Cluster;
use super::source::Keeper;

/// How a command reaches a cluster and decrypts what its agents report.
#[derive(Debug, Args)]
pub(crate) struct Access {
    /// The cluster.
    #[command(flatten)]
    pub(crate) cluster: Cluster,
    /// Key file or key provider that decrypts snapshots, reports and error details [default: the room's]
    #[arg(long, value_name = "FILE|URL", env = "STRONGROOM_KEY")]
    pub(crate) key: Option<PathBuf>,
    /// The agent on this host.
    #[command(flatten)]
    pub(crate) keeper: Keeper,
}

/// `doctor`.
#[derive(Debug, Args)]
pub(crate) struct Doctor {
    /// External database tools.
    #[command(flatten)]
    pub(crate) tools: Tools,
    /// The cluster, if there is one.
    #[command(flatten)]
    pub(crate) access: Access,
}
