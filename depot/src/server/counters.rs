//! The counters of a depot's server since it started.
//!
//! All values only grow, except the number of open connections. They serve monitoring, and no decision depends on them.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use strongroom_core::id::DepotId;

use super::ChallengeResult;

/// The counters shared by all uploads of a server.
#[derive(Debug, Default)]
pub(super) struct Counters {
    connections: AtomicU64,
    bytes: AtomicU64,
    packs: AtomicU64,
    receipts: AtomicU64,
    /// Refusals, by error code number.
    refusals: Mutex<BTreeMap<u16, u64>>,
    challenges: Mutex<BTreeMap<(DepotId, ChallengeResult), u64>>,
}

/// The values of a server's counters at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServerCounters {
    /// Open connections.
    pub connections: u64,
    /// Open uploads. An upload stays open for some seconds without a connection, because its agent may reconnect.
    pub uploads: u64,
    /// Bytes of packs, manifests and keyrings received.
    pub bytes: u64,
    /// Packs that were made durable.
    pub packs: u64,
    /// Receipts that the coordinator has accepted.
    pub receipts: u64,
    /// Refused agent requests, by error code number.
    pub refusals: BTreeMap<u16, u64>,
    /// Challenges sent to peer depots, by depot and result.
    pub challenges: BTreeMap<(DepotId, ChallengeResult), u64>,
}

/// Counts a connection as open until the guard is dropped.
pub(super) struct ConnectionGuard(Arc<Counters>);

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        self.0.connections.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Counters {
    pub(super) fn track_connection(self: &Arc<Self>) -> ConnectionGuard {
        self.connections.fetch_add(1, Ordering::Relaxed);
        ConnectionGuard(Arc::clone(self))
    }

    pub(super) fn count_bytes(&self, bytes: usize) {
        self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(super) fn count_pack(&self) {
        self.packs.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn count_receipt(&self) {
        self.receipts.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn count_refusal(&self, code: u16) {
        *self.refusals.lock().unwrap_or_else(PoisonError::into_inner).entry(code).or_default() += 1;
    }

    pub(super) fn count_challenge(&self, depot: DepotId, possession: ChallengeResult) {
        let mut challenges = self.challenges.lock().unwrap_or_else(PoisonError::into_inner);
        *challenges.entry((depot, possession)).or_default() += 1;
    }

    pub(super) fn read(&self, uploads: usize) -> ServerCounters {
        let of = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        ServerCounters {
            connections: of(&self.connections),
            uploads: uploads as u64,
            bytes: of(&self.bytes),
            packs: of(&self.packs),
            receipts: of(&self.receipts),
            refusals: self.refusals.lock().unwrap_or_else(PoisonError::into_inner).clone(),
            challenges: self.challenges.lock().unwrap_or_else(PoisonError::into_inner).clone(),
        }
    }
}
