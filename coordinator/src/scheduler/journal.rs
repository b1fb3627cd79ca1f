//! Decides when a source gets an unscheduled run, because its journal needs a new base snapshot.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_core::id::{AgentId, SourceId};
use strongroom_core::schedule::{Now, SourceView};
use strongroom_core::time::ClusterTimeMs;

/// Minimum interval between two unscheduled runs of a source.
const PAUSE_MS: u64 = 30_000;
/// Each failed run doubles the minimum interval between a source's unscheduled runs, up to this many times.
const DOUBLINGS_MAX: u32 = 5;

#[derive(Debug, Default)]
pub(super) struct JournalRequests {
    pub(super) wanted: BTreeSet<(AgentId, SourceId)>,
    /// When each source's latest unscheduled run was proposed.
    started: BTreeMap<SourceId, ClusterTimeMs>,
}

impl JournalRequests {
    /// Whether an unscheduled run is due. Like a scheduled run, it waits while the source is paused, outside its backup
    /// windows or in a blackout.
    pub(super) fn is_due(&self, agent: AgentId, view: &SourceView, now: Now) -> bool {
        let pause_ms = PAUSE_MS << view.failures.min(DOUBLINGS_MAX);
        self.wanted.contains(&(agent, view.source))
            && view.terms.contract().is_continuous()
            && view.may_run_at(&now)
            && self.started.get(&view.source).is_none_or(|at| now.accrued.since(*at) >= pause_ms)
    }

    /// Records that a run of a source was proposed.
    pub(super) fn note_start(&mut self, source: SourceId, now: Now) {
        if self.wanted.iter().any(|(_, wanted)| *wanted == source) {
            self.started.insert(source, now.accrued);
        }
    }
}
