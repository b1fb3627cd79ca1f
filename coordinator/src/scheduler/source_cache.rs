//! The leader's cache of the sources.
//!
//! The cache lasts for one leader term. Each pass reads one bounded page of sources, and changed sources are reread
//! without waiting for their page. Nothing is planned until all pages have been read once, because active runs of
//! unread sources would not count against the caps.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use strongroom_core::id::{AgentId, RunId, SourceId};

use crate::state::planning::{PlannedSource, SourceViews, WithoutTerms};

/// Sources per page. At about thirty rows each, a page occupies the member's thread for a few milliseconds.
pub(crate) const PAGE_SOURCES: usize = 256;

/// All sources that have been read.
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

    /// Whether no source is waiting to be reread.
    pub fn is_fresh(&self) -> bool {
        self.stale.is_empty()
    }

    /// Skips a source that can't be planned: no run is started, and an active run continues unless its agent is lost.
    pub fn leave_alone(&mut self, it: &WithoutTerms) {
        self.sources.remove(&it.source);
        self.stale.remove(&it.source);
        self.skipped.insert(it.source, SkippedSource { agent: it.agent, running: it.running });
    }

    /// Whether a run belongs to a skipped source.
    pub(super) fn is_skipped(&self, run: &RunId) -> bool {
        self.skipped.values().any(|it| it.running == Some(*run))
    }

    /// All active runs, each with its source and agent.
    pub(super) fn under_way(&self) -> impl Iterator<Item = (SourceId, AgentId, RunId)> {
        let planned = self.sources.values().filter_map(|it| Some((it.view.source, it.agent, it.running?.0)));
        let skipped = self.skipped.iter().filter_map(|(source, it)| Some((*source, it.agent, it.running?)));
        planned.chain(skipped)
    }

    /// The skipped sources.
    pub(super) fn unplannable(&self) -> BTreeSet<SourceId> {
        self.skipped.keys().copied().collect()
    }

    /// Marks a source as changed, so that it is reread.
    pub fn touch(&mut self, source: SourceId) {
        self.stale.insert(source);
    }

    /// Takes up to a page of sources to reread.
    pub fn take_stale(&mut self) -> Vec<SourceId> {
        let taken: Vec<SourceId> = self.stale.iter().take(PAGE_SOURCES).copied().collect();
        for source in &taken {
            self.stale.remove(source);
        }
        taken
    }

    /// Replaces the sources in `read` with `found`. Any that were not found have been removed or can't be planned yet.
    pub fn replace(&mut self, read: &[SourceId], found: Vec<PlannedSource>) {
        for source in read {
            self.sources.remove(source);
            self.skipped.remove(source);
        }
        self.sources.extend(found.into_iter().map(|planned| (planned.view.source, planned)));
    }

    /// Stores a page. A cached source that is in the page's key range but not in the page has been removed or can't be
    /// planned.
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
