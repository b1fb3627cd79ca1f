//! The options of `accept`.

use clap::Args;

use super::operator::Asked;

/// `accept`.
#[derive(Debug, Args)]
pub(crate) struct Accept {
    /// The suspect snapshot: an ID, an ID prefix, SOURCE@latest or SOURCE@latest~N
    pub(crate) snapshot: String,
    /// Accept every suspect snapshot of the source up to this one
    #[arg(long)]
    pub(crate) with_earlier: bool,
    /// Do not ask for confirmation on a terminal
    #[arg(long, short, env = "STRONGROOM_YES")]
    pub(crate) yes: bool,
    /// The cluster, and whether only to plan.
    #[command(flatten)]
    pub(crate) asked: Asked,
}
