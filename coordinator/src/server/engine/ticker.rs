//! Schedules ticks: the periodic signals that Raft counts to time its heartbeats and elections.
//!
//! The member's thread is woken once per tick interval, but slightly early or late. If each tick were due one interval
//! after the previous one was delivered, an early wake-up would find no tick due. Every second tick would be missed,
//! and elections would take 50% longer. Ticks are therefore due at fixed multiples of the interval.

use std::time::Duration;

use strongroom_platform::clock::MonotonicTime;

/// A fixed-rate tick schedule.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ticker {
    length: Duration,
    next: MonotonicTime,
}

impl Ticker {
    /// Creates a schedule with the given interval. The first tick is due immediately.
    pub(super) const fn new(length: Duration, now: MonotonicTime) -> Self {
        Self { length, next: now }
    }

    /// Consumes a tick if one is due. A single missed tick is delivered late. If more were missed, the thread has
    /// stalled, so they are skipped and the schedule restarts from `now`.
    pub(super) fn take_due_tick(&mut self, now: MonotonicTime) -> bool {
        if now < self.next {
            return false;
        }
        let next = self.next.plus(self.length);
        let stood_still = next.plus(self.length) <= now;
        self.next = if stood_still { now.plus(self.length) } else { next };
        true
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const LENGTH: Duration = Duration::from_millis(50);

    fn at(micros: u64) -> MonotonicTime {
        MonotonicTime::from_nanos(micros * 1_000)
    }

    proptest! {
        #[test]
        fn one_wake_up_per_interval_yields_one_tick_each(
            phase in 0..50_000_u64,
            late in proptest::collection::vec(0..3_000_u64, 400),
        ) {
            let mut beat = Ticker::new(LENGTH, at(0));
            let wakes = late.iter().zip(0..).map(|(late, number): (_, u64)| at(phase + number * 50_000 + late));
            let passed = wakes.filter(|now| beat.take_due_tick(*now)).count();
            prop_assert!((late.len() - 1..=late.len()).contains(&passed), "{passed}");
        }
    }

    #[test]
    fn a_stall_of_a_minute_yields_one_tick() {
        let mut beat = Ticker::new(LENGTH, at(0));
        assert!(beat.take_due_tick(at(0)));
        let passed = (0..40).filter(|number| beat.take_due_tick(at(60_000_000 + number * 1_000))).count();
        assert_eq!(passed, 1);
    }

    #[test]
    fn frequent_wake_ups_yield_no_extra_ticks() {
        let mut beat = Ticker::new(LENGTH, at(0));
        let passed = (0..10_000).filter(|number| beat.take_due_tick(at(number * 100))).count();
        assert_eq!(passed, 20);
    }
}
