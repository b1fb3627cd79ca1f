//! `depot …`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use strongroom_depot::daemon;

use super::coordinator::Cluster;
use super::operator::Asked;

/// `depot …`.
#[derive(Debug, Subcommand)]
pub(crate) enum DepotVerb {
    /// Commands shared with the stand-alone daemon.
    #[command(flatten)]
    Daemon(daemon::Verb),
    /// List the cluster's depots and their status
    Ls(Cluster),
    /// Stop sending new data to a depot; its existing copies still count
    Drain(DepotChange),
    /// Mark a depot as lost: its copies no longer count, and the remaining copies are replicated
    #[command(name = "mark-lost", visible_alias = "lose")]
    Lose(DepotChange),
    /// Forget a depot that is lost or down for good, and revoke its certificates
    Rm(DepotChange),
    /// Return a drained or lost depot to service
    Activate(DepotChange),
    /// Scrub a depot on this host now: read all its data and repair corruption from other depots
    Scrub(DepotScrub),
}

/// `depot scrub`.
#[derive(Debug, Args)]
pub(crate) struct DepotScrub {
    /// Depot directory
    #[arg(value_name = "DIR", env = "STRONGROOM_DEPOT")]
    pub(crate) folder: PathBuf,
    /// Show progress and findings without starting a scrub
    #[arg(long, env = "STRONGROOM_STATUS")]
    pub(crate) status: bool,
}

/// `depot drain`, `mark-lost`, `rm` and `activate`.
#[derive(Debug, Args)]
pub(crate) struct DepotChange {
    /// Depot name
    pub(crate) name: String,
    /// Do not ask for confirmation
    #[arg(long, env = "STRONGROOM_YES")]
    pub(crate) yes: bool,
    /// The cluster and `--plan`.
    #[command(flatten)]
    pub(crate) asked: Asked,
}
