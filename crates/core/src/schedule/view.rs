//! The planner's input: the time, and the catalogue's state of each source.

use std::sync::Arc;

use crate::contract::{Period, ValidatedPolicy, WindowState, wall_seconds};
use crate::id::SourceId;
use crate::time::{ClusterTimeMs, WallTime};

pub use crate::id::HostGroup;

/// The current time, as cluster time and on the wall clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Now {
    /// Cluster time, for durations.
    pub accrued: ClusterTimeMs,
    /// The wall clock, for evaluating scheduled times, run windows and blackouts.
    pub wall: WallTime,
}

impl Now {
    /// Seconds since 1970 by the wall clock.
    pub(super) fn second(&self) -> i64 {
        wall_seconds(self.wall)
    }

    /// Maps an earlier cluster time to a second on the wall clock, as that clock is currently set.
    pub(super) fn wall_second_of(&self, earlier: ClusterTimeMs) -> i64 {
        let ago_us = micros(self.accrued.since(earlier));
        wall_seconds(WallTime(self.wall.0.saturating_sub(ago_us)))
    }

    /// The wall clock time `ms` from now, rounded up to a whole second.
    pub(super) fn second_after(&self, ms: u64) -> i64 {
        let wall_us = self.wall.0.saturating_add(micros(ms)).saturating_add(999_999);
        wall_seconds(WallTime(wall_us))
    }
}

fn micros(ms: u64) -> i64 {
    i64::try_from(ms).unwrap_or(i64::MAX).saturating_mul(1000)
}

/// The scheduler's input for one source: its policy and run history, from the coordinator's catalog.
#[derive(Clone, Debug)]
pub struct SourceView {
    /// The source.
    pub source: SourceId,
    /// The database host or hosts that the source shares with other sources, for concurrency limits.
    pub host_group: HostGroup,
    /// The validated backup policy.
    pub terms: Arc<ValidatedPolicy>,
    /// Whether the source is active, paused or disabled.
    pub standing: SourceStatus,
    /// When the source was registered. Until a run succeeds, the RPO is measured from this time.
    pub registered: ClusterTimeMs,
    /// The newest protected, complete snapshot.
    pub last_success: Option<LastSuccess>,
    /// The newest run, whether manual or scheduled.
    pub last_run: Option<LastRun>,
    /// Failures since the last success.
    pub failures: u32,
    /// The earliest time for the next attempt, for example because the agent requested a delay or is unavailable.
    pub not_before: Option<ClusterTimeMs>,
    /// A pending request for a manual run.
    pub request: Option<RunRequest>,
}

/// Whether a source may run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SourceStatus {
    /// The source runs according to its backup policy.
    Active,
    /// The source runs only on request.
    Paused,
    /// The source never runs.
    Disabled,
}

/// The last successful run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastSuccess {
    /// The snapshot time, in cluster time.
    pub cut: ClusterTimeMs,
    /// The snapshot time on the wall clock, for display.
    pub cut_wall: WallTime,
}

/// A source's most recently started run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastRun {
    /// The schedule period that the run belongs to.
    pub period: Period,
    /// The attempt number within the run's schedule period: 1 for the first attempt, higher for retries.
    pub attempt: u32,
    /// When the run started.
    pub started: ClusterTimeMs,
    /// The run's outcome so far.
    pub state: RunState,
}

/// The state of a run. A run with an incomplete snapshot counts as failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunState {
    /// In progress, or not known to have ended.
    Running,
    /// Ended with a protected, complete snapshot.
    Succeeded,
    /// Ended without a protected, complete snapshot.
    Failed {
        /// When the run ended.
        ended: ClusterTimeMs,
    },
}

/// A request for a manual run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RunRequest {
    /// Whether the run ignores concurrency limits and blackouts.
    pub is_forced: bool,
}

impl SourceView {
    /// The name of the source's recovery set.
    pub fn set(&self) -> Option<&str> {
        self.terms.contract().set.as_ref().map(|set| set.name.as_str())
    }

    /// Whether the source is active, within its windows and outside its blackouts.
    pub fn may_run_at(&self, now: &Now) -> bool {
        self.standing == SourceStatus::Active && self.terms.run_windows().at(now.second()) == WindowState::Open
    }

    /// The run in progress, if any.
    pub(super) fn running(&self) -> Option<&LastRun> {
        self.last_run.as_ref().filter(|run| run.state == RunState::Running)
    }

    /// Milliseconds since the newest snapshot time, or since registration if there is no snapshot.
    pub(super) fn age_ms(&self, now: &Now) -> u64 {
        now.accrued.since(self.last_success.map_or(self.registered, |success| success.cut))
    }

    /// Milliseconds since the source's last run started, or since the source was registered if that is later.
    pub(super) fn idle_ms(&self, now: &Now) -> u64 {
        now.accrued.since(self.last_run.map_or(self.registered, |run| run.started.max(self.registered)))
    }
}
