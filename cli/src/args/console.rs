//! The options of `console`.

use std::path::PathBuf;

use clap::Args;

use super::access::Access;
use super::residency::Reader;

/// `console`.
#[derive(Debug, Args)]
pub(crate) struct Console {
    /// Address to listen on; port 0 chooses a free one [default: 127.0.0.1:7480]
    #[arg(long, value_name = "HOST:PORT", env = "STRONGROOM_CONSOLE_LISTEN")]
    pub(crate) listen: Option<String>,
    /// TOML file with TLS, the login and roles [default: a one-time link, on a loopback address only]
    #[arg(long, value_name = "FILE", env = "STRONGROOM_CONSOLE_SETTINGS")]
    pub(crate) settings: Option<PathBuf>,
    /// The cluster, if there is one.
    #[command(flatten)]
    pub(crate) access: Access,
    /// Where this host is.
    #[command(flatten)]
    pub(crate) reader: Reader,
}
