//! A writer that was fenced off never commits: once somebody was told of an epoch, no head of an earlier one is taken that
//! was not under way by then (Kleppmann, "How to do distributed locking", 2016).

use std::collections::BTreeMap;

use strongroom_coordinator::state::{Rows, query};
use strongroom_core::id::SourceId;

use super::Broken;

/// Heads that are looked at in the end, the newest of them.
const HEADS: usize = 1_000;

#[derive(Default)]
pub(crate) struct Fences {
    newest: u64,
    /// Under which epoch each head came, by its place in the chain.
    heads: BTreeMap<u64, u64>,
}

impl Fences {
    /// The newest epoch that anybody was told of.
    pub(crate) const fn newest(&self) -> u64 {
        self.newest
    }

    /// Somebody was told that an epoch has begun.
    pub(crate) fn opened(&mut self, epoch: u64) {
        self.newest = self.newest.max(epoch);
    }

    /// A writer was told that its head was taken. `newest` is what [`Self::newest`] was when it first sent it.
    pub(crate) fn committed(&mut self, sequence: u64, epoch: u64, newest: u64) -> Result<(), Broken> {
        if epoch < newest {
            let seen = format!("head {sequence} came under epoch {epoch}, and {newest} had begun before it was sent");
            return Err(Broken::new("fences", seen));
        }
        match self.heads.insert(sequence, epoch) {
            None => Ok(()),
            Some(other) => {
                Err(Broken::new("fences", format!("two heads are number {sequence}, of epochs {other} and {epoch}")))
            }
        }
    }

    pub(super) fn settled(&self, rows: &Rows, source: SourceId) -> Result<(), Broken> {
        let listed = query::snapshots(rows, source, None, HEADS);
        let listed = listed.map_err(|error| Broken::new("fences", format!("{error:?}")))?.rows;
        let mut later = u64::MAX;
        for (_, row) in &listed {
            let (sequence, epoch) = (row.facts.sequence, row.epoch);
            if epoch > later || self.heads.get(&sequence).is_some_and(|told| *told != epoch) {
                return Err(Broken::new("fences", format!("head {sequence} is of epoch {epoch}, the next of {later}")));
            }
            later = epoch;
        }
        let has = |sequence: &u64| listed.iter().any(|(_, row)| row.facts.sequence == *sequence);
        match self.heads.keys().next_back().filter(|newest| !has(newest)) {
            None => Ok(()),
            Some(lost) => Err(Broken::new("fences", format!("head {lost} was taken, and is not in the chain"))),
        }
    }
}
