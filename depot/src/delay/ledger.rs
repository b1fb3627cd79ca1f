//! Records since when each file of a source has been ordered to be deleted, in counted time. Pure.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use strongroom_retention::DAY_MS;

/// A kind of order. Each begins and ends independently of the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Scope {
    /// Packs, manifests and journal segments that no retained snapshot needs.
    Garbage,
    /// The whole copy of an erased source, or a surplus copy.
    WholeCopy,
    /// The whole copy, because the residency policy forbids it.
    ForbiddenCopy,
    /// Keyrings that a revision has replaced.
    Keyrings,
    /// Older backups of the cluster's state.
    StateBackups,
}

impl Scope {
    /// What the depot was ordered to do.
    pub(crate) const fn order(self) -> &'static str {
        match self {
            Self::Garbage => "delete snapshots",
            Self::WholeCopy => "delete its whole copy",
            Self::ForbiddenCopy => "delete its forbidden copy",
            Self::Keyrings => "remove a key",
            Self::StateBackups => "delete state backups",
        }
    }
}

/// The pending deletions of one source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Ledger(BTreeMap<Scope, Order>);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Order {
    /// When each file was first ordered to be deleted.
    since_ms: BTreeMap<String, u64>,
    /// When the order was last announced.
    alarm_ms: Option<u64>,
}

/// The part of an order that may be carried out now.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Admission {
    /// The files that have waited for the delay.
    pub(crate) due: BTreeSet<String>,
    /// The time until the last of the others has.
    pub(crate) wait_ms: Option<u64>,
    pub(super) has_new: bool,
    /// The size of the files that were ordered within the last day.
    pub(super) recent_bytes: u64,
}

/// An order that still waits.
pub(crate) struct Summary {
    pub(crate) scope: Scope,
    pub(crate) wait_ms: u64,
    pub(super) is_alarming: bool,
}

impl Ledger {
    pub(super) fn has(&self, scope: Scope) -> bool {
        self.0.contains_key(&scope)
    }

    /// The files of a scope, with the times at which they were ordered.
    pub(super) fn ordered(&self, scope: Scope) -> BTreeMap<String, u64> {
        self.0.get(&scope).map_or_default(|it| it.since_ms.clone())
    }

    /// Replaces the order of a scope. A file that it no longer names must wait again in full if it returns.
    pub(super) fn admit(
        &mut self,
        scope: Scope,
        ordered: &BTreeMap<String, u64>,
        now_ms: u64,
        delay_ms: u64,
    ) -> Admission {
        let (before, mut admission) = (self.0.remove(&scope).unwrap_or_default(), Admission::default());
        let mut order = Order { since_ms: BTreeMap::new(), alarm_ms: before.alarm_ms };
        for (file, bytes) in ordered {
            let known = before.since_ms.get(file).copied();
            let age_ms = now_ms.saturating_sub(known.unwrap_or(now_ms));
            order.since_ms.insert(file.clone(), known.unwrap_or(now_ms));
            admission.has_new |= known.is_none();
            if age_ms >= delay_ms {
                admission.due.insert(file.clone());
            } else {
                admission.wait_ms = admission.wait_ms.max(Some(delay_ms - age_ms));
                admission.recent_bytes += if age_ms < DAY_MS { *bytes } else { 0 };
            }
        }
        if !ordered.is_empty() {
            self.0.insert(scope, order);
        }
        admission
    }

    /// Announces the order of a scope. Returns `false` if that was done within the last day.
    pub(super) fn raise_alarm(&mut self, scope: Scope, now_ms: u64) -> bool {
        let Some(order) = self.0.get_mut(&scope) else { return false };
        !is_recent(order.alarm_ms.replace(now_ms), now_ms)
    }

    /// Makes all files wait again in full.
    pub(super) fn restart(&mut self, now_ms: u64) {
        self.times().for_each(|since_ms| *since_ms = now_ms);
    }

    /// Corrects times that are ahead of a clock which was not saved.
    pub(super) fn limit_to(&mut self, now_ms: u64) {
        self.times().for_each(|since_ms| *since_ms = now_ms.min(*since_ms));
    }

    fn times(&mut self) -> impl Iterator<Item = &mut u64> {
        self.0.values_mut().flat_map(|it| it.since_ms.values_mut())
    }

    pub(crate) fn summaries(&self, now_ms: u64, delay_ms: u64) -> impl Iterator<Item = Summary> {
        self.0.iter().filter_map(move |(scope, order)| {
            let wait_ms = delay_ms.saturating_sub(now_ms.saturating_sub(*order.since_ms.values().max()?));
            (wait_ms > 0).then_some(Summary { scope: *scope, wait_ms, is_alarming: is_recent(order.alarm_ms, now_ms) })
        })
    }
}

fn is_recent(time_ms: Option<u64>, now_ms: u64) -> bool {
    time_ms.is_some_and(|ms| now_ms.saturating_sub(ms) < DAY_MS)
}
