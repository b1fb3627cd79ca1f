//! Plans and executes a full restore.

use std::sync::Arc;

use strongroom_connector::caveat::Caveat;
use strongroom_connector::comparison::Difference;
use strongroom_connector::journal::{JournalEntry, Journals};
use strongroom_connector::source::{Finding, NativeBlob, Severity, SourceError, SourceMetadata};
use strongroom_connector::target::{Ending, Load, LoadPlan, OnDifference, RestoreOptions, SetAside, Target};
use strongroom_core::error::Code;
use strongroom_core::record::ClassSchema;

use super::checksum::{Checksum, Loaded};
use super::loading::load_all;
use super::sketch::Sketch;
use super::verification::{Verification, VerificationJob, read_back};
use crate::snapshot::masking::Masker;
use crate::snapshot::progress::Progress;
use crate::snapshot::spill::SpillArea;
use crate::snapshot::tree_builder::CaptureError;
use crate::snapshot::view::{ObjectStore, SnapshotView, ViewError};

/// What a whole restore needs.
pub struct RestoreJob<'a, S> {
    /// The snapshot.
    pub view: &'a SnapshotView<'a, S>,
    /// Where it goes.
    pub target: &'a dyn Target,
    /// Whether a target that holds data may be replaced.
    pub over: bool,
    /// A short random word, unique to this restore.
    pub token: &'a str,
    /// Lanes that load side by side.
    pub loaders: usize,
    /// What the operator chose.
    pub options: RestoreOptions,
    /// Masks the records. A target that is restored in place refuses it.
    pub masker: Option<&'a Masker>,
    /// Where spills of the verdict go.
    pub spool: &'a Arc<SpillArea>,
    /// Counters to keep; records count twice, once loaded and once read back.
    pub progress: &'a Progress,
}

/// A finished restore.
#[derive(Clone, Debug)]
pub struct RestoreOutcome {
    /// Records written.
    pub records_written: u64,
    /// What a person should know.
    pub findings: Vec<Finding>,
    /// Whether the target equals the snapshot. A staged load is never published with rows that differ.
    pub verdict: Verification,
    /// Whether it was published.
    pub published: bool,
    /// Where it is kept, if it is incomplete and was not allowed to replace the target.
    pub set_aside: Option<SetAside>,
}

/// A restore that failed. The target is as it was, unless it is restored in place.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The snapshot can't be read.
    #[error(transparent)]
    View(#[from] ViewError),
    /// The target failed.
    #[error(transparent)]
    Target(#[from] SourceError),
    /// The target can't be read back.
    #[error("the target can't be read back")]
    Verification(#[source] CaptureError),
    /// The facts of the snapshot can't be read.
    #[error("the snapshot's metadata can't be read")]
    Facts(#[source] serde_json::Error),
}

impl RestoreError {
    /// The stable code.
    pub const fn code(&self) -> Code {
        match self {
            Self::View(error) => error.code(),
            Self::Target(error) | Self::Verification(CaptureError::Source(error)) => error.code(),
            Self::Verification(_) => Code::TargetFailed,
            Self::Facts(_) => Code::Damaged,
        }
    }
}

/// What is read of the snapshot before anything is planned.
struct Prepared {
    facts: SourceMetadata,
    native: Vec<NativeBlob>,
    schemas: Vec<ClassSchema>,
    content_id: String,
}

impl Prepared {
    fn new<S: ObjectStore>(view: &SnapshotView<'_, S>) -> Result<Self, RestoreError>
    where
        S::Error: std::error::Error + Send + Sync + 'static,
    {
        let native = view.native_blobs()?;
        let facts = native.iter().find(|blob| blob.role == "facts").map(|blob| blob.content.as_slice());
        let facts = serde_json::from_slice(facts.unwrap_or(b"{}")).map_err(RestoreError::Facts)?;
        let schemas = view.classes().map(|class| class.schema().clone()).collect();
        let roots = view.body().classes.iter().map(|class| class.root.0.as_slice());
        let content: Vec<&[u8]> = roots.chain(native.iter().map(|blob| blob.content.as_slice())).collect();
        let content_id = view.ids().blob(&content.concat()).to_string().chars().take(12).collect();
        Ok(Self { facts, native, schemas, content_id })
    }

    fn load_plan<'p, S>(&'p self, job: &RestoreJob<'p, S>) -> LoadPlan<'p> {
        LoadPlan {
            facts: &self.facts,
            classes: &self.schemas,
            blobs: &self.native,
            over: job.over,
            token: job.token,
            content_id: &self.content_id,
            loaders: job.loaders,
            options: job.options,
        }
    }
}

/// What a restore would do, in findings. Errors are refusals.
pub fn plan<S: ObjectStore>(job: &RestoreJob<'_, S>) -> Result<Vec<Finding>, RestoreError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let prepared = Prepared::new(job.view)?;
    let load_plan = prepared.load_plan(job);
    let mut findings = crate::snapshot::caveats::of_snapshot(job.view.body());
    if job.options.on_difference == OnDifference::Refuse
        && let Some(gap) = findings.iter().find(|it| it.severity == Severity::Incomplete)
    {
        let message = format!("--strict refuses an incomplete snapshot: {}", gap.message);
        let next = format!("Restore {}@last-good, or leave --strict out.", job.view.body().source_name);
        return Err(SourceError::engine(Code::VerdictFailed, &gap.subject, message).advise(next).into());
    }
    findings.extend(job.target.plan(&load_plan)?);
    findings.extend(super::in_place::with_records(job, |records| job.target.review(&load_plan, records))?);
    findings.extend(job.options.no_owner.then(|| Caveat::LeftOut.note("owners", "--no-owner was given")));
    findings.extend(job.options.no_privileges.then(|| Caveat::LeftOut.note("grants", "--no-privileges was given")));
    Ok(findings)
}

/// Whether the restore overwrites data that the target does not keep, so that it needs a safety copy.
pub fn overwrites<S: ObjectStore>(job: &RestoreJob<'_, S>) -> Result<bool, RestoreError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    Ok(job.over && job.target.overwrites(&Prepared::new(job.view)?.load_plan(job))?)
}

/// What would keep the application from working after the restore.
pub fn readiness_problems<S: ObjectStore>(job: &RestoreJob<'_, S>) -> Result<Vec<Finding>, RestoreError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let prepared = Prepared::new(job.view)?;
    Ok(job.target.readiness_problems(&prepared.load_plan(job))?)
}

/// What the restore of a safety copy would do with the records in the journal of the restore that it undoes.
pub fn plan_deletions<S: ObjectStore>(
    job: &RestoreJob<'_, S>,
    undone: &[JournalEntry],
) -> Result<Vec<Finding>, RestoreError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let Some(target) = job.target.upserts() else { return Ok(Vec::new()) };
    let prepared = Prepared::new(job.view)?;
    super::in_place::with_records(job, |records| target.plan_deletions(&prepared.load_plan(job), records, undone))
}

/// Restores a snapshot. A target that is restored record by record needs the journals for an undo.
pub fn restore<S: ObjectStore>(job: &RestoreJob<'_, S>, journals: Journals<'_>) -> Result<RestoreOutcome, RestoreError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    restore_with(job, journals, None)
}

/// The same, or only a sketch of it. Whatever is loaded is verified.
pub fn restore_with<S: ObjectStore>(
    job: &RestoreJob<'_, S>,
    journals: Journals<'_>,
    sketch: Option<&Sketch>,
) -> Result<RestoreOutcome, RestoreError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let prepared = Prepared::new(job.view)?;
    let load_plan = prepared.load_plan(job);
    let mut findings = job.target.plan(&load_plan)?;
    if let Some(target) = job.target.upserts() {
        if job.masker.is_some() {
            return Err(SourceError::engine(
                Code::MaskingFailed,
                "the target",
                "is restored in place, which can't be masked",
            )
            .into());
        }
        let mut outcome = super::in_place::restore(job, target, &load_plan, journals)?;
        outcome.findings.splice(0..0, findings);
        return Ok(outcome);
    }
    let load = job.target.begin(&load_plan)?;
    match load_and_judge(job, load.as_ref(), &prepared.native, sketch) {
        Ok((records_written, more, verdict)) => {
            findings.extend(more);
            let mut outcome = RestoreOutcome { records_written, findings, verdict, published: false, set_aside: None };
            let rule =
                if outcome.verdict.has_all_definitions() { OnDifference::Accept } else { job.options.on_difference };
            if rule != OnDifference::Refuse && outcome.verdict.has_all_rows() {
                outcome.findings.extend(super::sequences::keep_ahead(load.as_ref()));
            }
            let ending = match rule {
                OnDifference::Accept if outcome.verdict.has_all_rows() => Ending::Published(load.publish()?),
                OnDifference::Report if outcome.verdict.has_all_rows() => load.publish_unless_replacing()?,
                _ => return Ok(load.abandon().map(|()| outcome)?),
            };
            match ending {
                Ending::Published(findings) => {
                    outcome.findings.extend(findings);
                    outcome.published = true;
                }
                Ending::SetAside(aside) => outcome.set_aside = Some(aside),
            }
            Ok(outcome)
        }
        Err(error) => {
            // The reason of the failure matters more than that of a failed clean-up, which the next plan finds.
            let _ = load.abandon();
            Err(error)
        }
    }
}

fn load_and_judge<S: ObjectStore>(
    job: &RestoreJob<'_, S>,
    load: &dyn Load,
    native: &[NativeBlob],
    sketch: Option<&Sketch>,
) -> Result<(u64, Vec<Finding>, Verification), RestoreError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let (written, mut checksums) = load_all(job, load, sketch)?;
    let is_masked = checksums.values().any(|loaded| !matches!(loaded, Loaded::Exact(_)));
    let mut findings = load.before_verification()?;
    let mut rejected = Vec::new();
    for class in job.view.classes() {
        let Some(is_rejected) = load.rejected(class.schema()) else { continue };
        let (mut accepted, mut count) = (Checksum::default(), 0_u64);
        class.feed(&mut |record| {
            if is_rejected(record) {
                count += 1;
            } else {
                accepted.add(job.view.ids().record(record.record));
            }
            Ok(())
        })??;
        checksums.insert(class.name(), Loaded::Altered(accepted));
        rejected.push((class.name().to_owned(), count));
    }
    let written = written.saturating_sub(rejected.iter().map(|(_, count)| count).sum());
    let source = load.as_source()?;
    let judge = VerificationJob {
        view: job.view,
        source: source.as_ref(),
        spool: job.spool,
        readers: job.loaders,
        progress: job.progress,
    };
    let (built, read) = std::thread::scope(|scope| {
        let building = scope.spawn(|| if sketch.is_some() { Ok(()) } else { load.beside_verification() });
        let read = read_back(&judge, &checksums);
        (building.join().unwrap_or(Err(SourceError::Stopped)), read)
    });
    built?;
    let (classes, found) = read.map_err(RestoreError::Verification)?;
    let mut comparison = load.finish(native, &found)?;
    findings.append(&mut comparison.notes);
    comparison.differences.extend(crate::snapshot::caveats::unreadable(job.view.body()).map(|class| Difference {
        object: format!("content of table {class}"),
        expected: Some("its records".to_owned()),
        reason: Some(format!(
            "they could not be read when it was saved. Look in {}@last-good",
            job.view.body().source_name
        )),
        ..Difference::default()
    }));
    let mut verdict = Verification { is_masked, ..Verification::new(classes, comparison) };
    verdict.allow(&[load.allowed(), rejected].concat());
    Ok((written, findings, verdict))
}
