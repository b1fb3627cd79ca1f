//! Measures uploads to a depot over a network link that loses packets, compared with one stream of the kernel's TCP.
//!
//! The caller provides the link and its addresses. Random loss makes a transfer's rate vary by about a sixth, so many
//! samples are needed. The benchmark therefore runs many transfers in parallel, each to its own depot. They don't slow
//! each other down, because with CUBIC congestion control they use only a small part of the link's capacity.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::ServerName;
use strongroom_core::id::SourceId;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;

use crate::setup::{Host, Spool, Tls};
use crate::{runtime, ship};

/// Packs to send, and frames per pack: about a minute's transfer on a 100 ms link with 1% packet loss.
const PACKS: usize = 4;
const BODIES: usize = 2;
/// Number of concurrent connections over the link.
const CONNECTIONS: usize = 32;

/// Returns, for each round, the kilobytes per second of each transfer, grouped by kind.
pub(crate) fn measure(tls: &Tls, host: &Host, folder: &Path, rounds: usize) -> Vec<serde_json::Value> {
    let spool = Arc::new(Spool::fill(&folder.join("far-spool"), SourceId([4; 16]), (PACKS, BODIES)));
    let rate = |took: Duration| u128::from(spool.bytes()) * 1_000_000 / took.as_nanos().max(1);
    let shipped = |way: (&Host, usize), at: usize| rate(ship(tls, &spool, way, &folder.join(format!("far-{at}"))));
    let round = |_| {
        let (tcp, cubic) = std::thread::scope(|threads| {
            let tcp = threads.spawn(|| in_parallel(CONNECTIONS / 2, &|_| rate(over_tcp(tls, host, spool.bytes()))));
            let cubic = in_parallel(CONNECTIONS / 2, &|at| shipped((host, 1), at));
            (tcp.join().expect("transfers"), cubic)
        });
        println!("TLS over TCP {tcp:?} kB/s\nagent to depot {cubic:?} kB/s");
        let four = in_parallel(CONNECTIONS / 4, &|at| shipped((host, 4), at));
        // Run only one BBR transfer, because it has as much data in flight as all the CUBIC transfers together.
        let bbr = [shipped((&host.using_bbr(), 1), 0)];
        println!("on four lanes {four:?} kB/s\nby BBR {bbr:?} kB/s");
        serde_json::json!({ "tcp": tcp, "cubic": cubic, "four": four, "bbr": bbr })
    };
    (0..rounds).map(round).collect()
}

fn in_parallel(transfers: usize, transfer: &(impl Fn(usize) -> u128 + Sync)) -> Vec<u128> {
    std::thread::scope(|threads| {
        let begun: Vec<_> = (0..transfers).map(|at| threads.spawn(move || transfer(at))).collect();
        begun.into_iter().map(|it| it.join().expect("a transfer")).collect()
    })
}

/// Times the transfer of `bytes` over one TLS and TCP stream with the kernel's settings, until the receiver has them
/// all.
fn over_tcp(tls: &Tls, host: &Host, bytes: u64) -> Duration {
    let (ready, is_ready) = oneshot::channel();
    std::thread::scope(|threads| {
        threads.spawn(move || {
            runtime().block_on(async {
                let listener = TcpListener::bind(host.listens).await.expect("a socket");
                ready.send(listener.local_addr().expect("an address")).expect("a client");
                let (stream, _) = listener.accept().await.expect("a client");
                let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(tls.server.clone()));
                let mut stream = acceptor.accept(stream).await.expect("a connection");
                let mut buffer = vec![0; 1 << 18];
                while stream.read(&mut buffer).await.expect("bytes") > 0 {}
                stream.shutdown().await.expect("an end");
            });
        });
        runtime().block_on(async {
            let address = is_ready.await.expect("a server");
            let begun = tls.clock.monotonic();
            let stream = TcpStream::connect(host.reachable_address(address)).await.expect("a way");
            let connector = tokio_rustls::TlsConnector::from(Arc::new(tls.client.clone()));
            let name = ServerName::try_from("strongroom.invalid").expect("a name");
            let mut stream = connector.connect(name, stream).await.expect("a connection");
            let piece = vec![0xAB; 1 << 16];
            for _ in 0..bytes >> 16 {
                stream.write_all(&piece).await.expect("a way");
            }
            stream.shutdown().await.expect("an end");
            assert_eq!(stream.read(&mut [0]).await.expect("an answer"), 0, "the other end has all of it");
            tls.clock.monotonic().since(begun)
        })
    })
}
