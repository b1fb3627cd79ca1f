//! `depot …`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use strongroom_depot::daemon;

use super::coordinator::Cluster;
use super::operator::Asked;

/// `depot …`.
#[derive(Debug, Subcommand)]
pub(crate) enum DepotVerb {
    /// What the daemon does as well.
    #[command(flatten)]
    Daemon(daemon::Verb),
    /// List the depots of a group, and how they stand
    Ls(Cluster),
    /// Bring nothing new to a depot; what it holds still counts
    Drain(DepotChange),
    /// Count nothing that a depot holds any more: other depots get copies in its place
    Lose(DepotChange),
    /// Trust a depot again that was drained or lost
    Activate(DepotChange),
    /// Have the depot of a folder read everything again now, and replace what is damaged
    Scrub(DepotScrub),
}

/// `depot scrub`.
#[derive(Debug, Args)]
pub(crate) struct DepotScrub {
    /// The depot's folder
    #[arg(env = "STRONGROOM_DEPOT")]
    pub(crate) folder: PathBuf,
    /// Only show how far it is, and what it has found
    #[arg(long, env = "STRONGROOM_STATUS")]
    pub(crate) status: bool,
}

/// `depot drain`, `lose` and `activate`.
#[derive(Debug, Args)]
pub(crate) struct DepotChange {
    /// The depot
    pub(crate) name: String,
    /// Don't ask
    #[arg(long, env = "STRONGROOM_YES")]
    pub(crate) yes: bool,
    /// How it is asked.
    #[command(flatten)]
    pub(crate) asked: Asked,
}
