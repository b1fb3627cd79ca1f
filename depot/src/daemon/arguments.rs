//! The command line of the daemon.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};
use strongroom_host::joining::Joining;

use super::settings::Settings;

/// Strongroom depot: stores the packs that agents upload and signs receipts for them
#[derive(Debug, Parser)]
#[command(name = "strongroom-depot", disable_help_subcommand = true)]
#[command(version = strongroom_host::version::description())]
pub struct Arguments {
    /// The command to run.
    #[command(subcommand)]
    pub verb: Verb,
}

/// The command to run.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Create a depot in an empty directory and enrol it in a cluster with a join token
    #[command(after_help = concat!(
        "Example:\n",
        "  strongroom-depot enrol /var/lib/strongroom-depot --name vault-1 \\\n",
        "    --listen 0.0.0.0:7500 --advertise vault-1.acme.example:7500 \\\n",
        "    --capacity 4000000000000 --token-file depot.token \\\n",
        "    --endpoint m1.acme.example:7411",
    ))]
    Enrol(Enrol),
    /// Run a depot in the foreground
    #[command(after_help = "Example:\n  strongroom-depot run /var/lib/strongroom-depot")]
    Run(Run),
}

/// `enrol`.
#[derive(Debug, Args)]
pub struct Enrol {
    /// Enrolment options.
    #[command(flatten)]
    pub joining: Joining,
    /// Local address on which to listen for agents, over UDP and TCP
    #[arg(long, value_name = "ADDRESS:PORT", env = "STRONGROOM_LISTEN")]
    pub listen: String,
    /// Address at which agents reach this depot [default: the listen address]
    #[arg(long, value_name = "HOST:PORT", env = "STRONGROOM_ADVERTISE")]
    pub advertise: Option<String>,
    /// Storage capacity, such as 4TB or 500GiB
    #[arg(long, value_name = "SIZE", value_parser = strongroom_core::input::parse_bytes, env = "STRONGROOM_CAPACITY")]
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
    /// Depot directory
    #[arg(value_name = "DIR", env = "STRONGROOM_DEPOT")]
    pub folder: PathBuf,
}

impl Enrol {
    /// The settings that these options describe.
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
