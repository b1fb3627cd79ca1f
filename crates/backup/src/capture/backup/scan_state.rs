//! What the next backup needs in order to read only changes: one file in the agent's cache, encrypted under the host key.
//!
//! It names the committed head and the tag of each class's index file, which binds the row versions there to that head.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use strongroom_connector::changes::Stamp;
use strongroom_connector::source::{Finding, Severity};
use strongroom_core::id::{BlobId, HeadHash};
use strongroom_core::time::WallTime;
use strongroom_platform::disk::durable_replace;

use super::job::BackupJob;
use crate::capture::scan::MissedChanges;
use crate::snapshot::cache::IndexTag;
use crate::snapshot::cache::recent::RecentError;

const BYTES_MAX: u64 = 256 << 20;
const CONTEXT: &[u8] = b"strongroom v1 scan state";

#[derive(Serialize, Deserialize)]
pub(super) struct ScanState {
    /// The snapshot that it describes; `None` until that is committed.
    pub head: Option<HeadHash>,
    /// A digest of the settings that determine how a row becomes a record.
    pub settings: BlobId,
    /// A digest of the masking rules, if the source is masked.
    pub masking: Option<BlobId>,
    pub position: BTreeMap<String, String>,
    /// The classes that the snapshot has completely.
    pub classes: BTreeMap<String, TrackedClass>,
    /// When the interval until the next audit began.
    pub audited: WallTime,
    /// The sequence number of the newest full scan.
    pub full_scan: u64,
    /// The open incident.
    pub missed: Option<MissedChanges>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct TrackedClass {
    pub tag: IndexTag,
    pub stamp: Stamp,
}

impl ScanState {
    /// `None` if the file is missing or unreadable.
    pub(super) fn load(job: &BackupJob<'_>) -> Option<Self> {
        let encrypted = job.disk.read(&path(job), BYTES_MAX).ok()?;
        serde_json::from_slice(&job.host.unwrap(&context(job), &encrypted).ok()?).ok()
    }

    /// Saves the state of a committed snapshot with these findings.
    pub(super) fn save(mut self, job: &BackupJob<'_>, head: HeadHash, findings: &[Finding]) -> Result<(), String> {
        self.head = Some(head);
        for finding in findings.iter().filter(|it| it.severity == Severity::Incomplete) {
            self.classes.remove(&finding.subject);
        }
        self.write(job)
            .map_err(|error| format!("the scan state was not saved, so the next backup is a full scan: {error}"))
    }

    fn write(&self, job: &BackupJob<'_>) -> Result<(), RecentError> {
        let plain = serde_json::to_vec(self).map_err(RecentError::Json)?;
        Ok(durable_replace(job.disk, &path(job), &job.host.wrap(&context(job), &plain, job.sealing.entropy)?)?)
    }
}

fn path(job: &BackupJob<'_>) -> String {
    format!("{}/scan", job.cache_dir)
}

fn context(job: &BackupJob<'_>) -> Vec<u8> {
    [CONTEXT, job.sealing.source.as_bytes()].concat()
}
