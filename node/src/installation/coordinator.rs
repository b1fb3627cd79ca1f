//! Connects to the coordinator of a stopped room, over in-memory channels.

use std::path::Path;

use strongroom_coordinator::server::LOCAL_ADDRESS;
use strongroom_core::error::Code;
use strongroom_host::Home;
use strongroom_model::failure::Failure;
use strongroom_operations::Client;
use strongroom_operations::installation::connection::transport;
use strongroom_operations::installation::coordinator_access::{
    CoordinatorAccess, CoordinatorLink, Dialer, EmbeddedCoordinator, Purpose,
};
use strongroom_operations::installation::file_lock::FileLock;
use strongroom_platform::tls::{Role, SpiffeId, TrustBundle};
use tokio::runtime::Runtime;

use crate::room::Room;

pub(super) struct RoomCoordinatorAccess {
    /// Keeps `up` from starting.
    pub(super) _up_lock: Option<FileLock>,
}

impl CoordinatorAccess for RoomCoordinatorAccess {
    fn connect(&self, client: &Client, purpose: Purpose, runtime: &Runtime) -> Result<CoordinatorLink, Failure> {
        let room = Room::of(client).map_err(|failure| match failure.code() {
            Code::NoRoom if !client.location.is_room_explicit && !client.installation().exists => {
                Failure::new(Code::Usage, "this host has no installation, and no cluster endpoint was given").advise(
                    "Create one with `strongroom init`, or name one with --room DIR. For a cluster, give --endpoint \
                     HOST:PORT or set STRONGROOM_ENDPOINT.",
                )
            }
            _ => failure,
        })?;
        let roots = room.daemons().and_then(|daemons| Home::open(&daemons.identity()).ok()?.roots("").ok());
        let person = client.location.identity.as_deref().filter(|_| purpose == Purpose::ChangeInPerson);
        let person = person.map(|folder| person_in_room(folder, roots.as_ref(), client)).transpose()?;
        let mut service = room.serve(purpose, runtime)?;
        let own = person.unwrap_or_else(|| service.owner().clone());
        let dialer = Dialer::new(service.dialer(own.clone()));
        let embedded = EmbeddedCoordinator {
            site: room.settings().site.clone(),
            may_change: service.may_change(),
            protected_at: service.protected_at.take(),
            service: Some(Box::new(service)),
        };
        Ok(CoordinatorLink { dialer, addresses: vec![LOCAL_ADDRESS.to_owned()], roots, own, embedded: Some(embedded) })
    }
}

/// The holder of an identity that this room has issued. Nothing can renew it while the room is stopped, so it may have expired.
fn person_in_room(folder: &Path, roots: Option<&TrustBundle>, client: &Client) -> Result<SpiffeId, Failure> {
    let (transport, trusted) = transport(Some(folder), client)?;
    let id = transport.own.current().id().clone();
    let is_ours =
        id.role == Role::Operator && roots.is_some_and(|roots| roots.certificates() == trusted.certificates());
    is_ours.then_some(id).ok_or_else(|| {
        Failure::new(Code::WrongKey, format!("{} is not the identity of an operator of this room", folder.display()))
            .advise("Enrol the operator while the room is `up`; see docs/operations/access.md.")
    })
}
