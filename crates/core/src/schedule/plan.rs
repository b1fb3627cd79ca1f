//! The planner: evaluates all sources, orders the ready ones, and starts as many as the concurrency limits allow.

use std::collections::BTreeMap;

use super::caps::{Caps, Load, QueueReason};
use super::due::{DueRun, missed};
use super::rank::Rank;
use super::readiness::{Readiness, Refusal, StartReason, evaluate, next_start, wall};
use super::sets::start_set_members;
use super::view::{Now, SourceStatus, SourceView};
use crate::contract::Period;
use crate::id::SourceId;
use crate::time::WallTime;

/// The longest time before the scheduler must plan again. The limit is needed because the wall clock may be changed at
/// any moment, and the scheduler is not notified.
pub const WAKE_MS_MAX: u64 = 60_000;

/// The runs to start, and the status to report.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// Runs to start, in order.
    pub start: Vec<StartRun>,
    /// Ready sources that must wait for other runs, in queue order.
    pub queue: Vec<Queued>,
    /// Manual runs that are refused.
    pub refused: Vec<Refused>,
    /// Sources that have missed scheduled runs. Every plan lists such a source until its next run starts. To avoid
    /// counting a miss twice, update counters only when that run starts.
    pub missed: Vec<Missed>,
    /// Sources whose newest snapshot is older than their RPO, the most overdue relative to the RPO first.
    pub debts: Vec<OverdueTime>,
    /// Runs that have exceeded their expected maximum duration.
    pub overruns: Vec<Overrun>,
    /// Milliseconds until the plan must be computed again, unless something changes first: 1 to [`WAKE_MS_MAX`].
    pub next_wake_ms: u64,
}

/// A run to start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StartRun {
    /// The source.
    pub source: SourceId,
    /// The schedule period that the run belongs to.
    pub period: Period,
    /// The attempt number within the run's schedule period: 1 for the first attempt, higher for retries.
    pub attempt: u32,
    /// When the run became due.
    pub due: WallTime,
    /// Why the run starts.
    pub reason: StartReason,
}

/// A source that waits for other runs to finish.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Queued {
    /// The source.
    pub source: SourceId,
    /// The source's position in the queue, from 1.
    pub position: u32,
    /// The concurrency limit that keeps the source from starting.
    pub because: QueueReason,
}

/// A manual run that is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Refused {
    /// The source.
    pub source: SourceId,
    /// The reason.
    pub refusal: Refusal,
}

/// The scheduled runs that a source has missed. They are not made up later; the next run replaces them all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Missed {
    /// The source.
    pub source: SourceId,
    /// The schedule period of the first missed run.
    pub first: Period,
    /// The schedule period of the latest missed run.
    pub latest: Period,
    /// The number of missed periods.
    pub count: u64,
}

/// How overdue a source is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OverdueTime {
    /// The source.
    pub source: SourceId,
    /// Seconds by which the age of the newest snapshot exceeds the RPO.
    pub rpo_debt_s: u64,
    /// The RPO, in seconds.
    pub rpo_s: u64,
    /// Failures since the last success.
    pub failures: u32,
    /// Whether no run has ever succeeded. If so, the time since the source's registration is used in place of the
    /// newest snapshot's age.
    pub is_unprotected: bool,
}

/// A run that takes too long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Overrun {
    /// The source.
    pub source: SourceId,
    /// The schedule period that the run belongs to.
    pub period: Period,
    /// The run's attempt number, from 1.
    pub attempt: u32,
    /// The seconds by which the run has exceeded the policy's `run_minutes_max`.
    pub over_s: u64,
}

/// Decides which runs to start now. The order of `sources` does not matter, except that the later entry is used if a
/// source appears twice.
///
/// The caller must record the planned runs in the Raft log before starting them. It must then plan again, with
/// `sources` updated to show those runs.
pub fn plan<'a>(now: Now, sources: impl Iterator<Item = &'a SourceView>, caps: &Caps) -> Plan {
    let views: BTreeMap<SourceId, &SourceView> = sources.map(|view| (view.source, view)).collect();
    let mut plan = Plan { next_wake_ms: WAKE_MS_MAX, ..Plan::default() };
    let mut ready = Vec::new();
    for view in views.values().copied() {
        plan.report(view, &now);
        match evaluate(view, &now) {
            Readiness::Ready(due) => ready.push((Rank::new(view, due.reason, &now), view, due)),
            Readiness::Refused(refusal) => plan.refused.push(Refused { source: view.source, refusal }),
            Readiness::Waits(_) => plan.wake_for(view, &now),
        }
    }
    ready.sort_by_key(|(rank, _, _)| *rank);
    plan.admit(Load::new(caps, views.values().copied()), ready.into_iter().map(|(_, view, due)| (view, due)));
    start_set_members(&mut plan, &views, &now);
    plan.debts.sort_by(|a, b| {
        let share = |a: &OverdueTime, b: &OverdueTime| u128::from(a.rpo_debt_s) * u128::from(b.rpo_s);
        share(b, a).cmp(&share(a, b)).then(a.source.cmp(&b.source))
    });
    plan
}

/// How overdue a source is; `None` if it is not.
pub(super) fn debt(view: &SourceView, now: &Now) -> Option<OverdueTime> {
    let rpo_debt_s = view.age_ms(now).saturating_sub(view.terms.rpo_ms()) / 1000;
    (rpo_debt_s > 0 && view.standing != SourceStatus::Disabled && !view.terms.contract().is_imported()).then(|| {
        OverdueTime {
            source: view.source,
            rpo_debt_s,
            rpo_s: view.terms.contract().snapshot_rpo_s(),
            failures: view.failures,
            is_unprotected: view.last_success.is_none(),
        }
    })
}

impl Plan {
    /// Records in the plan whether a source is overdue, has a run that is taking too long, or has missed scheduled
    /// runs. This applies whether or not the plan starts a run for the source.
    fn report(&mut self, view: &SourceView, now: &Now) {
        self.debts.extend(debt(view, now));
        if let Some(run) = view.running() {
            let most_ms = u64::from(view.terms.contract().run_minutes_max) * 60_000;
            let run_ms = now.accrued.since(run.started);
            if run_ms > most_ms {
                let (period, attempt, over_s) = (run.period, run.attempt, (run_ms - most_ms) / 1000);
                self.overruns.push(Overrun { source: view.source, period, attempt, over_s });
            } else {
                self.wake_in(most_ms - run_ms + 1);
            }
        } else if view.standing == SourceStatus::Active {
            let missed = missed(view, now);
            self.missed.extend(missed.map(|(first, latest, count)| Missed {
                source: view.source,
                first,
                latest,
                count,
            }));
        }
    }

    fn admit<'a>(&mut self, mut load: Load<'_>, ready: impl Iterator<Item = (&'a SourceView, DueRun)>) {
        for (view, DueRun { period, attempt, due, reason }) in ready {
            let (source, is_forced) = (view.source, view.request.is_some_and(|request| request.is_forced));
            match load.exceeded_limit(view.host_group).filter(|_| !is_forced) {
                None => {
                    load.add(view.host_group);
                    self.start.push(StartRun { source, period, attempt, due: wall(due), reason });
                }
                Some(because) => {
                    let position = u32::try_from(self.queue.len()).map_or(u32::MAX, |ahead| ahead.saturating_add(1));
                    self.queue.push(Queued { source, position, because });
                }
            }
        }
    }

    fn wake_for(&mut self, view: &SourceView, now: &Now) {
        if view.running().is_some() {
            return;
        }
        if let Some(start) = next_start(view, now) {
            let wait_ms = wall(start).0.saturating_sub(now.wall.0).max(0).cast_unsigned().div_ceil(1000);
            self.wake_in(wait_ms);
        }
    }

    fn wake_in(&mut self, ms: u64) {
        self.next_wake_ms = self.next_wake_ms.min(ms.max(1));
    }
}
