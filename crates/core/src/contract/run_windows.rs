//! When runs may start: within the windows, and outside the blackouts.
//!
//! A weekly window is a list of intervals in seconds since Monday 00:00, local time. Local time is linear between two
//! changes of a zone's offset, so the next start or end of a window is found by subtraction instead of by iterating
//! over minutes.

use jiff::Timestamp;
use jiff::tz::TimeZone;

use super::recurrence::{DAY_S, WEEK_S};
use super::{Window, wall_seconds};
use crate::contract::calendar::Span;

/// 1 January 1970 was a Thursday, three days after Monday.
const MONDAY_OFFSET_S: i64 = 3 * DAY_S;

/// The maximum number of window and blackout boundaries to cross when searching for the next time at which runs are
/// allowed or blocked. A policy has at most a few thousand boundaries per year, and a validated policy allows a run
/// within a fortnight. Only long blackouts delay a run further, and each of them counts as one boundary.
const EDGES_MAX: usize = 4096;

/// Whether runs may start at an instant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WindowState {
    Open,
    OutsideWindows,
    Blackout,
}

/// The windows and blackouts of a policy, with their zones resolved.
#[derive(Clone, Debug, Default)]
pub(crate) struct RunWindows {
    /// The weekly windows in which runs may start. If there are none, runs may start at any time outside the blackouts.
    pub(super) windows: Vec<Week>,
    pub(super) weekly: Vec<Week>,
    /// The start and end of each one-off blackout, in Unix seconds.
    pub(super) once: Vec<(i64, i64)>,
}

/// A weekly window with its resolved zone.
#[derive(Clone, Debug)]
pub(super) struct Week {
    zone: TimeZone,
    /// Ascending, disjoint intervals within one week.
    intervals: Vec<(i64, i64)>,
}

impl RunWindows {
    /// Returns whether windows and blackouts allow a run at `now`, and the first instant at which the answer may
    /// change.
    pub(super) fn state(&self, now: i64) -> (WindowState, i64) {
        let once = self.once.iter().filter(|(from, until)| (*from..*until).contains(&now)).map(|(_, until)| *until);
        let weekly: Vec<(bool, i64)> = self.weekly.iter().map(|week| week.state(now)).collect();
        let blackout_edge = once.chain(weekly.iter().filter(|(is_in, _)| *is_in).map(|(_, edge)| *edge)).max();
        if let Some(edge) = blackout_edge {
            return (WindowState::Blackout, edge);
        }
        let windows: Vec<(bool, i64)> = self.windows.iter().map(|week| week.state(now)).collect();
        let edges = windows.iter().map(|(_, edge)| *edge);
        if !windows.is_empty() && windows.iter().all(|(is_in, _)| !is_in) {
            return (WindowState::OutsideWindows, edges.min().unwrap_or(i64::MAX));
        }
        let starts = self.once.iter().map(|(from, _)| *from).filter(|from| *from > now);
        let next = edges.chain(weekly.iter().map(|(_, edge)| *edge)).chain(starts).min();
        (WindowState::Open, next.unwrap_or(i64::MAX))
    }

    /// Whether windows and blackouts allow a run to start at `now`.
    pub(crate) fn at(&self, now: i64) -> WindowState {
        self.state(now).0
    }

    /// The first instant from `now` on at which a run may start.
    pub(crate) fn next_open(&self, now: i64) -> Option<i64> {
        self.first(now, |opening| opening == WindowState::Open)
    }

    /// The first instant from `now` on at which no run may start.
    pub(crate) fn next_closed(&self, now: i64) -> Option<i64> {
        self.first(now, |opening| opening != WindowState::Open)
    }

    /// The first instant from `now` on that is outside all blackouts.
    pub(crate) fn blackout_end(&self, now: i64) -> Option<i64> {
        self.first(now, |opening| opening != WindowState::Blackout)
    }

    fn first(&self, now: i64, is_wanted: impl Fn(WindowState) -> bool) -> Option<i64> {
        let mut at = now;
        for _ in 0..EDGES_MAX {
            match self.state(at) {
                (opening, _) if is_wanted(opening) => return Some(at),
                (_, edge) => at = edge.max(at.checked_add(1)?),
            }
        }
        None
    }

    /// The length in seconds of the longest interval in which no run may start, within `days` days after `from`. An
    /// interval that extends beyond the last day is cut off there.
    pub(super) fn closed_s_max(&self, from: i64, days: i64) -> i64 {
        let end = from + days * DAY_S;
        let (mut at, mut longest) = (from, 0);
        while at < end {
            let (opening, edge) = self.state(at);
            let next = match opening {
                WindowState::Open => edge,
                _ => self.next_open(at).unwrap_or(end).min(end),
            };
            if opening != WindowState::Open {
                longest = longest.max(next - at);
            }
            at = next.max(at + 1);
        }
        longest
    }
}

impl Week {
    /// Builds the intervals of a validated window, which has at least one day and different start and end times.
    pub(super) fn new(window: &Window, zone: TimeZone) -> Self {
        let minutes = |time: super::TimeOfDay| i64::from(time.minutes()) * 60;
        let (from, to) = (minutes(window.from), minutes(window.to));
        let seconds = if to > from { to - from } else { to + DAY_S - from };
        let mut intervals = Vec::new();
        for day in &window.weekdays {
            let start = i64::from(day.ordinal()) * DAY_S + from;
            let end = start + seconds;
            intervals.push((start, end.min(WEEK_S)));
            if end > WEEK_S {
                intervals.push((0, end - WEEK_S));
            }
        }
        Self { zone, intervals: merged(intervals) }
    }

    /// Whether `now` is in the window, and the first instant at which that may change.
    fn state(&self, now: i64) -> (bool, i64) {
        let Ok(stamp) = Timestamp::from_second(now) else { return (false, i64::MAX) };
        let offset = i64::from(self.zone.to_offset(stamp).seconds());
        let second = (now + offset + MONDAY_OFFSET_S).rem_euclid(WEEK_S);
        let within = self.intervals.iter().find(|(from, to)| (*from..*to).contains(&second));
        let edge = match within {
            Some((_, to)) => *to,
            None => self.intervals.iter().map(|(from, _)| *from).find(|from| *from > second).unwrap_or(WEEK_S),
        };
        let even = now + (edge - second);
        let shift = self.zone.following(stamp).next().map_or(i64::MAX, |transition| transition.timestamp().as_second());
        (within.is_some(), even.min(shift))
    }
}

/// Sorts intervals, and merges those that touch or overlap.
fn merged(mut intervals: Vec<(i64, i64)>) -> Vec<(i64, i64)> {
    intervals.sort_unstable();
    let mut out: Vec<(i64, i64)> = Vec::with_capacity(intervals.len());
    for (from, to) in intervals {
        match out.last_mut() {
            Some((_, end)) if *end >= from => *end = (*end).max(to),
            _ => out.push((from, to)),
        }
    }
    out
}

/// The start and end of a one-off blackout in Unix seconds. The start is rounded down and the end up.
pub(super) fn once(span: &Span) -> (i64, i64) {
    let until = crate::time::WallTime(span.until.0.saturating_add(999_999));
    (wall_seconds(span.from), wall_seconds(until))
}
