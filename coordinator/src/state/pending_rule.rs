//! Predicts whether an uncommitted command will turn off cross-region commits.
//!
//! The *commit rule* says which voters must store a Raft log entry before it is committed: any majority, or a majority
//! that spans regions. The leader may switch to any majority before the command that orders the switch is committed. It
//! must first be certain that the command will succeed, because a rejected command must have no effect.
//!
//! This module finds the first pending entry after which cross-region commits are certainly off. Applying all pending
//! entries speculatively would be too slow. Instead, it evaluates only the `SetCommitRule` commands, in log order,
//! since nothing else changes the rule or its version. Their results depend only on the current rule and on whether the
//! sender is still authorised. A command that the access policy denied has no effect, and is skipped.
//!
//! In two cases a command may or may not take effect, so both possibilities are tracked:
//!
//! - It was sent in a client session, which deduplicates retries. It may be a duplicate, or the session may have
//!   expired.
//! - An earlier pending entry may have removed the operator who sent it, or changed their roles.
//!
//! If the result is uncertain, the command waits for a cross-region majority like any other. Nothing is persisted.

use std::collections::{BTreeMap, BTreeSet};

use crate::id::LogIndex;
use crate::state::Command;
use crate::state::base::actor::{Actor, Verdict};
use crate::state::base::rows::Unreadable;
use crate::state::base::text::Name;
use crate::state::cluster::rules::{CommitRule, CommitRuleRow, SetCommitRule, rules};
use crate::state::machine::Machine;
use crate::state::registry::operators;
use crate::state::registry::operators::{OperatorIdentities, OperatorRole, Operators};
use crate::state::request::Request;

/// Maximum number of possible states of the commit rule that are tracked. Beyond this limit, the rule is not predicted.
/// Each uncommitted command with an uncertain outcome adds one state.
const POSSIBLE_MAX: usize = 16;

/// An uncommitted request that affects the prediction of the commit rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Waiting {
    /// A command that sets the commit rule.
    Rule {
        /// The command.
        order: SetCommitRule,
        /// The command's sender.
        actor: Actor,
        /// Whether the command was sent in a client session.
        has_session: bool,
    },
    /// An operator is added, removed, or gets other roles.
    Operator(Name),
}

impl Waiting {
    /// Classifies a request; `None` if it can't affect the predicted commit rule.
    pub fn of(request: &Request) -> Option<Self> {
        if request.decision.verdict == Verdict::Denied {
            return None;
        }
        match &request.command {
            Command::SetCommitRule(order) => {
                let (actor, has_session) = (request.actor.clone(), request.session.is_some());
                Some(Self::Rule { order: *order, actor, has_session })
            }
            Command::AddOperator(it) => Some(Self::Operator(it.name.clone())),
            Command::SetOperatorRoles(it) => Some(Self::Operator(it.name.clone())),
            Command::GrantRoles(it) => Some(Self::Operator(it.name.clone())),
            Command::RemoveOperator(it) => Some(Self::Operator(it.name.clone())),
            _ => None,
        }
    }

    /// Classifies an encoded request. Returns `None` if the request can't be decoded, because every member will reject
    /// it.
    pub fn read(bytes: &[u8]) -> Option<Self> {
        Self::of(&Request::decode(bytes).ok()?.0)
    }
}

/// If the cross-region commit rule is on, finds the first log entry after which the rule is certainly off. `waiting`
/// must hold every unapplied request that can affect the rule.
pub fn turned_off(
    machine: &mut Machine,
    waiting: &BTreeMap<LogIndex, Waiting>,
) -> Result<Option<LogIndex>, Unreadable> {
    let known = rules(machine.rows())?.commit;
    let mut possible = BTreeSet::from([known]);
    let mut changed = BTreeSet::new();
    for (index, request) in waiting {
        let (order, is_certain) = match request {
            Waiting::Operator(name) => {
                changed.insert(name);
                continue;
            }
            Waiting::Rule { order, actor, has_session } => {
                (*order, !has_session && may_certainly_act(machine, actor, &changed)?)
            }
        };
        let after: BTreeSet<CommitRuleRow> = possible.iter().map(|row| row.after(order).unwrap_or(*row)).collect();
        possible = if is_certain { after } else { possible.union(&after).copied().collect() };
        if possible.len() > POSSIBLE_MAX {
            return Ok(None);
        }
        if known.rule != CommitRule::AnyMajority && possible.iter().all(|row| row.rule == CommitRule::AnyMajority) {
            return Ok(Some(*index));
        }
    }
    Ok(None)
}

/// Whether an actor is certain to be authorised, whether the pending changes to the operators in `changed` succeed or
/// fail.
fn may_certainly_act(machine: &mut Machine, actor: &Actor, changed: &BTreeSet<&Name>) -> Result<bool, Unreadable> {
    let Actor::Identity(subject) = actor else { return Ok(true) };
    if changed.is_empty() || !operators::is_operator(subject) {
        return machine.may_act(actor);
    }
    let Some(name) = machine.rows().get::<OperatorIdentities>(subject)? else { return Ok(false) };
    let row = machine.rows().get::<Operators>(&name)?;
    Ok(!changed.contains(&name) && row.is_some_and(|row| row.roles.contains(&OperatorRole::Operator)))
}
