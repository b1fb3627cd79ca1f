//! The options of `timeline`.

use clap::Args;

use super::Stored;

/// `timeline`.
#[derive(Debug, Args)]
pub(crate) struct Timeline {
    /// Source names; SOURCE@SNAPSHOT reads another snapshot than the latest
    #[arg(required = true, value_name = "SOURCE")]
    pub(crate) sources: Vec<String>,
    /// List changes from this time on, or from this long ago, such as 2h; required without --lost
    #[arg(long, value_name = "TIME", env = "STRONGROOM_SINCE", required_unless_present = "lost")]
    pub(crate) since: Option<String>,
    /// List changes up to this time
    #[arg(long, value_name = "TIME", env = "STRONGROOM_UNTIL")]
    pub(crate) until: Option<String>,
    /// List the changes that the last full restore lost, from the last snapshot before it
    #[arg(long, env = "STRONGROOM_LOST")]
    pub(crate) lost: bool,
    /// With --lost: the snapshot that was restored [default: from the audit log]
    #[arg(long, value_name = "SNAPSHOT", env = "STRONGROOM_RESTORED", requires = "lost")]
    pub(crate) restored: Option<String>,
    /// List only changes of this class's records; may be repeated
    #[arg(long = "class", value_name = "CLASS")]
    pub(crate) classes: Vec<String>,
    /// List only this user's changes; may be repeated
    #[arg(long = "by", value_name = "USER")]
    pub(crate) users: Vec<String>,
    /// List only the changes of this request or ingestion run; may be repeated
    #[arg(long = "change", value_name = "ID")]
    pub(crate) changes: Vec<String>,
    /// Maximum number of changes to list; 0 for no limit
    #[arg(long, value_name = "N", default_value_t = 1000, env = "STRONGROOM_LIMIT")]
    pub(crate) limit: usize,
    /// Where snapshots are read from.
    #[command(flatten)]
    pub(crate) stored: Stored,
}
