//! The command line of the daemon.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};
use strongroom_host::joining::Joining;

use super::settings::Settings;

/// An agent of Strongroom: takes snapshots of the sources on its host, and brings them to depots
#[derive(Debug, Parser)]
#[command(name = "strongroom-agent", version, disable_help_subcommand = true)]
pub struct Arguments {
    /// What to do.
    #[command(subcommand)]
    pub verb: Verb,
}

/// What to do.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Make an agent in an empty folder, and have the coordinator let it in by a token
    Enrol(Enrol),
    /// Run the agent of a folder until it is stopped
    Run(Run),
}

/// `enrol`.
#[derive(Debug, Args)]
pub struct Enrol {
    /// How it joins.
    #[command(flatten)]
    pub joining: Joining,
    /// Use only FIPS 140-3 algorithms, permanently; its sources need a keyring from `key create --fips`
    #[arg(long, env = "STRONGROOM_FIPS")]
    pub fips: bool,
}

/// `run`.
#[derive(Debug, Args)]
pub struct Run {
    /// The agent's folder
    #[arg(env = "STRONGROOM_AGENT")]
    pub folder: PathBuf,
}

impl Enrol {
    /// The settings that they come to.
    pub fn settings(&self) -> Settings {
        let mut settings = Settings::new(self.joining.name.clone(), self.joining.endpoint.clone());
        settings.health.clone_from(&self.joining.health);
        settings
    }
}
