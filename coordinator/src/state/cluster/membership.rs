//! Audit events for membership changes and leadership transfers.
//!
//! ```text
//!   AskChange ── in the entry of the change ──► "member.change": requester, decision, change
//!   the change takes effect ──────────────────► "member.configured": old and new configuration
//!   HandOver ── before the transfer ──────────► "member.transfer": requester, old and new leader
//! ```
//!
//! Membership and leadership themselves are determined by the `raft` crate. The two events of a change have the same
//! log index. A joint change has two steps, both audited; the cluster itself is the actor of the second. For a
//! transfer, the log records the request but not the resulting leader.

use serde::{Deserialize, Serialize};
use strongroom_core::id::RequestDigest;

use crate::id::MemberId;
use crate::state::audit::{Circumstances, append};
use crate::state::base::actor::{Decision, Stamp};
use crate::state::base::configuration::Configuration;
use crate::state::base::context::Context;
use crate::state::base::effect::{Audited, Effect, Retry};
use crate::state::base::outcome::{Answer, Effected, Fault, Outcome, Refusal, Thing, require};

/// One step that the members take together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberStep {
    /// A learner gets a vote; another voter may leave in the same step.
    Promote {
        /// Who gets the vote.
        learner: MemberId,
        /// Who leaves.
        removes: Option<MemberId>,
    },
    /// A member leaves.
    Remove(MemberId),
}

/// Says who asked for a change of the members. It stands in the entry of that change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AskChange {
    /// The change.
    pub step: MemberStep,
}

/// Says who asked the leader to hand over.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandOver {
    /// Who leads.
    pub from: MemberId,
    /// Who is to lead; it votes.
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
        Retry::ByNature
    }

    fn apply(&self, _: &mut Context<'_>) -> Effected {
        Ok(Answer::Applied)
    }
}

impl Effect for HandOver {
    fn audited(&self) -> Option<Audited> {
        Some(Audited { action: "member.transfer", object: format!("from {} to {}", self.from, self.to) })
    }

    fn retry(&self) -> Retry {
        Retry::ByNature
    }

    fn apply(&self, cx: &mut Context<'_>) -> Effected {
        require(cx.configuration.voters.contains(&self.to), Refusal::Missing(Thing::Member))?;
        Ok(Answer::Applied)
    }
}

/// Tells that the configuration changes, which it does whoever asked for it.
pub(crate) fn tell(cx: &mut Context<'_>, stamp: Stamp, new: &Configuration) -> Result<(), Fault> {
    let object = format!("{} > {}", cx.configuration.summary(), new.summary());
    let request = RequestDigest([0; RequestDigest::LEN]);
    let around = Circumstances { stamp, request, decision: Decision::default() };
    append(cx, &around, "member.configured", &object, &Outcome::Done(Answer::Applied))
}
