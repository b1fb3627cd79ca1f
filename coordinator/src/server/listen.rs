//! Connections that come in: accepted, and let through only when the other end has proven who it is.
//!
//! Owns the three doors behind one port, which a client chooses between by the protocol that it names (ALPN). The bounds
//! on those who have proven nothing yet are applied here (`strangers`; [`Handshakes`]). A connection that fails its handshake
//! costs a task and is dropped; nobody is told why but the log.
//!
//! ```text
//!                          ┌─ h2 ─────────────────► members, operators; hosts   a certificate that is good now
//!   accept ─ ClientHello ──┼─ strongroom-renew/1 ─► renewal                     one that ended lately will do
//!     (1,024, a quarter    └─ strongroom-enrol/1 ─► enrolment                   no certificate; 32 at once, a minute
//!      from one place)                                                          each, 8 from one place
//! ```
//!
//! Members are let in while theirs is in its grace, or not good yet: they need each other to get the next one.
//!
//! Strangers in one place can't keep those of another out. Who has proven who it is counts as a handshake no more, and has
//! bounds of its own (`open`, `capacity`): one too many is told so, in words that its client understands (`goodbye`). Where
//! it is clear before the handshake that there is no place, nothing is spent on one: the client hears so in the one word
//! that TLS has for it. Members and operators say by another protocol that they are some ([`RESERVED_ALPN`]), which opens
//! nothing and keeps them from being sent away with the hosts; whoever says so wrongly is told after the handshake. When
//! the machine has no descriptors left, the loop waits a little before it looks again, and says so once.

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

use super::capacity::Kind;
use super::ending::Timed;
use super::goodbye;
use super::open::{Guarded, Lasts, OpenConnections};
use super::strangers::{Strangers, StrangersPlace};

/// A record of one alert, fatal: `user_canceled` (RFC 8446, sections 5.1, 6 and 6.1).
const NO_PLACE: [u8; 7] = [21, 3, 3, 0, 2, 2, 90];
/// How long somebody waits at the door of a member that has not heard a leader yet, or has not lately.
const CONTACT_TIME_MAX: Duration = Duration::from_secs(1);
/// The part of all handshakes that may wait there. Others are told at once.
const WAITING_PART: usize = 8;
/// How long a handshake may take.
const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(10);
/// Connections that wait to be served, at each door; those beyond wait in a task each, counted where they belong.
const ACCEPTED_MAX: usize = 64;
/// How long a connection may wait until it is served.
const HAND_ON_TIME_MAX: Duration = Duration::from_secs(10);
/// How long a connection of somebody who has proven nothing may last.
const STRANGER_TIME_MAX: Duration = Duration::from_mins(1);
/// How long to wait at first when there are no descriptors left; twice as long each time, and up to twice as long again
/// by the clock's last digits.
const EXHAUSTED_PAUSE: Duration = Duration::from_millis(25);
/// How often that is doubled at most.
const EXHAUSTED_DOUBLED_MAX: u32 = 5;

/// How this process shows itself at each door.
#[derive(Clone)]
pub struct Doors {
    /// To those with a certificate that is good.
    pub main: Arc<ServerConfig>,
    /// To those who come for the next certificate, and to those who come for their first; closed without.
    pub desk: Option<DeskDoors>,
}

/// The doors behind which certificates are given.
#[derive(Clone)]
pub struct DeskDoors {
    /// For those who have one.
    pub renewal: Arc<ServerConfig>,
    /// For those who have a token.
    pub enrolment: Arc<ServerConfig>,
}

/// Those who came, by door.
pub struct Arrivals {
    /// Members and operators, with a certificate that is good.
    pub main: ReceiverStream<io::Result<Connection>>,
    /// Agents and depots, with a certificate that is good.
    pub hosts: ReceiverStream<io::Result<Connection>>,
    /// With one that is good enough for the next.
    pub renewal: ReceiverStream<io::Result<Connection>>,
    /// With none.
    pub enrolment: ReceiverStream<io::Result<Stranger>>,
}

/// A connection whose other end is known.
pub struct Connection {
    stream: Guarded<TlsStream<TcpStream>>,
    peer: PeerIdentity,
}

/// A connection whose other end has proven nothing.
pub struct Stranger {
    stream: Timed<TlsStream<TcpStream>>,
    origin: Origin,
    _place: StrangersPlace,
}

impl Connected for Connection {
    type ConnectInfo = PeerIdentity;

    fn connect_info(&self) -> PeerIdentity {
        self.peer.clone()
    }
}

impl Connected for Stranger {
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

impl AsyncRead for Stranger {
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
writes_through!(Stranger);

/// Where connections go once they are through.
struct Ways {
    doors: Doors,
    open: Arc<OpenConnections>,
    strangers: Arc<Strangers>,
    /// Those who wait for this member to hear a leader. They hold a handshake each, which members need, too.
    waiting: Semaphore,
    main: mpsc::Sender<io::Result<Connection>>,
    hosts: mpsc::Sender<io::Result<Connection>>,
    renewal: mpsc::Sender<io::Result<Connection>>,
    enrolment: mpsc::Sender<io::Result<Stranger>>,
}

/// Accepts connections for as long as the stream of the main door is read.
pub fn accept(listener: TcpListener, doors: Doors, open: Arc<OpenConnections>) -> Arrivals {
    let (main, main_arrivals) = mpsc::channel(ACCEPTED_MAX);
    let (hosts, hosts_arrivals) = mpsc::channel(ACCEPTED_MAX);
    let (renewal, renewal_arrivals) = mpsc::channel(ACCEPTED_MAX);
    let (enrolment, enrolment_arrivals) = mpsc::channel(ACCEPTED_MAX);
    let clock = Arc::clone(open.clock());
    let (strangers, waiting) = (Arc::default(), Semaphore::new(open.capacity().handshakes / WAITING_PART));
    let ways = Arc::new(Ways { doors, open, strangers, waiting, main, hosts, renewal, enrolment });
    tokio::spawn(keep_accepting(listener, ways, clock));
    Arrivals {
        main: ReceiverStream::new(main_arrivals),
        hosts: ReceiverStream::new(hosts_arrivals),
        renewal: ReceiverStream::new(renewal_arrivals),
        enrolment: ReceiverStream::new(enrolment_arrivals),
    }
}

async fn keep_accepting(listener: TcpListener, ways: Arc<Ways>, clock: Arc<dyn Clock>) {
    let mut handshakes: Handshakes<AbortHandle> = Handshakes::new(ways.open.capacity().handshakes);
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
            () = ways.main.closed() => return,
        };
        exhaustion.is_over();
        let now = clock.monotonic();
        match handshakes.admit(origin, now, AbortHandle::is_finished) {
            Admission::Free => {}
            Admission::InPlaceOf(oldest) => {
                tracing::info!(?origin, "a handshake gave way to a newer one");
                oldest.abort();
            }
            Admission::Refused => {
                tracing::debug!(?origin, "too many handshakes are under way");
                no_place(stream);
                continue;
            }
        }
        let ways = Arc::clone(&ways);
        let handshake = tokio::spawn(async move { ways.welcome(stream, origin).await });
        handshakes.begin(origin, now, handshake.abort_handle());
    }
}

/// How often in a row there were no descriptors, or no memory for a socket.
#[derive(Default)]
struct Exhaustion {
    number: u32,
}

impl Exhaustion {
    /// How long to wait after an error; not at all where the connection was at fault, which is gone with it.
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
        let length = EXHAUSTED_PAUSE * (1 << self.number.min(EXHAUSTED_DOUBLED_MAX));
        self.number = self.number.saturating_add(1);
        // Members that ran out together don't look again together.
        let spread_ns = u64::try_from(length.as_nanos()).unwrap_or(u64::MAX).max(1);
        Some(length + Duration::from_nanos(clock.monotonic().nanos() % spread_ns))
    }

    /// A connection was accepted.
    fn is_over(&mut self) {
        if self.number > 0 {
            tracing::info!(times = self.number, "connections are accepted again");
        }
        self.number = 0;
    }
}

/// Somebody whose handshake is over.
enum Arrival {
    Main(Connection),
    Hosts(Connection),
    Renewal(Connection),
    Enrolment(Stranger),
}

impl Ways {
    /// One handshake. It is over when the other end is known: what comes after holds up no newcomer, and gives way to none.
    async fn welcome(self: Arc<Self>, stream: TcpStream, origin: Origin) {
        match tokio::time::timeout(HANDSHAKE_TIME_MAX, self.shake(stream, origin)).await {
            Ok(Ok(arrival)) => drop(tokio::spawn(async move { self.hand_on(arrival).await })),
            Ok(Err(error)) => tracing::info!(%error, "a connection was refused"),
            Err(_) => tracing::info!("a handshake took too long"),
        }
    }

    async fn hand_on(&self, arrival: Arrival) {
        let handing = async {
            match arrival {
                Arrival::Main(connection) => drop(self.main.send(Ok(connection)).await),
                Arrival::Hosts(connection) => drop(self.hosts.send(Ok(connection)).await),
                Arrival::Renewal(connection) => drop(self.renewal.send(Ok(connection)).await),
                Arrival::Enrolment(stranger) => drop(self.enrolment.send(Ok(stranger)).await),
            }
        };
        if tokio::time::timeout(HAND_ON_TIME_MAX, handing).await.is_err() {
            tracing::warn!("a connection timed out before it was served, and was closed");
        }
    }

    /// A place for somebody who has proven who it is; one too many is told so, and goes.
    async fn admit(
        &self,
        (mut stream, peer): (TlsStream<TcpStream>, PeerIdentity),
        lasts: Lasts,
    ) -> io::Result<Connection> {
        if peer.id.role != Role::Coordinator
            && let Ok(_waiting) = self.waiting.try_acquire()
        {
            self.open.is_in_contact(CONTACT_TIME_MAX).await;
        }
        match self.open.admit(peer.clone(), lasts) {
            Ok(place) => Ok(Connection { stream: place.guard(stream), peer }),
            Err(turned_away) => {
                tracing::warn!(peer = %peer.id, %turned_away, "a connection was refused");
                goodbye::say(&mut stream, &turned_away.to_string()).await.ok();
                Err(io::Error::other(turned_away))
            }
        }
    }

    async fn shake(&self, stream: TcpStream, origin: Origin) -> io::Result<Arrival> {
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
                let known = known(start.into_stream(Arc::clone(&desk.renewal)).await?)?;
                self.admit(known, Lasts::InGrace).await.map(Arrival::Renewal)
            }
            Some(desk) if names(ENROLMENT_ALPN) => {
                let place = self.strangers.take(origin);
                let Some(place) = place else { return turned_away(start.io) };
                let stream = start.into_stream(Arc::clone(&desk.enrolment)).await?;
                let stream = Timed::new(stream, STRANGER_TIME_MAX);
                Ok(Arrival::Enrolment(Stranger { stream, origin, _place: place }))
            }
            _ if names(ALPN) => {
                if !names(RESERVED_ALPN) && !self.open.has_room(Kind::Hosts) {
                    return turned_away(start.io);
                }
                let known = known(start.into_stream(Arc::clone(&self.doors.main)).await?)?;
                let connection = self.admit(known, Lasts::WhileCertified).await?;
                Ok(match connection.peer.id.role {
                    Role::Coordinator | Role::Operator => Arrival::Main(connection),
                    Role::Agent | Role::Depot | Role::Issuer => Arrival::Hosts(connection),
                })
            }
            _ => Err(io::Error::other("the client uses an unsupported protocol")),
        }
    }
}

/// Tells a client before its handshake that there is no place for it.
fn turned_away<T>(stream: TcpStream) -> io::Result<T> {
    no_place(stream);
    Err(io::Error::other("the connection limit is reached"))
}

/// Says the one word that TLS has for a handshake which ends for no fault of the client's, and closes. It may be lost;
/// whoever hears nothing has not been let in either.
fn no_place(stream: TcpStream) {
    // A socket that is new has room for seven bytes; nobody waits for more.
    let said = stream.into_std().and_then(|mut stream| stream.write_all(&NO_PLACE));
    if let Err(error) = said {
        tracing::debug!(%error, "a client was turned away without a word");
    }
}

/// Who is at the other end of a stream whose handshake a verifier has passed.
fn known(stream: TlsStream<TcpStream>) -> io::Result<(TlsStream<TcpStream>, PeerIdentity)> {
    let (_, session) = stream.get_ref();
    let peer = PeerIdentity::of_connection(session.peer_certificates().unwrap_or_default());
    peer.map(|peer| (stream, peer)).map_err(io::Error::other)
}

#[cfg(test)]
mod tests;
