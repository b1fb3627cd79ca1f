//! The retention function: from a policy, snapshots and holds to a decision for each snapshot.
//!
//! A snapshot is *superseded* only by a newer one that the coordinator ordered, that is complete if it is complete, and
//! protected if it is protected. So neither a flood of snapshots nor a run of bad ones changes the decision about another.
//!
//! A rule such as `daily=14` covers the 14 calendar days that end with the newest superseding snapshot, so nothing more is
//! forgotten while backups fail. For a removed source they end now. Ages always count from now.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use jiff::Timestamp;
use jiff::civil::Date;
use jiff::tz::TimeZone;
use serde::{Deserialize, Serialize};
use strongroom_core::contract::Retention;
use strongroom_core::id::SnapshotId;
use strongroom_core::time::WallTime;

use crate::holds::{Hold, Scope};
use crate::{DAY_MS, HOUR_MS, Sequences, elapsed_ms};

/// A snapshot, as the catalog knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts about a snapshot")]
pub struct Entry {
    /// Its sequence number.
    pub sequence: u64,
    /// Its id.
    pub snapshot: SnapshotId,
    /// When it was taken.
    pub taken: WallTime,
    /// Whether everything was captured.
    pub is_complete: bool,
    /// Whether it has the copies that the policy requires.
    pub is_protected: bool,
    /// Whether it is the result of a run that the schedule or an operator started.
    pub is_ordered: bool,
    /// Whether it starts a chain.
    pub is_full: bool,
    /// The size of the packs that it added.
    pub pack_bytes: u64,
}

/// The snapshots that the journal of a held period needs: from the last complete one before the period, which is replayed
/// from, to the first complete one after it, which stores its end. `snapshots` are those that have not expired, ascending.
pub fn needed_by_journal(scope: Scope, snapshots: &[Entry]) -> Sequences {
    let Scope::Period { from, until } = scope else { return Sequences::default() };
    let mut complete = snapshots.iter().filter(|it| it.is_complete).peekable();
    let mut intervals = Vec::new();
    while let Some(base) = complete.next() {
        let next = complete.peek().copied();
        if until.is_none_or(|it| it > base.taken) && from.zip(next).is_none_or(|(from, next)| from < next.taken) {
            intervals.extend(next.or(snapshots.last()).map(|last| (base.sequence, last.sequence)));
        }
    }
    intervals.into()
}

/// Why a snapshot is kept or forgotten. The first that applies is given.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Reason {
    /// Kept: a hold covers it.
    Hold,
    /// Kept: the source is registered, and no newer snapshot supersedes it.
    Newest,
    /// Kept: its time is in the future, so its age is unknown.
    FutureTime,
    /// Forgotten: it is older than `days_max`.
    DaysMax,
    /// Kept: it or the journal after it is younger than `days_min`, or the policy has no rule but `days_max`.
    Age,
    /// Kept: it is among the `last` snapshots.
    Last,
    /// Kept: it is the newest of its hour.
    Hourly,
    /// Kept: it is the newest of its day.
    Daily,
    /// Kept: it is the newest of its week.
    Weekly,
    /// Kept: it is the newest of its month.
    Monthly,
    /// Kept: it is the newest of its year.
    Yearly,
    /// Forgotten: no rule keeps it.
    NoRule,
    /// Kept: it is suspect, and neither accepted nor repaired.
    Suspect,
    /// Kept: it precedes such a snapshot.
    BeforeSuspect,
    /// Kept: it is younger than the rule for one of its tags.
    Tag,
    /// Kept: it is younger than a rule for a tag, and the coordinator does not know its tags.
    TagsUnknown,
}

impl Reason {
    /// Whether the snapshot is kept.
    pub const fn keeps(self) -> bool {
        !matches!(self, Self::DaysMax | Self::NoRule)
    }

    /// The reason in words.
    pub const fn text(self) -> &'static str {
        match self {
            Self::Hold => "hold",
            Self::Newest => "newest",
            Self::FutureTime => "dated in the future",
            Self::DaysMax => "older than days_max",
            Self::Age => "young enough",
            Self::Last => "last",
            Self::Hourly => "hourly",
            Self::Daily => "daily",
            Self::Weekly => "weekly",
            Self::Monthly => "monthly",
            Self::Yearly => "yearly",
            Self::NoRule => "no rule keeps it",
            Self::Suspect => "suspect, until accepted or repaired",
            Self::BeforeSuspect => "precedes a suspect snapshot",
            Self::Tag => "tag",
            Self::TagsUnknown => "its tags are unknown",
        }
    }
}

/// Everything but the snapshots that decisions depend on.
#[derive(Clone, Copy, Debug)]
pub struct Rules<'a> {
    /// The policy's rules.
    pub retention: Retention,
    /// The zone in which days, weeks, months and years begin. Weeks begin on Monday, and hours are those of UTC.
    pub zone: &'a TimeZone,
    /// The source's holds.
    pub holds: &'a [Hold],
    /// Whether the source was removed.
    pub is_removed: bool,
    /// The time of the decision.
    pub now: WallTime,
}

const PERIOD_REASONS: [Reason; 5] = [Reason::Hourly, Reason::Daily, Reason::Weekly, Reason::Monthly, Reason::Yearly];

/// The numbers of the hour, day, week, month and year of a time.
type Periods = [i64; 5];

/// The newer snapshots that supersede those of one quality.
#[derive(Default)]
struct Newer {
    count: u32,
    /// The latest period of each kind among them.
    latest: Option<Periods>,
    /// The periods that they are in, by kind.
    periods: [BTreeSet<i64>; 5],
}

impl Rules<'_> {
    /// The decision for each snapshot. `snapshots` ascend by sequence number.
    pub fn decide(&self, snapshots: &[Entry]) -> Vec<Reason> {
        let qualities = [(false, false), (false, true), (true, false), (true, true)];
        let mut newer = qualities.map(|quality| (quality, Newer::default()));
        let mut reasons = Vec::with_capacity(snapshots.len());
        let current = self.periods(self.now);
        for (entry, time) in snapshots.iter().zip(self.corrected_times(snapshots)).rev() {
            let (periods, mut reason) = (self.periods(time), Reason::NoRule);
            for ((is_complete, is_protected), newer) in &mut newer {
                if (*is_complete, *is_protected) == (entry.is_complete, entry.is_protected) {
                    let latest = if self.is_removed { current } else { newer.latest.unwrap_or(periods) };
                    reason = self.by_age(entry, time, newer).unwrap_or_else(|| self.by_count(periods, latest, newer));
                }
                let is_as_good = entry.is_complete >= *is_complete && entry.is_protected >= *is_protected;
                if is_as_good && entry.is_ordered && !self.is_future(time) {
                    newer.add(periods);
                }
            }
            reasons.push(reason);
        }
        reasons.reverse();
        reasons
    }

    /// Also keeps what point-in-time recovery needs: the snapshot before those that are younger than `days_min`.
    pub(crate) fn keep_recovery_window(&self, snapshots: &[Entry], reasons: &mut [Reason]) {
        let times = self.corrected_times(snapshots);
        let all = snapshots.iter().zip(times).zip(reasons);
        let mut complete = all.filter(|((entry, _), _)| entry.is_complete).map(|((_, time), reason)| (time, reason));
        let Some((_, mut before)) = complete.next() else { return };
        for (end, after) in complete {
            if *before == Reason::NoRule && elapsed_ms(end, self.now) / DAY_MS < self.retention.days_min.into() {
                *before = Reason::Age;
            }
            before = after;
        }
    }

    /// Also keeps the newest snapshot of a recovery set in each period, which a later backup of this member alone would
    /// displace. `shares` are the member's parts of such snapshots.
    pub(crate) fn keep_set_shares(&self, shares: &Sequences, snapshots: &[Entry], reasons: &mut [Reason]) {
        let all = snapshots.iter().zip(self.corrected_times(snapshots)).zip(reasons).rev();
        // As many snapshots as `last` counts are kept already.
        let (mut latest, mut newer) = (None, Newer { count: u32::MAX, ..Newer::default() });
        for ((entry, time), reason) in all.filter(|((entry, time), _)| entry.is_complete && !self.is_future(*time)) {
            let (periods, supersedes) = (self.periods(time), entry.is_ordered && entry.is_protected);
            latest = latest.or_else(|| supersedes.then_some(periods));
            if shares.contains(entry.sequence) {
                if *reason == Reason::NoRule {
                    *reason = self.by_count(periods, latest.unwrap_or(periods), &newer);
                }
                if supersedes {
                    newer.add(periods);
                }
            }
        }
    }

    fn is_future(&self, time: WallTime) -> bool {
        elapsed_ms(self.now, time) > HOUR_MS
    }

    /// A snapshot is not older than an ordered one before it, whatever a clock that was set back recorded.
    pub(crate) fn corrected_times(&self, snapshots: &[Entry]) -> Vec<WallTime> {
        let mut earliest = WallTime(i64::MIN);
        let corrected = |entry: &Entry| {
            let time = entry.taken.max(earliest);
            if entry.is_ordered && !self.is_future(time) {
                earliest = time;
            }
            time
        };
        snapshots.iter().map(corrected).collect()
    }

    fn by_age(&self, entry: &Entry, time: WallTime, newer: &Newer) -> Option<Reason> {
        let Retention { days_min, days_max, .. } = self.retention;
        let age_days = elapsed_ms(time, self.now) / DAY_MS;
        if self.holds.iter().any(|hold| hold.scope.covers(entry.sequence, entry.taken)) {
            Some(Reason::Hold)
        } else if newer.count == 0 && !self.is_removed {
            Some(Reason::Newest)
        } else if self.is_future(time) {
            Some(Reason::FutureTime)
        } else if days_max > 0 && age_days >= days_max.into() {
            Some(Reason::DaysMax)
        } else {
            let has_only_maximum = self.retention == Retention { days_max, ..Retention::default() };
            (age_days < days_min.into() || has_only_maximum).then_some(Reason::Age)
        }
    }

    fn by_count(&self, periods: Periods, latest: Periods, newer: &Newer) -> Reason {
        let Retention { last, hourly, daily, weekly, monthly, yearly, .. } = self.retention;
        let counts = [hourly, daily, weekly, monthly, yearly];
        let (mut is_in_window, mut reason) = (false, None);
        let kinds = periods.into_iter().zip(latest).zip(counts).zip(newer.periods.iter().zip(PERIOD_REASONS));
        for (((period, latest), count), (taken, kind)) in kinds {
            if count > 0 && latest - period < count.into() {
                is_in_window = true;
                reason = reason.or_else(|| (!taken.contains(&period)).then_some(kind));
            }
        }
        // No snapshot follows those of a removed source, so `last` ends with the longest of its other rules.
        let has_run_out = self.is_removed && !is_in_window && counts != [0; 5];
        if newer.count < last && !has_run_out { Reason::Last } else { reason.unwrap_or(Reason::NoRule) }
    }

    fn periods(&self, time: WallTime) -> Periods {
        const A_MONDAY: Date = Date::constant(1970, 1, 5);
        let instant = Timestamp::from_microsecond(time.0).unwrap_or_default();
        let date = self.zone.to_datetime(instant).date();
        let (day, year) = (date.duration_since(A_MONDAY).as_hours() / 24, i64::from(date.year()));
        [time.0.div_euclid(3_600_000_000), day, day.div_euclid(7), year * 12 + i64::from(date.month()), year]
    }
}

impl Newer {
    fn add(&mut self, periods: Periods) {
        self.count = self.count.saturating_add(1);
        for (latest, period) in self.latest.get_or_insert(periods).iter_mut().zip(periods) {
            *latest = period.max(*latest);
        }
        for (taken, period) in self.periods.iter_mut().zip(periods) {
            taken.insert(period);
        }
    }
}
