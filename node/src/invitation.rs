//! Creates the token with which one host joins a cluster in all its roles.
//!
//! It bundles a single-use join token for each role, each of which pins the cluster's root certificate, with the
//! coordinator's addresses and whatever else the host needs. [`crate::join`] uses it.

mod encoding;
pub mod renewal;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde::{Deserialize, Serialize};
use strongroom_coordinator::daemon::ceremony::new_issuer;
use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_notify::settings::Targets;
use strongroom_operations::Client;
use strongroom_operations::govern::approval_batch::Batch;
use strongroom_operations::govern::keys::domain::read_keyring;
use strongroom_operations::installation::coordinator::Coordinator;
use strongroom_operations::installation::coordinator::members::ask_leader;
use strongroom_operations::installation::coordinator::sites::require_name;
use strongroom_operations::installation::coordinator::tokens::{self, Wanted};
use strongroom_operations::installation::coordinator::topology::Topology;
use strongroom_operations::installation::secret::Secret;
use strongroom_platform::tls::{RootAuthority, RootPin, SpiffeId};
use zeroize::Zeroizing;

use crate::layout::HostRole;

/// The content of a host's token.
#[derive(Serialize, Deserialize)]
pub(crate) struct Invitation {
    pub(crate) name: String,
    pub(crate) site: String,
    pub(crate) endpoints: Vec<String>,
    /// The join token of each role.
    pub(crate) tokens: BTreeMap<HostRole, String>,
    /// The certificate and key of the member's issuer, in PEM.
    pub(crate) issuer: Option<String>,
    /// The public keyring for new sources, in JSON.
    pub(crate) keyring: Option<String>,
    /// Where a coordinator host sends notifications.
    pub(crate) notifications: Targets,
    /// Whether the host has joined before, and gets new certificates.
    #[serde(default)]
    pub(crate) is_renewal: bool,
}

/// The host to invite.
pub struct InviteRequest<'a> {
    /// Its site.
    pub site: &'a str,
    /// Its roles.
    pub roles: BTreeSet<HostRole>,
    /// Its name; the site's by default.
    pub name: Option<&'a str>,
    /// How long the token is valid, in minutes.
    pub life: u64,
    /// The file of the root's key, which signs an issuer for a coordinator.
    pub root_key: Option<&'a Path>,
    /// The keyring for an agent's sources; that of the room by default.
    pub keyring: Option<&'a Path>,
    /// Validate only.
    pub is_plan: bool,
}

/// A token that was created, or would be.
#[derive(Serialize, schemars::JsonSchema)]
pub struct InvitationDocument {
    /// The host's name.
    pub name: String,
    /// Its site.
    pub site: String,
    /// Its roles.
    pub roles: BTreeSet<HostRole>,
    /// The coordinator addresses in the token.
    pub endpoints: Vec<String>,
    /// The SHA-256 of the cluster's root certificate, which the token pins.
    pub fingerprint: String,
    /// The id of each role's join token, for `agent revoke`.
    pub token_ids: Vec<String>,
    /// The identity of the issuer in the token, if it has one.
    pub issuer: Option<String>,
    /// How long the token is valid.
    pub life_ms: u64,
    /// The secret text; absent in a plan.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
}

/// Creates a host's token.
pub fn invite(client: &Client, request: &InviteRequest<'_>) -> Result<InvitationDocument, Failure> {
    let keyring = keyring(client, request)?;
    create(client, Coordinator::open(client)?, request, keyring, None)
}

/// Creates the token. For a host that has joined before, `identities` has those of its agent and its depot.
fn create(
    client: &Client,
    mut coordinator: Coordinator,
    request: &InviteRequest<'_>,
    keyring: Option<String>,
    identities: Option<&BTreeMap<HostRole, String>>,
) -> Result<InvitationDocument, Failure> {
    let is_coordinator = request.roles.contains(&HostRole::Coordinator);
    let root = coordinator.root()?;
    let topology = Topology::read(&mut coordinator)?;
    let region = topology.places.region_of(request.site)?.to_owned();
    let members = coordinator.read("can't list the cluster's members", ask_leader)?.members;
    let name = match identities.and(request.name) {
        Some(name) => name.to_owned(),
        None => host_name(request, &topology, members.iter().map(|it| it.name.as_str()))?,
    };
    let issuer = request.root_key.map(|path| issuer(client, path, &root, coordinator.own(), &region)).transpose()?;
    let mut invitation = Invitation {
        name: name.clone(),
        site: request.site.to_owned(),
        endpoints: members.into_iter().map(|it| it.api_address).collect(),
        tokens: BTreeMap::new(),
        issuer: issuer.as_ref().map(|(_, pem)| pem.to_string()),
        keyring,
        notifications: if is_coordinator { Targets::of_host(client)? } else { Targets::default() },
        is_renewal: identities.is_some(),
    };
    warn_of_limits(client, &invitation, is_coordinator);
    let (mut token_ids, mut tokens, mut batch) = (Vec::new(), Vec::new(), Batch::default());
    for role in request.roles.iter().filter(|_| !request.is_plan) {
        let (word, site) = if *role == HostRole::Coordinator { ("member", "") } else { (role.word(), request.site) };
        let (region, site, name, life) = (region.clone(), site.to_owned(), name.clone(), request.life);
        let token = tokens::generate(&coordinator, client)?;
        let renews = identities.and_then(|identities| identities.get(role)).cloned().unwrap_or_default();
        let wanted = Wanted { role: word, region, site, name, renews, life };
        batch.token(&token, &wanted);
        tokens.push((role, token, wanted));
    }
    batch.require_approval(&mut coordinator)?;
    for (role, token, wanted) in tokens {
        tokens::register(&mut coordinator, &token, &wanted)?;
        token_ids.push(token.id().to_string());
        invitation.tokens.insert(*role, token.to_text().to_string());
    }
    Ok(InvitationDocument {
        token: (!request.is_plan).then(|| invitation.to_text()).transpose()?,
        name,
        site: invitation.site,
        roles: request.roles.clone(),
        endpoints: invitation.endpoints,
        fingerprint: hex::encode(RootPin::of(&root).0),
        token_ids,
        issuer: issuer.map(|(id, _)| id),
        life_ms: request.life * 60_000,
    })
}

/// The keyring that the token carries. Also refuses options that the roles have no use for.
fn keyring(client: &Client, request: &InviteRequest<'_>) -> Result<Option<String>, Failure> {
    for (is_given, option, role) in [
        (request.root_key.is_some(), "--root-key", HostRole::Coordinator),
        (request.keyring.is_some(), "--keyring", HostRole::Agent),
    ] {
        if is_given && !request.roles.contains(&role) {
            let failure = Failure::new(Code::Usage, format!("{option} applies only to the role {}", role.word()));
            return Err(failure.advise(format!("Add the role to --roles, or leave {option} out.")));
        }
    }
    let Some(path) = request.keyring.map(Path::to_owned).or_else(|| client.installation().defaults.keyring.clone())
    else {
        return Ok(None);
    };
    let json = read_keyring(&path)?.without_sources().to_json().attempt(|| "can't encode the keyring")?;
    Ok(Some(String::from_utf8_lossy(&json).into_owned()))
}

/// The requested name, or the first free one of `SITE`, `SITE-2`, `SITE-3` and so on.
fn host_name<'a>(
    request: &InviteRequest<'_>,
    topology: &'a Topology,
    members: impl Iterator<Item = &'a str>,
) -> Result<String, Failure> {
    let agents = topology
        .agents
        .iter()
        .filter(|it| it.state == "active")
        .map(|it| (it.name.as_str(), HostRole::Agent, Some(it.site.as_str())));
    let depots = topology.depots.iter().map(|it| (it.name.as_str(), HostRole::Depot, Some(it.site.as_str())));
    let known: Vec<_> = members.map(|name| (name, HostRole::Coordinator, None)).chain(agents).chain(depots).collect();
    let taken: BTreeSet<&str> = known.iter().map(|(name, ..)| *name).collect();
    let Some(name) = request.name else {
        let numbered = (2..=taken.len() + 2).map(|number| format!("{}-{number}", request.site));
        let mut names = std::iter::once(request.site.to_owned()).chain(numbered);
        return Ok(names.find(|name| !taken.contains(name.as_str())).unwrap_or_default());
    };
    require_name("host", name)?;
    // An existing host can take further roles, at its own site.
    let mut same_name = known.iter().filter(|(known, ..)| *known == name);
    if let Some(site) = same_name.clone().find_map(|(.., site)| site.filter(|site| *site != request.site)) {
        return Err(Failure::new(Code::Usage, format!("a host {name} already exists at site {site}"))
            .advise(format!("Choose another --name. To add a role to that host, give --site {site}.")));
    }
    if let Some((_, role, _)) = same_name.find(|(_, role, _)| request.roles.contains(role)) {
        return Err(Failure::new(Code::Usage, format!("a host {name} already exists with the role {}", role.word()))
            .advise(format!(
                "Choose another --name. To give that host new certificates: strongroom token --renew {name}"
            )));
    }
    Ok(name.to_owned())
}

/// A new issuer for a region: its identity, and its certificate and key in PEM.
fn issuer(
    client: &Client,
    path: &Path,
    root_der: &[u8],
    own: &SpiffeId,
    region: &str,
) -> Result<(String, Secret), Failure> {
    let what = || format!("the root key {} can't be used", path.display());
    let next = "Give the root-key.pem that the first `up` or `coordinator init` created for this cluster.";
    let pem = Zeroizing::new(std::fs::read_to_string(path).attempt(what).map_err(|failure| failure.advise(next))?);
    let root = RootAuthority::from_pem(&pem, &pem);
    let root = root.map_err(|error| Failure::because(Code::WrongKey, what(), error).advise(next))?;
    if !root.has_key_of(root_der) {
        return Err(Failure::because(Code::WrongKey, what(), "it is the root of another cluster").advise(next));
    }
    let region = region.parse().map_err(|error| Failure::because(Code::Usage, what(), error))?;
    let issuer = new_issuer(&root, &SpiffeId { region, ..own.clone() }, &client.machine()).attempt(what)?;
    Ok((issuer.id().to_string(), Zeroizing::new([&issuer.certificate_pem(), issuer.key_pem().as_str()].concat())))
}

fn warn_of_limits(client: &Client, invitation: &Invitation, is_coordinator: bool) {
    if is_coordinator && invitation.issuer.is_none() {
        client.warn("without --root-key this member can't renew certificates if the members that can are lost");
    }
    let is_local = |address: &String| {
        address.parse::<std::net::SocketAddr>().is_ok_and(|it| it.ip().is_loopback() || it.ip().is_unspecified())
    };
    if invitation.endpoints.iter().all(is_local) {
        client.warn(format!(
            "the coordinator's address is {}, so only this machine can join; for others, run `strongroom up --address HOST`",
            invitation.endpoints.join(", ")
        ));
    }
}
