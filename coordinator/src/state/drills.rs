//! The results of recovery drills: an audit event for each, and the newest result of each named drill of a source.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use strongroom_core::id::SourceId;
use strongroom_core::time::WallTime;
pub use strongroom_model::drills::{DRILL_ACTION, Measured, ReportDrill};

use super::base::context::Context;
use super::base::effect::{Audited, Effect};
use super::base::outcome::{Answer, ApplyResult, Refusal, ResourceKind, require};
use super::base::rows::{Rows, Unreadable};
use super::base::tables::tables;
use super::base::text::Name;
use super::registry::sources::Sources;
use crate::state::audit::printable;

/// The number of differently named drills whose newest results are kept for one source.
const DRILLS_MAX: usize = 16;

tables! {
    /// The newest result of each drill of a source, oldest first.
    Drills = DRILLS: SourceId => Vec<DrillRow>;
    /// The deadline for the next result of each scheduled drill of a source.
    DrillDeadlines = DRILL_DEADLINES: SourceId => BTreeMap<Name, WallTime>;
}

/// The newest result of one drill.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrillRow {
    /// The result.
    pub report: ReportDrill,
    /// The leader's wall clock when it was recorded.
    pub time: WallTime,
}

impl Effect for ReportDrill {
    fn audited(&self) -> Option<Audited> {
        Some(Audited { action: DRILL_ACTION, object: printable(&self.object()) })
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        cx.need::<Sources>(&self.source, ResourceKind::Source)?;
        let mut rows = cx.change.get::<Drills>(&self.source)?.unwrap_or_default();
        replace(&mut rows, DrillRow { report: self.clone(), time: cx.wall });
        cx.put::<Drills>(&self.source, &rows)?;
        Ok(Answer::Applied)
    }
}

/// Records the deadline for a scheduled drill's next result, so that a missed drill is detected even if its host is
/// lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpectDrill {
    /// The source.
    pub source: SourceId,
    /// The drill's name.
    pub name: Name,
    /// The time by which the drill's next result is due; `None` if the drill is no longer scheduled.
    pub deadline: Option<WallTime>,
}

impl Effect for ExpectDrill {
    fn audited(&self) -> Option<Audited> {
        let action = if self.deadline.is_some() { "drill.schedule" } else { "drill.unschedule" };
        Some(Audited { action, object: format!("{} {}", self.source, self.name) })
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        cx.need::<Sources>(&self.source, ResourceKind::Source)?;
        let mut deadlines = cx.change.get::<DrillDeadlines>(&self.source)?.unwrap_or_default();
        deadlines.remove(&self.name);
        deadlines.extend(self.deadline.map(|deadline| (self.name.clone(), deadline)));
        require(deadlines.len() <= DRILLS_MAX, Refusal::TooMany(ResourceKind::Run))?;
        cx.put::<DrillDeadlines>(&self.source, &deadlines)?;
        Ok(Answer::Applied)
    }
}

/// Stores a drill's newest result. If `DRILLS_MAX` other results are stored, evicts the oldest successful result, or
/// the oldest result if all drills failed.
fn replace(rows: &mut Vec<DrillRow>, new: DrillRow) {
    rows.retain(|row| row.report.name != new.report.name);
    if rows.len() >= DRILLS_MAX {
        rows.remove(rows.iter().position(|row| row.report.failed.is_empty()).unwrap_or(0));
    }
    rows.push(new);
}

/// The newest result of each drill of a source, oldest first.
pub fn newest(rows: &Rows, source: SourceId) -> Result<Vec<DrillRow>, Unreadable> {
    Ok(rows.get::<Drills>(&source)?.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use strongroom_core::id::SnapshotId;

    use super::*;

    fn report(name: &str, failed: &[&str]) -> ReportDrill {
        ReportDrill {
            source: SourceId([1; 16]),
            name: Name::new(name).unwrap(),
            kind: Name::new("full").unwrap(),
            snapshot: failed.is_empty().then_some(SnapshotId([2; 16])),
            rto: Measured { ms: None, limit_ms: Some(60_000) },
            rpo: Measured { ms: Some(5), limit_ms: None },
            failed: failed.iter().map(|check| Name::new(check).unwrap()).collect(),
        }
    }

    #[test]
    fn a_result_is_read_back_from_its_audit_event() {
        for report in [report("weekly", &[]), report("weekly", &["roots", "rto"])] {
            assert_eq!(ReportDrill::from_object(&printable(&report.object())), Some(report));
        }
    }

    #[test]
    fn only_a_drill_with_the_same_name_replaces_a_failure() {
        let mut rows = Vec::new();
        let mut add = |name: &str, failed: &[&str]| {
            replace(&mut rows, DrillRow { report: report(name, failed), time: WallTime(0) });
            (rows.len(), rows.iter().filter(|row| !row.report.failed.is_empty()).count())
        };
        add("weekly", &["rto"]);
        for number in 0..40 {
            assert_eq!(add(&format!("other-{number}"), &[]).1, 1);
        }
        assert_eq!(add("weekly", &[]), (DRILLS_MAX, 0));
    }
}
