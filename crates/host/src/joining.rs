//! The command-line options with which agents and depots join a cluster.
//!
//! A join token is read from a file or from standard input, never from the command line, which other users can see.

use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use clap::Args;
use strongroom_platform::tls::JoinToken;
use zeroize::Zeroizing;

use crate::HostError;

/// No token's file is longer.
const TOKEN_FILE_BYTES_MAX: u64 = 4_096;

/// The options with which an agent or a depot joins a cluster.
#[derive(Clone, Debug, Args)]
pub struct Joining {
    /// Directory to create, or the directory of an interrupted enrolment
    #[arg(value_name = "DIR")]
    pub folder: PathBuf,
    /// Name in the cluster: lowercase letters, digits and hyphens
    #[arg(long, env = "STRONGROOM_NAME")]
    pub name: String,
    /// File that contains the join token; `-` for standard input
    #[arg(long, value_name = "FILE", env = "STRONGROOM_TOKEN_FILE")]
    pub token_file: PathBuf,
    /// Address of a coordinator member; may be repeated
    #[arg(long, value_name = "HOST:PORT", required = true, value_delimiter = ',', env = "STRONGROOM_ENDPOINT")]
    pub endpoint: Vec<String>,
    /// Local address for health checks and metrics, over plain HTTP [default: disabled]
    #[arg(long, value_name = "ADDRESS:PORT", env = "STRONGROOM_HEALTH")]
    pub health: Option<String>,
}

/// Reads the join token from the first line of a file, or of standard input for `-`.
///
/// The commands that create a token print an explanation after it.
pub fn read_token(path: &Path) -> Result<JoinToken, HostError> {
    let mut text = Zeroizing::new(String::new());
    let read = |from: &mut dyn io::Read, text: &mut String| from.take(TOKEN_FILE_BYTES_MAX).read_to_string(text);
    let read = if path.as_os_str() == "-" {
        read(&mut io::stdin(), &mut text)
    } else {
        std::fs::File::open(path).and_then(|mut file| read(&mut file, &mut text))
    };
    read.map_err(HostError::TokenFile)?;
    JoinToken::from_text(text.trim_start().lines().next().unwrap_or_default()).map_err(HostError::Token)
}
