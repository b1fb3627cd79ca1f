//! The methods of earlier releases. The product does not use them.

use super::{Arc, BackupOutcome, ComparisonContext, Disk, Finding, JobContext, JobError, JobOptions, ScanMode};

impl JobContext {
    /// Takes a snapshot, and runs the source's hooks before and after.
    pub fn take(
        &self,
        options: &JobOptions<'_>,
        markers: &Arc<dyn Disk>,
        on_findings: &dyn Fn(&[Finding]),
    ) -> Result<BackupOutcome, JobError> {
        self.take_with(options, &ComparisonContext::default(), ScanMode::Auto, markers, on_findings)
    }

    /// Like [`Self::take`], with the coordinator's record of the source's findings and restores.
    pub fn take_with(
        &self,
        options: &JobOptions<'_>,
        known: &ComparisonContext,
        scan: ScanMode,
        markers: &Arc<dyn Disk>,
        on_findings: &dyn Fn(&[Finding]),
    ) -> Result<BackupOutcome, JobError> {
        self.take_snapshot(options, known, scan, markers, on_findings, None)
    }
}
