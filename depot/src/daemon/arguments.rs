//! The command line of the daemon.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};
use strongroom_host::joining::Joining;

use super::settings::Settings;

/// A depot of Strongroom: takes packs in from agents, and signs for them
#[derive(Debug, Parser)]
#[command(name = "strongroom-depot", version, disable_help_subcommand = true)]
pub struct Arguments {
    /// What to do.
    #[command(subcommand)]
    pub verb: Verb,
}

/// What to do.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Make a depot in an empty folder, and have the coordinator let it in by a token
    Enrol(Enrol),
    /// Run the depot of a folder until it is stopped
    Run(Run),
}

/// `enrol`.
#[derive(Debug, Args)]
pub struct Enrol {
    /// How it joins.
    #[command(flatten)]
    pub joining: Joining,
    /// Where it listens to agents: an address of this machine and a port, for UDP and TCP
    #[arg(long, value_name = "ADDRESS:PORT", env = "STRONGROOM_LISTEN")]
    pub listen: String,
    /// Where agents reach it [default: where it listens]
    #[arg(long, value_name = "HOST:PORT", env = "STRONGROOM_ADVERTISE")]
    pub advertise: Option<String>,
    /// Bytes that it may hold
    #[arg(long, value_name = "BYTES", env = "STRONGROOM_CAPACITY")]
    pub capacity: u64,
    /// Store backups in an object store instead of the depot's directory
    #[arg(
        long,
        value_name = "URL",
        env = "STRONGROOM_STORE",
        long_help = "Store backups in an object store instead of the depot's directory: s3://BUCKET/PREFIX, \
                     gs://BUCKET/PREFIX or az://CONTAINER/PREFIX. Each depot needs a prefix of its own"
    )]
    pub store: Option<String>,
    /// Sign receipts with an algorithm that FIPS 140-3 approves; cannot be changed later
    #[arg(long, env = "STRONGROOM_FIPS")]
    pub fips: bool,
}

/// `run`.
#[derive(Debug, Args)]
pub struct Run {
    /// The depot's folder
    #[arg(env = "STRONGROOM_DEPOT")]
    pub folder: PathBuf,
}

impl Enrol {
    /// The settings that they come to.
    pub fn settings(&self) -> Settings {
        let advertise = self.advertise.clone().unwrap_or_else(|| self.listen.clone());
        let addresses = (self.listen.clone(), advertise);
        let mut settings =
            Settings::new(self.joining.name.clone(), addresses, self.capacity, self.joining.endpoint.clone());
        settings.health.clone_from(&self.joining.health);
        settings.store.clone_from(&self.store);
        settings.fips = self.fips;
        settings
    }
}
