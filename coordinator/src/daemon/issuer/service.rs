//! The gRPC service that reports a member's issuer certificate and installs a renewed one.

use strongroom_host::chain_of;
use strongroom_platform::tls::{PeerIdentity, Role};
use strongroom_proto::peers::v1::issuers_server::{Issuers, IssuersServer};
use strongroom_proto::peers::v1::{GetIssuerRequest, InstallIssuerRequest, IssuerHolder, IssuerReport};
use tonic::service::Routes;
use tonic::{Request, Response, Status};

use super::store::IssuerStore;
use crate::daemon::DaemonError;
use crate::member::Member;
use crate::server::Engine;
use crate::state::query;

struct IssuerService {
    store: IssuerStore,
    engine: Engine,
}

/// Returns the gRPC routes through which a running member reports its issuer certificate and installs a renewed
/// certificate.
pub(crate) fn routes(store: IssuerStore, engine: Engine) -> Routes {
    Routes::new(IssuersServer::new(IssuerService { store, engine }))
}

impl IssuerService {
    async fn report(&self) -> Result<Response<IssuerReport>, Status> {
        let mut report = self.store.report().map_err(|error| failed(&error))?;
        let mut issuers = self.store.other_issuers().map_err(|error| failed(&error))?;
        let listed = self.engine.inspect(|member| (member.identity().member, members(member))).await;
        let (own, members) = listed.map_err(|error| Status::unavailable(error.to_string()))?;
        issuers.extend(report.issuer.as_ref().map(|issuer| (own.to_string(), issuer.identity.clone())));
        let with_issuer =
            |it: IssuerHolder| IssuerHolder { issuer: issuers.remove(&it.member).unwrap_or_default(), ..it };
        report.members = members.into_iter().map(with_issuer).collect();
        Ok(Response::new(report))
    }
}

#[deny(clippy::missing_trait_methods)]
#[tonic::async_trait]
impl Issuers for IssuerService {
    async fn get_issuer(&self, request: Request<GetIssuerRequest>) -> Result<Response<IssuerReport>, Status> {
        require_role(&request, &[Role::Coordinator, Role::Operator])?;
        self.report().await
    }

    async fn install_issuer(&self, request: Request<InstallIssuerRequest>) -> Result<Response<IssuerReport>, Status> {
        require_role(&request, &[Role::Coordinator])?;
        self.store.install(request.get_ref()).map_err(|error| failed(&error))?;
        tracing::info!("this member's issuer or root certificate was renewed");
        self.report().await
    }
}

fn require_role<T>(request: &Request<T>, roles: &[Role]) -> Result<(), Status> {
    let peer = request.extensions().get::<PeerIdentity>().filter(|peer| roles.contains(&peer.id.role));
    peer.map(drop).ok_or_else(|| Status::permission_denied("this certificate's role may not make the request"))
}

fn failed(error: &DaemonError) -> Status {
    Status::failed_precondition(chain_of(error))
}

fn members(member: &Member) -> Vec<IssuerHolder> {
    let machine = member.machine();
    let holder = |id| {
        let details = query::member(machine.rows(), &id).ok()??.details?;
        let (name, address) = (details.name.to_string(), details.api_address.to_string());
        Some(IssuerHolder { member: id.to_string(), name, address, issuer: String::new() })
    };
    machine.configuration().members().into_iter().filter_map(holder).collect()
}
