//! Whether a source's next run is due according to its schedule, and when it will be.
//!
//! Only the scheduled times, called slots, are considered here. Windows, blackouts, backoff and concurrency limits are
//! applied later.

use super::readiness::StartReason;
use super::retry::jitter_s;
use super::view::{LastRun, Now, RunState, SourceView};
use crate::contract::Period;

/// The number of upcoming scheduled times to examine when looking for the next due run. One is not enough: after the
/// clock is set back, an upcoming time may already have had its run.
const SLOTS_AHEAD_MAX: usize = 3;

/// A run that is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct DueRun {
    pub(super) period: Period,
    pub(super) attempt: u32,
    /// When the run became due, in Unix seconds on the wall clock.
    pub(super) due: i64,
    pub(super) reason: StartReason,
}

/// The run that is due now.
pub(super) fn due_now(view: &SourceView, now: &Now) -> Option<DueRun> {
    let latest = view.terms.recurrence().latest(now.second());
    let Some(last) = &view.last_run else {
        let period = Period::of_second(latest.unwrap_or_else(|| now.second()));
        let due = now.wall_second_of(view.registered);
        return Some(DueRun { period, attempt: 1, due, reason: StartReason::First });
    };
    latest.and_then(|slot| new_period(view, last, slot, now)).or_else(|| retry(view, last, now))
}

/// Returns the run that is due for `slot`, the most recent scheduled time. Returns `None` if that run has already
/// started or is not due yet.
fn new_period(view: &SourceView, last: &LastRun, slot: i64, now: &Now) -> Option<DueRun> {
    let period = Period::of_second(slot);
    if period > last.period {
        let due = slot + jitter_s(view, period);
        let is_behind =
            view.terms.recurrence().latest(slot - 1).is_some_and(|slot| Period::of_second(slot) > last.period);
        let reason = if is_behind { StartReason::CatchUp } else { StartReason::Slot };
        return (is_behind || due <= now.second()).then_some(DueRun { period, attempt: 1, due, reason });
    }
    let is_again = resume_after_clock_reset(view, last, now)
        .is_some_and(|free| period < last.period && slot > now.wall_second_of(last.started) && free <= now.second());
    is_again.then(|| DueRun { period: last.period.following(), attempt: 1, due: slot, reason: StartReason::Slot })
}

/// The earliest time at which scheduled runs resume after the clock was set back to before the source's last run. Runs
/// resume half of the schedule's shortest interval after that run started, so that the run is not repeated straight
/// away.
fn resume_after_clock_reset(view: &SourceView, last: &LastRun, now: &Now) -> Option<i64> {
    let half_s = view.terms.recurrence().gaps_s().0 / 2;
    now.wall_second_of(last.started).checked_add(half_s)
}

fn retry(view: &SourceView, last: &LastRun, now: &Now) -> Option<DueRun> {
    let RunState::Failed { ended } = last.state else { return None };
    let is_left = last.attempt < view.terms.contract().retries.attempts_max;
    is_left.then(|| DueRun {
        period: last.period,
        attempt: last.attempt.saturating_add(1),
        due: now.wall_second_of(ended),
        reason: StartReason::Retry,
    })
}

/// When the next run is due, in Unix seconds. This is the current time if a run is already due.
pub(super) fn next_due(view: &SourceView, now: &Now) -> Option<i64> {
    match &view.last_run {
        Some(last) if view.running().is_some() || due_now(view, now).is_none() => next_slot(view, last, now),
        _ => Some(now.second()),
    }
}

fn next_slot(view: &SourceView, last: &LastRun, now: &Now) -> Option<i64> {
    let (recurrence, second) = (view.terms.recurrence(), now.second());
    let free = resume_after_clock_reset(view, last, now)?;
    let due = |slot: i64| {
        let period = Period::of_second(slot);
        if period > last.period { Some(slot + jitter_s(view, period)) } else { None }
    };
    let again = |slot: i64| (Period::of_second(slot) < last.period).then_some(slot.max(free));
    let pending = recurrence
        .latest(second)
        .and_then(|slot| due(slot).or_else(|| again(slot).filter(|_| slot > now.wall_second_of(last.started))));
    let mut slot = second;
    let ahead = (0..SLOTS_AHEAD_MAX).find_map(|_| {
        slot = recurrence.next(slot)?;
        due(slot).or_else(|| again(slot))
    });
    pending.into_iter().chain(ahead).min().map(|due| due.max(second))
}

/// The scheduled runs that were missed since the last run: the first missed period, the latest missed period, and the
/// count.
pub(super) fn missed(view: &SourceView, now: &Now) -> Option<(Period, Period, u64)> {
    let (recurrence, last) = (view.terms.recurrence(), view.last_run.as_ref()?);
    let slot = recurrence.latest(now.second()).filter(|slot| Period::of_second(*slot) > last.period)?;
    let from = last.period.second() + 59;
    let count = recurrence.count_between(from, slot);
    let (first, latest) = (recurrence.next(from)?, recurrence.latest(slot - 1)?);
    (count > 0).then(|| (Period::of_second(first), Period::of_second(latest), count))
}
