//! Starts the backups of all sources in a recovery set together.
//!
//! When one source's schedule starts a run, every other idle source in the set starts too, regardless of concurrency
//! limits. The whole set is therefore backed up as often as its most demanding source needs.

use std::collections::{BTreeMap, BTreeSet};

use super::plan::{Plan, StartRun};
use super::readiness::StartReason;
use super::view::{Now, SourceStatus, SourceView};
use crate::contract::Period;
use crate::id::SourceId;

/// For each scheduled run in `plan` whose source is in a recovery set, adds runs for the set's other idle sources.
pub(super) fn start_set_members(plan: &mut Plan, views: &BTreeMap<SourceId, &SourceView>, now: &Now) {
    let scheduled = plan.start.iter().filter(|start| start.reason != StartReason::Manual);
    let triggers: BTreeMap<&str, StartRun> =
        scheduled.filter_map(|start| Some((views.get(&start.source)?.set()?, *start))).collect();
    if triggers.is_empty() {
        return;
    }
    let mut started: BTreeSet<SourceId> = plan.start.iter().map(|start| start.source).collect();
    for view in views.values().filter(|view| can_join(view, now)) {
        let Some(trigger) = view.set().and_then(|set| triggers.get(set)) else { continue };
        if started.insert(view.source) {
            let unused = view.last_run.map_or(Period(0), |run| run.period.following());
            // Each source in the recovery set takes the attempt number of the run that triggered the set. Otherwise
            // failing sources would reset each other's retry counts.
            let period = Period::of_second(now.second()).max(unused);
            plan.start.push(StartRun { source: view.source, period, reason: StartReason::Slot, ..*trigger });
        }
    }
    plan.queue.retain(|queued| !started.contains(&queued.source));
    (1..).zip(&mut plan.queue).for_each(|(position, queued)| queued.position = position);
    // Keep each recovery set's runs adjacent. A caller may start only the first runs of a long plan, and that should
    // not split a set.
    plan.start.sort_by_key(|start| {
        let set = views.get(&start.source).and_then(|view| view.set());
        (set.is_none(), set)
    });
}

fn can_join(view: &SourceView, now: &Now) -> bool {
    view.standing == SourceStatus::Active
        && view.running().is_none()
        && view.request.is_none()
        && view.not_before.is_none_or(|time| time <= now.accrued)
        && !view.terms.is_in_blackout(now.wall)
}
