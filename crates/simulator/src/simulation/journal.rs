//! Records what happens to the cluster as a whole: the timeline, the periods of each condition, and the runbooks.

use std::collections::{BTreeMap, BTreeSet};

use crate::limits::TIMELINE_ENTRIES_MAX;
use crate::report::{Condition, Entry, EntryKind, Period};
use crate::text::{counted, size_text};

/// Repairs with a shorter pause between them are reported as one.
const REPAIR_PAUSE_MS: u64 = 600_000;
const REPAIR_ENDS: &str = "Rebuilding ends.";

/// The pages that an operator would need, in the order of need.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Runbook {
    LostQuorum,
    RegionLoss,
    CoordinatorDown,
    AgentDown,
    DepotDown,
    DepotFull,
    NoCompliantHome,
    RpoMissed,
    MemberClock,
    HostClock,
}

impl Runbook {
    /// The page, and the reason to read it.
    pub(crate) const fn page(self) -> (&'static str, &'static str) {
        match self {
            Self::LostQuorum => ("docs/runbooks/lost-quorum.md", "the coordinators have no quorum"),
            Self::RegionLoss => ("docs/runbooks/region-loss.md", "a region or a site is lost"),
            Self::CoordinatorDown => ("docs/runbooks/alerts.md#strongroomcoordinatordown", "a coordinator is down"),
            Self::AgentDown => ("docs/runbooks/alerts.md#strongroomsourcesunattended", "an agent is down"),
            Self::DepotDown => ("docs/operations/depots.md", "a depot is down"),
            Self::DepotFull => ("docs/runbooks/alerts.md#strongroomdepotfull", "a depot is full"),
            Self::NoCompliantHome => {
                ("docs/operations/depots.md#enrol-a-depot", "a source has too few compliant depots")
            }
            Self::RpoMissed => ("docs/runbooks/alerts.md#strongroompromisebroken", "a source misses its RPO"),
            Self::MemberClock => ("docs/runbooks/alerts.md#strongroomclockwrong", "a coordinator's clock is wrong"),
            Self::HostClock => {
                ("docs/runbooks/alerts.md#strongroomhostclockwrong", "an agent's or depot's clock is wrong")
            }
        }
    }
}

/// The number of sources or hosts in each condition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Counts {
    no_quorum: usize,
    database_down: usize,
    restoring: usize,
    unprotected: usize,
    no_compliant_home: usize,
    repairing: usize,
}

impl Counts {
    const fn of(&mut self, condition: Condition) -> &mut usize {
        match condition {
            Condition::NoQuorum => &mut self.no_quorum,
            Condition::DatabaseDown => &mut self.database_down,
            Condition::Restoring => &mut self.restoring,
            Condition::Unprotected => &mut self.unprotected,
            Condition::NoCompliantHome => &mut self.no_compliant_home,
            Condition::Repairing => &mut self.repairing,
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Journal {
    pub(crate) timeline: Vec<Entry>,
    pub(crate) entries_omitted: u64,
    pub(crate) periods: Vec<Period>,
    pub(crate) runbooks: BTreeSet<Runbook>,
    pub(crate) repair_bytes: u64,
    pub(super) restores: usize,
    counts: Counts,
    observed: Counts,
    /// The start of each condition that holds.
    since_ms: BTreeMap<Condition, u64>,
}

impl Journal {
    pub(super) fn note(&mut self, at_ms: u64, kind: EntryKind, text: String) {
        if self.timeline.len() < TIMELINE_ENTRIES_MAX {
            self.timeline.push(Entry { at_ms, kind, text });
        } else {
            self.entries_omitted += 1;
        }
    }

    pub(super) const fn count(&mut self, condition: Condition) -> &mut usize {
        self.counts.of(condition)
    }

    /// Notes the conditions that an event has started, widened or ended.
    pub(super) fn observe(&mut self, now: u64) {
        if self.counts == self.observed {
            return;
        }
        for condition in Condition::ALL {
            let count = *self.counts.of(condition);
            let before = std::mem::replace(self.observed.of(condition), count);
            if condition == Condition::Repairing && before == 0 && count > 0 && self.resume_repair(now) {
                continue;
            }
            if count > before {
                self.since_ms.entry(condition).or_insert(now);
                self.note_start(condition, before, now);
            } else if count == 0 && before > 0 {
                self.end_period(condition, now);
                self.note_end(condition, now);
            }
        }
    }

    /// Takes back the end of the last repair if it was recent.
    fn resume_repair(&mut self, now: u64) -> bool {
        let is_recent = |it: &Period| it.condition == Condition::Repairing && now - it.until_ms < REPAIR_PAUSE_MS;
        let Some(position) = self.periods.iter().rposition(is_recent) else { return false };
        let Period { condition, from_ms, until_ms } = self.periods.remove(position);
        self.since_ms.insert(condition, from_ms);
        match self.timeline.iter().rposition(|it| it.at_ms == until_ms && it.text.starts_with(REPAIR_ENDS)) {
            Some(position) if self.entries_omitted == 0 => drop(self.timeline.remove(position)),
            Some(_) => {}
            None => self.entries_omitted = self.entries_omitted.saturating_sub(1),
        }
        true
    }

    fn note_start(&mut self, condition: Condition, before: usize, now: u64) {
        let count = *self.counts.of(condition);
        let (sources, verb) = (counted(count, "source"), if count == 1 { "has" } else { "have" });
        let (kind, text) = match condition {
            Condition::NoQuorum => {
                (EntryKind::Detection, "Without a quorum nothing is decided. New snapshots wait in the spools.".into())
            }
            Condition::DatabaseDown => (EntryKind::Failover, format!("{sources} {verb} no running database.")),
            Condition::Unprotected => {
                (EntryKind::Storage, format!("{sources} {verb} fewer copies than the policy requires."))
            }
            Condition::NoCompliantHome => (EntryKind::Storage, format!("{sources} {verb} no compliant home.")),
            Condition::Repairing if before == 0 => {
                (EntryKind::Storage, "Depots start to rebuild missing copies.".into())
            }
            Condition::Repairing | Condition::Restoring => return,
        };
        self.note(now, kind, text);
    }

    fn note_end(&mut self, condition: Condition, now: u64) {
        let (kind, text) = match condition {
            Condition::NoQuorum => (EntryKind::Detection, "The coordinators have a quorum again.".into()),
            Condition::DatabaseDown => (EntryKind::Failover, "Every source has a running database again.".into()),
            Condition::Unprotected => (EntryKind::Storage, "Every source has its required copies again.".into()),
            Condition::NoCompliantHome => (EntryKind::Storage, "Every source has a compliant home again.".into()),
            Condition::Repairing => (
                EntryKind::Storage,
                format!("{REPAIR_ENDS} In total, {} have been copied.", size_text(self.repair_bytes)),
            ),
            Condition::Restoring if self.restores > 1 => (
                EntryKind::Failover,
                format!("The restores end. In total, {} have been restored.", counted(self.restores, "source")),
            ),
            Condition::Restoring => return,
        };
        self.note(now, kind, text);
    }

    fn end_period(&mut self, condition: Condition, until_ms: u64) {
        let Some(from_ms) = self.since_ms.remove(&condition) else { return };
        let is_full = self.periods.len() >= TIMELINE_ENTRIES_MAX;
        match self.periods.iter_mut().rfind(|it| it.condition == condition) {
            Some(last) if is_full => last.until_ms = until_ms,
            _ => self.periods.push(Period { condition, from_ms, until_ms }),
        }
    }

    /// Ends the periods that last to the end of the scenario.
    pub(super) fn close(&mut self, now: u64) {
        for condition in Condition::ALL {
            self.end_period(condition, now);
        }
    }
}
