//! The replicated state machine: a pure function from a log of commands to rows.
//!
//! It uses no clock, file, socket or randomness, so the same log gives the same rows, digest and answers on every member.
//!
//! ```text
//!   entry ──► Change ── reads ──► overlay ──► frozen layer ──► base (redb)
//!               │                    ▲            │
//!               └── writes, if the ──┘            └─ being flushed to the base
//!                   command is not rejected
//! ```
//!
//! A command takes effect completely or is rejected and writes nothing. An unreadable row stops the member, because an
//! answer from part of the state would make the members diverge. The cost of a command is bounded: by
//! `ROWS_WRITTEN_MAX` for most, and by [`catalog::packs::PACKS_LIVE_MAX`] for commits and receipts. No command carries
//! a class name, a record, the address of a protected system or a key in clear; the only secret is that of an
//! operator's authenticator.
//!
//! Each module below imports only those listed before it; a test enforces this.

pub mod base;
pub mod audit;
pub mod identity;
pub mod registry;
pub mod drills;
pub mod cluster;
pub mod enrolment;
pub mod catalog;
pub mod schedule;
pub mod query;
pub mod host_levels;
pub mod placement;
pub mod residency;
pub mod retention;
pub mod planning;
pub mod keys;
pub mod agent_tasks;
pub mod access;
pub mod command;
pub mod sensitive;
pub mod evidence;
pub mod request;
pub mod machine;
pub mod pending_rule;
mod compat;

pub use base::actor::{Actor, Decision, Sequence, Stamp, Verdict};
pub use base::configuration::Configuration;
pub use base::digest::StateDigest;
pub use base::layer::Layer;
pub use base::memory::MemoryBase;
pub use base::outcome::{Answer, Outcome, Refusal, ResourceKind};
pub use base::rows::{Base, Change, Key, RawRows, Rows, Table, Unreadable};
pub use command::Command;
#[doc(hidden)]
pub use compat::*;
pub use machine::{Frozen, Machine};
pub use request::Request;

#[cfg(test)]
mod tests;

#[cfg(test)]
pub(crate) use tests::sample_commands;
