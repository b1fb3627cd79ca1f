//! The options of `set`.

use clap::{Args, Subcommand};

use super::Stored;
use super::operator::Asked;

/// `set …`.
#[derive(Debug, Subcommand)]
pub(crate) enum SetVerb {
    /// Create a recovery set, or replace its members
    Add(SetAdd),
    /// List the recovery sets, or the snapshots of one
    Ls(SetLs),
    /// Remove a recovery set; its members keep their snapshots and schedules
    Rm(SetRm),
}

/// `set add`.
#[derive(Debug, Args)]
pub(crate) struct SetAdd {
    /// Name of the set
    pub(crate) name: String,
    /// Its members, in the order in which they are restored: a source before those that depend on it
    #[arg(required = true, value_name = "SOURCE")]
    pub(crate) sources: Vec<String>,
    /// The cluster, and whether only to plan.
    #[command(flatten)]
    pub(crate) asked: Asked,
}

/// `set ls`.
#[derive(Debug, Args)]
pub(crate) struct SetLs {
    /// List the snapshots of this set, which needs a key
    pub(crate) name: Option<String>,
    /// Where snapshots are read from.
    #[command(flatten)]
    pub(crate) stored: Stored,
}

/// `set rm`.
#[derive(Debug, Args)]
pub(crate) struct SetRm {
    /// Name of the set
    pub(crate) name: String,
    /// The cluster, and whether only to plan.
    #[command(flatten)]
    pub(crate) asked: Asked,
}
