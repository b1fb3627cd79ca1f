//! Stores reports on how each spooled snapshot compares with the previous snapshot, until the coordinator has received
//! them.
//!
//! A report holds no class names. If the newest report has findings, it is kept after delivery, because rebuilding a
//! room's coordinator needs it.

use std::sync::Arc;

use strongroom_backup::capture::comparison::{AnomalyKind, Comparison};
use strongroom_core::contract::BackupPolicy;
use strongroom_core::id::{SnapshotId, SourceId};
use strongroom_core::time::WallTime;
use strongroom_platform::disk::{Disk, DiskError, durable_replace};
use strongroom_retention::suspects::{AnomalyTotals, ComparisonReport, SEQUENCES_MAX};

use super::SPOOL;

const REPORT_BYTES_MAX: u64 = 1 << 20;

fn directory(source: SourceId) -> String {
    format!("{SPOOL}/{source}/comparisons")
}

fn path(source: SourceId, sequence: u64) -> String {
    format!("{}/{sequence:020}.json", directory(source))
}

/// Whether a snapshot's tags may be sent to the coordinator unencrypted. They may only if the backup policy already
/// names them all, or has a retention rule that uses tags.
fn may_report(tags: &[String], policy: Option<&BackupPolicy>) -> bool {
    let Some(policy) = policy else { return tags.is_empty() };
    !policy.tag_rules().is_empty() || tags.iter().all(|tag| policy.snapshot_tags().any(|it| it.as_str() == tag))
}

/// Builds the coordinator's report on how a snapshot compares with the previous snapshot. It omits what the coordinator
/// must not learn, such as class names.
pub(super) fn report(
    sequence: u64,
    snapshot: SnapshotId,
    comparison: &Comparison,
    policy: Option<&BackupPolicy>,
) -> ComparisonReport {
    use AnomalyKind::{
        Blanked, DamagedAgain, Deleted, Dropped, Emptied, Flood, Overwritten, Replaced, SoftDeleted, Stale,
    };
    let mut totals = AnomalyTotals::default();
    for anomaly in &comparison.anomalies {
        match anomaly.kind {
            Emptied | Dropped | Deleted | SoftDeleted | Replaced => totals.removed += anomaly.records,
            Blanked | Overwritten => totals.changed += anomaly.records,
            Flood => totals.added += anomaly.records,
            DamagedAgain => totals.damaged_again += anomaly.records,
            Stale => totals.stale = true,
        }
    }
    let limited = |sequences: &[u64]| sequences.iter().copied().take(SEQUENCES_MAX).collect();
    ComparisonReport {
        snapshot,
        sequence,
        is_compared: comparison.is_compared,
        anomalies: comparison.is_suspect().then_some(totals),
        open: limited(&comparison.open),
        repaired: limited(&comparison.repaired),
        broken_references: comparison.broken_references,
        missed_changes: comparison.missed_changes,
        journal: comparison.journal.clone(),
        tags: may_report(&comparison.tags, policy).then(|| comparison.tags.clone()),
        is_unconfirmed: comparison.is_unconfirmed,
        login_expires: comparison.login_expires.as_deref().and_then(WallTime::parse),
    }
}

pub(super) fn write(disk: &Arc<dyn Disk>, source: SourceId, report: &ComparisonReport) -> Result<(), DiskError> {
    disk.create_dir_all(&directory(source))?;
    durable_replace(disk, &path(source, report.sequence), &serde_json::to_vec(report).unwrap_or_default())
}

/// Reads a snapshot's comparison report from the spool; `None` if the report is missing or corrupt. A lost report is
/// tolerated, because the next report lists the open findings again.
pub fn spooled_comparison(
    disk: &dyn Disk,
    source: SourceId,
    sequence: u64,
) -> Result<Option<ComparisonReport>, DiskError> {
    let json = disk.read_if_there(&path(source, sequence), REPORT_BYTES_MAX)?;
    Ok(json.and_then(|json| serde_json::from_slice(&json).ok()))
}

/// The paths of the comparison reports that are obsolete once the snapshot `sequence` is delivered.
pub(super) fn obsolete(disk: &dyn Disk, source: SourceId, sequence: u64) -> Vec<String> {
    let has_findings = spooled_comparison(disk, source, sequence).ok().flatten().is_some_and(|it| it.has_findings());
    let first_kept = sequence.saturating_add(u64::from(!has_findings));
    let names = disk.file_names(&directory(source)).unwrap_or_default();
    let stored = names.iter().filter_map(|name| name.strip_suffix(".json")?.parse::<u64>().ok());
    stored.filter(|it| *it < first_kept).map(|it| path(source, it)).collect()
}
