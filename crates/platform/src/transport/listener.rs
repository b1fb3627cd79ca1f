//! Incoming connections.
//!
//! One port serves both QUIC and TLS over TCP, with a common limit on handshakes ([`Handshakes`]). While many
//! handshakes are in progress, a QUIC client must first validate its address through a Retry packet, which costs the
//! client a round trip and the server no memory.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use rustls::ServerConfig;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};
use tokio_rustls::TlsAcceptor;

use super::handshakes::{Admission, HANDSHAKES_MAX, Handshakes};
use super::origin::Origin;
use super::quic::ResetSecret;
use super::slots::Slots;
use super::{Connection, HANDSHAKE_TIMEOUT, TransportKind, configure_tcp, quic, unauthenticated};
use crate::clock::{Clock, pause};
use crate::tls::{PeerIdentity, Role};

/// The number of handshakes in progress at which clients must validate their address.
const ADDRESS_VALIDATION_THRESHOLD: usize = 64;
/// The delay after a failed `accept`, for example when file descriptors have run out.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// A port that accepts authenticated connections.
pub struct Listener {
    address: SocketAddr,
    arrived: mpsc::Receiver<Connection>,
    /// The accept loops, which end when the listener is dropped. Established connections stay open.
    _accepting: JoinSet<()>,
}

impl Listener {
    /// Listens at an address, on both UDP and TCP. `tls` decides which clients are accepted.
    pub async fn bind(
        address: SocketAddr,
        tls: ServerConfig,
        secret: &ResetSecret,
        clock: Arc<dyn Clock>,
    ) -> io::Result<Self> {
        let tcp = TcpListener::bind(address).await?;
        let address = tcp.local_addr()?;
        let endpoint = quic::server_endpoint(address, quic::server(tls.clone())?, secret)?;
        let (out, arrived) = mpsc::channel(1);
        let acceptor = Acceptor {
            clock,
            out,
            slots: Slots::default(),
            handshakes: Arc::new(Mutex::new(Handshakes::new(HANDSHAKES_MAX))),
        };
        let mut accepting = JoinSet::new();
        accepting.spawn(acceptor.clone().accept_quic(endpoint));
        accepting.spawn(acceptor.accept_tcp(tcp, TlsAcceptor::from(Arc::new(tls))));
        Ok(Self { address, arrived, _accepting: accepting })
    }

    /// The bound address.
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// The next connection.
    pub async fn accept(&mut self) -> Option<Connection> {
        self.arrived.recv().await
    }
}

#[derive(Clone)]
struct Acceptor {
    clock: Arc<dyn Clock>,
    handshakes: Arc<Mutex<Handshakes<AbortHandle>>>,
    slots: Slots,
    out: mpsc::Sender<Connection>,
}

impl Acceptor {
    async fn accept_quic(self, endpoint: quinn::Endpoint) {
        while let Some(incoming) = endpoint.accept().await {
            let is_busy = {
                let mut handshakes = self.handshakes.lock().unwrap_or_else(PoisonError::into_inner);
                handshakes.are_at_least(ADDRESS_VALIDATION_THRESHOLD, AbortHandle::is_finished)
            };
            if is_busy && !incoming.remote_address_validated() {
                // This fails only if the client has already been sent a Retry.
                drop(incoming.retry());
                continue;
            }
            let from = incoming.remote_address().ip();
            self.admit(from, handshake_quic(incoming, self.slots.clone()));
        }
    }

    async fn accept_tcp(self, tcp: TcpListener, tls: TlsAcceptor) {
        loop {
            match tcp.accept().await {
                Ok((stream, from)) => self.admit(from.ip(), handshake_tcp(stream, tls.clone(), self.slots.clone())),
                Err(error) => {
                    tracing::warn!(%error, "temporarily unable to accept TCP connections");
                    pause(ACCEPT_RETRY_DELAY).await;
                }
            }
        }
    }

    /// Runs a handshake in its own task, unless there are too many. Dropping the future rejects the connection.
    fn admit(&self, from: IpAddr, handshake: impl Future<Output = io::Result<Connection>> + Send + 'static) {
        let (origin, now) = (Origin::of(from), self.clock.monotonic());
        let mut handshakes = self.handshakes.lock().unwrap_or_else(PoisonError::into_inner);
        match handshakes.admit(origin, now, AbortHandle::is_finished) {
            Admission::Free => {}
            Admission::InPlaceOf(oldest) => oldest.abort(),
            Admission::Refused => return,
        }
        let out = self.out.clone();
        let shaking = tokio::spawn(async move {
            match tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await {
                // Send the connection to the listener from a separate task, so that this task ends and no longer counts
                // as a handshake in progress. The send fails only if the listener is gone.
                Ok(Ok(connection)) => drop(tokio::spawn(async move { out.send(connection).await })),
                Ok(Err(error)) => tracing::debug!(%from, %error, "a connection did not come to be"),
                Err(_) => tracing::debug!(%from, "a handshake took too long"),
            }
        });
        handshakes.begin(origin, now, shaking.abort_handle());
    }
}

/// Completes a QUIC handshake and accepts the connection's only stream, which opens when the client first sends data.
async fn handshake_quic(incoming: quinn::Incoming, slots: Slots) -> io::Result<Connection> {
    let quic = incoming.accept()?.await?;
    let peer = quic::peer(&quic)?;
    let slot = slots.take(&peer, quic::window_wanted(&quic))?;
    let granted = slot.grant(&quic);
    let mut connection = quic::connection(peer, quic.accept_bi().await?);
    if connection.peer.id.role != Role::Agent {
        connection.incoming = quic::without_migration(quic.clone(), connection.incoming);
    }
    Ok(slot.attach_to(connection, Some((quic, granted))))
}

async fn handshake_tcp(stream: TcpStream, tls: TlsAcceptor, slots: Slots) -> io::Result<Connection> {
    configure_tcp(&stream)?;
    let stream = tls.accept(stream).await?;
    let shown = stream.get_ref().1.peer_certificates().unwrap_or_default();
    let peer = PeerIdentity::of_connection(shown).map_err(unauthenticated)?;
    // Reserve no receive window from the listener's budget, because the kernel manages and limits a TCP connection's
    // window.
    let slot = slots.take(&peer, 0)?;
    let (incoming, outgoing) = tokio::io::split(stream);
    Ok(slot.attach_to(
        Connection { peer, way: TransportKind::Tcp, incoming: Box::new(incoming), outgoing: Box::new(outgoing) },
        None,
    ))
}
