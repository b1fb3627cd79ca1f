//! Limits the connections of unauthenticated peers.
//!
//! The limits ensure that peers at one address can't lock out all others.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use strongroom_platform::transport::Origin;

/// Maximum concurrent unauthenticated connections. Each makes two requests, and lasts a minute at most.
const CONNECTIONS_MAX: usize = 32;
/// Maximum unauthenticated connections per IP address: enough for several hosts of a site that are set up together.
const PER_ORIGIN_MAX: usize = 8;
/// Number of unauthenticated connection slots reserved for IP addresses that have no connection yet.
const RESERVED_FOR_NEW_ORIGINS: usize = 8;

const _: () = assert!(PER_ORIGIN_MAX + RESERVED_FOR_NEW_ORIGINS <= CONNECTIONS_MAX);

/// The number of unauthenticated connections, by source address.
#[derive(Default)]
pub(super) struct UnauthenticatedSlots(Mutex<BTreeMap<Origin, usize>>);

/// The slot of one unauthenticated connection, released on drop.
pub(super) struct UnauthenticatedSlot {
    all: Arc<UnauthenticatedSlots>,
    origin: Origin,
}

impl UnauthenticatedSlots {
    /// Takes a slot, if the limits allow it.
    pub(super) fn take(self: &Arc<Self>, origin: Origin) -> Option<UnauthenticatedSlot> {
        let mut counts = self.lock();
        let (all, own) = (counts.values().sum::<usize>(), counts.get(&origin).copied().unwrap_or_default());
        let free = if own == 0 { CONNECTIONS_MAX } else { CONNECTIONS_MAX - RESERVED_FOR_NEW_ORIGINS };
        if all >= free || own >= PER_ORIGIN_MAX {
            return None;
        }
        counts.insert(origin, own + 1);
        Some(UnauthenticatedSlot { all: Arc::clone(self), origin })
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Origin, usize>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for UnauthenticatedSlot {
    fn drop(&mut self) {
        let mut counts = self.all.lock();
        match counts.get_mut(&self.origin) {
            Some(own) if *own > 1 => *own -= 1,
            _ => drop(counts.remove(&self.origin)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use super::*;

    fn origin(number: u8) -> Origin {
        Origin::of(IpAddr::from([10, 0, 0, number]))
    }

    #[test]
    fn one_address_cannot_lock_out_all_others() {
        let all = Arc::new(UnauthenticatedSlots::default());
        let held: Vec<_> = (0..200).filter_map(|_| all.take(origin(1))).collect();
        assert_eq!(held.len(), PER_ORIGIN_MAX);
        assert!(all.take(origin(2)).is_some());
        drop(held);
        assert!(all.lock().is_empty(), "slots were not released");
    }

    #[test]
    fn some_slots_are_reserved_for_new_addresses() {
        let all = Arc::new(UnauthenticatedSlots::default());
        let held: Vec<_> = (0..200).filter_map(|number| all.take(origin(number % 4))).collect();
        assert_eq!(held.len(), CONNECTIONS_MAX - RESERVED_FOR_NEW_ORIGINS);
        let newcomers: Vec<_> = (0..200).filter_map(|number| all.take(origin(10 + number))).collect();
        assert_eq!(newcomers.len(), RESERVED_FOR_NEW_ORIGINS);
        assert!(all.take(origin(250)).is_none());
    }
}
