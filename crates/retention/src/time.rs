//! Durations in milliseconds, as cluster time counts them.

use strongroom_core::time::WallTime;

/// An hour in milliseconds.
pub const HOUR_MS: u64 = 3_600_000;
/// A day in milliseconds.
pub const DAY_MS: u64 = 24 * HOUR_MS;

/// Milliseconds from one time to another; 0 if the other is not later.
pub fn elapsed_ms(from: WallTime, to: WallTime) -> u64 {
    u64::try_from(to.0.saturating_sub(from.0) / 1_000).unwrap_or_default()
}

/// The time that many milliseconds later.
pub const fn later(time: WallTime, ms: u64) -> WallTime {
    WallTime(time.0.saturating_add_unsigned(ms.saturating_mul(1_000)))
}
