//! Runs a backup in a crash-safe order: capture, packs, detection, manifest, then the cache update.
//!
//! ```text
//!  capture ─► packs durable ─► pending checkpoint durable ─► manifest durable = committed ─► update checkpoint, cache
//!                                        │
//!      next start: manifest exists? ─────┴── yes: adopt the pending checkpoint, reset the cache · no: drop it
//! ```
//!
//! Nothing is acknowledged before the manifest is durable. An incomplete capture is always committed as incomplete.

mod absorb;
mod advance;
mod manifest;
mod manifest_bases;
mod detection;
mod health;
mod incremental;
mod job;
mod log_readiness;
mod scan_plan;
mod scan_state;
mod snapshot_time;
mod preflight;
mod readopt;
mod blobs;
pub mod safety_snapshot;

pub use absorb::{ClosedInterval, OpenJournal};
pub(crate) use job::compare_with;
pub use job::{BackupError, BackupJob, BackupOutcome, backup, compare};
pub use log_readiness::{log_readiness, masked_refusal};
pub use manifest_bases::allow_delta_manifests;
pub use readopt::{Readoption, Remembered};
