//! Runs a coordinator cluster as local processes, to test the real binary, files and sockets under faults.
//!
//! - Member processes can be killed, paused or given a wrong clock.
//! - Every connection to a member goes through a *link*: a TCP proxy that a test can cut.
//! - Clients record their operations in a *history*, which the `oracle` module checks for linearizability.
//! - A *fault plan* is a sequence of faults generated from a seed. The seed reproduces the plan but not the processes'
//!   behaviour, because they run in real time.
//!
//! The connections in a cluster of two members:
//!
//! ```text
//! member 1 ──► link 1→2 ──► member 2 ◄── link ◄── clients ──► history ──► oracle
//!     ▲                        │
//!     └───── link 2→1 ◄────────┘
//! ```

pub mod clients;
pub mod clocks;
pub mod cluster;
pub mod dialer;
pub mod link;
pub mod plan;
pub mod program;
pub mod wait;
pub mod wall_clock;

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::dialer as doorway;
