//! The ways from the agent to depots: they take their time, are cut, and fall silent.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use strongroom_agent::courier::Reach;
use strongroom_agent::group::Destination;
use strongroom_core::id::DepotId;
use strongroom_platform::clock::pause;
use strongroom_platform::tls::PeerIdentity;
use strongroom_platform::transport::{Connection, Incoming, Outgoing};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::task::JoinSet;

use super::depot::DepotHost;

/// Bytes that a pipe holds, and that go at once.
const ROOM: usize = 64 << 10;
/// After so long without a sign of life, ends give a connection up.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// How long dialling takes where nobody answers.
const DIAL_TIME_MAX: Duration = Duration::from_secs(10);

/// All ways.
pub(super) struct Links {
    /// The agent at their near end.
    agent: PeerIdentity,
    ways: Vec<Way>,
    piece_takes: Duration,
    lanes_max: AtomicUsize,
}

struct Way {
    to: Arc<DepotHost>,
    is_silent: Arc<AtomicBool>,
    /// How many times as long a piece takes here.
    slower: AtomicU32,
    /// What carries bytes on it.
    carriers: Mutex<JoinSet<()>>,
}

impl Links {
    pub(super) fn new(agent: PeerIdentity, piece_takes: Duration, depots: Vec<Arc<DepotHost>>) -> Self {
        let way = |to| Way { to, slower: AtomicU32::new(1), is_silent: Arc::default(), carriers: Mutex::default() };
        Self { agent, ways: depots.into_iter().map(way).collect(), piece_takes, lanes_max: AtomicUsize::new(0) }
    }

    fn to(&self, depot: DepotId) -> Option<&Way> {
        self.ways.iter().find(|way| way.to.id == depot)
    }

    /// Ends all connections to a depot.
    pub(super) fn cut(&self, depot: DepotId) {
        if let Some(way) = self.to(depot) {
            way.carriers.lock().unwrap_or_else(PoisonError::into_inner).abort_all();
        }
    }

    /// Connections that are made to a depot from now on are slower by a factor.
    pub(super) fn slow_down(&self, depot: DepotId, factor: u32) {
        if let Some(way) = self.to(depot) {
            way.slower.store(factor, Ordering::Relaxed);
        }
    }

    /// The most connections that one depot has had at once.
    pub(super) fn lanes_max(&self) -> usize {
        self.lanes_max.load(Ordering::Relaxed)
    }

    /// Nothing passes for a while, or again.
    pub(super) fn set_silent(&self, depot: DepotId, is_silent: bool) {
        if let Some(way) = self.to(depot) {
            way.is_silent.store(is_silent, Ordering::Relaxed);
        }
    }
}

#[async_trait]
impl Reach for Links {
    async fn dial(&self, depot: &Destination) -> io::Result<Connection> {
        let way = self.to(depot.depot).ok_or(io::ErrorKind::AddrNotAvailable)?;
        pause(self.piece_takes).await;
        if way.is_silent.load(Ordering::Relaxed) {
            pause(DIAL_TIME_MAX).await;
            return Err(io::ErrorKind::TimedOut.into());
        }
        let (agent, to) = (self.agent.clone(), peer("lab-a", "depot", depot.depot.0)?);
        let (here, near) = Connection::pair((agent.clone(), to.clone()), ROOM);
        let (far, there) = Connection::pair((agent, to), ROOM);
        if !way.to.serve(there) {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        let mut carriers = way.carriers.lock().unwrap_or_else(PoisonError::into_inner);
        while carriers.try_join_next().is_some() {}
        self.lanes_max.fetch_max(carriers.len() + 1, Ordering::Relaxed);
        let takes = self.piece_takes * way.slower.load(Ordering::Relaxed);
        let carry = |from, to| carry((from, to), takes, Arc::clone(&way.is_silent));
        let (out, back) = (carry(near.incoming, far.outgoing), carry(far.incoming, near.outgoing));
        carriers.spawn(async move {
            // A timeout ends both directions.
            tokio::try_join!(out, back).ok();
        });
        Ok(here)
    }
}

/// Carries bytes one way until either end is gone, or has been silent for too long.
async fn carry(
    (mut from, mut to): (Incoming, Outgoing),
    takes: Duration,
    is_silent: Arc<AtomicBool>,
) -> io::Result<()> {
    let mut piece = vec![0; ROOM];
    while let Ok(len @ 1..) = from.read(&mut piece).await {
        pause(takes).await;
        let mut waited = Duration::ZERO;
        while is_silent.load(Ordering::Relaxed) {
            if waited > SILENCE_MAX {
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
