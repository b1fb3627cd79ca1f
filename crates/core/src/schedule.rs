//! The scheduler: decides which sources start a backup now, which wait and why, and which are overdue.
//!
//! This module is stateless. Its function `plan` takes the current time, the operator's concurrency limits, and a
//! `SourceView` with each source's run history. It classifies each source as ready, waiting (with a reason and a time)
//! or refused. The resulting `Plan` lists:
//!
//! - the runs to start, to queue and to refuse;
//! - missed runs, overdue sources, and runs that are taking too long;
//! - when to plan again.
//!
//! The coordinator's leader writes these decisions to the Raft log before any run starts. If the leader fails, the plan
//! is computed again.
//!
//! Durations (overdue time, backoff, run time) use cluster time. Calendar rules (scheduled times, backup windows and
//! blackouts) have to use the wall clock. A scheduled time is called a *slot*, and the number that identifies its run
//! is a *period*. A jump of the wall clock can only make a run early or late:
//!
//! - Each period's run is attempted at most `attempts_max` times, and never again after a success.
//! - If the clock goes back, no period is repeated, because a source's period numbers only increase.
//! - If the clock jumps ahead, one run starts. The skipped periods are counted as missed.
//! - If a clock that was ahead is set right, the source's last run seems to be in the future. The source does not stall
//!   until that time. The scheduler uses cluster time to work out when the run really started, and resumes with the
//!   slots after that.

mod caps;
mod due;
mod explain;
mod readiness;
mod plan;
mod retry;
mod sets;
mod rank;
mod view;

#[cfg(test)]
mod tests;

pub use caps::{Caps, QueueReason};
pub use explain::{Explanation, ScheduleReason, explain};
pub use plan::{Missed, OverdueTime, Overrun, Plan, Queued, Refused, StartRun, WAKE_MS_MAX, plan};
pub use rank::STARVING_MS;
pub use readiness::{Refusal, StartReason};
pub use retry::backoff_ms;
pub use view::{HostGroup, LastRun, LastSuccess, Now, RunRequest, RunState, SourceStatus, SourceView};

pub use crate::contract::Period;

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::{OverdueTime as Debt, ScheduleReason as Because, SourceStatus as Standing};
