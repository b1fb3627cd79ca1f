//! The requests that members send each other outside Raft. A member can ask another for three things:
//!
//! - **Its time.** The reply has both the system clock and the corrected time. Corrected times are derived from other
//!   members' times, so members that exchanged only those could all stay wrong together.
//! - **Its feature level**, which identifies the commands that its release can apply.
//! - **Another member's address**, in order to find the leader.
//!
//! A member that was down while others joined may know its leader's id but not its address. It receives that leader's
//! messages but can't reply, so it would never catch up. It therefore requests the address from the members that it
//! does know. The server at that address must still authenticate as the leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use strongroom_core::features::FeatureLevel;
use strongroom_proto::peers::v1::{GetFeaturesReply, GetFeaturesRequest};

use strongroom_platform::clock::Clock;
use strongroom_platform::tls::Role;
use strongroom_proto::peers::v1::neighbours_client::NeighboursClient;
use strongroom_proto::peers::v1::neighbours_server::Neighbours;
use strongroom_proto::peers::v1::{LocateReply, LocateRequest, ReadClockReply, ReadClockRequest};
use tokio::task::JoinHandle;
use tonic::{Request, Response, Status};

use super::engine::Engine;
use super::peers::Links;
use super::requests::peer_of;
use crate::id::MemberId;
use crate::state::query;

/// Timeout for one member to report another member's address.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// The gRPC service for other members.
pub struct NeighbourService {
    engine: Engine,
    machine: Arc<dyn Clock>,
    member: Arc<dyn Clock>,
}

impl NeighbourService {
    /// Creates the service from a member's engine, its system clock and its corrected clock.
    pub fn new(engine: Engine, machine: Arc<dyn Clock>, member: Arc<dyn Clock>) -> Self {
        Self { engine, machine, member }
    }
}

#[deny(clippy::missing_trait_methods)]
#[tonic::async_trait]
impl Neighbours for NeighbourService {
    async fn read_clock(&self, request: Request<ReadClockRequest>) -> Result<Response<ReadClockReply>, Status> {
        peer_of(&request, Role::Coordinator)?;
        Ok(Response::new(ReadClockReply { machine_us: self.machine.wall().0, member_us: self.member.wall().0 }))
    }

    async fn get_features(&self, request: Request<GetFeaturesRequest>) -> Result<Response<GetFeaturesReply>, Status> {
        peer_of(&request, Role::Coordinator)?;
        Ok(Response::new(GetFeaturesReply { feature_level: FeatureLevel::SUPPORTED.0 }))
    }

    async fn locate(&self, request: Request<LocateRequest>) -> Result<Response<LocateReply>, Status> {
        peer_of(&request, Role::Coordinator)?;
        let Some(id) = MemberId::from_number(request.into_inner().member) else {
            return Err(Status::invalid_argument("invalid member id"));
        };
        let found = self.engine.inspect(move |member| query::member(member.machine().rows(), &id)).await;
        let row = found.map_err(|error| Status::unavailable(error.to_string()))?;
        let row = row.map_err(|_| Status::unavailable("the members can't be read"))?;
        let address = row.and_then(|row| row.details).map(|details| details.peer_address.to_string());
        Ok(Response::new(LocateReply { address: address.unwrap_or_default() }))
    }
}

/// Finds the address of a leader that is not yet in this member's state.
#[derive(Default)]
pub(super) struct LeaderLocator {
    found: Option<(MemberId, String)>,
    search: Option<JoinHandle<Option<(MemberId, String)>>>,
}

impl LeaderLocator {
    /// Returns the leader's address, if `known` lacks the leader and a search among the other members has found it. The
    /// search runs in its own task, because unresponsive members make it slow.
    ///
    /// The cached result is discarded once `known` lists the leader or the leader changes. Otherwise the address could
    /// stay in use after that member has left the cluster.
    pub(super) async fn locate(
        &mut self,
        links: &Arc<Links>,
        leader: Option<MemberId>,
        known: &BTreeMap<MemberId, String>,
    ) -> Option<(MemberId, String)> {
        if let Some(search) = self.search.take_if(|search| search.is_finished()) {
            self.found = search.await.ok().flatten();
        }
        self.found.take_if(|(found, _)| known.contains_key(found) || leader.is_some_and(|leader| leader != *found));
        let wanted = leader.filter(|leader| !known.contains_key(leader));
        if let Some(wanted) = wanted.filter(|_| self.found.is_none() && self.search.is_none()) {
            let links = Arc::clone(links);
            let search = async move { locate(&links, wanted).await.map(|address| (wanted, address)) };
            self.search = Some(tokio::spawn(search));
        }
        self.found.clone()
    }
}

/// Asks the known members for another member's address.
async fn locate(links: &Links, wanted: MemberId) -> Option<String> {
    for (member, _) in links.known() {
        let asked = async {
            let channel = links.channel_to(member).await?.ok()?;
            let reply = NeighboursClient::new(channel).locate(LocateRequest { member: wanted.number() }).await;
            Some(reply.ok()?.into_inner().address).filter(|address| !address.is_empty())
        };
        if let Ok(Some(address)) = tokio::time::timeout(RESPONSE_TIMEOUT, asked).await {
            tracing::info!(%wanted, %address, "the leader joined while this member was away, and was found");
            return Some(address);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use strongroom_platform::disk::SimDisk;

    use super::*;
    use crate::server::api::tests::installation::nobody;

    fn id(number: u64) -> MemberId {
        MemberId::from_number(number).unwrap()
    }

    #[tokio::test]
    async fn a_located_leader_is_forgotten_once_it_is_known_or_replaced() {
        let (disk, runtime) = (Arc::new(SimDisk::from_seed(1)), tokio::runtime::Handle::current());
        let links = Arc::new(Links::new(id(1), nobody(), disk, runtime));
        let (nowhere, there) = (BTreeMap::new(), (id(7), "there".to_owned()));
        let known = BTreeMap::from([there.clone()]);
        for (leader, registered) in [(Some(id(7)), &known), (Some(id(8)), &nowhere)] {
            let mut locator = LeaderLocator { found: Some(there.clone()), search: None };
            assert_eq!(locator.locate(&links, Some(id(7)), &nowhere).await, Some(there.clone()));
            assert_eq!(locator.locate(&links, None, &nowhere).await, Some(there.clone()), "kept during an election");
            assert_eq!(locator.locate(&links, leader, registered).await, None);
            assert_eq!(locator.locate(&links, None, &nowhere).await, None);
        }
    }
}
