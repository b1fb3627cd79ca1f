//! The coordinator's replicated state machine, which applies the commands in the Raft log to tables of key-value rows.
//!
//! It uses no clock, file, socket or randomness. So the same log gives every member the same rows, the same digest of
//! those rows, and the same answers to commands.
//!
//! Rows are held in four layers. A read searches them from top to bottom, and written rows move down through them:
//!
//! ```text
//!   layer          contents
//!   Change         the current command's writes; moved to the overlay unless the command is rejected
//!   overlay        earlier commands' writes that have not been flushed yet
//!   frozen layer   a previous overlay that is being flushed to the base
//!   base           the redb database
//! ```
//!
//! - A command either takes effect completely, or is rejected and writes nothing.
//! - An unreadable row stops the member, because an answer from part of the state would make the members diverge.
//! - A command's cost is bounded. Most write at most `ROWS_WRITTEN_MAX` rows. The bound for snapshot commits and
//!   receipts depends on [`catalog::packs::PACKS_LIVE_MAX`].
//! - No command contains a plaintext class name, record, key or address of a protected system. The only secret in any
//!   command is that of an operator's authenticator.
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
pub(crate) mod former_agents;
pub mod access;
pub mod command;
pub(crate) mod restrictions;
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
