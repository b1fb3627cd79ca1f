//! Defines the allowed changes to Raft's membership, and their encoding.
//!
//! Only one change runs at a time. A new member starts as a learner, and is promoted when it has caught up.
//!
//! Every change takes two log entries. The first starts *joint consensus*, in which decisions need a majority of both
//! the old and the new voters (Ongaro's Raft thesis, §4.3). The second ends it as soon as possible. The `raft` crate
//! fails to propose the second entry after a leader change, so a watchdog on the leader proposes it.

use std::collections::BTreeSet;

use prost::Message as _;
use raft::eraftpb::{ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2};
use strongroom_platform::mutant::{self, Mutant};

use super::group::{Group, ProposeError};
use crate::id::{MemberId, Position};
use crate::state::Configuration;

/// One membership change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Adds a learner, which receives the log but does not vote.
    AddLearner(MemberId),
    /// Promotes a learner to voter, and optionally removes another voter in the same step.
    Promote {
        /// The learner to promote.
        learner: MemberId,
        /// The voter to remove.
        removes: Option<MemberId>,
    },
    /// Removes a member.
    Remove(MemberId),
    /// Ends Raft's joint consensus, which completes the membership change in progress.
    Leave,
}

/// Why a membership change is not possible.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unchanged {
    /// The member is already in the cluster.
    #[error("{0} is already a member")]
    IsMember(MemberId),
    /// The member is not a learner of the cluster.
    #[error("{0} is not a learner of this cluster")]
    NoLearner(MemberId),
    /// The member is not in the cluster.
    #[error("{0} is not a member of this cluster")]
    NoMember(MemberId),
    /// The change would remove the last voter.
    #[error("{0} is the last voter")]
    LastVoter(MemberId),
    /// An earlier change is still in progress.
    #[error("an earlier membership change is still in progress")]
    UnderWay,
    /// No change is in progress.
    #[error("no membership change is in progress")]
    NotUnderWay,
}

impl Change {
    /// Checks the change against the current configuration.
    pub fn check(&self, now: &Configuration) -> Result<(), Unchanged> {
        let (is_leave, is_joint) = (*self == Self::Leave, now.is_joint());
        let refusal = match self {
            Self::Leave => (!is_joint).then_some(Unchanged::NotUnderWay),
            Self::AddLearner(id) => {
                let is_member = now.voters.contains(id) || now.learners.contains(id);
                is_member.then_some(Unchanged::IsMember(*id))
            }
            Self::Promote { learner, removes } => {
                let gone = removes.filter(|gone| !now.voters.contains(gone)).map(Unchanged::NoMember);
                let is_learner = now.learners.contains(learner);
                if is_learner { gone } else { Some(Unchanged::NoLearner(*learner)) }
            }
            Self::Remove(id) if now.voters == BTreeSet::from([*id]) => Some(Unchanged::LastVoter(*id)),
            Self::Remove(id) => {
                let is_member = now.voters.contains(id) || now.learners.contains(id);
                (!is_member).then_some(Unchanged::NoMember(*id))
            }
        };
        match refusal {
            _ if is_joint && !is_leave => Err(Unchanged::UnderWay),
            Some(refusal) => Err(refusal),
            None => Ok(()),
        }
    }

    fn singles(&self) -> Vec<(ConfChangeType, MemberId)> {
        match self {
            Self::AddLearner(id) => vec![(ConfChangeType::AddLearnerNode, *id)],
            Self::Promote { learner, removes } => {
                let gone = removes.map(|gone| (ConfChangeType::RemoveNode, gone));
                [(ConfChangeType::AddNode, *learner)].into_iter().chain(gone).collect()
            }
            Self::Remove(id) => vec![(ConfChangeType::RemoveNode, *id)],
            Self::Leave => Vec::new(),
        }
    }

    fn to_raft(&self) -> ConfChangeV2 {
        let mut change = ConfChangeV2::default();
        if *self != Self::Leave {
            let is_forgotten = mutant::is_active(Mutant::JointForgotten);
            let explicit = ConfChangeTransition::Explicit;
            change.set_transition(if is_forgotten { explicit } else { ConfChangeTransition::Implicit });
        }
        let singles = self.singles().into_iter().map(|(kind, id)| {
            let mut single = ConfChangeSingle::default();
            single.set_change_type(kind);
            single.node_id = id.number();
            single
        });
        change.set_changes(singles.collect::<Vec<_>>().into());
        change
    }
}

impl Group {
    /// Proposes a membership change. `context` is the request that the state machine applies together with the change.
    pub fn change(&mut self, change: &Change, context: Vec<u8>) -> Result<Position, ProposeError> {
        self.propose_change(change.to_raft(), context)
    }
}

/// A membership change in a log entry. Mirrors the protobuf fields of the `raft` crate's `ConfChangeV2`, so that prost
/// can decode it.
#[derive(Clone, PartialEq, prost::Message)]
struct EncodedChange {
    #[prost(int32, tag = "1")]
    transition: i32,
    #[prost(message, repeated, tag = "2")]
    changes: Vec<EncodedSingle>,
    #[prost(bytes = "vec", tag = "3")]
    context: Vec<u8>,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
struct EncodedSingle {
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(uint64, tag = "2")]
    member: u64,
}

/// Decodes a membership change, or returns `None` if the bytes are invalid. An empty change ends joint consensus.
pub(super) fn decode(bytes: &[u8]) -> Option<ConfChangeV2> {
    let written = EncodedChange::decode(bytes).ok()?;
    let mut change = ConfChangeV2::default();
    change.set_transition(match written.transition {
        0 => ConfChangeTransition::Auto,
        1 => ConfChangeTransition::Implicit,
        2 => ConfChangeTransition::Explicit,
        _ => return None,
    });
    let singles = written.changes.iter().map(|written| {
        let mut single = ConfChangeSingle::default();
        single.set_change_type(match written.kind {
            0 => ConfChangeType::AddNode,
            1 => ConfChangeType::RemoveNode,
            2 => ConfChangeType::AddLearnerNode,
            _ => return None,
        });
        single.node_id = MemberId::from_number(written.member)?.number();
        Some(single)
    });
    change.set_changes(singles.collect::<Option<Vec<_>>>()?.into());
    Some(change)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: u64) -> MemberId {
        MemberId::from_number(number).unwrap()
    }

    fn three_and_a_learner() -> Configuration {
        Configuration {
            voters: (1..=3).map(id).collect(),
            learners: BTreeSet::from([id(4)]),
            ..Configuration::default()
        }
    }

    #[test]
    fn change_is_checked_against_the_current_members() {
        let now = three_and_a_learner();
        assert_eq!(Change::AddLearner(id(5)).check(&now), Ok(()));
        assert_eq!(Change::AddLearner(id(4)).check(&now), Err(Unchanged::IsMember(id(4))));
        assert_eq!(Change::Promote { learner: id(4), removes: Some(id(1)) }.check(&now), Ok(()));
        assert_eq!(Change::Promote { learner: id(5), removes: None }.check(&now), Err(Unchanged::NoLearner(id(5))));
        assert_eq!(
            Change::Promote { learner: id(4), removes: Some(id(9)) }.check(&now),
            Err(Unchanged::NoMember(id(9)))
        );
        assert_eq!(Change::Remove(id(4)).check(&now), Ok(()));
        assert_eq!(Change::Remove(id(9)).check(&now), Err(Unchanged::NoMember(id(9))));
        assert_eq!(Change::Leave.check(&now), Err(Unchanged::NotUnderWay));
        assert_eq!(Change::Remove(id(1)).check(&Configuration::single(id(1))), Err(Unchanged::LastVoter(id(1))));
    }

    #[test]
    fn only_one_change_is_allowed_at_a_time() {
        let now = Configuration { voters_outgoing: BTreeSet::from([id(1)]), auto_leave: true, ..three_and_a_learner() };
        assert_eq!(Change::AddLearner(id(5)).check(&now), Err(Unchanged::UnderWay));
        assert_eq!(Change::Remove(id(1)).check(&now), Err(Unchanged::UnderWay));
        assert_eq!(Change::Leave.check(&now), Ok(()));
    }

    #[test]
    fn change_round_trips_through_the_raft_encoding() {
        use protobuf_free::bytes_of;
        for change in [
            Change::AddLearner(id(7)),
            Change::Promote { learner: id(4), removes: Some(id(u64::MAX)) },
            Change::Remove(id(1)),
            Change::Leave,
        ] {
            let written = change.to_raft();
            let read = decode(&bytes_of(&written)).unwrap();
            assert_eq!(read, written);
        }
        assert_eq!(decode(&[0xff; 3]), None);
    }

    mod protobuf_free {
        //! Encodes a change as the `raft` crate would, using our own encoder with the same field numbers.

        use prost::Message as _;
        use raft::eraftpb::ConfChangeV2;

        use super::super::{EncodedChange, EncodedSingle};

        pub(super) fn bytes_of(change: &ConfChangeV2) -> Vec<u8> {
            let single = |it: &raft::eraftpb::ConfChangeSingle| EncodedSingle {
                kind: it.get_change_type() as i32,
                member: it.node_id,
            };
            let changes = change.get_changes().iter().map(single).collect();
            EncodedChange { transition: change.get_transition() as i32, changes, context: Vec::new() }.encode_to_vec()
        }
    }
}
