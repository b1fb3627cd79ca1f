//! Validates a backup policy and builds its [`ValidatedPolicy`].
//!
//! The result depends on the policy and the time zone database, but not on the clock: run windows and blackouts in
//! different time zones are compared over one winter and one summer fortnight of a fixed year.

use std::collections::BTreeSet;

use jiff::tz::{TimeZone, TimeZoneDatabase};

use super::bounds;
use super::calendar::{Blackout, Cadence, Calendar, Snapshots, Span, Window};
use super::recurrence::{DAY_S, Recurrence, Slots};
use super::run_windows::{RunWindows, Week, once};
use super::{BackupPolicy, BackupPolicyError, ResidencyDefault, Retention, ValidatedPolicy, Weekday, ZoneName};

/// The Unix start times of the two sample fortnights over which run windows are validated: Monday, 4 January 2027, and
/// Monday, 5 July 2027, both 00:00 UTC. Together they cover standard and summer time in both hemispheres.
const FORTNIGHTS_S: [i64; 2] = [1_799_020_800, 1_814_745_600];

/// The length of each sample period over which run windows are validated: a fortnight, plus one day for time zone
/// offsets.
const FORTNIGHT_DAYS: i64 = 15;

impl BackupPolicy {
    /// Validates the whole policy, and looks up its time zones in `zones`. That database may be empty if the policy
    /// uses only UTC and fixed offsets.
    pub fn validate(&self, zones: &TimeZoneDatabase) -> Result<ValidatedPolicy, BackupPolicyError> {
        self.check_bounds()?;
        let recurrence = self.cadence.recurrence(zones)?;
        self.check_recurrence(&recurrence)?;
        let run_windows = self.run_windows(zones)?;
        self.check_run_windows(&run_windows)?;
        Ok(ValidatedPolicy { contract: self.clone(), recurrence, run_windows })
    }

    /// Runs the checks that need no time zone database: numeric ranges, the placement of copies, and list lengths.
    /// [`Self::validate`] may still reject a policy that passes.
    pub fn check_bounds(&self) -> Result<(), BackupPolicyError> {
        self.check_numbers()?;
        self.check_placement()?;
        match self.cadence.snapshots() {
            Snapshots::Every(every) => within("cadence.every.minutes", every.minutes, bounds::EVERY_MINUTES)?,
            Snapshots::Calendar(calendar) => {
                non_empty_and_at_most("cadence.calendar.at", calendar.at.len(), bounds::SLOTS_MAX)?;
            }
        }
        at_most("windows", self.windows.len(), bounds::WINDOWS_MAX)?;
        at_most("blackouts", self.blackouts.len(), bounds::BLACKOUTS_MAX)
    }

    fn check_numbers(&self) -> Result<(), BackupPolicyError> {
        let (kept, retries) = (&self.retention, &self.retries);
        let shortest_s = if self.is_continuous() { bounds::CONTINUOUS_RPO_S_MIN } else { bounds::RPO_S.0 };
        within("rpo_s", self.rpo_s, (shortest_s, bounds::RPO_S.1))?;
        within("rto_s", self.rto_s, bounds::RTO_S)?;
        within("retention.last", kept.last, bounds::LAST)?;
        within("retention.hourly", kept.hourly, bounds::HOURLY)?;
        within("retention.daily", kept.daily, bounds::DAILY)?;
        within("retention.weekly", kept.weekly, bounds::WEEKLY)?;
        within("retention.monthly", kept.monthly, bounds::MONTHLY)?;
        within("retention.yearly", kept.yearly, bounds::YEARLY)?;
        within("retention.days_min", kept.days_min, bounds::DAYS_MIN)?;
        if kept.days_max > 0 {
            within("retention.days_max", kept.days_max, (kept.days_min.into(), bounds::DAYS_MIN.1))?;
        }
        let longest = if kept.days_max > 0 { kept.days_max.into() } else { bounds::DAYS_MIN.1 };
        for (tag, days) in self.tag_rules() {
            within(&format!("days of tag:{}", tag.as_str()), days, (1, longest))?;
        }
        self.full_every_days.map(|days| within("full_every_days", days, bounds::FULL_EVERY_DAYS)).transpose()?;
        within("run_minutes_max", self.run_minutes_max, bounds::RUN_MINUTES)?;
        within("jitter_s", self.jitter_s, bounds::JITTER_S)?;
        within("priority", self.priority, bounds::PRIORITY)?;
        within("retries.attempts_max", retries.attempts_max, bounds::ATTEMPTS)?;
        within("retries.backoff_base_s", retries.backoff_base_s, bounds::BACKOFF_BASE_S)?;
        within("retries.backoff_max_s", retries.backoff_max_s, bounds::BACKOFF_MAX_S)?;
        let (base_s, most_s) = (retries.backoff_base_s, retries.backoff_max_s);
        if base_s > most_s {
            return Err(BackupPolicyError::BackoffBackwards { base_s, most_s });
        }
        if *kept == Retention::default() { Err(BackupPolicyError::NothingKept) } else { Ok(()) }
    }

    fn check_placement(&self) -> Result<(), BackupPolicyError> {
        within("copies", self.copies, bounds::COPIES)?;
        within("regions", self.regions, bounds::COPIES)?;
        let (regions, copies) = (self.regions, self.copies);
        if regions > copies {
            return Err(BackupPolicyError::RegionsBeyondCopies { regions, copies });
        }
        at_most("forbidden", self.forbidden.len(), bounds::JURISDICTIONS_MAX)?;
        at_most("restore_in", self.restore_in.len(), bounds::JURISDICTIONS_MAX)?;
        self.defaults.iter().try_for_each(ResidencyDefault::check_bounds)?;
        non_empty_and_at_most("jurisdictions", self.jurisdictions.len(), bounds::JURISDICTIONS_MAX)
    }

    fn check_recurrence(&self, recurrence: &Recurrence) -> Result<(), BackupPolicyError> {
        let (least, most) = recurrence.gaps_s();
        let (least, gap_s) = (seconds(least), seconds(most));
        if gap_s > self.rpo_s && !self.is_continuous() {
            return Err(BackupPolicyError::CadenceBeyondRpo { gap_s, rpo_s: self.rpo_s });
        }
        if u64::from(self.jitter_s) >= least {
            return Err(BackupPolicyError::JitterBeyondCadence { jitter_s: self.jitter_s, gap_s: least });
        }
        Ok(())
    }

    fn run_windows(&self, zones: &TimeZoneDatabase) -> Result<RunWindows, BackupPolicyError> {
        let mut run_windows = RunWindows::default();
        for (at, window) in self.windows.iter().enumerate() {
            run_windows.windows.push(week(&format!("windows[{at}]"), window, zones)?);
        }
        for (at, blackout) in self.blackouts.iter().enumerate() {
            match blackout {
                Blackout::Weekly(window) => {
                    run_windows.weekly.push(week(&format!("blackouts[{at}].weekly"), window, zones)?);
                }
                Blackout::Once(span) => run_windows.once.push(absolute(&format!("blackouts[{at}].once"), span)?),
            }
        }
        Ok(run_windows)
    }

    /// Checks that the weekly windows and blackouts let runs start often enough. One-off blackouts are ignored: they
    /// don't recur, and a source that they delay is reported as overdue.
    fn check_run_windows(&self, run_windows: &RunWindows) -> Result<(), BackupPolicyError> {
        let weekly = RunWindows { once: Vec::new(), ..run_windows.clone() };
        for from in FORTNIGHTS_S {
            let closed = weekly.closed_s_max(from, FORTNIGHT_DAYS);
            if closed >= FORTNIGHT_DAYS * DAY_S {
                return Err(BackupPolicyError::NeverOpen);
            }
            if seconds(closed) > self.rpo_s && !self.is_continuous() {
                return Err(BackupPolicyError::ClosedBeyondRpo { closed_s: seconds(closed), rpo_s: self.rpo_s });
            }
        }
        Ok(())
    }
}

impl ResidencyDefault {
    /// Checks that no list of jurisdictions is too long.
    pub fn check_bounds(&self) -> Result<(), BackupPolicyError> {
        at_most("jurisdictions", self.jurisdictions.len(), bounds::JURISDICTIONS_MAX)?;
        at_most("forbidden", self.forbidden.len(), bounds::JURISDICTIONS_MAX)?;
        at_most("restore_in", self.restore_in.len(), bounds::JURISDICTIONS_MAX)
    }
}

impl Cadence {
    /// The first scheduled time after `now_s`. Both are in seconds since the Unix epoch.
    pub fn next_after(&self, now_s: i64, zones: &TimeZoneDatabase) -> Result<Option<i64>, BackupPolicyError> {
        Ok(self.recurrence(zones)?.next(now_s))
    }

    pub(super) fn recurrence(&self, zones: &TimeZoneDatabase) -> Result<Recurrence, BackupPolicyError> {
        match &self.snapshots() {
            Snapshots::Every(every) => Ok(Recurrence::Every { step_s: i64::from(every.minutes) * 60 }),
            Snapshots::Calendar(calendar) => Ok(Recurrence::Calendar(slots(calendar, zones)?)),
        }
    }
}

fn slots(calendar: &Calendar, zones: &TimeZoneDatabase) -> Result<Slots, BackupPolicyError> {
    if calendar.at.iter().any(|time| time.is_end()) {
        return Err(BackupPolicyError::BeginsAtEnd { key: "cadence.calendar.at".to_owned() });
    }
    Ok(Slots {
        zone: zone("cadence.calendar.zone", &calendar.zone, zones)?,
        days: days("cadence.calendar.weekdays", &calendar.weekdays)?,
        minutes: calendar.at.iter().map(|time| time.minutes()).collect(),
    })
}

fn days(key: &str, weekdays: &BTreeSet<Weekday>) -> Result<[bool; 7], BackupPolicyError> {
    non_empty_and_at_most(key, weekdays.len(), Weekday::ALL.len())?;
    Ok(Weekday::ALL.map(|day| weekdays.contains(&day)))
}

fn week(key: &str, window: &Window, zones: &TimeZoneDatabase) -> Result<Week, BackupPolicyError> {
    days(&format!("{key}.weekdays"), &window.weekdays)?;
    if window.from.is_end() {
        return Err(BackupPolicyError::BeginsAtEnd { key: format!("{key}.from") });
    }
    if window.from == window.to {
        return Err(BackupPolicyError::NoLength { key: key.to_owned() });
    }
    Ok(Week::new(window, zone(&format!("{key}.zone"), &window.zone, zones)?))
}

fn absolute(key: &str, span: &Span) -> Result<(i64, i64), BackupPolicyError> {
    let (from, until) = once(span);
    if until <= from {
        return Err(BackupPolicyError::Backwards { key: key.to_owned() });
    }
    if until - from > bounds::BLACKOUT_S_MAX {
        let (days, most) = ((until - from) / DAY_S, bounds::BLACKOUT_S_MAX / DAY_S);
        return Err(BackupPolicyError::BlackoutTooLong { key: key.to_owned(), days, most });
    }
    Ok((from, until))
}

fn zone(key: &str, name: &ZoneName, zones: &TimeZoneDatabase) -> Result<TimeZone, BackupPolicyError> {
    name.resolve(zones).ok_or_else(|| BackupPolicyError::UnknownZone { key: key.to_owned(), zone: name.clone() })
}

fn within(key: &str, found: impl Into<u64>, (least, most): (u64, u64)) -> Result<(), BackupPolicyError> {
    let found = found.into();
    if (least..=most).contains(&found) {
        return Ok(());
    }
    Err(BackupPolicyError::OutOfBounds { key: key.to_owned(), found, least, most })
}

fn non_empty_and_at_most(key: &str, count: usize, most: usize) -> Result<(), BackupPolicyError> {
    if count == 0 { Err(BackupPolicyError::Empty { key: key.to_owned() }) } else { at_most(key, count, most) }
}

fn at_most(key: &str, count: usize, most: usize) -> Result<(), BackupPolicyError> {
    if count > most { Err(BackupPolicyError::TooMany { key: key.to_owned(), count, most }) } else { Ok(()) }
}

fn seconds(seconds: i64) -> u64 {
    u64::try_from(seconds).unwrap_or(0)
}
