//! `failover …` and `source move`.

use std::path::PathBuf;

use clap::builder::BoolishValueParser;
use clap::{Args, Subcommand};
use strongroom_connector::target::{OnDifference, RestoreOptions};
use strongroom_operations::protect::failover::Options;

use super::access::Access;
use super::coordinator::Cluster;
use super::operator::Asked;
use super::source::Keeper;

/// `failover …`.
#[derive(Debug, Subcommand)]
pub(crate) enum FailoverVerb {
    /// Show what the loss of a region means: what moves where, data loss, recovery time and who must act
    Plan(FailoverPlan),
    /// On a standby's host: fence a lost region's agents, restore their sources here and continue their backups
    Run(FailoverRun),
    /// Cancel failovers and moves that have not finished, and give their sources back
    Stop(FailoverStop),
    /// Show or change the settings of automatic storage failover
    Set(FailoverSet),
    /// On a source's former agent: delete the snapshots that it never sent
    Discard(FailoverDiscard),
}

/// `failover plan`.
#[derive(Debug, Args)]
pub(crate) struct FailoverPlan {
    /// The region that is lost, or might be
    #[arg(long, value_name = "NAME", env = "STRONGROOM_REGION")]
    pub(crate) region: String,
    /// The cluster.
    #[command(flatten)]
    pub(crate) cluster: Cluster,
}

/// `failover run`.
#[derive(Debug, Args)]
pub(crate) struct FailoverRun {
    /// The region that is lost
    #[arg(long, value_name = "NAME", env = "STRONGROOM_REGION")]
    pub(crate) region: String,
    /// The options that it shares with `source move`.
    #[command(flatten)]
    pub(crate) takeover: Takeover,
}

/// `source move`.
#[derive(Debug, Args)]
pub(crate) struct SourceMove {
    /// Source name
    pub(crate) name: String,
    /// URL of its database on this host [default: the standby target, or the URL that this agent used before]
    #[arg(long, value_name = "URL", env = "STRONGROOM_URL", hide_env_values = true)]
    pub(crate) url: Option<String>,
    /// Read the password for --url from the first line of this file
    #[arg(long, value_name = "FILE", env = "STRONGROOM_PASSWORD_FILE", requires = "url")]
    pub(crate) password_file: Option<PathBuf>,
    /// Restore with this URL of the same database, such as an administrator's; backups keep their own login
    #[arg(
        long,
        value_name = "URL",
        env = "STRONGROOM_RESTORE_URL",
        hide_env_values = true,
        conflicts_with = "no_restore"
    )]
    pub(crate) restore_url: Option<String>,
    /// Read the password for --restore-url from the first line of this file
    #[arg(long, value_name = "FILE", env = "STRONGROOM_RESTORE_PASSWORD_FILE", requires = "restore_url")]
    pub(crate) restore_password_file: Option<PathBuf>,
    /// Restore nothing, because the database is at that URL already
    #[arg(long, env = "STRONGROOM_NO_RESTORE", conflicts_with_all = ["replace", "no_owner", "no_privileges", "accept_differences"])]
    pub(crate) no_restore: bool,
    /// The options that it shares with `failover run`.
    #[command(flatten)]
    pub(crate) takeover: Takeover,
}

/// The options of commands that bring sources to this host.
#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a switch of the command line")]
pub(crate) struct Takeover {
    /// Replace a database that is not empty; the old one is kept under another name
    #[arg(long, env = "STRONGROOM_OVER")]
    replace: bool,
    /// Do not restore ownership: the restoring role owns all objects (PostgreSQL)
    #[arg(long, env = "STRONGROOM_NO_OWNER")]
    no_owner: bool,
    /// Do not restore privileges (PostgreSQL)
    #[arg(long, env = "STRONGROOM_NO_PRIVILEGES")]
    no_privileges: bool,
    /// Replace a database even if some schema definitions cannot be re-created
    #[arg(long, env = "STRONGROOM_ACCEPT_DIFFERENCES")]
    accept_differences: bool,
    /// Delete snapshots that this host took when it had the source before, and never sent
    #[arg(long, env = "STRONGROOM_DISCARD_UNSENT")]
    discard_unsent: bool,
    /// Show the plan without changing anything
    #[arg(long, visible_alias = "dry-run", env = "STRONGROOM_PLAN")]
    pub(crate) plan: bool,
    /// Do not ask for confirmation
    #[arg(long, short, env = "STRONGROOM_YES")]
    pub(crate) yes: bool,
    /// The cluster, the key and this host's agent.
    #[command(flatten)]
    pub(crate) access: Access,
}

impl Takeover {
    pub(crate) const fn options(&self) -> Options {
        let on_difference = if self.accept_differences { OnDifference::Accept } else { OnDifference::Report };
        let restore = RestoreOptions { no_owner: self.no_owner, no_privileges: self.no_privileges, on_difference };
        Options { replace: self.replace, discard_unsent: self.discard_unsent, restore }
    }
}

/// `failover stop`.
#[derive(Debug, Args)]
pub(crate) struct FailoverStop {
    /// Only the sources of this region
    #[arg(long, value_name = "NAME", env = "STRONGROOM_REGION")]
    pub(crate) region: Option<String>,
    /// Only this source
    #[arg(long, value_name = "NAME", env = "STRONGROOM_SOURCE")]
    pub(crate) source: Option<String>,
    /// The cluster and `--plan`.
    #[command(flatten)]
    pub(crate) asked: Asked,
}

/// `failover set`.
#[derive(Debug, Args)]
pub(crate) struct FailoverSet {
    /// Whether new snapshots and copies leave a depot that is down
    #[arg(long, value_name = "on|off", env = "STRONGROOM_AUTOMATIC", value_parser = BoolishValueParser::new(), hide_possible_values = true)]
    pub(crate) automatic: Option<bool>,
    /// How long a depot is silent before its copies are rebuilt elsewhere, such as 10m
    #[arg(long, value_name = "TIME", env = "STRONGROOM_REPAIR_DELAY")]
    pub(crate) repair_delay: Option<String>,
    /// Bytes per second at which each depot copies from others, such as 50MB, or `unlimited`
    #[arg(long, value_name = "SIZE", env = "STRONGROOM_REPAIR_RATE")]
    pub(crate) repair_rate: Option<String>,
    /// The cluster and `--plan`.
    #[command(flatten)]
    pub(crate) asked: Asked,
}

/// `failover discard`.
#[derive(Debug, Args)]
pub(crate) struct FailoverDiscard {
    /// Source name
    pub(crate) name: String,
    /// Do not ask for confirmation
    #[arg(long, short, env = "STRONGROOM_YES")]
    pub(crate) yes: bool,
    /// The agent on this host.
    #[command(flatten)]
    pub(crate) keeper: Keeper,
    /// The cluster and `--plan`.
    #[command(flatten)]
    pub(crate) asked: Asked,
}
