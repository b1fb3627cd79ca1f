//! Authorises a member's own request against the leader's state.
//!
//! The decision is made on the member's thread, immediately before the proposal. A non-leader makes no decision. It
//! marks the request as denied, so that the request is rejected if it somehow reaches the log.

use strongroom_core::id::PolicyHash;

use crate::member::{Answer, Member};
use crate::policy::{self, Caller};
use crate::raft::Role;
use crate::state::audit::refused;
use crate::state::{Actor, Decision, Refusal, Request, Verdict};

/// Authorises a request. Returns `Ok` with the request to propose to Raft, or `Err` with the answer for a request that
/// must not be proposed. A request of the system actor needs no authorisation.
pub(crate) fn authorise(member: &Member, request: Request) -> Result<Request, Answer> {
    let Actor::Identity(subject) = &request.actor else { return Ok(request) };
    if member.standing().role != Role::Leader {
        let decision = Decision { verdict: Verdict::Denied, policy_hash: PolicyHash([0; PolicyHash::LEN]) };
        return Ok(Request { decision, ..request });
    }
    // If the state rows are unreadable, just answer `Busy`: other code stops the member in that case.
    let caller = Caller::member(member.machine().rows(), subject).map_err(|_| Answer::Busy)?;
    let decision = policy::decide(&caller, request.command.action());
    if decision.verdict == Verdict::Denied {
        let (rows, now_ms) = (member.machine().rows(), member.machine().stamp().accrued_ms);
        let is_over_limit = refused::is_told_enough(rows, &request.actor, request.command.action(), now_ms);
        if !request.command.is_audited() || is_over_limit.unwrap_or(true) {
            return Err(Answer::Refused(Refusal::Forbidden));
        }
    }
    Ok(Request { decision, ..request })
}
