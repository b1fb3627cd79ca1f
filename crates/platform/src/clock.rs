//! The wall clock and the monotonic clock of a machine. Only this module reads the operating system's clocks.
//!
//! The readings of the two clocks have different types, so that they can't be confused:
//!
//! - [`WallTime`] is the time of day. It may be wrong, and may jump in either direction, so no safety property may
//!   depend on it.
//! - [`MonotonicTime`] is the time since boot. It never goes back, and keeps counting during suspend. A reading that is
//!   kept across a reboot is meaningless without the id of the boot in which it was taken.
//!
//! Snapshots record corrected time, which neither clock gives.

mod sim;
mod system;

use std::time::Duration;

pub use sim::SimClock;
pub use strongroom_core::clock::Reading;
pub use strongroom_core::time::{MonotonicTime, WallTime};
pub use system::{SystemClock, boot_id};

/// Number of attempts to read all clocks at the same instant. The fastest attempt is used.
const READINGS: u32 = 3;

/// The clocks of the local machine, or of a simulated one.
pub trait Clock: Send + Sync {
    /// The time of day according to this machine.
    fn wall(&self) -> WallTime;

    /// The time since boot.
    fn monotonic(&self) -> MonotonicTime;

    /// The total time that this machine has been suspended since boot.
    fn asleep(&self) -> Duration;

    /// Reads all clocks at the same instant.
    fn reading(&self) -> Reading {
        let read = |_| {
            let reading = Reading { monotonic: self.monotonic(), asleep: self.asleep(), wall: self.wall() };
            (self.monotonic().since(reading.monotonic), reading)
        };
        // Keep the fastest of several attempts. If the thread is preempted between reading two clocks, one clock
        // appears to jump.
        let (mut took, mut reading) = read(0);
        for (now_took, now_read) in (1..READINGS).map(read) {
            if now_took < took {
                (took, reading) = (now_took, now_read);
            }
        }
        reading
    }
}

/// Sleeps for `length`, in retry loops. Callers must not depend on the actual duration.
pub async fn pause(length: Duration) {
    drop(tokio::time::timeout(length, std::future::pending::<()>()).await);
}
