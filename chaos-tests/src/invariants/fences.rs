//! A fenced writer never commits: once an upload epoch has been reported to any client, a manifest head from an earlier
//! epoch is accepted only if it was already in flight (Kleppmann, "How to do distributed locking", 2016).

use std::collections::BTreeMap;

use strongroom_coordinator::state::{Rows, query};
use strongroom_core::id::SourceId;

use super::InvariantViolation;

/// How many of the newest manifest heads are checked at the end of a simulation run.
const HEADS: usize = 1_000;

#[derive(Default)]
pub(crate) struct Fences {
    newest: u64,
    /// The upload epoch under which each manifest head was committed, by sequence number.
    heads: BTreeMap<u64, u64>,
}

impl Fences {
    /// The newest upload epoch reported to any client.
    pub(crate) const fn newest(&self) -> u64 {
        self.newest
    }

    /// Records that a new upload epoch was reported to a client.
    pub(crate) fn opened(&mut self, epoch: u64) {
        self.newest = self.newest.max(epoch);
    }

    /// Records that a manifest head was committed under the upload epoch `epoch`. `newest` is the value that
    /// [`Self::newest`] had when the client first sent the head.
    pub(crate) fn committed(&mut self, sequence: u64, epoch: u64, newest: u64) -> Result<(), InvariantViolation> {
        if epoch < newest {
            let seen = format!("head {sequence} came under epoch {epoch}, and {newest} had begun before it was sent");
            return Err(InvariantViolation::new("fences", seen));
        }
        match self.heads.insert(sequence, epoch) {
            None => Ok(()),
            Some(other) => Err(InvariantViolation::new(
                "fences",
                format!("two heads are number {sequence}, of epochs {other} and {epoch}"),
            )),
        }
    }

    pub(super) fn check_final(&self, rows: &Rows, source: SourceId) -> Result<(), InvariantViolation> {
        let listed = query::snapshots(rows, source, None, HEADS);
        let listed = listed.map_err(|error| InvariantViolation::new("fences", format!("{error:?}")))?.rows;
        let mut later = u64::MAX;
        for (_, row) in &listed {
            let (sequence, epoch) = (row.facts.sequence, row.epoch);
            if epoch > later || self.heads.get(&sequence).is_some_and(|known| *known != epoch) {
                return Err(InvariantViolation::new(
                    "fences",
                    format!("head {sequence} is of epoch {epoch}, the next of {later}"),
                ));
            }
            later = epoch;
        }
        let has = |sequence: &u64| listed.iter().any(|(_, row)| row.facts.sequence == *sequence);
        match self.heads.keys().next_back().filter(|newest| !has(newest)) {
            None => Ok(()),
            Some(lost) => {
                Err(InvariantViolation::new("fences", format!("head {lost} was taken, and is not in the chain")))
            }
        }
    }
}
