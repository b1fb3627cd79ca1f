//! Imports a dump from the sandbox database into which it was loaded. The sandbox is presented as if it were the
//! original database at the time of the dump.

use std::sync::Arc;
use std::time::Duration;

use strongroom_agent_state::imports::{FILE_KEY, StagedDump};
use strongroom_connector::source::{
    CaptureOptions, ConsistentView, Finding, NativeBlob, PartRead, RowWriter, Source, SourceClass, SourceError,
    SourceMetadata,
};
use strongroom_core::record::ClassSchema;
use strongroom_core::time::{MonotonicTime, WallTime};
use strongroom_platform::clock::Clock;

/// A clock that shows the dump's date.
pub(super) struct DumpClock {
    pub(super) host: Arc<dyn Clock>,
    pub(super) taken: WallTime,
}

impl Clock for DumpClock {
    fn wall(&self) -> WallTime {
        self.taken
    }

    fn monotonic(&self) -> MonotonicTime {
        self.host.monotonic()
    }

    fn asleep(&self) -> Duration {
        self.host.asleep()
    }
}

/// A source that reads a dump from a sandbox database. It hides the sandbox's clock, log position and change tracking,
/// which say nothing about the dump.
pub(super) struct DumpSource {
    pub(super) sandbox: Box<dyn Source>,
    pub(super) dump: StagedDump,
    pub(super) now: WallTime,
}

impl Source for DumpSource {
    fn open(&self, options: &CaptureOptions) -> Result<Box<dyn ConsistentView>, SourceError> {
        let view = self.sandbox.open(options)?;
        let mut metadata = view.facts().clone();
        let position = [(FILE_KEY, self.dump.file.clone()), ("imported_at", self.now.to_rfc3339())];
        metadata.position = position.map(|(name, value)| (name.to_owned(), value)).into();
        // A dump that is stored again brings the findings of its first capture.
        metadata.findings.retain(|it| !self.dump.findings.contains(it));
        metadata.findings.extend_from_slice(&self.dump.findings);
        Ok(Box::new(DumpView { view, metadata }))
    }
}

struct DumpView {
    view: Box<dyn ConsistentView>,
    metadata: SourceMetadata,
}

impl ConsistentView for DumpView {
    fn facts(&self) -> &SourceMetadata {
        &self.metadata
    }

    fn classes(&self) -> &[SourceClass] {
        self.view.classes()
    }

    fn read(&self, lane: usize, class: usize, part: usize, rows: &mut RowWriter<'_>) -> Result<PartRead, SourceError> {
        self.view.read(lane, class, part, rows)
    }

    fn blobs(&self) -> Result<Vec<NativeBlob>, SourceError> {
        self.view.blobs()
    }

    fn constrained_columns(&self, class: &ClassSchema) -> Result<Option<Vec<String>>, SourceError> {
        self.view.constrained_columns(class)
    }

    fn check(&self) -> Result<(), SourceError> {
        self.view.check()
    }

    fn close(self: Box<Self>) -> Result<Vec<Finding>, SourceError> {
        self.view.close()
    }
}
