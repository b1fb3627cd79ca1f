//! Replays an interval of the journal over its base snapshot.
//!
//! ```text
//!  intervals ─► locate ─► point ─┐
//!                                ├─► fold ─► edits, sorted by key ─► rebuild ─► class roots ─┬─► derived body + overlay
//!  base snapshot ────────────────┘           (spilled, encrypted)                            └─► check against a snapshot
//! ```
//!
//! An interval is read twice: once to find its confirmed transactions, and once to apply them. The rebuilt trees are
//! those that a backup would have built at that point, so their roots can be compared with any snapshot's.

mod error;
mod outline;
mod locate;
mod sorted;
mod edit;
mod table;
mod fold;
mod rebuild;
mod overlay;
mod derive;
mod sequences;
mod patch;
mod check;
mod summary;
mod key_changes;

pub use check::check_interval;
pub use derive::{Replayed, replay};
pub use error::ReplayError;
pub use key_changes::key_changes;
#[doc(hidden)]
pub use locate::data_time;
pub use locate::{Base, History, Point, StoredInterval, Target, common_time, locate};
pub use outline::{Parts, Transaction};
pub use overlay::{Layered, Overlay};
pub use patch::Patched;
pub(crate) use patch::Replacement;
#[doc(hidden)]
pub use sequences::advance_sequences;
pub use summary::{ClassCounts, IntervalSummary, RecordFilter, TransactionSummary, summarize};

#[cfg(test)]
mod tests;
