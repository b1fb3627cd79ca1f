//! QUIC parameters and sockets.
//!
//! The sockets have large buffers, because a datagram that arrives at a full buffer is lost, and each loss costs a
//! round trip and half of the throughput.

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

use super::slots::WINDOW_BYTES_MIN;
use super::{Connection, IDLE_TIMEOUT, Incoming, KEEP_ALIVE_INTERVAL, TransportKind, WINDOW_BYTES, unauthenticated};
use crate::tls::PeerIdentity;

/// The requested socket buffer size: about 30 ms at 1 Gbit/s.
pub const SOCKET_BUFFER_BYTES: usize = 4 << 20;

/// The throughput for which receive windows are sized: 1 Gbit/s.
const BYTES_PER_US: u128 = 125;
/// The number of client packets per acknowledgement. An acknowledgement costs both sides as much as a data packet.
const PACKETS_PER_ACK: u32 = 10;
/// How long an acknowledgement waits for `PACKETS_PER_ACK` packets. If losses keep the congestion window below that
/// many packets, this delay is added to each round trip.
const ACK_DELAY_MAX: Duration = Duration::from_millis(5);
/// The largest datagram on a route with jumbo frames. `quinn` passes ten datagrams at once to the system, which accepts
/// 65,507 bytes per call. A larger size would still pass MTU discovery, which sends its probes one at a time. Batches
/// of ten would then exceed the limit and be lost silently.
const DATAGRAM_BYTES_MAX: u16 = 6_500;
/// The size of the IPv6 and UDP headers.
const HEADER_BYTES: u32 = 48;
/// Limits on the connection attempts that wait to be accepted, and on the bytes buffered for each.
const WAITING_MAX: usize = 256;
const WAITING_BYTES_MAX: u64 = 16 * 1024;

/// The receive and send buffer sizes that the system grants to a socket that requests [`SOCKET_BUFFER_BYTES`].
pub fn socket_buffers() -> io::Result<(usize, usize)> {
    buffers(&bind(SocketAddr::from(([127, 0, 0, 1], 0)))?)
}

/// Like [`socket_buffers`], but for an unprivileged process, whatever privileges this process has.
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
    // Exceeding the system-wide limit requires `CAP_NET_ADMIN`.
    if sockopt::set_socket_recv_buffer_size_force(&socket, SOCKET_BUFFER_BYTES).is_err() {
        sockopt::set_socket_recv_buffer_size(&socket, SOCKET_BUFFER_BYTES)?;
    }
    if sockopt::set_socket_send_buffer_size_force(&socket, SOCKET_BUFFER_BYTES).is_err() {
        sockopt::set_socket_send_buffer_size(&socket, SOCKET_BUFFER_BYTES)?;
    }
    Ok(socket)
}

/// The stateless reset secret, which a listener keeps across restarts. After a crash, the new listener can then reset
/// the crashed listener's connections (RFC 9000 §10.3), so that peers need not wait for the idle timeout.
#[derive(Zeroize, ZeroizeOnDrop)]
pub struct ResetSecret([u8; 32]);

impl ResetSecret {
    /// Wraps a secret, which must be the same after each restart of the process and known to no other party.
    pub const fn new(secret: [u8; 32]) -> Self {
        Self(secret)
    }

    fn config(&self) -> EndpointConfig {
        // Derive the key with an HMAC, so that connection ids reveal nothing about the secret.
        let key = hmac::Key::new(hmac::HMAC_SHA256, &self.0);
        let ids = hmac::sign(&key, b"ids").as_ref().iter().take(8).fold(0, |ids, byte| ids << 8 | u64::from(*byte));
        let mut config = EndpointConfig::new(Arc::new(key));
        config.cid_generator(move || Box::new(HashedConnectionIdGenerator::from_key(ids)));
        config
    }
}

/// Binds an endpoint for outgoing connections.
pub(super) fn client_endpoint(address: SocketAddr) -> io::Result<quinn::Endpoint> {
    quinn::Endpoint::new(EndpointConfig::default(), None, bind(address)?, Arc::new(TokioRuntime))
}

/// Binds an endpoint that accepts connections.
pub(super) fn server_endpoint(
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
        .max_idle_timeout(IDLE_TIMEOUT.try_into().ok());
    transport
}

/// The receive window that suits a peer's round-trip time.
pub(super) fn window_wanted(of: &quinn::Connection) -> u32 {
    let far = of.rtt().as_micros().saturating_mul(BYTES_PER_US);
    u32::try_from(far).unwrap_or(u32::MAX).clamp(WINDOW_BYTES.0, WINDOW_BYTES.1)
}

/// Builds the QUIC server configuration from a TLS configuration.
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

/// Builds the QUIC client configuration from a TLS configuration.
pub(super) fn client(tls: rustls::ClientConfig) -> io::Result<quinn::ClientConfig> {
    let crypto = QuicClientConfig::try_from(tls).map_err(io::Error::other)?;
    let mut config = quinn::ClientConfig::new(Arc::new(crypto));
    config.transport_config(Arc::new(outgoing()));
    Ok(config)
}

/// Adapts a client configuration to a route whose first link has this `mtu`, and selects BBR or CUBIC.
pub(super) fn for_route(mut client: quinn::ClientConfig, mtu: u32, is_bbr: bool) -> quinn::ClientConfig {
    let mut transport = outgoing();
    if is_bbr {
        transport.congestion_controller_factory(Arc::new(BbrConfig::default()));
    }
    // Probe for large datagrams only on a route with jumbo frames. On other routes, a higher upper bound would only
    // slow down path MTU discovery (RFC 8899).
    if mtu >= u32::from(DATAGRAM_BYTES_MAX) + HEADER_BYTES {
        let mut search = MtuDiscoveryConfig::default();
        search.upper_bound(DATAGRAM_BYTES_MAX);
        transport.mtu_discovery_config(Some(search));
    }
    client.transport_config(Arc::new(transport));
    client
}

/// The transport parameters of outgoing connections.
fn outgoing() -> TransportConfig {
    let (mut transport, mut acks) = (transport(), AckFrequencyConfig::default());
    acks.ack_eliciting_threshold(VarInt::from_u32(PACKETS_PER_ACK)).max_ack_delay(Some(ACK_DELAY_MAX));
    transport.ack_frequency_config(Some(acks));
    transport.max_concurrent_bidi_streams(VarInt::from_u32(0)).keep_alive_interval(Some(KEEP_ALIVE_INTERVAL));
    transport
}

/// The peer of an established connection.
pub(super) fn peer(of: &quinn::Connection) -> io::Result<PeerIdentity> {
    let shown = of.peer_identity().and_then(|shown| shown.downcast::<Vec<CertificateDer<'static>>>().ok());
    PeerIdentity::of_connection(&shown.unwrap_or_default()).map_err(unauthenticated)
}

/// Wraps a connection's only stream.
pub(super) fn connection(peer: PeerIdentity, (send, receive): (SendStream, RecvStream)) -> Connection {
    Connection {
        peer,
        way: TransportKind::Quic,
        incoming: Box::new(receive),
        outgoing: Box::new(StreamWriter { stream: send, end: ShutdownState::Open }),
    }
}

/// Makes reads fail once the peer's address changes. QUIC negotiates connection migration before the peer's identity is
/// known, so migration can't be disabled for individual peers in the handshake.
pub(super) fn without_migration(of: quinn::Connection, incoming: Incoming) -> Incoming {
    Box::new(FixedAddressReader { address: of.remote_address(), of, incoming })
}

struct FixedAddressReader {
    of: quinn::Connection,
    address: SocketAddr,
    incoming: Incoming,
}

impl AsyncRead for FixedAddressReader {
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

/// The sending half of a QUIC stream. Its shutdown waits until the peer has received everything, because dropping the
/// connection earlier would discard the data in flight.
struct StreamWriter {
    stream: SendStream,
    end: ShutdownState,
}

enum ShutdownState {
    /// More data may be written.
    Open,
    /// The stream is finished, but the peer has not received everything yet.
    Draining(BoxFuture<'static, ()>),
    Closed,
}

impl AsyncWrite for StreamWriter {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes).map_err(Into::into)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { stream, end } = &mut *self;
        if matches!(end, ShutdownState::Open) {
            // This fails only if the stream was already reset, and then there is nothing to wait for.
            drop(stream.finish());
            *end = ShutdownState::Draining(stream.stopped().map(drop).boxed());
        }
        if let ShutdownState::Draining(heard) = end {
            ready!(heard.poll_unpin(cx));
            *end = ShutdownState::Closed;
        }
        Poll::Ready(Ok(()))
    }
}
