//! `status`.

use clap::{Args, ValueEnum};

use super::coordinator::Cluster;

/// `status`.
#[derive(Debug, Args)]
pub(crate) struct Status {
    /// Show details of one topic
    #[arg(value_enum)]
    pub(crate) topic: Option<Topic>,
    /// The cluster.
    #[command(flatten)]
    pub(crate) cluster: Cluster,
}

/// The topics of `status`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Topic {
    /// Clock offsets of coordinator members, agents and this host
    Clocks,
}
