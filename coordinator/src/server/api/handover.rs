//! Transfers leadership on request, and waits until the new leader is known.
//!
//! The caller learns that the target is the leader, that the transfer failed, or that the outcome is unknown. Success
//! is never reported for a transfer that has only been started.

use std::time::Duration;

use strongroom_proto::common::v1::{Class, Failure};

use crate::id::{LogIndex, MemberId};
use crate::member::Event;
use crate::raft::{RaftStatus, Role};
use crate::server::engine::Engine;
use crate::server::failure::{engine_failure, failure, not_leader, rejected};

/// Timeout for a leadership transfer. A leader abandons a transfer after an election timeout, which is one second in a
/// local cluster and four in a wide-area one. Clients wait for five seconds.
const TRANSFER_TIMEOUT: Duration = Duration::from_millis(4_500);

/// Transfers leadership to a voter, and returns a log index that the new leader has.
pub(super) async fn transfer(engine: &Engine, to: MemberId) -> Result<u64, Failure> {
    let before = engine.standing();
    if before.role != Role::Leader {
        return Err(not_leader(engine, before.leader).await);
    }
    let is_voter = engine.inspect(move |member| member.machine().configuration().has_voter(to)).await;
    if !is_voter.map_err(engine_failure)? {
        return Err(rejected("no-voter", "the member is not a voter, so it can't become leader"));
    }
    if before.leader == Some(to) {
        return Ok(before.committed.0);
    }
    let mut standings = engine.watch();
    engine.event(Event::Transfer { to }).map_err(engine_failure)?;
    let is_settled = |now: &RaftStatus| now.leader.is_some() && (now.term, now.leader) != (before.term, before.leader);
    let settled = tokio::time::timeout(TRANSFER_TIMEOUT, standings.wait_for(is_settled)).await;
    let now = match settled {
        Ok(Ok(now)) => *now,
        Ok(Err(_)) => return Err(unknown("the member has stopped")),
        Err(_) => engine.standing(),
    };
    outcome(before, now, to)
}

/// Determines the outcome of a transfer from this member's status before and after it.
fn outcome(before: RaftStatus, now: RaftStatus, to: MemberId) -> Result<u64, Failure> {
    let LogIndex(committed) = now.committed;
    match now.leader {
        Some(leader) if leader == to => Ok(committed),
        Some(leader) if now.term == before.term && Some(leader) == before.leader => {
            let remedy =
                "Check with `strongroom coordinator members` that the target member has caught up, then retry.";
            Err(failure(Class::Retry, "not-handed-over", "the target member did not become leader in time", remedy))
        }
        Some(_) => {
            let remedy = "Check which member is the leader with `strongroom coordinator members`, then retry.";
            Err(failure(Class::Retry, "not-handed-over", "a third member was elected", remedy))
        }
        None => Err(unknown("the leader stepped down, and the new leader is not known yet")),
    }
}

fn unknown(what: &str) -> Failure {
    failure(Class::Unknown, "unknown", what, "Check which member is the leader with `strongroom coordinator members`.")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::Term;

    fn id(number: u64) -> MemberId {
        MemberId::from_number(number).unwrap()
    }

    fn standing(term: u64, leader: Option<u64>) -> RaftStatus {
        let role = if leader == Some(1) { Role::Leader } else { Role::Follower };
        let committed = LogIndex(7);
        RaftStatus { role, term: Term(term), leader: leader.map(id), committed, last: committed }
    }

    #[test]
    fn a_transfer_succeeds_only_when_the_target_is_leader() {
        let before = standing(3, Some(1));
        assert_eq!(outcome(before, standing(4, Some(2)), id(2)), Ok(7));
        let class = |now| outcome(before, now, id(2)).unwrap_err().class();
        assert_eq!(class(standing(3, Some(1))), Class::Retry);
        assert_eq!(class(standing(4, Some(3))), Class::Retry);
        assert_eq!(class(standing(5, Some(1))), Class::Retry);
        assert_eq!(class(standing(4, None)), Class::Unknown);
    }
}
