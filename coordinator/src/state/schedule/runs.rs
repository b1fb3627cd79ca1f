//! The tables of backup runs, which the scheduler starts and agents report on.
//!
//! The states of a run, and the commands that change them:
//!
//! ```text
//!   QueueRun ─► queued ──StartRun──► started ──FinishRun──► succeeded · durable · failed · abandoned
//!                  └────────────FinishRun (failed, abandoned)──────────────────────────┘
//! ```
//!
//! A *schedule period* lasts from one scheduled backup time to the next. Manual runs belong to no period. A *host
//! group* is the set of sources on one database host. Five rules apply:
//!
//! - A source has one run at a time.
//! - After a period's run has succeeded, no run starts for that period or an earlier one.
//! - A host group has a limit on concurrent runs. Forced runs may exceed it. So may the runs of a recovery set, which
//!   is a set of sources that are backed up together.
//! - A planned run does not start if the source's schedule state has changed since the planner read it.
//! - A run succeeds only if its snapshot is complete and *protected*: it has the copies that the backup policy
//!   requires.
//!
//! If the snapshot still lacks copies, the run ends as `durable` (captured), and no longer counts towards the host
//! group's limit. It counts as a success once the snapshot is protected.
//!
//! The tables keep each source's newest runs and all unfinished runs.

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};
use strongroom_core::id::{HostGroup, RunId, SnapshotId, SourceId};
pub use strongroom_model::runs::{self as result, RunOutcome};

use crate::state::base::context::Context;
use crate::state::base::counters::Counter;
use crate::state::base::outcome::{Fault, Refusal, ResourceKind, require};
use crate::state::base::rows::{Rows, Unreadable};
use crate::state::base::tables::tables;
use crate::state::catalog::heads::{SnapshotRow, Snapshots};
use crate::state::registry::sources::Sources;

pub mod commands;

/// Number of recent runs that are kept per source.
pub const RUNS_KEPT: u64 = 64;
/// Default limit of concurrent runs per host group, so that two backups do not load the same host.
pub const HOST_GROUP_CAP_DEFAULT: u16 = 1;

tables! {
    /// Runs.
    Runs = RUNS: RunId => RunRow;
    /// Runs of a source, the newest first.
    SourceRuns = SOURCE_RUNS: (SourceId, Reverse<u64>) => RunId;
    /// The schedule state of each source.
    Schedules = SCHEDULES: SourceId => ScheduleRow;
    /// The current and maximum number of concurrent runs of each host group.
    HostGroups = HOST_GROUPS: HostGroup => HostGroupRow;
}

/// The source, period, attempt and cause of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunPlan {
    /// The source.
    pub source: SourceId,
    /// The period of the source's schedule that the run is for.
    pub period: u64,
    /// The attempt number within the period, from 1.
    pub attempt: u32,
    /// The reason for the run.
    pub cause: RunCause,
}

impl RunPlan {
    /// Whether this plan matches `waiting`, the plan of a queued run, and so starts that run. Manual runs match by
    /// source and cause alone, because the requester can't know in which schedule period the run will start.
    fn starts_queued(&self, waiting: &Self) -> bool {
        let is_same_by_hand = self.cause.is_by_hand() && (self.source, self.cause) == (waiting.source, waiting.cause);
        self == waiting || is_same_by_hand
    }
}

/// Why a run is started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunCause {
    /// A new period of the source's schedule has begun.
    Schedule,
    /// An earlier attempt in the same schedule period failed.
    Retry,
    /// An operator requested the run.
    Manual,
    /// An operator requested the run, overriding blackout windows and concurrency limits.
    Forced,
}

impl RunCause {
    /// Whether an operator requested the run. Such a run belongs to no schedule period.
    pub const fn is_by_hand(self) -> bool {
        matches!(self, Self::Manual | Self::Forced)
    }
}

/// A run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunRow {
    /// The source.
    pub source: SourceId,
    /// The run's plan.
    pub plan: RunPlan,
    /// The run's ordinal among the runs of its source.
    pub ordinal: u64,
    /// The host group whose limit of concurrent runs this run counts against.
    pub host_group: HostGroup,
    /// The run's state.
    pub state: RunState,
    /// Cluster time at which the run was queued.
    pub queued_ms: u64,
    /// Cluster time at which the run started.
    pub started_ms: Option<u64>,
    /// Cluster time at which the run ended.
    pub finished_ms: Option<u64>,
    /// Bytes read so far.
    pub bytes: u64,
    /// Records read so far.
    pub records: u64,
}

impl RunRow {
    /// Whether the run is in progress.
    pub const fn is_running(&self) -> bool {
        matches!(self.state, RunState::Started)
    }
}

/// The state of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunState {
    /// The run is queued.
    Queued,
    /// The run is in progress.
    Started,
    /// The run has ended.
    Finished(RunOutcome),
}

/// The schedule state of a source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleRow {
    /// The fields that the planner reads. A planned run starts only if they have not changed since it was planned.
    pub seen: ScheduleSeen,
    /// The queued run.
    pub queued: Option<RunId>,
    /// The newest schedule period that has a successful run.
    pub succeeded_period: Option<u64>,
    /// Cluster time of the newest success.
    pub succeeded_ms: Option<u64>,
    /// Number of failed runs since the newest successful run.
    pub failures: u32,
    /// Total number of runs of the source.
    pub runs: u64,
    /// The newest run that ended as captured, with its snapshot still waiting for copies. Cleared once that snapshot is
    /// protected.
    pub durable: Option<DurableRun>,
}

/// A run whose snapshot was still waiting for copies when the run ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DurableRun {
    /// The snapshot.
    pub snapshot: SnapshotId,
    /// The schedule period that counts as successful once the snapshot is protected; `None` for a manual run.
    pub period: Option<u64>,
}

impl ScheduleRow {
    /// Counts the captured run in `self.durable` as a success if its snapshot has become protected. Returns whether the
    /// run was counted.
    fn credit_durable_run(&mut self, snapshot: Option<&SnapshotRow>) -> bool {
        let Some(protected_ms) = snapshot.and_then(|row| row.protected_ms) else { return false };
        let Some(durable) = self.durable.take() else { return false };
        self.succeeded_ms = self.succeeded_ms.max(Some(protected_ms));
        self.succeeded_period = self.succeeded_period.max(durable.period);
        self.failures = 0;
        true
    }
}

/// The schedule state of a source. A captured run counts as a success if its snapshot has become protected.
pub fn schedule_now(rows: &Rows, source: &SourceId) -> Result<ScheduleRow, Unreadable> {
    let mut schedule = rows.get::<Schedules>(source)?.unwrap_or_default();
    if let Some(durable) = schedule.durable {
        schedule.credit_durable_run(rows.get::<Snapshots>(&durable.snapshot)?.as_ref());
    }
    Ok(schedule)
}

/// Like [`schedule_now`], but within a command, and also increments the counter of successful runs.
fn schedule_of(cx: &mut Context<'_>, source: &SourceId) -> Result<ScheduleRow, Fault> {
    let mut schedule = cx.change.get::<Schedules>(source)?.unwrap_or_default();
    if let Some(durable) = schedule.durable
        && schedule.credit_durable_run(cx.change.get::<Snapshots>(&durable.snapshot)?.as_ref())
    {
        cx.count_up(Counter::RunsSucceeded)?;
    }
    Ok(schedule)
}

/// The part of the schedule state on which a plan is based.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleSeen {
    /// The newest schedule period for which a run was started.
    pub period: Option<u64>,
    /// The number of the newest attempt in the schedule period `period`.
    pub attempt: u32,
    /// The run in progress.
    pub running: Option<RunId>,
}

/// The current and maximum number of concurrent runs of a host group: the sources that share a database host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostGroupRow {
    /// Maximum number of concurrent runs.
    pub cap: u16,
    /// Number of runs in progress.
    pub running: u16,
}

impl Default for HostGroupRow {
    fn default() -> Self {
        Self { cap: HOST_GROUP_CAP_DEFAULT, running: 0 }
    }
}

/// Refuses unless a run with this plan may be queued or started now. Returns the source's host group.
fn require_due(cx: &Context<'_>, plan: &RunPlan, schedule: &ScheduleRow) -> Result<HostGroup, Fault> {
    let source = cx.need::<Sources>(&plan.source, ResourceKind::Source)?;
    require(!source.is_disabled, Refusal::Disabled)?;
    if !plan.cause.is_by_hand() {
        require(!source.is_paused, Refusal::Paused)?;
        require(schedule.succeeded_period.is_none_or(|over| plan.period > over), Refusal::PeriodOver)?;
        require(schedule.seen.period.is_none_or(|newest| plan.period >= newest), Refusal::PeriodOver)?;
        let is_next = schedule.seen.period != Some(plan.period) || plan.attempt > schedule.seen.attempt;
        require(is_next, Refusal::PlanStale)?;
    }
    Ok(source.facts.host_group)
}

/// Adds a run as its source's newest, and evicts the oldest beyond [`RUNS_KEPT`]. A run that is queued or in progress
/// is never evicted: the new run is refused instead.
fn admit(
    cx: &mut Context<'_>,
    run: RunId,
    plan: RunPlan,
    host_group: HostGroup,
    schedule: &mut ScheduleRow,
) -> Result<RunRow, Fault> {
    let ordinal = schedule.runs;
    if let Some(place) = ordinal.checked_sub(RUNS_KEPT).map(|place| (plan.source, Reverse(place))) {
        if let Some(forgotten) = cx.change.get::<SourceRuns>(&place)? {
            let is_open = [schedule.queued, schedule.seen.running].contains(&Some(forgotten));
            require(!is_open, Refusal::TooMany(ResourceKind::Run))?;
            cx.change.remove::<Runs>(&forgotten);
        }
        cx.change.remove::<SourceRuns>(&place);
    }
    schedule.runs = schedule.runs.saturating_add(1);
    cx.put::<SourceRuns>(&(plan.source, Reverse(ordinal)), &run)?;
    Ok(RunRow {
        source: plan.source,
        plan,
        ordinal,
        host_group,
        state: RunState::Queued,
        queued_ms: cx.now_ms,
        started_ms: None,
        finished_ms: None,
        bytes: 0,
        records: 0,
    })
}
