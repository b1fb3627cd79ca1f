//! A summary of a survivor's directory, used to compare survivors and shown to operators and scripts.
//!
//! A survey is only a report. The facts that a recovery relies on are checked against the directory again when the new
//! cluster is created.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use crate::id::{LogIndex, MemberId, Position, Term};
use crate::state::Configuration;

/// A summary of one member's directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
pub struct Survey {
    /// The cluster's id.
    pub cluster: String,
    /// How many times a new cluster was forced.
    pub epoch: u64,
    /// The member that last bootstrapped the cluster.
    pub founder: MemberId,
    /// The member.
    pub member: MemberId,
    /// How many times it was started.
    pub boot: u64,
    /// Why the member may no longer use its identity, if that applies.
    pub quarantine: Option<String>,
    /// A summary of the readable part of its log; null if none is readable.
    pub log: Option<LogSurvey>,
    /// Why the member can't be relied on, or could not be started.
    pub damage: Option<String>,
    /// The last entry that it knows to be committed.
    pub agreed: Position,
    /// The state's position after the log is applied.
    pub stands: Position,
    /// The state's digest at that position.
    pub state_digest: String,
    /// The cluster's membership at the last entry known to be committed, and after each later change in the log, any of
    /// which may have been committed.
    pub configurations: Vec<FoundConfiguration>,
    /// The number of commands of each kind in the entries not known to be committed. The state includes them, unless
    /// its position is before the end of the log.
    pub unsettled: BTreeMap<String, u64>,
    /// The first entry of each term that the log still has.
    pub terms: Vec<Position>,
    /// Events of the audit log.
    pub audit_events: u64,
    /// Snapshots in the catalogue.
    pub snapshots: u64,
}

/// A summary of a member's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
pub struct LogSurvey {
    /// The highest term that the member has seen.
    pub term: Term,
    /// Its last entry.
    pub last: Position,
}

/// The cluster's membership from a log entry onwards.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
pub struct FoundConfiguration {
    /// The index of that entry.
    pub at: LogIndex,
    /// The voters and learners.
    #[serde(flatten)]
    pub members: Configuration,
}

impl Survey {
    /// Whether the member's data is reliable: it has a log, could be started, and is not quarantined.
    pub const fn is_sound(&self) -> bool {
        self.log.is_some() && self.damage.is_none() && self.quarantine.is_none()
    }

    /// The position of the log's last entry, or of the state if there is no log.
    pub fn last(&self) -> Position {
        self.log.map_or(self.stands, |log| log.last)
    }

    /// Returns the last index that this log and another have in common. Two logs with an entry of the same index and
    /// term are identical up to that entry (Ongaro, "Consensus: Bridging Theory and Practice", 2014, §3.5). Compacted
    /// entries were committed, so they count as common.
    pub fn common(&self, other: &Self) -> LogIndex {
        let mut at = self.last().index.min(other.last().index);
        loop {
            let (Some(ours), Some(theirs)) = (self.term_of(at), other.term_of(at)) else { return at };
            if ours.term == theirs.term {
                return at;
            }
            // The logs have different terms at this index. Continue the search just before the first entry of the
            // higher term, where they may still match.
            let later = if ours.term > theirs.term { ours } else { theirs };
            at = LogIndex(later.index.0.saturating_sub(1));
        }
    }

    /// Returns the first entry of the term that contains `at`, if the log goes back that far.
    fn term_of(&self, at: LogIndex) -> Option<Position> {
        self.terms.iter().rev().find(|first| first.index <= at).copied()
    }
}

impl FoundConfiguration {
    /// Whether these members could elect a leader by themselves.
    pub fn has_quorum(&self, members: &BTreeSet<MemberId>) -> bool {
        let halves = [&self.members.voters, &self.members.voters_outgoing];
        let has_majority = |half: &&BTreeSet<MemberId>| half.intersection(members).count() * 2 > half.len();
        !self.members.voters.is_empty() && halves.iter().filter(|half| !half.is_empty()).all(has_majority)
    }

    /// Returns all voters, including the outgoing voters of a joint configuration.
    pub fn voters(&self) -> impl Iterator<Item = MemberId> {
        self.members.voters.union(&self.members.voters_outgoing).copied()
    }
}
