//! The event trace of a simulation run, and the run's first invariant violation.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use strongroom_core::time::{MonotonicTime, WallTime};
use strongroom_platform::clock::Clock;
use tokio::time::Instant;

use crate::invariants::InvariantViolation;

/// The wall-clock time at the start of a run, in microseconds.
const WALL_AT_START: i64 = 1_790_000_000_000_000;

/// The event trace of a simulation run. The trace also serves as the clock of all simulated hosts, although no
/// invariant depends on synchronised clocks.
pub(super) struct EventLog {
    began: Instant,
    record: Mutex<Record>,
}

struct Record {
    trace: blake3::Hasher,
    violation: Option<InvariantViolation>,
}

impl EventLog {
    pub(super) fn new(seed: u64) -> Self {
        let mut trace = blake3::Hasher::new();
        trace.update(&seed.to_le_bytes());
        Self { began: Instant::now(), record: Mutex::new(Record { trace, violation: None }) }
    }

    fn record(&self) -> MutexGuard<'_, Record> {
        self.record.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    /// Adds an event to the trace.
    pub(super) fn note(&self, what: &str, detail: &[u8]) {
        tracing::debug!(at = self.elapsed().as_secs_f64(), what, ?detail, "noted");
        let at = self.elapsed().as_nanos().to_le_bytes();
        let trace = &mut self.record().trace;
        trace.update(&at).update(what.as_bytes()).update(detail);
    }

    /// Records a violation. Only the first one is kept.
    pub(super) fn record_violation(&self, broken: InvariantViolation) {
        self.record().violation.get_or_insert(broken);
    }

    /// Returns the recorded violation, if any, as an error.
    pub(super) fn check_violation(&self) -> Result<(), InvariantViolation> {
        self.record().violation.take().map_or(Ok(()), Err)
    }

    pub(super) fn trace(&self) -> [u8; 32] {
        *self.record().trace.finalize().as_bytes()
    }
}

impl Clock for EventLog {
    fn wall(&self) -> WallTime {
        WallTime(WALL_AT_START.saturating_add(i64::try_from(self.elapsed().as_micros()).unwrap_or(i64::MAX)))
    }

    fn monotonic(&self) -> MonotonicTime {
        MonotonicTime::ORIGIN.plus(self.elapsed())
    }

    fn asleep(&self) -> Duration {
        Duration::ZERO
    }
}
