//! Verifies that a system equals a snapshot.

use std::collections::BTreeMap;
use std::sync::Arc;

use strongroom_connector::comparison::{Comparison, Difference, Exemption};
use strongroom_connector::source::{CaptureOptions, ConsistentView, NativeBlob, Source, SourceError};
use strongroom_core::manifest::ManifestBody;
use strongroom_core::record::ClassSchema;

use super::checksum::{ChecksumView, Loaded};
use crate::snapshot::progress::Progress;
use crate::snapshot::spill::SpillArea;
use crate::snapshot::tree_builder::{CaptureError, CaptureJob, ClassBase, Mode, NullOutput, capture};
use crate::snapshot::view::{ObjectStore, SnapshotView};

/// What one class came to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClassVerification {
    /// The class.
    pub class: String,
    /// Records that the snapshot has.
    pub expected: u64,
    /// Records that the system has; nothing if the class is missing.
    pub found: Option<u64>,
    /// Whether the roots are equal.
    pub equal: bool,
    /// Records that the target could not take whole. All others are as the snapshot has them.
    pub allowed: u64,
}

/// Whether a system equals a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verification {
    /// Every class of the snapshot, and classes that only the system has.
    pub classes: Vec<ClassVerification>,
    /// Objects of the catalog that differ, in sentences.
    pub catalog_differences: Vec<String>,
    /// Native blobs that differ, by role: sequences and the like.
    pub blob_differences: Vec<String>,
    /// The objects that differ, each with its definitions and the SQL that finishes the job.
    pub differences: Vec<Difference>,
    /// Classes whose rows were not loaded, which `differences` reports.
    pub not_loaded: Vec<String>,
    /// Rows that violate a foreign key; nothing if the target did not count them.
    pub references_broken: Option<u64>,
    /// Whether records were compared one by one, without the fields that the server sets, instead of by their roots.
    pub is_by_record: bool,
    /// Whether some classes were compared with their masked records, instead of by their roots.
    pub is_masked: bool,
}

impl Verification {
    /// Whether all records are equal.
    pub fn root_equal(&self) -> bool {
        self.classes.iter().all(|class| class.equal)
    }

    /// Whether everything is equal.
    pub fn is_equal(&self) -> bool {
        self.root_equal() && self.has_all_definitions()
    }

    /// Whether every record that was loaded equals the snapshot's, apart from what the target reported it could not take.
    pub fn has_all_rows(&self) -> bool {
        self.classes.iter().all(|class| class.equal || class.allowed > 0 || self.not_loaded.contains(&class.class))
    }

    /// Whether every definition was restored.
    pub fn has_all_definitions(&self) -> bool {
        self.catalog_differences.is_empty() && self.blob_differences.is_empty()
    }

    /// Whether nothing differs but what the target could not take, and said so.
    pub fn is_acceptable(&self) -> bool {
        self.has_all_rows() && self.has_all_definitions()
    }

    /// Combines the comparison of rows with that of definitions.
    pub(super) fn new(mut classes: Vec<ClassVerification>, comparison: Comparison) -> Self {
        let mut not_loaded = Vec::new();
        for exemption in comparison.exemptions {
            let name = match &exemption {
                Exemption::Redistributed(name) | Exemption::NotLoaded(name) => name,
                Exemption::NotSelected(name) => {
                    classes.retain(|class| class.class != *name);
                    continue;
                }
            };
            let Some(class) = classes.iter_mut().find(|class| class.class == *name) else { continue };
            if matches!(exemption, Exemption::NotLoaded(_)) && class.expected > 0 {
                not_loaded.push(name.clone());
            } else {
                (class.found, class.equal) = (Some(class.expected), true);
            }
        }
        Self {
            classes,
            catalog_differences: comparison.differences.iter().map(Difference::summary).collect(),
            blob_differences: comparison.blobs,
            differences: comparison.differences,
            not_loaded,
            references_broken: comparison.references_broken,
            is_by_record: false,
            is_masked: false,
        }
    }

    /// Takes into account what a target could not take and was read as if it had: classes that would be equal with it
    /// are not.
    pub(super) fn allow(&mut self, allowed: &[(String, u64)]) {
        for class in self.classes.iter_mut().filter(|class| class.equal) {
            class.allowed = allowed.iter().filter(|(name, _)| *name == class.class).map(|(_, count)| count).sum();
            class.equal = class.allowed == 0;
        }
    }
}

/// What a verdict needs.
pub struct VerificationJob<'a, S> {
    /// The snapshot.
    pub view: &'a SnapshotView<'a, S>,
    /// The system.
    pub source: &'a dyn Source,
    /// Where spills go.
    pub spool: &'a Arc<SpillArea>,
    /// Connections that read side by side.
    pub readers: usize,
    /// Counters to keep.
    pub progress: &'a Progress,
}

/// Reads the system and compares it with the snapshot, definitions byte for byte.
pub fn verdict<S: ObjectStore>(
    job: &VerificationJob<'_, S>,
    native: &[NativeBlob],
) -> Result<Verification, CaptureError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let (classes, found) = read_back(job, &BTreeMap::new())?;
    Ok(Verification::new(classes, Comparison::exact(native, &found)))
}

/// Reads the system, compares its classes with the snapshot's, and returns its native blobs. The `loaded` classes are
/// compared by their checksums, the others by their roots.
pub(super) fn read_back<S: ObjectStore>(
    job: &VerificationJob<'_, S>,
    loaded: &BTreeMap<&str, Loaded>,
) -> Result<(Vec<ClassVerification>, Vec<NativeBlob>), CaptureError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let earlier = job.view.classes().map(|class| (class.name().to_owned(), class.schema().clone())).collect();
    let options = CaptureOptions { earlier, readers: job.readers, records_only: false, is_comparison: true };
    let cut = job.source.open(&options)?;
    let bases: Vec<ClassBase> = cut.classes().iter().map(|class| base(job.view, &class.schema)).collect();
    let summing = ChecksumView::new(cut.as_ref(), job.progress, loaded);
    let capture_job = CaptureJob {
        ids: job.view.ids(),
        cut: &summing,
        bases: &bases,
        lanes: job.readers,
        mode: Mode::Compare,
        index: None,
        image: None,
        spool: job.spool,
        progress: job.progress,
    };
    let (captured, found_blobs) = std::thread::scope(|scope| {
        let blobs = scope.spawn(|| cut.blobs());
        let captured = capture(&capture_job, &mut NullOutput);
        (captured, blobs.join().unwrap_or(Err(SourceError::Stopped)))
    });
    let (captured, found_blobs) = (captured?, found_blobs?);
    let mut classes = class_verdicts(job.view.body(), cut.as_ref(), &captured);
    let digest = |schema: &ClassSchema| schema.digest(job.view.ids());
    let schemas: BTreeMap<_, _> = cut.classes().iter().map(|it| (&it.schema.name, digest(&it.schema))).collect();
    for class in classes.iter_mut().filter(|class| class.found.is_some()) {
        let Some((loaded, found)) = summing.sums(&class.class) else { continue };
        let has_schema = schemas.get(&class.class).copied() == options.earlier.get(&class.class).map(digest);
        class.found = Some(found.records);
        class.equal = match loaded {
            Loaded::Exact(expected) => found == expected && has_schema,
            Loaded::Masked(expected) | Loaded::Altered(expected) => found == expected,
        };
    }
    drop(schemas);
    drop(summing);
    cut.close()?;
    Ok((classes, found_blobs))
}

fn base<S: ObjectStore>(view: &SnapshotView<'_, S>, schema: &ClassSchema) -> ClassBase
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let known = view.body().classes.iter().find(|entry| entry.name == schema.name);
    let params = view.classes().find(|class| class.name() == schema.name).map(|class| class.params());
    ClassBase { class: known.map_or(strongroom_core::id::ClassId([0; 16]), |entry| entry.id), params, committed: None }
}

fn class_verdicts(
    body: &ManifestBody,
    cut: &dyn ConsistentView,
    captured: &crate::snapshot::tree_builder::CaptureOutcome,
) -> Vec<ClassVerification> {
    let found = |name: &str| {
        let at = cut.classes().iter().position(|class| class.schema.name == name)?;
        captured.classes.get(at)?.as_ref()
    };
    let mut verdicts: Vec<ClassVerification> = body
        .classes
        .iter()
        .filter(|entry| entry.captured)
        .map(|entry| {
            let outcome = found(&entry.name);
            ClassVerification {
                class: entry.name.clone(),
                expected: entry.records,
                found: outcome.map(|outcome| outcome.tally.records),
                equal: outcome.is_some_and(|outcome| outcome.root == entry.root),
                allowed: 0,
            }
        })
        .collect();
    for class in cut.classes().iter().filter(|class| class.skipped.is_none()) {
        let name = &class.schema.name;
        let entry = body.classes.iter().find(|entry| &entry.name == name);
        if entry.is_none_or(|entry| !entry.captured) {
            // What the snapshot left out is there and empty; what it does not know should not be there.
            let records = found(name).map(|outcome| outcome.tally.records);
            let equal = entry.is_some() && records == Some(0);
            verdicts.push(ClassVerification { class: name.clone(), expected: 0, found: records, equal, allowed: 0 });
        }
    }
    verdicts
}
