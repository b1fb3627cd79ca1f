//! The part of a manifest's body that describes the journal entries leading up to the snapshot.

use serde::{Deserialize, Serialize};

use super::{ManifestBody, ManifestError};
use crate::id::{BlobId, SnapshotId};
use crate::time::WallTime;

/// The interval of the journal that a snapshot has absorbed: the entries since an earlier snapshot, stored as blobs.
/// These blobs are not part of the snapshot root.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AbsorbedJournal {
    /// The earlier snapshot on top of which the absorbed journal entries are replayed.
    pub base: SnapshotId,
    /// The sequence number of the snapshot `base`.
    pub base_sequence: u64,
    /// The blobs that hold the absorbed journal entries, in order.
    pub parts: Vec<JournalPart>,
    /// The corrected time of the last mark among the absorbed journal entries. A mark is an entry that confirms that
    /// the schema was unchanged up to that point.
    pub until: Option<WallTime>,
    /// If the absorbed journal entries end before this snapshot's time, the reason for the gap.
    pub gap: Option<String>,
    /// The result of replaying the absorbed journal entries and comparing the outcome with this snapshot.
    pub check: JournalCheck,
}

impl AbsorbedJournal {
    /// The key in a manifest's `source_position` under which the `AbsorbedJournal` is stored as JSON.
    pub const MANIFEST_KEY: &str = "journal";
}

impl ManifestBody {
    /// The description of the journal entries that this snapshot has absorbed. An unparsable description yields `None`,
    /// and so counts as a gap in the journal.
    pub fn journal(&self) -> Option<AbsorbedJournal> {
        serde_json::from_str(self.source_position.get(AbsorbedJournal::MANIFEST_KEY)?).ok()
    }

    /// Records which journal entries this snapshot absorbs.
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
    /// The blob's length.
    pub bytes: u64,
}

/// The result of replaying the journal on top of one snapshot and comparing the outcome with the next snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "result", content = "reason")]
pub enum JournalCheck {
    /// The replayed data equals the snapshot in all classes that the journal covers.
    Passed,
    /// The replayed data could not be compared with the snapshot, for example because the journal has a gap before the
    /// snapshot.
    Unchecked(String),
    /// The replayed data differs from the snapshot. The whole journal between the two snapshots, including its segment
    /// files, counts as a gap.
    Failed(String),
}
