//! `status` and `runs`.

use clap::{Args, ValueEnum};

use super::access::Access;

/// `status`.
#[derive(Debug, Args)]
pub(crate) struct Status {
    /// Show details of one topic
    #[arg(value_enum)]
    pub(crate) topic: Option<Topic>,
    /// Hide one kind of advice here and in the console; `doctor` still shows it
    #[arg(long, value_name = "KIND", value_parser = strongroom_node::readiness::KINDS, conflicts_with = "topic")]
    pub(crate) dismiss: Option<String>,
    /// The cluster, and what reveals the reasons for failures.
    #[command(flatten)]
    pub(crate) access: Access,
}

/// The topics of `status`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Topic {
    /// Clock offsets of coordinator members, agents and this host
    Clocks,
}

/// `runs`.
#[derive(Debug, Args)]
pub(crate) struct Runs {
    /// List only the runs of this source
    pub(crate) source: Option<String>,
    /// List only failed runs
    #[arg(long, env = "STRONGROOM_FAILED")]
    pub(crate) failed: bool,
    /// Maximum number of runs for each source; 0 for all that are kept
    #[arg(long, value_name = "N", default_value_t = 10, env = "STRONGROOM_LIMIT")]
    pub(crate) limit: usize,
    /// The cluster, and what reveals the reasons for failures.
    #[command(flatten)]
    pub(crate) access: Access,
}
