//! Tells installations apart where a caller knows of two: a room, and a cluster with its credentials.

use std::path::Path;

use strongroom_host::Home;

use crate::Client;
use crate::joined::JoinedHost;
use crate::room::daemons::UpRoom;
use crate::room::{keys, paths};

/// Whether a directory is a room, or that of a host that has joined a cluster.
pub fn is_installation(directory: &Path) -> bool {
    directory.join(paths::SETTINGS).exists() || is_joined_host(directory)
}

/// Whether the credentials of a cluster may be meant for this directory: it is a joined host, which has none of its own,
/// or a room whose root the operator's identity trusts.
pub fn shares_credentials(directory: &Path, identity: Option<&Path>) -> bool {
    let roots = |identity: &Path| Some(Home::open(identity).ok()?.roots("").ok()?.to_pem());
    let own = UpRoom::of(directory).ok().flatten().and_then(|room| roots(&room.agent()));
    is_joined_host(directory) || (own.is_some() && own == identity.and_then(roots))
}

/// Whether a room can decrypt its snapshots without being given a key.
pub fn has_default_key(room: &Path) -> bool {
    let key = keys::default_key(room);
    key.exists() || crate::keys::provider_url(&key).is_some()
}

fn is_joined_host(directory: &Path) -> bool {
    matches!(JoinedHost::of(directory), Ok(Some(_)))
}

/// The installation that a client's operations go to, in words; `None` if there is none.
pub fn describe(client: &Client) -> Option<String> {
    if client.location.endpoints.is_empty() && client.has_room() {
        let room = std::path::absolute(client.location.room.as_ref()?).ok()?;
        return Some(format!("the room {}", room.display()));
    }
    Some(format!("the cluster at {}", client.addresses()?.join(", ")))
}
