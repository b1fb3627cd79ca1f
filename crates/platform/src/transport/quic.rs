//! QUIC, as Strongroom speaks it.
//!
//! Owns its parameters, and the sockets below: large buffers, since a datagram that finds none is lost, and each loss
//! costs a round trip and half of the speed.

use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use aws_lc_rs::hmac;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use quinn::congestion::BbrConfig;
use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use quinn::{
    AckFrequencyConfig, EndpointConfig, MtuDiscoveryConfig, RecvStream, SendStream, TokioRuntime, TransportConfig,
    VarInt,
};
use quinn_proto::HashedConnectionIdGenerator;
use rustix::net::sockopt;
use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use zeroize::{Zeroize, ZeroizeOnDrop};

use super::seats::WINDOW_BYTES_MIN;
use super::{ALIVE_EVERY, Connection, Incoming, SILENCE_MAX, WINDOW_BYTES, Way, unproven};
use crate::tls::PeerIdentity;

/// What a socket is to hold: some 30 ms of 1 Gbit/s.
pub const SOCKET_BUFFER_BYTES: usize = 4 << 20;

/// 1 Gbit/s.
const BYTES_PER_US: u128 = 125;
/// How many packets of a client its server answers at once: each answer costs both as much as a packet.
const PACKETS_AN_ANSWER: u32 = 10;
/// How long an answer waits for that many. A window that losses keep small has fewer, and this is added to its round trip.
const ANSWER_DELAY_MAX: Duration = Duration::from_millis(5);
/// The longest datagram, where a route has jumbo frames. `quinn` hands ten at once to the system, which takes 65,507 bytes in
/// one call: a longer one passes as a probe, and then all data is lost without a word.
const DATAGRAM_BYTES_MAX: u16 = 6_500;
/// What IPv6 and UDP put before it.
const HEADER_BYTES: u32 = 48;
/// Handshakes that wait to be looked at, and bytes that they may have sent by then.
const WAITING_MAX: usize = 256;
const WAITING_BYTES_MAX: u64 = 16 * 1024;

/// The buffers for receiving and sending that the system gives a socket which asks for [`SOCKET_BUFFER_BYTES`].
pub fn socket_buffers() -> io::Result<(usize, usize)> {
    buffers(&bind(SocketAddr::from(([127, 0, 0, 1], 0)))?)
}

/// The same for a process without privileges, whichever this one has.
pub fn socket_buffers_of_services() -> io::Result<(usize, usize)> {
    let socket = UdpSocket::bind(SocketAddr::from(([127, 0, 0, 1], 0)))?;
    sockopt::set_socket_recv_buffer_size(&socket, SOCKET_BUFFER_BYTES)?;
    sockopt::set_socket_send_buffer_size(&socket, SOCKET_BUFFER_BYTES)?;
    buffers(&socket)
}

fn buffers(socket: &UdpSocket) -> io::Result<(usize, usize)> {
    Ok((sockopt::socket_recv_buffer_size(socket)?, sockopt::socket_send_buffer_size(socket)?))
}

fn bind(address: SocketAddr) -> io::Result<UdpSocket> {
    let socket = UdpSocket::bind(address)?;
    // Beyond what all may have, only with the right to administer networks.
    if sockopt::set_socket_recv_buffer_size_force(&socket, SOCKET_BUFFER_BYTES).is_err() {
        sockopt::set_socket_recv_buffer_size(&socket, SOCKET_BUFFER_BYTES)?;
    }
    if sockopt::set_socket_send_buffer_size_force(&socket, SOCKET_BUFFER_BYTES).is_err() {
        sockopt::set_socket_send_buffer_size(&socket, SOCKET_BUFFER_BYTES)?;
    }
    Ok(socket)
}

/// What a listener shares with the one that takes its place after a crash. Whoever speaks to the one that is gone is told by
/// the next that the connection is over (RFC 9000 §10.3), and need not wait until silence has lasted too long.
#[derive(Zeroize, ZeroizeOnDrop)]
pub struct ResetSecret([u8; 32]);

impl ResetSecret {
    /// A secret that is the same in each life of the process, and known to nobody else.
    pub const fn new(secret: [u8; 32]) -> Self {
        Self(secret)
    }

    fn config(&self) -> EndpointConfig {
        // The first bytes of a keyed hash: what connections are called tells nothing of the secret.
        let key = hmac::Key::new(hmac::HMAC_SHA256, &self.0);
        let ids = hmac::sign(&key, b"ids").as_ref().iter().take(8).fold(0, |ids, byte| ids << 8 | u64::from(*byte));
        let mut config = EndpointConfig::new(Arc::new(key));
        config.cid_generator(move || Box::new(HashedConnectionIdGenerator::from_key(ids)));
        config
    }
}

/// A socket at an address for connections that go out.
pub(super) fn outward(address: SocketAddr) -> io::Result<quinn::Endpoint> {
    quinn::Endpoint::new(EndpointConfig::default(), None, bind(address)?, Arc::new(TokioRuntime))
}

/// A socket at an address that takes connections.
pub(super) fn inward(
    address: SocketAddr,
    server: quinn::ServerConfig,
    secret: &ResetSecret,
) -> io::Result<quinn::Endpoint> {
    let mut config = secret.config();
    config.max_udp_payload_size(DATAGRAM_BYTES_MAX).map_err(io::Error::other)?;
    quinn::Endpoint::new(config, Some(server), bind(address)?, Arc::new(TokioRuntime))
}

fn transport() -> TransportConfig {
    let mut transport = TransportConfig::default();
    transport
        .max_concurrent_bidi_streams(VarInt::from_u32(1))
        .max_concurrent_uni_streams(VarInt::from_u32(0))
        .datagram_receive_buffer_size(None)
        .stream_receive_window(VarInt::from_u32(WINDOW_BYTES.1))
        .receive_window(VarInt::from_u32(WINDOW_BYTES.0))
        .send_window(WINDOW_BYTES.1.into())
        .max_idle_timeout(SILENCE_MAX.try_into().ok());
    transport
}

/// What a peer should be let have on the way, by its distance.
pub(super) fn window_wanted(of: &quinn::Connection) -> u32 {
    let far = of.rtt().as_micros().saturating_mul(BYTES_PER_US);
    u32::try_from(far).unwrap_or(u32::MAX).clamp(WINDOW_BYTES.0, WINDOW_BYTES.1)
}

/// What a server needs, from its TLS.
pub(super) fn server(tls: rustls::ServerConfig) -> io::Result<quinn::ServerConfig> {
    let crypto = QuicServerConfig::try_from(tls).map_err(io::Error::other)?;
    let mut config = quinn::ServerConfig::with_crypto(Arc::new(crypto));
    let mut transport = transport();
    transport.receive_window(VarInt::from_u32(WINDOW_BYTES_MIN));
    config
        .transport_config(Arc::new(transport))
        .max_incoming(WAITING_MAX)
        .incoming_buffer_size(WAITING_BYTES_MAX)
        .incoming_buffer_size_total(WAITING_BYTES_MAX * WAITING_MAX as u64);
    Ok(config)
}

/// What a client needs, from its TLS.
pub(super) fn client(tls: rustls::ClientConfig) -> io::Result<quinn::ClientConfig> {
    let crypto = QuicClientConfig::try_from(tls).map_err(io::Error::other)?;
    let mut config = quinn::ClientConfig::new(Arc::new(crypto));
    config.transport_config(Arc::new(outgoing()));
    Ok(config)
}

/// The same for a route whose first link takes packets of `mtu` bytes, by BBR or by CUBIC.
pub(super) fn for_route(mut client: quinn::ClientConfig, mtu: u32, is_bbr: bool) -> quinn::ClientConfig {
    let mut transport = outgoing();
    if is_bbr {
        transport.congestion_controller_factory(Arc::new(BbrConfig::default()));
    }
    // Elsewhere the search for the path's limit (RFC 8899) would only take longer.
    if mtu >= u32::from(DATAGRAM_BYTES_MAX) + HEADER_BYTES {
        let mut search = MtuDiscoveryConfig::default();
        search.upper_bound(DATAGRAM_BYTES_MAX);
        transport.mtu_discovery_config(Some(search));
    }
    client.transport_config(Arc::new(transport));
    client
}

/// The transport of connections that go out.
fn outgoing() -> TransportConfig {
    let (mut transport, mut answers) = (transport(), AckFrequencyConfig::default());
    answers.ack_eliciting_threshold(VarInt::from_u32(PACKETS_AN_ANSWER)).max_ack_delay(Some(ANSWER_DELAY_MAX));
    transport.ack_frequency_config(Some(answers));
    transport.max_concurrent_bidi_streams(VarInt::from_u32(0)).keep_alive_interval(Some(ALIVE_EVERY));
    transport
}

/// Who is at the other end of a connection that stands.
pub(super) fn peer(of: &quinn::Connection) -> io::Result<PeerIdentity> {
    let shown = of.peer_identity().and_then(|shown| shown.downcast::<Vec<CertificateDer<'static>>>().ok());
    PeerIdentity::of_connection(&shown.unwrap_or_default()).map_err(unproven)
}

/// The one stream of a connection.
pub(super) fn connection(peer: PeerIdentity, (send, receive): (SendStream, RecvStream)) -> Connection {
    Connection {
        peer,
        way: Way::Quic,
        incoming: Box::new(receive),
        outgoing: Box::new(Speaking { stream: send, end: End::Open }),
    }
}

/// Hears a peer only while it stays where it is. QUIC settles migration before it knows who has come, so it is refused here.
pub(super) fn without_migration(of: quinn::Connection, incoming: Incoming) -> Incoming {
    Box::new(Staying { address: of.remote_address(), of, incoming })
}

struct Staying {
    of: quinn::Connection,
    address: SocketAddr,
    incoming: Incoming,
}

impl AsyncRead for Staying {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.of.remote_address() != self.address {
            self.of.close(VarInt::from_u32(0), b"only agents migrate");
            return Poll::Ready(Err(io::Error::new(
                io::ErrorKind::ConnectionAborted,
                "the peer's address has changed",
            )));
        }
        Pin::new(&mut self.incoming).poll_read(cx, buffer)
    }
}

/// What is said over QUIC. Its end waits until the other end has all of it: a connection that is dropped before takes with
/// it what is still on the way.
struct Speaking {
    stream: SendStream,
    end: End,
}

enum End {
    /// There may be more to say.
    Open,
    /// The other end does not have everything yet.
    Awaited(BoxFuture<'static, ()>),
    Over,
}

impl AsyncWrite for Speaking {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes).map_err(Into::into)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { stream, end } = &mut *self;
        if matches!(end, End::Open) {
            // One that was broken off has nobody who waits for it.
            drop(stream.finish());
            *end = End::Awaited(stream.stopped().map(drop).boxed());
        }
        if let End::Awaited(heard) = end {
            ready!(heard.poll_unpin(cx));
            *end = End::Over;
        }
        Poll::Ready(Ok(()))
    }
}
