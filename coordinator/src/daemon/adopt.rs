//! A member that lived within a room's processes, made one that others can reach and join.
//!
//! Owns the order, as `init` does: keys and certificates first, then the member runs for a moment, alone and without a socket,
//! to agree with itself on where it is from now on and on who has certificates; `config.toml` is written last. Its state stays
//! what it was: sources, snapshots, audit log. Whoever belongs to the installation keeps his name.

use std::path::Path;

use strongroom_host::{Home, HostError};
use strongroom_platform::tls::{Identity, RootAuthority, SpiffeId};

use super::beginning::{Keys, agree, leaf, notes};
use super::recover::details;
use super::{DaemonError, Machine, Settings, home};
use crate::member::Member;
use crate::state::Command;
use crate::state::registry::members::PutMember;

/// What is said of the member and of those whom its group knows.
pub struct Adopting {
    /// The member's names and addresses.
    pub settings: Settings,
    /// The operator whose identity is to lie in the folder.
    pub operator: SpiffeId,
    /// Agents and depots that get certificates.
    pub hosts: Vec<SpiffeId>,
}

/// What was made.
pub struct Adopted {
    /// The roots that all trust, in PEM.
    pub roots: String,
    /// The identities of agents and depots, in the order in which they were named.
    pub hosts: Vec<Identity>,
}

/// Makes a daemon's folder of one that has nothing but the member's `data`.
pub async fn adopt(path: &Path, adopting: Adopting, machine: &Machine) -> Result<Adopted, DaemonError> {
    let home = Home::open(path)?;
    let root = RootAuthority::found(&adopting.operator.trust_domain, machine.clock.wall(), machine.entropy.as_ref());
    let root = root.map_err(DaemonError::Authority)?;
    home::write_root(&home, &root)?;
    let hosts = certify_under(&root, &home, &adopting, machine).await?;
    home::write_settings(&home, &adopting.settings)?;
    Ok(Adopted { roots: root.certificate_pem(), hosts })
}

/// Gives a stopped, single member an issuer and certificates, and records them and its address. Returns the hosts' identities.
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
    agree(home, member, commands, machine).await?;
    Ok(hosts)
}

/// Gives new certificates to hosts whose old ones have been over for too long to be renewed, by the issuer of a member that does
/// not run. The member has to be alone: it agrees with itself on them.
pub async fn certify(path: &Path, hosts: Vec<SpiffeId>, machine: &Machine) -> Result<Vec<Identity>, DaemonError> {
    let home = Home::open(path)?;
    let settings = home::settings(&home)?;
    super::issuer::keeper::renew_stopped(&home, machine)?;
    let issuer = home::issuer(&home)?.ok_or(HostError::Senseless { what: "the member has no issuer" })?;
    let certified = hosts.into_iter().map(|id| leaf(&issuer, id, machine)).collect::<Result<Vec<_>, _>>()?;
    let disk = home.data()?;
    let member = Member::open(&disk, settings.timing.member(), machine.entropy.as_ref()).map_err(DaemonError::Open)?;
    agree(&home, member, notes(&certified)?, machine).await?;
    Ok(certified)
}
