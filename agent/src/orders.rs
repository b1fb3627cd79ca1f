//! Receives the leader's orders to start or cancel runs, and reports each run's result to the leader.
//!
//! `Follower` (in `order_stream`) keeps a stream open to the leader, and is the only part that uses a socket.
//! [`RunTable`], a pure state machine, decides what to do. [`Runner`] performs the runs. The messages between them:
//!
//! ```text
//! leader ──StartRun, CallOffRun, EndNoted──► Follower ──events──► RunTable ──effects──► Runner starts, stops
//!        ◄──Hello, Progress, RunEnded, Alive──┘       ◄──results───┘ │
//!                                                                    └─ RunStore: one file, saved before each start
//! ```
//!
//! There are three guarantees:
//!
//! - A run starts at most once, even if the agent or the leader restarts. The agent saves each run before starting it.
//!   After a restart, the agent reports unfinished runs as lost.
//! - A result is sent again after every reconnection, until the leader has acknowledged it (`EndNoted`).
//! - Nothing waits for the network: runs continue while there is no leader.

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
