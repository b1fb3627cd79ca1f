//! Reads the last recovery point that a stopped agent has saved.

use std::collections::BTreeMap;

use serde::Deserialize;
use strongroom_core::codec::Reader;
use strongroom_core::id::SourceId;
use strongroom_core::time::WallTime;

use crate::folder::AgentFolder;

const FILE_BYTES_MAX: u64 = 1 << 20;

/// The part of the follower's `recovery` file that commands need.
#[derive(Deserialize)]
struct Saved {
    confirmed: WallTime,
    tip: (u64, u64, WallTime),
    #[serde(default)]
    uncovered: BTreeMap<String, String>,
}

impl AgentFolder {
    /// The newest point of a source's journal that its depots have confirmed, if that can be read.
    pub fn recovery_point(&self, source: SourceId) -> Option<WallTime> {
        self.saved_recovery(source).map(|saved| saved.confirmed.min(saved.tip.2))
    }

    /// The journal's base snapshot, its number of segments, and the time until which nothing else happened.
    pub fn journal_tip(&self, source: SourceId) -> Option<(u64, u64, WallTime)> {
        self.saved_recovery(source).map(|saved| saved.tip)
    }

    /// The classes that the journal lacks, each with the reason.
    pub(crate) fn uncovered_classes(&self, source: SourceId) -> BTreeMap<String, String> {
        self.saved_recovery(source).map_or_default(|saved| saved.uncovered)
    }

    fn saved_recovery(&self, source: SourceId) -> Option<Saved> {
        let path = format!("{}/recovery", Self::journal_of(source));
        let stored = self.disk().read(&path, FILE_BYTES_MAX).ok()?;
        let plain = self.host_key().ok()??.unwrap(path.as_bytes(), &stored).ok()?;
        serde_json::from_slice(Reader::new(&plain, "follower state").bytes().ok()?).ok()
    }
}
