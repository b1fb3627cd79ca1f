//! Simulated wall and monotonic clocks, which advance only when a test tells them to.
//!
//! The test chooses the start time. Advancing time moves both clocks. Setting the wall clock, as an operator or a time
//! daemon would, leaves the monotonic clock unchanged.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use super::{Clock, MonotonicTime, WallTime};

/// The clocks of a simulated machine. Clones are handles to the same machine.
#[derive(Debug, Clone)]
pub struct SimClock {
    state: Arc<Mutex<State>>,
}

#[derive(Debug)]
struct State {
    wall: WallTime,
    monotonic: MonotonicTime,
    asleep: Duration,
}

impl SimClock {
    /// Creates the clocks of a machine that has just booted, with the wall clock at `wall`.
    pub fn starting_at(wall: WallTime) -> Self {
        let state = State { wall, monotonic: MonotonicTime::ORIGIN, asleep: Duration::ZERO };
        Self { state: Arc::new(Mutex::new(state)) }
    }

    /// Advances the wall clock and the monotonic clock by `duration`.
    pub fn advance(&self, duration: Duration) {
        let micros = i64::try_from(duration.as_micros()).unwrap_or(i64::MAX);
        self.with(|state| {
            state.wall = WallTime(state.wall.0.saturating_add(micros));
            state.monotonic = state.monotonic.plus(duration);
        });
    }

    /// Suspends the machine for `duration`, which advances the wall clock and the monotonic clock.
    pub fn suspend(&self, duration: Duration) {
        self.advance(duration);
        self.with(|state| state.asleep += duration);
    }

    /// Sets the wall clock, forwards or back; no time passes.
    pub fn set_wall(&self, wall: WallTime) {
        self.with(|state| state.wall = wall);
    }

    fn with<T>(&self, act: impl FnOnce(&mut State) -> T) -> T {
        act(&mut self.state.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Clock for SimClock {
    fn wall(&self) -> WallTime {
        self.with(|state| state.wall)
    }

    fn monotonic(&self) -> MonotonicTime {
        self.with(|state| state.monotonic)
    }

    fn asleep(&self) -> Duration {
        self.with(|state| state.asleep)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passing_time_moves_both_clocks() {
        let clock = SimClock::starting_at(WallTime(1_000_000));
        clock.advance(Duration::from_millis(2));
        assert_eq!(clock.wall(), WallTime(1_002_000));
        assert_eq!(clock.monotonic(), MonotonicTime::from_nanos(2_000_000));
    }

    #[test]
    fn a_jump_of_the_wall_clock_leaves_the_monotonic_clock_alone() {
        let clock = SimClock::starting_at(WallTime(1_000_000));
        let other_handle = clock.clone();
        clock.set_wall(WallTime(0));
        assert_eq!(other_handle.wall(), WallTime(0));
        assert_eq!(other_handle.monotonic(), MonotonicTime::ORIGIN);
    }
}
