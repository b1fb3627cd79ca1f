//! At most one leader in a term (Ongaro, "Consensus: Bridging Theory and Practice", 2014, figure 3.2, election safety).

use std::collections::BTreeMap;

use strongroom_coordinator::id::{MemberId, Term};
use strongroom_coordinator::raft::{RaftStatus, Role};

use super::InvariantViolation;

#[derive(Default)]
pub(super) struct Elections {
    leaders: BTreeMap<Term, MemberId>,
}

impl Elections {
    pub(super) fn standing(&mut self, id: Option<MemberId>, standing: RaftStatus) -> Result<(), InvariantViolation> {
        let Some(id) = id.filter(|_| standing.role == Role::Leader) else { return Ok(()) };
        let first = *self.leaders.entry(standing.term).or_insert(id);
        if first == id {
            return Ok(());
        }
        Err(InvariantViolation::new("elections", format!("{first} and {id} both lead in term {}", standing.term)))
    }
}
