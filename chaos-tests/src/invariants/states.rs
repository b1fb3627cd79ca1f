//! No two members apply different entries at the same index (Ongaro, "Consensus: Bridging Theory and Practice", 2014,
//! figure 3.2, state machine safety). A committed entry is never rolled back.

use std::collections::BTreeMap;

use strongroom_coordinator::id::{LogIndex, Position, Term};

use super::InvariantViolation;

#[derive(Default)]
pub(super) struct States {
    entries: BTreeMap<LogIndex, (Term, u64)>,
}

impl States {
    pub(super) fn applied(&mut self, host: usize, at: Position, outcome: u64) -> Result<(), InvariantViolation> {
        let first = *self.entries.entry(at.index).or_insert((at.term, outcome));
        if first == (at.term, outcome) {
            return Ok(());
        }
        let seen = format!("host {host} applied {:?} at {}, others {first:?}", (at.term, outcome), at.index);
        Err(InvariantViolation::new("states", seen))
    }
}
