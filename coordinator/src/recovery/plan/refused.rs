//! The reasons for refusing a recovery plan.

use crate::id::MemberId;

/// Why a recovery plan is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlanRefused {
    /// No survivor was inspected.
    #[error("no surviving member was examined")]
    NoSurvivor,
    /// The inspected member directories belong to different clusters.
    #[error("the directories belong to different clusters: {one} and {other}")]
    OtherGroup {
        /// The id of one cluster.
        one: String,
        /// The id of the second cluster.
        other: String,
    },
    /// Two new clusters were forced from the same old cluster, and the inspected directories include members of both.
    #[error(
        "a new cluster was forced twice, by members {one} and {other}: specify directories of only one of the \
         two clusters"
    )]
    OtherFounding {
        /// The member that bootstrapped the first of the two clusters.
        one: MemberId,
        /// The member that bootstrapped the second of the two clusters.
        other: MemberId,
    },
    /// The same member was inspected twice, with different results. Either one directory is a copy, or the member ran
    /// between the inspections.
    #[error("member {member} was found twice, with different contents")]
    Twice {
        /// The member.
        member: MemberId,
    },
    /// Enough intact members are left to elect a leader by themselves.
    #[error("{sound} of {voters} voters are intact and can elect a leader by themselves: start them instead")]
    QuorumIsThere {
        /// The number of intact survivors that would vote.
        sound: usize,
        /// The number of voters in the winning candidate's configuration.
        voters: usize,
    },
}
