//! The registry of operators and their roles.
//!
//! At least one operator who can operate the cluster always remains. The access policy decides what a role may do, and
//! is evaluated before a command is proposed to the Raft log.
//!
//! Removing an operator also revokes their certificates, and invalidates the join tokens created for or by them. All
//! this happens in one log entry, and none of these credentials becomes valid again if the operator is added back. The
//! removal is rejected if the list of revocations (the deny-list) is full.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
pub use strongroom_model::registry::OperatorRole;

use super::access::{Authenticators, Logins, Scopes};
use crate::state::base::actor::Actor;
use crate::state::base::context::Context;
use crate::state::base::counters::Counter;
use crate::state::base::effect::{Audited, Effect, ROWS_WRITTEN_MAX};
use crate::state::base::outcome::{Answer, ApplyResult, Fault, Refusal, ResourceKind, require};
use crate::state::base::tables::tables;
use crate::state::base::text::{Name, Subject};
use crate::state::identity::holders::{REVOCATION_ROWS_MAX, revoke_all};

/// Maximum number of operators, including auditors.
pub const OPERATORS_MAX: u64 = 1_024;

tables! {
    /// Operators by name.
    Operators = OPERATORS: Name => OperatorRow;
    /// Operator names by identity.
    OperatorIdentities = OPERATOR_IDENTITIES: Subject => Name;
}

/// An operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperatorRow {
    /// The identity in the certificate.
    pub subject: Subject,
    /// The roles, at least one.
    pub roles: BTreeSet<OperatorRole>,
    /// Cluster time at which the operator was added.
    pub added_ms: u64,
    /// The log index at which the operator was added.
    pub added_index: u64,
    /// The log index at which the operator was added or its roles last changed.
    pub changed_index: u64,
}

/// Adds an operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddOperator {
    /// The name.
    pub name: Name,
    /// The identity in the certificate.
    pub subject: Subject,
    /// The roles, at least one.
    pub roles: BTreeSet<OperatorRole>,
}

/// Changes an operator's roles.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetOperatorRoles {
    /// The name.
    pub name: Name,
    /// The roles, at least one.
    pub roles: BTreeSet<OperatorRole>,
}

/// Removes an operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveOperator {
    /// The name.
    pub name: Name,
}

impl Effect for AddOperator {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("operator.add", &self.name))
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        cx.need_none::<Operators>(&self.name, ResourceKind::Operator)?;
        require(cx.change.get::<OperatorIdentities>(&self.subject)?.is_none(), Refusal::IdentityTaken)?;
        require(!self.roles.is_empty(), Refusal::NoRole)?;
        require(cx.count(Counter::Operators)? < OPERATORS_MAX, Refusal::TooMany(ResourceKind::Operator))?;
        cx.count_up(Counter::Operators)?;
        update_operator_count(cx, false, self.roles.contains(&OperatorRole::Operator))?;
        cx.put::<OperatorIdentities>(&self.subject, &self.name)?;
        let (subject, roles, index) = (self.subject.clone(), self.roles.clone(), cx.at.index.0);
        let row = OperatorRow { subject, roles, added_ms: cx.now_ms, added_index: index, changed_index: index };
        cx.put::<Operators>(&self.name, &row)?;
        Ok(Answer::Applied)
    }
}

impl Effect for SetOperatorRoles {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("operator.change", &self.name))
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let row = cx.need::<Operators>(&self.name, ResourceKind::Operator)?;
        require(!self.roles.is_empty(), Refusal::NoRole)?;
        let was_in_charge = row.roles.contains(&OperatorRole::Operator);
        update_operator_count(cx, was_in_charge, self.roles.contains(&OperatorRole::Operator))?;
        let changed_index = if row.roles == self.roles { row.changed_index } else { cx.at.index.0 };
        if self.roles.contains(&OperatorRole::Operator) && cx.change.get::<Scopes>(&row.subject)?.is_some() {
            return Err(Refusal::BadScope.into());
        }
        cx.put::<Operators>(&self.name, &OperatorRow { roles: self.roles.clone(), changed_index, ..row })?;
        Ok(Answer::Applied)
    }
}

impl Effect for RemoveOperator {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("operator.remove", &self.name))
    }

    fn rows_written_max(&self) -> usize {
        ROWS_WRITTEN_MAX + REVOCATION_ROWS_MAX
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let row = cx.need::<Operators>(&self.name, ResourceKind::Operator)?;
        update_operator_count(cx, row.roles.contains(&OperatorRole::Operator), false)?;
        cx.count_down(Counter::Operators)?;
        cx.change.remove::<OperatorIdentities>(&row.subject);
        cx.change.remove::<Operators>(&self.name);
        cx.change.remove::<Scopes>(&row.subject);
        cx.change.remove::<Authenticators>(&row.subject);
        cx.change.remove::<Logins>(&row.subject);
        revoke_all(cx, &row.subject)?;
        Ok(Answer::Applied)
    }
}

/// Whether an actor is still authorised when its command is applied. An operator may have lost a role since the leader
/// authorised the request.
///
/// The access policy is not evaluated again, since members may run different releases and could disagree. An operator
/// must be registered with the role `operator`, unless nobody has that role yet. Actors that are not operators always
/// pass.
pub(crate) fn can_operate(cx: &Context<'_>, actor: &Actor) -> Result<bool, Fault> {
    let Actor::Identity(subject) = actor else { return Ok(true) };
    if !is_operator(subject) {
        return Ok(true);
    }
    if cx.count(Counter::OperatorsInCharge)? == 0 {
        return Ok(true);
    }
    let Some(name) = cx.change.get::<OperatorIdentities>(subject)? else { return Ok(false) };
    let row = cx.change.get::<Operators>(&name)?;
    Ok(row.is_some_and(|row| row.roles.contains(&OperatorRole::Operator)))
}

/// The name and row of an actor, if it is a registered operator.
pub(crate) fn registered(cx: &Context<'_>, actor: &Actor) -> Result<Option<(Name, OperatorRow)>, Fault> {
    let Actor::Identity(subject) = actor else { return Ok(None) };
    let Some(name) = cx.change.get::<OperatorIdentities>(subject)? else { return Ok(None) };
    Ok(cx.change.get::<Operators>(&name)?.map(|row| (name, row)))
}

/// Whether an actor is an operator with one of these roles.
pub(crate) fn has_role(cx: &Context<'_>, actor: &Actor, roles: &[OperatorRole]) -> Result<bool, Fault> {
    Ok(registered(cx, actor)?.is_some_and(|(_, row)| roles.iter().any(|role| row.roles.contains(role))))
}

/// Whether an operator has been registered continuously since the log index `since`. Always true for actors that are
/// not operators, and while nobody has the role `operator`.
pub(crate) fn is_registered_since(cx: &Context<'_>, actor: &Actor, since: u64) -> Result<bool, Fault> {
    let Actor::Identity(subject) = actor else { return Ok(true) };
    if !is_operator(subject) || cx.count(Counter::OperatorsInCharge)? == 0 {
        return Ok(true);
    }
    let Some(name) = cx.change.get::<OperatorIdentities>(subject)? else { return Ok(false) };
    Ok(cx.change.get::<Operators>(&name)?.is_some_and(|row| row.added_index <= since))
}

/// Whether the identity is an operator's: `spiffe://DOMAIN/REGION/operator/ID`.
pub(crate) fn is_operator(subject: &Subject) -> bool {
    subject.as_str().rsplit('/').nth(1) == Some("operator")
}

/// Updates the number of operators with the role `operator`, and refuses to remove the last one.
fn update_operator_count(cx: &mut Context<'_>, was: bool, is: bool) -> Result<(), Fault> {
    match (was, is) {
        (false, true) => {
            cx.count_up(Counter::OperatorsInCharge)?;
        }
        (true, false) => {
            require(cx.count(Counter::OperatorsInCharge)? > 1, Refusal::LastOperator)?;
            cx.count_down(Counter::OperatorsInCharge)?;
        }
        _ => {}
    }
    Ok(())
}
