//! The clocks of one machine.
//!
//! Owns the only calls that read a clock of the operating system. The wall clock says what people call the time: it may
//! be wrong, and may jump either way. The monotonic clock only says how much time has passed on this machine since it
//! was started; it never goes back, and counts while the machine sleeps. They are different types, so that neither can
//! be taken for the other, and neither is the corrected time that a snapshot publishes.
//!
//! No safety property may rest on [`WallTime`]. Nothing here survives a restart of the machine: a [`MonotonicTime`]
//! kept across one means nothing without the boot it belongs to.

mod sim;
mod system;

use std::time::Duration;

pub use sim::SimClock;
pub use strongroom_core::clock::Reading;
pub use strongroom_core::time::{MonotonicTime, WallTime};
pub use system::{SystemClock, boot_id};

/// How often the clocks are read to find what they say at one moment.
const READINGS: u32 = 3;

/// Reads the clocks of the machine that this process runs on, or of a simulated one.
pub trait Clock: Send + Sync {
    /// What this machine believes the time of day to be.
    fn wall(&self) -> WallTime;

    /// How long this machine has been running.
    fn monotonic(&self) -> MonotonicTime;

    /// How long this machine has slept since it was started.
    fn asleep(&self) -> Duration;

    /// What all clocks say at one moment.
    fn reading(&self) -> Reading {
        let read = |_| {
            let reading = Reading { monotonic: self.monotonic(), asleep: self.asleep(), wall: self.wall() };
            (self.monotonic().since(reading.monotonic), reading)
        };
        // A thread that is held up between two clocks would see one of them leap.
        let (mut took, mut reading) = read(0);
        for (now_took, now_read) in (1..READINGS).map(read) {
            if now_took < took {
                (took, reading) = (now_took, now_read);
            }
        }
        reading
    }
}

/// A wait of a given length, for loops that try again. Nothing may depend on how long it took.
pub async fn pause(length: Duration) {
    drop(tokio::time::timeout(length, std::future::pending::<()>()).await);
}
