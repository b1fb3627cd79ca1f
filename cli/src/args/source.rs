//! `source …`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::Tools;
use super::access::Access;
use super::coordinator::Cluster;

/// `source …`.
#[derive(Debug, Subcommand)]
pub(crate) enum SourceVerb {
    #[command(about = "Register a source: postgres://…, sqlite:PATH, file:PATH")]
    Add(SourceAdd),
    /// List the sources
    Ls(SourceLs),
    /// Forget a source; its snapshots stay
    Rm(SourceRm),
    /// Go on from the depot's newest snapshot, where this host has lost what it remembered of it
    Readopt(SourceReadopt),
    /// Show what a source is and what would be captured of it
    Inspect(SourceInspect),
}

/// `source add`.
#[derive(Debug, Args)]
pub(crate) struct SourceAdd {
    /// The name that the source gets
    pub(crate) name: String,
    /// Where it is
    pub(crate) url: String,
    /// A file whose first line is the source's password
    #[arg(long, value_name = "FILE", env = "STRONGROOM_PASSWORD_FILE")]
    pub(crate) password_file: Option<PathBuf>,
    /// What is known of the product: a profile's name, a file, `auto` to recognise it, `none` to go by the catalog
    #[arg(long, value_name = "NAME|PATH", default_value = "auto", env = "STRONGROOM_PROFILE")]
    pub(crate) profile: String,
    /// Sources of one host group share their caps: a word, or a group's id [default: the URL's server]
    #[arg(long, value_name = "NAME", env = "STRONGROOM_HOST_GROUP")]
    pub(crate) host_group: Option<String>,
    /// With a group: the keyring that says whom snapshots are sealed to, as `key create` made it
    #[arg(long, value_name = "FILE", env = "STRONGROOM_KEYRING")]
    pub(crate) keyring: Option<PathBuf>,
    /// Who keeps what a group must not know.
    #[command(flatten)]
    pub(crate) keeper: Keeper,
    /// The group.
    #[command(flatten)]
    pub(crate) cluster: Cluster,
}

/// Who keeps what a group must not know of its sources.
#[derive(Debug, Args)]
pub(crate) struct Keeper {
    /// With a group: the folder of the agent on this host, which keeps URLs, passwords and keys to itself
    #[arg(long = "agent", value_name = "DIR", env = "STRONGROOM_AGENT")]
    pub(crate) agent: Option<PathBuf>,
}

/// `source ls`.
#[derive(Debug, Args)]
pub(crate) struct SourceLs {
    /// Who keeps what a group must not know.
    #[command(flatten)]
    pub(crate) keeper: Keeper,
    /// The group.
    #[command(flatten)]
    pub(crate) cluster: Cluster,
}

/// `source rm`.
#[derive(Debug, Args)]
pub(crate) struct SourceRm {
    /// The source's name
    pub(crate) name: String,
    /// Who keeps what a group must not know.
    #[command(flatten)]
    pub(crate) keeper: Keeper,
    /// The group.
    #[command(flatten)]
    pub(crate) cluster: Cluster,
    /// Show what would be done, and do nothing
    #[arg(long, visible_alias = "dry-run", env = "STRONGROOM_PLAN")]
    pub(crate) plan: bool,
    /// Ask nothing
    #[arg(long, short, env = "STRONGROOM_YES")]
    pub(crate) yes: bool,
}

/// `source readopt`.
#[derive(Debug, Args)]
pub(crate) struct SourceReadopt {
    /// The source's name
    pub(crate) name: String,
    /// Show what would be done, and do nothing
    #[arg(long, visible_alias = "dry-run", env = "STRONGROOM_PLAN")]
    pub(crate) plan: bool,
    /// Ask nothing: no clone of this host takes backups of the source
    #[arg(long, short, env = "STRONGROOM_YES")]
    pub(crate) yes: bool,
    /// The cluster, if there is one.
    #[command(flatten)]
    pub(crate) access: Access,
}

/// `source inspect`.
#[derive(Debug, Args)]
pub(crate) struct SourceInspect {
    /// A source's name, or a URL
    pub(crate) source: String,
    /// A profile's name, a file, `auto` or `none` [default: what the source was registered with, else `auto`]
    #[arg(long, value_name = "NAME|PATH", env = "STRONGROOM_PROFILE")]
    pub(crate) profile: Option<String>,
    /// A file whose first line is the source's password
    #[arg(long, value_name = "FILE", env = "STRONGROOM_PASSWORD_FILE")]
    pub(crate) password_file: Option<PathBuf>,
    /// Programs of the source's engine.
    #[command(flatten)]
    pub(crate) tools: Tools,
    /// The cluster, if there is one.
    #[command(flatten)]
    pub(crate) access: Access,
}
