//! A server's address, and whether the connection to it is encrypted.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use strongroom_connector::source::{Finding, Severity};

/// Where a server listens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Address {
    /// A host.
    Tcp {
        /// Its name or address, which its certificate is for.
        host: String,
        /// Where it is, if that is not to be looked up.
        ip: Option<IpAddr>,
        /// The port.
        port: u16,
    },
    /// The folder of the Unix socket, and port.
    Unix(PathBuf, u16),
}

impl Address {
    /// Whether both name one server, wherever it was found.
    pub(crate) fn is_same_server(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Tcp { host, port, .. }, Self::Tcp { host: other, port: other_port, .. }) => {
                host == other && port == other_port
            }
            _ => self == other,
        }
    }

    /// The same server, where it answered: its name may stand for several.
    pub(crate) fn found_at(&self, peer: SocketAddr) -> Self {
        // Such an address means nothing without the network that it is of.
        let is_scoped = matches!(peer, SocketAddr::V6(peer) if peer.scope_id() != 0);
        match self {
            Self::Tcp { host, port, .. } if !is_scoped => {
                Self::Tcp { host: host.clone(), ip: Some(peer.ip()), port: *port }
            }
            _ => self.clone(),
        }
    }
}

/// How a connection gets to its server.
#[derive(Clone, Debug)]
pub(crate) struct Route {
    /// Where the server answered.
    pub(crate) address: Address,
    /// Whether it has TLS.
    pub(crate) is_encrypted: bool,
    /// Why others on the way can read and change what is sent; nothing if they can't.
    pub(crate) exposed: Option<String>,
}

impl Route {
    /// What a person should know of it.
    pub(crate) fn finding(&self, subject: &str) -> Option<Finding> {
        let message = format!(
            "the connection is not encrypted, because {}: anyone on the network path can read and alter the records. \
             Add sslmode=verify-full and sslrootcert=PATH to the URL, or at least sslmode=require",
            self.exposed.as_ref()?
        );
        Some(Finding { severity: Severity::Warning, subject: subject.to_owned(), message })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_others_can_listen_to_is_told() {
        let address = Address::Tcp { host: "db.example".into(), ip: None, port: 5432 };
        let exposed = Some("the server does not support TLS".to_owned());
        let route = Route { address, is_encrypted: false, exposed };
        let finding = route.finding("postgres://db.example/cmdb").unwrap();
        assert_eq!((finding.severity, finding.subject.as_str()), (Severity::Warning, "postgres://db.example/cmdb"));
        assert!(finding.message.contains("because the server does not support TLS"), "{}", finding.message);
        assert_eq!(Route { exposed: None, ..route }.finding("within"), None);
    }
}
