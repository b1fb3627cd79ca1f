//! What the coordinator knows of a source's warm standby.

use std::time::Duration;

use strongroom_core::id::{SnapshotId, SourceId};
use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::{DrillResult, ExpectDrill, SourceRow};

use super::NAME;
use crate::Client;
use crate::installation::coordinator::{Coordinator, rows};
use crate::sources::standby;

/// The failed check of a refresh that has corrected somebody else's writes. Other failures are named by their code.
pub(crate) const MODIFIED: &str = "modified";

/// A verified refresh.
pub(super) struct Refreshed {
    pub(super) snapshot: SnapshotId,
    pub(super) taken: WallTime,
    pub(super) took: Duration,
    pub(super) failed: Option<&'static str>,
}

/// The last refresh of a source's warm standby.
pub fn newest(row: &SourceRow) -> Option<&DrillResult> {
    row.drills.iter().find(|it| it.kind == NAME && standby::is_warm(row))
}

/// The measured time in which a source's warm standby is brought up to date and verified, if its last refresh worked.
pub fn recovery_time(row: &SourceRow) -> Option<Duration> {
    newest(row)?.rto_ms.map(Duration::from_millis)
}

/// Records that a source has a warm standby, or no longer has one.
pub(super) fn expect(client: &Client, source: SourceId, is_expected: bool) -> Result<(), Failure> {
    let deadline_wall_us = is_expected.then_some(standby::NO_DEADLINE_US);
    let command =
        Command::ExpectDrill(ExpectDrill { source: source.0.to_vec(), name: NAME.to_owned(), deadline_wall_us });
    Coordinator::open(client)?
        .execute(command, "the coordinator has not recorded the change of the warm standby")
        .map(drop)
}

/// Records the result of a refresh, unless it is the same failure again.
pub(super) fn report(client: &Client, row: &SourceRow, result: Result<&Refreshed, &Failure>) -> Result<(), Failure> {
    let failed = result.map_or_else(|it| Some(it.code().to_string().to_lowercase()), |it| it.failed.map(str::to_owned));
    let (failed, refreshed) = (Vec::from_iter(failed), result.ok());
    if refreshed.is_none() && newest(row).is_some_and(|it| it.failed == failed) {
        return Ok(());
    }
    let report = DrillResult {
        source: rows::bytes(&row.source)?,
        name: NAME.to_owned(),
        kind: NAME.to_owned(),
        snapshot: refreshed.map(|it| it.snapshot.0.to_vec()),
        rto_ms: refreshed.map(|it| text::ms(it.took)),
        rpo_ms: refreshed.map(|it| u64::try_from((client.clock.wall().0 - it.taken.0) / 1_000).unwrap_or(0)),
        failed,
        ..DrillResult::default()
    };
    let what = "the coordinator has not recorded the refresh of the warm standby";
    Coordinator::open(client)?.execute(Command::ReportDrill(report), what).map(drop)
}
