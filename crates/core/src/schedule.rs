//! The scheduler: which sources run now, which wait and why, and which are overdue.
//!
//! ```text
//!   catalogue ──views──┐
//!   clock ─────now─────┼──► plan ──► Plan { start, queue, refused, missed, debts, overruns, next_wake_ms }
//!   operator ──caps────┘      │
//!                             └ each source is evaluated: ready │ waiting, with a reason and a time │ refused
//! ```
//!
//! This module is stateless. Each source's run history is passed in as a `SourceView`, and the leader writes the plan's
//! decisions to the Raft log before any run starts. If a leader fails, its plan is computed again.
//!
//! Two measures of time are kept separate. *Durations* (overdue time, backoff, run time) use cluster time. *Calendars*
//! (windows, blackouts and scheduled times, which are called *slots*) necessarily use the wall clock. A jump of the
//! wall clock can only make a run early or late:
//!
//! - The run for one period (one slot of the schedule) is started at most `attempts_max` times, and never again after a
//!   success.
//! - A source's period numbers only increase, so a clock that goes back repeats none of them.
//! - A clock that jumps ahead causes one run, and a count of the missed periods.
//! - A clock that was ahead and is corrected does not stall a source. Slots then count from the start of the source's
//!   last run, which is mapped to the corrected clock through cluster time.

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
