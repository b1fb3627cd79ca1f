//! `key …`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

/// `key …`.
#[derive(Debug, Subcommand)]
pub(crate) enum KeyVerb {
    /// Make the keys of a home domain: one for each law under which it can be recovered, and a keyring for its agents
    Create(KeyCreate),
}

/// `key create`.
#[derive(Debug, Args)]
pub(crate) struct KeyCreate {
    /// A new folder for them
    pub(crate) folder: PathBuf,
    /// Where snapshots can be opened: ISO 3166 codes, each of which gets a key of its own
    #[arg(long, value_name = "CC", required = true, value_delimiter = ',', env = "STRONGROOM_RECOVERY")]
    pub(crate) recovery: Vec<String>,
    /// Use only FIPS 140-3 algorithms for all sources that are registered with this keyring
    #[arg(long, env = "STRONGROOM_FIPS")]
    pub(crate) fips: bool,
}
