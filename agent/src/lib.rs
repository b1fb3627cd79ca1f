//! The agent: runs beside a source, takes its snapshots, and uploads them to depots.
//!
//! ```text
//!  orders ─► backup ─► spool ─► courier ─► depots
//!    ▲                             │
//!    └──────── coordinator ◄── commit
//! ```
//!
//! The backup engine is `strongroom-backup`. An agent encrypts what leaves its host, can't decrypt it, and has no way to
//! delete it.

pub mod registered;
pub mod host_key;
pub mod folder;
pub mod history;
pub mod hooks;
pub mod spool;
pub mod sets;
pub mod standby;
pub mod group;
pub mod courier;
pub mod orders;
pub mod promises;
pub mod report;
pub mod daemon;
pub mod embedded;
mod moved;

pub use moved::{
    backup, cache, capture, comparison, engine, files, fingerprint, integrity, ledger, live, pace, partial, postgres,
    profile, repository, restore, sample, shipment, source, sqlite, target, view,
};
