//! `notify …`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::coordinator::Cluster;

/// `notify …`.
#[derive(Debug, Subcommand)]
pub(crate) enum NotifyVerb {
    /// Set this host's webhook and heartbeat URLs; a new webhook gets a test message
    Set(NotifySet),
    /// Send a test message to the webhook, and ping the heartbeat URL
    Test,
    /// Send the notifications of a cluster of stand-alone daemons; `up` does this by itself
    Run(Cluster),
}

/// `notify set`.
#[derive(Debug, Args)]
pub(crate) struct NotifySet {
    /// The URLs.
    #[command(flatten)]
    pub(crate) urls: Urls,
    /// Show the plan without changing anything
    #[arg(long, visible_alias = "dry-run", env = "STRONGROOM_PLAN")]
    pub(crate) plan: bool,
}

/// The URLs to change.
#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
pub(crate) struct Urls {
    /// URL that gets a JSON message for failures, RPO breaches, warnings, recoveries and restores; Slack and Teams
    /// webhooks work. `none` removes it
    #[arg(
        long,
        value_name = "URL",
        env = "STRONGROOM_WEBHOOK",
        hide_env_values = true,
        conflicts_with = "webhook_file"
    )]
    pub(crate) webhook: Option<String>,
    /// Read the webhook's URL from the first line of this file
    #[arg(long, value_name = "FILE", env = "STRONGROOM_WEBHOOK_FILE")]
    pub(crate) webhook_file: Option<PathBuf>,
    /// URL that is pinged every minute while no backup is failing or overdue, for a dead-man monitor. `none` removes it
    #[arg(
        long,
        value_name = "URL",
        env = "STRONGROOM_HEARTBEAT",
        hide_env_values = true,
        conflicts_with = "heartbeat_file"
    )]
    pub(crate) heartbeat: Option<String>,
    /// Read the heartbeat's URL from the first line of this file
    #[arg(long, value_name = "FILE", env = "STRONGROOM_HEARTBEAT_FILE")]
    pub(crate) heartbeat_file: Option<PathBuf>,
}
