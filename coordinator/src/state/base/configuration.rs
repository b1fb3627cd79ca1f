//! The cluster's voters and learners, as of the last applied membership change.
//!
//! This is the state machine's copy of the membership, expressed in `MemberId`s; the authoritative copy is in the log
//! of the `raft` crate. During a joint change there are two sets of voters (Ongaro, "Consensus: Bridging Theory and
//! Practice", 2014, §4.3).

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::id::MemberId;

/// The cluster's members by role.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Configuration {
    /// The voting members.
    pub voters: BTreeSet<MemberId>,
    /// The learners, which receive the log but do not vote.
    pub learners: BTreeSet<MemberId>,
    /// In a joint configuration, the voters of the outgoing configuration.
    pub voters_outgoing: BTreeSet<MemberId>,
    /// In a joint configuration, the outgoing voters that become learners when it ends.
    pub learners_next: BTreeSet<MemberId>,
    /// Whether the joint configuration ends automatically.
    pub auto_leave: bool,
}

impl Configuration {
    /// Whether a member has any role in the configuration.
    pub fn has(&self, member: MemberId) -> bool {
        [&self.voters, &self.learners, &self.voters_outgoing, &self.learners_next]
            .iter()
            .any(|set| set.contains(&member))
    }

    /// Whether a member is a voter in either half of a joint configuration.
    pub fn has_voter(&self, member: MemberId) -> bool {
        self.voters.contains(&member) || self.voters_outgoing.contains(&member)
    }

    /// All members with any role in the configuration.
    pub fn members(&self) -> BTreeSet<MemberId> {
        let sets = [&self.voters, &self.learners, &self.voters_outgoing, &self.learners_next];
        sets.into_iter().flatten().copied().collect()
    }
}

impl Configuration {
    /// The configuration of a single-member cluster.
    pub fn single(member: MemberId) -> Self {
        Self { voters: BTreeSet::from([member]), ..Self::default() }
    }

    /// Whether this member is the only voter. Learners are ignored.
    pub fn has_no_voter_but(&self, member: MemberId) -> bool {
        self.voters.len() == 1 && self.voters.contains(&member) && !self.is_joint()
    }

    /// A short description for an audit event.
    ///
    /// It has the numbers of voters, learners and outgoing voters, and the first eight bytes of a BLAKE3 hash over one
    /// line per role and member, with each role's members in id order.
    pub fn summary(&self) -> String {
        let mut hasher = blake3::Hasher::new();
        let parts = [
            ("voter", &self.voters),
            ("learner", &self.learners),
            ("outgoing", &self.voters_outgoing),
            ("next", &self.learners_next),
        ];
        for (part, member) in parts.into_iter().flat_map(|(part, members)| members.iter().map(move |it| (part, it))) {
            hasher.update(format!("{part} {member}\n").as_bytes());
        }
        let hash = hasher.finalize().to_hex();
        let hash = hash.get(..16).unwrap_or_default();
        let counts = format!("{} voters, {} learners", self.voters.len(), self.learners.len());
        match self.voters_outgoing.len() {
            0 => format!("{counts} [{hash}]"),
            outgoing => format!("{counts}, {outgoing} outgoing [{hash}]"),
        }
    }

    /// Whether this is a joint configuration, which means that a membership change is in progress.
    pub fn is_joint(&self) -> bool {
        !self.voters_outgoing.is_empty()
    }

    /// Whether the configuration is valid: it has a voter, and no member has conflicting roles.
    pub fn is_sound(&self) -> bool {
        let is_apart = self.learners.iter().all(|id| !self.has_voter(*id));
        let is_next_known = self.learners_next.iter().all(|id| self.voters_outgoing.contains(id));
        let is_next_apart =
            self.learners_next.iter().all(|id| !self.voters.contains(id) && !self.learners.contains(id));
        !self.voters.is_empty() && is_apart && is_next_known && is_next_apart && (self.is_joint() || !self.auto_leave)
    }
}
