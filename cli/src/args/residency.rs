//! The options of `policy` and `placement`, and those of other commands that concern residency.

use std::path::PathBuf;

use clap::builder::BoolishValueParser;
use clap::{ArgGroup, Args, Subcommand};

use super::coordinator::Cluster;
use super::operator::Asked;
use super::retention::Confirmed;

/// Where this host is.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct Reader {
    /// Site or country in which this command runs, for a source with --restore-in [default: this host's site]
    #[arg(long, value_name = "SITE|CC", env = "STRONGROOM_READER_SITE")]
    pub(crate) reader_site: Option<String>,
}

/// The key for a locked policy.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct PolicyKey {
    /// Key that signed the policy lock; needed to change the residency rules of a locked source
    #[arg(long, value_name = "FILE", env = "STRONGROOM_POLICY_KEY")]
    pub(crate) policy_key: Option<PathBuf>,
}

/// `policy …`.
#[derive(Debug, Subcommand)]
pub(crate) enum PolicyVerb {
    /// List every depot with the rule that allows or refuses it
    Explain(PolicyExplain),
    /// Sign a source's residency rules, so that the coordinator can't widen them
    Lock(PolicyLock),
    /// Manage residency defaults for an environment or a tag
    #[command(subcommand)]
    Default(DefaultVerb),
    /// After an upgrade from release 0.1.0: start the hosts' own checks, the placement history and the removal of forbidden
    /// copies
    Activate(Confirmed),
    /// Show or set whether risky operations that earlier releases accepted are refused
    Guards(PolicyGuards),
}

/// `policy guards`.
#[derive(Debug, Args)]
pub(crate) struct PolicyGuards {
    /// Refuse them (on), or only warn (off) [default: show the setting]
    #[arg(value_name = "on|off", value_parser = BoolishValueParser::new(), hide_possible_values = true)]
    pub(crate) state: Option<bool>,
    /// The cluster, and whether only to plan.
    #[command(flatten)]
    pub(crate) asked: Asked,
}

/// `policy explain`.
#[derive(Debug, Args)]
pub(crate) struct PolicyExplain {
    /// Source name or ID
    pub(crate) source: String,
    /// The cluster.
    #[command(flatten)]
    pub(crate) cluster: Cluster,
}

/// `policy lock`.
#[derive(Debug, Args)]
pub(crate) struct PolicyLock {
    /// Source name or ID
    pub(crate) source: String,
    /// Key that signs the lock; keep it away from coordinator hosts
    #[arg(long, value_name = "FILE", env = "STRONGROOM_POLICY_KEY")]
    pub(crate) policy_key: PathBuf,
    /// Create that key file, which must not exist
    #[arg(long, env = "STRONGROOM_CREATE_KEY")]
    pub(crate) create_key: bool,
    /// Replace a lock of another key; agents and depots accept that only after their pins are reset
    #[arg(long, env = "STRONGROOM_REPLACE_KEY")]
    pub(crate) replace_key: bool,
    /// The confirmation and the cluster.
    #[command(flatten)]
    pub(crate) confirmed: Confirmed,
}

/// `policy default …`.
#[derive(Debug, Subcommand)]
pub(crate) enum DefaultVerb {
    /// Create or change a default, and update the sources that it applies to; omitted settings are unchanged
    Set(DefaultSet),
    /// List the defaults
    Ls(Cluster),
    /// Remove a default; sources keep the allowed jurisdictions that they inherited
    Rm(DefaultTarget),
}

/// The default to change.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("scope").required(true)))]
pub(crate) struct DefaultTarget {
    /// The default for this environment; sources without one are in `production`
    #[arg(long, value_name = "NAME", group = "scope")]
    pub(crate) environment: Option<String>,
    /// The default for sources with this tag
    #[arg(long, value_name = "TAG", group = "scope")]
    pub(crate) tag: Option<String>,
    /// The key for locked policies.
    #[command(flatten)]
    pub(crate) signing: PolicyKey,
    /// The confirmation and the cluster.
    #[command(flatten)]
    pub(crate) confirmed: Confirmed,
}

/// `policy default set`.
#[derive(Debug, Args)]
pub(crate) struct DefaultSet {
    /// Jurisdictions in which copies may be stored, for sources without their own; `none` removes the setting
    #[arg(long, value_name = "NAME", value_delimiter = ',', env = "STRONGROOM_JURISDICTIONS")]
    pub(crate) jurisdictions: Vec<String>,
    /// Jurisdictions in which no copy may be stored, whatever a source allows; `none` removes them
    #[arg(long, visible_alias = "forbid", value_name = "NAME", value_delimiter = ',', env = "STRONGROOM_FORBIDDEN")]
    pub(crate) forbidden: Vec<String>,
    /// Jurisdictions in which snapshots may be decrypted, for sources without their own; `none` removes the setting
    #[arg(long, value_name = "NAME", value_delimiter = ',', env = "STRONGROOM_RESTORE_IN")]
    pub(crate) restore_in: Vec<String>,
    /// The default.
    #[command(flatten)]
    pub(crate) target: DefaultTarget,
}

/// `placement`.
#[derive(Debug, Args)]
pub(crate) struct Placement {
    /// Source name or ID; it may be a removed one
    pub(crate) source: String,
    /// Show the placement at this time, from the audit log; a day means its end
    #[arg(long, value_name = "TIME", env = "STRONGROOM_PLACEMENT_AT")]
    pub(crate) at: Option<String>,
    /// Also write the evidence to this file, which must not exist; `audit verify` checks it offline
    #[arg(long, short, value_name = "FILE", env = "STRONGROOM_OUTPUT")]
    pub(crate) output: Option<PathBuf>,
    /// The cluster.
    #[command(flatten)]
    pub(crate) cluster: Cluster,
}
