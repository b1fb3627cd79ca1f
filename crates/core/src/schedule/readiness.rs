//! Decides whether one source is ready to run, must wait, or has a manual run request that must be refused. Concurrency
//! limits are applied later.

use super::due::{DueRun, due_now, next_due};
use super::retry::hold_ms;
use super::view::{Now, SourceStatus, SourceView};
use crate::contract::{Period, WindowState};
use crate::time::WallTime;

/// Why a run starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartReason {
    /// The source has never run.
    First,
    /// The scheduled time has been reached.
    Slot,
    /// Scheduled runs were missed, and this run replaces all of them.
    CatchUp,
    /// The previous attempt failed.
    Retry,
    /// A user requested the run.
    Manual,
}

/// Why a manual run is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The source is disabled.
    #[error("the source is disabled; enable it first")]
    Disabled,
    /// A run of the source is in progress.
    #[error("a run of the source is in progress; retry when it has finished")]
    AlreadyRunning,
    /// A blackout is in effect.
    #[error("the source is in a blackout; wait for its end, or force the run")]
    Blackout {
        /// The end of the blackout; unknown if it is too far away to be found.
        until: Option<WallTime>,
    },
}

/// Why a source is waiting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wait {
    Disabled,
    Paused,
    Running,
    NotDue,
    BackOff,
    OutsideWindows,
    Blackout,
}

/// Whether a source can start a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Readiness {
    Ready(DueRun),
    Waits(Wait),
    Refused(Refusal),
}

/// Decides whether one source can start a run.
pub(super) fn evaluate(view: &SourceView, now: &Now) -> Readiness {
    if view.request.is_some() {
        return manual(view, now);
    }
    let wait = match view.standing {
        _ if view.running().is_some() => Wait::Running,
        SourceStatus::Disabled => Wait::Disabled,
        SourceStatus::Paused => Wait::Paused,
        SourceStatus::Active => return planned(view, now),
    };
    Readiness::Waits(wait)
}

fn manual(view: &SourceView, now: &Now) -> Readiness {
    let second = now.second();
    let is_forced = view.request.is_some_and(|request| request.is_forced);
    if view.running().is_some() {
        return Readiness::Refused(Refusal::AlreadyRunning);
    }
    if view.standing == SourceStatus::Disabled {
        return Readiness::Refused(Refusal::Disabled);
    }
    let run_windows = view.terms.run_windows();
    if !is_forced && run_windows.at(second) == WindowState::Blackout {
        let until = run_windows.blackout_end(second).map(wall);
        return Readiness::Refused(Refusal::Blackout { until });
    }
    let grown = view.last_run.map_or(Period(0), |run| run.period.following());
    let period = Period::of_second(second).max(grown);
    Readiness::Ready(DueRun { period, attempt: 1, due: second, reason: StartReason::Manual })
}

fn planned(view: &SourceView, now: &Now) -> Readiness {
    let Some(due) = due_now(view, now) else { return Readiness::Waits(Wait::NotDue) };
    if hold_ms(view, now) > 0 {
        return Readiness::Waits(Wait::BackOff);
    }
    match view.terms.run_windows().at(now.second()) {
        WindowState::Open => Readiness::Ready(due),
        WindowState::OutsideWindows => Readiness::Waits(Wait::OutsideWindows),
        WindowState::Blackout => Readiness::Waits(Wait::Blackout),
    }
}

/// When a source will be ready, if its state does not change and no clock jumps. Concurrency limits may delay it
/// further.
pub(super) fn next_start(view: &SourceView, now: &Now) -> Option<i64> {
    if view.standing != SourceStatus::Active {
        return None;
    }
    let due = next_due(view, now)?;
    let hold_ms = hold_ms(view, now);
    let ready = if hold_ms > 0 { due.max(now.second_after(hold_ms)) } else { due };
    view.terms.run_windows().next_open(ready)
}

/// Converts Unix seconds to a wall clock time.
pub(super) const fn wall(second: i64) -> WallTime {
    WallTime(second.saturating_mul(1_000_000))
}
