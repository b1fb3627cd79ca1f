//! Builds the failures that all services return.
//!
//! Defines the messages for failures that any request can meet. A failure's class says whether a retry may succeed. A
//! write whose outcome is unknown is never reported as failed.

use strongroom_proto::common::v1::{Class, Failure};

use super::engine::{Engine, EngineError};
use super::remedy::remedy;
use crate::id::MemberId;
use crate::member::Answer;
use crate::raft::Unchanged;
use crate::state::registry::members::MemberRow;
use crate::state::{Rows, Unreadable, query};

/// Builds a failure of the given class.
pub(super) fn failure(class: Class, code: &str, message: &str, remedy: &str) -> Failure {
    Failure {
        code: code.to_owned(),
        class: class.into(),
        message: message.to_owned(),
        remedy: remedy.to_owned(),
        ..Failure::default()
    }
}

/// The failure for a rejected request, with the remedy for its code.
pub(super) fn rejected(code: &str, message: &str) -> Failure {
    failure(Class::Rejected, code, message, remedy(code))
}

/// The failure when the member's thread is overloaded or has stopped.
pub(super) fn engine_failure(error: EngineError) -> Failure {
    match error {
        EngineError::Overloaded => failure(Class::Retry, "overloaded", &error.to_string(), "Retry in a moment."),
        EngineError::Ended => {
            failure(Class::Unknown, "ended", &error.to_string(), "Send the same request to another member.")
        }
    }
}

/// The failure when this member can't read its state.
pub(super) fn unreadable(error: &Unreadable) -> Failure {
    failure(Class::Fatal, "unreadable", &error.to_string(), "Retry on another member.")
}

/// The failure for a request that was not applied, with advice on where to retry.
pub(super) async fn not_applied(engine: &Engine, answer: &Answer) -> Failure {
    match answer {
        Answer::NotLeader { leader } => not_leader(engine, *leader).await,
        Answer::Busy => {
            failure(Class::Retry, "busy", "the leader is temporarily not accepting requests", "Retry in a moment.")
        }
        Answer::Refused(refusal) => refused(refusal),
        Answer::TooLong(error) => rejected("too-long", &error.to_string()),
        Answer::Unchanged(error @ Unchanged::UnderWay) => {
            failure(Class::Retry, "under-way", &error.to_string(), "Retry when the membership change has finished.")
        }
        Answer::Unchanged(error) => rejected("unchanged", &error.to_string()),
        Answer::Damaged => failure(
            Class::Fatal,
            "damaged",
            "the request needs rows of the cluster state that are corrupt, and no member has an intact copy",
            "Recover the cluster from a backup: strongroom coordinator recover.",
        ),
        Answer::Unknown | Answer::Applied { .. } => failure(
            Class::Unknown,
            "unknown",
            "leadership was lost before the outcome was known",
            "Retry the request in the same session and with the same sequence number.",
        ),
    }
}

/// The failure when this member is not the leader. It names the leader, if one is known.
pub(super) async fn not_leader(engine: &Engine, leader: Option<MemberId>) -> Failure {
    let again = "Retry on the leader, or on any member in a moment.";
    let mut failure = failure(Class::Retry, "not-leader", "this member is not the leader", again);
    failure.leader = address_of(engine, leader).await.unwrap_or_default();
    failure.leader_id = leader.map_or_default(|id| id.to_string());
    failure
}

async fn address_of(engine: &Engine, leader: Option<MemberId>) -> Option<String> {
    let leader = leader?;
    let row = engine.inspect(move |member| member_row(member.machine().rows(), leader)).await.ok()??;
    row.details.map(|details| details.api_address.to_string())
}

/// Looks up a member in the registry. Returns `None` for an unreadable state row too, because other code stops this
/// member when it reads such a row.
pub(super) fn member_row(rows: &Rows, id: MemberId) -> Option<MemberRow> {
    query::member(rows, &id).ok().flatten()
}

/// The failure for a command that the state machine refused.
pub(super) fn refused(refusal: &crate::state::Refusal) -> Failure {
    let mut failure = rejected(refusal.code(), &refusal.to_string());
    if let crate::state::Refusal::ApprovalNeeded(id) = refusal {
        failure.approval_request = format!("{id:016x}");
    }
    failure
}
