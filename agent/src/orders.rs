//! Run orders from the coordinator: which runs this agent has accepted, and their results.
//!
//! ```text
//! leader ──StartRun, CallOffRun, EndNoted──► link ──events──► book ──effects──► Runner starts, stops
//!        ◄──Hello, Progress, RunEnded, Alive──┘   ◄──results───┘ │
//!                                                                └─ memory: one small file, saved before each start
//! ```
//!
//! There are three guarantees:
//!
//! - A run starts at most once, even if either side restarts. It is saved before it starts, and the next process
//!   reports an unfinished run as lost.
//! - A result is sent on every stream until the leader has acknowledged it.
//! - Nothing waits for the network: runs continue while there is no leader.
//!
//! [`Runner`] performs the runs. [`Book`] is a pure state machine; only `link` uses a socket.

mod book;
mod link;
mod memory;
mod wire;

#[cfg(test)]
mod tests;

pub use book::{Book, Effect, RUNS_MAX, RunCause, RunEnd, RunOrder, Said};
pub use link::{Dial, Follower, Host, JobHandler, RunHandle, Runner};
pub use memory::{Memory, OrdersError};
