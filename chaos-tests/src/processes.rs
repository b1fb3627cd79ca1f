//! Runs a cluster as local processes, with the real binary, files and sockets.
//!
//! The harness provides TCP proxies (links) between members and from clients to members, which can be cut; processes
//! that can be killed, paused or given a wrong clock; clients that record a history; and fault plans generated from a
//! seed. The seed reproduces the plan but not the processes' behaviour, because they run in real time.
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
