//! The options of `revert`.

use std::path::PathBuf;

use clap::Args;

use super::filter::Filter;
use super::source::Keeper;
use super::{ConflictRule, Stored};

/// `revert`.
#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a switch of the command line")]
pub(crate) struct Revert {
    /// The snapshot that first saw the changes, such as SOURCE@latest, or a range of snapshots or points:
    /// EARLIER..LATER; with --transaction, the source
    #[arg(value_name = "SNAPSHOT|RANGE")]
    pub(crate) range: String,
    /// Take back only this transaction of a continuous source, as `log` lists it
    #[arg(long, value_name = "ID")]
    pub(crate) transaction: Option<String>,
    /// URL of the target database, or the name of a source whose agent is on this host
    #[arg(long, value_name = "URL|SOURCE", env = "STRONGROOM_TO", hide_env_values = true)]
    pub(crate) to: String,
    /// Select the events that made the snapshot suspect, each with all its connected changes
    #[arg(long, conflicts_with_all = ["transaction", "reapply"])]
    pub(crate) suspect: bool,
    /// Select the whole event to which this record's change belongs; may be repeated
    #[arg(long = "event", value_name = "CLASS:KEY")]
    pub(crate) events: Vec<String>,
    /// Leave out the event to which this record's change belongs; may be repeated
    #[arg(long = "except-event", value_name = "CLASS:KEY")]
    pub(crate) excluded_events: Vec<String>,
    /// Select only changes of this class, and what belongs to them; may be repeated
    #[arg(long = "class", value_name = "CLASS")]
    pub(crate) classes: Vec<String>,
    /// The other filters.
    #[command(flatten)]
    pub(crate) filter: Filter,
    /// Make the changes again instead, to bring back work that a full restore has lost
    #[arg(long)]
    pub(crate) reapply: bool,
    /// How to handle fields that were edited again, and records that cannot be written [default: skip them, and exit
    /// with 3]
    #[arg(long, value_enum, value_name = "ACTION", env = "STRONGROOM_ON_CONFLICT")]
    pub(crate) on_conflict: Option<ConflictRule>,
    /// Show the plan without changing anything
    #[arg(long, visible_alias = "dry-run", env = "STRONGROOM_PLAN")]
    pub(crate) plan: bool,
    /// Print every record and field of the plan as CSV, without changing anything
    #[arg(long)]
    pub(crate) csv: bool,
    /// Do not ask for confirmation
    #[arg(long, short, env = "STRONGROOM_YES")]
    pub(crate) yes: bool,
    /// Write this value instead of the snapshot's, or into a column that an upgrade added; may be repeated
    #[arg(long = "value", value_name = "CLASS.COLUMN=VALUE")]
    pub(crate) values: Vec<String>,
    /// Do not write this column; may be repeated
    #[arg(long = "ignore-column", value_name = "CLASS.COLUMN")]
    pub(crate) ignored_columns: Vec<String>,
    /// Run the source's freeze and thaw hooks on this host around the revert
    #[arg(long, env = "STRONGROOM_FREEZE")]
    pub(crate) freeze: bool,
    /// Read the target's password from the first line of this file
    #[arg(long, value_name = "FILE", env = "STRONGROOM_PASSWORD_FILE")]
    pub(crate) password_file: Option<PathBuf>,
    /// Switch to this role after connecting (PostgreSQL)
    #[arg(long, value_name = "ROLE", env = "STRONGROOM_RESTORE_ROLE")]
    pub(crate) role: Option<String>,
    /// Environment of the target, unless it is a source that has one
    #[arg(long, value_name = "NAME", env = "STRONGROOM_TARGET_ENVIRONMENT", conflicts_with = "from_agent")]
    pub(crate) target_environment: Option<String>,
    /// Write into another environment; this is recorded in the audit log
    #[arg(long, env = "STRONGROOM_CROSS_ENVIRONMENT")]
    pub(crate) cross_environment: bool,
    /// Where snapshots are read from.
    #[command(flatten)]
    pub(crate) stored: Stored,
    /// The agent on this host, for a target that is a source's name.
    #[command(flatten)]
    pub(crate) keeper: Keeper,
}
