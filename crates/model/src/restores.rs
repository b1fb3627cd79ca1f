//! The audit events of restores and their reviews.

use serde::{Deserialize, Serialize};
use strongroom_core::id::{RestoreId, SnapshotId, SourceId};
use strongroom_core::time::WallTime;

use crate::names::{SourceName, TransactionName};

/// The audit action of a restore.
pub const RESTORE_ACTION: &str = "snapshot.restore";

/// How much of a snapshot was restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestoreKind {
    /// All of it.
    Full,
    /// Classes or records.
    Partial,
    /// A partial restore was undone.
    Undo,
}

impl RestoreKind {
    /// Its name in the API and the audit log.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Full => "full",
            Self::Partial => "partial",
            Self::Undo => "undo",
        }
    }

    /// The kind with a name.
    pub fn named(word: &str) -> Option<Self> {
        [Self::Full, Self::Partial, Self::Undo].into_iter().find(|kind| kind.word() == word)
    }
}

/// Records a restore, as the operator's client reports it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportRestore {
    /// The restore.
    pub restore: RestoreId,
    /// The name of the snapshot's source.
    pub source: SourceName,
    /// The snapshot.
    pub snapshot: SnapshotId,
    /// How much of it.
    pub kind: RestoreKind,
    /// The number of the error code; 0 on success.
    pub failed: u16,
}

impl ReportRestore {
    /// The object of its audit event.
    pub fn object(&self) -> String {
        let outcome = if self.failed == 0 { "succeeded".to_owned() } else { format!("SR{:04}", self.failed) };
        format!("{} restore {} of {}@{}: {outcome}", self.kind.word(), self.restore, self.source, self.snapshot)
    }

    /// Reads the object of its audit event.
    pub fn from_object(object: &str) -> Option<Self> {
        let [kind, _, restore, _, snapshot, outcome, ..] = object.split(' ').collect::<Vec<_>>()[..] else {
            return None;
        };
        let (source, snapshot) = snapshot.split_once('@')?;
        Some(Self {
            source: SourceName::new(source).ok()?,
            restore: restore.parse().ok()?,
            snapshot: snapshot.strip_suffix(':')?.parse().ok()?,
            kind: RestoreKind::named(kind)?,
            failed: outcome.strip_prefix("SR").map_or(Some(0), |number| number.parse().ok())?,
        })
    }
}

/// Records a restore to a point in the journal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportPointRestore {
    /// The restore, with the base snapshot.
    pub report: ReportRestore,
    /// The last transaction that was replayed.
    pub transaction: TransactionName,
    /// Its corrected commit time.
    pub committed: WallTime,
}

impl ReportPointRestore {
    /// The object of its audit event, which [`ReportRestore::from_object`] reads too.
    pub fn object(&self) -> String {
        format!("{} through transaction {} of {}", self.report.object(), self.transaction, self.committed)
    }

    /// The transaction in the object of a restore's audit event, if it has one.
    pub fn transaction_in(object: &str) -> Option<&str> {
        object.split_once(" through transaction ")?.1.split(' ').next()
    }
}

/// The audit action of a review.
pub const REVIEW_ACTION: &str = "restore.review";

/// Records that the restored records were signed off, or flagged as wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReviewRestore {
    /// The source.
    pub source: SourceId,
    /// The restore.
    pub restore: RestoreId,
    /// Whether they were signed off.
    pub is_accepted: bool,
}

impl ReviewRestore {
    /// Reads the object of its audit event.
    pub fn from_object(object: &str) -> Option<Self> {
        let [source, restore, verdict] = object.split(' ').collect::<Vec<_>>()[..] else { return None };
        Some(Self { source: source.parse().ok()?, restore: restore.parse().ok()?, is_accepted: verdict == "accepted" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restore_is_read_back_from_its_audit_event() {
        for (kind, failed) in [(RestoreKind::Full, 0), (RestoreKind::Undo, 54)] {
            let source = SourceName::new("cmdb").unwrap();
            let report =
                ReportRestore { source, restore: RestoreId([1; 16]), snapshot: SnapshotId([2; 16]), kind, failed };
            assert_eq!(ReportRestore::from_object(&report.object()).as_ref(), Some(&report));
            let point = ReportPointRestore {
                report,
                transaction: TransactionName::new("1:42").unwrap(),
                committed: WallTime(1),
            };
            assert_eq!(ReportPointRestore::transaction_in(&point.object()), Some("1:42"));
            assert_eq!(ReportRestore::from_object(&point.object()), Some(point.report));
        }
    }
}
