//! The command line.
//!
//! Flags override environment variables, and both override the configuration file. A renamed flag keeps its released
//! name as an alias, and its environment variable.

pub(crate) mod accept;
pub(crate) mod access;
pub(crate) mod agent;
mod aliases;
pub(crate) mod apply;
pub(crate) mod approval;
pub(crate) mod audit;
pub(crate) mod bundle;
pub(crate) mod console;
pub(crate) mod coordinator;
pub(crate) mod depot;
pub(crate) mod diff;
pub(crate) mod drill;
pub(crate) mod erasure;
pub(crate) mod export;
pub(crate) mod failover;
pub(crate) mod filter;
mod groups;
pub(crate) mod help;
pub(crate) mod host;
pub(crate) mod import;
pub(crate) mod key;
pub(crate) mod log;
pub(crate) mod masking;
pub(crate) mod notify;
pub(crate) mod operator;
pub(crate) mod parse;
mod point;
pub(crate) mod query;
pub(crate) mod recovery;
mod restore;
pub(crate) mod report;
pub(crate) mod residency;
pub(crate) mod retention;
pub(crate) mod revert;
pub(crate) mod site;
pub(crate) mod schedule;
pub(crate) mod set;
mod short_help;
pub(crate) mod simulate;
pub(crate) mod source;
pub(crate) mod status;
pub(crate) mod timeline;

use std::path::PathBuf;

use access::{Access, Doctor};
use clap::{ArgAction, Args, Parser, Subcommand};
use clap_complete::Shell;
pub(crate) use export::ExportFormat;
use help::GLOBAL_OPTIONS;
pub(crate) use restore::{ConflictRule, Rescue, Restore};

/// Record-level backup, comparison and restore of CMDBs and data catalogs.
#[derive(Debug, Parser)]
#[command(name = "strongroom", about, propagate_version = true, disable_help_subcommand = true)]
#[command(version = strongroom_host::version::description())]
pub(crate) struct Arguments {
    /// Options that all commands share.
    #[command(flatten)]
    pub(crate) global: Global,
    /// The command to run.
    #[command(subcommand)]
    pub(crate) verb: Verb,
}

/// Options that all commands share.
#[derive(Clone, Debug, Args)]
pub(crate) struct Global {
    /// The room: the directory of a local installation, with its depot, key and state [default: the user's data
    /// directory]
    #[arg(long, global = true, help_heading = GLOBAL_OPTIONS, value_name = "DIR", env = "STRONGROOM_ROOM")]
    pub(crate) room: Option<PathBuf>,
    /// Configuration file (TOML)
    #[arg(long, global = true, help_heading = GLOBAL_OPTIONS, value_name = "FILE", env = "STRONGROOM_CONFIG")]
    pub(crate) config: Option<PathBuf>,
    /// Print machine-readable JSON
    #[arg(long, global = true, help_heading = GLOBAL_OPTIONS, env = "STRONGROOM_JSON")]
    pub(crate) json: bool,
    /// Print only results and errors
    #[arg(long, short, global = true, help_heading = GLOBAL_OPTIONS, env = "STRONGROOM_QUIET")]
    pub(crate) quiet: bool,
    /// Log to stderr; repeat for more detail
    #[arg(
        long,
        short,
        global = true,
        help_heading = GLOBAL_OPTIONS,
        action = ArgAction::Count,
        env = "STRONGROOM_VERBOSE"
    )]
    pub(crate) verbose: u8,
    /// Read the key's passphrase from the first line of this file
    #[arg(long, global = true, help_heading = GLOBAL_OPTIONS, value_name = "FILE", env = "STRONGROOM_PASSPHRASE_FILE")]
    pub(crate) passphrase_file: Option<PathBuf>,
    /// Run this command to get the key's passphrase
    #[arg(
        long,
        global = true,
        help_heading = GLOBAL_OPTIONS,
        value_name = "COMMAND",
        env = "STRONGROOM_PASSPHRASE_COMMAND",
        hide_env_values = true
    )]
    pub(crate) passphrase_command: Option<String>,
    /// If the command needs an approval: why, for the approver and the audit log
    #[arg(
        long,
        global = true,
        help_heading = GLOBAL_OPTIONS,
        value_name = "TEXT",
        value_parser = approval::optional_reason,
        env = "STRONGROOM_REASON"
    )]
    pub(crate) reason: Option<String>,
    /// What the command line implies.
    #[arg(skip)]
    pub(crate) implied: parse::Implied,
}

/// The command to run.
#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Create this host's installation (a room) with its key, or take over the backups of a lost host
    Init(host::Init),
    /// Run this host in one process: scheduled backups, notifications, and a cluster that other hosts can join
    Up(host::Up),
    /// Create a single-use token with which a host joins the cluster
    Token(host::Token),
    /// Enrol this host in the roles of a token; `up` then runs them
    Join(host::Join),
    /// Make sites, sources, backup policies and notifications match a TOML file
    Apply(apply::Apply),
    /// Print the installation as a file for `apply`
    #[command(subcommand)]
    Config(apply::ConfigVerb),
    /// Register, change, inspect and remove sources
    #[command(subcommand)]
    Source(source::SourceVerb),
    /// Group sources into recovery sets, which are captured together and restored in order
    #[command(subcommand)]
    Set(set::SetVerb),
    /// Create, list, add, rotate and revoke the keys that decrypt snapshots
    #[command(subcommand)]
    Key(key::KeyVerb),
    /// List and print product profiles
    #[command(subcommand)]
    Profile(ProfileVerb),
    /// Take a snapshot of a source or a recovery set now
    Backup(Backup),
    /// List snapshots
    Snapshots(Snapshots),
    /// Show a snapshot's record counts, completeness and findings
    Show(Show),
    /// List the classes of a snapshot, or the records of a class
    Ls(Ls),
    /// Find records by name, also deleted ones
    Search(Search),
    /// Look up records by key or by the values of columns
    Find(Find),
    /// Compare two snapshots
    Diff(diff::Diff),
    /// List the transactions of a continuous source
    Log(log::Log),
    /// Merge the change records of sources into one history, corrected for their servers' clocks
    Timeline(timeline::Timeline),
    /// Compare a live source with its latest snapshot
    Drift(Drift),
    /// Restore a snapshot, or selected classes or records, and verify the result
    Restore(Restore),
    /// Take back the changes between snapshots, and keep later edits
    Revert(revert::Revert),
    /// Confirm that the changes in a suspect snapshot were intended
    Accept(accept::Accept),
    /// Restore from a depot's storage and a key alone, without a running cluster
    Rescue(Rescue),
    /// Create, verify and import offline copies of snapshots, for tape or another backup product
    #[command(subcommand)]
    Bundle(bundle::BundleVerb),
    /// Plan, run and configure the failover of a region
    #[command(subcommand)]
    Failover(failover::FailoverVerb),
    /// Rehearse failures on a model of a cluster, and report each source's RPO and RTO
    Simulate(simulate::Simulate),
    /// Export a snapshot as SQL, JSON Lines or CSV
    Export(Export),
    /// Run read-only SQL on a snapshot, in a temporary database
    Query(query::Query),
    /// Make snapshots of existing PostgreSQL and MySQL dump files, with their original dates
    Import(import::Import),
    /// Verify the integrity and references of snapshots, or the references of a live source
    Verify(Verify),
    /// Test restores in a sandbox, by hand or on a schedule
    #[command(subcommand)]
    Drill(drill::DrillVerb),
    /// Report on compliance, capacity or an incident, as a table, JSON, CSV or HTML
    #[command(subcommand)]
    Report(report::ReportVerb),
    /// Serve the web console: overview, records, restores, approvals and reports
    Console(console::Console),
    /// Move snapshots into the trash by a source's retention, or one by its ID, or bring them back
    Forget(retention::Forget),
    /// Keep snapshots under a legal hold, whatever retention says
    #[command(subcommand)]
    Hold(retention::HoldVerb),
    /// Keep one person's data out of every search, export and restore
    #[command(subcommand)]
    Erasure(erasure::ErasureVerb),
    /// Free the space of snapshots that have left the trash
    Gc(retention::Gc),
    /// Explain, lock and set defaults for where sources may be stored and decrypted
    #[command(subcommand)]
    Policy(residency::PolicyVerb),
    /// Show where a source's copies are or were, and export the evidence
    Placement(residency::Placement),
    /// Diagnose problems with the room or cluster, this host and the connections to sources
    Doctor(Doctor),
    /// Print a shell completion script
    Completion(Completion),
    /// Write the manual pages of all programs to a directory
    #[command(hide = true)]
    Manual(Manual),
    /// Print the version
    Version,
    /// Run a demonstration on a sample CMDB: backup, changes, data loss, restore and verification
    Demo(Demo),
    /// Administer the coordinator cluster
    #[command(subcommand)]
    Coordinator(coordinator::CoordinatorVerb),
    /// List, revoke and remove agents
    #[command(subcommand)]
    Agent(agent::AgentVerb),
    /// Administer depots, which store snapshots
    #[command(subcommand)]
    Depot(depot::DepotVerb),
    /// Manage operators and their roles
    #[command(subcommand)]
    Operator(operator::OperatorVerb),
    /// Show and change the settings for approvals and one-time passwords
    #[command(subcommand)]
    Access(approval::AccessVerb),
    /// Show, approve or reject a request of another operator; without an ID, list the open requests
    Approve(approval::Approve),
    /// Export and verify the audit log
    #[command(subcommand)]
    Audit(audit::AuditVerb),
    /// Manage sites, with their regions and jurisdictions
    #[command(subcommand)]
    Site(site::SiteVerb),
    /// Show the health of the room or cluster
    Status(status::Status),
    /// List recent backup runs with their results and the reasons for failures
    Runs(status::Runs),
    /// Set and test the destinations of alerts, heartbeats and audit events
    #[command(subcommand)]
    Notify(notify::NotifyVerb),
    /// Manage backup policies and scheduled runs
    #[command(subcommand)]
    Schedule(schedule::ScheduleVerb),
}

impl Verb {
    /// Whether the command runs until it is stopped, and so logs by default.
    pub(crate) const fn is_daemon(&self) -> bool {
        use strongroom_agent::daemon::Verb as Agent;
        use strongroom_coordinator::daemon::Verb as Coordinator;
        use strongroom_depot::daemon::Verb as Depot;
        matches!(
            self,
            Self::Up(_)
                | Self::Console(_)
                | Self::Notify(notify::NotifyVerb::Run(_))
                | Self::Agent(agent::AgentVerb::Daemon(Agent::Run(_)))
                | Self::Depot(depot::DepotVerb::Daemon(Depot::Run(_)))
                | Self::Coordinator(coordinator::CoordinatorVerb::Daemon(Coordinator::Run(_)))
        )
    }
}

/// `profile …`.
#[derive(Debug, Subcommand)]
pub(crate) enum ProfileVerb {
    /// List the built-in profiles
    Ls,
    /// Print a profile as TOML, which you can edit and pass to --profile
    Show(ProfileShow),
}

/// `profile show`.
#[derive(Debug, Args)]
pub(crate) struct ProfileShow {
    /// Profile name or file; or a source, also as SOURCE@latest, for the references that were inferred for it
    #[arg(value_name = "NAME|PATH")]
    pub(crate) profile: String,
    /// Where snapshots are read from.
    #[command(flatten)]
    pub(crate) stored: Stored,
}

/// `backup`.
#[derive(Debug, Args)]
pub(crate) struct Backup {
    /// Source name, or a URL, which is registered as a source if it is new
    #[arg(required_unless_present = "set")]
    pub(crate) source: Option<String>,
    /// Back up all members of this recovery set together
    #[arg(long, value_name = "NAME", env = "STRONGROOM_SET", conflicts_with_all = ["source", "profile", "password_file"])]
    pub(crate) set: Option<String>,
    /// Profile for this snapshot only: a name, a file, `auto` or `none` [default: the source's profile]
    #[arg(long, value_name = "NAME|PATH", env = "STRONGROOM_PROFILE")]
    pub(crate) profile: Option<String>,
    /// Tag the snapshot; may be repeated
    #[arg(long = "tag", value_name = "TAG", env = "STRONGROOM_TAG")]
    pub(crate) tags: Vec<String>,
    /// Store everything again, which starts a new chain that needs no earlier snapshot
    #[arg(long, env = "STRONGROOM_FULL")]
    pub(crate) full: bool,
    /// Read every row, store only the changes, and check that earlier increments missed none
    #[arg(long, env = "STRONGROOM_FULL_SCAN")]
    pub(crate) full_scan: bool,
    /// Read a new source's password from the first line of this file
    #[arg(long, value_name = "FILE", env = "STRONGROOM_PASSWORD_FILE")]
    pub(crate) password_file: Option<PathBuf>,
    /// Number of parallel connections to the source
    #[arg(long, value_name = "N", env = "STRONGROOM_READERS")]
    pub(crate) readers: Option<usize>,
    /// External database tools.
    #[command(flatten)]
    pub(crate) tools: Tools,
    /// The cluster, if there is one.
    #[command(flatten)]
    pub(crate) access: Access,
}

/// Paths of external database tools, which are searched for by default.
#[derive(Debug, Default, Args)]
pub(crate) struct Tools {
    /// Path of the `pg_dump` that reads PostgreSQL schemas; in a cluster, the agent's configuration sets it [default: a
    /// version compatible with the server]
    #[arg(long, value_name = "PATH", env = "STRONGROOM_PG_DUMP")]
    pub(crate) pg_dump: Option<PathBuf>,
}

/// `snapshots`.
#[derive(Debug, Args)]
pub(crate) struct Snapshots {
    /// List only the snapshots of this source
    pub(crate) source: Option<String>,
    /// List only the snapshots with this tag; if it is repeated, with all of them
    #[arg(long = "tag", value_name = "TAG")]
    pub(crate) tags: Vec<String>,
    /// Where snapshots are read from.
    #[command(flatten)]
    pub(crate) stored: Stored,
}

/// `show`.
#[derive(Debug, Args)]
pub(crate) struct Show {
    /// A source (its newest snapshot), a snapshot ID or ID prefix, `latest`, SOURCE@last-good, SOURCE@tag:TAG or SOURCE@TIME
    pub(crate) snapshot: String,
    /// Where snapshots are read from.
    #[command(flatten)]
    pub(crate) stored: Stored,
}

/// `ls`.
#[derive(Debug, Args)]
pub(crate) struct Ls {
    /// A source (its newest snapshot), a snapshot ID or ID prefix, `latest`, SOURCE@last-good, SOURCE@tag:TAG or SOURCE@TIME
    pub(crate) snapshot: String,
    /// List the records of this class
    pub(crate) class: Option<String>,
    /// Show the values of secret columns; this needs a permission, and is recorded in the audit log
    #[arg(long, requires = "class")]
    pub(crate) show_secrets: bool,
    /// Maximum number of records to list; 0 for no limit
    #[arg(long, value_name = "N", default_value_t = 1000, env = "STRONGROOM_LIMIT")]
    pub(crate) limit: u64,
    /// Where snapshots are read from.
    #[command(flatten)]
    pub(crate) stored: Stored,
}

/// `search`.
#[derive(Debug, Args)]
pub(crate) struct Search {
    /// A source (its newest snapshot), a snapshot ID or ID prefix, `latest`, SOURCE@last-good, SOURCE@tag:TAG or SOURCE@TIME
    pub(crate) snapshot: String,
    /// Part of a name, serial number or other natural key, in any case; with --class, also a key or COLUMN=VALUE
    pub(crate) text: String,
    /// Find records that are gone or marked as deleted, with the last snapshot in which each was active
    #[arg(long, env = "STRONGROOM_DELETED")]
    pub(crate) deleted: bool,
    /// Search only this class
    #[arg(long, env = "STRONGROOM_CLASS")]
    pub(crate) class: Option<String>,
    /// Maximum number of matches to list; 0 for no limit
    #[arg(long, value_name = "N", default_value_t = 50, env = "STRONGROOM_LIMIT")]
    pub(crate) limit: usize,
    /// Where snapshots are read from.
    #[command(flatten)]
    pub(crate) stored: Stored,
}

/// `find`.
#[derive(Debug, Args)]
pub(crate) struct Find {
    /// A source (its newest snapshot), a snapshot ID or ID prefix, `latest`, SOURCE@last-good, SOURCE@tag:TAG or SOURCE@TIME; with --at or --before: a source
    pub(crate) snapshot: String,
    /// The point in the journal.
    #[command(flatten)]
    pub(crate) point: point::Point,
    /// Records to look up, as CLASS:KEY (percent-encoded values, separated by commas) or CLASS:COLUMN=VALUE
    #[arg(required = true, value_name = "CLASS:KEY")]
    pub(crate) records: Vec<String>,
    /// Show each record's history across all snapshots of the source
    #[arg(long, env = "STRONGROOM_HISTORY")]
    pub(crate) history: bool,
    /// Clear the read cache before each lookup
    #[arg(long, env = "STRONGROOM_COLD")]
    pub(crate) cold: bool,
    /// Show the values of secret columns; this needs a permission, and is recorded in the audit log
    #[arg(long)]
    pub(crate) show_secrets: bool,
    /// Where snapshots are read from.
    #[command(flatten)]
    pub(crate) stored: Stored,
}

/// `drift`.
#[derive(Debug, Args)]
pub(crate) struct Drift {
    /// Source name
    pub(crate) source: String,
    /// Number of parallel connections to the source
    #[arg(long, value_name = "N", env = "STRONGROOM_READERS")]
    pub(crate) readers: Option<usize>,
    /// The cluster, if there is one.
    #[command(flatten)]
    pub(crate) access: Access,
}

/// The local snapshot cache of an agent on this host.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct OwnHost {
    /// Read recent snapshots from the local cache of the agent in this directory, for when no depot is reachable
    #[arg(long, value_name = "DIR", env = "STRONGROOM_FROM_AGENT")]
    pub(crate) from_agent: Option<PathBuf>,
}

/// Where snapshots are read from, other than a room.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct Stored {
    /// The local snapshot cache.
    #[command(flatten)]
    pub(crate) own: OwnHost,
    /// The cluster.
    #[command(flatten)]
    pub(crate) cluster: coordinator::Cluster,
    /// Key file or key provider that decrypts snapshots [default: the room's]
    #[arg(long, value_name = "FILE|URL", env = "STRONGROOM_KEY")]
    pub(crate) key: Option<PathBuf>,
    /// Where this host is.
    #[command(flatten)]
    pub(crate) reader: residency::Reader,
}

/// `export`.
#[derive(Debug, Args)]
pub(crate) struct Export {
    /// A source (its newest snapshot), a snapshot ID or ID prefix, `latest`, SOURCE@last-good, SOURCE@tag:TAG or SOURCE@TIME; with --at or --before: a source
    pub(crate) snapshot: String,
    /// The point in the journal.
    #[command(flatten)]
    pub(crate) point: point::Point,
    /// Output format
    #[arg(long, value_enum, env = "STRONGROOM_FORMAT")]
    pub(crate) format: ExportFormat,
    /// Export only this class
    #[arg(long, env = "STRONGROOM_CLASS")]
    pub(crate) class: Option<String>,
    /// Output file, which must not exist [default: standard output]
    #[arg(long, short, value_name = "FILE", env = "STRONGROOM_OUTPUT")]
    pub(crate) output: Option<PathBuf>,
    /// The records for an upload wizard.
    #[command(flatten)]
    pub(crate) upload: export::Upload,
    /// Masking.
    #[command(flatten)]
    pub(crate) masking: masking::Masking,
    /// Where snapshots are read from.
    #[command(flatten)]
    pub(crate) stored: Stored,
}

/// `verify`.
#[derive(Debug, Args)]
pub(crate) struct Verify {
    /// Snapshot to verify, or a source for its newest one [default: all snapshots]
    pub(crate) snapshot: Option<String>,
    /// Check the references of this live source (name or URL) instead of verifying snapshots
    #[arg(long, value_name = "SOURCE", conflicts_with_all = ["snapshot", "read_data"], env = "STRONGROOM_LIVE")]
    pub(crate) live: Option<String>,
    /// Report reference violations that are new since this baseline snapshot, and fail if any of them is an error
    #[arg(long, value_name = "SNAPSHOT", env = "STRONGROOM_AGAINST")]
    pub(crate) against: Option<String>,
    /// Read reference rules from this TOML file instead of the profile; declared foreign keys are always checked
    #[arg(long, value_name = "FILE", env = "STRONGROOM_RULES")]
    pub(crate) rules: Option<PathBuf>,
    /// Number of examples to show for each kind of violation
    #[arg(long, value_name = "N", default_value_t = 3, env = "STRONGROOM_EXAMPLES")]
    pub(crate) examples: usize,
    /// With --live: read the source's password from the first line of this file
    #[arg(long, value_name = "FILE", requires = "live", env = "STRONGROOM_PASSWORD_FILE")]
    pub(crate) password_file: Option<PathBuf>,
    /// With --live: number of parallel connections to the source
    #[arg(long, value_name = "N", requires = "live", env = "STRONGROOM_READERS")]
    pub(crate) readers: Option<usize>,
    /// Also read every byte of every pack
    #[arg(long, env = "STRONGROOM_READ_DATA")]
    pub(crate) read_data: bool,
    /// The file for CI systems.
    #[arg(
        long,
        value_name = "FILE",
        env = "STRONGROOM_JUNIT",
        help = "Also write the result to this file as JUnit XML; the file is replaced"
    )]
    pub(crate) junit: Option<PathBuf>,
    /// The cluster, if there is one.
    #[command(flatten)]
    pub(crate) access: Access,
    /// Where this host is.
    #[command(flatten)]
    pub(crate) reader: residency::Reader,
}

/// `completion`.
#[derive(Debug, Args)]
pub(crate) struct Completion {
    /// Shell to generate the script for
    pub(crate) shell: Shell,
}

/// `manual`, for packagers.
#[derive(Debug, Args)]
pub(crate) struct Manual {
    /// Existing output directory
    #[arg(value_name = "DIR")]
    pub(crate) folder: PathBuf,
}

/// `demo`.
#[derive(Debug, Args)]
pub(crate) struct Demo {
    /// Start a temporary PostgreSQL server instead of using SQLite
    #[arg(long, env = "STRONGROOM_POSTGRES")]
    pub(crate) postgres: bool,
    /// Open the web console on three sites with weeks of history and an open incident
    #[arg(long, env = "STRONGROOM_CONSOLE")]
    pub(crate) console: bool,
    /// Run in this new directory and keep its files afterwards
    #[arg(long, value_name = "DIR", env = "STRONGROOM_KEEP")]
    pub(crate) keep: Option<PathBuf>,
}
