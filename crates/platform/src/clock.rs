//! The wall clock and the monotonic clock of a machine.
//!
//! Only this module reads the operating system's clocks. The wall clock gives the time of day: it may be wrong, and may
//! jump in either direction. The monotonic clock gives the time since boot: it never goes back, and keeps counting
//! during suspend. They have different types so that they can't be confused. Neither clock gives the corrected time
//! that is recorded in snapshots.
//!
//! No safety property may depend on [`WallTime`]. A [`MonotonicTime`] that is kept across a reboot is meaningless
//! without the id of the boot in which it was read.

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
