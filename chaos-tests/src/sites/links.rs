//! Simulated network links from an agent to the depots, which add latency and can be cut or stall.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use strongroom_agent::group::Destination;
use strongroom_agent::uploader::DepotConnector;
use strongroom_core::id::DepotId;
use strongroom_platform::clock::pause;
use strongroom_platform::tls::PeerIdentity;
use strongroom_platform::transport::{Connection, Incoming, Outgoing};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::task::JoinSet;

use super::depot::DepotHost;

/// The buffer size of a simulated connection's in-memory pipe, and the largest block forwarded at once.
const BUFFER_BYTES: usize = 64 << 10;
/// Time after which a stalled connection times out.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for connecting over a stalled link.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// An agent's links to all depots.
pub(super) struct Links {
    /// The agent's identity.
    agent: PeerIdentity,
    by_depot: Vec<DepotLink>,
    piece_takes: Duration,
    lanes_max: AtomicUsize,
}

struct DepotLink {
    to: Arc<DepotHost>,
    is_silent: Arc<AtomicBool>,
    /// The factor by which this link's latency is multiplied.
    latency_factor: AtomicU32,
    /// The tasks that forward bytes, one per connection.
    forwarders: Mutex<JoinSet<()>>,
}

impl Links {
    pub(super) fn new(agent: PeerIdentity, piece_takes: Duration, depots: Vec<Arc<DepotHost>>) -> Self {
        let link = |to| DepotLink {
            to,
            latency_factor: AtomicU32::new(1),
            is_silent: Arc::default(),
            forwarders: Mutex::default(),
        };
        Self { agent, by_depot: depots.into_iter().map(link).collect(), piece_takes, lanes_max: AtomicUsize::new(0) }
    }

    fn to(&self, depot: DepotId) -> Option<&DepotLink> {
        self.by_depot.iter().find(|link| link.to.id == depot)
    }

    /// Closes all connections to a depot.
    pub(super) fn cut(&self, depot: DepotId) {
        if let Some(link) = self.to(depot) {
            link.forwarders.lock().unwrap_or_else(PoisonError::into_inner).abort_all();
        }
    }

    /// Multiplies the latency of new connections to a depot by `factor`.
    pub(super) fn slow_down(&self, depot: DepotId, factor: u32) {
        if let Some(link) = self.to(depot) {
            link.latency_factor.store(factor, Ordering::Relaxed);
        }
    }

    /// The peak number of concurrent connections to one depot.
    pub(super) fn lanes_max(&self) -> usize {
        self.lanes_max.load(Ordering::Relaxed)
    }

    /// Stalls or resumes all traffic to a depot.
    pub(super) fn set_silent(&self, depot: DepotId, is_silent: bool) {
        if let Some(link) = self.to(depot) {
            link.is_silent.store(is_silent, Ordering::Relaxed);
        }
    }
}

#[async_trait]
impl DepotConnector for Links {
    async fn dial(&self, depot: &Destination) -> io::Result<Connection> {
        let link = self.to(depot.depot).ok_or(io::ErrorKind::AddrNotAvailable)?;
        pause(self.piece_takes).await;
        if link.is_silent.load(Ordering::Relaxed) {
            pause(CONNECT_TIMEOUT).await;
            return Err(io::ErrorKind::TimedOut.into());
        }
        let (agent, to) = (self.agent.clone(), peer("lab-a", "depot", depot.depot.0)?);
        let (here, near) = Connection::pair((agent.clone(), to.clone()), BUFFER_BYTES);
        let (far, there) = Connection::pair((agent, to), BUFFER_BYTES);
        if !link.to.serve(there) {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        let mut forwarders = link.forwarders.lock().unwrap_or_else(PoisonError::into_inner);
        while forwarders.try_join_next().is_some() {}
        self.lanes_max.fetch_max(forwarders.len() + 1, Ordering::Relaxed);
        let takes = self.piece_takes * link.latency_factor.load(Ordering::Relaxed);
        let forward = |from, to| forward((from, to), takes, Arc::clone(&link.is_silent));
        let (out, back) = (forward(near.incoming, far.outgoing), forward(far.incoming, near.outgoing));
        forwarders.spawn(async move {
            // A timeout in either direction stops the forwarding in both directions.
            tokio::try_join!(out, back).ok();
        });
        Ok(here)
    }
}

/// Forwards bytes in one direction until either end closes or the link stalls for too long.
async fn forward(
    (mut from, mut to): (Incoming, Outgoing),
    takes: Duration,
    is_silent: Arc<AtomicBool>,
) -> io::Result<()> {
    let mut piece = vec![0; BUFFER_BYTES];
    while let Ok(len @ 1..) = from.read(&mut piece).await {
        pause(takes).await;
        let mut waited = Duration::ZERO;
        while is_silent.load(Ordering::Relaxed) {
            if waited > STALL_TIMEOUT {
                return Err(io::ErrorKind::TimedOut.into());
            }
            pause(Duration::from_secs(1)).await;
            waited += Duration::from_secs(1);
        }
        if to.write_all(piece.get(..len).unwrap_or_default()).await.is_err() {
            return Ok(());
        }
    }
    drop(to.shutdown().await);
    Ok(())
}

pub(super) fn peer(region: &str, role: &str, id: [u8; 16]) -> io::Result<PeerIdentity> {
    let id = format!("spiffe://example.org/{region}/{role}/{:032x}", u128::from_be_bytes(id));
    Ok(PeerIdentity::of_this_process(id.parse().map_err(io::Error::other)?))
}
