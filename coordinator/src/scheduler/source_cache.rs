//! The leader's cache of the sources, which lasts for one leader term.
//!
//! Each scheduling pass loads the next *page* (a batch of limited size) of sources from the state. A source that has
//! changed is reloaded without waiting for its page. Nothing is planned until every page has been loaded once.
//! Otherwise the active runs of sources not loaded yet would not count against the concurrency limits.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use strongroom_core::id::{AgentId, RunId, SourceId};

use crate::state::planning::{PlannedSource, SourceViews, WithoutTerms};

/// The number of sources that the scheduler reads at a time. Each source takes about thirty state rows, so one page
/// blocks the member's thread for a few milliseconds.
pub(crate) const PAGE_SOURCES: usize = 256;

/// The scheduler's cache of the sources, which it reads from the state one page at a time.
#[derive(Debug, Default)]
pub struct SourceCache {
    sources: BTreeMap<SourceId, PlannedSource>,
    /// The source after which the next page starts.
    after: Option<SourceId>,
    is_whole: bool,
    stale: BTreeSet<SourceId>,
    /// Sources whose backup policy can't be scheduled on this host.
    skipped: BTreeMap<SourceId, SkippedSource>,
}

/// A source whose backup policy can't be scheduled on this host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct SkippedSource {
    agent: AgentId,
    running: Option<RunId>,
}

impl SourceCache {
    /// The source after which the next page starts.
    pub const fn after(&self) -> Option<SourceId> {
        self.after
    }

    /// Whether each source was read at least once.
    pub const fn is_whole(&self) -> bool {
        self.is_whole
    }

    /// The sources.
    pub fn sources(&self) -> impl Iterator<Item = &PlannedSource> {
        self.sources.values()
    }

    pub(super) fn sources_mut(&mut self) -> impl Iterator<Item = &mut PlannedSource> {
        self.sources.values_mut()
    }

    pub(super) fn get(&self, source: &SourceId) -> Option<&PlannedSource> {
        self.sources.get(source)
    }

    /// Whether no cached source is marked as changed and still has to be reread from the state.
    pub fn is_fresh(&self) -> bool {
        self.stale.is_empty()
    }

    /// Excludes a source from planning because its backup policy can't be scheduled on this host. No new run is
    /// started. An active run continues, unless its agent times out.
    pub fn leave_alone(&mut self, it: &WithoutTerms) {
        self.sources.remove(&it.source);
        self.stale.remove(&it.source);
        self.skipped.insert(it.source, SkippedSource { agent: it.agent, running: it.running });
    }

    /// Whether `run` is the active run of a source whose backup policy can't be scheduled on this host.
    pub(super) fn is_skipped(&self, run: &RunId) -> bool {
        self.skipped.values().any(|it| it.running == Some(*run))
    }

    /// All active runs, each with its source and agent.
    pub(super) fn under_way(&self) -> impl Iterator<Item = (SourceId, AgentId, RunId)> {
        let planned = self.sources.values().filter_map(|it| Some((it.view.source, it.agent, it.running?.0)));
        let skipped = self.skipped.iter().filter_map(|(source, it)| Some((*source, it.agent, it.running?)));
        planned.chain(skipped)
    }

    /// Returns the sources whose backup policy can't be scheduled on this host.
    pub(super) fn unplannable(&self) -> BTreeSet<SourceId> {
        self.skipped.keys().copied().collect()
    }

    /// Marks a source as changed, so that it is reread.
    pub fn touch(&mut self, source: SourceId) {
        self.stale.insert(source);
    }

    /// Removes and returns up to `PAGE_SOURCES` of the source ids that are marked as changed. The caller rereads those
    /// sources.
    pub fn take_stale(&mut self) -> Vec<SourceId> {
        let taken: Vec<SourceId> = self.stale.iter().take(PAGE_SOURCES).copied().collect();
        for source in &taken {
            self.stale.remove(source);
        }
        taken
    }

    /// Updates the cache after the sources in `read` were reread. A source that is missing from `found` is dropped,
    /// because it has been removed or can't be planned yet.
    pub fn replace(&mut self, read: &[SourceId], found: Vec<PlannedSource>) {
        for source in read {
            self.sources.remove(source);
            self.skipped.remove(source);
        }
        self.sources.extend(found.into_iter().map(|planned| (planned.view.source, planned)));
    }

    /// Replaces the cached sources in the page's id range with the page's contents. A cached source that is missing
    /// from the page is dropped, because it has been removed or can't be planned.
    pub fn take_page(&mut self, page: SourceViews) {
        let from = self.after.map_or(Bound::Unbounded, Bound::Excluded);
        let to = page.more_after.map_or(Bound::Unbounded, Bound::Included);
        self.sources.extract_if((from, to), |_, _| true).for_each(drop);
        self.skipped.extract_if((from, to), |_, _| true).for_each(drop);
        self.sources.extend(page.sources.into_iter().map(|planned| (planned.view.source, planned)));
        self.is_whole |= page.more_after.is_none();
        self.after = page.more_after;
    }
}
