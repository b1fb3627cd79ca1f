//! Lets a source read only what has changed, by giving it the preceding snapshot from the agent's cache.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use strongroom_connector::changes::ChangeTracker;
use strongroom_connector::source::{
    ConsistentView, NativeBlob, PartRead, PreviousClass, RowTap, RowWriter, SourceClass, SourceError, SourceMetadata,
};
use strongroom_connector::target::FeedVisitor;
use strongroom_core::error::Code;
use strongroom_core::manifest::{ManifestBody, Severity};

use super::job::BackupJob;
use crate::capture::checkpoint::Checkpoint;
use crate::snapshot::cache::SnapshotCache;
use crate::snapshot::cache::recent::Recent;
use crate::snapshot::view::SnapshotView;

/// The manifest body of the preceding snapshot, if the source can build on it: it is complete, and of the same system.
pub(super) fn base(
    job: &BackupJob<'_>,
    view: &dyn ConsistentView,
    checkpoint: Option<&Checkpoint>,
) -> Option<ManifestBody> {
    let sequence = checkpoint.filter(|_| view.is_incremental())?.sequence;
    let recent = Recent::new(Arc::clone(job.disk), job.cache_dir, job.host.clone(), job.sealing.source);
    let body = recent.read(sequence).ok()?.body;
    let is_complete = body.findings.iter().all(|finding| finding.severity != Severity::Error);
    let is_same = body.engine == view.facts().engine && body.environment == super::manifest::environment(view.facts());
    (is_complete && is_same).then_some(body)
}

/// A view whose classes are read with the help of the preceding snapshot where possible.
pub(super) struct IncrementalView<'a> {
    pub(super) current: &'a dyn ConsistentView,
    pub(super) previous: SnapshotView<'a, SnapshotCache>,
    /// Set once the source has read only the changes of a class.
    pub(super) is_used: AtomicBool,
}

impl IncrementalView<'_> {
    fn read_changes(&self, class: usize, rows: &mut RowWriter<'_>) -> Result<Option<PartRead>, SourceError> {
        let Some(now) = self.classes().get(class).filter(|class| class.parts == 1) else { return Ok(None) };
        let digest = now.schema.digest(self.previous.ids());
        let Some(then) = self.previous.classes().find(|it| it.entry().schema_digest == digest) else { return Ok(None) };
        let unreadable = |error| Err(SourceError::engine(Code::Damaged, "the agent's cache", format!("{error}")));
        let records = |visit: &mut FeedVisitor<'_>| then.feed(visit).unwrap_or_else(unreadable);
        let previous = PreviousClass { position: &self.previous.body().source_position, records: &records };
        let read = self.current.read_since(class, &previous, rows)?;
        self.is_used.fetch_or(read.is_some(), Ordering::Relaxed);
        Ok(read)
    }
}

impl ConsistentView for IncrementalView<'_> {
    fn facts(&self) -> &SourceMetadata {
        self.current.facts()
    }

    fn classes(&self) -> &[SourceClass] {
        self.current.classes()
    }

    fn read(&self, lane: usize, class: usize, part: usize, rows: &mut RowWriter<'_>) -> Result<PartRead, SourceError> {
        self.read_changes(class, rows)?.map_or_else(|| self.current.read(lane, class, part, rows), Ok)
    }

    fn tracker(&self) -> Option<&dyn ChangeTracker> {
        self.current.tracker()
    }

    fn blobs(&self) -> Result<Vec<NativeBlob>, SourceError> {
        self.current.blobs()
    }

    fn tap(&self, class: usize) -> Option<Box<dyn RowTap + '_>> {
        self.current.tap(class)
    }

    fn check(&self) -> Result<(), SourceError> {
        self.current.check()
    }
}
