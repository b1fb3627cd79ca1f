//! Connections that come in.
//!
//! Owns the door: one port for QUIC and for TLS over TCP, where handshakes share what there is for them ([`Handshakes`]).
//! While many are under way, a client that comes over UDP first has to show that it is where it says it is, which costs it a
//! round trip and this end no memory.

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
use super::seats::Seats;
use super::{Connection, HANDSHAKE_TIME_MAX, Way, quic, ready_tcp, unproven};
use crate::clock::{Clock, pause};
use crate::tls::{PeerIdentity, Role};

/// From how many handshakes on a client has to show where it is.
const AT_EASE: usize = 64;
/// How long to wait when the system gives no socket.
const EXHAUSTED_PAUSE: Duration = Duration::from_millis(100);

/// A port at which others are let in once they have proven who they are.
pub struct Listener {
    address: SocketAddr,
    arrived: mpsc::Receiver<Connection>,
    /// Ends with the listener; connections that stand go on.
    _accepting: JoinSet<()>,
}

impl Listener {
    /// Listens at an address, for UDP and TCP alike. The TLS decides who is let in.
    pub async fn bind(
        address: SocketAddr,
        tls: ServerConfig,
        secret: &ResetSecret,
        clock: Arc<dyn Clock>,
    ) -> io::Result<Self> {
        let tcp = TcpListener::bind(address).await?;
        let address = tcp.local_addr()?;
        let endpoint = quic::inward(address, quic::server(tls.clone())?, secret)?;
        let (out, arrived) = mpsc::channel(1);
        let door = Door {
            clock,
            out,
            seats: Seats::default(),
            handshakes: Arc::new(Mutex::new(Handshakes::new(HANDSHAKES_MAX))),
        };
        let mut accepting = JoinSet::new();
        accepting.spawn(door.clone().accept_quic(endpoint));
        accepting.spawn(door.accept_tcp(tcp, TlsAcceptor::from(Arc::new(tls))));
        Ok(Self { address, arrived, _accepting: accepting })
    }

    /// Where it listens.
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// The next connection.
    pub async fn accept(&mut self) -> Option<Connection> {
        self.arrived.recv().await
    }
}

#[derive(Clone)]
struct Door {
    clock: Arc<dyn Clock>,
    handshakes: Arc<Mutex<Handshakes<AbortHandle>>>,
    seats: Seats,
    out: mpsc::Sender<Connection>,
}

impl Door {
    async fn accept_quic(self, endpoint: quinn::Endpoint) {
        while let Some(incoming) = endpoint.accept().await {
            let is_busy = {
                let mut handshakes = self.handshakes.lock().unwrap_or_else(PoisonError::into_inner);
                handshakes.are_at_least(AT_EASE, AbortHandle::is_finished)
            };
            if is_busy && !incoming.remote_address_validated() {
                // One that can't be asked to come again was asked already.
                drop(incoming.retry());
                continue;
            }
            let from = incoming.remote_address().ip();
            self.admit(from, welcome(incoming, self.seats.clone()));
        }
    }

    async fn accept_tcp(self, tcp: TcpListener, tls: TlsAcceptor) {
        loop {
            match tcp.accept().await {
                Ok((stream, from)) => self.admit(from.ip(), welcome_over_tcp(stream, tls.clone(), self.seats.clone())),
                Err(error) => {
                    tracing::warn!(%error, "temporarily unable to accept TCP connections");
                    pause(EXHAUSTED_PAUSE).await;
                }
            }
        }
    }

    /// Lets a handshake go on in a task of its own, unless there are too many. Dropped, it is refused.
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
            match tokio::time::timeout(HANDSHAKE_TIME_MAX, handshake).await {
                // What comes after the handshake holds up no newcomer. Nobody takes it only if the listener is gone.
                Ok(Ok(connection)) => drop(tokio::spawn(async move { out.send(connection).await })),
                Ok(Err(error)) => tracing::debug!(%from, %error, "a connection did not come to be"),
                Err(_) => tracing::debug!(%from, "a handshake took too long"),
            }
        });
        handshakes.begin(origin, now, shaking.abort_handle());
    }
}

/// A connection with its one stream, which begins when the client says something.
async fn welcome(incoming: quinn::Incoming, seats: Seats) -> io::Result<Connection> {
    let quic = incoming.accept()?.await?;
    let peer = quic::peer(&quic)?;
    let seat = seats.take(&peer, quic::window_wanted(&quic))?;
    let granted = seat.grant(&quic);
    let mut connection = quic::connection(peer, quic.accept_bi().await?);
    if connection.peer.id.role != Role::Agent {
        connection.incoming = quic::without_migration(quic.clone(), connection.incoming);
    }
    Ok(seat.keep_for(connection, Some((quic, granted))))
}

async fn welcome_over_tcp(stream: TcpStream, tls: TlsAcceptor, seats: Seats) -> io::Result<Connection> {
    ready_tcp(&stream)?;
    let stream = tls.accept(stream).await?;
    let shown = stream.get_ref().1.peer_certificates().unwrap_or_default();
    let peer = PeerIdentity::of_connection(shown).map_err(unproven)?;
    // Its window is the kernel's, and under the kernel's budget.
    let seat = seats.take(&peer, 0)?;
    let (incoming, outgoing) = tokio::io::split(stream);
    Ok(seat
        .keep_for(Connection { peer, way: Way::Tcp, incoming: Box::new(incoming), outgoing: Box::new(outgoing) }, None))
}
