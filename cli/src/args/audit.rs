//! `audit …`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::coordinator::Cluster;

/// `audit …`.
#[derive(Debug, Subcommand)]
pub(crate) enum AuditVerb {
    /// Verify an audit log export, an inclusion proof or placement evidence offline
    Verify(AuditVerify),
    /// Print an inclusion proof for an event in the audit log
    Prove(AuditProve),
    /// Export the audit log up to its latest checkpoint
    Export(AuditExport),
    /// Print the latest checkpoint; store it outside the cluster to detect later tampering
    Checkpoint(AuditCheckpoint),
    /// Show one event with names; with a key, also the target and records of a restore or an export
    Show(AuditShow),
}

/// `audit show`.
#[derive(Debug, Args)]
pub(crate) struct AuditShow {
    /// Index of the event in the audit log, as reports cite it
    #[arg(value_name = "INDEX")]
    pub(crate) event: u64,
    /// Key file or key provider, which decrypts the target and records [default: the room's]
    #[arg(long, value_name = "FILE|URL", env = "STRONGROOM_KEY")]
    pub(crate) key: Option<PathBuf>,
    /// The cluster.
    #[command(flatten)]
    pub(crate) cluster: Cluster,
    /// Where this host is.
    #[command(flatten)]
    pub(crate) reader: super::residency::Reader,
}

/// `audit verify`.
#[derive(Debug, Args)]
pub(crate) struct AuditVerify {
    /// Export, proof or evidence to verify
    pub(crate) file: PathBuf,
    /// Trusted public key, as NAME+ID+BASE64; each coordinator member has its own; may be repeated
    #[arg(long, value_name = "KEY", required = true, env = "STRONGROOM_AUDIT_KEY", value_delimiter = ',')]
    pub(crate) key: Vec<String>,
    /// Checkpoint saved earlier, or a file of syslog messages or notifications; the log must be consistent with all their
    /// checkpoints
    #[arg(long, value_name = "FILE", env = "STRONGROOM_AUDIT_EARLIER")]
    pub(crate) earlier: Option<PathBuf>,
}

/// `audit prove`.
#[derive(Debug, Args)]
pub(crate) struct AuditProve {
    /// Index of the event in the audit log, starting at 0
    #[arg(value_name = "INDEX")]
    pub(crate) leaf: u64,
    /// Build the proof offline from this export, which is verified with --key
    #[arg(long, value_name = "FILE", requires = "key")]
    pub(crate) from: Option<PathBuf>,
    /// Trusted public key, as NAME+ID+BASE64; each coordinator member has its own; may be repeated
    #[arg(long, value_name = "KEY", env = "STRONGROOM_AUDIT_KEY", value_delimiter = ',')]
    pub(crate) key: Vec<String>,
    /// The cluster.
    #[command(flatten)]
    pub(crate) cluster: Cluster,
}

/// `audit export`.
#[derive(Debug, Args)]
pub(crate) struct AuditExport {
    /// Output file, which must not exist [default: standard output]
    #[arg(long, short, value_name = "FILE", env = "STRONGROOM_OUTPUT")]
    pub(crate) output: Option<PathBuf>,
    /// The cluster.
    #[command(flatten)]
    pub(crate) cluster: Cluster,
}

/// `audit checkpoint`.
#[derive(Debug, Args)]
pub(crate) struct AuditCheckpoint {
    /// The cluster.
    #[command(flatten)]
    pub(crate) cluster: Cluster,
}
