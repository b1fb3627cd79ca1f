//! Continuous protection: follows the transaction logs of sources, and writes their journals.
//!
//! ```text
//!   supervisor ─► follower: log ─► part under the host key ─► state ─► segment in the spool ─► acknowledge
//!                    ▲ control            │
//!                 snapshot ◄── absorbs ───┘
//! ```
//!
//! An *interval* is the journal from one snapshot, its *base*, to the next. It is saved locally in *parts*, and each
//! part is uploaded as a *segment*. A *mark* is a journal entry that confirms that the schema was unchanged up to that
//! point. No log position is acknowledged to the database server while a snapshot is taken. Afterwards the follower
//! reads the log again from that snapshot, so an interval never depends on the one before it. `state` and `interval`
//! make the decisions, and are pure.

mod control;
mod follower;
mod interval;
mod snapshot;
mod state;
mod store;
mod supervisor;
#[cfg(test)]
mod tests;

pub(super) use control::Control;
pub(super) use snapshot::SnapshotJournal;
pub(super) use supervisor::{Followers, refresh, supervise};
