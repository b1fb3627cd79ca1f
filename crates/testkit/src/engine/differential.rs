//! Compares each increment with a full scan of the same consistent view.

use std::sync::{Arc, OnceLock};

use strongroom_backup::capture::scan::Scan;
use strongroom_backup::snapshot::progress::Progress;
use strongroom_backup::snapshot::spill::SpillArea;
use strongroom_backup::snapshot::tree_builder::{CaptureJob, ClassBase, Mode, NullOutput, capture};
use strongroom_connector::changes::ChangeTracker;
use strongroom_connector::profile::AppliedProfile;
use strongroom_connector::source::{
    CaptureOptions, ConsistentView, NativeBlob, PartRead, RowTap, RowWriter, Source, SourceClass, SourceError,
    SourceMetadata,
};
use strongroom_core::id::ClassId;
use strongroom_platform::rng::SystemEntropy;

use crate::engine::host::Host;

/// A series of backups of one source.
pub struct Differential {
    pub host: Host,
}

impl Differential {
    pub fn new() -> Self {
        Self { host: Host::new() }
    }

    /// Takes a backup, and panics unless a full scan of its view, without the cache, gives the same roots.
    pub fn step(&mut self, source: &dyn Source) -> Scan {
        let held = HeldOpen { source, view: OnceLock::new() };
        let outcome = self.host.backup(&held).unwrap();
        let view = Arc::into_inner(held.view.into_inner().unwrap()).unwrap();
        let stored = |class: &SourceClass| outcome.classes.iter().find(|it| it.0 == class.schema.name).map(|it| &it.1);
        let base =
            |class| ClassBase { class: ClassId([0; 16]), params: stored(class).map(|it| it.params), committed: None };
        let job = CaptureJob {
            ids: &self.host.ids,
            cut: view.as_ref(),
            bases: &view.classes().iter().map(base).collect::<Vec<_>>(),
            lanes: 1,
            mode: Mode::Compare,
            index: None,
            image: None,
            spool: &Arc::new(SpillArea::new(self.host.disk(), "full-scan", &SystemEntropy).unwrap()),
            progress: &Progress::default(),
        };
        for (class, full) in view.classes().iter().zip(capture(&job, &mut NullOutput).unwrap().classes) {
            let [fast, full] = [stored(class), full.as_ref()]
                .map(|it| it.map(|it| (it.tally.records, it.read.captured, it.record_bytes, it.root)));
            assert_eq!(fast, full, "{} in snapshot {}: {:?}", class.schema.name, outcome.sequence, outcome.scan);
        }
        view.close().unwrap();
        outcome.scan.unwrap()
    }
}

/// A source whose view outlives the backup.
struct HeldOpen<'a> {
    source: &'a dyn Source,
    view: OnceLock<Arc<Box<dyn ConsistentView>>>,
}

impl Source for HeldOpen<'_> {
    fn open(&self, options: &CaptureOptions) -> Result<Box<dyn ConsistentView>, SourceError> {
        let view = Arc::new(self.source.open(options)?);
        Ok(Box::new(SharedView(Arc::clone(self.view.get_or_init(|| view)))))
    }
}

struct SharedView(Arc<Box<dyn ConsistentView>>);

impl ConsistentView for SharedView {
    fn tracker(&self) -> Option<&dyn ChangeTracker> {
        self.0.tracker()
    }

    fn profile(&self) -> Option<&Arc<AppliedProfile>> {
        self.0.profile()
    }

    fn classes(&self) -> &[SourceClass] {
        self.0.classes()
    }

    fn facts(&self) -> &SourceMetadata {
        self.0.facts()
    }

    fn tap(&self, class: usize) -> Option<Box<dyn RowTap + '_>> {
        self.0.tap(class)
    }

    fn read(&self, lane: usize, class: usize, part: usize, rows: &mut RowWriter<'_>) -> Result<PartRead, SourceError> {
        self.0.read(lane, class, part, rows)
    }

    fn blobs(&self) -> Result<Vec<NativeBlob>, SourceError> {
        self.0.blobs()
    }
}
