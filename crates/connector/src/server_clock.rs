//! Measures how far a server's clock is from this host's, and stores that in a snapshot's position.
//!
//! The server's time is read between two readings of the host's clock (Cristian's algorithm). The offset is taken at the
//! midpoint, and half the round trip is its error bound.

use std::collections::BTreeMap;

use strongroom_core::time::WallTime;
use strongroom_platform::clock::{Clock, SystemClock};

const TIME: &str = "server_time";
const OFFSET: &str = "server_clock_offset_us";
const ERROR: &str = "server_clock_error_us";

/// A server's clock against the clock of the host that took the snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServerClock {
    /// How far the server is ahead, in microseconds.
    pub ahead_us: i64,
    /// The error bound, in microseconds.
    pub error_us: u64,
}

impl ServerClock {
    /// Calls `read`, which returns the server's current time, and adds the result to a position.
    pub fn measure<E>(
        position: &mut BTreeMap<String, String>,
        read: impl FnOnce() -> Result<String, E>,
    ) -> Result<(), E> {
        let before = SystemClock.reading().wall;
        let text = read()?;
        let after = SystemClock.reading().wall;
        if let Some(server) = WallTime::parse(&text) {
            position.insert(OFFSET.to_owned(), server.0.saturating_sub(before.0.midpoint(after.0)).to_string());
            position.insert(ERROR.to_owned(), (after.0.abs_diff(before.0) / 2 + 1).to_string());
        }
        position.insert(TIME.to_owned(), text);
        Ok(())
    }

    /// Adds a measurement that was made in another way to a position.
    pub fn record(self, position: &mut BTreeMap<String, String>) {
        let time = WallTime(SystemClock.reading().wall.0.saturating_add(self.ahead_us));
        position.insert(TIME.to_owned(), time.to_rfc3339());
        position.insert(OFFSET.to_owned(), self.ahead_us.to_string());
        position.insert(ERROR.to_owned(), self.error_us.to_string());
    }

    /// The measurement in a position, if it has one.
    pub fn of(position: &BTreeMap<String, String>) -> Option<Self> {
        Some(Self { ahead_us: position.get(OFFSET)?.parse().ok()?, error_us: position.get(ERROR)?.parse().ok()? })
    }

    /// Removes the measurement from a position, and returns it.
    pub fn take(position: &mut BTreeMap<String, String>) -> Option<Self> {
        Self::of(position).inspect(|_| position.retain(|name, _| name != OFFSET && name != ERROR))
    }

    /// The time that the server reported while the snapshot was opened.
    pub fn reported_time(position: &BTreeMap<String, String>) -> Option<WallTime> {
        WallTime::parse(position.get(TIME)?)
    }
}
