//! Connects to another process of the cluster over mutual TLS.
//!
//! A connection to a specific member succeeds only if the peer authenticates as that member, not just as any member. So
//! one member's key can't be used to impersonate another.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use rustls::{AlertDescription, ClientConfig};
use strongroom_platform::tls::config::SERVER_NAME;
use strongroom_platform::tls::{PeerIdentity, Role, SpiffeId, SubjectId};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint, Uri};
use tower::service_fn;

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::ConnectionLimitReached as NoPlace;

/// The timeout for connecting, including the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval between keep-alive pings on an idle connection, and the timeout for the reply.
pub type KeepAlive = (Duration, Duration);
/// Fast keep-alive settings, which detect a dead peer quickly. Used by members, and by clients that wait for a leader.
pub const OF_A_MEMBER: KeepAlive = (Duration::from_secs(2), Duration::from_secs(5));
/// Slow keep-alive settings, for clients that need not detect a dead peer quickly. Pings are infrequent because ten
/// thousand clients may ping the same member.
const SLOW_KEEP_ALIVE: KeepAlive = (Duration::from_secs(10), Duration::from_secs(5));

/// The member aborted the handshake because it has no free connection slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the member has reached its connection limit: try another member, or retry later")]
pub struct ConnectionLimitReached;

/// A failed connection attempt.
#[derive(Debug, thiserror::Error)]
pub enum DialError {
    /// The address is invalid.
    #[error("not an address: {address}")]
    Address {
        /// The address.
        address: String,
    },
    /// The connection attempt timed out.
    #[error("{address} does not answer")]
    Silent {
        /// The address.
        address: String,
    },
    /// The peer is unreachable, or has the wrong identity.
    #[error("no connection to {address}")]
    Connect {
        /// The address.
        address: String,
        /// The cause.
        #[source]
        source: tonic::transport::Error,
    },
}

/// Connects to `host:port`.
pub async fn dial(address: &str, tls: Arc<ClientConfig>) -> Result<Channel, DialError> {
    dial_as(address, SLOW_KEEP_ALIVE, move |to| connect(to, Arc::clone(&tls))).await
}

/// Connects to a specific member at `host:port`, and rejects any other peer at that address.
pub async fn dial_member(member: SubjectId, address: &str, tls: Arc<ClientConfig>) -> Result<Channel, DialError> {
    let connect = move |to| {
        let tls = Arc::clone(&tls);
        async move { connect_to(member, to, tls).await.map(|(stream, _)| TokioIo::new(stream)) }
    };
    dial_as(address, OF_A_MEMBER, connect).await
}

/// The peer is not the expected member.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected member {expected}, but {found} answered")]
struct WrongMember {
    found: SpiffeId,
    expected: SubjectId,
}

/// Opens a TLS stream to a specific member, and returns it with the peer's verified identity.
pub async fn connect_to(
    member: SubjectId,
    address: String,
    tls: Arc<ClientConfig>,
) -> io::Result<(TlsStream<TcpStream>, PeerIdentity)> {
    let stream = connect(address, tls).await?.into_inner();
    let certificates = stream.get_ref().1.peer_certificates().unwrap_or_default();
    let peer = PeerIdentity::of_connection(certificates).map_err(io::Error::other)?;
    // The TLS verifier has already checked the region and the trust domain. Comparing the subject id is enough to
    // identify the member, because subject ids are never reused.
    if peer.id.role != Role::Coordinator || peer.id.subject != member {
        return Err(io::Error::other(WrongMember { found: peer.id, expected: member }));
    }
    Ok((stream, peer))
}

/// Creates a gRPC channel to `address`, calling `connect` to open each underlying stream.
pub async fn dial_through<C, F, S>(address: &str, connect: C) -> Result<Channel, DialError>
where
    C: Fn(String) -> F + Send + 'static,
    F: Future<Output = io::Result<TokioIo<S>>> + Send + 'static,
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    dial_as(address, OF_A_MEMBER, connect).await
}

/// Like [`dial_through`], with the given keep-alive settings.
pub async fn dial_as<C, F, S>(address: &str, keep_alive: KeepAlive, connect: C) -> Result<Channel, DialError>
where
    C: Fn(String) -> F + Send + 'static,
    F: Future<Output = io::Result<TokioIo<S>>> + Send + 'static,
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let endpoint = Endpoint::from_shared(format!("http://{address}"));
    let endpoint = endpoint.map_err(|_| DialError::Address { address: address.to_owned() })?;
    let endpoint = endpoint
        .tcp_nodelay(true)
        .http2_adaptive_window(true)
        .http2_keep_alive_interval(keep_alive.0)
        .keep_alive_timeout(keep_alive.1)
        .keep_alive_while_idle(true);
    let address = address.to_owned();
    let to = address.clone();
    let connector = service_fn(move |_: Uri| connect(to.clone()));
    let connected = tokio::time::timeout(CONNECT_TIMEOUT, endpoint.connect_with_connector(connector)).await;
    match connected {
        Ok(connected) => connected.map_err(|source| DialError::Connect { address, source }),
        Err(_) => Err(DialError::Silent { address }),
    }
}

/// Opens a mutually authenticated TLS stream to `host:port`.
pub async fn connect(address: String, tls: Arc<ClientConfig>) -> io::Result<TokioIo<TlsStream<TcpStream>>> {
    let stream = TcpStream::connect(&address).await?;
    stream.set_nodelay(true)?;
    let name = ServerName::try_from(SERVER_NAME).map_err(io::Error::other)?;
    let connected = TlsConnector::from(tls).connect(name, stream).await;
    connected.map(TokioIo::new).map_err(|error| {
        if is_connection_limit_alert(&error) { io::Error::other(ConnectionLimitReached) } else { error }
    })
}

/// Whether the peer aborted the handshake with the TLS alert that signals [`ConnectionLimitReached`].
fn is_connection_limit_alert(error: &io::Error) -> bool {
    let tls = error.get_ref().and_then(|error| error.downcast_ref::<rustls::Error>());
    matches!(tls, Some(rustls::Error::AlertReceived(AlertDescription::UserCanceled)))
}
