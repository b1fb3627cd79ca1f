//! The coordinator cluster: catalogue, schedules, policy, placement, custody and failover.
//!
//! This crate contains the replicated log and its state machine. It never holds a record's content, a field's value,
//! the name of anything inside a source, or a depot's key.
//!
//! `state` is the state machine, and `store` persists it. `raft` is the log, and `member` combines the state machine,
//! the store and the log without using the network. `scheduler` plans backups, `policy` authorises requests, and
//! `recovery` handles a lost quorum. `server` serves gRPC, and `daemon` is the program. `OVERVIEW.md`, next to the
//! sources, has the details.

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
