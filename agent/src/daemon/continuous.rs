//! Continuous protection: copies each source's transaction log into a journal, to protect changes between snapshots.
//!
//! A supervisor starts a *follower* for each source, which reads the log in batches called *parts*. For each part, it:
//!
//! 1. saves the part locally, encrypted under the host key, for the next snapshot to absorb;
//! 2. saves its own state;
//! 3. writes the part to the spool as a *segment*, for upload;
//! 4. acknowledges the log position to the database server.
//!
//! An *interval* is the journal from one snapshot, its *base*, to the next. While a snapshot is taken, the backup stops
//! the follower from acknowledging positions (see `control`). Afterwards the follower reads the log again from that
//! snapshot, so an interval never depends on the one before it.
//!
//! A *mark* is a journal entry that confirms that the schema was unchanged up to that point.
//!
//! The modules `state`, `interval` and `loss` make the follower's decisions, and are pure.

mod control;
mod follower;
mod interval;
mod loss;
mod snapshot;
mod state;
mod store;
mod supervisor;
#[cfg(test)]
mod tests;

pub(super) use control::Control;
pub(super) use snapshot::SnapshotJournal;
pub(super) use supervisor::{Followers, refresh, supervise};
