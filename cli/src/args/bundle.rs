//! The options of `bundle`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use strongroom_core::input::parse_bytes;

use super::coordinator::Cluster;
use super::residency::Reader;

/// `bundle …`.
#[derive(Debug, Subcommand)]
pub(crate) enum BundleVerb {
    /// Write snapshots into encrypted volumes of a fixed size; no key is needed
    Create(BundleCreate),
    /// Read every byte of the bundles in a directory, and name missing or damaged volumes; no key is needed
    Verify(BundleVerify),
    /// Copy bundles back into the room or depot that lost their data, or into a new room
    Import(BundleImport),
}

/// `bundle create`.
#[derive(Debug, Args)]
pub(crate) struct BundleCreate {
    /// Snapshots, or sources for their newest snapshots [default: every source]
    #[arg(value_name = "SNAPSHOT|SOURCE")]
    pub(crate) snapshots: Vec<String>,
    /// Directory for the volumes; it may hold other bundles
    #[arg(long, short, value_name = "DIR", env = "STRONGROOM_BUNDLE_OUTPUT")]
    pub(crate) output: PathBuf,
    /// Take every retained snapshot of the sources
    #[arg(long, env = "STRONGROOM_ALL_SNAPSHOTS")]
    pub(crate) all_snapshots: bool,
    /// Size of each volume but the last
    #[arg(long, value_name = "SIZE", value_parser = parse_bytes, default_value = "1GiB", env = "STRONGROOM_VOLUME_SIZE")]
    pub(crate) volume_size: u64,
    /// Create an incremental bundle: leave out what the newest bundle in this directory holds or needs
    #[arg(long, value_name = "DIR", env = "STRONGROOM_BUNDLE_BASE")]
    pub(crate) base: Option<PathBuf>,
    /// Site or country in which the bundle will be kept [default: this host's site]
    #[arg(long, value_name = "SITE|CC", env = "STRONGROOM_BUNDLE_DESTINATION")]
    pub(crate) destination: Option<String>,
    /// Show the plan without changing anything
    #[arg(long, visible_alias = "dry-run", env = "STRONGROOM_PLAN")]
    pub(crate) plan: bool,
    /// Where this host is.
    #[command(flatten)]
    pub(crate) reader: Reader,
    /// The cluster, if there is one.
    #[command(flatten)]
    pub(crate) cluster: Cluster,
}

/// `bundle verify`.
#[derive(Debug, Args)]
pub(crate) struct BundleVerify {
    /// Directory with the volumes
    #[arg(value_name = "DIR")]
    pub(crate) directory: PathBuf,
    /// Verify an incremental bundle without the earlier bundles that it needs
    #[arg(long, env = "STRONGROOM_ALLOW_MISSING_BASE")]
    pub(crate) allow_missing_base: bool,
}

/// `bundle import`.
#[derive(Debug, Args)]
pub(crate) struct BundleImport {
    /// Directory with the volumes
    #[arg(value_name = "DIR")]
    pub(crate) directory: PathBuf,
    /// Import only this source; may be repeated
    #[arg(long, value_name = "NAME", env = "STRONGROOM_SOURCE")]
    pub(crate) source: Vec<String>,
    /// Import into this stopped depot's directory or bucket, or into an empty directory, instead of the room
    #[arg(long, value_name = "DIR|URL", env = "STRONGROOM_IMPORT_DEPOT", hide_env_values = true)]
    pub(crate) depot: Option<PathBuf>,
    /// If the room does not exist: create it, with this key file or key provider of the bundle
    #[arg(long, value_name = "FILE|URL", env = "STRONGROOM_KEY")]
    pub(crate) key: Option<PathBuf>,
    /// Country of the new room [default: where the bundle was to be kept]
    #[arg(long, value_name = "CC", requires = "key", env = "STRONGROOM_IMPORT_JURISDICTION")]
    pub(crate) jurisdiction: Option<String>,
    /// Show the plan without changing anything
    #[arg(long, visible_alias = "dry-run", env = "STRONGROOM_PLAN")]
    pub(crate) plan: bool,
}
