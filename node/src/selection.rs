//! Tells installations apart where a caller knows of two: a room, and a cluster with its credentials.

use std::path::Path;

use strongroom_host::Home;
use strongroom_operations::Client;
use strongroom_operations::installation::secret;

use crate::layout::daemons::RoomDaemons;
use crate::layout::joined::JoinedHost;
use crate::layout::{self, HostLayout, paths};

/// Whether a directory is a room, or that of a host that has joined a cluster.
pub fn is_installation(directory: &Path) -> bool {
    directory.join(paths::SETTINGS).exists() || is_joined_host(directory)
}

/// Whether the credentials of a cluster may be meant for this directory: it is a joined host, which has none of its own,
/// or a room whose root the operator's identity trusts.
pub fn shares_credentials(directory: &Path, identity: Option<&Path>) -> bool {
    let roots = |identity: &Path| Some(Home::open(identity).ok()?.roots("").ok()?.to_pem());
    let own = RoomDaemons::of(directory).ok().flatten().and_then(|room| roots(&room.agent()));
    is_joined_host(directory) || (own.is_some() && own == identity.and_then(roots))
}

/// Whether a room can decrypt its snapshots without being given a key.
pub fn has_default_key(room: &Path) -> bool {
    let key = layout::default_key(room);
    key.exists() || secret::provider_url(&key).is_some()
}

fn is_joined_host(directory: &Path) -> bool {
    matches!(JoinedHost::of(directory), Ok(Some(_)))
}

/// The installation that a client's operations go to, in words; `None` if there is none.
pub fn describe(client: &Client) -> Option<String> {
    if client.location.endpoints.is_empty() && HostLayout::of(&client.location).is_room() {
        let room = std::path::absolute(client.location.room.as_ref()?).ok()?;
        return Some(format!("the room {}", room.display()));
    }
    let addresses = &client.installation().addresses;
    (!addresses.is_empty()).then(|| format!("the cluster at {}", addresses.join(", ")))
}
