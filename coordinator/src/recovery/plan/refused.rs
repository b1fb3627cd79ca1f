//! The reasons for refusing a recovery plan.

use crate::id::MemberId;

/// Why a recovery plan is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlanRefused {
    /// No survivor was inspected.
    #[error("no surviving member was examined")]
    NoSurvivor,
    /// The surveys belong to different clusters.
    #[error("the directories belong to different clusters: {one} and {other}")]
    OtherGroup {
        /// The id of one cluster.
        one: String,
        /// The id of the other.
        other: String,
    },
    /// Two new clusters were forced from the same epoch, and the surveys include both.
    #[error(
        "a new cluster was forced twice, by members {one} and {other}: specify directories of only one of the \
         two clusters"
    )]
    OtherFounding {
        /// The founder of one cluster.
        one: MemberId,
        /// The founder of the other.
        other: MemberId,
    },
    /// Two surveys of one member differ: one directory is a copy, or the member ran in between.
    #[error("member {member} was found twice, with different contents")]
    Twice {
        /// The member.
        member: MemberId,
    },
    /// Enough members are left to elect a leader by themselves.
    #[error("{sound} of {voters} voters are intact and can elect a leader by themselves: start them instead")]
    QuorumIsThere {
        /// The number of intact survivors that would vote.
        sound: usize,
        /// The number of voters in the winning candidate's configuration.
        voters: usize,
    },
}
