//! Converts a room's in-process member into a daemon that other hosts can reach and join.
//!
//! The steps run in the same order as in `init`. Keys and certificates are created first. The member then runs briefly,
//! alone and without a socket, to commit its new address and the issued certificates. `config.toml` is written last.
//! Sources, snapshots and the audit log are preserved, and all registered hosts and operators keep their names.

use std::path::Path;

use strongroom_host::{Home, HostError};
use strongroom_platform::tls::{Identity, RootAuthority, SpiffeId};

use super::initial_setup::{Keys, commit_alone, leaf, notes};
use super::recover::details;
use super::{DaemonError, Machine, Settings, home};
use crate::member::Member;
use crate::state::Command;
use crate::state::registry::members::PutMember;

/// The input for converting a room's in-process member into a daemon: the member's settings, and the registered
/// operator and hosts that need certificates.
pub struct Adopting {
    /// The member's names and addresses.
    pub settings: Settings,
    /// The operator whose identity is stored in the member's directory.
    pub operator: SpiffeId,
    /// Agents and depots that get certificates.
    pub hosts: Vec<SpiffeId>,
}

/// The result of converting a room's in-process member into a daemon.
pub struct Adopted {
    /// The trusted root certificates, in PEM.
    pub roots: String,
    /// The new identities of the agents and depots, in the order of `Adopting::hosts`.
    pub hosts: Vec<Identity>,
}

/// Converts a room's member into a daemon, by adding keys, certificates and settings to a directory that so far
/// contains only the member's `data` subdirectory.
pub async fn adopt(path: &Path, adopting: Adopting, machine: &Machine) -> Result<Adopted, DaemonError> {
    let home = Home::open(path)?;
    let root = RootAuthority::found(&adopting.operator.trust_domain, machine.clock.wall(), machine.entropy.as_ref());
    let root = root.map_err(DaemonError::Authority)?;
    home::write_root(&home, &root)?;
    let hosts = certify_under(&root, &home, &adopting, machine).await?;
    home::write_settings(&home, &adopting.settings)?;
    Ok(Adopted { roots: root.certificate_pem(), hosts })
}

/// Creates an issuer under `root` and issues certificates with it, then commits the certificates and the member's
/// address to the cluster's state. Returns the hosts' identities.
///
/// The member must be stopped, and must be the only member of its cluster.
pub(super) async fn certify_under(
    root: &RootAuthority,
    home: &Home,
    adopting: &Adopting,
    machine: &Machine,
) -> Result<Vec<Identity>, DaemonError> {
    let Adopting { settings, operator, hosts } = adopting;
    let (details, disk) = (details(settings)?, home.data()?);
    let member = Member::open(&disk, settings.timing.member(), machine.entropy.as_ref()).map_err(DaemonError::Open)?;
    let keys = Keys::make(root, (member.identity().member, &operator.region), operator.clone(), machine)?;
    let hosts = hosts.iter().map(|id| leaf(&keys.issuer, id.clone(), machine)).collect::<Result<Vec<_>, _>>()?;
    keys.write(home, root)?;
    let mut commands: Vec<Command> = vec![PutMember { member: member.identity().member, details }.into()];
    commands.extend(notes([&keys.own, &keys.operator].into_iter().chain(&hosts))?);
    commit_alone(home, member, commands, machine).await?;
    Ok(hosts)
}

/// Uses a stopped member's issuer to issue new certificates to hosts whose certificates expired too long ago to be
/// renewed. The cluster must have no other members, because this member commits the new certificates without contacting
/// any peer.
pub async fn certify(path: &Path, hosts: Vec<SpiffeId>, machine: &Machine) -> Result<Vec<Identity>, DaemonError> {
    let home = Home::open(path)?;
    let settings = home::settings(&home)?;
    super::issuer::keeper::renew_stopped(&home, machine)?;
    let issuer = home::issuer(&home)?.ok_or(HostError::Senseless { what: "the member has no issuer" })?;
    let certified = hosts.into_iter().map(|id| leaf(&issuer, id, machine)).collect::<Result<Vec<_>, _>>()?;
    let disk = home.data()?;
    let member = Member::open(&disk, settings.timing.member(), machine.entropy.as_ref()).map_err(DaemonError::Open)?;
    commit_alone(&home, member, notes(&certified)?, machine).await?;
    Ok(certified)
}
