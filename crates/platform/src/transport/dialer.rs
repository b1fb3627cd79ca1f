//! Opens outgoing connections, over QUIC or with TLS over TCP.
//!
//! The dialer tries QUIC first, and after a short delay tries TCP in parallel. If TCP connects first, the dialer skips
//! QUIC for a while on further connections from the same local address to the same destination.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::FutureExt;
use rustix::net::sockopt;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::{Connection, HANDSHAKE_TIMEOUT, TransportKind, configure_tcp, quic, unauthenticated};
use crate::clock::{Clock, MonotonicTime, pause};
use crate::tls::PeerIdentity;
use crate::tls::config::SERVER_NAME;

/// How long QUIC is tried before TCP starts.
const HEAD_START: Duration = Duration::from_millis(400);
/// How much longer QUIC may take after the TCP attempt has failed.
const QUIC_GRACE: Duration = Duration::from_secs(1);
/// How long QUIC is skipped on a route on which it failed.
const BLOCKED_FOR: Duration = Duration::from_mins(10);
/// The maximum number of routes that are remembered as blocking QUIC.
const NETWORKS_MAX: usize = 64;

/// Why a connection attempt failed.
#[derive(Debug, thiserror::Error)]
pub enum DialError {
    /// The address is malformed, or its host name can't be resolved.
    #[error("failed to resolve {address}: expected HOST:PORT")]
    Address {
        /// The address.
        address: String,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// No peer answered, or the peer was not the expected one.
    #[error("no connection to {address}")]
    Connect {
        /// The address.
        address: String,
        /// The cause.
        #[source]
        source: io::Error,
    },
}

/// Opens outgoing connections.
pub struct Dialer {
    quic: quinn::ClientConfig,
    is_bbr: bool,
    tcp: TlsConnector,
    clock: Arc<dyn Clock>,
    /// The time at which QUIC was found to be blocked, by local address and destination.
    blocked: Mutex<BTreeMap<(IpAddr, SocketAddr), MonotonicTime>>,
}

impl Dialer {
    /// Creates a dialer. `tls` decides which servers are trusted.
    pub fn new(tls: ClientConfig, clock: Arc<dyn Clock>) -> io::Result<Self> {
        let tcp = TlsConnector::from(Arc::new(tls.clone()));
        Ok(Self { quic: quic::client(tls)?, is_bbr: false, tcp, clock, blocked: Mutex::default() })
    }

    /// Uses BBR congestion control, which estimates bandwidth instead of reacting to loss. On a lossy, uncongested path
    /// it is many times faster than CUBIC, but it is less fair to other traffic.
    #[must_use]
    pub const fn with_bbr(mut self) -> Self {
        self.is_bbr = true;
        self
    }

    /// Connects to `host:port`. The server may not see the connection until the first bytes are sent.
    pub async fn dial(&self, address: &str) -> Result<Connection, DialError> {
        let address = || address.to_owned();
        let found = tokio::net::lookup_host(address()).await;
        let found = found.map_err(|source| DialError::Address { address: address(), source })?;
        let mut refused = io::Error::from(io::ErrorKind::NotFound);
        for to in found {
            match self.race(to).await {
                Ok(connection) => return Ok(connection),
                Err(error) => refused = error,
            }
        }
        Err(DialError::Connect { address: address(), source: refused })
    }

    async fn race(&self, to: SocketAddr) -> io::Result<Connection> {
        let (source, mtu) = route_to(to)?;
        let network = (source, to);
        if self.is_blocked(network) {
            return with_timeout(self.over_tcp(to)).await;
        }
        // Fuse the QUIC attempt, so that it returns `Pending` if it is polled again after it has failed.
        let mut quic = pin!(self.over_quic(to, mtu).fuse());
        let later = async {
            pause(HEAD_START).await;
            self.over_tcp(to).await
        };
        let connecting = async {
            tokio::select! {
                Ok(connection) = &mut quic => Ok(connection),
                connected = later => match connected {
                    Ok(connection) => Ok(connection),
                    Err(error) => tokio::time::timeout(QUIC_GRACE, quic).await.ok().and_then(Result::ok).ok_or(error),
                },
            }
        };
        let connection = with_timeout(connecting).await?;
        if connection.way == TransportKind::Tcp {
            tracing::info!(%to, "QUIC does not come through; this connection goes over TCP");
            self.note_blocked(network);
        }
        Ok(connection)
    }

    async fn over_quic(&self, to: SocketAddr, mtu: u32) -> io::Result<Connection> {
        let any: SocketAddr = if to.is_ipv4() { ([0; 4], 0).into() } else { ([0_u16; 8], 0).into() };
        // Each connection has its own socket, so that connections on a fast link don't share a queue.
        let endpoint = quic::client_endpoint(any)?;
        let client = quic::for_route(self.quic.clone(), mtu, self.is_bbr);
        let connecting = endpoint.connect_with(client, to, SERVER_NAME).map_err(io::Error::other)?;
        let quic = connecting.await?;
        let stream = quic.open_bi().await?;
        quic.set_receive_window(quic::window_wanted(&quic).into());
        Ok(quic::connection(quic::peer(&quic)?, stream))
    }

    async fn over_tcp(&self, to: SocketAddr) -> io::Result<Connection> {
        let stream = TcpStream::connect(to).await?;
        configure_tcp(&stream)?;
        let name = ServerName::try_from(SERVER_NAME).map_err(io::Error::other)?;
        let stream = self.tcp.connect(name, stream).await?;
        let shown = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let peer = PeerIdentity::of_connection(shown).map_err(unauthenticated)?;
        let (incoming, outgoing) = tokio::io::split(stream);
        Ok(Connection { peer, way: TransportKind::Tcp, incoming: Box::new(incoming), outgoing: Box::new(outgoing) })
    }

    pub(super) fn is_blocked(&self, network: (IpAddr, SocketAddr)) -> bool {
        let now = self.clock.monotonic();
        let mut blocked = self.blocked.lock().unwrap_or_else(PoisonError::into_inner);
        blocked.retain(|_, since| now.since(*since) < BLOCKED_FOR);
        blocked.contains_key(&network)
    }

    fn note_blocked(&self, network: (IpAddr, SocketAddr)) {
        let mut blocked = self.blocked.lock().unwrap_or_else(PoisonError::into_inner);
        if blocked.len() < NETWORKS_MAX {
            blocked.insert(network, self.clock.monotonic());
        }
    }
}

/// The local address for reaching `to`, and the route's MTU (0 if unknown). Nothing is sent.
fn route_to(to: SocketAddr) -> io::Result<(IpAddr, u32)> {
    let any: SocketAddr = if to.is_ipv4() { ([0; 4], 0).into() } else { ([0_u16; 8], 0).into() };
    let socket = UdpSocket::bind(any)?;
    socket.connect(to)?;
    let mtu = if to.is_ipv4() { sockopt::ip_mtu(&socket) } else { sockopt::ipv6_mtu(&socket) };
    Ok((socket.local_addr()?.ip(), mtu.unwrap_or_default()))
}

async fn with_timeout<T>(connecting: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let connected = tokio::time::timeout(HANDSHAKE_TIMEOUT, connecting).await;
    connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}
