//! What a manifest's body records about the journal before its snapshot.

use serde::{Deserialize, Serialize};

use super::{ManifestBody, ManifestError};
use crate::id::{BlobId, SnapshotId};
use crate::time::WallTime;

/// The interval of the journal that a snapshot has absorbed: the entries since an earlier snapshot, stored as blobs.
/// These blobs are not part of the snapshot root.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AbsorbedJournal {
    /// The snapshot over which the interval is replayed.
    pub base: SnapshotId,
    /// That snapshot's sequence number.
    pub base_sequence: u64,
    /// The interval's entries, in order.
    pub parts: Vec<JournalPart>,
    /// The corrected time of the interval's last mark. A mark is an entry that confirms that the schema was unchanged
    /// up to that point.
    pub until: Option<WallTime>,
    /// Why the interval does not reach this snapshot.
    pub gap: Option<String>,
    /// The result of replaying the interval and comparing the outcome with this snapshot.
    pub check: JournalCheck,
}

impl AbsorbedJournal {
    /// The entry of a manifest's `source_position` that holds the interval as JSON.
    pub const MANIFEST_KEY: &str = "journal";
}

impl ManifestBody {
    /// The interval that this snapshot has absorbed. One that can't be parsed counts as missing, and so as a gap.
    pub fn journal(&self) -> Option<AbsorbedJournal> {
        serde_json::from_str(self.source_position.get(AbsorbedJournal::MANIFEST_KEY)?).ok()
    }

    /// Records the interval that this snapshot absorbs.
    pub fn set_journal(&mut self, journal: &AbsorbedJournal) -> Result<(), ManifestError> {
        let json = serde_json::to_string(journal).map_err(ManifestError::Encoding)?;
        self.source_position.insert(AbsorbedJournal::MANIFEST_KEY.to_owned(), json);
        Ok(())
    }
}

/// A blob that holds whole journal entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalPart {
    /// The blob.
    pub id: BlobId,
    /// Its length.
    pub bytes: u64,
}

/// The result of replaying an interval and comparing it with the next snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "result", content = "reason")]
pub enum JournalCheck {
    /// All covered classes are equal.
    Passed,
    /// The classes could not be compared, for example because the interval ends in a gap.
    Unchecked(String),
    /// The classes differ. The whole interval, including its segments, counts as a gap.
    Failed(String),
}
