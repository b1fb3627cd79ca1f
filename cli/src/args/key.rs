//! `key …`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

/// `key …`.
#[derive(Debug, Subcommand)]
pub(crate) enum KeyVerb {
    /// Create one recovery key for each country in which you may need to restore, and a public keyring for agents
    Create(KeyCreate),
}

/// `key create`.
#[derive(Debug, Args)]
pub(crate) struct KeyCreate {
    /// New directory for the keys and the keyring
    #[arg(value_name = "DIR")]
    pub(crate) folder: PathBuf,
    /// Countries in which snapshots can be decrypted: ISO 3166 codes, separated by commas; each gets its own key
    #[arg(long, value_name = "CC", required = true, value_delimiter = ',', env = "STRONGROOM_RECOVERY")]
    pub(crate) recovery: Vec<String>,
    /// Use only FIPS 140-3 algorithms for all sources that are registered with this keyring
    #[arg(long, env = "STRONGROOM_FIPS")]
    pub(crate) fips: bool,
}
