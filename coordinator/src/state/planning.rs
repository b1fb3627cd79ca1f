//! Reads the cluster state to build the input of the planner, which decides when backups run. The input is one
//! [`SourceView`] per source. Nothing is written.
//!
//! The planner needs each backup policy in its validated form. That form is not replicated, because it depends on time
//! zone data, which may differ between members. The caller keeps the validated policies in a [`TermsCache`], and this
//! module reports the sources that are missing from that cache.
//!
//! A view's `not_before` field, which postpones the next attempt, is left for the `scheduler` module to set. Only the
//! leader knows whether an agent is available.
//!
//! A captured (`Durable`) run counts as failed while its snapshot has too few copies, so the planner retries it. Once
//! the snapshot has enough copies (is protected), the run counts as succeeded.

use std::collections::BTreeMap;
use std::sync::Arc;

use strongroom_core::contract::{Period, ValidatedPolicy};
use strongroom_core::id::{AgentId, RunId, SourceId};
use strongroom_core::schedule::{LastRun, LastSuccess, RunRequest, RunState as Ended, SourceStatus, SourceView};
use strongroom_core::time::ClusterTimeMs;

use crate::state::base::rows::{Rows, Unreadable};
use crate::state::catalog::heads::Snapshots;
use crate::state::placement::is_protected;
use crate::state::query;
use crate::state::query::PAGE_ROWS_MAX;
use crate::state::registry::sources::SourceRow;
use crate::state::schedule::runs::{
    HostGroups, RunCause, RunOutcome, RunPlan, RunRow, RunState, Runs, ScheduleRow, ScheduleSeen, Schedules,
    schedule_now,
};

/// Number of recent snapshots that are searched for the newest protected one. If none of them is protected, the source
/// needs attention, and is shown as overdue since its registration.
pub const SNAPSHOTS_SEARCHED_MAX: usize = 256;

/// Number of runs read per page in the search for the newest started run. The page is small, because the first run read
/// usually matches.
const RUNS_PER_PAGE: usize = 4;

/// Number of snapshots read per page in the search for the newest protected snapshot. The page is small, because one of
/// the two newest is usually protected.
const SNAPSHOTS_PER_PAGE: usize = 4;

/// Caches one validated backup policy per source, with that policy's version.
#[derive(Clone, Debug, Default)]
pub struct TermsCache(BTreeMap<SourceId, (u32, Arc<ValidatedPolicy>)>);

impl TermsCache {
    /// Caches a source's validated backup policy under its version.
    pub fn keep(&mut self, source: SourceId, terms_version: u32, terms: Arc<ValidatedPolicy>) {
        self.0.insert(source, (terms_version, terms));
    }

    /// A source's validated backup policy, if the cached policy has the version `terms_version`.
    pub fn get(&self, source: &SourceId, terms_version: u32) -> Option<&Arc<ValidatedPolicy>> {
        self.0.get(source).filter(|(kept, _)| *kept == terms_version).map(|(_, terms)| terms)
    }
}

/// The planner's view of a source, with the data that is needed to start a run.
#[derive(Clone, Debug)]
pub struct PlannedSource {
    /// The planner's input.
    pub view: SourceView,
    /// The source's agent.
    pub agent: AgentId,
    /// The schedule state that the planner read. A planned run starts only if this state is still current.
    pub seen: ScheduleSeen,
    /// Total number of runs of the source.
    pub runs: u64,
    /// The queued manual run.
    pub asked: Option<(RunId, RunPlan)>,
    /// The run in progress.
    pub running: Option<(RunId, RunRow)>,
    /// The limit of concurrent runs on the source's database host (its host group), if `HostGroups` has an entry for
    /// that host.
    pub host_group_cap: Option<u16>,
}

/// A source whose validated backup policy is missing from the `TermsCache`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WithoutTerms {
    /// The source.
    pub source: SourceId,
    /// The source's agent.
    pub agent: AgentId,
    /// The version of the source's backup policy.
    pub terms_version: u32,
    /// The run in progress.
    pub running: Option<RunId>,
}

/// The planner's views of a batch of sources.
#[derive(Clone, Debug, Default)]
pub struct SourceViews {
    /// The sources whose validated backup policy is cached.
    pub sources: Vec<PlannedSource>,
    /// The sources whose validated backup policy is not cached.
    pub without_terms: Vec<WithoutTerms>,
    /// The last source of the page, if more may follow.
    pub more_after: Option<SourceId>,
}

/// The run planner's views of the sources with these ids. Unknown ids are skipped.
pub fn sources_named(rows: &Rows, cache: &TermsCache, sources: &[SourceId]) -> Result<SourceViews, Unreadable> {
    let mut found = SourceViews::default();
    for source in sources {
        if let Some(row) = query::source(rows, source)? {
            found.add(rows, cache, *source, &row)?;
        }
    }
    Ok(found)
}

/// The run planner's views of at most `limit` sources, starting after the id `after`.
pub fn source_views(
    rows: &Rows,
    cache: &TermsCache,
    after: Option<&SourceId>,
    limit: usize,
) -> Result<SourceViews, Unreadable> {
    let page = query::sources(rows, after, limit.min(PAGE_ROWS_MAX))?;
    let last = page.rows.last().map(|(source, _)| *source);
    let mut found = SourceViews { more_after: last.filter(|_| page.has_more), ..SourceViews::default() };
    for (source, row) in page.rows {
        found.add(rows, cache, source, &row)?;
    }
    Ok(found)
}

impl SourceViews {
    fn add(&mut self, rows: &Rows, cache: &TermsCache, source: SourceId, row: &SourceRow) -> Result<(), Unreadable> {
        match cache.get(&source, row.terms_version) {
            Some(terms) => self.sources.push(planned(rows, source, row, Arc::clone(terms))?),
            None => self.without_terms.push(without_terms(rows, source, row)?),
        }
        Ok(())
    }
}

fn without_terms(rows: &Rows, source: SourceId, row: &SourceRow) -> Result<WithoutTerms, Unreadable> {
    let running = rows.get::<Schedules>(&source)?.and_then(|schedule| schedule.seen.running);
    Ok(WithoutTerms { source, agent: row.facts.agent, terms_version: row.terms_version, running })
}

fn planned(
    rows: &Rows,
    source: SourceId,
    row: &SourceRow,
    terms: Arc<ValidatedPolicy>,
) -> Result<PlannedSource, Unreadable> {
    let schedule = schedule_now(rows, &source)?;
    let standing = match row {
        SourceRow { is_disabled: true, .. } => SourceStatus::Disabled,
        SourceRow { is_paused: true, .. } => SourceStatus::Paused,
        _ => SourceStatus::Active,
    };
    let asked = queued_manual_run(rows, &schedule)?;
    let view = SourceView {
        source,
        host_group: row.facts.host_group,
        terms,
        standing,
        registered: ClusterTimeMs(row.created_ms),
        last_success: last_success(rows, source)?,
        last_run: last_run(rows, source)?.or_else(|| last_run_from_schedule(&schedule, row)),
        failures: schedule.failures,
        not_before: None,
        request: asked.map(|(_, plan)| RunRequest { is_forced: plan.cause == RunCause::Forced }),
    };
    let running = match schedule.seen.running {
        Some(run) => rows.get::<Runs>(&run)?.map(|row| (run, row)),
        None => None,
    };
    let host_group_cap = rows.get::<HostGroups>(&row.facts.host_group)?.map(|group| group.cap);
    let (agent, seen, runs) = (row.facts.agent, schedule.seen, schedule.runs);
    Ok(PlannedSource { view, agent, seen, runs, asked, running, host_group_cap })
}

/// The newest snapshot that is protected and complete.
fn last_success(rows: &Rows, source: SourceId) -> Result<Option<LastSuccess>, Unreadable> {
    let mut after = None;
    for _ in 0..SNAPSHOTS_SEARCHED_MAX / SNAPSHOTS_PER_PAGE {
        let page = query::snapshots(rows, source, after, SNAPSHOTS_PER_PAGE)?;
        for (id, row) in &page.rows {
            if row.facts.is_complete && is_protected(rows, id, row)? {
                let cut_wall = row.facts.interval.map_or(row.committed_wall, |(earliest, _)| earliest);
                return Ok(Some(LastSuccess { cut: ClusterTimeMs(row.cut_ms), cut_wall }));
            }
        }
        match page.rows.last() {
            Some((_, last)) if page.has_more => after = Some(last.facts.sequence),
            _ => break,
        }
    }
    Ok(None)
}

/// The newest run that was started. Runs that were cancelled while queued do not count.
fn last_run(rows: &Rows, source: SourceId) -> Result<Option<LastRun>, Unreadable> {
    let mut after = None;
    loop {
        let page = query::runs(rows, source, after, RUNS_PER_PAGE)?;
        if let Some(run) = page.rows.iter().find(|(_, row)| row.started_ms.is_some()) {
            return started(rows, &run.1);
        }
        match page.rows.last() {
            Some((_, last)) if page.has_more => after = Some(last.ordinal),
            _ => return Ok(None),
        }
    }
}

/// Reconstructs the newest started run from the schedule state. This is needed when newer runs that never started have
/// pushed that run out of the run history. Otherwise its schedule period would be run again.
fn last_run_from_schedule(schedule: &ScheduleRow, row: &SourceRow) -> Option<LastRun> {
    let period = schedule.seen.period?;
    let started = ClusterTimeMs(schedule.succeeded_ms.unwrap_or(row.created_ms));
    let is_success = schedule.succeeded_period >= Some(period);
    let state = if is_success { Ended::Succeeded } else { Ended::Failed { ended: started } };
    Some(LastRun { period: Period(period), attempt: schedule.seen.attempt, started, state })
}

fn started(rows: &Rows, row: &RunRow) -> Result<Option<LastRun>, Unreadable> {
    let Some(started) = row.started_ms.map(ClusterTimeMs) else { return Ok(None) };
    let ended = ClusterTimeMs(row.finished_ms.unwrap_or(started.0));
    let state = match row.state {
        RunState::Queued | RunState::Started => Ended::Running,
        RunState::Finished(RunOutcome::Succeeded { .. }) => Ended::Succeeded,
        RunState::Finished(RunOutcome::Durable { snapshot }) => {
            let snapshot = rows.get::<Snapshots>(&snapshot)?;
            let is_protected = snapshot.is_some_and(|row| row.protected_ms.is_some());
            if is_protected { Ended::Succeeded } else { Ended::Failed { ended } }
        }
        RunState::Finished(RunOutcome::Failed { .. } | RunOutcome::Abandoned) => Ended::Failed { ended },
    };
    Ok(Some(LastRun { period: Period(row.plan.period), attempt: row.plan.attempt, started, state }))
}

/// The queued manual run.
fn queued_manual_run(rows: &Rows, schedule: &ScheduleRow) -> Result<Option<(RunId, RunPlan)>, Unreadable> {
    let Some(run) = schedule.queued else { return Ok(None) };
    let row = rows.get::<Runs>(&run)?;
    Ok(row.map(|row| (run, row.plan)).filter(|(_, plan)| plan.cause.is_by_hand()))
}
