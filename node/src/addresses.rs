//! The addresses at which a host's coordinator and depot listen and are reached.

use std::net::{IpAddr, SocketAddr, TcpListener, UdpSocket};

use strongroom_agent::daemon as agent;
use strongroom_coordinator::daemon::home;
use strongroom_core::error::Code;
use strongroom_depot::daemon as depot;
use strongroom_host::Home;
use strongroom_model::failure::{Attempt as _, Failure};

use crate::layout::daemons::RoomDaemons;
use crate::room::daemons::Addresses;

/// Where a room listens by default.
pub(super) const LOOPBACK: &str = "127.0.0.1";
const COORDINATOR_PORT: u16 = 7411;
const DEPOT_PORT: u16 = 7500;

/// Where the daemons listen, and where others reach them. `None` selects the default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listen {
    /// The host name or IP address at which others reach both. They then listen on all interfaces.
    pub address: Option<String>,
    /// The coordinator's address.
    pub listen: Option<String>,
    /// The coordinator's address for others.
    pub advertise: Option<String>,
    /// The depot's address.
    pub depot_listen: Option<String>,
    /// The depot's address for others.
    pub depot_advertise: Option<String>,
}

fn with_port(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

fn port_of(address: &str) -> Option<u16> {
    address.rsplit_once(':')?.1.parse().ok()
}

impl Listen {
    /// All four addresses, with `default_ip` where neither they nor `address` are given.
    pub(crate) fn resolve(&self, default_ip: &str) -> Result<Addresses, Failure> {
        self.with_ports(default_ip, COORDINATOR_PORT, DEPOT_PORT)
    }

    fn with_ports(&self, default_ip: &str, coordinator: u16, depot: u16) -> Result<Addresses, Failure> {
        let host = self.address.as_deref().map(|host| host.trim_matches(['[', ']']));
        let is_name =
            |host: &str| !host.is_empty() && host.bytes().all(|c| c.is_ascii_alphanumeric() || b".-_".contains(&c));
        if let Some(host) =
            host.filter(|host| host.parse::<IpAddr>().map_or_else(|_| !is_name(host), |ip| ip.is_unspecified()))
        {
            let failure =
                Failure::new(Code::Usage, format!("--address {host:?} is not an address that other hosts can reach"));
            return Err(failure.advise(
                "Give this host's name or IP address without a port; --listen and --depot-listen set the ports.",
            ));
        }
        let ip = host.map_or(default_ip, |host| if host.contains(':') { "::" } else { "0.0.0.0" });
        let pair = |listen: &Option<String>, advertise: &Option<String>, port| {
            let listen = listen.clone().unwrap_or_else(|| with_port(ip, port));
            let is_wildcard = listen.parse::<SocketAddr>().is_ok_and(|it| it.ip().is_unspecified());
            let host = host.or(Some(default_ip).filter(|ip| is_wildcard && *ip != LOOPBACK));
            let derived = host.map_or_else(|| listen.clone(), |host| with_port(host, port_of(&listen).unwrap_or(port)));
            (listen, advertise.clone().unwrap_or(derived))
        };
        Ok(Addresses {
            coordinator: pair(&self.listen, &self.advertise, coordinator),
            depot: pair(&self.depot_listen, &self.depot_advertise, depot),
        })
    }

    /// Moves a room's daemons to `address`. Without one, any other address that is given must be the stored one.
    pub(super) fn apply_to(&self, room: &RoomDaemons) -> Result<(), Failure> {
        let what = || format!("can't use the settings below {}", room.folder().display());
        let missing = || Failure::because(Code::Damaged, what(), "a config.toml is missing");
        let [member_home, depot_home, agent_home] =
            [room.coordinator(), room.depot(), room.agent()].map(|it| Home::open(&it));
        let (member_home, depot_home) = (member_home.attempt(what)?, depot_home.attempt(what)?);
        let mut member = home::settings(&member_home).attempt(what)?;
        let mut depot: depot::Settings = depot_home.settings().attempt(what)?.ok_or_else(missing)?;
        if self.address.is_none() {
            let given = [&self.listen, &self.advertise, &self.depot_listen, &self.depot_advertise];
            let stored = [&member.listen, &member.advertise, &depot.listen, &depot.advertise];
            if given.into_iter().zip(stored).all(|(given, stored)| given.as_ref().is_none_or(|given| given == stored)) {
                return Ok(());
            }
            let what = format!("the room has other addresses already: its coordinator is at {}", room.endpoint);
            let next = "Run `strongroom up` without them, or add --address HOST to change them.";
            return Err(Failure::new(Code::Usage, what).advise(next));
        }
        let ports = (port_of(&member.listen).unwrap_or(COORDINATOR_PORT), port_of(&depot.listen).unwrap_or(DEPOT_PORT));
        let at = self.with_ports(LOOPBACK, ports.0, ports.1)?;
        require_free([&at.coordinator.0, &at.depot.0])?;
        let agent_home = agent_home.attempt(what)?;
        let mut agent: agent::Settings = agent_home.settings().attempt(what)?.ok_or_else(missing)?;
        let before = (member.clone(), depot.clone());
        for address in depot.members.iter_mut().chain(&mut agent.members).filter(|it| **it == member.advertise) {
            address.clone_from(&at.coordinator.1);
        }
        ((member.listen, member.advertise), (depot.listen, depot.advertise)) = (at.coordinator, at.depot);
        if before != (member.clone(), depot.clone()) {
            // The member's file comes last, so that an interrupted change can be repeated.
            agent_home.write_settings(&agent).and_then(|()| depot_home.write_settings(&depot)).attempt(what)?;
            member_home.write_settings(&member).attempt(what)?;
        }
        Ok(())
    }
}

/// Refuses addresses that can't be listened on, before anything is changed.
pub(crate) fn require_free<'a>(addresses: impl IntoIterator<Item = &'a String>) -> Result<(), Failure> {
    let mut held = Vec::new();
    for listen in addresses {
        let refuse = |error: Box<dyn std::error::Error + Send + Sync>| {
            Failure::because(Code::Usage, format!("can't listen on {listen}"), error)
                .advise("Give free addresses of this host as IP:PORT, with --listen and --depot-listen.")
        };
        let address: SocketAddr = listen.parse().map_err(|error| refuse(Box::new(error)))?;
        if address.port() == 0 {
            return Err(refuse("other hosts need a fixed port, so it must not be 0".into()));
        }
        held.push(TcpListener::bind(address).map_err(|error| refuse(error.into()))?);
        UdpSocket::bind(address).map_err(|error| refuse(error.into()))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolved(listen: &Listen, default_ip: &str) -> String {
        let Addresses { coordinator, depot } = listen.resolve(default_ip).unwrap();
        [coordinator.0, coordinator.1, depot.0, depot.1].join(" ")
    }

    #[test]
    fn one_address_gives_all_four() {
        let at = |address: &str| Listen { address: Some(address.into()), ..Listen::default() };
        assert_eq!(resolved(&at("b.example"), LOOPBACK), "0.0.0.0:7411 b.example:7411 0.0.0.0:7500 b.example:7500");
        assert_eq!(resolved(&at("fd00::1"), LOOPBACK), "[::]:7411 [fd00::1]:7411 [::]:7500 [fd00::1]:7500");
        let wildcard = Listen { listen: Some("0.0.0.0:1".into()), ..Listen::default() };
        assert_eq!(resolved(&wildcard, "192.0.2.7"), "0.0.0.0:1 192.0.2.7:1 192.0.2.7:7500 192.0.2.7:7500");
        for wrong in ["0.0.0.0", "b.example:7411", ""] {
            assert!(at(wrong).resolve(LOOPBACK).is_err(), "{wrong}");
        }
    }
}
