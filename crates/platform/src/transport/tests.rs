//! Tests of QUIC and TCP over loopback, including the fallback when UDP is blocked.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};

use super::*;
use crate::tls::Role;
use crate::tls::tests::world::World;

const ANY_LOOPBACK_PORT: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

fn dialer(world: &World, role: Role) -> Dialer {
    Dialer::new(world.client(world.identity(role, 1), world.expect(Role::Depot)), world.clock()).unwrap()
}

/// A depot's listener that accepts agents.
async fn listener(world: &World) -> Listener {
    listener_at(world, ANY_LOOPBACK_PORT).await
}

async fn listener_at(world: &World, address: SocketAddr) -> Listener {
    let tls = world.server(world.identity(Role::Depot, 2), world.expect(Role::Agent));
    Listener::bind(address, tls, &ResetSecret::new([7; 32]), world.clock()).await.unwrap()
}

/// Starts a proxy to `to` that forwards only TCP, and returns its address.
async fn without_udp(to: SocketAddr) -> SocketAddr {
    let outside = TcpListener::bind(ANY_LOOPBACK_PORT).await.unwrap();
    let address = outside.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = outside.accept().await {
            tokio::spawn(async move {
                let mut inside = TcpStream::connect(to).await.unwrap();
                drop(tokio::io::copy_bidirectional(&mut stream, &mut inside).await);
            });
        }
    });
    address
}

/// Sends a large message, checks its echo, and returns the transport that was used.
async fn echo(world: &World, dialer: &Dialer, at: &mut Listener, address: SocketAddr) -> TransportKind {
    let outbound: Vec<u8> = (0..3_000_000_u32).map(|byte| byte.to_be_bytes()[3]).collect();
    let speak = async {
        let Connection { peer, way, mut incoming, mut outgoing } = dialer.dial(&address.to_string()).await.unwrap();
        assert_eq!(peer.id, world.name(Role::Depot, 2));
        let mut inbound = Vec::new();
        let (written, read) = tokio::join!(
            async {
                outgoing.write_all(&outbound).await?;
                outgoing.shutdown().await
            },
            incoming.read_to_end(&mut inbound)
        );
        written.and(read).unwrap();
        assert!(inbound == outbound);
        way
    };
    let answer = async {
        let Connection { peer, mut incoming, mut outgoing, .. } = at.accept().await.unwrap();
        assert_eq!(peer.id, world.name(Role::Agent, 1));
        tokio::io::copy(&mut incoming, &mut outgoing).await.unwrap();
        close_in_order(incoming, outgoing).await;
    };
    tokio::join!(speak, answer).0
}

#[tokio::test]
async fn bytes_go_both_ways_over_quic() {
    let world = World::new();
    let (dialer, mut at) = (dialer(&world, Role::Agent), listener(&world).await);
    let address = at.address();
    assert_eq!(echo(&world, &dialer, &mut at, address).await, TransportKind::Quic);
}

#[tokio::test]
async fn the_dialer_falls_back_to_tcp_and_remembers_it_for_a_while() {
    let world = World::new();
    let (dialer, mut at) = (dialer(&world, Role::Agent), listener(&world).await);
    let address = without_udp(at.address()).await;
    assert_eq!(echo(&world, &dialer, &mut at, address).await, TransportKind::Tcp);
    assert!(dialer.is_blocked((address.ip(), address)));
    assert_eq!(echo(&world, &dialer, &mut at, address).await, TransportKind::Tcp);
    world.clock.advance(Duration::from_mins(10));
    assert!(!dialer.is_blocked((address.ip(), address)));
}

#[tokio::test]
async fn an_unexpected_peer_is_refused_over_quic_and_tcp() {
    let world = World::new();
    let (dialer, mut at) = (dialer(&world, Role::Operator), listener(&world).await);
    for address in [at.address(), without_udp(at.address()).await] {
        // The client's side of the handshake completes before the server has verified the client, so the rejection may
        // appear only at the first read.
        let refused = match dialer.dial(&address.to_string()).await {
            Ok(Connection { mut incoming, mut outgoing, .. }) => {
                drop(outgoing.write_all(b"let me in").await);
                incoming.read_u8().await.is_err()
            }
            Err(_) => true,
        };
        assert!(refused);
    }
    let nobody = tokio::time::timeout(Duration::from_millis(50), at.accept()).await;
    assert!(nobody.is_err());
}

#[tokio::test]
async fn stalled_handshakes_do_not_block_other_clients() {
    let world = World::new();
    let (dialer, mut at) = (dialer(&world, Role::Agent), listener(&world).await);
    let mut silent = Vec::new();
    for _ in 0..300 {
        silent.push(TcpStream::connect(at.address()).await.unwrap());
    }
    // After a while, a new handshake can evict a stalled one even if both come from the same address.
    world.clock.advance(Duration::from_secs(5));
    let address = at.address();
    assert_eq!(echo(&world, &dialer, &mut at, address).await, TransportKind::Quic);
    drop(silent);
}

#[tokio::test]
async fn an_invalid_or_unreachable_address_is_reported() {
    let world = World::new();
    let dialer = dialer(&world, Role::Agent);
    assert!(matches!(dialer.dial("depot").await, Err(DialError::Address { .. })));
    let closed = TcpListener::bind(ANY_LOOPBACK_PORT).await.unwrap().local_addr().unwrap();
    assert!(matches!(dialer.dial(&closed.to_string()).await, Err(DialError::Connect { .. })));
}

#[tokio::test]
async fn a_pipe_in_memory_has_two_ends() {
    let world = World::new();
    let name = |role, number| PeerIdentity::of_this_process(world.name(role, number));
    let (mut agent, mut depot) = Connection::pair((name(Role::Agent, 1), name(Role::Depot, 2)), 64);
    assert_eq!((agent.peer.id.role, depot.peer.id.role), (Role::Depot, Role::Agent));
    agent.outgoing.write_all(b"pack").await.unwrap();
    let mut inbound = [0; 4];
    depot.incoming.read_exact(&mut inbound).await.unwrap();
    assert_eq!((&inbound, depot.way), (b"pack", TransportKind::Memory));
}

#[test]
fn a_restarted_depot_resets_its_old_connections() {
    let world = World::new();
    let new_runtime = || tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let (first, client) = (new_runtime(), new_runtime());
    let mut listener = first.block_on(listener(&world));
    let address = listener.address();
    let dialer = client.block_on(async { dialer(&world, Role::Agent) });
    let mut open = client.block_on(async {
        let mut open = dialer.dial(&address.to_string()).await.unwrap();
        open.outgoing.write_all(b"hello").await.unwrap();
        open
    });
    assert_eq!(open.way, TransportKind::Quic);
    let held = first.block_on(listener.accept());
    // Simulate a crash: the server sends nothing more.
    first.shutdown_timeout(IDLE_TIMEOUT / 3);
    drop((listener, held));
    let second = new_runtime();
    let _back = second.block_on(async { listener_at(&world, address).await });
    client.block_on(async {
        let reset = tokio::time::timeout(IDLE_TIMEOUT / 3, async {
            while open.outgoing.write_all(&[0; 1_000]).await.is_ok() {
                tokio::task::yield_now().await;
            }
        });
        reset.await.unwrap();
    });
}

#[tokio::test]
async fn only_an_agent_may_migrate_to_another_address() {
    let world = World::new();
    for role in [Role::Agent, Role::Depot, Role::Operator] {
        let tls = world.server(world.identity(Role::Depot, 2), world.expect(role));
        let mut at = Listener::bind(ANY_LOOPBACK_PORT, tls, &ResetSecret::new([7; 32]), world.clock()).await.unwrap();
        let client = quic::client(world.client(world.identity(role, 1), world.expect(Role::Depot))).unwrap();
        let endpoint = quic::client_endpoint(ANY_LOOPBACK_PORT).unwrap();
        let connection = endpoint.connect_with(client, at.address(), "depot").unwrap().await.unwrap();
        let (mut say, mut hear) = connection.open_bi().await.unwrap();
        say.write_u8(1).await.unwrap();
        let mut there = at.accept().await.unwrap();
        there.outgoing.write_u8(there.incoming.read_u8().await.unwrap()).await.unwrap();
        assert_eq!(hear.read_u8().await.unwrap(), 1);
        endpoint.rebind(std::net::UdpSocket::bind("127.0.9.9:0").unwrap()).unwrap();
        say.write_u8(2).await.unwrap();
        assert_eq!(there.incoming.read_u8().await.ok(), (role == Role::Agent).then_some(2), "{role}");
    }
}

#[tokio::test]
async fn large_datagrams_are_used_with_jumbo_frames_even_under_load() {
    let world = World::new();
    let mut at = listener(&world).await;
    let client = quic::client(world.client(world.identity(Role::Agent, 1), world.expect(Role::Depot))).unwrap();
    for (mtu, is_long) in [(1_500, false), (9_000, true)] {
        let (client, endpoint) =
            (quic::for_route(client.clone(), mtu, false), quic::client_endpoint(ANY_LOOPBACK_PORT).unwrap());
        let connection = endpoint.connect_with(client, at.address(), "depot").unwrap().await.unwrap();
        let (mut say, _hear) = connection.open_bi().await.unwrap();
        say.write_u8(1).await.unwrap();
        let mut there = at.accept().await.unwrap();
        // The burst needs several system calls to send, but fits in the smallest socket buffer.
        let mut burst = vec![0; 100_000];
        for _ in 0..100 {
            say.write_all(&burst).await.unwrap();
            there.incoming.read_exact(&mut burst).await.unwrap();
        }
        let path = connection.stats().path;
        assert_eq!((path.current_mtu > 6_000, path.black_holes_detected), (is_long, 0), "{path:?}");
    }
}

/// Starts a QUIC handshake, answers a Retry if there is one, and then goes silent. Returns whether there was a Retry.
async fn start_and_abandon_handshake(client: quinn::ClientConfig, from: Ipv4Addr, to: SocketAddr) -> bool {
    const RETRY: u8 = 0b1011_0000;
    let (socket, now) = (UdpSocket::bind((from, 0)).await.unwrap(), tokio::time::Instant::now().into_std());
    let mut endpoint = quinn_proto::Endpoint::new(Arc::default(), None, false, None);
    let (_, mut connection) = endpoint.connect(now, client, to, "depot").unwrap();
    let (mut outbound, mut inbound) = (Vec::new(), [0; 1_500]);
    for was_asked in [false, true] {
        while connection.poll_transmit(now, 1, &mut outbound).is_some() {
            socket.send_to(&std::mem::take(&mut outbound), to).await.unwrap();
        }
        let Ok(Ok(len)) = tokio::time::timeout(Duration::from_millis(20), socket.recv(&mut inbound)).await else {
            return was_asked;
        };
        match endpoint.handle(now, to, None, None, inbound[..len].into(), &mut Vec::new()) {
            Some(quinn_proto::DatagramEvent::ConnectionEvent(_, event)) if inbound[0] & RETRY == RETRY => {
                connection.handle_event(event);
            }
            _ => return was_asked,
        }
    }
    true
}

fn peak_memory_mib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    peak.trim().trim_end_matches(" kB").parse::<u64>().unwrap() / 1024
}

#[tokio::test]
async fn slow_a_handshake_flood_uses_bounded_memory_and_blocks_no_agent() {
    const FLOOD: u16 = 10_000;
    let world = World::new();
    let (dialer, mut at) = (dialer(&world, Role::Agent), listener(&world).await);
    let unauthorised =
        quic::client(world.client(world.identity(Role::Operator, 1), world.expect(Role::Depot))).unwrap();
    let (address, before, mut asked_again) = (at.address(), peak_memory_mib(), 0);
    for number in 0..FLOOD {
        let [high, low] = number.to_be_bytes();
        asked_again += u16::from(
            start_and_abandon_handshake(unauthorised.clone(), Ipv4Addr::new(127, 1 + high, low, 1), address).await,
        );
    }
    let grown = peak_memory_mib() - before;
    println!("{FLOOD} handshakes took {grown} MiB, {asked_again} had to come again");
    assert!(grown < 128 && asked_again > FLOOD / 2);
    world.clock.advance(Duration::from_secs(5));
    assert_eq!(echo(&world, &dialer, &mut at, address).await, TransportKind::Quic);
}
