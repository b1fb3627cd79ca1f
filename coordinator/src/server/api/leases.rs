//! Leases in the leader's memory, with which several hosts choose the one that sends notifications.
//!
//! A new leader starts without leases, so two hosts may briefly hold the same lease. At worst, a notification is sent
//! twice.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

/// How long the lease for sending notifications lasts, in cluster time.
const LEASE_MS: u64 = 30_000;
/// Maximum number of stored leases. A request for a further lease is granted without being stored.
const LEASES_MAX: usize = 256;

type Id = [u8; 16];

/// The holder and expiry of each lease.
#[derive(Default)]
pub(super) struct Leases(Mutex<BTreeMap<Id, (Id, u64)>>);

impl Leases {
    /// Takes or renews a lease, unless another caller holds it.
    pub(super) fn take(&self, lease: Id, holder: Id, now_ms: u64) -> bool {
        let mut leases = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        leases.retain(|_, (_, ends_ms)| *ends_ms > now_ms);
        if leases.get(&lease).is_some_and(|(current, _)| *current != holder) {
            return false;
        }
        if leases.len() < LEASES_MAX || leases.contains_key(&lease) {
            leases.insert(lease, (holder, now_ms.saturating_add(LEASE_MS)));
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_passes_on_when_its_holder_stops_renewing_it() {
        let (leases, lease, first, second) = (Leases::default(), [0; 16], [1; 16], [2; 16]);
        assert!(leases.take(lease, first, 0) && leases.take(lease, first, 20_000));
        assert!(!leases.take(lease, second, 49_999));
        assert!(leases.take([9; 16], second, 49_999), "another lease");
        assert!(leases.take(lease, second, 50_000) && !leases.take(lease, first, 50_001));
    }
}
