//! The commands that queue, start, report and finish runs, and set a host group's limit of concurrent runs.
//!
//! Each command is a compare-and-set, so the scheduler needs no client session to deduplicate retries: a repeated
//! command finds its change already made.

use serde::{Deserialize, Serialize};
use strongroom_core::features::FeatureLevel;
use strongroom_core::id::{HostGroup, RunId, SnapshotId};

use super::{
    DurableRun, HostGroupRow, HostGroups, RunCause, RunOutcome, RunPlan, RunRow, RunState, Runs, ScheduleRow,
    ScheduleSeen, Schedules, admit, require_due, schedule_of,
};
use crate::state::base::context::Context;
use crate::state::base::counters::Counter;
use crate::state::base::effect::{Audited, Effect, Retry};
use crate::state::base::outcome::{Answer, ApplyResult, Fault, Refusal, ResourceKind, require};
use crate::state::catalog::heads::Snapshots;
use crate::state::catalog::retention::tracking;
use crate::state::registry::contracts::Contracts;
use crate::state::registry::settings::Features;
use crate::state::schedule::runs::result::RunResult;

/// Queues a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueRun {
    /// The run.
    pub run: RunId,
    /// The run's plan.
    pub plan: RunPlan,
}

/// Starts a queued run or a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartRun {
    /// The run.
    pub run: RunId,
    /// The run's plan.
    pub plan: RunPlan,
    /// The schedule state that the planner read.
    pub seen: ScheduleSeen,
}

/// Reports a run's progress. The counts never decrease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportRun {
    /// The run.
    pub run: RunId,
    /// Bytes read so far.
    pub bytes: u64,
    /// Records read so far.
    pub records: u64,
}

/// Ends a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinishRun {
    /// The run.
    pub run: RunId,
    /// The run's outcome.
    pub outcome: RunOutcome,
}

/// Sets a host group's limit of concurrent runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetHostGroupCap {
    /// The host group.
    pub host_group: HostGroup,
    /// The limit, at least 1.
    pub cap: u16,
}

impl Effect for QueueRun {
    fn audited(&self) -> Option<Audited> {
        // Only an operator's request for a run is a privileged action, so runs that the scheduler queues are not
        // audited.
        match self.plan.cause {
            RunCause::Schedule | RunCause::Retry => None,
            RunCause::Manual => Some(Audited::new("run.request", &self.run)),
            RunCause::Forced => Some(Audited::new("run.force", &self.run)),
        }
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        cx.need_none::<Runs>(&self.run, ResourceKind::Run)?;
        let mut schedule = schedule_of(cx, &self.plan.source)?;
        let host_group = require_due(cx, &self.plan, &schedule)?;
        require(schedule.queued.is_none(), Refusal::Busy)?;
        let row = admit(cx, self.run, self.plan, host_group, &mut schedule)?;
        schedule.queued = Some(self.run);
        cx.count_up(Counter::RunsQueued)?;
        cx.put::<Runs>(&self.run, &row)?;
        cx.put::<Schedules>(&self.plan.source, &schedule)?;
        Ok(Answer::Applied)
    }
}

impl Effect for StartRun {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("run.start", &self.run))
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let mut schedule = schedule_of(cx, &self.plan.source)?;
        require(schedule.seen.running.is_none(), Refusal::Busy)?;
        require(schedule.seen == self.seen, Refusal::PlanStale)?;
        let host_group = require_due(cx, &self.plan, &schedule)?;
        let mut group = cx.change.get::<HostGroups>(&host_group)?.unwrap_or_default();
        let is_forced = self.plan.cause == RunCause::Forced;
        if !is_forced && group.running >= group.cap {
            // The sources of a recovery set must start together, so they may exceed the host group's limit.
            let policy = cx.change.get::<Contracts>(&self.plan.source)?;
            require(policy.is_some_and(|policy| policy.contract().set.is_some()), Refusal::HostGroupFull)?;
        }
        let mut row = match cx.change.get::<Runs>(&self.run)? {
            Some(row) => {
                require(
                    self.plan.starts_queued(&row.plan) && row.state == RunState::Queued,
                    Refusal::Exists(ResourceKind::Run),
                )?;
                cx.count_down(Counter::RunsQueued)?;
                schedule.queued = None;
                row
            }
            None => admit(cx, self.run, self.plan, host_group, &mut schedule)?,
        };
        row.plan = self.plan;
        row.state = RunState::Started;
        row.host_group = host_group;
        row.started_ms = Some(cx.now_ms);
        group.running = group.running.saturating_add(1);
        schedule.seen.running = Some(self.run);
        if !self.plan.cause.is_by_hand() {
            schedule.seen.period = Some(self.plan.period);
            schedule.seen.attempt = self.plan.attempt;
        }
        cx.count_up(Counter::RunsRunning)?;
        cx.put::<HostGroups>(&host_group, &group)?;
        cx.put::<Runs>(&self.run, &row)?;
        cx.put::<Schedules>(&self.plan.source, &schedule)?;
        Ok(Answer::Applied)
    }
}

impl Effect for ReportRun {
    fn audited(&self) -> Option<Audited> {
        None
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let mut row = cx.need::<Runs>(&self.run, ResourceKind::Run)?;
        require(row.is_running(), Refusal::Changed(ResourceKind::Run))?;
        row.bytes = row.bytes.max(self.bytes);
        row.records = row.records.max(self.records);
        cx.put::<Runs>(&self.run, &row)?;
        Ok(Answer::Applied)
    }
}

impl Effect for FinishRun {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("run.finish", &self.run))
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let mut row = cx.need::<Runs>(&self.run, ResourceKind::Run)?;
        if let RunState::Finished(before) = row.state {
            // A retry must report the same outcome.
            require(is_same(before, self.outcome), Refusal::Changed(ResourceKind::Run))?;
            return Ok(Answer::Applied);
        }
        let mut schedule = schedule_of(cx, &row.source)?;
        let outcome = match row.state {
            RunState::Queued => {
                let is_no_success = matches!(self.outcome, RunOutcome::Failed { .. } | RunOutcome::Abandoned);
                require(is_no_success, Refusal::Changed(ResourceKind::Run))?;
                schedule.queued = None;
                cx.count_down(Counter::RunsQueued)?;
                self.outcome
            }
            RunState::Started | RunState::Finished(_) => {
                let outcome = recorded_outcome(cx, &row, self.outcome)?;
                let mut group = cx.change.get::<HostGroups>(&row.host_group)?.unwrap_or_default();
                group.running = group.running.saturating_sub(1);
                cx.put::<HostGroups>(&row.host_group, &group)?;
                schedule.seen.running = None;
                update_schedule(cx, &row.plan, outcome, &mut schedule)?;
                cx.count_down(Counter::RunsRunning)?;
                tracking::run_ended(cx, row.source, row.started_ms.unwrap_or(cx.now_ms), snapshot_of(outcome))?;
                outcome
            }
        };
        row.state = RunState::Finished(outcome);
        row.finished_ms = Some(cx.now_ms);
        if cx.change.get::<Features>(&())?.unwrap_or_default() >= FeatureLevel::DRILLS {
            cx.audit(RunResult { source: row.source, run: self.run, outcome }.event());
        }
        cx.put::<Runs>(&self.run, &row)?;
        cx.put::<Schedules>(&row.source, &schedule)?;
        Ok(Answer::Applied)
    }
}

/// Whether two outcomes are the same, ignoring whether the snapshot was protected when each was reported.
fn is_same(before: RunOutcome, now: RunOutcome) -> bool {
    snapshot_of(before).map_or(before == now, |snapshot| snapshot_of(now) == Some(snapshot))
}

const fn snapshot_of(outcome: RunOutcome) -> Option<SnapshotId> {
    match outcome {
        RunOutcome::Succeeded { snapshot } | RunOutcome::Durable { snapshot } => Some(snapshot),
        RunOutcome::Failed { .. } | RunOutcome::Abandoned => None,
    }
}

/// The outcome to record. A run with a snapshot has succeeded if the snapshot is protected, and is otherwise captured
/// (`Durable`).
fn recorded_outcome(cx: &Context<'_>, run: &RunRow, outcome: RunOutcome) -> Result<RunOutcome, Fault> {
    let Some(snapshot) = snapshot_of(outcome) else { return Ok(outcome) };
    let row = cx.need::<Snapshots>(&snapshot, ResourceKind::Snapshot)?;
    require(row.source == run.source, Refusal::Missing(ResourceKind::Snapshot))?;
    require(row.facts.is_complete, Refusal::Incomplete)?;
    let is_protected = row.protected_ms.is_some();
    Ok(if is_protected { RunOutcome::Succeeded { snapshot } } else { RunOutcome::Durable { snapshot } })
}

/// Updates the schedule state with the outcome of a run that was in progress.
fn update_schedule(
    cx: &mut Context<'_>,
    plan: &RunPlan,
    outcome: RunOutcome,
    schedule: &mut ScheduleRow,
) -> Result<(), Fault> {
    let period = (!plan.cause.is_by_hand()).then_some(plan.period);
    match outcome {
        RunOutcome::Succeeded { .. } => {
            cx.count_up(Counter::RunsSucceeded)?;
            schedule.succeeded_ms = Some(cx.now_ms);
            schedule.failures = 0;
            schedule.succeeded_period = schedule.succeeded_period.max(period);
        }
        RunOutcome::Durable { snapshot } => schedule.durable = Some(DurableRun { snapshot, period }),
        RunOutcome::Failed { .. } | RunOutcome::Abandoned => {
            cx.count_up(Counter::RunsFailed)?;
            schedule.failures = schedule.failures.saturating_add(1);
        }
    }
    Ok(())
}

impl Effect for SetHostGroupCap {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("host-group.cap", &self.host_group))
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let cap = self.cap.max(1);
        let group = cx.change.get::<HostGroups>(&self.host_group)?.unwrap_or_default();
        cx.put::<HostGroups>(&self.host_group, &HostGroupRow { cap, ..group })?;
        Ok(Answer::Applied)
    }
}
