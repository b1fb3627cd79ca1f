//! Gives a host of the cluster new certificates, with a token from `strongroom token --renew`.
//!
//! Settings, spool and stored data stay as they are. A removed member is replaced by a new one with the same settings, and its
//! directory is kept as `coordinator.removed`.

use std::path::{Path, PathBuf};

use strongroom_agent::daemon as agent;
use strongroom_coordinator::daemon::home;
use strongroom_core::error::Code;
use strongroom_depot::daemon as depot;
use strongroom_host::{Home, settings};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::Client;
use strongroom_platform::tls::JoinToken;

use super::{JoinDocument, JoinRequest, advised, join_member};
use crate::addresses::{Listen, require_free};
use crate::invitation::Invitation;
use crate::layout::HostRole;
use crate::layout::daemons::RoomDaemons;
use crate::layout::joined::{self, JoinedHost};

const NEW_MEMBER: &str = "coordinator.new";
const REMOVED_MEMBER: &str = "coordinator.removed";

/// The host that a token renews.
enum Host {
    Joined(JoinedHost),
    /// The room that began the cluster.
    First(RoomDaemons),
}

impl Host {
    fn find(path: &Path, invitation: &Invitation) -> Result<Self, Failure> {
        let name = &invitation.name;
        if let Some(host) = JoinedHost::of(path)? {
            let has_roles = invitation.tokens.keys().all(|role| host.settings.roles.contains(role));
            if !host.is_single_daemon && host.settings.name == *name && has_roles {
                return Ok(Self::Joined(host));
            }
        } else if let Some(room) = RoomDaemons::of(path)? {
            let own = Home::open(&room.agent()).and_then(|home| home.settings::<agent::Settings>());
            if own.attempt(|| "can't read the agent's settings")?.is_some_and(|it| it.name == *name) {
                if invitation.tokens.contains_key(&HostRole::Coordinator) {
                    return Err(Failure::new(Code::Usage, "`join` can't replace the member of the first host").advise(
                        "Create the token without --roles coordinator. For the member, see \"Replace a member\" in \
                         docs/operations/coordinator.md.",
                    ));
                }
                return Ok(Self::First(room));
            }
        }
        let what =
            format!("the token renews the host {name}, but {} is not its directory, or lacks a role", path.display());
        Err(Failure::new(Code::Usage, what)
            .advise("Run the command on that host, with the --room DIR in which it runs."))
    }

    fn directory(&self, path: &Path, role: HostRole) -> PathBuf {
        match (self, role) {
            (Self::First(room), HostRole::Agent) => room.agent(),
            (Self::First(room), HostRole::Depot) => room.depot(),
            _ => path.join(role.word()),
        }
    }
}

pub(super) fn rejoin(
    client: &Client,
    path: &Path,
    request: &JoinRequest<'_>,
    invitation: &Invitation,
) -> Result<JoinDocument, Failure> {
    let host = Host::find(path, invitation)?;
    if request.listen != Listen::default() || request.capacity.is_some() || request.store.is_some() {
        return Err(Failure::new(Code::Usage, "a renewal keeps the host's addresses, capacity and store")
            .advise("Run the command again without those options."));
    }
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let runtime = runtime.attempt(|| "failed to start the async runtime")?;
    // The coordinator comes first, and refuses while the host is running.
    for (role, token) in &invitation.tokens {
        let what = || format!("the {} was not enrolled", role.word());
        let token = JoinToken::from_text(token).map_err(|error| Failure::because(Code::Usage, what(), error))?;
        let (directory, endpoints, machine) =
            (host.directory(path, *role), invitation.endpoints.clone(), client.machine());
        let renewed = match role {
            HostRole::Coordinator => runtime.block_on(replace_member(client, path, invitation, token)),
            HostRole::Depot => runtime.block_on(depot::renew(&directory, token, endpoints, &machine)).attempt(what),
            HostRole::Agent => runtime.block_on(agent::renew(&directory, token, endpoints, &machine)).attempt(what),
        };
        renewed.map_err(|failure| advised(failure, invitation))?;
        if *role != HostRole::Coordinator {
            // The members may all have been replaced during the absence.
            let members = invitation.endpoints.join("\n");
            Home::open(&directory)
                .and_then(|home| home.write(strongroom_host::discovery::FILE, &members))
                .attempt(what)?;
        }
    }
    if let Host::Joined(mut host) = host {
        let known = &mut host.settings.endpoints;
        known.extend(invitation.endpoints.iter().filter(|it| !known.contains(it)).cloned().collect::<Vec<_>>());
        let saved = settings::to_text(&host.settings).and_then(|text| Home::open(path)?.write(joined::SETTINGS, &text));
        saved.attempt(|| format!("can't save the host's settings in {}", path.display()))?;
    }
    Ok(JoinDocument {
        directory: path.display().to_string(),
        name: invitation.name.clone(),
        site: invitation.site.clone(),
        roles: invitation.tokens.keys().copied().collect(),
        coordinator_address: None,
        depot_address: None,
        issuer: invitation.issuer.is_some(),
    })
}

async fn replace_member(
    client: &Client,
    path: &Path,
    invitation: &Invitation,
    token: JoinToken,
) -> Result<(), Failure> {
    let what = || format!("can't replace the member in {}", path.display());
    let [current, new, removed] =
        [HostRole::Coordinator.word(), NEW_MEMBER, REMOVED_MEMBER].map(|name| path.join(name));
    let settings = home::settings(&Home::open(&current).attempt(what)?).attempt(what)?;
    require_free([&settings.listen]).map_err(|failure| failure.advise("Stop `strongroom up` on this host first."))?;
    if removed.exists() {
        return Err(Failure::new(Code::Usage, format!("{} holds an earlier member", removed.display()))
            .advise("Delete or move that directory, then repeat this command."));
    }
    let home = Home::create(&new).attempt(what)?;
    if !home.is_finished().attempt(what)? {
        join_member(client, invitation, &home, token, settings).await?;
    }
    std::fs::rename(&current, removed).and_then(|()| std::fs::rename(new, current)).attempt(what)
}
