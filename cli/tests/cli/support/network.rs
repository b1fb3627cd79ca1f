//! Hosts of a network, all on this machine: a network namespace for each, with an address of its own, at one switch.
//!
//! Owns the namespaces, which go when it goes. Files and the sockets among them are the machine's. Only root may make such
//! hosts; where that is not allowed there are none.

use std::collections::BTreeMap;
use std::process::{Command, Stdio};
use std::sync::Mutex;

/// The port on which whoever is a server listens.
const PORT: u16 = 7411;

/// A switch, and the hosts at it.
pub(crate) struct Network {
    /// What the names of its namespaces begin with.
    name: String,
    /// By name, the last byte of each one's address.
    hosts: Mutex<BTreeMap<String, u8>>,
}

impl Drop for Network {
    fn drop(&mut self) {
        for host in self.hosts.lock().unwrap().keys().map(String::as_str).chain(["switch"]) {
            ip(&["netns", "del", &self.namespace(host)]);
        }
    }
}

/// Runs `ip`; whether it did what it was asked for.
fn ip(words: &[&str]) -> bool {
    Command::new("ip").args(words).stderr(Stdio::null()).status().is_ok_and(|status| status.success())
}

impl Network {
    /// A switch without hosts, if it may be made.
    pub(crate) fn new() -> Option<Self> {
        let network = Self { name: format!("sr{}", std::process::id()), hosts: Mutex::default() };
        let switch = network.namespace("switch");
        let is_made = ip(&["netns", "add", &switch])
            && ip(&["-n", &switch, "link", "add", "switch", "type", "bridge"])
            && ip(&["-n", &switch, "link", "set", "switch", "up"])
            && Command::new("nft").arg("--version").stdout(Stdio::null()).status().is_ok();
        is_made.then_some(network)
    }

    fn namespace(&self, host: &str) -> String {
        format!("{}-{host}", self.name)
    }

    /// The number of a host, which is plugged in when it is first named.
    fn number(&self, host: &str) -> u8 {
        let mut hosts = self.hosts.lock().unwrap();
        if let Some(number) = hosts.get(host) {
            return *number;
        }
        let number = u8::try_from(hosts.len() + 1).unwrap();
        let (switch, own, port) = (self.namespace("switch"), self.namespace(host), format!("port{number}"));
        let address = format!("{}/24", address(number));
        let steps: [&[&str]; 7] = [
            &["netns", "add", &own],
            &["-n", &switch, "link", "add", &port, "type", "veth", "peer", "name", "eth0", "netns", &own],
            &["-n", &switch, "link", "set", &port, "master", "switch"],
            &["-n", &switch, "link", "set", &port, "up"],
            &["-n", &own, "address", "add", &address, "dev", "eth0"],
            &["-n", &own, "link", "set", "eth0", "up"],
            &["-n", &own, "link", "set", "lo", "up"],
        ];
        for step in steps {
            assert!(ip(step), "ip {} failed", step.join(" "));
        }
        hosts.insert(host.to_owned(), number);
        number
    }

    /// Where a host listens.
    pub(crate) fn address_of(&self, host: &str) -> String {
        format!("{}:{PORT}", address(self.number(host)))
    }

    /// The words before a command that is to run on a host.
    pub(crate) fn on(&self, host: &str) -> Vec<String> {
        self.number(host);
        ["ip", "netns", "exec", &self.namespace(host)].map(str::to_owned).into()
    }

    /// Has a host lose all UDP that comes in, as many firewalls do.
    pub(crate) fn block_udp(&self, host: &str) {
        let rules =
            "table inet strongroom { chain input { type filter hook input priority 0; meta l4proto udp drop; }; }";
        assert!(ip(&["netns", "exec", &self.namespace(host), "nft", rules]), "nft does not block UDP");
    }
}

fn address(number: u8) -> String {
    format!("10.87.0.{number}")
}
