//! What is said on a command line of a host that is to join a group.
//!
//! Owns the options that agents and depots share, and how a token is read: from a file or from standard input, never from the
//! command line, which others can see.

use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use clap::Args;
use strongroom_platform::tls::JoinToken;
use zeroize::Zeroizing;

use crate::HostError;

/// No token's file is longer.
const TOKEN_FILE_BYTES_MAX: u64 = 4_096;

/// How a host joins.
#[derive(Clone, Debug, Args)]
pub struct Joining {
    /// The folder to make, or one in which an attempt broke off
    pub folder: PathBuf,
    /// The name that it gets, of small letters, digits and hyphens
    #[arg(long, env = "STRONGROOM_NAME")]
    pub name: String,
    /// A file that holds the join token; `-` for standard input
    #[arg(long, value_name = "FILE", env = "STRONGROOM_TOKEN_FILE")]
    pub token_file: PathBuf,
    /// Where a member of the coordinator listens; may be given more than once
    #[arg(long, value_name = "HOST:PORT", required = true, value_delimiter = ',', env = "STRONGROOM_ENDPOINT")]
    pub endpoint: Vec<String>,
    /// Where it answers for its health, in plain HTTP [default: nowhere]
    #[arg(long, value_name = "ADDRESS:PORT", env = "STRONGROOM_HEALTH")]
    pub health: Option<String>,
}

/// The join token in a file; `-` for standard input.
pub fn read_token(path: &Path) -> Result<JoinToken, HostError> {
    let mut text = Zeroizing::new(String::new());
    let read = |from: &mut dyn io::Read, text: &mut String| from.take(TOKEN_FILE_BYTES_MAX).read_to_string(text);
    let read = if path.as_os_str() == "-" {
        read(&mut io::stdin(), &mut text)
    } else {
        std::fs::File::open(path).and_then(|mut file| read(&mut file, &mut text))
    };
    read.map_err(HostError::TokenFile)?;
    JoinToken::from_text(&text).map_err(HostError::Token)
}
