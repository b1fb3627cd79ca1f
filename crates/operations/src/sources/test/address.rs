//! Decides from two URLs whether a test system is a protected source under another spelling.

use std::net::{IpAddr, Ipv4Addr, ToSocketAddrs as _};
use std::path::{Path, PathBuf};

use strongroom_model::failure::{Attempt as _, Failure};

use crate::Client;

/// The standard ports of HTTP and LDAP, with and without TLS. Each pair usually leads to one service.
const PORT_PAIRS: [[u16; 2]; 2] = [[80, 443], [389, 636]];

const LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

/// Where a URL leads, whatever its login and parameters are.
pub(super) enum Address {
    Path(PathBuf),
    Server { listeners: Vec<Listener>, database: Option<String> },
}

impl Address {
    pub(super) fn of(client: &Client, url: &str) -> Result<Self, Failure> {
        let connector = client.connector(url)?;
        let servers = connector.server(url).attempt(|| format!("{} can't be used", client.redact(url)))?;
        let Some(servers) = servers else {
            let live = connector.live_target(url, &client.connect_options(None));
            let place = live.map_or_else(|_| url.to_owned(), |target| target.place());
            return Ok(Self::Path(canonical(place.split_once(':').map_or("", |(_, path)| path))));
        };
        let listeners = servers.split(',').map(Listener::parse).collect();
        Ok(Self::Server { listeners, database: connector.database(url) })
    }

    pub(super) fn is_within(&self, protected: &Self) -> bool {
        match (self, protected) {
            (Self::Path(own), Self::Path(other)) => own.starts_with(other),
            (Self::Server { listeners, database }, Self::Server { listeners: others, database: other }) => {
                database == other && listeners.iter().any(|own| others.iter().any(|it| own.is_same(it)))
            }
            _ => false,
        }
    }
}

fn canonical(path: &str) -> PathBuf {
    Path::new(path).canonicalize().unwrap_or_else(|_| path.into())
}

/// A host and port, or a Unix socket.
pub(super) struct Listener {
    /// A name, an IP address, or the path of a socket.
    host: String,
    /// A socket has none, and may belong to the server at any local port.
    port: Option<u16>,
    is_http: bool,
}

impl Listener {
    /// Parses `[SCHEME://]HOST[:PORT][/PATH]` or `/SOCKET`.
    fn parse(text: &str) -> Self {
        let (scheme, rest) = text.split_once("://").unwrap_or(("", text));
        let authority = if scheme.is_empty() { rest } else { rest.split('/').next().unwrap_or(rest) };
        let is_http = scheme.contains("http");
        let with_port = authority.rsplit_once(':').and_then(|(host, port)| Some((host, Some(port.parse().ok()?))));
        let (host, port) = with_port.unwrap_or((authority, is_http.then_some(80)));
        let port =
            port.map(|port: u16| PORT_PAIRS.iter().find(|pair| pair.contains(&port)).map_or(port, |pair| pair[0]));
        Self { host: host.trim_matches(['[', ']', '.']).to_owned(), port, is_http }
    }

    fn is_same(&self, other: &Self) -> bool {
        if self.port.zip(other.port).is_some_and(|(own, other)| own != other) {
            return false;
        }
        if self.is_socket() && other.is_socket() {
            return canonical(&self.host) == canonical(&other.host);
        }
        if self.host.eq_ignore_ascii_case(&other.host) {
            return true;
        }
        // Hosted instances share the address of a load balancer, which selects one by its name.
        if self.is_virtual_host() && other.is_virtual_host() {
            return false;
        }
        let others = other.ip_addresses();
        self.ip_addresses().iter().any(|ip| others.contains(ip))
    }

    fn is_socket(&self) -> bool {
        self.host.starts_with('/')
    }

    fn is_virtual_host(&self) -> bool {
        self.is_http && self.host.contains('.') && self.host.parse::<IpAddr>().is_err()
    }

    fn ip_addresses(&self) -> Vec<IpAddr> {
        if self.is_socket() {
            return vec![LOOPBACK];
        }
        let resolved = (self.host.as_str(), 0).to_socket_addrs().into_iter().flatten().map(|it| it.ip().to_canonical());
        resolved.map(|ip| if ip.is_loopback() || ip.is_unspecified() { LOOPBACK } else { ip }).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_spellings_of_a_server_are_recognised() {
        for (one, other, is_same) in [
            ("http://localhost:21000", "https://127.0.0.1:21000/api", true),
            ("http://[::1]", "https://127.0.0.1", true),
            ("https://CMDB.example.", "http://cmdb.example", true),
            ("ldap://dc.example:389", "ldaps://dc.example:636", true),
            ("/sockets/mysql.sock", "127.0.0.1:3306", true),
            ("/sockets/one.sock", "/sockets/other.sock", false),
            ("127.0.0.1:5432", "127.0.0.1:5433", false),
            ("https://prod.example", "https://test.example", false),
        ] {
            assert_eq!(Listener::parse(one).is_same(&Listener::parse(other)), is_same, "{one} {other}");
        }
    }
}
