//! `coordinator backup` and `coordinator recover`.

use std::path::PathBuf;

use clap::Args;

use super::coordinator::Cluster;

/// `coordinator backup`.
#[derive(Debug, Args)]
pub(crate) struct BackupState {
    /// Output file, which must not exist
    #[arg(long, short, value_name = "FILE", required_unless_present = "depot", env = "STRONGROOM_OUT")]
    pub(crate) out: Option<PathBuf>,
    /// Store the backup in this depot or room directory, under the cluster's ID
    #[arg(long, value_name = "DIR", conflicts_with = "out", env = "STRONGROOM_DEPOT")]
    pub(crate) depot: Option<PathBuf>,
    /// The cluster.
    #[command(flatten)]
    pub(crate) cluster: Cluster,
}

/// `coordinator recover`.
#[derive(Debug, Args)]
pub(crate) struct Recover {
    /// Empty directory for the new member
    #[arg(value_name = "DIR", required_unless_present = "plan")]
    pub(crate) folder: Option<PathBuf>,
    /// Directory of a surviving member, which is not modified; may be repeated
    #[arg(long, value_name = "DIR", env = "STRONGROOM_SURVIVOR")]
    pub(crate) survivor: Vec<PathBuf>,
    /// State backup to recover from if no member survived
    #[arg(long, value_name = "FILE", conflicts_with = "survivor", env = "STRONGROOM_BACKUP")]
    pub(crate) backup: Option<PathBuf>,
    /// Depot or room directory, which is not modified. Its snapshots are compared with the catalogue, and its latest
    /// state backup is used unless --survivor or --backup is given
    #[arg(long, value_name = "DIR", env = "STRONGROOM_DEPOT")]
    pub(crate) depot: Option<PathBuf>,
    /// Name of the new member: lowercase letters, digits and hyphens
    #[arg(long, required_unless_present = "plan", env = "STRONGROOM_NAME")]
    pub(crate) name: Option<String>,
    /// Local address on which to listen for members and clients
    #[arg(long, value_name = "ADDRESS:PORT", required_unless_present = "plan", env = "STRONGROOM_LISTEN")]
    pub(crate) listen: Option<String>,
    /// Address at which other hosts reach this member [default: the listen address]
    #[arg(long, value_name = "HOST:PORT", env = "STRONGROOM_ADVERTISE")]
    pub(crate) advertise: Option<String>,
    /// Local address for health checks and metrics, over plain HTTP [default: disabled]
    #[arg(long, value_name = "ADDRESS:PORT", env = "STRONGROOM_HEALTH")]
    pub(crate) health: Option<String>,
    /// Use timeouts for members that are up to 200 ms apart; set it on all members of a cluster or on none
    #[arg(long, env = "STRONGROOM_WAN")]
    pub(crate) wan: bool,
    /// Region of the new member [default: the survivor's region]
    #[arg(long, env = "STRONGROOM_REGION")]
    pub(crate) region: Option<String>,
    /// File with the root CA's certificate and private key
    #[arg(long, value_name = "FILE", required_unless_present = "plan", env = "STRONGROOM_ROOT_KEY")]
    pub(crate) root_key: Option<PathBuf>,
    /// Registered operator who receives a new certificate [default: the only operator]
    #[arg(long, value_name = "NAME", env = "STRONGROOM_OPERATOR")]
    pub(crate) operator: Option<String>,
    /// Create a new cluster even though the survivors could form a quorum; use it only if restarting them does not
    /// help. It is part of the plan that you confirm, and the new cluster records it
    #[arg(
        long = "force-new-cluster",
        visible_alias = "forsake-majority",
        conflicts_with = "backup",
        env = "STRONGROOM_FORSAKE_MAJORITY"
    )]
    pub(crate) forsake_majority: bool,
    /// Show what can be recovered and what would be lost, without changing anything
    #[arg(long, visible_alias = "dry-run", env = "STRONGROOM_PLAN")]
    pub(crate) plan: bool,
    /// Confirm the plan that has this digest, as printed by --plan, without a prompt
    #[arg(long, value_name = "DIGEST", env = "STRONGROOM_YES")]
    pub(crate) yes: Option<String>,
}
