//! The methods of earlier releases. The product does not use them.

use jiff::tz::TimeZoneDatabase;

use crate::Sequences;
use crate::change::Change;
use crate::rules::Entry;
use crate::state::SourceState;
use crate::tags::KnownTags;

impl SourceState {
    /// [`Self::forgotten_tomorrow_with_tags`] for snapshots without tags.
    pub fn forgotten_tomorrow(&self, history: &[Entry], zones: &TimeZoneDatabase) -> Sequences {
        self.forgotten_tomorrow_with_tags(history, &KnownTags::new(), zones)
    }

    /// [`Self::scheduled_with_tags`] for snapshots without tags.
    pub fn scheduled(&self, history: &[Entry], zones: &TimeZoneDatabase) -> Vec<Change> {
        self.scheduled_with_tags(history, &KnownTags::new(), zones)
    }
}
