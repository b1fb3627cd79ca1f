//! The limits and defaults of a backup policy, each with its reason.
//!
//! The limits only keep numbers and lists small. Choosing sensible values within them is up to the operator.

const DAY_S: u64 = 24 * 60 * 60;

/// With an RPO under a minute, no run would finish before the next is due.
pub(super) const RPO_S: (u64, u64) = (60, 366 * DAY_S);

/// The shortest RPO with a journal. The newest journal segment and the last heartbeat can each be up to five seconds
/// old.
pub const CONTINUOUS_RPO_S_MIN: u64 = 15;

/// The default RPO with a journal. An election or an agent's restart does not breach it.
pub const CONTINUOUS_RPO_S_DEFAULT: u64 = 60;

/// No restore takes less than a minute, and waiting more than three months for one is pointless.
pub(super) const RTO_S: (u64, u64) = (60, 92 * DAY_S);

/// At most four weeks between runs. Anything longer is archiving, not backup.
pub(super) const EVERY_MINUTES: (u64, u64) = (1, 28 * 24 * 60);

/// One scheduled time every 15 minutes. More frequent runs need an interval schedule.
pub(super) const SLOTS_MAX: usize = 96;

/// Windows per policy: enough for several on each day of the week.
pub(super) const WINDOWS_MAX: usize = 32;

/// Blackouts per policy: enough for a few years of release freezes and accounting closes.
pub(super) const BLACKOUTS_MAX: usize = 64;

/// A one-off blackout lasts at most three months. For longer, pause the source, which is more visible.
pub(super) const BLACKOUT_S_MAX: i64 = 92 * 24 * 60 * 60;

/// Jurisdictions per policy. The largest named groups have about thirty countries.
pub const JURISDICTIONS_MAX: usize = 64;

/// Copies of one pack. This exceeds any realistic number of depot locations, and is half of what the catalogue can
/// track, so that all copies can move at once.
pub const COPIES_MAX: u8 = 8;

pub(super) const COPIES: (u64, u64) = (1, COPIES_MAX as u64);

/// A source whose run takes more than two weeks needs a different capture method.
pub(super) const RUN_MINUTES: (u64, u64) = (1, 14 * 24 * 60);

/// A jitter of more than six hours would obscure when a run is due.
pub(super) const JITTER_S: (u64, u64) = (0, 6 * 60 * 60);

/// The range of queue priorities.
pub(super) const PRIORITY: (u64, u64) = (0, 100);

/// Attempts per period. A run that fails this often needs an operator.
pub(super) const ATTEMPTS: (u64, u64) = (1, 20);

/// With a shorter backoff, a source that fails immediately would keep getting ahead of the others in the queue.
pub(super) const BACKOFF_BASE_S: (u64, u64) = (10, DAY_S);

/// At most a week, so that a backoff does not outlast the investigation of its cause.
pub(super) const BACKOFF_MAX_S: (u64, u64) = (10, 7 * DAY_S);

/// A year of snapshots every five minutes.
pub(super) const LAST: (u64, u64) = (0, 105_408);

/// A year of hours.
pub(super) const HOURLY: (u64, u64) = (0, 8_784);

/// From a day to ten years.
pub(super) const FULL_EVERY_DAYS: (u64, u64) = (1, 3660);

/// Days after which a full snapshot starts a new chain, unless the policy says otherwise.
pub const FULL_EVERY_DAYS_DEFAULT: u32 = 180;

/// Ten years of days.
pub(super) const DAILY: (u64, u64) = (0, 3660);

/// Ten years of weeks.
pub(super) const WEEKLY: (u64, u64) = (0, 522);

/// A hundred years of months.
pub(super) const MONTHLY: (u64, u64) = (0, 1200);

/// A hundred years.
pub(super) const YEARLY: (u64, u64) = (0, 100);

/// A hundred years of days.
pub(super) const DAYS_MIN: (u64, u64) = (0, 36_525);

/// Four hours, which is longer than a full scan of any source that was measured.
pub(super) const fn run_minutes_default() -> u32 {
    240
}

/// The middle of the range, which leaves room on both sides.
pub(super) const fn priority_default() -> u8 {
    50
}
