//! Stores the journal's open interval in a snapshot's packs, and checks it against that snapshot.

use std::collections::BTreeMap;

use strongroom_core::id::SnapshotId;
use strongroom_core::manifest::{AbsorbedJournal, JournalCheck, JournalPart, ManifestBody};
use strongroom_core::time::WallTime;
use strongroom_retention::journal::IntervalReport;

use super::blobs::{BlobStore, JournalBlobs};
use super::detection::DetectionStep;
use super::job::{BackupError, BackupJob};
use crate::capture::checkpoint::Checkpoint;
use crate::capture::upload::PackUpload;
use crate::snapshot::replay::{Parts, check_interval};
use crate::snapshot::view::SnapshotView;

/// Higher levels would make the journal of a busy source slower to store than its snapshot.
const COMPRESSION_LEVEL: i32 = 5;

/// The journal of a continuous source, during one backup.
pub trait OpenJournal {
    /// Waits until the open interval has every transaction of the new snapshot, and returns it.
    fn close(&self) -> Option<ClosedInterval>;

    /// Whether that interval was read from the server and the history that a snapshot's position describes.
    fn is_history_of(&self, _position: &BTreeMap<String, String>) -> bool {
        true
    }

    /// The parts of the interval that [`Self::close`] returned.
    fn parts(&self) -> Parts<'_>;

    /// Passes the new snapshot's [`strongroom_connector::log::CATALOG_KEY`], before [`Self::offer`].
    #[doc(hidden)]
    fn note_catalog(&self, _catalog: String) {}

    /// Offers a snapshot that is about to be committed as the next base. Returns the report for the coordinator.
    fn offer(&self, snapshot: &Checkpoint, body: &ManifestBody, is_complete: bool) -> Option<IntervalReport>;
}

/// An interval that a snapshot can absorb.
#[derive(Clone, Debug)]
pub struct ClosedInterval {
    /// Its base snapshot.
    pub base: SnapshotId,
    /// The corrected time of its last mark.
    pub until: Option<WallTime>,
    /// Why it does not reach the new snapshot.
    pub gap: Option<String>,
}

/// An interval that is stored, and not checked yet.
pub(super) struct Absorbed<'a> {
    journal: &'a dyn OpenJournal,
    record: AbsorbedJournal,
}

impl<'a> Absorbed<'a> {
    /// Stores the interval since the previous snapshot. Without an intact copy of it, its segments stay in the depots.
    pub(super) fn store(
        job: &BackupJob<'_>,
        journal: Option<&'a dyn OpenJournal>,
        previous: Option<&Checkpoint>,
        upload: &mut PackUpload<'_>,
    ) -> Result<Option<Self>, BackupError> {
        let Some((journal, previous)) = journal.zip(previous) else { return Ok(None) };
        let closed = journal.close().filter(|interval| interval.base == previous.snapshot);
        let Some(ClosedInterval { base, until, gap }) = closed else { return Ok(None) };
        let mut output = JournalBlobs(upload);
        let mut store = BlobStore::new(job.ids, &[], &mut output)?.at_level(COMPRESSION_LEVEL);
        for part in journal.parts() {
            let Ok(part) = part else { return Ok(None) };
            store.put("journal", &part)?;
        }
        let parts = store.finish()?.iter().map(|blob| JournalPart { id: blob.id, bytes: blob.bytes }).collect();
        let reason = gap.clone().unwrap_or_else(|| "the agent's cache lacked the previous snapshot".to_owned());
        let (base_sequence, check) = (previous.sequence, JournalCheck::Unchecked(reason));
        Ok(Some(Self { journal, record: AbsorbedJournal { base, base_sequence, parts, until, gap, check } }))
    }

    /// Replays the interval over the cached previous snapshot, and compares the result with the new one.
    pub(super) fn check(&self, new: &ManifestBody, step: &DetectionStep<'_>) -> AbsorbedJournal {
        let mut record = self.record.clone();
        if record.gap.is_none() && !self.journal.is_history_of(&new.source_position) {
            let reason = "the next snapshot was taken from another server".to_owned();
            (record.gap, record.check) = (Some(reason.clone()), JournalCheck::Unchecked(reason));
        }
        if record.gap.is_none()
            && let Some((cache, previous)) = step.cache.as_ref().zip(step.previous())
            && let Ok(base) = SnapshotView::new(cache, step.job.ids, &previous)
        {
            record.check = check_interval(&base, new, &|| self.journal.parts(), step.spool);
        }
        record
    }
}
