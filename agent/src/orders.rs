//! Run orders from the coordinator: which runs this agent has accepted, and their results.
//!
//! ```text
//! leader ──StartRun, CallOffRun, EndNoted──► Follower ──events──► RunTable ──effects──► Runner starts, stops
//!        ◄──Hello, Progress, RunEnded, Alive──┘       ◄──results───┘ │
//!                                                                    └─ RunStore: one file, saved before each start
//! ```
//!
//! There are three guarantees:
//!
//! - A run starts at most once, even if either side restarts. It is saved before it starts, and the next process
//!   reports an unfinished run as lost.
//! - A result is sent on every stream until the leader has acknowledged it.
//! - Nothing waits for the network: runs continue while there is no leader.
//!
//! [`Runner`] performs the runs. [`RunTable`] is a pure state machine; only `order_stream` uses a socket.

mod run_table;
mod order_stream;
mod run_store;
mod wire;

#[cfg(test)]
mod tests;

pub use order_stream::{Dial, Follower, Host, JobHandler, RunHandle, Runner};
pub use run_store::{OrdersError, RunStore};
pub use run_table::{Effect, LeaderMessage, RUNS_MAX, RunCause, RunEnd, RunOrder, RunTable};

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::{LeaderMessage as Said, RunStore as Memory, RunTable as Book};
