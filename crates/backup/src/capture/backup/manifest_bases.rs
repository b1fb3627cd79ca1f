//! Keeps what the agent needs to write delta manifests, since it can't decrypt those that it has uploaded.
//!
//! ```text
//!   <state>/delta-manifests   empty; exists while the coordinator allows them, so that offline backups follow suit
//!   <cache>/manifest-bases    encrypted under the host key; without it, the next manifest is self-contained
//! ```

use strongroom_core::manifest::ManifestBases;
use strongroom_platform::disk::{DiskError, durable_replace};

use super::job::BackupJob;

const BYTES_MAX: u64 = 512 << 20;
const CONTEXT: &[u8] = b"strongroom v1 manifest bases";

/// Records whether the source's backups may write delta manifests, which releases below feature level 11 can't read.
pub fn allow_delta_manifests(job: &BackupJob<'_>, is_allowed: bool) -> Result<(), DiskError> {
    let marker = marker_path(job);
    if job.disk.exists(&marker)? == is_allowed {
        return Ok(());
    }
    if is_allowed {
        job.disk.create_dir_all(job.state_dir)?;
        return durable_replace(job.disk, &marker, &[]);
    }
    job.disk.remove(&marker)?;
    job.disk.sync_dir(job.state_dir)
}

/// The bases that this backup may use.
pub(super) fn load(job: &BackupJob<'_>) -> ManifestBases {
    let read = || {
        let sealed = job.disk.read(&path(job), BYTES_MAX).ok()?;
        ManifestBases::decode(&job.host.unwrap(&context(job), &sealed).ok()?).ok()
    };
    job.disk.exists(&marker_path(job)).unwrap_or_default().then(read).flatten().unwrap_or_default()
}

/// The bases for the next backup.
pub(super) struct NextBases(pub(super) ManifestBases);

impl NextBases {
    /// Stores them once the manifest is committed. The error is the text of a warning.
    pub(super) fn save(&self, job: &BackupJob<'_>) -> Result<(), String> {
        let sealed = job.host.wrap(&context(job), &self.0.encode(), job.sealing.entropy).map_err(warning)?;
        durable_replace(job.disk, &path(job), &sealed).map_err(warning)
    }
}

fn warning(error: impl std::fmt::Display) -> String {
    format!("the manifest could not be cached, so the next one is stored in full: {error}")
}

fn marker_path(job: &BackupJob<'_>) -> String {
    format!("{}/delta-manifests", job.state_dir)
}

fn path(job: &BackupJob<'_>) -> String {
    format!("{}/manifest-bases", job.cache_dir)
}

fn context(job: &BackupJob<'_>) -> Vec<u8> {
    [CONTEXT, job.sealing.source.as_bytes()].concat()
}
