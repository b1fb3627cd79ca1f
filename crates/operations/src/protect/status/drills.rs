//! The results of a source's drills, and the findings for those that failed or are overdue.

use serde::Serialize;
use strongroom_core::time::WallTime;
use strongroom_model::drills::ReportDrill;
use strongroom_model::text;
use strongroom_proto::operators::v1::{DrillResult, SourceRow};

use super::model::SourceSeen;
use crate::installation::coordinator::rows;
use crate::installation::finding::Finding;
use crate::protect::failover::warm;

/// The kind of finding for a source with a drill whose newest run failed.
pub const DRILL_FAILED: &str = "drill_failed";

/// The recorded result of a drill for one source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
pub struct DrillSeen {
    /// The drill's name.
    pub drill: String,
    /// `full`, `records` or `region-loss`; in `status`, also `warm-standby` for the last refresh of a warm standby.
    pub kind: String,
    /// When it ended.
    #[serde(serialize_with = "super::model::time")]
    #[schemars(with = "String", extend("format" = "date-time"))]
    pub time: WallTime,
    /// Whether it passed.
    pub passed: bool,
    /// The kinds of check that failed.
    pub failed: Vec<String>,
    /// The snapshot; null if none could be opened.
    pub snapshot: Option<String>,
    /// The recovery time; null if the restore failed.
    pub rto_ms: Option<u64>,
    /// Its limit.
    pub rto_limit_ms: Option<u64>,
    /// The snapshot's age.
    pub rpo_ms: Option<u64>,
    /// Its limit.
    pub rpo_limit_ms: Option<u64>,
}

impl From<DrillResult> for DrillSeen {
    fn from(it: DrillResult) -> Self {
        Self {
            drill: it.name,
            kind: it.kind,
            time: WallTime(it.wall_us),
            passed: it.failed.is_empty(),
            failed: it.failed,
            snapshot: it.snapshot.map(hex::encode),
            rto_ms: it.rto_ms,
            rto_limit_ms: it.rto_limit_ms,
            rpo_ms: it.rpo_ms,
            rpo_limit_ms: it.rpo_limit_ms,
        }
    }
}

impl DrillSeen {
    /// The result in an audit event.
    pub fn of_event(report: &ReportDrill, time: WallTime) -> Self {
        Self {
            drill: report.name.to_string(),
            kind: report.kind.to_string(),
            time,
            passed: report.failed.is_empty(),
            failed: report.failed.iter().map(ToString::to_string).collect(),
            snapshot: report.snapshot.map(|snapshot| snapshot.to_string()),
            rto_ms: report.rto.ms,
            rto_limit_ms: report.rto.limit_ms,
            rpo_ms: report.rpo.ms,
            rpo_limit_ms: report.rpo.limit_ms,
        }
    }

    /// `passed`, or `failed` with the checks.
    pub fn result(&self) -> String {
        if self.passed { "passed".to_owned() } else { format!("failed ({})", self.failed.join(", ")) }
    }
}

/// The newest results of a source's drills, without the refresh of its warm standby.
#[doc(hidden)]
pub fn results(row: &SourceRow) -> impl Iterator<Item = DrillSeen> {
    row.drills.iter().filter(|it| it.kind != warm::NAME).cloned().map(DrillSeen::from)
}

pub(super) fn finding(source: &SourceSeen) -> Option<Finding> {
    let failed: Vec<&DrillSeen> = source.drills.iter().filter(|it| !it.passed && it.kind != warm::NAME).collect();
    let newest = failed.last()?;
    let sentence = |it: &&DrillSeen| format!("the drill {} {} at {}", it.drill, it.result(), text::time(it.time));
    let mut command = format!("strongroom drill run {}", source.name);
    if newest.kind != "full" {
        command = format!("{command} --kind {}", newest.kind);
    }
    if newest.drill != newest.kind {
        // `--name` would close the finding without the playbook's checks.
        command = format!(
            "strongroom drill run PLAYBOOK.toml, with the playbook or the options of the drill {}",
            newest.drill
        );
    }
    let next = format!("Run it again to see the cause; a pass closes this finding: {command}");
    let message = failed.iter().map(sentence).collect::<Vec<_>>().join("; ");
    Some(Finding::attention(DRILL_FAILED, format!("source {}", source.name), message, next))
}

/// The finding for the scheduled drill of a source that is most overdue.
pub(super) fn overdue(row: &SourceRow, now: WallTime) -> Option<Finding> {
    let (deadline, drill) = row.drill_deadlines.iter().map(|(drill, deadline)| (WallTime(*deadline), drill)).min()?;
    let name = rows::name(row);
    let what = format!("the scheduled drill {drill} is overdue: its result was expected by {}", text::time(deadline));
    let next = format!(
        "Check that its host runs `strongroom up`, and read that log. If the host is gone, schedule the drill on another \
         one with `strongroom drill add`, or end it: strongroom drill rm {name} --name {drill}"
    );
    (now > deadline).then(|| Finding::attention("drill_overdue", format!("source {name}"), what, next))
}
