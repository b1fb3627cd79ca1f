//! Members as processes, on one machine: the real program, real files, real sockets.
//!
//! Owns what stands around them: links between members, and from clients to members, that can be cut; processes that can
//! be killed and stopped, and whose clocks can be wrong; clients that write down what they were told, and plans drawn from a
//! seed. The plan replays from its number; what the processes make of it does not, since their time is the machine's.
//!
//! ```text
//!   member 1 ──► link 1→2 ──► member 2 ◄── link ◄── clients ──► history ──► oracle
//!        ▲                        │
//!        └───── link 2→1 ◄────────┘
//! ```

pub mod clients;
pub mod clocks;
pub mod cluster;
pub mod doorway;
pub mod link;
pub mod plan;
pub mod program;
pub mod wait;
pub mod wall_clock;
