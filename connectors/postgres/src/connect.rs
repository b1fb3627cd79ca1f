//! Connects to a server by trying each address, and for each address the transports that the URL allows.
//!
//! ```text
//!   address ──► transport ──► socket ──► TLS ──► login ──► session
//!      ▲         ▲                        │        │ the server's rules reject this transport
//!      │         └─── next transport ◄────┴────────┘
//!      └────── no server, or one that does not accept connections now
//! ```
//!
//! A failed login ends the search, as in PostgreSQL's own clients: the password is not retried over another transport
//! or sent to the next server.

use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;
use tokio::runtime::Runtime;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Connection, Error};

use super::driver::Refusal;
use super::endpoint::Endpoint;
use super::failure::{Side, failed, insecure};
use super::route::{Address, Route};
use super::socket::{AsItIs, NoSocket, Socket, Tail};
use super::tls::{TlsError, Way};

/// The client library's end of a stream.
pub(super) type Link = Connection<Socket, Socket>;

/// A connection that stands.
pub(super) struct Reached {
    pub(super) client: Client,
    pub(super) link: Link,
    /// The last bytes that came.
    pub(super) tail: Tail,
    pub(super) route: Route,
}

/// Connects to an address.
pub(super) fn reach(runtime: &Runtime, endpoint: &Endpoint, address: &Address) -> Result<Reached, NotReached> {
    let reached = reach_address(runtime, endpoint, address);
    reached.map_err(|unreached| NotReached {
        is_final: unreached.is_final(),
        refusal: unreached.refusal(&endpoint.to_string()),
    })
}

/// Why an address led to no session.
pub(super) struct NotReached {
    pub(super) refusal: Refusal,
    /// Whether a server refused the login, so that no further address is tried.
    pub(super) is_final: bool,
}

/// Tries the ways to one address, of which there is always one.
fn reach_address(runtime: &Runtime, endpoint: &Endpoint, address: &Address) -> Result<Reached, Unreached> {
    let mut shut = None;
    for way in endpoint.tls().ways(address) {
        let attempt = attempt(endpoint, address, *way, shut.as_ref());
        let attempt = runtime.block_on(async { tokio::time::timeout(endpoint.connect_wait(), attempt).await });
        match attempt.unwrap_or(Err(Unreached::Late)) {
            Ok(reached) => return Ok(reached),
            Err(unreached) if unreached.is_shut() => _ = shut.get_or_insert(unreached),
            // This way led further than one that is shut, and so says more.
            Err(unreached) => return Err(unreached),
        }
    }
    Err(shut.unwrap_or(Unreached::Late))
}

/// Tries one way; `shut` is why the one before it led nowhere.
async fn attempt(
    endpoint: &Endpoint,
    address: &Address,
    way: Way,
    shut: Option<&Unreached>,
) -> Result<Reached, Unreached> {
    let tail = Tail::default();
    let socket = Socket::connect(address, way, endpoint, tail.clone()).await?;
    let is_encrypted = socket.is_encrypted();
    let is_exposed = !is_encrypted && !socket.is_within();
    let exposed = is_exposed.then(|| why_in_the_clear(way, shut));
    let route = Route { address: socket.address().clone(), is_encrypted, exposed };
    match endpoint.config(address).connect_raw(socket, AsItIs).await {
        Ok((client, link)) => Ok(Reached { client, link, tail, route }),
        Err(error) => match TlsError::of_silence(&error).filter(|_| is_encrypted && tail.is_empty()) {
            Some(broken) => Err(Unreached::Tls(broken)),
            None => Err(Unreached::Server(error)),
        },
    }
}

/// Why one way led to no session.
enum Unreached {
    Io(std::io::Error),
    Tls(TlsError),
    Server(Error),
    Late,
}

impl Unreached {
    /// Whether it is this way that is shut, so that another may be open: there is no TLS that both ends speak, or the
    /// server's rules refuse the login with TLS, or without. What is wrong at this end is no reason to do without TLS:
    /// it can be mended.
    fn is_shut(&self) -> bool {
        match self {
            Self::Tls(error) => error.is_of_peer(),
            Self::Server(error) => error.code() == Some(&SqlState::INVALID_AUTHORIZATION_SPECIFICATION),
            Self::Io(_) | Self::Late => false,
        }
    }

    /// Whether a server has answered, and wants no such login.
    fn is_final(&self) -> bool {
        matches!(self, Self::Server(error) if error.code().is_some_and(|code| *code != SqlState::CANNOT_CONNECT_NOW))
    }

    fn refusal(self, subject: &str) -> Refusal {
        match self {
            Self::Io(error) => unreachable(subject, "the server can't be reached", Some(error)).into(),
            Self::Tls(error) => insecure(subject, error).into(),
            Self::Server(error) => {
                let state = error.code().cloned();
                Refusal { state, error: failed(Side::Connect, subject, error) }
            }
            Self::Late => unreachable(subject, "the server did not answer in time", None).into(),
        }
    }
}

impl From<NoSocket> for Unreached {
    fn from(error: NoSocket) -> Self {
        match error {
            NoSocket::Io(error) => Self::Io(error),
            NoSocket::Tls(error) => Self::Tls(error),
        }
    }
}

/// Why a connection has no TLS that might have had it.
fn why_in_the_clear(way: Way, shut: Option<&Unreached>) -> String {
    match shut {
        Some(Unreached::Tls(error)) => format!("TLS failed ({})", error.told()),
        Some(_) => "the server rejects this login over TLS".to_owned(),
        None if way == Way::TlsIfOffered => "the server does not support TLS".to_owned(),
        None => "the URL does not request TLS".to_owned(),
    }
}

/// A server that can't be reached.
pub(super) fn unreachable(subject: &str, message: &str, error: Option<std::io::Error>) -> SourceError {
    SourceError::Engine {
        code: Code::SourceUnreachable,
        subject: subject.into(),
        message: message.into(),
        source: error.map(|error| Box::new(error) as Box<dyn std::error::Error + Send + Sync>),
    }
}
