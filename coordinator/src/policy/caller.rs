//! The attributes of a caller that the policies use.
//!
//! They are derived from the caller's certificate and the state. The name in a certificate only determines which kind
//! of caller its holder can be; an operator's roles and a member's membership come from the state alone.

use std::collections::BTreeSet;

use strongroom_access::Scope;
use strongroom_platform::tls::{Role, SpiffeId};

use crate::state::base::counters::{Counter, count};
use crate::state::base::text::Subject;
use crate::state::identity::denials::Denial;
use crate::state::registry::access::Scopes;
use crate::state::registry::operators::OperatorRole;
use crate::state::registry::subjects::is_member;
use crate::state::{Rows, Unreadable, query};

/// The kind of a caller.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CallerKind {
    /// A person. The set of roles is empty if the operator is not registered.
    Operator(BTreeSet<OperatorRole>),
    /// A member of the cluster.
    Member,
    /// An agent.
    Agent,
    /// A depot.
    Depot,
    /// A caller without any permissions.
    Nobody,
}

/// A caller and the context of its request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Caller {
    /// The kind of caller.
    pub kind: CallerKind,
    /// Whether the cluster is still being bootstrapped: it has no registered operator who can administer it.
    pub is_founding: bool,
    /// Whether the caller's identity is on the deny-list.
    pub is_denied: bool,
    /// Whether the request is within the caller's scope. A scope limits an operator's roles to certain sources.
    pub is_in_scope: bool,
}

impl Caller {
    /// Returns the caller with this identity, for a request about the whole cluster.
    pub fn of(rows: &Rows, id: &SpiffeId) -> Result<Self, Unreadable> {
        Self::within(rows, id, |_| Ok(false))
    }

    /// Returns the caller with this identity. If the caller's roles are limited to a scope, `covers` decides whether
    /// the request is within that scope.
    pub fn within(
        rows: &Rows,
        id: &SpiffeId,
        covers: impl FnOnce(&Scope) -> Result<bool, Unreadable>,
    ) -> Result<Self, Unreadable> {
        let is_founding = count(rows, Counter::OperatorsInCharge)? == 0;
        let Ok(subject) = Subject::new(&id.to_string()) else {
            return Ok(Self { kind: CallerKind::Nobody, is_founding, is_denied: false, is_in_scope: false });
        };
        let kind = match id.role {
            Role::Operator => {
                let registered = query::operator_of(rows, &subject)?;
                CallerKind::Operator(registered.map_or_default(|(_, row)| row.roles))
            }
            Role::Coordinator => member_kind(rows, &subject)?,
            Role::Agent => CallerKind::Agent,
            Role::Depot => CallerKind::Depot,
            Role::Issuer => CallerKind::Nobody,
        };
        let scope = if id.role == Role::Operator { rows.get::<Scopes>(&subject)? } else { None };
        let is_in_scope = scope.as_ref().map_or(Ok(true), covers)?;
        let is_denied = query::denied_since(rows, &Denial::Identity(subject))?.is_some();
        Ok(Self { kind, is_founding, is_denied, is_in_scope })
    }
}

impl Caller {
    /// A caller that acts as a member of the cluster, identified by its connection's authenticated subject.
    pub fn member(rows: &Rows, subject: &Subject) -> Result<Self, Unreadable> {
        let is_founding = count(rows, Counter::OperatorsInCharge)? == 0;
        let is_denied = query::denied_since(rows, &Denial::Identity(subject.clone()))?.is_some();
        Ok(Self { kind: member_kind(rows, subject)?, is_founding, is_denied, is_in_scope: true })
    }
}

/// Returns `Member` if the subject is a registered member that has not been removed, otherwise `Nobody`.
fn member_kind(rows: &Rows, subject: &Subject) -> Result<CallerKind, Unreadable> {
    Ok(if is_member(rows, subject)? { CallerKind::Member } else { CallerKind::Nobody })
}

impl CallerKind {
    /// The caller's entity type in the schema.
    pub(super) const fn entity(&self) -> Option<&'static str> {
        match self {
            Self::Operator(_) => Some("Operator"),
            Self::Member => Some("Member"),
            Self::Agent => Some("Agent"),
            Self::Depot => Some("Depot"),
            Self::Nobody => None,
        }
    }

    /// The caller's registered roles.
    pub(super) fn roles(&self) -> Vec<OperatorRole> {
        match self {
            Self::Operator(roles) => roles.iter().copied().collect(),
            _ => Vec::new(),
        }
    }
}

/// The name of a role in policies and in the API.
pub const fn role_name(role: OperatorRole) -> &'static str {
    role.name()
}
