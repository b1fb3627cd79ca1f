//! The command that gives an operator roles together with their scope.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use strongroom_access::Scope;

use crate::state::audit::printable;
use crate::state::base::context::Context;
use crate::state::base::effect::{Audited, Effect};
use crate::state::base::outcome::{Answer, ApplyResult, Refusal, ResourceKind, require};
use crate::state::base::text::{Name, Subject};
use crate::state::registry::access::Scopes;
use crate::state::registry::operators::{AddOperator, OperatorRole, Operators, SetOperatorRoles};

/// Maximum number of sources and environments in one scope.
const SCOPE_ENTRIES_MAX: usize = 1_024;

/// Registers an operator, or replaces the roles and the scope of a registered one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GrantRoles {
    /// The operator's name.
    pub name: Name,
    /// The identity, if the operator is new.
    pub subject: Option<Subject>,
    /// The roles, at least one.
    pub roles: BTreeSet<OperatorRole>,
    /// The sources to which the roles apply; `None` for the whole cluster.
    pub scope: Option<Scope>,
}

impl GrantRoles {
    /// The roles and the scope as text.
    pub(in crate::state) fn granted(&self) -> String {
        let roles = self.roles.iter().map(|role| role.name()).collect::<Vec<_>>().join(",");
        let Some(Scope { sources, environments }) = &self.scope else { return roles };
        let environments = environments.iter().map(|label| format!("environment {}", label.as_str()));
        let places: Vec<String> = environments.chain(sources.iter().map(|id| format!("source {id}"))).collect();
        format!("{roles} for {}", places.join(", "))
    }
}

impl Effect for GrantRoles {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new(if self.subject.is_some() { "operator.add" } else { "operator.change" }, &self.name))
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let (name, roles) = (self.name.clone(), self.roles.clone());
        let subject = if let Some(subject) = self.subject.clone() {
            AddOperator { name, subject: subject.clone(), roles }.apply(cx)?;
            subject
        } else {
            let subject = cx.need::<Operators>(&name, ResourceKind::Operator)?.subject;
            cx.change.remove::<Scopes>(&subject);
            SetOperatorRoles { name, roles }.apply(cx)?;
            subject
        };
        if let Some(scope) = &self.scope {
            let entries = scope.sources.len() + scope.environments.len();
            require(entries > 0 && !self.roles.contains(&OperatorRole::Operator), Refusal::BadScope)?;
            require(entries <= SCOPE_ENTRIES_MAX, Refusal::TooMany(ResourceKind::Source))?;
            cx.put::<Scopes>(&subject, scope)?;
        }
        cx.audit(("operator.grant", printable(&format!("{} {}", self.name, self.granted()))));
        Ok(Answer::Applied)
    }
}
