//! Writes the audit events for membership changes and leadership transfers. The `raft` crate performs both.
//!
//! ```text
//!   audit action        written                        contents
//!   member.change       by AskChange                   requester, access decision, requested change
//!   member.configured   when the change takes effect   old and new membership
//!   member.transfer     by HandOver, before transfer   requester, current and intended leader
//! ```
//!
//! `AskChange` is carried in the Raft log entry of the membership change, so the first two events have the same Raft
//! log index. A change that uses Raft's joint consensus takes effect in two steps, and both are audited. The second
//! step's event names the cluster itself as the actor.
//!
//! For a transfer, the audit log records the request, but not which member actually became the leader.

use serde::{Deserialize, Serialize};
use strongroom_core::id::RequestDigest;

use crate::id::MemberId;
use crate::state::audit::{EventMetadata, append};
use crate::state::base::actor::{Decision, Stamp};
use crate::state::base::configuration::Configuration;
use crate::state::base::context::Context;
use crate::state::base::effect::{Audited, Effect, Retry};
use crate::state::base::outcome::{Answer, ApplyResult, Fault, Outcome, Refusal, ResourceKind, require};

/// One membership change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberStep {
    /// Promotes a learner to voter, and optionally removes another voter in the same step.
    Promote {
        /// The learner to promote.
        learner: MemberId,
        /// The voter to remove.
        removes: Option<MemberId>,
    },
    /// Removes a member.
    Remove(MemberId),
}

/// Records who requested a membership change. It is carried in the log entry of that change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AskChange {
    /// The change.
    pub step: MemberStep,
}

/// Records who requested a leadership transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandOver {
    /// The current leader.
    pub from: MemberId,
    /// The intended leader, which must be a voter.
    pub to: MemberId,
}

impl Effect for AskChange {
    fn audited(&self) -> Option<Audited> {
        let object = match self.step {
            MemberStep::Promote { learner, removes: None } => format!("promote {learner}"),
            MemberStep::Promote { learner, removes: Some(gone) } => format!("promote {learner}, remove {gone}"),
            MemberStep::Remove(member) => format!("remove {member}"),
        };
        Some(Audited { action: "member.change", object })
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn apply(&self, _: &mut Context<'_>) -> ApplyResult {
        Ok(Answer::Applied)
    }
}

impl Effect for HandOver {
    fn audited(&self) -> Option<Audited> {
        Some(Audited { action: "member.transfer", object: format!("from {} to {}", self.from, self.to) })
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        require(cx.configuration.voters.contains(&self.to), Refusal::Missing(ResourceKind::Member))?;
        Ok(Answer::Applied)
    }
}

/// Appends the audit event for a change of the Raft membership. No authorisation is checked here: the change takes
/// effect regardless of who requested it.
pub(crate) fn audit_configuration(cx: &mut Context<'_>, stamp: Stamp, new: &Configuration) -> Result<(), Fault> {
    let object = format!("{} > {}", cx.configuration.summary(), new.summary());
    let request = RequestDigest([0; RequestDigest::LEN]);
    let around = EventMetadata { stamp, request, decision: Decision::default() };
    append(cx, &around, "member.configured", &object, &Outcome::Done(Answer::Applied))
}
