//! `apply` and `config …`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::operator::Asked;
use super::source::{Keeper, SourceLs};

/// `apply`.
#[derive(Debug, Args)]
pub(crate) struct Apply {
    /// TOML file with sites, sources and notifications
    pub(crate) file: PathBuf,
    /// Also remove the sources, unused sites, defaults and notification URLs that the file lacks; snapshots are kept
    #[arg(long, env = "STRONGROOM_PRUNE")]
    pub(crate) prune: bool,
    /// Do not ask for confirmation
    #[arg(long, short, env = "STRONGROOM_YES")]
    pub(crate) yes: bool,
    /// The key for a locked policy.
    #[command(flatten)]
    pub(crate) signing: super::residency::PolicyKey,
    /// The agent on this host.
    #[command(flatten)]
    pub(crate) keeper: Keeper,
    /// The cluster and `--plan`.
    #[command(flatten)]
    pub(crate) asked: Asked,
}

/// `config …`.
#[derive(Debug, Subcommand)]
pub(crate) enum ConfigVerb {
    /// Print sites, sources and policies as a file for `apply`; URLs appear only on their agent's host
    Show(SourceLs),
}
