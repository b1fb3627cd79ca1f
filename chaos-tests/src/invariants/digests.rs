//! Members at the same log index have the same state digest (an incremental set hash, as in Bellare and Micciancio, "A
//! New Paradigm for Collision-Free Hashing", 1997). At the end of a run, each member's incrementally maintained digest
//! equals the digest recomputed from its state rows.

use std::collections::BTreeMap;

use strongroom_coordinator::id::LogIndex;
use strongroom_coordinator::member::Member;
use strongroom_coordinator::state::StateDigest;

use super::InvariantViolation;

/// Number of state rows hashed per batch.
const ROWS_PER_BATCH: usize = 4_096;

#[derive(Default)]
pub(super) struct Digests {
    by_index: BTreeMap<LogIndex, StateDigest>,
}

impl Digests {
    pub(super) fn observe(&mut self, host: usize, member: &Member) -> Result<(), InvariantViolation> {
        let machine = member.machine();
        let (index, digest) = (machine.position().index, machine.digest());
        let first = *self.by_index.entry(index).or_insert(digest);
        if first == digest {
            return Ok(());
        }
        Err(InvariantViolation::new("digests", format!("host {host} has {digest} at {index}, others {first}")))
    }

    /// Recomputes a member's state digest from all state rows, and compares it with the digest that the member
    /// maintains incrementally.
    pub(super) fn check_final(host: usize, member: &Member) -> Result<(), InvariantViolation> {
        let (kept, rows) = (member.machine().digest(), member.machine().rows());
        match rows.count_digest(ROWS_PER_BATCH) {
            Ok(counted) if counted == kept => Ok(()),
            Ok(counted) => {
                Err(InvariantViolation::new("digests", format!("the rows of host {host} have {counted}, not {kept}")))
            }
            Err(error) => {
                Err(InvariantViolation::new("digests", format!("the rows of host {host} can't be read: {error:?}")))
            }
        }
    }
}
