//! Renews the members' issuers with the root key.

use strongroom_coordinator::daemon::arguments::Renew;
use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::Client;

use crate::layout::HostRole;
use crate::layout::daemons::RoomDaemons;
use crate::layout::joined::JoinedHost;

/// Renews the issuers of all members. Without a directory or an endpoint, they are those of this host's installation.
pub fn renew(client: &Client, options: &Renew) -> Result<Vec<String>, Failure> {
    let mut options = options.clone();
    if options.folder.is_none() && (options.endpoint.is_empty() || client.location.is_room_explicit) {
        let room = client.location.room.as_deref().filter(|_| client.location.endpoints.is_empty());
        let of_room = room.map(RoomDaemons::of).transpose()?.flatten().map(|room| room.coordinator());
        options.folder =
            of_room.or_else(|| JoinedHost::of(client.location.room.as_ref()?).ok()??.directory(HostRole::Coordinator));
        options.endpoint.splice(..0, client.installation().addresses.clone());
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
