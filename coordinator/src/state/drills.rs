//! The results of recovery drills: an audit event for each, and the newest result of each named drill of a source.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use strongroom_core::id::{SnapshotId, SourceId};
use strongroom_core::time::WallTime;

use crate::state::audit::printable;
use crate::state::base::context::Context;
use crate::state::base::effect::{Audited, Effect};
use crate::state::base::outcome::{Answer, Effected, Refusal, Thing, require};
use crate::state::base::rows::{Rows, Unreadable};
use crate::state::base::tables::tables;
use crate::state::base::text::Name;
use crate::state::registry::sources::Sources;

/// The audit action of a drill.
pub const DRILL_ACTION: &str = "drill.run";

/// The number of differently named drills whose newest results are kept for one source.
const DRILLS_MAX: usize = 16;

tables! {
    /// The newest result of each drill of a source, oldest first.
    Drills = DRILLS: SourceId => Vec<DrillRow>;
    /// By when the next result of each scheduled drill of a source is expected.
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

/// A measured duration, and the policy's limit for it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Measured {
    /// Absent if the drill failed before it could be measured.
    pub ms: Option<u64>,
    /// Absent if there is no limit.
    pub limit_ms: Option<u64>,
}

impl Measured {
    fn encode(self) -> String {
        format!("{}/{}", or_dash(self.ms), or_dash(self.limit_ms))
    }

    fn decode(text: &str) -> Option<Self> {
        let (ms, limit_ms) = text.split_once('/')?;
        Some(Self { ms: ms.parse().ok(), limit_ms: limit_ms.parse().ok() })
    }
}

fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// Records the result of a drill, as the client that ran it reports it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportDrill {
    /// The source.
    pub source: SourceId,
    /// The drill's name. A result replaces the previous one with that name.
    pub name: Name,
    /// `full`, `records` or `region-loss`.
    pub kind: Name,
    /// The snapshot, if one was found.
    pub snapshot: Option<SnapshotId>,
    /// The recovery time.
    pub rto: Measured,
    /// The age of the snapshot.
    pub rpo: Measured,
    /// The kinds of check that failed; empty if the drill passed.
    pub failed: Vec<Name>,
}

impl ReportDrill {
    /// The object of its audit event. The failed checks come last, because a long object is truncated.
    fn object(&self) -> String {
        let failed: Vec<&str> = self.failed.iter().map(Name::as_str).collect();
        let result = if failed.is_empty() { "passed".to_owned() } else { format!("failed {}", failed.join(",")) };
        let Self { source, name, kind, .. } = self;
        let (snapshot, rto, rpo) = (or_dash(self.snapshot), self.rto.encode(), self.rpo.encode());
        printable(&format!("{source} {name} {kind} {snapshot} rto={rto} rpo={rpo} {result}"))
    }

    /// Reads the object of its audit event.
    pub fn from_object(object: &str) -> Option<Self> {
        let words: Vec<&str> = object.splitn(7, ' ').collect();
        let [source, name, kind, snapshot, rto, rpo, result] = words[..] else { return None };
        let failed = match result {
            "passed" => Vec::new(),
            _ => result.strip_prefix("failed ")?.split(',').filter_map(|check| Name::new(check).ok()).collect(),
        };
        Some(Self {
            source: source.parse().ok()?,
            name: Name::new(name).ok()?,
            kind: Name::new(kind).ok()?,
            snapshot: snapshot.parse().ok(),
            rto: Measured::decode(rto.strip_prefix("rto=")?)?,
            rpo: Measured::decode(rpo.strip_prefix("rpo=")?)?,
            failed,
        })
    }
}

impl Effect for ReportDrill {
    fn audited(&self) -> Option<Audited> {
        Some(Audited { action: DRILL_ACTION, object: self.object() })
    }

    fn apply(&self, cx: &mut Context<'_>) -> Effected {
        cx.need::<Sources>(&self.source, Thing::Source)?;
        let mut rows = cx.change.get::<Drills>(&self.source)?.unwrap_or_default();
        replace(&mut rows, DrillRow { report: self.clone(), time: cx.wall });
        cx.put::<Drills>(&self.source, &rows)?;
        Ok(Answer::Applied)
    }
}

/// Records by when the next result of a scheduled drill is expected, so that it is missed even if its host is lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpectDrill {
    /// The source.
    pub source: SourceId,
    /// The drill's name.
    pub name: Name,
    /// `None` if the drill is no longer scheduled.
    pub deadline: Option<WallTime>,
}

impl Effect for ExpectDrill {
    fn audited(&self) -> Option<Audited> {
        let action = if self.deadline.is_some() { "drill.schedule" } else { "drill.unschedule" };
        Some(Audited { action, object: format!("{} {}", self.source, self.name) })
    }

    fn apply(&self, cx: &mut Context<'_>) -> Effected {
        cx.need::<Sources>(&self.source, Thing::Source)?;
        let mut deadlines = cx.change.get::<DrillDeadlines>(&self.source)?.unwrap_or_default();
        deadlines.remove(&self.name);
        deadlines.extend(self.deadline.map(|deadline| (self.name.clone(), deadline)));
        require(deadlines.len() <= DRILLS_MAX, Refusal::TooMany(Thing::Run))?;
        cx.put::<DrillDeadlines>(&self.source, &deadlines)?;
        Ok(Answer::Applied)
    }
}

/// Stores a result. At the limit, the oldest result that passed is dropped before any failure.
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
            assert_eq!(ReportDrill::from_object(&report.object()), Some(report));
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
