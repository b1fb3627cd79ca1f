//! Converts drill results and reviews of restores between their wire and state forms.

use std::collections::HashMap;

use strongroom_core::id::{RestoreId, SnapshotId, SourceId};
use strongroom_core::time::WallTime;
use strongroom_proto::operators::v1 as wire;

use super::commands::{Malformed, fixed, id, name};
use crate::state::audit::restores::ReviewRestore;
use crate::state::drills::{self, DrillDeadlines, DrillRow, ExpectDrill, Measured, ReportDrill};
use crate::state::{Command, Rows, Unreadable};

/// The maximum number of failed checks that a drill result may list. There are fewer kinds of check than this.
const FAILED_CHECKS_MAX: usize = 16;

pub(super) fn report(result: &wire::DrillResult) -> Result<Command, Malformed> {
    if result.failed.len() > FAILED_CHECKS_MAX {
        return Err("a drill has too many kinds of failed check");
    }
    let snapshot = result.snapshot.as_ref().map(|bytes| fixed(bytes, "a snapshot id must be 16 bytes"));
    Ok(ReportDrill {
        source: id(&result.source)?,
        name: name(&result.name)?,
        kind: name(&result.kind)?,
        snapshot: snapshot.transpose()?.map(SnapshotId),
        rto: Measured { ms: result.rto_ms, limit_ms: result.rto_limit_ms },
        rpo: Measured { ms: result.rpo_ms, limit_ms: result.rpo_limit_ms },
        failed: result.failed.iter().map(|check| name(check)).collect::<Result<_, _>>()?,
    }
    .into())
}

pub(super) fn expectation(message: &wire::ExpectDrill) -> Result<Command, Malformed> {
    let deadline = message.deadline_wall_us.map(WallTime);
    Ok(ExpectDrill { source: id(&message.source)?, name: name(&message.name)?, deadline }.into())
}

pub(super) fn deadlines(rows: &Rows, source: SourceId) -> Result<HashMap<String, i64>, Unreadable> {
    let deadlines = rows.get::<DrillDeadlines>(&source)?.unwrap_or_default();
    Ok(deadlines.into_iter().map(|(name, deadline)| (name.to_string(), deadline.0)).collect())
}

pub(super) fn review(review: &wire::ReviewRestore) -> Result<Command, Malformed> {
    let restore = RestoreId(fixed(&review.restore, "a restore id must be 16 bytes")?);
    Ok(ReviewRestore { source: id(&review.source)?, restore, is_accepted: review.is_accepted }.into())
}

pub(super) fn newest(rows: &Rows, source: SourceId) -> Result<Vec<wire::DrillResult>, Unreadable> {
    let result = |DrillRow { report, time }| wire::DrillResult {
        source: source.0.to_vec(),
        name: report.name.to_string(),
        kind: report.kind.to_string(),
        snapshot: report.snapshot.map(|snapshot| snapshot.0.to_vec()),
        rto_ms: report.rto.ms,
        rto_limit_ms: report.rto.limit_ms,
        rpo_ms: report.rpo.ms,
        rpo_limit_ms: report.rpo.limit_ms,
        failed: report.failed.iter().map(ToString::to_string).collect(),
        wall_us: time.0,
    };
    Ok(drills::newest(rows, source)?.into_iter().map(result).collect())
}
