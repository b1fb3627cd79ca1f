//! The limits and defaults of a backup policy, each with its reason.
//!
//! The limits only keep numbers and lists small. Choosing sensible values within them is up to the operator.

const DAY_S: u64 = 24 * 60 * 60;

/// The allowed range of the RPO, in seconds. With an RPO under a minute, no run would finish before the next is due.
pub(super) const RPO_S: (u64, u64) = (60, 366 * DAY_S);

/// The shortest RPO of a continuous source. It must allow for the newest journal segment and the last heartbeat, which
/// can each be up to five seconds old.
pub const CONTINUOUS_RPO_S_MIN: u64 = 15;

/// The default RPO of a continuous source. It is long enough that a leader election or an agent's restart does not
/// breach it.
pub const CONTINUOUS_RPO_S_DEFAULT: u64 = 60;

/// The allowed range of the RTO, in seconds. No restore takes less than a minute, and waiting more than three months
/// for one is pointless.
pub(super) const RTO_S: (u64, u64) = (60, 92 * DAY_S);

/// The allowed range of the interval between runs. More than four weeks is archiving, not backup.
pub(super) const EVERY_MINUTES: (u64, u64) = (1, 28 * 24 * 60);

/// The maximum number of times of day in a calendar schedule: enough for a run every 15 minutes. More frequent runs
/// need an interval schedule.
pub(super) const SLOTS_MAX: usize = 96;

/// The maximum number of backup windows per policy: enough for several on each day of the week.
pub(super) const WINDOWS_MAX: usize = 32;

/// The maximum number of blackout periods per policy: enough for a few years of release freezes and accounting closes.
pub(super) const BLACKOUTS_MAX: usize = 64;

/// The maximum length of a one-off blackout: three months. To stop backups for longer, pause the source, which is more
/// visible to operators.
pub(super) const BLACKOUT_S_MAX: i64 = 92 * 24 * 60 * 60;

/// The maximum number of jurisdictions per policy. The largest named groups have about thirty countries.
pub const JURISDICTIONS_MAX: usize = 64;

/// The maximum number of copies that a policy can require, which exceeds any realistic number of depot locations. The
/// catalog can track twice as many per pack, so all copies can move to new depots at once.
pub const COPIES_MAX: u8 = 8;

pub(super) const COPIES: (u64, u64) = (1, COPIES_MAX as u64);

/// The allowed range of a run's expected duration. A source whose run takes more than two weeks needs a different
/// capture method.
pub(super) const RUN_MINUTES: (u64, u64) = (1, 14 * 24 * 60);

/// The allowed range of the jitter that delays a run's start. More than six hours would obscure when a run is due.
pub(super) const JITTER_S: (u64, u64) = (0, 6 * 60 * 60);

/// The range of queue priorities.
pub(super) const PRIORITY: (u64, u64) = (0, 100);

/// The allowed range of attempts per scheduled run. A run that fails 20 times needs an operator.
pub(super) const ATTEMPTS: (u64, u64) = (1, 20);

/// The allowed range of the delay before the first retry. With less than ten seconds, a source that fails immediately
/// would keep getting ahead of other sources in the queue.
pub(super) const BACKOFF_BASE_S: (u64, u64) = (10, DAY_S);

/// The allowed range of the longest delay between retries. The limit is a week, so that the delay does not outlast the
/// investigation of the failure.
pub(super) const BACKOFF_MAX_S: (u64, u64) = (10, 7 * DAY_S);

/// The allowed range of `retention.last`: up to a year of snapshots taken every five minutes.
pub(super) const LAST: (u64, u64) = (0, 105_408);

/// The allowed range of `retention.hourly`: up to a year.
pub(super) const HOURLY: (u64, u64) = (0, 8_784);

/// The allowed range of the days between full snapshots: from a day to ten years.
pub(super) const FULL_EVERY_DAYS: (u64, u64) = (1, 3660);

/// Days after which a full snapshot starts a new chain, unless the policy says otherwise.
pub const FULL_EVERY_DAYS_DEFAULT: u32 = 180;

/// The allowed range of `retention.daily`: up to ten years.
pub(super) const DAILY: (u64, u64) = (0, 3660);

/// The allowed range of `retention.weekly`: up to ten years.
pub(super) const WEEKLY: (u64, u64) = (0, 522);

/// The allowed range of `retention.monthly`: up to a hundred years.
pub(super) const MONTHLY: (u64, u64) = (0, 1200);

/// The allowed range of `retention.yearly`: up to a hundred years.
pub(super) const YEARLY: (u64, u64) = (0, 100);

/// The allowed range of `retention.days_min`: up to a hundred years.
pub(super) const DAYS_MIN: (u64, u64) = (0, 36_525);

/// The default for a run's expected maximum duration: four hours, which is longer than a full scan of any source that
/// was measured.
pub(super) const fn run_minutes_default() -> u32 {
    240
}

/// The default priority of a source. It is the middle of the range, so other sources can rank higher or lower.
pub(super) const fn priority_default() -> u8 {
    50
}
