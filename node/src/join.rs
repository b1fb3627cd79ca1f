//! Enrols this host in all the roles of its token.
//!
//! `host.toml` is written last. An interrupted join is repeated with the same token, and skips the finished roles.

mod renewal;
mod daemon_token;
mod compat;

use std::collections::BTreeSet;
use std::net::{IpAddr, ToSocketAddrs as _, UdpSocket};
use std::path::Path;

pub use daemon_token::TokenContext;
use serde::Serialize;
use strongroom_agent::daemon as agent;
use strongroom_agent_state::folder::AgentFolder;
use strongroom_coordinator::daemon::join::{Joining, join as join_coordinator};
use strongroom_coordinator::daemon::{self as coordinator, home};
use strongroom_core::digest::CipherSuite;
use strongroom_core::error::Code;
use strongroom_core::seal::Keyring;
use strongroom_depot::daemon as depot;
use strongroom_host::{Home, host_token, settings};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::Client;
use strongroom_platform::disk::{Disk as _, RealDisk};
use strongroom_platform::text_file;
use strongroom_platform::tls::{Issuer, JoinToken, RootPin};
use zeroize::Zeroizing;

use crate::addresses::{Listen, require_free};
use crate::invitation::Invitation;
use crate::layout::joined::{self, HostSettings, JoinedHost};
use crate::layout::{HostLayout, HostRole};
use crate::room::daemons::{Addresses, STORE_CAPACITY};
#[doc(hidden)]
pub use compat::{join, join_with};

/// How to join.
pub struct JoinRequest<'a> {
    /// The token, a file that holds it, or `-` for standard input.
    pub token: &'a str,
    /// The addresses; by default that of the interface through which the cluster is reached.
    pub listen: Listen,
    /// The depot's capacity; by default the free space of its volume.
    pub capacity: Option<u64>,
    /// The URL of an object store for the depot.
    pub store: Option<&'a str>,
}

/// Everything that `join` takes.
#[doc(hidden)]
#[derive(Clone, Copy)]
pub struct JoinOptions<'a> {
    /// The token, the addresses and the depot's storage.
    pub request: &'a JoinRequest<'a>,
    /// What a daemon's token lacks.
    pub context: TokenContext<'a>,
    /// How long the depot keeps a file after an order to delete it.
    pub delete_after_s: Option<u32>,
}

/// A host that has joined.
#[derive(Serialize, schemars::JsonSchema)]
pub struct JoinDocument {
    /// The host's directory.
    pub directory: String,
    /// Its name in the cluster.
    pub name: String,
    /// Its site.
    pub site: String,
    /// Its roles.
    pub roles: BTreeSet<HostRole>,
    /// Where other hosts reach its coordinator member.
    pub coordinator_address: Option<String>,
    /// Where other hosts reach its depot.
    pub depot_address: Option<String>,
    /// Whether its member can issue and renew certificates.
    pub issuer: bool,
}

/// Joins the cluster of a token of either format, in the client's room directory.
#[doc(hidden)]
pub fn join_cluster(client: &Client, options: JoinOptions<'_>) -> Result<JoinDocument, Failure> {
    let JoinOptions { request, context, delete_after_s } = options;
    let invitation = daemon_token::invitation(client, &read_token(request.token)?, context)?;
    let roles: BTreeSet<HostRole> = invitation.tokens.keys().copied().collect();
    let path = client.room_path()?;
    let path = std::path::absolute(&path).unwrap_or(path);
    if invitation.is_renewal && delete_after_s.is_some() {
        return Err(Failure::new(Code::Usage, "a renewal keeps the host's settings, so --delete-after does not apply")
            .advise("Leave it out. To change the delay, set delete_after_s in the depot's config.toml."));
    }
    if invitation.is_renewal {
        return renewal::rejoin(client, &path, request, &invitation);
    }
    let existing = existing_roles(&path, &invitation)?;
    check(client, &path, options, &roles)?;
    let at = request.listen.resolve(&own_address(&invitation.endpoints)?.to_string())?;
    let listening = [(HostRole::Coordinator, &at.coordinator), (HostRole::Depot, &at.depot)];
    require_free(listening.iter().filter(|(role, _)| roles.contains(role)).map(|(_, (listen, _))| listen))?;
    let address = |role, (_, advertise): &(String, String)| roles.contains(&role).then(|| advertise.clone());
    let (coordinator_address, depot_address) =
        (address(HostRole::Coordinator, &at.coordinator), address(HostRole::Depot, &at.depot));
    let endpoints: Vec<String> = invitation.endpoints.iter().cloned().chain(coordinator_address.clone()).collect();

    let what = || format!("can't set up the host in {}", path.display());
    let home = Home::create(&path).attempt(what)?;
    let enrolment =
        Enrolment { client, request, delete_after_s, invitation: &invitation, at: &at, endpoints: &endpoints };
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let runtime = runtime.attempt(|| "failed to start the async runtime")?;
    // The depot comes before the member: its store is the likeliest thing to fail.
    for role in [HostRole::Depot, HostRole::Agent, HostRole::Coordinator] {
        runtime.block_on(enrolment.enrol(role, &path.join(role.word())))?;
    }
    if let Some(keyring) = &invitation.keyring {
        home.write(joined::KEYRING, keyring).attempt(what)?;
    }
    if invitation.notifications.is_configured() {
        invitation.notifications.save(client)?;
    }
    let Invitation { name, site, issuer, .. } = invitation;
    let host = HostSettings { version: joined::VERSION, name, site, roles: &roles | &existing, endpoints };
    settings::to_text(&host).and_then(|text| home.write(joined::SETTINGS, &text)).attempt(what)?;
    let HostSettings { name, site, roles, .. } = host;
    let directory = path.display().to_string();
    Ok(JoinDocument { directory, name, site, roles, coordinator_address, depot_address, issuer: issuer.is_some() })
}

fn read_token(argument: &str) -> Result<Zeroizing<String>, Failure> {
    if Invitation::is_token(argument) {
        return Ok(argument.to_owned().into());
    }
    let read = if argument == "-" {
        text_file::read_from(std::io::stdin(), host_token::BYTES_MAX)
    } else {
        text_file::read(argument, host_token::BYTES_MAX)
    };
    // The argument may be a damaged token, so only its start is shown.
    let shown: String = argument.chars().take(80).collect();
    let next = "Give the token that `strongroom token` printed, a file that holds it, or - for standard input.";
    read.map(Zeroizing::new)
        .map_err(|error| Failure::because(Code::Usage, format!("can't read a token from {shown}"), error).advise(next))
}

/// The roles that the host in a directory has already. Fails unless the token adds others to that same host.
fn existing_roles(path: &Path, invitation: &Invitation) -> Result<BTreeSet<HostRole>, Failure> {
    let Some(host) = JoinedHost::of(path)? else { return Ok(BTreeSet::new()) };
    let HostSettings { name, site, roles, .. } = &host.settings;
    let failure =
        Failure::new(Code::RoomExists, format!("the host in {} has already joined, as {name}", path.display()));
    if host.is_single_daemon {
        return Err(failure.advise("A stand-alone daemon's directory holds one role. Give another --room DIR."));
    }
    if *name != invitation.name || invitation.tokens.keys().any(|role| roles.contains(role)) {
        let site = if site.is_empty() { "SITE" } else { site };
        return Err(failure.advise(format!(
"Run it with `strongroom up`, or give another --room DIR. To add a role, use a token from `strongroom token --site \
             {site} --name {name} --roles ROLE`. If its certificates have expired: strongroom token --renew {name}"
)));
    }
    let identity = host.member_identity().or_else(|| host.directory(*roles.first()?)).unwrap_or_default();
    let roots =
        Home::open(&identity).and_then(|home| home.roots("")).attempt(|| "can't read the host's root certificate")?;
    let pins: Vec<RootPin> = roots.certificates().iter().map(|root| RootPin::of(root)).collect();
    let knows_member = invitation.endpoints.iter().any(|it| host.settings.endpoints.contains(it));
    // A renewed root has another fingerprint, so a known member is accepted instead.
    if !knows_member
        && !invitation
            .tokens
            .values()
            .flat_map(|it| JoinToken::from_text(it))
            .all(|it| pins.iter().any(|pin| pin.0 == it.pin().0))
    {
        return Err(failure.advise("The token is from another cluster. Give another --room DIR."));
    }
    Ok(host.settings.roles)
}

/// Refuses the directory of a room, and options for roles that the token lacks.
fn check(client: &Client, path: &Path, options: JoinOptions<'_>, roles: &BTreeSet<HostRole>) -> Result<(), Failure> {
    let JoinOptions { request, delete_after_s, .. } = options;
    if HostLayout::of(&client.location).is_room() {
        let failure = Failure::new(Code::RoomExists, format!("a room already exists in {}", path.display()));
        return Err(failure.advise("Give a new directory with --room DIR."));
    }
    let Listen { listen, advertise, depot_listen, depot_advertise, .. } = &request.listen;
    for (is_given, option, role) in [
        (listen.is_some(), "--listen", HostRole::Coordinator),
        (advertise.is_some(), "--advertise", HostRole::Coordinator),
        (depot_listen.is_some(), "--depot-listen", HostRole::Depot),
        (depot_advertise.is_some(), "--depot-advertise", HostRole::Depot),
        (request.capacity.is_some(), "--capacity", HostRole::Depot),
        (request.store.is_some(), "--store", HostRole::Depot),
        (delete_after_s.is_some(), "--delete-after", HostRole::Depot),
    ] {
        if is_given && !roles.contains(&role) {
            let what = format!("{option} applies to the role {}, which the token does not have", role.word());
            return Err(Failure::new(Code::Usage, what)
                .advise(format!("Leave {option} out, or create a token with that role.")));
        }
    }
    Ok(())
}

/// The address of the interface through which an endpoint is reached. No packet is sent.
fn own_address(endpoints: &[String]) -> Result<IpAddr, Failure> {
    let mut remotes = endpoints.iter().filter_map(|endpoint| endpoint.to_socket_addrs().ok()).flatten();
    let found = remotes.find_map(|remote| {
        let socket = UdpSocket::bind(if remote.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).ok()?;
        socket.connect(remote).and_then(|()| socket.local_addr()).ok()
    });
    found.map(|address| address.ip()).ok_or_else(|| {
        Failure::new(Code::NoLeader, format!("this host has no route to the coordinator at {}", endpoints.join(", ")))
            .advise("Check that the name resolves on this host, and its network settings.")
    })
}

/// What the enrolments of all roles share.
struct Enrolment<'a> {
    client: &'a Client,
    request: &'a JoinRequest<'a>,
    delete_after_s: Option<u32>,
    invitation: &'a Invitation,
    at: &'a Addresses,
    /// The members, including this host's.
    endpoints: &'a [String],
}

impl Enrolment<'_> {
    /// Enrols one role in its directory, unless the token lacks it or it is finished.
    async fn enrol(&self, role: HostRole, path: &Path) -> Result<(), Failure> {
        let Some(token) = self.invitation.tokens.get(&role) else { return Ok(()) };
        let what = || format!("the {} was not enrolled", role.word());
        let token = JoinToken::from_text(token).map_err(|error| Failure::because(Code::Usage, what(), error))?;
        let home = Home::create(path).attempt(what)?;
        if home.is_finished().attempt(what)? {
            return Ok(());
        }
        let (name, machine) = (self.invitation.name.clone(), &self.client.machine());
        let keyring = self.invitation.keyring.as_ref().and_then(|json| Keyring::from_json(json.as_bytes()).ok());
        let is_fips = keyring.is_some_and(|keyring| keyring.profile() == CipherSuite::Fips);
        let enrolled = match role {
            HostRole::Depot => {
                let free = || RealDisk::open(path).and_then(|disk| disk.free_space()).attempt(what);
                let capacity =
                    self.request.capacity.or(self.request.store.map(|_| STORE_CAPACITY)).map_or_else(free, Ok)?;
                let mut settings = depot::Settings::new(name, self.at.depot.clone(), capacity, self.endpoints.to_vec());
                (settings.store, settings.fips) = (self.request.store.map(str::to_owned), is_fips);
                settings.delete_after_s = self.delete_after_s;
                depot::enrol(path, token, settings, machine).await.attempt(what)
            }
            HostRole::Agent => {
                if is_fips {
                    AgentFolder::require_fips(path).attempt(what)?;
                }
                agent::enrol(path, token, agent::Settings::new(name, self.endpoints.to_vec()), machine)
                    .await
                    .attempt(what)
            }
            HostRole::Coordinator => {
                let (listen, advertise) = &self.at.coordinator;
                let settings = coordinator::Settings::new(&name, "", listen, advertise);
                join_member(self.client, self.invitation, &home, token, settings).await
            }
        };
        enrolled.map_err(|failure| advised(failure, self.invitation))
    }
}

/// Creates a member in an empty directory, with the token's issuer.
async fn join_member(
    client: &Client,
    invitation: &Invitation,
    home: &Home,
    token: JoinToken,
    settings: coordinator::Settings,
) -> Result<(), Failure> {
    let what = || "the coordinator was not enrolled";
    if let Some(pem) = &invitation.issuer {
        let issuer = Issuer::from_pem(pem, pem).map_err(|error| Failure::because(Code::Usage, what(), error))?;
        home::write_issuer(home, &issuer).attempt(what)?;
    }
    let joining = Joining { token, endpoints: invitation.endpoints.clone(), settings };
    join_coordinator(home.path(), joining, &client.machine()).await.map(drop).attempt(what)
}

/// Adds the next step to a failed enrolment.
fn advised(failure: Failure, invitation: &Invitation) -> Failure {
    match failure.code() {
        Code::GroupRefused => failure.advise("A token works once and expires. Create another with `strongroom token`."),
        Code::NoLeader => failure.advise(format!(
            "Check that `strongroom up` is running at {} and that this host can reach it, then repeat this command.",
            invitation.endpoints.join(", ")
        )),
        _ => failure,
    }
}
