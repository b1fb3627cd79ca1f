//! A depot behind a link that loses packets, beside what one stream of the kernel's TCP makes of it.
//!
//! The link is the caller's, who says where its ends are.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::ServerName;
use strongroom_core::id::SourceId;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;

use crate::ends::{Host, Spool, Tls};
use crate::{runtime, ship};

/// Packs that are sent, and frames of each: a minute's worth on a link of 100 ms that loses one packet in a hundred.
const PACKS: usize = 4;
const BODIES: usize = 2;

/// Kilobytes a second of each, in so many rounds.
pub(crate) fn measure(tls: &Tls, host: &Host, folder: &Path, rounds: usize) -> Vec<serde_json::Value> {
    let spool = Arc::new(Spool::fill(&folder.join("far-spool"), SourceId([4; 16]), (PACKS, BODIES)));
    let rate = |took: Duration| u128::from(spool.bytes()) * 1_000_000 / took.as_nanos().max(1);
    (0..rounds)
        .map(|round| {
            let tcp = rate(over_tcp(tls, host, spool.bytes()));
            let cubic = rate(ship(tls, &spool, (host, 1), &folder.join(format!("far-{round}"))));
            let four = rate(ship(tls, &spool, (host, 4), &folder.join(format!("far-four-{round}"))));
            let bbr = rate(ship(tls, &spool, (&host.by_bbr(), 1), &folder.join(format!("far-bbr-{round}"))));
            println!(
                "TLS over TCP {tcp} kB/s, agent to depot {cubic} kB/s, on four lanes {four} kB/s, by BBR {bbr} kB/s"
            );
            serde_json::json!({ "tcp": tcp, "cubic": cubic, "four": four, "bbr": bbr })
        })
        .collect()
}

/// As many bytes over one stream of TLS and TCP, with the kernel's settings, until the other end has all of them.
fn over_tcp(tls: &Tls, host: &Host, bytes: u64) -> Duration {
    let (ready, is_ready) = oneshot::channel();
    std::thread::scope(|threads| {
        threads.spawn(move || {
            runtime().block_on(async {
                let listener = TcpListener::bind(host.listens).await.expect("a socket");
                ready.send(()).expect("a client");
                let (stream, _) = listener.accept().await.expect("a client");
                let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(tls.server.clone()));
                let mut stream = acceptor.accept(stream).await.expect("a connection");
                let mut buffer = vec![0; 1 << 18];
                while stream.read(&mut buffer).await.expect("bytes") > 0 {}
                stream.shutdown().await.expect("an end");
            });
        });
        runtime().block_on(async {
            is_ready.await.expect("a server");
            let begun = tls.clock.monotonic();
            let stream = TcpStream::connect(host.way_to(host.listens)).await.expect("a way");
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
