//! Connections for bulk data transfer between hosts.
//!
//! A `Dialer` connects to a `Listener` over QUIC, or with TLS over TCP where UDP is blocked. Either way, the result is
//! a `Connection` between authenticated peers, with one ordered byte stream in each direction. For parallel streams,
//! open several connections. Each has its own flow control and congestion control.
//!
//! This module manages sockets, flow control, and the limits on unauthenticated peers. It does not interpret the data,
//! and never closes a connection because of what the data contains.
//!
//! **Flow control.** A connection's *window* is the amount of data that the peer may have in flight. It is sized to
//! what a 1 Gbit/s link delivers in one round trip to that peer, within the bounds of [`WINDOW_BYTES`]. A larger window
//! would only fill buffers, and a datagram that arrives at a full buffer is lost. The windows of all connections to one
//! listener total at most [`WINDOWS_BYTES`].
//!
//! **Early data** (0-RTT) is never accepted, because an attacker could replay it.
//!
//! **Address changes.** An agent's connection may continue when the agent's address changes, because hosts are behind
//! NATs whose mappings expire. Any other peer whose address changes must reconnect and authenticate again.

mod dialer;
mod handshakes;
mod listener;
mod origin;
mod quic;
mod slots;
#[cfg(test)]
mod tests;

use std::io;
use std::time::Duration;

use rustix::net::sockopt;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::tls::{PeerIdentity, PeerRefused};

pub use dialer::{DialError, Dialer};
pub use handshakes::{Admission, HANDSHAKES_MAX, Handshakes};
pub use listener::Listener;
pub use origin::Origin;
pub use quic::{ResetSecret, SOCKET_BUFFER_BYTES, socket_buffers, socket_buffers_of_services};

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::TransportKind as Way;

/// The smallest and largest receive window. The smallest suits a nearby peer, and the largest a peer with a round-trip
/// time of 100 ms.
pub const WINDOW_BYTES: (u32, u32) = (1_250_000, 12_500_000);
/// The maximum total size of the receive windows of all of a listener's connections.
pub const WINDOWS_BYTES: u32 = 256 << 20;

/// The time limit for authenticating both ends and receiving the first byte.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a connection may be silent before it is closed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval between keep-alive probes on an idle connection.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(8);

/// The receiving half of a connection.
pub type Incoming = Box<dyn AsyncRead + Send + Unpin>;
/// The sending half of a connection.
pub type Outgoing = Box<dyn AsyncWrite + Send + Unpin>;

/// The transport that a connection uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransportKind {
    /// QUIC.
    Quic,
    /// TLS over TCP.
    Tcp,
    /// An in-memory pipe within this process.
    Memory,
}

/// A mutually authenticated connection.
pub struct Connection {
    /// The peer's identity.
    pub peer: PeerIdentity,
    /// The transport in use.
    pub way: TransportKind,
    /// The bytes from the peer.
    pub incoming: Incoming,
    /// The bytes to the peer.
    pub outgoing: Outgoing,
}

impl Connection {
    /// Creates both ends of an in-memory connection that buffers `room` bytes in each direction. The first end belongs
    /// to `one` and has `other` as its peer; the second end is the reverse.
    pub fn pair((one, other): (PeerIdentity, PeerIdentity), room: usize) -> (Self, Self) {
        let (a, b) = tokio::io::duplex(room);
        let end = |peer, stream| {
            let (incoming, outgoing) = tokio::io::split(stream);
            Self { peer, way: TransportKind::Memory, incoming: Box::new(incoming), outgoing: Box::new(outgoing) }
        };
        (end(other, a), end(one, b))
    }
}

/// Closes a connection gracefully: finishes sending, then waits up to the handshake timeout for the peer to close too.
/// An immediate close could discard data that the peer has not read.
pub async fn close_in_order(mut incoming: Incoming, mut outgoing: Outgoing) {
    let closing = async {
        outgoing.shutdown().await?;
        tokio::io::copy(&mut incoming, &mut tokio::io::sink()).await
    };
    drop(tokio::time::timeout(HANDSHAKE_TIMEOUT, closing).await);
}

/// Configures a TCP connection to detect a dead peer as quickly as a QUIC connection does.
fn configure_tcp(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    sockopt::set_socket_keepalive(stream, true)?;
    sockopt::set_tcp_keepidle(stream, KEEP_ALIVE_INTERVAL)?;
    sockopt::set_tcp_keepintvl(stream, KEEP_ALIVE_INTERVAL)?;
    #[cfg(target_os = "linux")]
    sockopt::set_tcp_user_timeout(stream, u32::try_from(IDLE_TIMEOUT.as_millis()).unwrap_or(u32::MAX))?;
    Ok(())
}

/// Converts a peer's authentication failure into an I/O error.
fn unauthenticated(error: PeerRefused) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, error)
}
