//! Builds Merkle proofs from the audit log's rows.
//!
//! Maps a tree position to the row that holds its hash, and reads nothing else. The current rows can produce a proof
//! for any past size of the log, with at most a few hundred reads per tree level. The functions of
//! [`strongroom_core::audit`] take [`AuditHashes`] for both inclusion and consistency proofs.

use strongroom_core::audit::{
    AuditEvent, EventProof, HashSource, LeafIndex, ProofError, SignedCheckpoint, TileCoordinate, leaf_hash,
};
use strongroom_core::id::TreeHash;

use super::{AuditEvents, AuditTiles};
use crate::state::base::rows::{Rows, Unreadable};
use crate::state::base::tables;

/// Failure to read a hash of the audit log.
#[derive(Debug, thiserror::Error)]
pub enum HashUnreadable {
    /// The state rows can't be read.
    #[error(transparent)]
    Rows(#[from] Unreadable),
    /// The audit log does not reach this position yet.
    #[error("the audit log has no hash at level {}, place {} yet", .0.level, .0.index)]
    Absent(TileCoordinate),
}

/// Failure to build the inclusion proof of an event.
#[derive(Debug, thiserror::Error)]
pub enum EventUnproven {
    /// The state rows can't be read.
    #[error(transparent)]
    Rows(#[from] Unreadable),
    /// There is no such event.
    #[error("the audit log has no event {0} yet")]
    NoEvent(LeafIndex),
    /// The Merkle path from the event to the audit checkpoint's root can't be built.
    #[error(transparent)]
    Path(#[from] ProofError<HashUnreadable>),
}

/// Reads the Merkle tree's hashes from the rows of the state.
#[derive(Clone, Copy)]
pub struct AuditHashes<'a>(&'a Rows);

impl<'a> AuditHashes<'a> {
    /// Creates a hash source over these rows.
    pub const fn of(rows: &'a Rows) -> Self {
        Self(rows)
    }
}

impl HashSource for AuditHashes<'_> {
    type Error = HashUnreadable;

    fn node(&self, at: TileCoordinate) -> Result<TreeHash, HashUnreadable> {
        let found = if at.level == 0 {
            // Leaf hashes are computed from the events, which are stored anyway.
            self.0.get::<AuditEvents>(&LeafIndex(at.index))?.map(|bytes| leaf_hash(&bytes))
        } else {
            self.0.get::<AuditTiles>(&at)?
        };
        found.ok_or(HashUnreadable::Absent(at))
    }
}

/// Builds the proof that an event is included in the log that a checkpoint covers.
pub fn prove_event(rows: &Rows, leaf: LeafIndex, checkpoint: SignedCheckpoint) -> Result<EventProof, EventUnproven> {
    let bytes = rows.get::<AuditEvents>(&leaf)?.ok_or(EventUnproven::NoEvent(leaf))?;
    let malformed = |_| Unreadable::Malformed { table: tables::AUDIT_EVENTS };
    let event = AuditEvent::decode(&bytes).map_err(malformed)?;
    Ok(EventProof::prove(&AuditHashes::of(rows), leaf, event, checkpoint)?)
}
