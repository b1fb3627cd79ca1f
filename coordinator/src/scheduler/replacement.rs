//! Decides when a source gets a run out of turn, because every copy of its newest snapshot is damaged.
//!
//! The agent makes that run a full backup when it learns that its base is lost.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_core::id::SourceId;
use strongroom_core::schedule::{Now, SourceView};
use strongroom_core::time::AccruedMs;

/// The least time between two such runs of a source. A failing disk must not cause one full backup after another.
const INTERVAL_MS: u64 = 15 * 60_000;

#[derive(Debug, Default)]
pub(super) struct Replacements {
    pub(super) needed: BTreeSet<SourceId>,
    started: BTreeMap<SourceId, AccruedMs>,
}

impl Replacements {
    /// Whether a source is to run now. Like a scheduled run, it respects a pause, the windows and the blackouts.
    pub(super) fn is_due(&self, view: &SourceView, now: Now) -> bool {
        self.needed.contains(&view.source)
            && view.may_run_at(&now)
            && self.started.get(&view.source).is_none_or(|started| now.accrued.since(*started) >= INTERVAL_MS)
    }

    /// Notes that a run of a source is proposed.
    pub(super) fn note_start(&mut self, source: SourceId, now: Now) {
        if self.needed.contains(&source) {
            self.started.insert(source, now.accrued);
        }
    }
}
