//! Accepts incoming connections, and passes them to the gRPC services once their TLS handshake has succeeded.
//!
//! One port serves three listeners. A client selects one by the ALPN protocol name in its TLS `ClientHello`:
//!
//! ```text
//! ALPN name            used for                      client certificate
//! h2                   members, operators, hosts     must be currently valid
//! strongroom-renew/1   certificate renewal           may have expired recently (the grace period)
//! strongroom-enrol/1   enrolment with a join token   none
//! ```
//!
//! A member is also accepted if its certificate is in the grace period or not yet valid, because members need each
//! other to renew their certificates.
//!
//! Connections are limited at each stage. The limits per address stop peers at one address from locking out others.
//!
//! - At most 1,024 handshakes run at once, and one address may use a quarter of them ([`Handshakes`]). A failed
//!   handshake costs one task: the connection is dropped, and the reason is only logged.
//! - At most 32 enrolment connections are open, 8 per address, for a minute each (the `unauthenticated` module).
//! - An authenticated connection no longer counts as a handshake, and has its own limits (the `open` and `capacity`
//!   modules). If it exceeds them, it gets an HTTP/2 `GOAWAY` that its client understands (the `goaway` module).
//!
//! If it is clear before the handshake that there is no capacity for a connection, the client gets a TLS alert instead.
//! That saves the cost of the handshake.
//!
//! Members and operators must still be able to connect when hosts have reached their limit. They avoid the early
//! refusal by also offering [`RESERVED_ALPN`]. That name grants no access: a host that offers it is refused after the
//! handshake instead.
//!
//! When file descriptors run out, the accept loop backs off and logs the error once.

use std::io::{self, Write as _};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use rustls::ServerConfig;
use rustls::server::Acceptor;
use strongroom_host::transport::{ALPN, ENROLMENT_ALPN, RENEWAL_ALPN, RESERVED_ALPN};
use strongroom_platform::clock::{Clock, pause};
use strongroom_platform::tls::{PeerIdentity, Role};
use strongroom_platform::transport::{Admission, Handshakes, Origin};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::AbortHandle;
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::server::Connected;

use super::cancellable::Timed;
use super::capacity::Kind;
use super::goaway;
use super::open::{ConnectionLifetime, Guarded, OpenConnections};
use super::unauthenticated::{UnauthenticatedSlot, UnauthenticatedSlots};

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::{IssuanceListenerConfigs as DeskDoors, ListenerConfigs as Doors, UnauthenticatedConnection as Stranger};

/// A TLS record with the fatal alert `user_canceled` (RFC 8446, sections 5.1, 6 and 6.1).
const USER_CANCELED_ALERT: [u8; 7] = [21, 3, 3, 0, 2, 2, 90];
/// How long a new connection waits for this member to gain or regain contact with a leader.
const CONTACT_TIME_MAX: Duration = Duration::from_secs(1);
/// Divides the handshake limit to give the number of connections that may wait for this member to contact a leader.
/// Further connections are refused immediately.
const WAITING_DIVISOR: usize = 8;
/// Timeout for a TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum connections queued per listener. Each further connection waits in its own task, and still counts against the
/// connection limits.
const ACCEPTED_MAX: usize = 64;
/// How long an accepted connection may wait to be served.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum lifetime of an unauthenticated connection.
const UNAUTHENTICATED_TIME_MAX: Duration = Duration::from_mins(1);
/// Initial backoff when file descriptors run out. It doubles each time, and gets up to 100% jitter from the clock's low
/// digits.
const EXHAUSTED_BACKOFF: Duration = Duration::from_millis(25);
/// Maximum number of times that the backoff doubles.
const BACKOFF_DOUBLINGS_MAX: u32 = 5;

/// The TLS configuration of each listener.
#[derive(Clone)]
pub struct ListenerConfigs {
    /// The TLS configuration for peers with a valid certificate.
    pub main: Arc<ServerConfig>,
    /// The TLS configurations for certificate renewal and enrolment. If `None`, both listeners are disabled.
    pub desk: Option<IssuanceListenerConfigs>,
}

/// The TLS configurations of the listeners that issue certificates.
#[derive(Clone)]
pub struct IssuanceListenerConfigs {
    /// For peers that already have a certificate.
    pub renewal: Arc<ServerConfig>,
    /// For peers that have a join token.
    pub enrolment: Arc<ServerConfig>,
}

/// The accepted connections, by listener.
pub struct Arrivals {
    /// Members and operators with a valid certificate.
    pub main: ReceiverStream<io::Result<Connection>>,
    /// Agents and depots with a valid certificate.
    pub hosts: ReceiverStream<io::Result<Connection>>,
    /// Peers whose certificate is acceptable for a renewal.
    pub renewal: ReceiverStream<io::Result<Connection>>,
    /// Peers without a certificate.
    pub enrolment: ReceiverStream<io::Result<UnauthenticatedConnection>>,
}

/// A connection with an authenticated peer.
pub struct Connection {
    stream: Guarded<TlsStream<TcpStream>>,
    peer: PeerIdentity,
}

/// A connection with an unauthenticated peer.
pub struct UnauthenticatedConnection {
    stream: Timed<TlsStream<TcpStream>>,
    origin: Origin,
    _slot: UnauthenticatedSlot,
}

impl Connected for Connection {
    type ConnectInfo = PeerIdentity;

    fn connect_info(&self) -> PeerIdentity {
        self.peer.clone()
    }
}

impl Connected for UnauthenticatedConnection {
    type ConnectInfo = Origin;

    fn connect_info(&self) -> Origin {
        self.origin
    }
}

impl AsyncRead for Connection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl AsyncRead for UnauthenticatedConnection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

macro_rules! writes_through {
    ($name:ident) => {
        impl AsyncWrite for $name {
            fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
                Pin::new(&mut self.stream).poll_write(cx, bytes)
            }

            fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
                Pin::new(&mut self.stream).poll_flush(cx)
            }

            fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
                Pin::new(&mut self.stream).poll_shutdown(cx)
            }

            fn poll_write_vectored(
                mut self: Pin<&mut Self>,
                cx: &mut Context<'_>,
                bytes: &[io::IoSlice<'_>],
            ) -> Poll<io::Result<usize>> {
                Pin::new(&mut self.stream).poll_write_vectored(cx, bytes)
            }

            fn is_write_vectored(&self) -> bool {
                self.stream.is_write_vectored()
            }
        }
    };
}

writes_through!(Connection);
writes_through!(UnauthenticatedConnection);

/// Runs handshakes, and routes each connection to its listener's queue.
struct Dispatcher {
    doors: ListenerConfigs,
    open: Arc<OpenConnections>,
    strangers: Arc<UnauthenticatedSlots>,
    /// Limits the connections that wait for this member to contact a leader. Each waiting connection holds a handshake
    /// slot, and other members need those slots to connect.
    waiting: Semaphore,
    main: mpsc::Sender<io::Result<Connection>>,
    hosts: mpsc::Sender<io::Result<Connection>>,
    renewal: mpsc::Sender<io::Result<Connection>>,
    enrolment: mpsc::Sender<io::Result<UnauthenticatedConnection>>,
}

/// Accepts connections until the `main` stream is dropped.
pub fn accept(listener: TcpListener, doors: ListenerConfigs, open: Arc<OpenConnections>) -> Arrivals {
    let (main, main_arrivals) = mpsc::channel(ACCEPTED_MAX);
    let (hosts, hosts_arrivals) = mpsc::channel(ACCEPTED_MAX);
    let (renewal, renewal_arrivals) = mpsc::channel(ACCEPTED_MAX);
    let (enrolment, enrolment_arrivals) = mpsc::channel(ACCEPTED_MAX);
    let clock = Arc::clone(open.clock());
    let (strangers, waiting) = (Arc::default(), Semaphore::new(open.capacity().handshakes / WAITING_DIVISOR));
    let dispatcher = Arc::new(Dispatcher { doors, open, strangers, waiting, main, hosts, renewal, enrolment });
    tokio::spawn(keep_accepting(listener, dispatcher, clock));
    Arrivals {
        main: ReceiverStream::new(main_arrivals),
        hosts: ReceiverStream::new(hosts_arrivals),
        renewal: ReceiverStream::new(renewal_arrivals),
        enrolment: ReceiverStream::new(enrolment_arrivals),
    }
}

async fn keep_accepting(listener: TcpListener, dispatcher: Arc<Dispatcher>, clock: Arc<dyn Clock>) {
    let mut handshakes: Handshakes<AbortHandle> = Handshakes::new(dispatcher.open.capacity().handshakes);
    let mut exhaustion = Exhaustion::default();
    loop {
        let (stream, origin) = tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((stream, address)) => (stream, Origin::of(address.ip())),
                Err(error) => {
                    if let Some(length) = exhaustion.after(&error, clock.as_ref()) {
                        pause(length).await;
                    }
                    continue;
                }
            },
            () = dispatcher.main.closed() => return,
        };
        exhaustion.reset();
        let now = clock.monotonic();
        match handshakes.admit(origin, now, AbortHandle::is_finished) {
            Admission::Free => {}
            Admission::InPlaceOf(oldest) => {
                tracing::info!(?origin, "a handshake gave way to a newer one");
                oldest.abort();
            }
            Admission::Refused => {
                tracing::debug!(?origin, "too many handshakes are under way");
                send_refusal_alert(stream);
                continue;
            }
        }
        let dispatcher = Arc::clone(&dispatcher);
        let handshake = tokio::spawn(async move { dispatcher.handle_connection(stream, origin).await });
        handshakes.begin(origin, now, handshake.abort_handle());
    }
}

/// Counts consecutive accept failures for lack of descriptors or socket memory.
#[derive(Default)]
struct Exhaustion {
    number: u32,
}

impl Exhaustion {
    /// The backoff after an accept error. Returns `None` if the error concerned only that one connection.
    fn after(&mut self, error: &io::Error, clock: &dyn Clock) -> Option<Duration> {
        use rustix::io::Errno;
        let number = error.raw_os_error().map(Errno::from_raw_os_error);
        if !matches!(number, Some(Errno::MFILE | Errno::NFILE | Errno::NOBUFS | Errno::NOMEM)) {
            tracing::info!(%error, "a connection was not accepted");
            return None;
        }
        if self.number == 0 {
            tracing::error!(%error, "no more connections are accepted until others end; raise the limit of open files");
        }
        let length = EXHAUSTED_BACKOFF * (1 << self.number.min(BACKOFF_DOUBLINGS_MAX));
        self.number = self.number.saturating_add(1);
        // Add jitter, so that members that ran out of file descriptors at the same time don't retry at the same time.
        let spread_ns = u64::try_from(length.as_nanos()).unwrap_or(u64::MAX).max(1);
        Some(length + Duration::from_nanos(clock.monotonic().nanos() % spread_ns))
    }

    /// Resets the count after a successful accept.
    fn reset(&mut self) {
        if self.number > 0 {
            tracing::info!(times = self.number, "connections are accepted again");
        }
        self.number = 0;
    }
}

/// A connection that has completed its handshake.
enum Arrival {
    Main(Connection),
    Hosts(Connection),
    Renewal(Connection),
    Enrolment(UnauthenticatedConnection),
}

impl Dispatcher {
    /// Runs one TLS handshake. A new task then passes the connection to its listener's queue. That task holds no
    /// handshake slot, so newer handshakes can't evict it.
    async fn handle_connection(self: Arc<Self>, stream: TcpStream, origin: Origin) {
        match tokio::time::timeout(HANDSHAKE_TIMEOUT, self.run_handshake(stream, origin)).await {
            Ok(Ok(arrival)) => drop(tokio::spawn(async move { self.deliver(arrival).await })),
            Ok(Err(error)) => tracing::info!(%error, "a connection was refused"),
            Err(_) => tracing::info!("a handshake took too long"),
        }
    }

    async fn deliver(&self, arrival: Arrival) {
        let handing = async {
            match arrival {
                Arrival::Main(connection) => drop(self.main.send(Ok(connection)).await),
                Arrival::Hosts(connection) => drop(self.hosts.send(Ok(connection)).await),
                Arrival::Renewal(connection) => drop(self.renewal.send(Ok(connection)).await),
                Arrival::Enrolment(anonymous) => drop(self.enrolment.send(Ok(anonymous)).await),
            }
        };
        if tokio::time::timeout(DELIVERY_TIMEOUT, handing).await.is_err() {
            tracing::warn!("a connection timed out before it was served, and was closed");
        }
    }

    /// Takes a connection slot for an authenticated peer. A peer over its limit gets a `GOAWAY` and is disconnected.
    async fn admit(
        &self,
        (mut stream, peer): (TlsStream<TcpStream>, PeerIdentity),
        lasts: ConnectionLifetime,
    ) -> io::Result<Connection> {
        if peer.id.role != Role::Coordinator
            && let Ok(_waiting) = self.waiting.try_acquire()
        {
            self.open.wait_for_contact(CONTACT_TIME_MAX).await;
        }
        match self.open.admit(peer.clone(), lasts) {
            Ok(slot) => Ok(Connection { stream: slot.guard(stream), peer }),
            Err(turned_away) => {
                tracing::warn!(peer = %peer.id, %turned_away, "a connection was refused");
                goaway::refuse(&mut stream, &turned_away.to_string()).await.ok();
                Err(io::Error::other(turned_away))
            }
        }
    }

    async fn run_handshake(&self, stream: TcpStream, origin: Origin) -> io::Result<Arrival> {
        stream.set_nodelay(true)?;
        let start = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let hello = start.client_hello();
        let offered: Vec<&[u8]> = hello.alpn().into_iter().flatten().collect();
        let names = |protocol: &[u8]| offered.contains(&protocol);
        match &self.doors.desk {
            Some(desk) if names(RENEWAL_ALPN) => {
                if !names(RESERVED_ALPN) && !self.open.has_room(Kind::Renewing) {
                    return turned_away(start.io);
                }
                let authenticated = authenticated(start.into_stream(Arc::clone(&desk.renewal)).await?)?;
                self.admit(authenticated, ConnectionLifetime::InGrace).await.map(Arrival::Renewal)
            }
            Some(desk) if names(ENROLMENT_ALPN) => {
                let slot = self.strangers.take(origin);
                let Some(slot) = slot else { return turned_away(start.io) };
                let stream = start.into_stream(Arc::clone(&desk.enrolment)).await?;
                let stream = Timed::new(stream, UNAUTHENTICATED_TIME_MAX);
                Ok(Arrival::Enrolment(UnauthenticatedConnection { stream, origin, _slot: slot }))
            }
            _ if names(ALPN) => {
                if !names(RESERVED_ALPN) && !self.open.has_room(Kind::Hosts) {
                    return turned_away(start.io);
                }
                let authenticated = authenticated(start.into_stream(Arc::clone(&self.doors.main)).await?)?;
                let connection = self.admit(authenticated, ConnectionLifetime::WhileCertified).await?;
                Ok(match connection.peer.id.role {
                    Role::Coordinator | Role::Operator => Arrival::Main(connection),
                    Role::Agent | Role::Depot | Role::Issuer => Arrival::Hosts(connection),
                })
            }
            _ => Err(io::Error::other("the client uses an unsupported protocol")),
        }
    }
}

/// Refuses a client before its handshake, because no connection slot is free.
fn turned_away<T>(stream: TcpStream) -> io::Result<T> {
    send_refusal_alert(stream);
    Err(io::Error::other("the connection limit is reached"))
}

/// Sends the TLS alert for a handshake that ends through no fault of the client, and closes the connection. The alert
/// may be lost; the client then just sees a failed connection.
fn send_refusal_alert(stream: TcpStream) {
    // A new socket's send buffer has space for the seven-byte alert, so the write need not wait.
    let written = stream.into_std().and_then(|mut stream| stream.write_all(&USER_CANCELED_ALERT));
    if let Err(error) = written {
        tracing::debug!(%error, "a client was turned away without a word");
    }
}

/// Extracts the peer's identity from a stream whose certificate was verified in the handshake.
fn authenticated(stream: TlsStream<TcpStream>) -> io::Result<(TlsStream<TcpStream>, PeerIdentity)> {
    let (_, session) = stream.get_ref();
    let peer = PeerIdentity::of_connection(session.peer_certificates().unwrap_or_default());
    peer.map(|peer| (stream, peer)).map_err(io::Error::other)
}

#[cfg(test)]
mod tests;
