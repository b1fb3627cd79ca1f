//! One scheduled pass that applies a source's retention rules. The leader runs a pass periodically; in a stopped room,
//! a pass runs after a backup.

use jiff::tz::TimeZoneDatabase;
use strongroom_retention::change::Change;
use strongroom_retention::rules::Entry;
use strongroom_retention::state::SourceState;
use strongroom_retention::tags::KnownTags;

use super::{history, known_tags, needs_pruning, sets};
use crate::state::base::rows::{Rows, Unreadable};

/// Reads a source's history one page at a time, so that the leader can serve requests in between.
pub struct RetentionPass {
    state: SourceState,
    history: Vec<Entry>,
    tags: KnownTags,
    needs_pruning: bool,
    has_more: bool,
}

impl RetentionPass {
    /// Starts a retention pass. While deletion is paused, the pass neither reads nor changes anything.
    pub fn new(state: SourceState) -> Self {
        let has_more = state.pause.is_none();
        Self { state, history: Vec::new(), tags: KnownTags::new(), needs_pruning: false, has_more }
    }

    /// Whether another page must be read.
    pub const fn has_more(&self) -> bool {
        self.has_more
    }

    /// Reads the next page.
    pub fn read_page(mut self, rows: &Rows) -> Result<Self, Unreadable> {
        let source = self.state.source;
        let page = history(rows, source, self.history.last().map_or(0, |entry| entry.sequence))?;
        if page.is_empty() {
            let state = sets::with_set_shares(rows, self.state)?;
            return Ok(Self { state, needs_pruning: needs_pruning(rows, source)?, has_more: false, ..self });
        }
        if self.state.needs_tags() {
            self.tags.extend(known_tags(rows, source, &page)?);
        }
        self.history.extend(page);
        Ok(self)
    }

    /// The retention changes that are due. Call this after all pages of the history are read. With `must_collect`, the
    /// list always ends with `Change::Collect`.
    pub fn changes(&self, zones: &TimeZoneDatabase, must_collect: bool) -> Vec<Change> {
        let mut changes = self.state.scheduled_with_tags(&self.history, &self.tags, zones);
        changes.extend((self.needs_pruning || must_collect).then_some(Change::Collect));
        changes
    }
}
