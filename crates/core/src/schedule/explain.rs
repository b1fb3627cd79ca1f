//! Explains to a user why a source is not running, and when it will.

use std::fmt;

use super::due::missed;
use super::plan::{OverdueTime, debt};
use super::readiness::{Readiness, Refusal, StartReason, Wait, evaluate, next_start, wall};
use super::view::{Now, SourceView};
use crate::id::SourceId;
use crate::time::WallTime;

/// Why a source's backup is or is not running, and when its next run can start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explanation {
    /// The source.
    pub source: SourceId,
    /// Why the source is or is not running.
    pub because: ScheduleReason,
    /// The earliest start of the next run, to the second, if nothing changes until then. Concurrency limits may delay
    /// it. `None` if the source is not active, or if no open window is found.
    pub next_start: Option<WallTime>,
    /// How overdue the source is.
    pub debt: Option<OverdueTime>,
    /// The number of scheduled runs that were missed since the last run.
    pub missed_count: u64,
}

/// Why a source is or is not running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScheduleReason {
    /// The source is ready. If it does not start, other sources are ahead of it in the plan's queue.
    Ready(StartReason),
    /// A requested manual run is refused.
    Refused(Refusal),
    /// A run is in progress.
    Running,
    /// The source is disabled.
    Disabled,
    /// The source is paused.
    Paused,
    /// The next scheduled time has not been reached.
    NotDue,
    /// The last attempt failed, or the agent requested a delay.
    BackOff,
    /// A run is due, but the current time is outside the policy's run windows.
    OutsideWindows,
    /// A run is due, but a blackout is in effect.
    Blackout,
}

impl fmt::Display for ScheduleReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = match self {
            Self::Ready(StartReason::First) => "ready: it was never run",
            Self::Ready(StartReason::Slot) => "ready: its scheduled time has come",
            Self::Ready(StartReason::CatchUp) => "ready: scheduled runs were missed",
            Self::Ready(StartReason::Retry) => "ready: the previous attempt failed",
            Self::Ready(StartReason::Manual) => "ready: a run was requested",
            Self::Refused(refusal) => return write!(f, "refused: {refusal}"),
            Self::Running => "a run is in progress",
            Self::Disabled => "the source is disabled",
            Self::Paused => "the source is paused",
            Self::NotDue => "the next run is not due yet",
            Self::BackOff => "waiting to retry after a failure",
            Self::OutsideWindows => "due, but no backup window is open",
            Self::Blackout => "due, but a blackout is in effect",
        };
        f.write_str(words)
    }
}

/// Explains one source's state, by the same rules as [`plan`](super::plan()).
pub fn explain(view: &SourceView, now: Now) -> Explanation {
    let readiness = evaluate(view, &now);
    let is_asked = matches!(readiness, Readiness::Ready(due) if due.reason == StartReason::Manual);
    let start = if is_asked { Some(now.second()) } else { next_start(view, &now) };
    Explanation {
        source: view.source,
        because: because(readiness),
        next_start: start.map(wall),
        debt: debt(view, &now),
        missed_count: missed(view, &now).map_or(0, |(_, _, count)| count),
    }
}

const fn because(readiness: Readiness) -> ScheduleReason {
    match readiness {
        Readiness::Ready(due) => ScheduleReason::Ready(due.reason),
        Readiness::Refused(refusal) => ScheduleReason::Refused(refusal),
        Readiness::Waits(Wait::Disabled) => ScheduleReason::Disabled,
        Readiness::Waits(Wait::Paused) => ScheduleReason::Paused,
        Readiness::Waits(Wait::Running) => ScheduleReason::Running,
        Readiness::Waits(Wait::NotDue) => ScheduleReason::NotDue,
        Readiness::Waits(Wait::BackOff) => ScheduleReason::BackOff,
        Readiness::Waits(Wait::OutsideWindows) => ScheduleReason::OutsideWindows,
        Readiness::Waits(Wait::Blackout) => ScheduleReason::Blackout,
    }
}
