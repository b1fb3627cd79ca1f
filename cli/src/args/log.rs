//! The options of `log`.

use clap::Args;

use super::Stored;

/// `log`.
#[derive(Debug, Args)]
pub(crate) struct Log {
    /// Name of a continuous source
    #[arg(value_name = "SOURCE")]
    pub(crate) source: String,
    /// List transactions from this time on, or from this long ago, such as 2h
    #[arg(long, alias = "since", value_name = "TIME")]
    pub(crate) from: Option<String>,
    /// List transactions up to this time
    #[arg(long, value_name = "TIME")]
    pub(crate) until: Option<String>,
    /// List only transactions that change this class; may be repeated
    #[arg(long = "class", value_name = "CLASS")]
    pub(crate) classes: Vec<String>,
    /// List only transactions that change this record: CLASS:KEY, CLASS:NAME or CLASS:COLUMN=VALUE
    #[arg(long, value_name = "RECORD")]
    pub(crate) record: Option<String>,
    /// List the newest N transactions; 0 for no limit
    #[arg(long, value_name = "N", default_value_t = 100, env = "STRONGROOM_LIMIT")]
    pub(crate) limit: usize,
    /// Where snapshots are read from.
    #[command(flatten)]
    pub(crate) stored: Stored,
}
