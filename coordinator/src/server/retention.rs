//! Applies retention on a schedule, while this member is the leader.

use std::sync::Arc;
use std::time::Duration;

use strongroom_core::id::SourceId;
use strongroom_platform::clock::{Clock, pause};
use strongroom_proto::common::v1::Failure;
use strongroom_retention::HOUR_MS;
use strongroom_retention::guard::Now;

use super::engine::Engine;
use super::failure::{engine_failure, unreadable};
use super::requests::{ask, look, system_request};
use crate::raft::Role;
use crate::state::catalog::retention::ChangeRetention;
use crate::state::cluster::time::PassTime;
use crate::state::query::PAGE_ROWS_MAX;
use crate::state::retention;
use crate::state::retention::pass::RetentionPass;

/// Interval between checks whether a retention pass is due.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The current time for retention decisions, taken from the newest Raft log entry. A stopped room writes no log entries
/// between commands, so its wall time comes from the clock `stopped_room` instead.
pub(super) async fn now(engine: &Engine, stopped_room: Option<&Arc<dyn Clock>>) -> Result<Now, Failure> {
    let wall = stopped_room.map(|clock| clock.wall());
    let now = engine.inspect(move |member| {
        let stamp = member.machine().stamp();
        retention::now(member.machine().rows(), stamp.accrued_ms, wall.unwrap_or(stamp.wall), wall.is_some())
    });
    now.await.map_err(engine_failure)?.map_err(|error| unreadable(&error))
}

/// Applies retention every hour, or four times per trash period if that is more often, until the member stops.
pub(super) async fn keep_applying(engine: Engine, clock: Arc<dyn Clock>) {
    let mut last = None;
    loop {
        pause(CHECK_INTERVAL).await;
        let Ok(settings) = engine.inspect(|member| retention::settings(member.machine().rows())).await else { return };
        let trash_ms = settings.unwrap_or_default().trash_ms;
        let interval = Duration::from_millis((trash_ms / 4).min(HOUR_MS));
        if engine.standing().role != Role::Leader || last.is_some_and(|last| clock.monotonic().since(last) < interval) {
            continue;
        }
        last = Some(clock.monotonic());
        if let Err(failure) = apply_all(&engine).await {
            tracing::warn!(error = failure.message, "failed to apply retention");
        }
    }
}

/// Forgets and collects the snapshots that are due, in all sources.
pub async fn apply_all(engine: &Engine) -> Result<(), Failure> {
    let mut after = None;
    loop {
        let page = look(engine, move |rows| retention::tracked(rows, after.as_ref(), PAGE_ROWS_MAX).map(Ok)).await?;
        let Some(last) = page.last().copied() else { return Ok(()) };
        if after.replace(last).is_none() {
            ask(engine, system_request(PassTime.into())).await?;
        }
        for source in page {
            if let Err(failure) = apply(engine, source).await {
                tracing::info!(%source, error = failure.message, "retention is applied again with the next pass");
            }
        }
    }
}

async fn apply(engine: &Engine, source: SourceId) -> Result<(), Failure> {
    let now = now(engine, None).await?;
    let state = look(engine, move |rows| retention::state(rows, source, now).map(Ok)).await?;
    let Some(mut pass) = state.map(RetentionPass::new) else { return Ok(()) };
    while pass.has_more() {
        pass = look(engine, move |rows| pass.read_page(rows).map(Ok)).await?;
    }
    for change in pass.changes(jiff::tz::db(), false) {
        ask(engine, system_request(ChangeRetention { source, change, is_stopped_room: false }.into())).await?;
    }
    Ok(())
}
