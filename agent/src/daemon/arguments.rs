//! The command line of the daemon.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};
use strongroom_host::joining::Joining;

use super::settings::Settings;

/// Strongroom agent: takes snapshots of its sources and uploads them to depots
#[derive(Debug, Parser)]
#[command(name = "strongroom-agent", disable_help_subcommand = true)]
#[command(version = strongroom_host::version::description())]
pub struct Arguments {
    /// The command to run.
    #[command(subcommand)]
    pub verb: Verb,
}

/// The command to run.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Create an agent in an empty directory and enrol it in a cluster with a join token
    #[command(after_help = concat!(
        "Example:\n",
        "  strongroom-agent enrol /var/lib/strongroom-agent --name db-7 \\\n",
        "    --token-file agent.token --endpoint m1.acme.example:7411",
    ))]
    Enrol(Enrol),
    /// Run an agent in the foreground
    #[command(after_help = "Example:\n  strongroom-agent run /var/lib/strongroom-agent")]
    Run(Run),
}

/// `enrol`.
#[derive(Debug, Args)]
pub struct Enrol {
    /// Enrolment options.
    #[command(flatten)]
    pub joining: Joining,
    /// Use only FIPS 140-3 algorithms, permanently; its sources need a keyring from `key create --fips`
    #[arg(long, env = "STRONGROOM_FIPS")]
    pub fips: bool,
}

/// `run`.
#[derive(Debug, Args)]
pub struct Run {
    /// Agent directory
    #[arg(value_name = "DIR", env = "STRONGROOM_AGENT")]
    pub folder: PathBuf,
}

impl Enrol {
    /// The settings that these options describe.
    pub fn settings(&self) -> Settings {
        let mut settings = Settings::new(self.joining.name.clone(), self.joining.endpoint.clone());
        settings.health.clone_from(&self.joining.health);
        settings
    }
}
