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
    /// Give this host a further store for a second copy: a directory such as a NAS, or a bucket
    Add(DepotAdd),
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
    /// List or withdraw the deletions that a depot on this host is delaying
    Deletions(DepotDeletions),
}

/// `depot add`.
#[derive(Debug, Args)]
pub(crate) struct DepotAdd {
    /// Name for the depot
    pub(crate) name: String,
    /// A directory, or an s3:, gs: or az: URL with bucket and prefix
    #[arg(value_name = "PATH|URL")]
    pub(crate) location: String,
    /// Jurisdiction in which the store is: an ISO 3166 country code, EU or EEA [default: the room's]
    #[arg(long, value_name = "CC")]
    pub(crate) jurisdiction: Option<String>,
    /// Keep every file for this long after any order to delete or replace it, such as 7d; nothing on the network can
    /// shorten that
    #[arg(long, value_name = "DURATION", value_parser = super::parse::deletion_delay, env = "STRONGROOM_DELETE_AFTER")]
    pub(crate) delete_after: Option<u32>,
    /// Raise the sources' copies without asking, so that each gets one in this store
    #[arg(long, short, env = "STRONGROOM_YES")]
    pub(crate) yes: bool,
    /// Test the store and show the plan, without adding it
    #[arg(long, visible_alias = "dry-run", env = "STRONGROOM_PLAN")]
    pub(crate) plan: bool,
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

/// `depot deletions`.
#[derive(Debug, Args)]
pub(crate) struct DepotDeletions {
    /// Directory of the depot or of its host; for a further store, ROOM/stores/NAME
    #[arg(value_name = "DIR", env = "STRONGROOM_DEPOT")]
    pub(crate) folder: PathBuf,
    /// Keep everything: delete nothing until --resume
    #[arg(long, conflicts_with = "resume")]
    pub(crate) withdraw: bool,
    /// Obey the cluster's orders again, after the delay
    #[arg(long)]
    pub(crate) resume: bool,
    /// Show the plan without changing anything
    #[arg(long, visible_alias = "dry-run", env = "STRONGROOM_PLAN")]
    pub(crate) plan: bool,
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
