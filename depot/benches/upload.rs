//! Measures upload throughput from an agent to a depot's disk, compared with the plain QUIC library `quinn`.
//!
//! `cargo bench -p strongroom-depot --bench upload` encrypts packs of random data. It then times three transfers over
//! loopback, with one network thread at each end:
//!
//! 1. as many bytes as the packs hold, over one `quinn` stream with default settings, as in `quinn`'s bulk benchmark;
//! 2. the same bytes over a Strongroom connection;
//! 3. the packs from an agent to a depot, until each is synced, stored under its final name and covered by a receipt.
//!
//! Finally, many agents upload to one depot at once, to show how evenly they share its throughput.
//!
//! Options, given after `--`:
//!
//! - `--far LISTENS REACHED` instead measures uploads over an emulated network link (`bench/link.py`). The depot
//!   listens on the address `LISTENS`. The agent connects to `REACHED`, from where the link forwards to the depot.
//! - `--presence N` instead measures how fast a depot with N packs reports which packs it has.
//! - `--packs N`, `--agents N` and `--rounds N` set the size of the benchmark, and `--json FILE` its output file.
//! - `--profile` runs only the single agent's upload.

#![expect(clippy::expect_used, clippy::print_stdout, reason = "a bench prints, and one that can't go on ends")]

#[path = "upload/setup.rs"]
mod setup;
#[path = "upload/lossy_link.rs"]
mod lossy_link;
#[path = "upload/presence.rs"]
mod presence;

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use strongroom_core::digest::CipherSuite;
use strongroom_core::id::{DepotId, DomainId, HeadHash, PackId, SourceId, UploadId};
use strongroom_core::incident::Incident;
use strongroom_core::seal::{SigningKey, VerifyingKey};
use strongroom_core::upload::{Opening, SenderEvent, UploadItem};
use strongroom_depot::server::{Assignment, Group, Limits, Refusal, Server, ServerContext, SignedReceipt, SourceInfo};
use strongroom_host::uploads::Shipping;
use strongroom_platform::clock::SystemClock;
use strongroom_platform::tls::PeerIdentity;
use strongroom_platform::transport::{Dialer, Listener, ResetSecret};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{mpsc, oneshot};

use setup::{Host, Spool, Tls, depot};

const LOOPBACK: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0);
const ALPN: &[&[u8]] = &[b"strongroom-upload/1"];
const SOURCE: SourceId = SourceId([2; 16]);
const DOMAIN: DomainId = DomainId([3; 16]);
/// The length of each frame's body.
const BODY_BYTES: usize = 1 << 20;
/// Frames per pack.
const BODIES: usize = 60;
/// Packs per concurrent agent, and frames per pack. Each agent's share of the throughput is measured in whole packs, so
/// each agent needs many packs.
const CONCURRENT_PACKS: usize = 24;
const CONCURRENT_BODIES: usize = 2;

fn main() {
    let arguments: Vec<String> = std::env::args().collect();
    let given = |name: &str| arguments.iter().position(|it| it == name).and_then(|at| arguments.get(at + 1));
    let number = |name, otherwise| given(name).and_then(|text| text.parse().ok()).unwrap_or(otherwise);
    let (packs, rounds) = (number("--packs", 12), number("--rounds", 5));
    let folder = tempfile::tempdir().expect("a folder");
    if let Some(at) = arguments.iter().position(|it| it == "--far") {
        let ends = arguments.get(at + 1..at + 3).and_then(|two| two.as_array()).expect("two addresses");
        let samples = lossy_link::measure(&Tls::new(), &Host::far(ends), folder.path(), rounds);
        return write(given("--json"), &serde_json::json!({ "kb_per_second": samples }));
    }
    if let Some(packs) = given("--presence") {
        let packs = packs.parse().expect("a number");
        return write(given("--json"), &presence::measure(&Tls::new(), folder.path(), packs, rounds));
    }
    let spool = Arc::new(Spool::fill(&folder.path().join("spool"), SOURCE, (packs, BODIES)));
    let bytes = spool.bytes();
    let tls = Tls::new();
    let is_profile = arguments.iter().any(|it| it == "--profile");
    let agents = if is_profile { 0 } else { number("--agents", 64) };
    let rate = |took| rate(bytes, took);
    let (mut samples, mut crowds) = (Vec::new(), Vec::new());
    for round in 0..rounds {
        let (quinn, ours) =
            if is_profile { (0, 0) } else { (rate(time_plain_quinn(&tls, bytes)), rate(time_connection(&tls, bytes))) };
        let shipped = rate(ship(&tls, &spool, (&Host::here(), 1), &folder.path().join(format!("depot-{round}"))));
        println!("quinn {quinn} MB/s, a connection of ours {ours} MB/s, agent to depot {shipped} MB/s");
        samples.push(serde_json::json!({ "quinn": quinn, "connection": ours, "strongroom": shipped }));
    }
    // Fill the concurrent agents' spools only now, because the disk writes would have slowed down the measurements
    // above.
    let crowd: Vec<_> = (0..agents)
        .map(|agent| {
            let source = SourceId([u8::try_from(agent).expect("no more than 256 agents"); 16]);
            let folder = folder.path().join(format!("crowd-{agent}"));
            Arc::new(Spool::fill(&folder, source, (CONCURRENT_PACKS, CONCURRENT_BODIES)))
        })
        .collect();
    for round in (0..rounds).filter(|_| agents > 0) {
        let (together, least) = ship_all(&tls, &crowd, &folder.path().join(format!("crowded-{round}")));
        println!("{agents} agents {together} MB/s together, the least share {least:.2} of the fair one");
        crowds.push(serde_json::json!({ "mb_per_second": together, "least_share": least }));
    }
    write(given("--json"), &serde_json::json!({ "bytes": bytes, "mb_per_second": samples, "crowds": crowds }));
}

fn write(file: Option<&String>, written: &serde_json::Value) {
    if let Some(file) = file {
        std::fs::write(file, written.to_string()).expect("a file");
    }
}

/// Returns megabytes per second.
fn rate(bytes: u64, took: Duration) -> u128 {
    u128::from(bytes) * 1_000 / took.as_nanos().max(1)
}

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().expect("a runtime")
}

/// A mock coordinator that accepts every request.
struct AcceptAll(VerifyingKey);

#[async_trait]
impl Group for AcceptAll {
    async fn judge(&self, _: &PeerIdentity, _: &Opening) -> Result<SourceInfo, Refusal> {
        Ok(SourceInfo {
            signer: self.0.clone(),
            domain: DOMAIN,
            run: None,
            former_signers: Vec::new(),
            quota_left: None,
            policy: None,
            keys: None,
        })
    }

    async fn judge_reading(&self, _: &PeerIdentity, _: SourceId, _: bool) -> Result<SourceInfo, Refusal> {
        Ok(SourceInfo {
            signer: self.0.clone(),
            domain: DOMAIN,
            run: None,
            former_signers: Vec::new(),
            quota_left: None,
            policy: None,
            keys: None,
        })
    }

    async fn charges(&self) -> Result<Vec<Assignment>, Refusal> {
        Ok(Vec::new())
    }

    async fn is_committed(&self, _: SourceId, _: u64, _: HeadHash) -> Result<bool, Refusal> {
        Ok(true)
    }

    async fn regain(&self, _: &[u8]) -> Result<(), Refusal> {
        Ok(())
    }

    async fn signers_of(&self, _: PackId) -> Result<Vec<DepotId>, Refusal> {
        Ok(Vec::new())
    }

    async fn report(&self, _: Incident) {}

    async fn register(&self, _: SignedReceipt) -> Result<(), Refusal> {
        Ok(())
    }
}

/// Times the transfer of `bytes` over one stream with the default settings of `quinn`.
fn time_plain_quinn(tls: &Tls, bytes: u64) -> Duration {
    let (address, at) = oneshot::channel();
    let (server, client) = (tls.server.clone(), tls.client.clone());
    let serving = std::thread::spawn(move || {
        runtime().block_on(async move {
            let crypto = quinn::crypto::rustls::QuicServerConfig::try_from(server).expect("TLS");
            let config = quinn::ServerConfig::with_crypto(Arc::new(crypto));
            let endpoint = quinn::Endpoint::server(config, LOOPBACK).expect("a socket");
            address.send(endpoint.local_addr().expect("an address")).expect("a client");
            let connection = endpoint.accept().await.expect("a client").await.expect("a connection");
            let mut stream = connection.accept_uni().await.expect("a stream");
            while stream.read_chunk(usize::MAX, false).await.expect("bytes").is_some() {}
            connection.closed().await;
        });
    });
    let took = runtime().block_on(async move {
        let crypto = quinn::crypto::rustls::QuicClientConfig::try_from(client).expect("TLS");
        let mut endpoint = quinn::Endpoint::client(LOOPBACK).expect("a socket");
        endpoint.set_default_client_config(quinn::ClientConfig::new(Arc::new(crypto)));
        let to = at.await.expect("a server");
        let connection = endpoint.connect(to, "strongroom.invalid").expect("a way").await.expect("a connection");
        let begun = tls.clock.monotonic();
        let mut stream = connection.open_uni().await.expect("a stream");
        let piece = bytes::Bytes::from(vec![0xAB; 1 << 20]);
        for _ in 0..bytes >> 20 {
            stream.write_chunk(piece.clone()).await.expect("a way");
        }
        stream.finish().expect("an end");
        stream.stopped().await.expect("all of it");
        let took = tls.clock.monotonic().since(begun);
        connection.close(0_u8.into(), b"");
        endpoint.wait_idle().await;
        took
    });
    serving.join().expect("a server");
    took
}

/// Times the transfer of `bytes` over a Strongroom connection. The receiver discards them.
fn time_connection(tls: &Tls, bytes: u64) -> Duration {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let (address, at) = oneshot::channel();
    let (config, clock) = (tls.server.clone(), Arc::clone(&tls.clock));
    let serving = std::thread::spawn(move || {
        runtime().block_on(async move {
            let mut listener =
                Listener::bind(LOOPBACK, config, &ResetSecret::new([0; 32]), clock).await.expect("a socket");
            address.send(listener.address()).expect("an agent");
            let mut connection = listener.accept().await.expect("an agent");
            let mut buffer = vec![0; 1 << 18];
            while connection.incoming.read(&mut buffer).await.expect("bytes") > 0 {}
            strongroom_platform::transport::close_in_order(connection.incoming, connection.outgoing).await;
        });
    });
    let took = runtime().block_on(async {
        let dialer = Dialer::new(tls.client.clone(), Arc::clone(&tls.clock)).expect("a dialer");
        let to = at.await.expect("a depot").to_string();
        let begun = tls.clock.monotonic();
        let mut lane = dialer.dial(&to).await.expect("a connection");
        let piece = vec![0xAB; 1 << 18];
        for _ in 0..bytes >> 18 {
            lane.outgoing.write_all(&piece).await.expect("a way");
        }
        lane.outgoing.shutdown().await.expect("an end");
        let took = tls.clock.monotonic().since(begun);
        strongroom_platform::transport::close_in_order(lane.incoming, lane.outgoing).await;
        took
    });
    serving.join().expect("a depot");
    took
}

/// Times the upload of the spool to a new depot over `lanes` connections, until all packs have a receipt.
fn ship(tls: &Tls, spool: &Arc<Spool>, (host, lanes): (&Host, usize), folder: &Path) -> Duration {
    with_depot(tls, host, folder, async |to: &str| {
        let begun = tls.clock.monotonic();
        send((host.dialer(tls), lanes), spool, to, |_| ()).await;
        tls.clock.monotonic().since(begun)
    })
}

/// Uploads from many agents to one new depot at once. Returns the total megabytes per second, and a measure of
/// fairness: the slowest agent's count of stored packs divided by the average count, taken when the first agent
/// finishes.
fn ship_all(tls: &Tls, crowd: &[Arc<Spool>], folder: &Path) -> (u128, f64) {
    let kept: Vec<_> = crowd.iter().map(|_| AtomicU32::new(0)).collect();
    let at_first_end = OnceLock::new();
    let took = with_depot(tls, &Host::here(), folder, async |to: &str| {
        let begun = tls.clock.monotonic();
        let sending = crowd.iter().zip(&kept).map(async |(spool, own)| {
            let count = |packs| {
                own.fetch_add(packs, Relaxed);
            };
            send((Host::here().dialer(tls), 1), spool, to, count).await;
            at_first_end.get_or_init(|| kept.iter().map(|it| it.load(Relaxed)).collect::<Vec<_>>());
        });
        futures_util::future::join_all(sending).await;
        tls.clock.monotonic().since(begun)
    });
    let shares = at_first_end.into_inner().expect("an agent");
    let least = shares.iter().min().copied().unwrap_or_default();
    let fair = f64::from(shares.iter().sum::<u32>()) / f64::from(u32::try_from(shares.len()).expect("few agents"));
    (rate(crowd.iter().map(|spool| spool.bytes()).sum(), took), f64::from(least) / fair)
}

/// Uploads all packs of a spool, and calls `count` with the number of packs that the depot has newly stored.
async fn send((dialer, lanes): (Dialer, usize), spool: &Arc<Spool>, to: &str, mut count: impl FnMut(u32)) {
    let opening = Opening { source: spool.source, upload: UploadId([1; 16]), epoch: 1, base: 0 };
    let shipping = Shipping::new(opening, Arc::clone(spool));
    for (pack, (_, bytes, root)) in &spool.files {
        shipping.add(UploadItem::Pack { pack: *pack, root: *root, is_in_doubt: false }, *bytes);
    }
    shipping.settle();
    shipping.close();
    let (news, mut events) = mpsc::channel::<Vec<SenderEvent>>(64);
    let listening = async {
        while let Some(heard) = events.recv().await {
            let kept = heard.iter().filter(|it| matches!(it, SenderEvent::Kept(_))).count();
            count(u32::try_from(kept).expect("few packs"));
        }
    };
    let carrying = async move {
        let carry = async |_| {
            let once = async || {
                let lane = dialer.dial(to).await.expect("a connection");
                shipping.carry(lane.incoming, lane.outgoing, &news).await
            };
            // A real agent reconnects too. The lost time counts towards the result.
            if let Err(over) = once().await {
                println!("a lane is opened again: {over:?}");
                once().await.expect("all of it");
            }
        };
        futures_util::future::join_all((0..lanes).map(carry)).await;
    };
    tokio::join!(carrying, listening);
}

/// Runs a new depot on its own thread until `visit` returns.
fn with_depot<T>(tls: &Tls, host: &Host, folder: &Path, visit: impl AsyncFnOnce(&str) -> T) -> T {
    let (address, at) = oneshot::channel();
    let (over, is_over) = oneshot::channel::<()>();
    let (config, clock) = (tls.server.clone(), Arc::clone(&tls.clock));
    let depot = depot(folder);
    let got = std::thread::scope(|threads| {
        threads.spawn(move || {
            runtime().block_on(async move {
                let key = SigningKey::from_seed(CipherSuite::Blake3, &[9; 32]).expect("a key");
                let group = Arc::new(AcceptAll(key.verifying_key().clone()));
                let server = Arc::new(Server::new(Arc::new(ServerContext {
                    capacity: Arc::default(),
                    limits: Limits::default(),
                    stores: Arc::new(depot),
                    id: DepotId([1; 16]),
                    key,
                    group,
                    clock: Arc::new(SystemClock),
                })));
                let mut listener =
                    Listener::bind(host.listens, config, &ResetSecret::new([0; 32]), clock).await.expect("a socket");
                address.send(listener.address()).expect("an agent");
                let accepting = async {
                    while let Some(connection) = listener.accept().await {
                        let server = Arc::clone(&server);
                        tokio::spawn(async move { server.serve(connection).await });
                    }
                };
                tokio::select! {
                    () = accepting => {}
                    _ = is_over => {}
                }
            });
        });
        let got =
            runtime().block_on(async { visit(&host.reachable_address(at.await.expect("a depot")).to_string()).await });
        drop(over);
        got
    });
    std::fs::remove_dir_all(folder).expect("a folder");
    got
}
