//! Checks whether the SPIFFE id in a certificate belongs to a registered agent, depot, member or operator.
//!
//! A host is looked up by the host id at the end of the SPIFFE id. Its registered subject must then match the full
//! SPIFFE id, so that the same host id with another region or role is not accepted. Operators are looked up by the full
//! id.

use crate::state::base::context::Context;
use crate::state::base::outcome::{Fault, Refusal, ResourceKind};
use crate::state::base::rows::{Lookup, Rows, Unreadable};
use crate::state::base::text::{Name, Subject};
use crate::state::identity::subject::{Named, member, named};
use crate::state::registry::agents::{AgentState, Agents};
use crate::state::registry::depots::Depots;
use crate::state::registry::members::{MemberState, Members};
use crate::state::registry::operators::OperatorIdentities;

/// The refusal for a certificate subject that is unknown, retired or removed; `None` if it is registered.
pub(crate) fn registration_refusal(rows: &impl Lookup, subject: &Subject) -> Result<Option<Refusal>, Unreadable> {
    let missing = |thing| Some(Refusal::Missing(thing));
    let found = match named(subject) {
        None => Some(Refusal::Malformed),
        Some(Named::Agent(agent)) => match rows.row::<Agents>(&agent)? {
            Some(row) if row.subject != *subject => missing(ResourceKind::Agent),
            Some(row) if row.state == AgentState::Retired => Some(Refusal::Retired(ResourceKind::Agent)),
            Some(_) => None,
            None => missing(ResourceKind::Agent),
        },
        Some(Named::Depot(depot)) => match rows.row::<Depots>(&depot)? {
            Some(row) if row.subject == *subject => None,
            _ => missing(ResourceKind::Depot),
        },
        Some(Named::Member(member)) => match rows.row::<Members>(&member)? {
            Some(row) if row.state == MemberState::Removed => Some(Refusal::Retired(ResourceKind::Member)),
            Some(row) if !row.is_named(subject) => missing(ResourceKind::Member),
            Some(_) => None,
            None => missing(ResourceKind::Member),
        },
        Some(Named::Operator) => match rows.row::<OperatorIdentities>(subject)? {
            Some(_) => None,
            None => missing(ResourceKind::Operator),
        },
    };
    Ok(found)
}

/// Refuses a certificate subject that is unknown, retired or removed.
pub(crate) fn require_registered(cx: &Context<'_>, subject: &Subject) -> Result<(), Fault> {
    registration_refusal(&cx.change, subject)?.map_or(Ok(()), |refusal| Err(refusal.into()))
}

/// The name under which an identity is registered.
pub fn registered_name(rows: &Rows, subject: &Subject) -> Result<Option<Name>, Unreadable> {
    Ok(match named(subject) {
        Some(Named::Agent(agent)) => rows.get::<Agents>(&agent)?.map(|row| row.name),
        Some(Named::Depot(depot)) => rows.get::<Depots>(&depot)?.map(|row| row.name),
        Some(Named::Member(member)) => rows.get::<Members>(&member)?.and_then(|row| row.details).map(|it| it.name),
        Some(Named::Operator) => rows.get::<OperatorIdentities>(subject)?,
        None => None,
    })
}

/// Whether a certificate subject belongs to a member that is registered or in the Raft configuration, and not removed.
pub fn is_member(rows: &Rows, subject: &Subject) -> Result<bool, Unreadable> {
    Ok(member(subject).is_some() && registration_refusal(rows, subject)?.is_none())
}
