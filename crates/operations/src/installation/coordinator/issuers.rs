//! Renews the members' issuers, and denies that of a removed member.

use std::time::Duration;

use strongroom_core::error::Code;
use strongroom_host::Home;
use strongroom_model::failure::Failure;
use strongroom_platform::tls::{NamedCertificate, Role, SpiffeId};
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::{Deny, deny};
use strongroom_proto::peers::v1::issuers_client::IssuersClient;
use strongroom_proto::peers::v1::{GetIssuerRequest, IssuerReport};

use super::Coordinator;
use super::members::Membership;
use crate::Client;

/// How long one member may take to report its issuer.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(2);

/// A member's report; `None` if it does not answer, or runs a release before 0.3.0.
pub(crate) fn report(coordinator: &mut Coordinator, address: &str) -> Option<IssuerReport> {
    coordinator.ask_member(address, MEMBER_TIMEOUT, async |channel| {
        IssuersClient::new(channel).get_issuer(GetIssuerRequest {}).await.map(tonic::Response::into_inner)
    })
}

/// The members that have an issuer, as the leader knows them: each one's id, and the issuer's SPIFFE id.
pub fn of_members(coordinator: &mut Coordinator, membership: &Membership) -> Vec<(String, String)> {
    let leader = membership.find(&membership.leader).ok().filter(|_| coordinator.has_scheduler());
    let members = leader.and_then(|leader| report(coordinator, &leader.api_address)).unwrap_or_default().members;
    members.into_iter().filter(|it| !it.issuer.is_empty()).map(|it| (it.member, it.issuer)).collect()
}

/// Checks that an issuer may be denied. `is_forced` accepts that this operator is locked out by it.
pub fn plan_denial(
    client: &Client,
    coordinator: &mut Coordinator,
    issuer: &str,
    is_forced: bool,
) -> Result<SpiffeId, Failure> {
    let id = issuer.trim().parse::<SpiffeId>().ok();
    let id = id.filter(|id| id.role == Role::Issuer && id.trust_domain == coordinator.own().trust_domain).ok_or_else(
        || {
            Failure::new(Code::Usage, format!("{issuer} is not the SPIFFE ID of an issuer of this cluster"))
                .advise("Give the ID that `strongroom coordinator remove` or `strongroom token --json` printed.")
        },
    )?;
    let membership = Membership::read(coordinator)?;
    if let Some((member, _)) = of_members(coordinator, &membership).iter().find(|(_, it)| *it == id.to_string()) {
        let name = &membership.find(member)?.name;
        return Err(Failure::new(Code::GroupRefused, format!("the member {name} uses this issuer"))
            .advise(format!("Remove the member first: strongroom coordinator remove {name}")));
    }
    let own = client.identity().and_then(|directory| Home::open(&directory).ok()?.identity("").ok());
    let signer = own.and_then(|own| NamedCertificate::read(own.chain().issuer()).ok());
    if !is_forced && signer.is_some_and(|signer| signer.id == id) {
        return Err(Failure::new(Code::GroupRefused, "this issuer signed your own certificate, so you would be locked out")
            .advise("Wait a day, until all hosts have renewed theirs. If its key was stolen, give --force and enrol them again."));
    }
    Ok(id)
}

/// Denies an issuer, and with it every certificate that it has signed.
pub fn deny(coordinator: &mut Coordinator, issuer: &SpiffeId) -> Result<(), Failure> {
    let denied = Some(deny::Denied::Identity(issuer.to_string()));
    coordinator.execute(Command::Deny(Deny { denied }), "the issuer was not denied")
}
