//! Why there is no plan.

use crate::id::MemberId;

/// Why there is no plan.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlanRefused {
    /// Nothing was surveyed.
    #[error("no surviving member was examined")]
    NoSurvivor,
    /// The surveys are of different groups.
    #[error("the directories belong to different clusters: {one} and {other}")]
    OtherGroup {
        /// One of them.
        one: String,
        /// Another.
        other: String,
    },
    /// The group was founded anew twice, and the surveys are of both.
    #[error(
        "a new cluster was forced twice, by members {one} and {other}: specify directories of only one of the \
         two clusters"
    )]
    OtherFounding {
        /// The founder of one.
        one: MemberId,
        /// The founder of the other.
        other: MemberId,
    },
    /// A member was surveyed twice, and not in the same way: one of the folders is a copy, or it ran meanwhile.
    #[error("member {member} was found twice, with different contents")]
    Twice {
        /// The member.
        member: MemberId,
    },
    /// Enough members are left to elect a leader by themselves.
    #[error("{sound} of {voters} voters are intact and can elect a leader by themselves: start them instead")]
    QuorumIsThere {
        /// Sound survivors that would vote.
        sound: usize,
        /// Voters of the group, as the one counts them who would be elected.
        voters: usize,
    },
}
