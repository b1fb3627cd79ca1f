//! The replicated log: Raft consensus and its durable storage.
//!
//! This module wraps the `raft` crate in an interface that takes events and produces effects. It exposes none of the
//! crate's types, and no term, index or member id as a bare integer.
//!
//! The crate's `RawNode` runs the protocol but does no I/O. It returns batches of work, each called a `Ready`: data to
//! write, messages to send and committed entries to apply. Three rules govern its use:
//!
//! - **Persist before sending.** The types in `ready` give no access to a message that depends on a write until that
//!   write is durable.
//! - **Validate peer messages first.** `ingress` checks each one, because several kinds of malformed or stale message
//!   would make the crate panic.
//! - **One fdatasync per batch.** The new entries, term, vote and commit index go to the [`log`] in one write, a
//!   *frame*.
//!
//! The flow of data:
//!
//! ```text
//!  peer messages, proposals, timer ticks
//!           │
//!        ingress ──► RawNode ──► ready ──► a leader's messages ───────────────────► peers
//!                       ▲           │
//!                   log cache       ├──► log: frame, fdatasync ──► other messages ──► peers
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
