//! The stream under a connection: TCP with or without TLS, or a Unix socket.
//!
//! The client library does not expose the completion tag of `COPY … TO STDOUT`, which gives the number of rows sent.
//! The tag is among the last bytes of the response, so the stream keeps the last bytes that it read, after decryption.
//!
//! TLS is negotiated before the client library gets the stream (`AsItIs`), so the connector knows which transport was
//! used and why another failed.

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::path::Path;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use rustix::net::sockopt;
use strongroom_platform::tls::foreign::server_end_point;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::{TcpStream, UnixStream};
use tokio_postgres::tls::{ChannelBinding, TlsConnect, TlsStream};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;

use super::endpoint::{Endpoint, TcpSettings};
use super::route::Address;
use super::tls::{TlsError, TlsRules, Way};

/// How much of the tail is kept: `CommandComplete` and `ReadyForQuery` take 40 bytes at most.
const TAIL_BYTES: usize = 64;

/// `SSLRequest`: the length of the message, and the number that stands in the place of a protocol's version.
const TLS_REQUEST: [u8; 8] = [0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f];

/// The last bytes that came from the server.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tail(Arc<Mutex<Vec<u8>>>);

impl Tail {
    fn push(&self, bytes: &[u8]) {
        let mut tail = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if bytes.len() >= TAIL_BYTES {
            tail.clear();
        }
        let start = bytes.len().saturating_sub(TAIL_BYTES);
        tail.extend_from_slice(bytes.get(start..).unwrap_or_default());
        let excess = tail.len().saturating_sub(TAIL_BYTES);
        tail.drain(..excess);
    }

    /// Whether nothing came yet.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).is_empty()
    }

    /// The process id in `BackendKeyData`, which a server sends just before it is ready for the first query.
    pub(crate) fn announced_pid(&self) -> Option<i32> {
        let tail = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let at = memchr::memmem::rfind(&tail, b"K\0\0\0\x0c")?;
        Some(i32::from_be_bytes(*tail.get(at + 5..)?.first_chunk()?))
    }

    /// The row count of the `COPY` whose end was the last thing read, if it was.
    pub(crate) fn copied_rows(&self) -> Option<u64> {
        let tail = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut rest = tail.as_slice();
        // The library closes the statement in the same breath, so its answer may follow the tag's.
        while let Some(before) = rest.len().checked_sub(6).and_then(|at| without(rest, at, b"Z\0\0\0\x05")) {
            rest = before.strip_suffix(b"3\0\0\0\x04").unwrap_or(before);
        }
        let rest = rest.strip_suffix(b"\0").filter(|rest| rest.len() + 1 < tail.len())?;
        let digits = rest.len() - rest.iter().rev().take_while(|byte| byte.is_ascii_digit()).count();
        let (head, count) = rest.split_at_checked(digits)?;
        head.ends_with(b"COPY ").then(|| std::str::from_utf8(count).ok()?.parse().ok())?
    }
}

/// What stands before `at`, if a message with this head begins there.
fn without<'a>(bytes: &'a [u8], at: usize, head: &[u8]) -> Option<&'a [u8]> {
    let (before, message) = bytes.split_at_checked(at)?;
    message.starts_with(head).then_some(before)
}

/// Why there is no stream.
pub(crate) enum NoSocket {
    /// The server can't be reached.
    Io(io::Error),
    /// It can, and not as securely as it must be.
    Tls(TlsError),
}

impl From<io::Error> for NoSocket {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// A connected stream.
pub(crate) struct Socket {
    stream: Box<dyn Stream>,
    tail: Tail,
    address: Address,
    is_encrypted: bool,
    is_within: bool,
    /// What a password's proof is bound to.
    end_point: Option<Vec<u8>>,
}

impl Socket {
    /// Connects in one way; must run inside a runtime.
    pub(crate) async fn connect(
        address: &Address,
        way: Way,
        endpoint: &Endpoint,
        tail: Tail,
    ) -> Result<Self, NoSocket> {
        let (host, mut stream) = match address {
            Address::Tcp { host, ip, port } => (host, connect_tcp(host, *ip, *port, endpoint.connect_wait()).await?),
            Address::Unix(folder, port) => {
                let stream = UnixStream::connect(Path::new(folder).join(format!(".s.PGSQL.{port}"))).await?;
                return Ok(Self::clear(stream, address.clone(), true, tail));
            }
        };
        configure(&stream, endpoint.tcp())?;
        let peer = stream.peer_addr()?;
        let (address, is_within) = (address.found_at(peer), is_within(peer.ip(), stream.local_addr()?.ip()));
        if way == Way::Clear || !has_tls(&mut stream, way).await? {
            return Ok(Self::clear(stream, address, is_within, tail));
        }
        let (stream, binding) = secure(stream, host, endpoint.tls()).await.map_err(NoSocket::Tls)?;
        Ok(Self { stream, tail, address, is_encrypted: true, is_within, end_point: binding })
    }

    fn clear(stream: impl Stream + 'static, address: Address, is_within: bool, tail: Tail) -> Self {
        Self { stream: Box::new(stream), tail, address, is_encrypted: false, is_within, end_point: None }
    }

    /// Where the server answered.
    pub(crate) const fn address(&self) -> &Address {
        &self.address
    }

    /// The hash of the server's certificate, for channel binding.
    pub(crate) fn certificate_hash(&self) -> Option<&[u8]> {
        self.end_point.as_deref()
    }

    /// Whether it has TLS.
    pub(crate) const fn is_encrypted(&self) -> bool {
        self.is_encrypted
    }

    /// Whether both ends are on this machine.
    pub(crate) const fn is_within(&self) -> bool {
        self.is_within
    }
}

/// Connects to the first address of a host that answers. One that says nothing leaves the next ones their share of the
/// time.
async fn connect_tcp(host: &str, ip: Option<IpAddr>, port: u16, wait: Duration) -> io::Result<TcpStream> {
    let addresses: Vec<SocketAddr> = match ip {
        Some(ip) => vec![SocketAddr::new(ip, port)],
        None => (host, port).to_socket_addrs()?.collect(),
    };
    let share = wait / u32::try_from(addresses.len() + 1).unwrap_or(u32::MAX);
    let mut last = io::Error::new(io::ErrorKind::NotFound, "the host name has no address");
    for address in addresses {
        let connected = tokio::time::timeout(share, TcpStream::connect(address)).await;
        match connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
            Ok(stream) => return Ok(stream),
            Err(error) => last = error,
        }
    }
    Err(last)
}

fn configure(stream: &TcpStream, settings: TcpSettings) -> io::Result<()> {
    stream.set_nodelay(true)?;
    sockopt::set_socket_keepalive(stream, !settings.has_no_keepalives)?;
    settings.idle.map(|idle| sockopt::set_tcp_keepidle(stream, idle)).transpose()?;
    settings.interval.map(|interval| sockopt::set_tcp_keepintvl(stream, interval)).transpose()?;
    settings.count.map(|count| sockopt::set_tcp_keepcnt(stream, count)).transpose()?;
    settings.user_timeout_ms.map(|timeout| sockopt::set_tcp_user_timeout(stream, timeout)).transpose()?;
    Ok(())
}

/// Whether what goes from one address to the other stays on this machine.
fn is_within(peer: IpAddr, own: IpAddr) -> bool {
    peer.to_canonical().is_loopback() || peer == own
}

/// Asks the server for TLS. Nothing but its answer is read in the clear, so nobody can slip in words before the handshake.
async fn has_tls(stream: &mut TcpStream, way: Way) -> Result<bool, NoSocket> {
    stream.write_all(&TLS_REQUEST).await?;
    match stream.read_u8().await? {
        b'S' => Ok(true),
        b'N' if way == Way::TlsIfOffered => Ok(false),
        _ => Err(NoSocket::Tls(TlsError::NotOffered)),
    }
}

/// Shakes hands, and returns the stream with the hash of the server's certificate.
async fn secure(
    stream: TcpStream,
    host: &str,
    rules: &TlsRules,
) -> Result<(Box<dyn Stream>, Option<Vec<u8>>), TlsError> {
    let name = ServerName::try_from(host.trim_end_matches('.').to_owned());
    let name = name.map_err(|_| TlsError::Host { host: host.to_owned() })?;
    let connector = TlsConnector::from(rules.client_config()?);
    let stream = connector.connect(name, stream).await.map_err(TlsError::of_handshake)?;
    let shown = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
    let end_point = shown.and_then(|certificate| server_end_point(certificate));
    Ok((Box::new(stream), end_point))
}

impl AsyncRead for Socket {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let before = buf.filled().len();
        let done = Pin::new(&mut this.stream).poll_read(cx, buf);
        if let Poll::Ready(Ok(())) = &done {
            this.tail.push(buf.filled().get(before..).unwrap_or_default());
        }
        done
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().stream).poll_write(cx, buf)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(cx)
    }
}

impl TlsStream for Socket {
    fn channel_binding(&self) -> ChannelBinding {
        self.end_point.clone().map_or_else(ChannelBinding::none, ChannelBinding::tls_server_end_point)
    }
}

/// The handshake that the client library is given: none, since the stream has had its own, if it was to have one.
pub(crate) struct AsItIs;

impl TlsConnect<Socket> for AsItIs {
    type Stream = Socket;
    type Error = Infallible;
    type Future = Ready<Result<Socket, Infallible>>;

    fn connect(self, stream: Socket) -> Self::Future {
        ready(Ok(stream))
    }
}

#[cfg(test)]
mod tests {
    use super::{Tail, is_within};

    fn tail(pieces: &[&[u8]]) -> Option<u64> {
        let tail = Tail::default();
        for piece in pieces {
            tail.push(piece);
        }
        tail.copied_rows()
    }

    #[test]
    fn the_row_count_is_found_however_the_answer_was_cut() {
        let end: &[u8] = b"c\0\0\0\x04C\0\0\0\x0dCOPY 1200\0Z\0\0\0\x05T";
        assert_eq!(tail(&[end]), Some(1200));
        assert_eq!(tail(&[&[b'x'; 200], end]), Some(1200));
        assert_eq!(tail(&[end, b"3\0\0\0\x04Z\0\0\0\x05T"]), Some(1200));
        for cut in 0..end.len() {
            assert_eq!(tail(&[&[b'1'; 70], &end[..cut], &end[cut..]]), Some(1200), "{cut}");
        }
    }

    #[test]
    fn anything_else_at_the_end_is_no_count() {
        assert_eq!(tail(&[b""]), None);
        assert_eq!(tail(&[b"C\0\0\0\x0dSELECT 12\0Z\0\0\0\x05T"]), None);
        assert_eq!(tail(&[b"C\0\0\0\x0dCOPY 12\0"]), None);
        assert_eq!(tail(&[b"C\0\0\0\x0dCOPY \0Z\0\0\0\x05T"]), None);
    }

    #[test]
    fn only_this_machine_is_within_it() {
        for (peer, own, within) in [
            ("127.0.0.1", "127.0.0.1", true),
            ("::ffff:127.0.0.2", "::ffff:127.0.0.1", true),
            ("::1", "::1", true),
            ("192.0.2.7", "192.0.2.7", true),
            ("192.0.2.8", "192.0.2.7", false),
            ("2001:db8::1", "2001:db8::2", false),
        ] {
            assert_eq!(is_within(peer.parse().unwrap(), own.parse().unwrap()), within, "{peer}");
        }
    }
}
