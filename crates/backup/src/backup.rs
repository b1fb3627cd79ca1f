//! A backup: one capture, its packs, its manifest, and the cache's advance, in the one order that survives any crash.
//!
//! ```text
//!  capture ─► packs durable ─► pending ledger durable ─► manifest durable = committed ─► ledger, cache advance
//!                                        │
//!      next start: manifest there? ──────┴── yes: adopt the pending ledger, begin the cache anew · no: drop it
//! ```
//!
//! Nothing is acknowledged before the manifest is durable. An incomplete capture is committed as incomplete, never as
//! whole.

mod advance;
mod manifest;
mod health;
mod job;
mod snapshot_time;
mod preflight;
mod readopt;
mod blobs;

pub use job::{BackupError, BackupJob, BackupOutcome, backup, backup_telling, compare, disk_code};
pub use readopt::{Readoption, Remembered};
