//! `site …`: sites, regions and jurisdictions.

use clap::{Args, Subcommand};

use super::coordinator::Cluster;
use super::operator::Asked;

/// `site …`.
#[derive(Debug, Subcommand)]
pub(crate) enum SiteVerb {
    /// Create a site, and its region and jurisdiction if they do not exist
    Add(SiteAdd),
    /// List sites with their regions and jurisdictions
    Ls(Cluster),
    /// Remove an unused site
    Rm(SiteRm),
}

/// `site add`.
#[derive(Debug, Args)]
pub(crate) struct SiteAdd {
    /// Site name: lowercase letters, digits and hyphens
    pub(crate) name: String,
    /// Region of the site
    #[arg(long, value_name = "NAME", env = "STRONGROOM_REGION")]
    pub(crate) region: String,
    /// Jurisdiction of the region: an ISO 3166 code or the name of a country group; required for a new region
    #[arg(long, value_name = "CC", env = "STRONGROOM_JURISDICTION")]
    pub(crate) jurisdiction: Option<String>,
    /// Countries of a new country group: ISO 3166 codes, separated by commas
    #[arg(long, value_name = "CC", value_delimiter = ',', requires = "jurisdiction", env = "STRONGROOM_COVERS")]
    pub(crate) covers: Vec<String>,
    /// The cluster and `--plan`.
    #[command(flatten)]
    pub(crate) asked: Asked,
}

/// `site rm`.
#[derive(Debug, Args)]
pub(crate) struct SiteRm {
    /// Site name
    pub(crate) name: String,
    /// Do not ask for confirmation
    #[arg(long, env = "STRONGROOM_YES")]
    pub(crate) yes: bool,
    /// The cluster and `--plan`.
    #[command(flatten)]
    pub(crate) asked: Asked,
}
