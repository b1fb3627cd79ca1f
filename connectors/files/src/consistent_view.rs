//! The `ConsistentView` of a file tree, read in parts that partition its paths.
//!
//! The view holds the root open and locks nothing. Each part walks the tree and reads the paths assigned to it.

use std::ops::RangeInclusive;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::time::Duration;

use rustix::io::Errno;
use strongroom_connector::changes::{Baseline, ChangeTracker, ClassChanges, RowVersion, Stamp};
use strongroom_connector::fingerprint::Fingerprint;
use strongroom_connector::source::{
    CaptureOptions, ConsistentView, Finding, NativeBlob, PartRead, RowWriter, SourceClass, SourceError, SourceMetadata,
};
use strongroom_core::error::Code;
use strongroom_core::time::WallTime;

use super::changes;
use super::findings::Findings;
use super::links::SharedNames;
use super::owners::Owners;
use super::path::TreePath;
use super::read::PartReader;
use super::record;
use super::source::Allowed;
use super::walk::{Met, walk};

const AUDIT_INTERVAL: Duration = Duration::from_hours(7 * 24);

/// What a first walk found.
#[derive(Default)]
pub(super) struct Survey {
    pub(super) entries: u64,
    pub(super) bytes: u64,
    /// Names that share a file.
    pub(super) shared: SharedNames,
    pub(super) owners: Owners,
    pub(super) set_apart: Vec<(u64, u64)>,
}

/// A tree under capture.
pub(super) struct FilesView {
    pub(super) root: OwnedFd,
    pub(super) survey: Survey,
    /// A time before any entry was examined.
    pub(super) started: WallTime,
    pub(super) facts: SourceMetadata,
    classes: Vec<SourceClass>,
    /// Where copies of long files go.
    pub(super) spool: Option<PathBuf>,
    /// What entries may lack.
    pub(super) allowed: Allowed,
    pub(super) findings: Findings,
}

impl FilesView {
    pub(super) fn new(
        root: OwnedFd,
        shown: String,
        survey: Survey,
        started: WallTime,
        parts: usize,
        options: &CaptureOptions,
    ) -> Self {
        let mut schema = record::schema();
        if let Some(earlier) = options.earlier.get(&schema.name) {
            schema.adopt_ids(earlier);
        }
        let class = SourceClass {
            schema,
            parts,
            records_estimate: survey.entries + 1,
            bytes_estimate: survey.bytes,
            skipped: None,
        };
        let facts = SourceMetadata {
            engine: "files".into(),
            engine_version: env!("CARGO_PKG_VERSION").into(),
            database: shown,
            is_spread: true,
            ..SourceMetadata::default()
        };
        let (allowed, findings) = (Allowed::default(), Findings::default());
        Self { root, survey, started, facts, classes: vec![class], spool: None, allowed, findings }
    }

    pub(super) fn with_spool(self, spool: Option<PathBuf>) -> Self {
        Self { spool, ..self }
    }

    pub(super) fn allowing(self, allowed: Allowed) -> Self {
        Self { allowed, ..self }
    }

    fn read_paths(
        &self,
        mut reader: PartReader<'_, '_>,
        is_selected: impl Fn(&TreePath) -> bool,
    ) -> Result<PartRead, SourceError> {
        if is_selected(&TreePath::root()) {
            reader.root()?;
        }
        walk(&self.root, &self.survey.set_apart, walk_failed, |path, met| {
            let is_later = matches!(met, Met::Entry { .. }) && self.survey.shared.has(path);
            if is_selected(path) && !is_later { reader.meet(path, &met) } else { Ok(()) }
        })?;
        self.survey.shared.selected(is_selected).try_for_each(|names| reader.names_of_one(names))?;
        Ok(reader.finish())
    }
}

impl ConsistentView for FilesView {
    fn facts(&self) -> &SourceMetadata {
        &self.facts
    }

    fn classes(&self) -> &[SourceClass] {
        &self.classes
    }

    fn read(&self, _lane: usize, class: usize, part: usize, rows: &mut RowWriter<'_>) -> Result<PartRead, SourceError> {
        let parts = self.classes.get(class).map_or(0, |class| class.parts);
        if part >= parts {
            return Err(SourceError::engine(Code::Internal, class.to_string(), "there is no such class or part"));
        }
        let ids = rows.ids().clone();
        self.read_paths(PartReader::new(self, &ids, rows, &mut |_| false), |path| path.part_of(parts) == part)
    }

    fn tracker(&self) -> Option<&dyn ChangeTracker> {
        Some(self)
    }

    fn blobs(&self) -> Result<Vec<NativeBlob>, SourceError> {
        let internal = |error: String| SourceError::engine(Code::Internal, &self.facts.database, error);
        let fingerprint = Fingerprint::default().to_blob().map_err(|error| internal(error.to_string()))?;
        let owners = serde_json::to_vec(&self.survey.owners).map_err(|error| internal(error.to_string()))?;
        let blob = |role: &str, content| NativeBlob { role: role.into(), content };
        Ok(vec![blob("fingerprint", fingerprint), blob("owners", owners)])
    }

    fn check(&self) -> Result<(), SourceError> {
        Ok(())
    }

    fn close(self: Box<Self>) -> Result<Vec<Finding>, SourceError> {
        Ok(self.findings.into_list())
    }
}

impl ChangeTracker for FilesView {
    fn method(&self) -> &'static str {
        "file_metadata"
    }

    fn audit_interval(&self) -> Duration {
        AUDIT_INTERVAL
    }

    fn stamp(&self, _class: usize) -> Stamp {
        changes::stamp()
    }

    fn plan(&self, _class: usize, baseline: &Baseline<'_>) -> Result<ClassChanges, SourceError> {
        Ok(changes::plan(&self.root, baseline.stamp))
    }

    fn read_versions(
        &self,
        _lane: usize,
        _class: usize,
        locations: RangeInclusive<u32>,
        keep: &mut dyn FnMut(RowVersion) -> bool,
        rows: &mut RowWriter<'_>,
    ) -> Result<PartRead, SourceError> {
        let ids = rows.ids().clone();
        self.read_paths(PartReader::new(self, &ids, rows, keep), |path| locations.contains(&path.location()))
    }
}

fn walk_failed(error: Errno) -> SourceError {
    SourceError::Engine {
        code: Code::SourceLost,
        subject: "the directory tree".into(),
        message: "failed to traverse it".into(),
        source: Some(Box::new(std::io::Error::from(error))),
    }
}
