//! Parses the SPIFFE id in a certificate.

use strongroom_core::id::{AgentId, DepotId};

use crate::id::MemberId;
use crate::state::base::text::Subject;

/// The party that a SPIFFE id identifies.
pub(crate) enum Named {
    Agent(AgentId),
    Depot(DepotId),
    Member(MemberId),
    Operator,
}

/// Parses `spiffe://DOMAIN/REGION/ROLE/ID`, where the id is 32 hexadecimal digits.
pub(crate) fn named(subject: &Subject) -> Option<Named> {
    let mut parts = subject.as_str().strip_prefix("spiffe://")?.split('/');
    let (_, _, role, id) = (parts.next()?, parts.next()?, parts.next()?, parts.next()?);
    let mut bytes = [0; 16];
    hex::decode_to_slice(id, &mut bytes).ok()?;
    if parts.next().is_some() {
        return None;
    }
    match role {
        "agent" => Some(Named::Agent(AgentId(bytes))),
        "depot" => Some(Named::Depot(DepotId(bytes))),
        "coordinator" => MemberId::of_subject(bytes).map(Named::Member),
        "operator" => Some(Named::Operator),
        _ => None,
    }
}

/// The member id in a certificate's subject, whether or not that member exists.
pub(crate) fn member(subject: &Subject) -> Option<MemberId> {
    match named(subject)? {
        Named::Member(member) => Some(member),
        Named::Agent(_) | Named::Depot(_) | Named::Operator => None,
    }
}

/// The region in a certificate's subject, which is a SPIFFE id.
pub(crate) fn region(subject: &Subject) -> Option<&str> {
    subject.as_str().strip_prefix("spiffe://")?.split('/').nth(1)
}
