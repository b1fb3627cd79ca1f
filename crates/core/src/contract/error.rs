//! Contracts that can't be kept as they are written. Every message names the key and says what to do.

use super::ZoneName;

/// Why a contract is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ContractError {
    /// A number is too small or too large.
    #[error("{key}: {found} is out of range; use {least} to {most}")]
    OutOfBounds {
        /// The key.
        key: String,
        /// What it says.
        found: u64,
        /// The least that is allowed.
        least: u64,
        /// The most that is allowed.
        most: u64,
    },
    /// A list has nothing in it.
    #[error("{key}: the list is empty; add at least one entry, or omit the key if it is optional")]
    Empty {
        /// The key.
        key: String,
    },
    /// A list is too long.
    #[error("{key}: {count} entries are too many; the limit is {most}")]
    TooMany {
        /// The key.
        key: String,
        /// How many there are.
        count: usize,
        /// How many there may be.
        most: usize,
    },
    /// Nothing would be kept.
    #[error("retention: nothing would be kept; set a count or days_min")]
    NothingKept,
    /// More regions than copies.
    #[error("regions: {copies} copies can't be spread over {regions} regions; raise copies or lower regions")]
    RegionsBeyondCopies {
        /// Regions asked for.
        regions: u8,
        /// Copies asked for.
        copies: u8,
    },
    /// Runs are further apart than what may be lost.
    #[error("cadence: scheduled runs can be {} apart, but the RPO is {}", duration(*.gap_s), duration(*.rpo_s))]
    CadenceBeyondRpo {
        /// The longest distance between slots.
        gap_s: u64,
        /// What was promised.
        rpo_s: u64,
    },
    /// Starts are spread beyond the next slot.
    #[error("jitter_s: {jitter_s} s overlaps the next scheduled run, which can be due after {gap_s} s; lower jitter_s")]
    JitterBeyondCadence {
        /// Seconds of jitter.
        jitter_s: u32,
        /// The shortest distance between slots.
        gap_s: u64,
    },
    /// The first back-off is longer than the longest.
    #[error(
        "retries.backoff_base_s: {base_s} s exceeds backoff_max_s, {most_s}; lower backoff_base_s or \
         raise backoff_max_s"
    )]
    BackoffBackwards {
        /// The first back-off.
        base_s: u32,
        /// The longest.
        most_s: u32,
    },
    /// Something is to begin at the end of the day.
    #[error("{key}: 24:00 is the end of a day; write 00:00, and the next day")]
    BeginsAtEnd {
        /// The key.
        key: String,
    },
    /// A window or blackout begins when it ends.
    #[error("{key}: from and to are the same; for a whole day write 00:00 to 24:00")]
    NoLength {
        /// The key.
        key: String,
    },
    /// An absolute blackout ends before it begins.
    #[error("{key}: until is not after from; swap them, or remove it")]
    Backwards {
        /// The key.
        key: String,
    },
    /// An absolute blackout is too long.
    #[error("{key}: {days} days are too long for a blackout, {most} at most; pause the source instead")]
    BlackoutTooLong {
        /// The key.
        key: String,
        /// Its days.
        days: i64,
        /// The most.
        most: i64,
    },
    /// No zone data are installed, or none that have this name.
    #[error("{key}: unknown time zone {zone}; check its spelling, install the time zone data (tzdata), or use UTC")]
    UnknownZone {
        /// The key.
        key: String,
        /// The zone.
        zone: ZoneName,
    },
    /// The blackouts cover all windows.
    #[error("windows: the blackouts leave no time in which a run may start; widen a window or shorten a blackout")]
    NeverOpen,
    /// Nothing may start for longer than what may be lost.
    #[error("windows: for {} no run may start, but the RPO is {}; open more windows, or allow a longer RPO", duration(*.closed_s), duration(*.rpo_s))]
    ClosedBeyondRpo {
        /// The longest time without an opening.
        closed_s: u64,
        /// What was promised.
        rpo_s: u64,
    },
}

/// Seconds in the largest unit that divides them, as they are typed.
fn duration(seconds: u64) -> String {
    let unit = [(86_400, "d"), (3_600, "h"), (60, "m")].into_iter().find(|(length, _)| seconds.is_multiple_of(*length));
    unit.map_or_else(|| format!("{seconds}s"), |(length, unit)| format!("{}{unit}", seconds / length))
}
