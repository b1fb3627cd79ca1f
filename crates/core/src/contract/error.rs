//! Validation errors of a backup policy. Every message names the invalid setting and says how to fix it.

use super::ZoneName;

/// Why a backup policy is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BackupPolicyError {
    /// A number is too small or too large.
    #[error("{key}: {found} is out of range; use {least} to {most}")]
    OutOfBounds {
        /// The name of the invalid setting.
        key: String,
        /// The value found.
        found: u64,
        /// The minimum allowed.
        least: u64,
        /// The maximum allowed.
        most: u64,
    },
    /// A list is empty.
    #[error("{key}: the list is empty; add at least one entry, or omit the key if it is optional")]
    Empty {
        /// The name of the invalid setting.
        key: String,
    },
    /// A list is too long.
    #[error("{key}: {count} entries are too many; the limit is {most}")]
    TooMany {
        /// The name of the invalid setting.
        key: String,
        /// The number of entries.
        count: usize,
        /// The maximum allowed.
        most: usize,
    },
    /// The retention settings would keep no snapshot.
    #[error("retention: nothing would be kept; set a count or days_min")]
    NothingKept,
    /// More regions than copies.
    #[error("regions: {copies} copies can't be spread over {regions} regions; raise copies or lower regions")]
    RegionsBeyondCopies {
        /// The number of regions requested.
        regions: u8,
        /// The number of copies requested.
        copies: u8,
    },
    /// Scheduled runs are further apart than the RPO.
    #[error("cadence: scheduled runs can be {} apart, but the RPO is {}", duration(*.gap_s), duration(*.rpo_s))]
    CadenceBeyondRpo {
        /// The longest gap between scheduled runs.
        gap_s: u64,
        /// The RPO.
        rpo_s: u64,
    },
    /// The jitter can delay a run past the next scheduled one.
    #[error("jitter_s: {jitter_s} s overlaps the next scheduled run, which can be due after {gap_s} s; lower jitter_s")]
    JitterBeyondCadence {
        /// Seconds of jitter.
        jitter_s: u32,
        /// The shortest gap between scheduled runs.
        gap_s: u64,
    },
    /// The initial backoff exceeds the maximum backoff.
    #[error(
        "retries.backoff_base_s: {base_s} s exceeds backoff_max_s, {most_s}; lower backoff_base_s or \
         raise backoff_max_s"
    )]
    BackoffBackwards {
        /// The initial backoff.
        base_s: u32,
        /// The maximum backoff.
        most_s: u32,
    },
    /// A start time is 24:00.
    #[error("{key}: 24:00 is the end of a day; write 00:00, and the next day")]
    BeginsAtEnd {
        /// The name of the invalid setting.
        key: String,
    },
    /// A window or blackout has the same start and end.
    #[error("{key}: from and to are the same; for a whole day write 00:00 to 24:00")]
    NoLength {
        /// The name of the invalid setting.
        key: String,
    },
    /// A one-off blackout does not end after it begins.
    #[error("{key}: until is not after from; swap them, or remove it")]
    Backwards {
        /// The name of the invalid setting.
        key: String,
    },
    /// A one-off blackout is too long.
    #[error("{key}: {days} days are too long for a blackout, {most} at most; pause the source instead")]
    BlackoutTooLong {
        /// The name of the invalid setting.
        key: String,
        /// The blackout's length in days.
        days: i64,
        /// The maximum allowed.
        most: i64,
    },
    /// No time zone data is installed, or it has no zone with this name.
    #[error("{key}: unknown time zone {zone}; check its spelling, install the time zone data (tzdata), or use UTC")]
    UnknownZone {
        /// The name of the invalid setting.
        key: String,
        /// The name of the unknown time zone.
        zone: ZoneName,
    },
    /// The blackouts cover all windows.
    #[error("windows: the blackouts leave no time in which a run may start; widen a window or shorten a blackout")]
    NeverOpen,
    /// Windows and blackouts prevent runs for longer than the RPO.
    #[error("windows: for {} no run may start, but the RPO is {}; open more windows, or allow a longer RPO", duration(*.closed_s), duration(*.rpo_s))]
    ClosedBeyondRpo {
        /// The longest time in which no run may start.
        closed_s: u64,
        /// The RPO.
        rpo_s: u64,
    },
}

/// Formats seconds as a user would type them, in the largest unit that divides them.
fn duration(seconds: u64) -> String {
    let unit = [(86_400, "d"), (3_600, "h"), (60, "m")].into_iter().find(|(length, _)| seconds.is_multiple_of(*length));
    unit.map_or_else(|| format!("{seconds}s"), |(length, unit)| format!("{}{unit}", seconds / length))
}
