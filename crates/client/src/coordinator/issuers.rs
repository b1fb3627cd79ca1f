//! Renews the members' issuers, and denies that of a removed member.

use std::time::Duration;

use strongroom_coordinator::daemon::arguments::Renew;
use strongroom_core::error::Code;
use strongroom_host::Home;
use strongroom_platform::tls::{NamedCertificate, Role, SpiffeId};
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::{Deny, deny};
use strongroom_proto::peers::v1::issuers_client::IssuersClient;
use strongroom_proto::peers::v1::{GetIssuerRequest, IssuerReport};

use super::Coordinator;
use super::members::Membership;
use crate::Client;
use crate::failure::{Attempt as _, Failure};
use crate::invitation::HostRole;
use crate::room::daemons::UpRoom;

/// The command that renews the issuers and the root.
pub(crate) const RENEW_ISSUERS: &str = "strongroom coordinator issuer renew --root-key FILE";

/// How long one member may take to report its issuer.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(2);

/// Renews the issuers of all members. Without a directory or an endpoint, they are those of this host's installation.
pub fn renew(client: &Client, options: &Renew) -> Result<Vec<String>, Failure> {
    let mut options = options.clone();
    if options.folder.is_none() && (options.endpoint.is_empty() || client.location.is_room_explicit) {
        let room = client.location.room.as_deref().filter(|_| client.location.endpoints.is_empty());
        let of_room = room.map(UpRoom::of).transpose()?.flatten().map(|room| room.coordinator());
        options.folder = of_room.or_else(|| client.joined_host()?.directory(HostRole::Coordinator));
        options.endpoint.splice(..0, client.addresses().unwrap_or_default());
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.attempt(|| "failed to start the async runtime")?;
    let renewed = runtime.block_on(strongroom_coordinator::daemon::issuer::renew(&options, &client.machine()));
    renewed.attempt(|| "failed to renew the issuers").map_err(|failure| match failure.code() {
        Code::WrongKey => failure.advise("Give the root-key.pem that the first `up` or `coordinator init` created."),
        Code::NoLeader => {
            failure.advise("Check the address, that the member is running, and that this is its root key.")
        }
        _ => failure,
    })
}

/// A member's report; `None` if it does not answer, or runs a release before 0.3.0.
pub(crate) fn report(coordinator: &mut Coordinator, address: &str) -> Option<IssuerReport> {
    coordinator.ask_member(address, MEMBER_TIMEOUT, async |channel| {
        IssuersClient::new(channel).get_issuer(GetIssuerRequest {}).await.map(tonic::Response::into_inner)
    })
}

/// The members that have an issuer, as the leader knows them: each one's id, and the issuer's SPIFFE id.
pub fn of_members(coordinator: &mut Coordinator, membership: &Membership) -> Vec<(String, String)> {
    let leader = membership.find(&membership.leader).ok().filter(|_| !coordinator.is_room());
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
