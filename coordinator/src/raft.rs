//! The replicated log: Raft consensus and its durable storage.
//!
//! This module wraps the `raft` crate. None of that crate's types, and no untyped term, index or member id, leaves this
//! directory. From outside, a Raft group takes events and produces effects. Inside, three rules hold:
//!
//! - **Persist before sending.** The order of a Ready iteration is enforced by types: messages that depend on a write
//!   are inaccessible in `ready` until the log has made that write durable.
//! - **Validate before stepping.** Every peer message passes `ingress` first, because several malformed or stale
//!   messages would make the crate panic.
//! - **One fdatasync per iteration.** Entries and hard state go to the [`log`] in one frame.
//!
//! ```text
//!  peers, proposals, ticks
//!           │
//!        ingress ──► RawNode ──► ready ──► messages of a leader ──────────► out
//!                       ▲           │
//!                   log cache       ├──► log: frame, fdatasync ──► other messages ──► out
//!                 (entries in       │
//!                    memory)        └──► committed entries ──► state machine
//! ```

pub mod group;
pub mod log;
pub mod membership;
pub mod timing;

mod frame;
mod ingress;
mod opened;
mod merge;
mod ready;
mod log_cache;
mod commit_rule;
mod trace;
mod wire;
#[cfg(test)]
mod tests;

pub use commit_rule::RegionNumbers;
pub use group::{Group, GroupConfig, Handler, Progress, ProposeError, RaftStatus, Role};
pub use ingress::Verdict;
pub use membership::{Change, Unchanged};
pub use opened::{Found, OpenedLog, ReadLog};
pub use timing::Timing;
pub use wire::{InvalidMessage, configuration_from_wire, configuration_to_wire, is_from_leader_or_candidate};

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::{InvalidMessage as Meaningless, ProposeError as Unproposed, RaftStatus as Standing};
