//! `access …` and `approve`.

use std::path::PathBuf;

use clap::builder::BoolishValueParser;
use clap::{ArgGroup, Args, Subcommand};

use super::coordinator::Cluster;
use super::operator::Asked;

/// Every command reads `STRONGROOM_REASON`, so an empty one must count as none.
pub(super) fn optional_reason(text: &str) -> Result<String, String> {
    if text.trim().is_empty() {
        Ok(String::new())
    } else {
        strongroom_operations::govern::access::requests::parse_reason(text)
    }
}

/// `access …`.
#[derive(Debug, Subcommand)]
pub(crate) enum AccessVerb {
    /// Show the settings for approvals and one-time passwords
    Show(Cluster),
    /// Turn approvals on or off, and choose the roles that need a one-time password
    Set(AccessSet),
}

/// `access set`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("setting").multiple(true).required(true)))]
pub(crate) struct AccessSet {
    /// Whether sensitive requests need a second person
    #[arg(long, value_name = "on|off", value_parser = BoolishValueParser::new(), hide_possible_values = true, env = "STRONGROOM_APPROVALS", group = "setting")]
    pub(crate) approvals: Option<bool>,
    /// How long a request waits, and how long its approval lasts, such as 4h [default: 1d]
    #[arg(long, value_name = "TIME", value_parser = strongroom_core::input::seconds_or_duration, env = "STRONGROOM_APPROVAL_EXPIRY", group = "setting")]
    pub(crate) approval_expiry: Option<u64>,
    /// Roles that need a one-time password to change or restore anything, separated by commas, or `none`
    #[arg(long, value_name = "ROLE", value_delimiter = ',', env = "STRONGROOM_TOTP_ROLES", group = "setting")]
    pub(crate) totp_roles: Option<Vec<String>>,
    /// The cluster and `--plan`.
    #[command(flatten)]
    pub(crate) asked: Asked,
}

/// `approve`.
#[derive(Debug, Args)]
pub(crate) struct Approve {
    /// ID of the request, or its beginning
    #[arg(value_name = "ID")]
    pub(crate) request: Option<String>,
    /// Reject the request, or withdraw your own
    #[arg(long, env = "STRONGROOM_REJECT", requires = "request")]
    pub(crate) reject: bool,
    /// For a restore: a key file or key provider of the source, which decrypts the target [default: the room's]
    #[arg(long, value_name = "FILE|URL", env = "STRONGROOM_KEY")]
    pub(crate) key: Option<PathBuf>,
    /// Do not ask for confirmation
    #[arg(long, short, env = "STRONGROOM_YES")]
    pub(crate) yes: bool,
    /// The cluster and `--plan`.
    #[command(flatten)]
    pub(crate) asked: Asked,
}
