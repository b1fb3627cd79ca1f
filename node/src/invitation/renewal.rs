//! Creates the token with which a host gets new certificates, when its old ones are past renewal.
//!
//! Its agent and its depot keep their ids and data. A member never keeps its id, so it is removed first and joins again.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_operations::Client;
use strongroom_operations::installation::coordinator::Coordinator;
use strongroom_operations::installation::coordinator::members::Membership;
use strongroom_operations::installation::coordinator::topology::Topology;

use super::{InvitationDocument, InviteRequest, create, keyring};
use crate::layout::HostRole;

/// The host to renew.
pub struct RenewalRequest<'a> {
    /// Its name.
    pub name: &'a str,
    /// Its site; needed only if it has neither an agent nor a depot.
    pub site: Option<&'a str>,
    /// Roles in addition to its registered agent and depot.
    pub roles: BTreeSet<HostRole>,
    /// How long the token is valid, in minutes.
    pub life: u64,
    /// The file of the root's key, which signs an issuer for a coordinator.
    pub root_key: Option<&'a Path>,
    /// Validate only.
    pub is_plan: bool,
}

/// Creates the token.
pub fn invite_again(client: &Client, request: &RenewalRequest<'_>) -> Result<InvitationDocument, Failure> {
    let RenewalRequest { name, life, root_key, is_plan, .. } = *request;
    let mut coordinator = Coordinator::open(client)?;
    let topology = Topology::read(&mut coordinator)?;
    let agent = topology.agents.iter().find(|it| it.name == name && it.state == "active");
    let depot = topology.depots.iter().find(|it| it.name == name);
    let identities: BTreeMap<HostRole, String> = (agent.map(|it| (HostRole::Agent, it.identity.clone())).into_iter())
        .chain(depot.map(|it| (HostRole::Depot, it.identity.clone())))
        .collect();
    let site = agent.map(|it| it.site.as_str()).or(depot.map(|it| it.site.as_str())).or(request.site);

    if Membership::read(&mut coordinator)?.status.members.iter().any(|member| member.name == name) {
        let site_option = if identities.is_empty() { " --site SITE" } else { "" };
        let next = format!(
            "strongroom coordinator remove {name}, then strongroom token --renew {name}{site_option} --roles coordinator \
             --root-key FILE"
        );
        if identities.is_empty() || request.roles.contains(&HostRole::Coordinator) {
            let what = format!("the member {name} is still part of the cluster, and a member can't keep its id");
            return Err(Failure::new(Code::GroupRefused, what).advise(format!("Run {next}")));
        }
        client.warn(format!("this token does not renew the member {name}; if that is locked out too, run {next}"));
    }
    let roles: BTreeSet<HostRole> = identities.keys().chain(&request.roles).copied().collect();
    let is_renewable = |role: &HostRole| *role == HostRole::Coordinator || identities.contains_key(role);
    let site = site.filter(|_| !roles.is_empty() && roles.iter().all(is_renewable)).ok_or_else(|| {
        Failure::new(Code::NotFound, format!("the cluster has no host {name} with those roles")).advise(
            "List the hosts: strongroom status. For a removed member, give --roles coordinator and --site SITE.",
        )
    })?;
    let request = InviteRequest { site, roles, name: Some(name), life, root_key, keyring: None, is_plan };
    create(client, coordinator, &request, keyring(client, &request)?, Some(&identities))
}
