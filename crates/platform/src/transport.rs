//! Connections between hosts, over which one end brings the other more than a message.
//!
//! ```text
//!   Dialer ──┬─ QUIC ─────────────────────────────────┬──► Listener
//!            └─ TLS over TCP, where UDP does not pass ─┘
//!                 either way a Connection: bytes both ways, in order, between ends that are proven
//! ```
//!
//! Owns sockets, windows, and the limits on those who have proven nothing yet. It knows nothing of what the bytes mean,
//! and closes no connection for what was said on it. One connection carries one stream each way: whoever wants several
//! side by side opens as many connections, and each has a window and a congestion controller of its own.
//!
//! **Windows.** How much a peer may have on the way depends on how far away it is: as much as 1 Gbit/s brings in one round
//! trip, within [`WINDOW_BYTES`]. More than that only fills buffers, and a datagram that finds one full is lost. All windows
//! of a listener come out of [`WINDOWS_BYTES`]. Data before the end of a handshake (0-RTT) is never taken: it could be replayed.
//!
//! **Migration.** An agent's connection follows it to another address, since hosts stand behind NATs that forget. Anybody else
//! has to prove anew who it is.

mod dialer;
mod handshakes;
mod listener;
mod origin;
mod quic;
mod seats;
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

/// What may be on its way to an end that does not read, for a near peer and for one that is 100 ms away.
pub const WINDOW_BYTES: (u32, u32) = (1_250_000, 12_500_000);
/// What a listener shares among those who are connected.
pub const WINDOWS_BYTES: u32 = 256 << 20;

/// How long it may take until both ends are proven and the first byte has come.
const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(10);

/// After how long without a sign of life a connection is given up.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// How often a silent one is asked for it.
const ALIVE_EVERY: Duration = Duration::from_secs(8);

/// Bytes that come in.
pub type Incoming = Box<dyn AsyncRead + Send + Unpin>;
/// Bytes that go out.
pub type Outgoing = Box<dyn AsyncWrite + Send + Unpin>;

/// By which way a connection goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// QUIC.
    Quic,
    /// TLS over TCP.
    Tcp,
    /// Within this process.
    Memory,
}

/// A connection whose ends are proven.
pub struct Connection {
    /// Who is at the other end.
    pub peer: PeerIdentity,
    /// By which way it goes.
    pub way: Way,
    /// What the other end says.
    pub incoming: Incoming,
    /// What is said to the other end.
    pub outgoing: Outgoing,
}

impl Connection {
    /// Two ends within this process, with room for so many bytes each way. Each sees who the other one is said to be.
    pub fn pair((one, other): (PeerIdentity, PeerIdentity), room: usize) -> (Self, Self) {
        let (a, b) = tokio::io::duplex(room);
        let end = |peer, stream| {
            let (incoming, outgoing) = tokio::io::split(stream);
            Self { peer, way: Way::Memory, incoming: Box::new(incoming), outgoing: Box::new(outgoing) }
        };
        (end(other, a), end(one, b))
    }
}

/// Ends a connection after what was written last: waits until the other end has closed it too, as long as that takes no
/// longer than a handshake. Closed at once, it might take with it what the other end has not read.
pub async fn close_in_order(mut incoming: Incoming, mut outgoing: Outgoing) {
    let closing = async {
        outgoing.shutdown().await?;
        tokio::io::copy(&mut incoming, &mut tokio::io::sink()).await
    };
    drop(tokio::time::timeout(HANDSHAKE_TIME_MAX, closing).await);
}

/// Lets a connection over TCP end as soon as one over QUIC when its other end is gone without a word.
fn ready_tcp(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    sockopt::set_socket_keepalive(stream, true)?;
    sockopt::set_tcp_keepidle(stream, ALIVE_EVERY)?;
    sockopt::set_tcp_keepintvl(stream, ALIVE_EVERY)?;
    #[cfg(target_os = "linux")]
    sockopt::set_tcp_user_timeout(stream, u32::try_from(SILENCE_MAX.as_millis()).unwrap_or(u32::MAX))?;
    Ok(())
}

/// The other end has not proven to be anybody.
fn unproven(error: PeerRefused) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, error)
}
