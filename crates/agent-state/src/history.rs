//! The agent's record of each source's recent runs: when they ran, and why they failed.
//!
//! A reason may name hosts, roles and classes, so the coordinator stores only error codes. The file is encrypted under
//! the host's key. It is a convenience: one that is lost or corrupt starts again empty.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use strongroom_backup::capture::backup::BackupOutcome;
use strongroom_connector::source::Severity;
use strongroom_core::entropy::Entropy;
use strongroom_core::error::Code;
use strongroom_core::id::{RunId, SnapshotId, SourceId};
use strongroom_core::time::WallTime;
use strongroom_model::failure::ErrorDetails;
use strongroom_platform::disk::durable_replace;

use crate::folder::AgentFolder;

/// As many runs as the coordinator keeps of a source.
const RUNS_MAX: usize = 64;
/// The most messages of one failure, and the most characters of each.
const CAUSES_MAX: usize = 8;
const CAUSE_CHARS_MAX: usize = 500;
const FILE_BYTES_MAX: u64 = 4 << 20;

/// One finished run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RunRecord {
    /// Its id; `None` if the agent started it while no coordinator answered.
    pub run: Option<RunId>,
    /// When it started, by this host's clock.
    pub started: WallTime,
    /// When it ended.
    pub ended: WallTime,
    /// The snapshot that it took.
    pub snapshot: Option<SnapshotId>,
    /// The number of its error code; 0 on success.
    pub failed: u16,
    /// Why it failed.
    pub error: Option<ErrorDetails>,
}

impl RunRecord {
    /// The record without anything that describes the source.
    #[must_use]
    pub fn redacted(&self) -> Self {
        Self { error: None, ..self.clone() }
    }
}

/// A run as the agent reports it to other hosts. Clients that expect a plain [`RunRecord`] ignore the other fields.
#[doc(hidden)]
#[derive(Serialize, Deserialize)]
#[non_exhaustive]
pub struct ReportedRun {
    /// The run.
    #[serde(flatten)]
    pub record: RunRecord,
    /// Only for the newest run: how many classes the journal lacks.
    #[serde(default)]
    pub uncovered_count: usize,
    /// Those classes, each with the reason; empty in a redacted report.
    #[serde(default)]
    pub uncovered: BTreeMap<String, String>,
}

impl ReportedRun {
    /// The report without anything that describes the source.
    #[must_use]
    pub fn redacted(&self) -> Self {
        Self { record: self.record.redacted(), uncovered_count: self.uncovered_count, uncovered: BTreeMap::new() }
    }
}

/// The recorded runs of a source, the oldest first, with what its journal lacks.
#[doc(hidden)]
pub fn report(folder: &AgentFolder, source: SourceId) -> Vec<ReportedRun> {
    let plain = |record| ReportedRun { record, uncovered_count: 0, uncovered: BTreeMap::new() };
    let mut runs: Vec<_> = read(folder, source).into_iter().map(plain).collect();
    if let Some(newest) = runs.last_mut() {
        newest.uncovered = folder.uncovered_classes(source);
        newest.uncovered_count = newest.uncovered.len();
    }
    runs
}

fn file(folder: &AgentFolder, source: SourceId) -> String {
    format!("{}/history", folder.state_of(source))
}

fn context(source: SourceId) -> Vec<u8> {
    [b"strongroom v1 run history".as_slice(), source.as_bytes()].concat()
}

/// The recorded runs of a source, the oldest first.
pub fn read(folder: &AgentFolder, source: SourceId) -> Vec<RunRecord> {
    let read = || {
        let encrypted = folder.disk().read(&file(folder, source), FILE_BYTES_MAX).ok()?;
        serde_json::from_slice(&folder.host_key().ok()??.unwrap(&context(source), &encrypted).ok()?).ok()
    };
    read().unwrap_or_default()
}

/// Appends a run. A failure to save it is logged, and does not change the run's result.
pub fn append(folder: &AgentFolder, source: SourceId, mut record: RunRecord, entropy: &dyn Entropy) {
    if let Some(ErrorDetails { causes, .. }) = &mut record.error {
        *causes = causes.iter().take(CAUSES_MAX).map(|cause| cause.chars().take(CAUSE_CHARS_MAX).collect()).collect();
    }
    let mut runs = read(folder, source);
    runs.push(record);
    runs.drain(..runs.len().saturating_sub(RUNS_MAX));
    let save = || -> Result<(), Box<dyn std::error::Error>> {
        let encrypted = folder.ensure_host_key()?.wrap(&context(source), &serde_json::to_vec(&runs)?, entropy)?;
        Ok(durable_replace(folder.disk(), &file(folder, source), &encrypted)?)
    };
    if let Err(error) = save() {
        tracing::warn!(%source, %error, "the run was not added to the source's history");
    }
}

/// The record of a run that took a snapshot. An incomplete snapshot is a failure, and its findings say why.
pub fn of_outcome(run: Option<RunId>, started: WallTime, ended: WallTime, outcome: &BackupOutcome) -> RunRecord {
    let missing = outcome.findings.iter().filter(|it| it.severity == Severity::Incomplete);
    let causes = missing.map(|finding| format!("{}: {}", finding.subject, finding.message)).collect();
    let error = (!outcome.complete).then_some(ErrorDetails { causes, next: None });
    let failed = if outcome.complete { 0 } else { Code::Incomplete.number() };
    RunRecord { run, started, ended, snapshot: Some(outcome.snapshot), failed, error }
}
