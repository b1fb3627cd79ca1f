//! The command-line options with which agents and depots join a cluster.
//!
//! A join token is read from a file or from standard input, never from the command line, which other users can see.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use clap::Args;
use strongroom_platform::text_file;
use strongroom_platform::tls::JoinToken;
use zeroize::Zeroizing;

use crate::{HostError, host_token};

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
/// Later lines are ignored, because the commands that create a token print an explanation after the token.
pub fn read_token(path: &Path) -> Result<JoinToken, HostError> {
    JoinToken::from_text(&first_line(path)?).map_err(HostError::Token)
}

/// The credentials with which a coordinator, depot or agent joins. They come from a plain join token, or from a host
/// token, which bundles the tokens of several roles.
pub struct RoleToken {
    /// The role's join token.
    pub token: JoinToken,
    /// The certificate and key of a member's issuer, in PEM.
    pub issuer: Option<Zeroizing<String>>,
}

/// Reads the join token for `role`, which is `coordinator`, `depot` or `agent`. The file holds either a plain join
/// token, or a host token that includes a token for this role.
pub fn read_role_token(path: &Path, role: &str) -> Result<RoleToken, HostError> {
    #[derive(serde::Deserialize)]
    struct Content {
        tokens: BTreeMap<String, String>,
        issuer: Option<String>,
    }
    let (mut text, mut issuer) = (first_line(path)?, None);
    if text.starts_with(host_token::PREFIX) {
        let invalid = |why: String| HostError::TokenFile(io::Error::other(why));
        let mut content: Content =
            host_token::decode(&text).ok_or_else(|| invalid("the token is mistyped or truncated".to_owned()))?;
        let lacks_role = || {
            invalid(format!(
                "the token lacks the role {role}; create one with `strongroom token --site SITE --roles {role}`"
            ))
        };
        text = content.tokens.remove(role).ok_or_else(lacks_role)?.into();
        issuer = content.issuer.map(Zeroizing::new);
    }
    Ok(RoleToken { token: JoinToken::from_text(&text).map_err(HostError::Token)?, issuer })
}

fn first_line(path: &Path) -> Result<Zeroizing<String>, HostError> {
    let read = if path.as_os_str() == "-" {
        text_file::read_from(io::stdin(), host_token::BYTES_MAX)
    } else {
        text_file::read(path, host_token::BYTES_MAX)
    };
    let text = Zeroizing::new(read.map_err(HostError::TokenFile)?);
    Ok(text.trim_start().lines().next().unwrap_or_default().trim_end().to_owned().into())
}
