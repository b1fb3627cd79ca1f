//! Finds the installation at a location: a remote cluster, the daemons of this host, or a stopped room.

mod agent_files;
mod agents;
mod coordinator;
mod depots;
mod host;
mod safety_copies;

use std::path::Path;

use strongroom_core::error::Code;
use strongroom_operations::installation::Installation;
use strongroom_operations::installation::host::HostDefaults;
use strongroom_operations::{Location, network};

use crate::layout::daemons::RoomDaemons;
use crate::layout::joined::JoinedHost;
use crate::layout::{HostLayout, HostRole, default_key, paths};
use crate::room::locks;

/// The installation at a location. While the result for a stopped room exists, `up` waits for it.
pub fn resolve(location: &Location) -> Installation {
    let bare = |url: &String| url.trim_start_matches("https://").trim_end_matches('/').to_owned();
    let mut addresses: Vec<String> = location.endpoints.iter().map(bare).collect();
    let (mut defaults, mut lock) = (HostDefaults::default(), None);
    match HostLayout::of(location) {
        HostLayout::Empty => {}
        HostLayout::Joined(host) => {
            defaults = of_joined_host(&host, location);
            if addresses.is_empty() {
                addresses = host.settings.endpoints;
            }
        }
        HostLayout::Room(root) if !addresses.is_empty() => defaults = of_other_room(&root),
        HostLayout::Room(root) => {
            let (stopped, daemons) = (locks::exclude_up(&root), RoomDaemons::of(&root).ok().flatten());
            let is_up = stopped.as_ref().is_err_and(|failure| failure.code() == Code::Busy);
            (defaults, lock) = (of_own_room(&root, daemons.as_ref(), is_up), stopped.ok().flatten());
            addresses.extend(daemons.filter(|_| is_up).map(|it| it.endpoint));
        }
    }
    let (host, agent_files) = (Box::new(host::ThisHost), Box::new(agent_files::LocalAgentFiles));
    if !addresses.is_empty() {
        return network::installation(addresses, defaults, host, agent_files);
    }
    Installation {
        exists: defaults.has_owner,
        has_scheduler: false,
        addresses,
        coordinator: Box::new(coordinator::RoomCoordinatorAccess { _up_lock: lock }),
        depots: Box::new(depots::EmbeddedDepot),
        agents: Box::new(agents::EmbeddedAgent),
        defaults,
        host,
        agent_files,
    }
}

fn of_joined_host(host: &JoinedHost, location: &Location) -> HostDefaults {
    HostDefaults {
        directory: location.room.clone(),
        runs_drills: true,
        member_identity: host.member_identity(),
        site: Some(host.settings.site.clone()),
        agent: host.directory(HostRole::Agent),
        keyring: host.keyring(),
        rescue_depot: host.directory(HostRole::Depot),
        ..HostDefaults::default()
    }
}

/// A room supplies no credentials to a command that names an endpoint.
fn of_other_room(root: &Path) -> HostDefaults {
    HostDefaults {
        directory: Some(root.to_owned()),
        rescue_depot: Some(root.to_owned()),
        rescue_key: Some(default_key(root)),
        ..HostDefaults::default()
    }
}

fn of_own_room(root: &Path, daemons: Option<&RoomDaemons>, is_up: bool) -> HostDefaults {
    let running = daemons.filter(|_| is_up);
    let of_owner = daemons.map(|it| it.identity().join(safety_copies::RESTORES));
    HostDefaults {
        runs_drills: running.is_some(),
        has_owner: true,
        operator_identity: running.map(RoomDaemons::identity),
        agent: running.map(RoomDaemons::agent),
        key: Some(default_key(root)),
        key_reference: Some(root.join(paths::DEFAULT_KEY)),
        keyring: daemons.map(RoomDaemons::keyring),
        safety_copies: of_owner.into_iter().chain([root.join(paths::RESTORES)]).collect(),
        ..of_other_room(root)
    }
}
