//! Masks the personal data of erased records in snapshots that are read.
//!
//! ```text
//!   list of erasures ─► Eraser ─► the records, their row versions and their change log entries ─► patched snapshot
//! ```
//!
//! The stored records are verified as they are read, and then masked. Readers see only the patched snapshot.

mod class;
mod eraser;
mod logs;
mod record;
mod trace;
mod unique;

pub use eraser::{Eraser, Reading};
pub use record::{ErasedRecord, Erasure, decrypt_epoch_layer, needs_epoch_key};
pub use trace::{Sighting, Trace};
