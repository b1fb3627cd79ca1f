//! The scheduler, which decides which runs the leader starts and cancels, and what it sends to agents.
//!
//! This module is pure: it has no socket, clock or thread, and `server::scheduler` drives it. Its inputs and outputs:
//!
//! ```text
//! stored sources ───► SourceCache ─┐                       ┌─► commands for the log (StartRun, FinishRun, PassTime)
//! agent heartbeats ─► Presence ────┼─► Scheduler::decide ──┼─► orders to agents (start, cancel)
//! clock readings ───► GroupTime ───┘                       └─► Outlook, a report of queued runs, overdue sources,
//!                                                              missed periods and overruns
//! ```
//!
//! The commands are only proposals: the state machine checks each one when applying it. So no run starts twice, even if
//! the leader has been replaced or its cache is outdated. A proposal with an unknown outcome is safe to retry, because
//! a run's id is derived from its source and that source's run count.
//!
//! The scheduler calls the planner in `core::schedule`, and adds three rules:
//!
//! - No run, scheduled or manual, starts while the source's agent is disconnected. The source waits and becomes
//!   overdue.
//! - A run whose agent has been silent for [`AGENT_LOST_MS`] is cancelled, so that it is retried. This applies even if
//!   the planner can't schedule the run's source. The run would otherwise count against the concurrency limits forever.
//! - A manually requested run waits while another run of its source is in progress.
//!
//! Nothing in the scheduler survives a leader change, and the queue of waiting runs is not stored in the cluster's
//! state. Agents report their active runs to the new leader, which computes the same queue again.

mod decide;
mod journal;
mod presence;
mod replacement;
mod source_cache;
mod time;

#[cfg(test)]
mod tests;

pub use decide::{Forecast, Order, Outlook, RunOrder, Scheduler, SchedulingResult};
pub use presence::{AGENT_AWAY_MS, AGENT_LOST_MS, ALIVE_EVERY_MS, ConnectedAgent, ConnectedAgents};
pub(crate) use source_cache::PAGE_SOURCES;
pub use source_cache::SourceCache;
pub use time::{GroupTime, QUIET};

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::{
    ConnectedAgent as Attending, ConnectedAgents as Attendance, SchedulingResult as Decided, SourceCache as Roll,
};
