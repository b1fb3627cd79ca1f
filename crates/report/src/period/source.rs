//! One source as it was during a report's period.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_core::contract::BackupPolicy;
use strongroom_core::time::WallTime;
use strongroom_model::evidence::{CATALOG_ACTION, CatalogState};
use strongroom_model::runs::{RUN_RESULT_ACTION, RunOutcome, RunResult};
use strongroom_operations::govern::retention::Subject;
use strongroom_operations::installation::coordinator::history::Entry;
use strongroom_proto::operators::v1::{SnapshotRow, SourceRow};
use strongroom_retention::{Sequences, rules};

use super::Period;
use crate::Cell;

/// One source. Its `row`, `retention` and `snapshots` are today's.
pub(super) struct Source {
    pub(super) row: SourceRow,
    pub(super) retention: Subject,
    /// Its snapshots that are not forgotten, the newest first.
    pub(super) snapshots: Vec<SnapshotRow>,
    /// Its events up to the period's end, in the log's order. Of those long before it, only the ones that are not routine.
    pub(super) events: Vec<Entry>,
    /// Its former policies, each with the event that replaced it.
    pub(super) former_policies: Vec<(Entry, BackupPolicy)>,
    pub(super) period: Period,
    /// Whether the period ended before the report was requested.
    pub(super) is_closed: bool,
    /// Whether the audit log may lack events, because the coordinator was recovered.
    pub(super) has_gaps: bool,
}

impl Source {
    /// Its name, marked if it was removed.
    pub(super) fn label(&self) -> Cell {
        let name = &self.retention.name;
        Cell::text(if self.is_removed() { format!("{name} (removed)") } else { name.clone() })
    }

    /// Whether it was removed by the period's end.
    pub(super) fn is_removed(&self) -> bool {
        self.ever(&["source.retire"]).next().is_some()
    }

    /// Its policy at the period's end.
    pub(super) fn policy(&self) -> Option<&BackupPolicy> {
        self.policy_at(if self.is_closed { self.period.to } else { WallTime(i64::MAX) })
    }

    pub(super) fn policy_at(&self, time: WallTime) -> Option<&BackupPolicy> {
        let former = self.former_policies.iter().find(|(replaced, _)| replaced.time > time);
        former.map(|(_, policy)| policy).or(self.retention.state.policy.as_ref())
    }

    /// All of its policies, each with the time in which it applied.
    pub(super) fn policies(&self) -> Vec<(Period, &BackupPolicy)> {
        let former = self.former_policies.iter().map(|(replaced, policy)| (replaced.time, policy));
        let (mut policies, mut from) = (Vec::new(), self.registered().unwrap_or(WallTime(0)));
        for (to, policy) in former.chain(self.retention.state.policy.iter().map(|it| (WallTime(i64::MAX), it))) {
            policies.push((Period { from, to }, policy));
            from = from.max(to);
        }
        policies
    }

    pub(super) fn registered(&self) -> Option<WallTime> {
        self.ever(&["source.register"]).next().map(|entry| entry.time)
    }

    /// Its events with any of these actions, at any time.
    pub(super) fn ever<'a>(&'a self, actions: &'a [&str]) -> impl Iterator<Item = &'a Entry> {
        self.events.iter().filter(|entry| actions.contains(&entry.action.as_str()))
    }

    /// The same within the period.
    pub(super) fn during<'a>(&'a self, actions: &'a [&str]) -> impl Iterator<Item = &'a Entry> {
        self.ever(actions).filter(|entry| self.period.contains(entry.time))
    }

    /// The runs that ended in the period.
    pub(super) fn runs(&self) -> impl Iterator<Item = (&Entry, RunOutcome)> {
        self.during(&[RUN_RESULT_ACTION]).filter_map(|it| Some((it, RunResult::from_object(&it.object)?.outcome)))
    }

    /// The part of the period in which it was registered.
    pub(super) fn lifetime(&self) -> Period {
        let time = |action: &str| self.ever(&[action]).next().map(|entry| entry.time);
        let Period { from, to } = self.period;
        Period {
            from: time("source.register").map_or(from, |it| it.max(from)),
            to: time("source.retire").map_or(to, |it| it.min(to)),
        }
    }

    /// The recorded states of its snapshots.
    pub(super) fn states(&self) -> impl Iterator<Item = (&Entry, CatalogState)> {
        self.ever(&[CATALOG_ACTION]).filter_map(|it| Some((it, CatalogState::from_object(&it.object)?)))
    }

    /// The state at the end of a closed period; `None` for an open one, and for one before feature level 13.
    pub(super) fn final_state(&self) -> Option<CatalogState> {
        let had_none = || self.complete_times().is_empty().then(CatalogState::default);
        self.states().last().map(|(_, state)| state).or_else(had_none).filter(|_| self.is_closed)
    }

    /// Whether routine events before `from`, which were not read, may affect its state at the period's start.
    pub(super) fn needs_events_before(&self, from: WallTime) -> bool {
        let has_state = self.states().next().is_some_and(|(entry, _)| entry.time <= self.period.from);
        let Subject { state, history, .. } = &self.retention;
        !self.has_start()
            && self.registered() < Some(from)
            && may_start_before(history, &state.deletions.expired, from, has_state)
    }

    /// Whether the events that were read reach back to a complete snapshot before the period.
    fn has_start(&self) -> bool {
        let recorded = self.states().filter(|(_, it)| it.taken.is_some()).map(|(entry, _)| entry).next();
        // A window may begin between a snapshot's state and its run's result, so one result is not enough.
        [recorded, self.successes().nth(1).map(|(entry, _)| entry)]
            .iter()
            .flatten()
            .any(|it| it.time <= self.period.from)
    }

    fn successes(&self) -> impl Iterator<Item = (&Entry, strongroom_core::id::SnapshotId)> {
        self.ever(&[RUN_RESULT_ACTION]).filter_map(|it| match RunResult::from_object(&it.object)?.outcome {
            RunOutcome::Succeeded { snapshot } | RunOutcome::Durable { snapshot } => Some((it, snapshot)),
            RunOutcome::Failed { .. } | RunOutcome::Abandoned => None,
        })
    }

    /// The snapshots in today's catalog that were committed by the period's end.
    pub(super) fn listed(&self) -> impl Iterator<Item = &rules::Entry> {
        let last =
            self.states().last().filter(|_| self.is_closed && !self.has_gaps).map_or(u64::MAX, |(_, it)| it.newest);
        self.retention.history.iter().filter(move |it| it.sequence <= last && it.taken <= self.period.to)
    }

    /// The times of its complete snapshots, by sequence number.
    pub(super) fn complete(&self) -> BTreeMap<u64, WallTime> {
        let recorded = self.states().filter_map(|(_, it)| Some((it.newest, it.taken?)));
        recorded.chain(self.listed().filter(|it| it.is_complete).map(|it| (it.sequence, it.taken))).collect()
    }

    /// The same in order. A collected snapshot from before the first recorded state counts from the end of its run.
    pub(super) fn complete_times(&self) -> Vec<WallTime> {
        let listed: BTreeSet<_> = self.retention.history.iter().map(|it| it.snapshot).collect();
        let first = self.states().next().map_or(u64::MAX, |(entry, _)| entry.number);
        let collected = self.successes().filter(|(entry, id)| entry.number < first && !listed.contains(id));
        let mut times: Vec<WallTime> = self.complete().into_values().chain(collected.map(|(it, _)| it.time)).collect();
        times.sort();
        times
    }
}

/// Whether the catalog allows for a snapshot before `from` that matters. An incomplete one does only if no later state is known.
fn may_start_before(history: &[rules::Entry], expired: &Sequences, from: WallTime, has_state: bool) -> bool {
    !expired.is_empty() || history.iter().any(|it| it.taken < from && (it.is_complete || !has_state))
}

#[cfg(test)]
mod tests {
    use strongroom_core::id::SnapshotId;

    use super::*;

    #[test]
    fn a_source_without_an_earlier_backup_needs_no_earlier_events() {
        let snapshot = |taken, is_complete| rules::Entry {
            sequence: 1,
            snapshot: SnapshotId([1; SnapshotId::LEN]),
            taken: WallTime(taken),
            is_complete,
            is_protected: true,
            is_ordered: true,
            is_full: true,
            pack_bytes: 1,
        };
        let (none, from) = (Sequences::default(), WallTime(100));
        assert!(!may_start_before(&[], &none, from, false));
        assert!(!may_start_before(&[snapshot(150, true)], &none, from, false));
        assert!(!may_start_before(&[snapshot(50, false)], &none, from, true));
        assert!(may_start_before(&[snapshot(50, false)], &none, from, false));
        assert!(may_start_before(&[snapshot(50, true)], &none, from, true));
        assert!(may_start_before(&[], &Sequences::range(1, 1), from, false));
    }
}
