//! The coordinator cluster: catalogue, schedules, policy, placement, custody and failover.
//!
//! This crate contains the replicated log and its state machine. It never holds a record's content, a field's value,
//! the name of anything inside a source, or a depot's key. `OVERVIEW.md`, next to the sources, shows how the parts fit
//! together.

pub mod daemon;
pub mod id;
pub mod member;
pub mod raft;
pub mod policy;
pub mod scheduler;
pub mod recovery;
pub mod server;
pub mod state;
pub mod store;
pub mod portable;
mod codes;
