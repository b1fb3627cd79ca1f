//! The journal of a continuous source: the transactions that were committed after a snapshot.
//!
//! ```text
//!   interval    = Start ( transaction | Mark )* Gap?
//!   transaction = Begin Change* Commit
//! ```
//!
//! An *interval* belongs to one base snapshot, and holds every transaction that is not in that snapshot, in commit
//! order. Replay therefore needs one snapshot and one interval. Consecutive intervals overlap by the transactions that
//! were committed while the later snapshot was taken.
//!
//! A transaction is a recovery point only if a [`Mark`] follows it. A transaction that is interrupted by a `Begin`, a
//! `Mark`, a `Gap` or the end of the interval is discarded: the agent was restarted while it was being read.
//!
//! An interval is stored in *parts*, each a run of whole entries: first as [`segment`]s, then as blobs of the next
//! snapshot. This crate is pure. `docs/spec/journal.md` specifies the bytes.
//!
//! `entry` has the types, `encoding` and `row` their bytes, and `id` the log positions.

mod encoding;
mod entry;
mod id;
mod row;
pub mod segment;

pub use encoding::{ENTRY_BYTES_MAX, Entries, EntryTooLarge, PART_BYTES_TARGET};
pub use entry::{Action, Change, Commit, Coverage, Entry, ForeignKey, Gap, Mark, Operation};
pub use id::{InvalidTransactionId, Position, TransactionId, Visibility};
pub use row::RowEncoder;

#[cfg(test)]
mod tests;
