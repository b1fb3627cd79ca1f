//! Applies retention on a schedule, while this member is the leader.

use std::sync::Arc;
use std::time::Duration;

use strongroom_core::id::SourceId;
use strongroom_platform::clock::{Clock, pause};
use strongroom_proto::common::v1::Failure;
use strongroom_retention::HOUR_MS;
use strongroom_retention::change::Change;
use strongroom_retention::guard::Now;
use strongroom_retention::rules::Entry;
use strongroom_retention::tags::KnownTags;

use super::asking::{ask, look, of_the_group};
use super::engine::Engine;
use super::failure::{engine_failure, unreadable};
use crate::raft::Role;
use crate::state::catalog::retention::ChangeRetention;
use crate::state::cluster::time::PassTime;
use crate::state::query::PAGE_ROWS_MAX;
use crate::state::retention;

/// Interval between checks whether a pass is due.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The time of the newest entry. A stopped room writes no entries between commands, so it supplies its own clock.
pub(super) async fn now(engine: &Engine, stopped_room: Option<&Arc<dyn Clock>>) -> Result<Now, Failure> {
    let wall = stopped_room.map(|clock| clock.wall());
    let now = engine.inspect(move |member| {
        let stamp = member.machine().stamp();
        retention::now(member.machine().rows(), stamp.accrued_ms, wall.unwrap_or(stamp.wall), wall.is_some())
    });
    now.await.map_err(engine_failure)?.map_err(|error| unreadable(&error))
}

/// Runs a pass every hour, or four times per trash period if that is more often, until the member stops.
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
            ask(engine, of_the_group(PassTime.into())).await?;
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
    let Some(state) = state.filter(|state| state.pause.is_none()) else { return Ok(()) };
    let mut history: Vec<Entry> = Vec::new();
    loop {
        let after = history.last().map_or(0, |entry| entry.sequence);
        let page = look(engine, move |rows| retention::history(rows, source, after).map(Ok)).await?;
        let is_last = page.len() < PAGE_ROWS_MAX;
        history.extend(page);
        if is_last {
            break;
        }
    }
    let mut tags = KnownTags::new();
    for page in history.chunks(PAGE_ROWS_MAX) {
        if state.needs_tags() {
            let page = page.to_vec();
            tags.extend(look(engine, move |rows| retention::known_tags(rows, source, &page).map(Ok)).await?);
        }
    }
    let changes = state.scheduled_with_tags(&history, &tags, jiff::tz::db());
    let needs_pruning = look(engine, move |rows| retention::needs_pruning(rows, source).map(Ok)).await?;
    for change in changes.into_iter().chain(needs_pruning.then_some(Change::Collect)) {
        ask(engine, of_the_group(ChangeRetention { source, change, is_stopped_room: false }.into())).await?;
    }
    Ok(())
}
