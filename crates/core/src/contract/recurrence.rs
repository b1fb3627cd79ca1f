//! Computes a schedule's *slots*, the times at which a backup is due: the latest, the next, and the number in a range.
//!
//! A *schedule period* lasts from one slot to the next. Its number is its start time in minutes since the Unix epoch,
//! so a source's period numbers stay comparable when its policy changes.
//!
//! A change of UTC offset, as for daylight saving time, can skip or repeat a scheduled local time:
//!
//! - A skipped slot moves to the end of the skipped interval, and merges with any other slots there.
//! - A repeated local time is a slot only the first time.
//!
//! No computation iterates over the whole elapsed time, so a clock that is years ahead adds no cost.

use std::fmt;

use jiff::Timestamp;
use jiff::civil::{Date, DateTime, Time};
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};
use serde::{Deserialize, Serialize};

use super::Weekday;
use crate::time::WallTime;

pub(super) const DAY_S: i64 = 24 * 60 * 60;
pub(super) const WEEK_S: i64 = 7 * DAY_S;

/// The latest second that calendar arithmetic supports, in the year 8973. Later times are clamped to it.
const WALL_S_MAX: i64 = 221_000_000_000;

/// The number of days to search for the next or latest scheduled time: a week, plus the days that a time zone skips or
/// repeats when it moves across the date line.
const SEARCH_DAYS: usize = 10;

/// When the scheduled times in a long span are counted, only this many final weeks are enumerated. Earlier weeks are
/// counted by multiplication, so in those weeks two scheduled times count twice even if a clock change merges them.
const EXACT_WEEKS: i64 = 8;

/// The maximum number of time zone transitions to examine when looking for the end of a gap (local times that a clock
/// change skips). The first transition ends the gap, unless the zone changes its name at the same time.
const GAP_TRANSITIONS_MAX: usize = 4;

/// Converts a wall clock time to Unix seconds, clamped to the range that calendar arithmetic supports.
pub(crate) fn wall_seconds(wall: WallTime) -> i64 {
    wall.0.div_euclid(1_000_000).clamp(0, WALL_S_MAX)
}

/// One period of a source's schedule, numbered by its scheduled start time in minutes since the Unix epoch.
///
/// A source's period numbers only increase. A manual run has its own period.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Period(pub u64);

impl Period {
    /// The schedule period whose number is the minute that contains `second`, a Unix time.
    pub(crate) fn of_second(second: i64) -> Self {
        Self(u64::try_from(second.div_euclid(60)).unwrap_or(0))
    }

    /// The first second of the period's minute, clamped to the range that calendar arithmetic supports.
    pub(crate) fn second(self) -> i64 {
        i64::try_from(self.0).unwrap_or(WALL_S_MAX).saturating_mul(60).min(WALL_S_MAX)
    }

    /// The period with the next higher number.
    pub(crate) const fn following(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

impl fmt::Display for Period {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// A validated schedule: its time zone is resolved, and its lists of weekdays and times are not empty.
#[derive(Clone, Debug)]
pub(crate) enum Recurrence {
    Every { step_s: i64 },
    Calendar(Slots),
}

/// The scheduled times of a calendar schedule: local times of day on selected weekdays.
#[derive(Clone, Debug)]
pub(crate) struct Slots {
    pub(super) zone: TimeZone,
    /// Whether each weekday is enabled, starting with Monday.
    pub(super) days: [bool; 7],
    /// The scheduled times of day in minutes since midnight, ascending and below 1440.
    pub(super) minutes: Vec<u16>,
}

impl Recurrence {
    /// The latest scheduled time at or before `now`, both in seconds since 1970.
    pub(crate) fn latest(&self, now: i64) -> Option<i64> {
        match self {
            Self::Every { step_s } => (now >= 0).then(|| now - now.rem_euclid(*step_s)),
            Self::Calendar(slots) => slots.latest(now),
        }
    }

    /// The first scheduled time after `now`.
    pub(crate) fn next(&self, now: i64) -> Option<i64> {
        match self {
            Self::Every { step_s } => now.checked_sub(now.rem_euclid(*step_s))?.checked_add(*step_s),
            Self::Calendar(slots) => slots.next(now),
        }
    }

    /// The number of scheduled times after `from` and before `to`.
    pub(crate) fn count_between(&self, from: i64, to: i64) -> u64 {
        if to <= from {
            return 0;
        }
        match self {
            Self::Every { step_s } => {
                u64::try_from((to - 1).div_euclid(*step_s) - from.div_euclid(*step_s)).unwrap_or(0)
            }
            Self::Calendar(slots) => slots.count_between(from, to),
        }
    }

    /// The shortest and the longest gap between consecutive scheduled times, in seconds, assuming that every day has 24
    /// hours.
    pub(crate) fn gaps_s(&self) -> (i64, i64) {
        match self {
            Self::Every { step_s } => (*step_s, *step_s),
            Self::Calendar(slots) => slots.gaps_s(),
        }
    }
}

impl Slots {
    fn latest(&self, now: i64) -> Option<i64> {
        let mut date = self.date(now)?;
        for _ in 0..SEARCH_DAYS {
            let found = self.of_date(date).rev().flatten().find(|slot| *slot <= now);
            if found.is_some() {
                return found;
            }
            date = date.yesterday().ok()?;
        }
        None
    }

    fn next(&self, now: i64) -> Option<i64> {
        let mut date = self.date(now)?;
        for _ in 0..SEARCH_DAYS {
            let found = self.of_date(date).flatten().find(|slot| *slot > now);
            if found.is_some() {
                return found;
            }
            date = date.tomorrow().ok()?;
        }
        None
    }

    /// Counts the scheduled times after `from` and before `to`. A long span is shortened by skipping whole weeks of
    /// local time. The skip starts at the first scheduled time: unlike `from`, that time is never in the second
    /// occurrence of an hour that a clock change repeats.
    fn count_between(&self, from: i64, to: i64) -> u64 {
        let Some(first) = self.next(from).filter(|slot| *slot < to) else { return 0 };
        let whole = ((to - first).div_euclid(WEEK_S) - EXACT_WEEKS).max(0);
        let skipped = if whole > 0 { self.weeks_later(first, whole) } else { Some(first) };
        let Some(mut at) = skipped else { return 1 };
        let weekly = self.minutes.len() * self.days.iter().filter(|day| **day).count();
        let mut count = u64::try_from(whole).unwrap_or(0).saturating_mul(weekly as u64).saturating_add(1);
        while let Some(slot) = self.next(at).filter(|slot| *slot < to) {
            count = count.saturating_add(1);
            at = slot;
        }
        count
    }

    /// The instant `weeks` weeks after `from`, at the same local time and weekday.
    fn weeks_later(&self, from: i64, weeks: i64) -> Option<i64> {
        let local = self.zone.to_datetime(Timestamp::from_second(from).ok()?);
        let later = local.checked_add(jiff::Span::new().try_weeks(weeks).ok()?).ok()?;
        instant(&self.zone, later)
    }

    fn gaps_s(&self) -> (i64, i64) {
        let days = (0..7).zip(&self.days).filter(|(_, is_on)| **is_on).map(|(day, _)| day * DAY_S);
        let slots: Vec<i64> =
            days.flat_map(|day| self.minutes.iter().map(move |minute| day + i64::from(*minute) * 60)).collect();
        let again = slots.first().map(|first| first + WEEK_S);
        let later = slots.iter().skip(1).copied().chain(again);
        let gaps = slots.iter().zip(later).map(|(a, b)| b - a);
        gaps.fold((WEEK_S, 0), |(least, most), gap| (least.min(gap), most.max(gap)))
    }

    fn date(&self, now: i64) -> Option<Date> {
        Some(self.zone.to_datetime(Timestamp::from_second(now).ok()?).date())
    }

    /// The scheduled times on `date`, ascending. A clock change can map several of them to the same instant.
    fn of_date(&self, date: Date) -> impl DoubleEndedIterator<Item = Option<i64>> {
        let day = usize::from(Weekday::from(date.weekday()).ordinal());
        let minutes = if self.days.get(day) == Some(&true) { self.minutes.as_slice() } else { &[] };
        minutes.iter().map(move |minute| instant(&self.zone, date.to_datetime(time(*minute)?)))
    }
}

fn time(minute: u16) -> Option<Time> {
    Time::new(i8::try_from(minute / 60).ok()?, i8::try_from(minute % 60).ok()?, 0, 0).ok()
}

/// The first instant at which the local time in `zone` is `local`. If a clock change skips `local`, returns the end of
/// the skipped interval.
fn instant(zone: &TimeZone, local: DateTime) -> Option<i64> {
    let at = |offset: Offset| offset.to_timestamp(local).ok();
    let stamp = match zone.to_ambiguous_timestamp(local).offset() {
        AmbiguousOffset::Unambiguous { offset } => at(offset)?,
        AmbiguousOffset::Fold { before, .. } => at(before)?,
        AmbiguousOffset::Gap { before, after } => {
            let mut transitions = zone.following(at(after)?).take(GAP_TRANSITIONS_MAX);
            let end = transitions.find(|transition| transition.offset() == after);
            end.map(|transition| transition.timestamp()).or_else(|| at(before))?
        }
    };
    Some(stamp.as_second())
}
