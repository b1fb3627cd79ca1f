//! Decides when a source gets an unscheduled run, because every copy of its newest snapshot is damaged.
//!
//! The agent makes that run a full backup when it learns that the snapshot on which an increment would build is lost.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_core::id::SourceId;
use strongroom_core::schedule::{Now, SourceView};
use strongroom_core::time::ClusterTimeMs;

/// The initial and the maximum interval between a source's unscheduled runs. A failing disk must not cause one full
/// backup after another.
const PAUSE_MS_MIN: u64 = 60_000;
const PAUSE_MS_MAX: u64 = 4 * 3_600_000;

#[derive(Debug, Default)]
pub(super) struct Replacements {
    pub(super) needed: BTreeSet<SourceId>,
    /// When each source's latest unscheduled run was proposed, and the milliseconds to wait before the next.
    started: BTreeMap<SourceId, (ClusterTimeMs, u64)>,
}

impl Replacements {
    /// Whether an unscheduled run is due. Like a scheduled run, it waits while the source is paused, outside its backup
    /// windows or in a blackout.
    pub(super) fn is_due(&self, view: &SourceView, now: Now) -> bool {
        self.needed.contains(&view.source)
            && view.may_run_at(&now)
            && self.started.get(&view.source).is_none_or(|(at, pause_ms)| now.accrued.since(*at) >= *pause_ms)
    }

    /// Records that a run of a source was proposed.
    pub(super) fn note_start(&mut self, source: SourceId, now: Now) {
        if self.needed.contains(&source) {
            let recent = self.started.get(&source).filter(|(at, _)| now.accrued.since(*at) < 2 * PAUSE_MS_MAX);
            let pause_ms = recent.map_or(PAUSE_MS_MIN, |(_, pause_ms)| (pause_ms * 4).min(PAUSE_MS_MAX));
            self.started.insert(source, (now.accrued, pause_ms));
        }
    }
}
