//! The coordinator cluster, which catalogues snapshots, schedules backups, applies policy, decides and tracks which
//! depots store the data, and manages failover.
//!
//! The members share one state machine through a replicated log. This crate never holds a record's content, a field's
//! value, the name of anything inside a source, or a depot's key. Its main modules are:
//!
//! - `state` is the state machine, `store` persists it, and `raft` is the replicated log.
//! - `member` combines those three, without using the network.
//! - `scheduler` plans backups, `policy` authorises requests, and `recovery` handles a lost quorum.
//! - `server` serves gRPC, and `daemon` is the program.
//!
//! The crate's `OVERVIEW.md` has the details.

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
