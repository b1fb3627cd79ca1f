//! The result of a backup, in two parts: totals that anybody may see, and details that name classes.

use serde::{Deserialize, Serialize};
use strongroom_connector::source::Finding;
use strongroom_core::id::{SnapshotId, SnapshotRoot};

use crate::capture::backup::BackupOutcome;
use crate::capture::scan::Scan;
use crate::snapshot::tree_builder::Counters;

/// The numbers of a backup. They reveal no name and no value of the source.
#[derive(Clone, Debug, Serialize, Deserialize, schemars::JsonSchema)]
pub struct BackupTotals {
    /// The new snapshot.
    pub snapshot: SnapshotId,
    /// Its position in the source's chain.
    pub sequence: u64,
    /// Its Merkle root.
    pub root: SnapshotRoot,
    /// Whether everything was captured.
    pub complete: bool,
    /// Classes captured.
    pub classes: u64,
    /// Records captured.
    pub records: u64,
    /// Records added since the previous snapshot.
    pub added: u64,
    /// Records removed since then.
    pub removed: u64,
    /// Records changed since then.
    pub changed: u64,
    /// How changes were found; `scan` has the details. Agents of earlier releases do not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub method: Option<String>,
    /// Bytes read from the source.
    pub bytes_read: u64,
    /// Bytes written for the depot.
    pub bytes_stored: u64,
    /// When the capture began, in RFC 3339.
    #[schemars(extend("format" = "date-time"))]
    pub started: String,
    /// When the last record was read, in RFC 3339.
    #[schemars(extend("format" = "date-time"))]
    pub finished: String,
    /// Its membership in a snapshot of a recovery set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub set: Option<crate::snapshot::recovery_set::MemberSnapshot>,
}

/// The part of a backup's result that only the source's owners may see.
#[derive(Clone, Debug, Default, Serialize, Deserialize, schemars::JsonSchema)]
pub struct BackupDetails {
    /// The profile in use.
    pub profile: Option<String>,
    /// Classes that the profile left out.
    pub left_out: Vec<String>,
    /// Findings of the capture.
    pub findings: Vec<Finding>,
    /// How the source was read. Agents of earlier releases do not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scan: Option<Scan>,
}

impl BackupOutcome {
    /// Its totals.
    pub fn totals(&self) -> BackupTotals {
        let total = |number: fn(&Counters) -> u64| self.classes.iter().map(|(_, class)| number(&class.tally)).sum();
        BackupTotals {
            snapshot: self.snapshot,
            sequence: self.sequence,
            root: self.root,
            complete: self.complete,
            classes: self.classes.len() as u64,
            records: total(|counters| counters.records),
            added: total(|counters| counters.added),
            removed: total(|counters| counters.removed),
            changed: total(|counters| counters.changed),
            method: self.scan.as_ref().map(|scan| scan.method.clone()),
            bytes_read: self.bytes_read,
            bytes_stored: self.bytes_stored,
            started: self.started.to_rfc3339(),
            finished: self.finished.to_rfc3339(),
            set: self.set.clone(),
        }
    }

    /// Its details.
    pub fn details(&self) -> BackupDetails {
        BackupDetails {
            profile: self.profile.clone(),
            left_out: self.left_out.clone(),
            findings: self.findings.clone(),
            scan: self.scan.clone(),
        }
    }
}
