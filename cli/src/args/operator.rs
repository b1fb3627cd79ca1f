//! `operator …`.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use strongroom_operations::govern::access::totp;

use super::coordinator::Cluster;

/// `operator …`.
#[derive(Debug, Subcommand)]
pub(crate) enum OperatorVerb {
    /// Register an operator
    Add(OperatorAdd),
    /// List operators and their roles
    Ls(Cluster),
    /// Replace an operator's roles
    Roles(OperatorRoles),
    /// Link a login or mail address to an operator, so that both count as one person
    Link(OperatorLink),
    /// Remove an operator
    Rm(OperatorRm),
    /// Create a single-use enrolment token for a registered operator; using it revokes their older certificates
    Token(OperatorToken),
    /// Create an operator identity on this host with an enrolment token
    Enrol(OperatorEnrol),
    /// Enrol your authenticator for one-time passwords, or remove an operator's
    Totp(OperatorTotp),
}

/// The roles of operators.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Role {
    /// Read and write access to the cluster
    Operator,
    /// Read-only access to the cluster
    Auditor,
    /// Read-only access, without the audit log
    Viewer,
    /// Manage sources, backup policies and runs; can't read snapshots
    BackupOperator,
    /// Read and restore snapshots, and fail over
    RestoreOperator,
    /// Manage operators, keys, holds, residency and erasure, and approve requests
    SecurityOfficer,
}

/// The sources for which roles hold.
#[derive(Debug, Args)]
pub(crate) struct RoleLimits {
    /// Limit the roles to this source; may be repeated
    #[arg(long, value_name = "SOURCE", value_delimiter = ',', env = "STRONGROOM_ONLY_SOURCE")]
    pub(crate) only_source: Vec<String>,
    /// Limit the roles to the sources in this environment; may be repeated
    #[arg(long, value_name = "NAME", value_delimiter = ',', env = "STRONGROOM_ONLY_ENVIRONMENT")]
    pub(crate) only_environment: Vec<String>,
}

/// `operator totp`.
#[derive(Debug, Args)]
pub(crate) struct OperatorTotp {
    /// Save the new secret in this file, or use the one in it; needed without a terminal
    #[arg(long, value_name = "FILE", env = "STRONGROOM_SECRET_FILE")]
    pub(crate) secret_file: Option<PathBuf>,
    /// Current code for the secret in --secret-file, which completes the enrolment
    #[arg(long, value_name = "CODE", value_parser = totp::parse_code, env = "STRONGROOM_CODE", hide_env_values = true, requires = "secret_file")]
    pub(crate) code: Option<u32>,
    /// Remove this operator's authenticator instead
    #[arg(long, value_name = "NAME", env = "STRONGROOM_RESET", conflicts_with = "secret_file")]
    pub(crate) reset: Option<String>,
    /// The cluster and `--plan`.
    #[command(flatten)]
    pub(crate) asked: Asked,
}

/// `operator add`.
#[derive(Debug, Args)]
pub(crate) struct OperatorAdd {
    /// Operator name or login; `Ann.Lee@example.org` becomes `ann-lee`
    pub(crate) name: String,
    /// SPIFFE ID in the operator's certificate [default: a new ID in your own region]
    #[arg(value_name = "SPIFFE_ID")]
    pub(crate) subject: Option<String>,
    /// Role to grant; may be repeated
    #[arg(long, value_name = "ROLE", required = true, value_delimiter = ',', env = "STRONGROOM_ROLE")]
    pub(crate) role: Vec<Role>,
    /// Their limits.
    #[command(flatten)]
    pub(crate) limits: RoleLimits,
    /// The cluster and `--plan`.
    #[command(flatten)]
    pub(crate) asked: Asked,
}

/// `operator roles`.
#[derive(Debug, Args)]
pub(crate) struct OperatorRoles {
    /// Operator name
    pub(crate) name: String,
    /// Role that replaces the current roles; may be repeated
    #[arg(long, value_name = "ROLE", required = true, value_delimiter = ',', env = "STRONGROOM_ROLE")]
    pub(crate) role: Vec<Role>,
    /// Their limits.
    #[command(flatten)]
    pub(crate) limits: RoleLimits,
    /// Remove the limits of the roles, which otherwise stay
    #[arg(long, env = "STRONGROOM_ALL_SOURCES", conflicts_with_all = ["only_source", "only_environment"])]
    pub(crate) all_sources: bool,
    /// The cluster and `--plan`.
    #[command(flatten)]
    pub(crate) asked: Asked,
}

/// `operator link`.
#[derive(Debug, Args)]
pub(crate) struct OperatorLink {
    /// Operator name
    pub(crate) name: String,
    /// The same person's console login, mail address or other operator name
    pub(crate) login: String,
    /// Remove the link
    #[arg(long, env = "STRONGROOM_UNLINK")]
    pub(crate) unlink: bool,
    /// The cluster and `--plan`.
    #[command(flatten)]
    pub(crate) asked: Asked,
}

/// `operator rm`.
#[derive(Debug, Args)]
pub(crate) struct OperatorRm {
    /// Operator name
    pub(crate) name: String,
    /// Do not ask for confirmation
    #[arg(long, env = "STRONGROOM_YES")]
    pub(crate) yes: bool,
    /// The cluster and `--plan`.
    #[command(flatten)]
    pub(crate) asked: Asked,
}

/// `operator token`.
#[derive(Debug, Args)]
pub(crate) struct OperatorToken {
    /// Name of a registered operator
    pub(crate) name: String,
    /// Token lifetime, from 1m to 1h; a plain number counts minutes
    #[arg(
        long,
        value_name = "MINUTES",
        default_value_t = 30,
        value_parser = super::host::parse_life,
        env = "STRONGROOM_LIFE"
    )]
    pub(crate) life: u64,
    /// The cluster and `--plan`.
    #[command(flatten)]
    pub(crate) asked: Asked,
}

/// `operator enrol`.
#[derive(Debug, Args)]
pub(crate) struct OperatorEnrol {
    /// Directory to create for the identity
    #[arg(value_name = "DIR")]
    pub(crate) folder: PathBuf,
    /// File that contains the token; `-` for standard input
    #[arg(long, value_name = "FILE", env = "STRONGROOM_TOKEN_FILE")]
    pub(crate) token_file: PathBuf,
    /// Addresses of coordinator members, separated by commas
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', env = "STRONGROOM_ENDPOINT")]
    pub(crate) endpoint: Vec<String>,
}

/// Options of commands that change the cluster's state.
#[derive(Debug, Args)]
pub(crate) struct Asked {
    /// Show the plan without changing anything
    #[arg(long, visible_alias = "dry-run", env = "STRONGROOM_PLAN")]
    pub(crate) plan: bool,
    /// The cluster.
    #[command(flatten)]
    pub(crate) cluster: Cluster,
}
