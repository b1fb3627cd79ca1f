//! A member's term and durable commit index never decrease, even across restarts (Ongaro, "Consensus: Bridging Theory
//! and Practice", 2014, figure 3.1, persistent state; the commit index is durable before anything relies on it,
//! `coordinator/src/raft.rs`).

use std::collections::{BTreeMap, BTreeSet};

use strongroom_coordinator::id::{LogIndex, MemberId, Term};
use strongroom_coordinator::member::Member;

use super::InvariantViolation;

#[derive(Default)]
pub(super) struct Durability {
    seen: BTreeMap<MemberId, (Term, LogIndex)>,
    /// Members whose disk acknowledged writes without persisting them.
    exempted: BTreeSet<MemberId>,
}

impl Durability {
    pub(super) fn exempt(&mut self, id: MemberId) {
        self.exempted.insert(id);
    }

    pub(super) fn observe(&mut self, host: usize, member: &Member) -> Result<(), InvariantViolation> {
        let (id, standing) = (member.identity().member, member.standing());
        let durable = member.group().durable().commit;
        let (term, commit) = *self.seen.entry(id).or_insert((standing.term, durable));
        if (standing.term < term || standing.committed < commit || durable < commit) && !self.exempted.contains(&id) {
            let seen = format!("host {host} was in term {term} with {commit} agreed on, and is {standing:?}");
            return Err(InvariantViolation::new("promises", seen));
        }
        self.seen.insert(id, (standing.term, durable));
        Ok(())
    }
}
