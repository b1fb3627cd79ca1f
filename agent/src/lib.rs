//! The agent: runs next to a source, takes its snapshots, and uploads them to depots.
//!
//! The path of a snapshot, from the coordinator's order to its commit at the coordinator:
//!
//! ```text
//! orders ─► backup ─► spool ─► uploader ─► depots
//!    ▲                             │
//!    └──────── coordinator ◄── commit
//! ```
//!
//! The backup engine is `strongroom-backup`. An agent encrypts all data that leaves its host. It can neither decrypt
//! nor delete what it has uploaded.

pub mod hooks;
pub mod shipper;
pub mod spool;
pub mod sets;
pub mod group;
pub mod uploader;
pub mod orders;
pub mod cached_policies;
pub mod daemon;
pub mod embedded;
mod compat;
mod codes;

#[doc(hidden)]
pub use compat::*;
pub use strongroom_agent_state::{folder, history, host_key, registered, report, standby};
