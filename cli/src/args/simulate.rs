//! `simulate` and `simulate export`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::coordinator::Cluster;

/// `simulate`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(crate) struct Simulate {
    /// TOML file with sites, sources and faults
    #[arg(required = true)]
    pub(crate) scenario: Option<PathBuf>,
    /// Run only this seed, which repeats an earlier run exactly
    #[arg(long, value_name = "N", env = "STRONGROOM_SEED", conflicts_with = "seeds")]
    pub(crate) seed: Option<u64>,
    /// Run this many seeds [default: the scenario's, or 10]
    #[arg(long, value_name = "N", env = "STRONGROOM_SEED_COUNT")]
    pub(crate) seeds: Option<u64>,
    /// Also write the report as a self-contained web page
    #[arg(long, value_name = "FILE", env = "STRONGROOM_HTML")]
    pub(crate) html: Option<PathBuf>,
    /// `export`.
    #[command(subcommand)]
    pub(crate) verb: Option<SimulateVerb>,
}

/// `simulate …`.
#[derive(Debug, Subcommand)]
pub(crate) enum SimulateVerb {
    /// Print this installation's topology, policies, sizes and change rates as a scenario
    Export(Cluster),
}
