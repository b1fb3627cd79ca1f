//! Tells enrolled hosts the addresses of all members.

use strongroom_platform::tls::PeerIdentity;
use strongroom_proto::discovery::v1::discovery_server::Discovery;
use strongroom_proto::discovery::v1::{ListMembersReply, ListMembersRequest};
use tonic::{Request, Response, Status};

use super::engine::Engine;
use super::enrolment::known_members;

/// The gRPC discovery service of a member.
pub(super) struct DiscoveryService(pub(super) Engine);

#[deny(clippy::missing_trait_methods)]
#[tonic::async_trait]
impl Discovery for DiscoveryService {
    async fn list_members(&self, request: Request<ListMembersRequest>) -> Result<Response<ListMembersReply>, Status> {
        if request.extensions().get::<PeerIdentity>().is_none() {
            return Err(Status::permission_denied("this request requires a client certificate"));
        }
        let members = self.0.inspect(known_members).await.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(Response::new(ListMembersReply { addresses: members.into_iter().map(|it| it.api_address).collect() }))
    }
}
