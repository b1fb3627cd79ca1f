//! Determines whether a cluster's surviving members could elect a leader on their own, making recovery unnecessary.
//!
//! This module models exactly what Raft would do if the intact survivors were started:
//!
//! - A candidate needs a majority of the voters in the last membership that it has applied, which it always knows to be
//!   committed. It ignores later membership changes in its log, because the failure may have interrupted them.
//! - Vote messages carry the sender's commit index. From it, the receiver learns which of its own entries are
//!   committed.
//! - A member does not vote for a candidate whose log is behind its own (Ongaro, "Consensus: Bridging Theory and
//!   Practice", 2014, §3.6.1).
//!
//! There is one exception. A survivor does not count as a candidate if it lacks entries that another survivor knows to
//! be committed. It might win, but those entries would then be lost unnecessarily.

use std::collections::{BTreeMap, BTreeSet};

use crate::id::{LogIndex, MemberId, Position};
use crate::recovery::survey::{FoundConfiguration, Survey};

/// A majority that could elect a leader.
pub(super) struct Majority {
    /// The intact survivors that would vote.
    pub(super) sound: BTreeSet<MemberId>,
    /// The total number of voters in the winning candidate's Raft configuration.
    pub(super) voters: usize,
}

/// Returns the intact survivors that could elect a leader on their own, if there are enough.
pub(super) fn majority_of(members: &BTreeMap<MemberId, &Survey>) -> Option<Majority> {
    let mut sound: Vec<&Survey> = members.values().copied().filter(|survey| survey.is_sound()).collect();
    sound.sort_by_key(|survey| std::cmp::Reverse(log_rank(survey.last())));
    let known = sound.iter().map(|survey| survey.agreed.index).max()?;
    let has_all = |candidate: &Survey| sound.iter().all(|other| candidate.common(other) >= other.agreed.index);
    sound.iter().filter(|candidate| has_all(candidate)).find_map(|candidate| {
        let last = log_rank(candidate.last());
        let would_vote = sound.iter().filter(|voter| log_rank(voter.last()) <= last);
        let granting: BTreeSet<MemberId> = would_vote.map(|voter| voter.member).collect();
        // The candidate campaigns with the configuration at its own commit index, or at a higher index that it learned
        // in an earlier election.
        let asked = [candidate.agreed.index, known].map(|at| applied_at(candidate, at));
        asked.into_iter().flatten().find_map(|applied| elected(candidate.member, &granting, applied))
    })
}

fn elected(candidate: MemberId, granting: &BTreeSet<MemberId>, applied: &FoundConfiguration) -> Option<Majority> {
    let voters: BTreeSet<MemberId> = applied.voters().collect();
    let is_elected = voters.contains(&candidate) && applied.has_quorum(granting);
    is_elected.then(|| Majority { sound: voters.intersection(granting).copied().collect(), voters: voters.len() })
}

/// Returns the configuration that the survivor uses once it knows that `at` is committed.
fn applied_at(survey: &Survey, at: LogIndex) -> Option<&FoundConfiguration> {
    // The first configuration is the one at the survivor's own commit index.
    survey.configurations.iter().enumerate().rev().find(|(number, it)| *number == 0 || it.at <= at).map(|(_, it)| it)
}

/// The key by which Raft compares two logs.
const fn log_rank(last: Position) -> (u64, u64) {
    (last.term.0, last.index.0)
}
