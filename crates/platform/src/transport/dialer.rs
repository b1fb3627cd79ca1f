//! Connections that go out.
//!
//! Owns the choice between QUIC and TLS over TCP. QUIC has a head start; where it does not come through, TCP does, and that
//! is remembered for a while, for the network in which this host was at that moment.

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

use super::{Connection, HANDSHAKE_TIME_MAX, Way, quic, ready_tcp, unproven};
use crate::clock::{Clock, MonotonicTime, pause};
use crate::tls::PeerIdentity;
use crate::tls::config::SERVER_NAME;

/// How long QUIC is tried alone.
const HEAD_START: Duration = Duration::from_millis(400);
/// How much longer it may take where nobody answers over TCP.
const GRACE: Duration = Duration::from_secs(1);
/// After how long it is tried again where it did not come through.
const BLOCKED_FOR: Duration = Duration::from_mins(10);
/// Networks that are remembered.
const NETWORKS_MAX: usize = 64;

/// Why there is no connection.
#[derive(Debug, thiserror::Error)]
pub enum DialError {
    /// The address is none, or nobody knows its name.
    #[error("failed to resolve {address}: expected HOST:PORT")]
    Address {
        /// The address.
        address: String,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// Nobody answers there, or not who should.
    #[error("no connection to {address}")]
    Connect {
        /// The address.
        address: String,
        /// Why.
        #[source]
        source: io::Error,
    },
}

/// Makes connections.
pub struct Dialer {
    quic: quinn::ClientConfig,
    is_bbr: bool,
    tcp: TlsConnector,
    clock: Arc<dyn Clock>,
    /// Since when QUIC is known not to come through, by this host's address and the other end's.
    blocked: Mutex<BTreeMap<(IpAddr, SocketAddr), MonotonicTime>>,
}

impl Dialer {
    /// A dialer whose TLS decides who is believed.
    pub fn new(tls: ClientConfig, clock: Arc<dyn Clock>) -> io::Result<Self> {
        let tcp = TlsConnector::from(Arc::new(tls.clone()));
        Ok(Self { quic: quic::client(tls)?, is_bbr: false, tcp, clock, blocked: Mutex::default() })
    }

    /// The same, which takes what a way carries and not what losses seem to say (BBR). On a way that loses packets without
    /// being full it is many times as fast as CUBIC, and leaves less to others.
    #[must_use]
    pub const fn with_bbr(mut self) -> Self {
        self.is_bbr = true;
        self
    }

    /// Connects to `host:port`. The other end learns of it with the first bytes that it is sent.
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
            return in_time(self.over_tcp(to)).await;
        }
        // Polled on after its end, it says nothing more.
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
                    Err(error) => tokio::time::timeout(GRACE, quic).await.ok().and_then(Result::ok).ok_or(error),
                },
            }
        };
        let connection = in_time(connecting).await?;
        if connection.way == Way::Tcp {
            tracing::info!(%to, "QUIC does not come through; this connection goes over TCP");
            self.note_blocked(network);
        }
        Ok(connection)
    }

    async fn over_quic(&self, to: SocketAddr, mtu: u32) -> io::Result<Connection> {
        let any: SocketAddr = if to.is_ipv4() { ([0; 4], 0).into() } else { ([0_u16; 8], 0).into() };
        // A socket for each connection: on a fast link several of them share no queue.
        let endpoint = quic::outward(any)?;
        let client = quic::for_route(self.quic.clone(), mtu, self.is_bbr);
        let connecting = endpoint.connect_with(client, to, SERVER_NAME).map_err(io::Error::other)?;
        let quic = connecting.await?;
        let stream = quic.open_bi().await?;
        quic.set_receive_window(quic::window_wanted(&quic).into());
        Ok(quic::connection(quic::peer(&quic)?, stream))
    }

    async fn over_tcp(&self, to: SocketAddr) -> io::Result<Connection> {
        let stream = TcpStream::connect(to).await?;
        ready_tcp(&stream)?;
        let name = ServerName::try_from(SERVER_NAME).map_err(io::Error::other)?;
        let stream = self.tcp.connect(name, stream).await?;
        let shown = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let peer = PeerIdentity::of_connection(shown).map_err(unproven)?;
        let (incoming, outgoing) = tokio::io::split(stream);
        Ok(Connection { peer, way: Way::Tcp, incoming: Box::new(incoming), outgoing: Box::new(outgoing) })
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

/// The address that this host has on the way to another one, and the longest packet there, 0 if unknown. Nothing is sent.
fn route_to(to: SocketAddr) -> io::Result<(IpAddr, u32)> {
    let any: SocketAddr = if to.is_ipv4() { ([0; 4], 0).into() } else { ([0_u16; 8], 0).into() };
    let socket = UdpSocket::bind(any)?;
    socket.connect(to)?;
    let mtu = if to.is_ipv4() { sockopt::ip_mtu(&socket) } else { sockopt::ipv6_mtu(&socket) };
    Ok((socket.local_addr()?.ip(), mtu.unwrap_or_default()))
}

async fn in_time<T>(connecting: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let connected = tokio::time::timeout(HANDSHAKE_TIME_MAX, connecting).await;
    connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}
