//! `source …`.

use std::path::PathBuf;
use strongroom_operations::sources::write_login_change::WriteLoginUpdate;

use clap::{Args, Subcommand};

use super::Tools;
use super::access::Access;
use super::coordinator::Cluster;
use super::operator::Asked;
use super::schedule::Terms;

/// The heading of the settings of a backup policy.
const POLICY_OPTIONS: &str = "Backup policy";

/// `source …`.
#[derive(Debug, Subcommand)]
pub(crate) enum SourceVerb {
    #[command(
        about = "Register a source: a database, a directory, or a service such as Atlas, OpenSearch, ServiceNow or LDAP"
    )]
    Add(Box<SourceAdd>),
    /// Change a source's URL, password, profile, owner, standby or backup policy; its history continues
    Set(Box<SourceSet>),
    /// Hand a source to the agent on this host, with its data and history
    Move(Box<super::failover::SourceMove>),
    /// List the registered sources
    Ls(SourceLs),
    /// Unregister a source; its snapshots are kept until their retention runs out
    Rm(SourceRm),
    /// Delete all snapshots of a removed source from every depot, without a trash period
    Erase(super::retention::SourceErase),
    /// Continue from the depot's latest snapshot when this host's source checkpoint is missing or out of date
    Readopt(SourceReadopt),
    /// Show a source's engine, product and classes, and what a backup would include
    Inspect(SourceInspect),
    /// Check that a source's server behaves as its connector assumes; the report has no record contents
    Test(Box<SourceTest>),
}

/// `source add`.
#[derive(Debug, Args)]
pub(crate) struct SourceAdd {
    /// Name for the source
    pub(crate) name: String,
    #[arg(help = "URL of the source: postgres://…, mysql://…, sqlite:PATH, file:PATH, atlas+https://…, \
                  atlas:FILE.zip, opensearch+https://…, elasticsearch+https://…, servicenow://…, \
                  alation+https://…, axon+https://… or ldaps://…")]
    pub(crate) url: String,
    /// Read the source's password from the first line of this file, or at each run from this vault:// URL
    #[arg(long, value_name = "FILE|URL", env = "STRONGROOM_PASSWORD_FILE")]
    pub(crate) password_file: Option<PathBuf>,
    /// The login for repairs, and the drill.
    #[command(flatten)]
    pub(crate) recovery: Recovery,
    /// Mask at capture: store pseudonyms and blank secrets, never the original values
    #[arg(long, env = "STRONGROOM_MASK_AT_CAPTURE")]
    pub(crate) mask_at_capture: bool,
    /// Keep a journal of all transactions between snapshots (PostgreSQL, MySQL, MariaDB)
    #[arg(long, env = "STRONGROOM_CONTINUOUS", conflicts_with = "mask_at_capture")]
    pub(crate) continuous: bool,
    /// Product profile: a name, a file, `auto` to detect the product, or `none` to use only the database catalog
    #[arg(long, value_name = "NAME|PATH", default_value = "auto", env = "STRONGROOM_PROFILE")]
    pub(crate) profile: String,
    /// Name or ID of the host group, whose sources share a concurrency limit [default: derived from the URL's server]
    #[arg(long, value_name = "NAME", env = "STRONGROOM_HOST_GROUP")]
    pub(crate) host_group: Option<String>,
    /// Time zone of the source's times that have none, such as Europe/Berlin [default: UTC]
    #[arg(
        long,
        visible_alias = "timezone",
        value_name = "ZONE",
        allow_hyphen_values = true,
        env = "STRONGROOM_TIME_ZONE"
    )]
    pub(crate) time_zone: Option<String>,
    /// When a snapshot is suspect, such as `removed=20%`, `ci.last_scan:off` or `stale=3d`; repeatable
    #[arg(long = "threshold", value_name = "RULE")]
    pub(crate) thresholds: Vec<String>,
    /// With a cluster: the keyring from `key create`, whose public keys encrypt the snapshots
    #[arg(long, value_name = "FILE", env = "STRONGROOM_KEYRING")]
    pub(crate) keyring: Option<PathBuf>,
    /// The agent on this host.
    #[command(flatten)]
    pub(crate) keeper: Keeper,
    /// The cluster and `--plan`.
    #[command(flatten)]
    pub(crate) asked: Asked,
    /// The backup policy.
    #[command(flatten, next_help_heading = POLICY_OPTIONS)]
    pub(crate) terms: Terms,
}

/// `source set`.
#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a switch of the command line")]
pub(crate) struct SourceSet {
    /// Source name
    pub(crate) name: String,
    /// New URL of the source
    #[arg(long, value_name = "URL", env = "STRONGROOM_URL", hide_env_values = true)]
    pub(crate) url: Option<String>,
    /// Read the source's new password from the first line of this file, or at each run from this vault:// URL
    #[arg(long, value_name = "FILE|URL", env = "STRONGROOM_PASSWORD_FILE")]
    pub(crate) password_file: Option<PathBuf>,
    /// Forget the stored password
    #[arg(long, env = "STRONGROOM_NO_PASSWORD", conflicts_with = "password_file")]
    pub(crate) no_password: bool,
    /// The login for repairs, and the drill.
    #[command(flatten)]
    pub(crate) recovery: Recovery,
    /// Mask later snapshots at capture
    #[arg(long, env = "STRONGROOM_MASK_AT_CAPTURE")]
    pub(crate) mask_at_capture: bool,
    /// Store the original values in later snapshots
    #[arg(long, env = "STRONGROOM_NO_MASK_AT_CAPTURE", conflicts_with = "mask_at_capture")]
    pub(crate) no_mask_at_capture: bool,
    /// Check the server, and keep a journal of all transactions between snapshots (PostgreSQL, MySQL, MariaDB)
    #[arg(long, env = "STRONGROOM_CONTINUOUS")]
    pub(crate) continuous: bool,
    /// Stop the journal, and drop its replication slot
    #[arg(long, env = "STRONGROOM_NO_CONTINUOUS", conflicts_with = "continuous")]
    pub(crate) no_continuous: bool,
    /// On the standby's host: URL of the database that a failover restores into
    #[arg(long, value_name = "URL", env = "STRONGROOM_STANDBY_URL", hide_env_values = true)]
    pub(crate) standby_url: Option<String>,
    /// Read the password for --standby-url from the first line of this file
    #[arg(long, value_name = "FILE", env = "STRONGROOM_STANDBY_PASSWORD_FILE", requires = "standby_url")]
    pub(crate) standby_password_file: Option<PathBuf>,
    /// On the standby's host: keep its database restored after each snapshot, so that a failover applies only the rest
    #[arg(long, env = "STRONGROOM_WARM_STANDBY")]
    pub(crate) warm_standby: bool,
    /// Stop refreshing the standby's database, and leave it as it is
    #[arg(long, env = "STRONGROOM_NO_WARM_STANDBY", conflicts_with = "warm_standby")]
    pub(crate) no_warm_standby: bool,
    /// Key file or key provider with which this host decrypts snapshots for --warm-standby [default: the room's]
    #[arg(long, value_name = "FILE|URL", env = "STRONGROOM_KEY")]
    pub(crate) key: Option<PathBuf>,
    /// Product profile: a name, a file, `auto` or `none`
    #[arg(long, value_name = "NAME|PATH", env = "STRONGROOM_PROFILE")]
    pub(crate) profile: Option<String>,
    /// Name or ID of the host group, whose sources share a concurrency limit
    #[arg(long, value_name = "NAME", env = "STRONGROOM_HOST_GROUP")]
    pub(crate) host_group: Option<String>,
    /// Time zone of the source's times that have none, such as Europe/Berlin or UTC
    #[arg(
        long,
        visible_alias = "timezone",
        value_name = "ZONE",
        allow_hyphen_values = true,
        env = "STRONGROOM_TIME_ZONE"
    )]
    pub(crate) time_zone: Option<String>,
    /// Replace the rules for suspect snapshots, such as `removed=20%` or `jobs:off`; repeatable; `default` removes all
    #[arg(long = "threshold", value_name = "RULE")]
    pub(crate) thresholds: Vec<String>,
    /// Do not ask before snapshots are dropped, or the source's data may cross another border
    #[arg(long, short, env = "STRONGROOM_YES")]
    pub(crate) yes: bool,
    /// The key for a locked policy.
    #[command(flatten)]
    pub(crate) signing: super::residency::PolicyKey,
    /// The agent on this host.
    #[command(flatten)]
    pub(crate) keeper: Keeper,
    /// The cluster and `--plan`.
    #[command(flatten)]
    pub(crate) asked: Asked,
    /// The backup policy.
    #[command(flatten, next_help_heading = POLICY_OPTIONS)]
    pub(crate) terms: Terms,
}

/// The options of `source add` and `source set` that prepare a recovery.
#[derive(Debug, Args)]
#[group(id = "prepared")]
pub(crate) struct Recovery {
    /// URL with a login that may write, which `--to NAME` and the console use; `none` removes it
    #[arg(long, value_name = "URL", env = "STRONGROOM_WRITE_URL", hide_env_values = true)]
    pub(crate) write_url: Option<String>,
    /// Read that login's password from the first line of this file, or at each use from this vault:// URL
    #[arg(long, value_name = "FILE|URL", env = "STRONGROOM_WRITE_PASSWORD_FILE")]
    pub(crate) write_password_file: Option<PathBuf>,
    /// Test a restore in a sandbox at this interval: daily, weekly, monthly, or a duration such as 2w
    #[arg(long, value_name = "INTERVAL")]
    pub(crate) drill: Option<String>,
}

impl Recovery {
    pub(crate) fn write_login(&self) -> WriteLoginUpdate<'_> {
        WriteLoginUpdate { url: self.write_url.as_deref(), password_file: self.write_password_file.as_deref() }
    }
}

/// The agent that stores a source's secrets, which the coordinator never receives.
#[derive(Debug, Default, Args)]
pub(crate) struct Keeper {
    /// With a cluster: the directory of the agent on this host, which stores source URLs, passwords and keys
    #[arg(long = "agent", value_name = "DIR", env = "STRONGROOM_AGENT")]
    pub(crate) agent: Option<PathBuf>,
}

/// `source ls`.
#[derive(Debug, Args)]
pub(crate) struct SourceLs {
    /// The agent on this host.
    #[command(flatten)]
    pub(crate) keeper: Keeper,
    /// The cluster.
    #[command(flatten)]
    pub(crate) cluster: Cluster,
}

/// `source rm`.
#[derive(Debug, Args)]
pub(crate) struct SourceRm {
    /// Source name
    pub(crate) name: String,
    /// The agent on this host.
    #[command(flatten)]
    pub(crate) keeper: Keeper,
    /// The cluster.
    #[command(flatten)]
    pub(crate) cluster: Cluster,
    /// Show the plan without changing anything
    #[arg(long, visible_alias = "dry-run", env = "STRONGROOM_PLAN")]
    pub(crate) plan: bool,
    /// Do not ask for confirmation
    #[arg(long, short, env = "STRONGROOM_YES")]
    pub(crate) yes: bool,
}

/// `source readopt`.
#[derive(Debug, Args)]
pub(crate) struct SourceReadopt {
    /// Source name
    pub(crate) name: String,
    /// Show the plan without changing anything
    #[arg(long, visible_alias = "dry-run", env = "STRONGROOM_PLAN")]
    pub(crate) plan: bool,
    /// Do not ask for confirmation; first make sure that no clone of this host backs up the source
    #[arg(long, short, env = "STRONGROOM_YES")]
    pub(crate) yes: bool,
    /// The cluster, if there is one.
    #[command(flatten)]
    pub(crate) access: Access,
}

/// `source inspect`.
#[derive(Debug, Args)]
pub(crate) struct SourceInspect {
    /// Source name or URL
    #[arg(required_unless_present = "kubernetes")]
    pub(crate) source: Option<String>,
    /// Report whether this workload's data is on a persistent volume, using `kubectl`
    #[arg(long, value_name = "[NAMESPACE/]KIND/NAME", env = "STRONGROOM_KUBERNETES")]
    pub(crate) kubernetes: Option<String>,
    /// With --kubernetes: the data directory in the container [default: that of a known database image]
    #[arg(long, value_name = "PATH", requires = "kubernetes", env = "STRONGROOM_DATA_PATH")]
    pub(crate) data_path: Option<String>,
    /// Profile: a name, a file, `auto` or `none` [default: the source's profile, or `auto` for a new URL]
    #[arg(long, value_name = "NAME|PATH", env = "STRONGROOM_PROFILE")]
    pub(crate) profile: Option<String>,
    /// Read the source's password from the first line of this file
    #[arg(long, value_name = "FILE", env = "STRONGROOM_PASSWORD_FILE")]
    pub(crate) password_file: Option<PathBuf>,
    /// External database tools.
    #[command(flatten)]
    pub(crate) tools: Tools,
    /// The cluster, if there is one.
    #[command(flatten)]
    pub(crate) access: Access,
}

/// `source test`.
#[derive(Debug, Args)]
pub(crate) struct SourceTest {
    /// Source name or URL; it is only read
    pub(crate) source: String,
    /// Also create, change and delete test records on this test system, which must not be a source
    #[arg(long, value_name = "URL")]
    pub(crate) write_to: Option<String>,
    /// Read the test system's password from the first line of this file
    #[arg(long, value_name = "FILE", requires = "write_to")]
    pub(crate) write_to_password_file: Option<PathBuf>,
    /// Read the source's password from the first line of this file
    #[arg(long, value_name = "FILE", env = "STRONGROOM_PASSWORD_FILE")]
    pub(crate) password_file: Option<PathBuf>,
    /// Print the server's messages on standard error; they may quote records
    #[arg(long)]
    pub(crate) details: bool,
    /// Show the plan without running any check
    #[arg(long, visible_alias = "dry-run", env = "STRONGROOM_PLAN")]
    pub(crate) plan: bool,
    /// Do not ask for confirmation before writing to the test system
    #[arg(long, short, env = "STRONGROOM_YES")]
    pub(crate) yes: bool,
    /// External database tools.
    #[command(flatten)]
    pub(crate) tools: Tools,
    /// The cluster, if there is one.
    #[command(flatten)]
    pub(crate) access: Access,
}
