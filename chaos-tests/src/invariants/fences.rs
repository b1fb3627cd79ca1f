//! A fenced writer never commits: once an epoch has been reported to any client, a head from an earlier epoch is
//! accepted only if it was already in flight (Kleppmann, "How to do distributed locking", 2016).

use std::collections::BTreeMap;

use strongroom_coordinator::state::{Rows, query};
use strongroom_core::id::SourceId;

use super::InvariantViolation;

/// Number of most recent heads checked at the end of a run.
const HEADS: usize = 1_000;

#[derive(Default)]
pub(crate) struct Fences {
    newest: u64,
    /// The epoch of each committed head, by sequence number.
    heads: BTreeMap<u64, u64>,
}

impl Fences {
    /// The newest epoch reported to any client.
    pub(crate) const fn newest(&self) -> u64 {
        self.newest
    }

    /// Records that a new epoch was reported to a client.
    pub(crate) fn opened(&mut self, epoch: u64) {
        self.newest = self.newest.max(epoch);
    }

    /// Records an acknowledged commit. `newest` is the value of [`Self::newest`] when the head was first sent.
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
