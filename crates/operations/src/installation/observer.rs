//! Receives warnings and progress while an operation runs.

use std::sync::Arc;

use strongroom_backup::snapshot::progress::Progress;
use strongroom_connector::source::Finding;

/// The caller's view of a running operation.
pub trait Observer: Send + Sync {
    /// Reports a problem that does not stop the operation.
    fn warning(&self, message: &str);

    /// Reports a side effect that the result does not show.
    fn notice(&self, message: &str);

    /// Reports a detail that must stay out of the output, which may be an export.
    fn remark(&self, message: &str) {
        tracing::info!(message);
    }

    /// A long step begins. It ends when the tracker is dropped.
    fn begin(&self, activity: Activity) -> Box<dyn Tracker>;
}

/// Follows one long step.
pub trait Tracker {
    /// Reports the findings that are known before the first record is read.
    fn findings(&self, findings: &[Finding]);
}

/// A long step of an operation.
pub struct Activity {
    /// The operation that it belongs to.
    pub operation: Operation,
    /// What is being done, such as `backing up cmdb`.
    pub description: String,
    /// Its counters. Setting `stop` cancels the step.
    pub progress: Arc<Progress>,
}

/// The kinds of long steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Takes a snapshot.
    Backup,
    /// Writes to a restore target.
    Restore,
    /// Writes an export file.
    Export,
    /// Writes an export to a stream.
    Stream,
    /// Reads all snapshots of a depot for a rescue.
    Rescue,
    /// Verifies snapshots or references.
    Verify,
    /// Computes the answer to a query: a comparison, an inspection or a plan.
    Query,
}

/// Writes warnings to the log, for operations that no person is watching.
#[derive(Clone, Copy, Debug)]
pub struct LogObserver;

impl Observer for LogObserver {
    fn warning(&self, message: &str) {
        tracing::warn!(message);
    }

    fn notice(&self, message: &str) {
        tracing::info!(message);
    }

    fn begin(&self, _: Activity) -> Box<dyn Tracker> {
        Box::new(Self)
    }
}

impl Tracker for LogObserver {
    /// Findings name classes, which a daemon's log must not hold.
    fn findings(&self, _: &[Finding]) {}
}
