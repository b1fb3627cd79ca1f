//! The scheduler, which decides which runs the leader starts and cancels, and what it sends to agents.
//!
//! ```text
//! rows ─pages─► SourceCache ─┐
//! heartbeats ────► Presence ─┼──► Scheduler::decide ──► commands (StartRun, FinishRun, PassTime)
//! clocks ───────► GroupTime ─┘            │         └─► orders to agents (start, cancel)
//!                                  core::schedule   └─► outlook: queue, overdue sources, missed periods, overruns
//! ```
//!
//! This module is pure: it has no socket, clock or thread, and `server::scheduler` drives it. Its decisions are only
//! proposals. Each is checked against the state when it is applied, so a deposed leader, or a leader with outdated
//! cached sources, starts no run twice. A run's id is derived from its source and that source's run count, so a
//! proposal with an unknown outcome can be retried.
//!
//! The scheduler adds three rules to those of the planner in `core::schedule`:
//!
//! - A source whose agent is disconnected is not started, by schedule or manually. It waits and becomes overdue.
//! - A run whose agent has been silent for [`AGENT_LOST_MS`] is cancelled, so that it is retried. This includes runs of
//!   sources that can't be planned, which would otherwise count against the concurrency caps forever.
//! - A manually requested run waits while another run of its source is in progress.
//!
//! Runs that wait for others are not stored in the state: `Outlook` lists them, and a new leader computes the same
//! queue. Nothing here survives a leader change; agents report their active runs again.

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
