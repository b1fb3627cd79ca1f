//! Rate-limits refused enrolment attempts by source address.
//!
//! Counts are kept in memory for a minute, and do not survive a restart. Secrets have 256 bits and can't be guessed, so
//! the limit only bounds the work that guessing causes. Only refusals count, so many hosts can enrol from one address
//! without delay.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use strongroom_platform::clock::MonotonicTime;
use strongroom_platform::transport::Origin;

/// Maximum refused enrolment attempts per address and minute. An honest host can be refused too: it retries four times
/// a second until all members know its new join token.
const REFUSALS_MAX: u32 = 64;
/// How long refusals are remembered.
const WINDOW: Duration = Duration::from_mins(1);
/// Maximum tracked addresses, at about 40 bytes each. At the limit, the oldest is evicted.
const ORIGINS_MAX: usize = 4_096;

/// Refusal counts by source address.
#[derive(Default)]
pub(super) struct RateLimiter(Mutex<BTreeMap<Origin, Refusals>>);

struct Refusals {
    until: MonotonicTime,
    number: u32,
}

impl RateLimiter {
    /// Whether an attempt from this address is allowed.
    pub(super) fn may_try(&self, from: Origin, now: MonotonicTime) -> bool {
        self.lock().get(&from).is_none_or(|refusals| refusals.until <= now || refusals.number < REFUSALS_MAX)
    }

    /// Counts a refusal of an attempt from this address.
    pub(super) fn count(&self, from: Origin, now: MonotonicTime) {
        let mut origins = self.lock();
        if origins.len() >= ORIGINS_MAX && !origins.contains_key(&from) {
            let oldest = origins.iter().min_by_key(|(_, refusals)| refusals.until).map(|(origin, _)| *origin);
            oldest.map(|oldest| origins.remove(&oldest));
        }
        let refusals = origins.entry(from).or_insert(Refusals { until: now, number: 0 });
        if refusals.until <= now {
            *refusals = Refusals { until: now.plus(WINDOW), number: 0 };
        }
        refusals.number = refusals.number.saturating_add(1);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Origin, Refusals>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr};

    use super::*;

    fn origin(number: u32) -> Origin {
        Origin::of(IpAddr::V4(Ipv4Addr::from(number)))
    }

    #[test]
    fn an_address_is_blocked_for_a_minute_after_many_refusals() {
        let (tries, now) = (RateLimiter::default(), MonotonicTime::ORIGIN);
        for _ in 0..REFUSALS_MAX {
            assert!(tries.may_try(origin(1), now));
            tries.count(origin(1), now);
        }
        assert!(!tries.may_try(origin(1), now));
        assert!(tries.may_try(origin(2), now), "addresses are limited separately");
        let later = now.plus(WINDOW);
        assert!(tries.may_try(origin(1), later));
        tries.count(origin(1), later);
        assert!(tries.may_try(origin(1), later), "the count restarts each minute");
    }

    #[test]
    fn the_number_of_tracked_addresses_is_bounded() {
        let (tries, now) = (RateLimiter::default(), MonotonicTime::ORIGIN);
        for number in 0..=u32::try_from(ORIGINS_MAX).unwrap() {
            tries.count(origin(number), now.plus(Duration::from_millis(u64::from(number))));
        }
        assert_eq!(tries.lock().len(), ORIGINS_MAX);
        assert!(!tries.lock().contains_key(&origin(0)));
    }
}
