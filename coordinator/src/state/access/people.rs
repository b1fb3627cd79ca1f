//! Determines which registered operators are the same person, from the logins that are linked to them.

use std::collections::BTreeSet;

use strongroom_access::people::{People, is_login};
use strongroom_core::features::FeatureLevel;

use crate::state::base::context::Context;
use crate::state::base::outcome::{Fault, Refusal, ResourceKind, require};
use crate::state::base::rows::{Lookup, Unreadable};
use crate::state::base::text::Name;
use crate::state::registry::access::{AccessSettings, Logins, Scopes};
use crate::state::registry::operators::{OperatorRow, Operators};

/// The row limit for listing operators. It is high enough to list every operator that can be registered.
pub(super) const OPERATORS_LISTED: usize = 1_024;
/// Maximum number of logins per operator.
const LOGINS_MAX: usize = 8;

/// All operators grouped by person, and the operators who are allowed to approve every request.
#[derive(Default)]
pub(super) struct Staff {
    people: People,
    approvers: BTreeSet<String>,
}

impl Staff {
    pub(super) fn new(rows: &impl Lookup, operators: &[(Name, OperatorRow)]) -> Result<Self, Unreadable> {
        let mut staff = Self::default();
        for (name, row) in operators {
            staff.people.add(name.as_str(), &rows.row::<Logins>(&row.subject)?.unwrap_or_default());
            if row.roles.iter().any(|role| role.approves()) && rows.row::<Scopes>(&row.subject)?.is_none() {
                staff.approvers.insert(name.to_string());
            }
        }
        Ok(staff)
    }

    pub(super) fn read(cx: &Context<'_>) -> Result<Self, Unreadable> {
        Self::new(&cx.change, &cx.change.list_before::<Operators>(&[], None, OPERATORS_LISTED)?)
    }

    fn has_two_approvers(&self) -> bool {
        self.people.count(&self.approvers) >= 2
    }

    /// Whether two operators count as one person.
    ///
    /// Always false while fewer than two distinct people can approve requests. Release 0.2.0 let one person act as both
    /// required approvers, and that person must still be able to approve the registration of a second person.
    pub(super) fn is_one_person(&self, one: &str, other: &str) -> bool {
        self.people.is_same(one, other) && self.has_two_approvers()
    }
}

/// Refuses unless at least two people, not counting `without`, are allowed to approve every request. Otherwise nobody
/// could turn approvals off.
pub(crate) fn require_approvers(cx: &Context<'_>, without: Option<&Name>) -> Result<(), Fault> {
    let mut staff = Staff::read(cx)?;
    staff.approvers.retain(|name| without.is_none_or(|it| it.as_str() != name));
    let has_two =
        if cx.has_level(FeatureLevel::GOVERNANCE)? { staff.has_two_approvers() } else { staff.approvers.len() >= 2 };
    Ok(require(has_two, Refusal::TooFewApprovers)?)
}

/// Whether an operator's logins are the only link that makes two other operators count as one person.
pub(crate) fn joins_others(cx: &Context<'_>, name: &Name) -> Result<bool, Fault> {
    let others = Staff::read(cx)?.people.operators_of(name.as_str()).cloned().collect();
    let mut remaining = cx.change.list_before::<Operators>(&[], None, OPERATORS_LISTED)?;
    remaining.retain(|(other, _)| other != name);
    Ok(cx.has_level(FeatureLevel::GOVERNANCE)? && Staff::new(&cx.change, &remaining)?.people.count(&others) > 1)
}

/// Adds a login to an operator, or removes it.
pub(super) fn link(cx: &mut Context<'_>, operator: &str, login: &str, is_linked: bool) -> Result<(), Fault> {
    let name = Name::new(operator).map_err(|_| Refusal::Missing(ResourceKind::Operator))?;
    let subject = cx.need::<Operators>(&name, ResourceKind::Operator)?.subject;
    require(is_login(login), Refusal::Malformed)?;
    let mut logins = cx.change.get::<Logins>(&subject)?.unwrap_or_default();
    logins.remove(login);
    logins.extend(is_linked.then(|| login.to_owned()));
    require(logins.len() <= LOGINS_MAX, Refusal::TooLong)?;
    cx.put::<Logins>(&subject, &logins)?;
    if cx.change.get::<AccessSettings>(&())?.is_some_and(|it| it.needs_approvals) {
        require_approvers(cx, None)?;
    }
    Ok(())
}
