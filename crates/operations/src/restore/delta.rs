//! Makes an existing database equal to a snapshot or a point, by writing only the records that differ.

use strongroom_backup::repair::partial::{DeltaJob, FromDelta};
use strongroom_backup::snapshot::view::SnapshotView;
use strongroom_connector::delta::{DeltaTarget, Outline};
use strongroom_connector::source::{Finding, Severity};
use strongroom_connector::target::{RestoreOptions, Target};
use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_repository::store::DepotStore;

use super::Destination;
use super::advice::FULL_RESTORE;
use super::diagnosis::Diagnosis;
use super::session::{Approve, PartialReport};
use super::snapshot_run::SnapshotRun;
use crate::Client;
use crate::read::reader::SnapshotReader;
use crate::read::upload_route::UploadRoute;

const UNREADABLE: &str = "can't read the snapshot's definitions";

/// A delta restore.
pub struct DeltaRestore<'a> {
    /// The selector of a snapshot or a point.
    pub snapshot: &'a str,
    /// The database.
    pub to: Destination<'a>,
    /// Parallel connections that read it.
    pub readers: Option<usize>,
    /// Whether its owners and grants may differ from the snapshot's.
    pub options: RestoreOptions,
    /// Whether the caller only wants the plan.
    pub is_plan_only: bool,
    /// Whether nobody is asked about the plan. The target is then read only once, while its tables are locked.
    pub is_consented: bool,
}

impl DeltaRestore<'_> {
    /// Returns `None` if the plan was not approved. `before_reading` gets the name of the snapshot's source before the
    /// target is compared, so that it can stop the application.
    pub fn run(
        &self,
        client: &Client,
        before_reading: &dyn Fn(&str) -> Result<(), Failure>,
        approve: Approve<'_>,
    ) -> Result<Option<PartialReport>, Failure> {
        let reader = SnapshotReader::open(self.snapshot, client)?;
        let head = reader.manifests().select(&crate::read::point::anchor(self.snapshot))?.head();
        self.run_from(client, &reader, before_reading, approve).map_err(|failure| match failure.code() {
            Code::RestoreAltered | Code::RestoreTooLarge => {
                failure.advise(format!("Nothing was restored. {FULL_RESTORE}"))
            }
            Code::RestoreMoved => failure.advise("Nothing was restored. Stop the application, or add --yes."),
            _ => Diagnosis::of(client, &reader, head, &failure).advise(failure),
        })
    }

    fn run_from(
        &self,
        client: &Client,
        reader: &SnapshotReader,
        before_reading: &dyn Fn(&str) -> Result<(), Failure>,
        approve: Approve<'_>,
    ) -> Result<Option<PartialReport>, Failure> {
        let run = SnapshotRun::of(client, reader, reader.snapshot(client, self.snapshot)?, self.to)?;
        run.is_consented.set(self.is_consented);
        UploadRoute::refuse(client, &run.snapshot, "restore", &[])?;
        let (shown, engine) = (self.to.shown(client)?, &run.snapshot.body.engine);
        if self.to.open(client, |connector, _, _| Ok(connector.engine()))? != engine {
            return Err(Failure::new(Code::Usage, format!("a snapshot of {engine} can't be restored into {shown}"))
                .advise("Set --to to a target of the same type as the snapshot's source."));
        }
        let (view, whole) = (run.snapshot.view()?, self.to.target(client)?);
        let (target, outline) = (deltas_of(whole.as_ref())?, outline(&view, self.options)?);
        let scratch = reader.spool(client)?;
        let job = DeltaJob {
            view: &view,
            outline: &outline,
            target,
            profile: run.profile.as_ref(),
            findings: run.suspicion().into_iter().chain(reader.journal_hint(client, &run.snapshot)).collect(),
            readers: client.readers_or_default(self.readers),
            spool: &scratch.spill_area(client)?,
            progress: &run.progress,
            tracker: None,
        };
        let request = FromDelta::new(job, self.to.live(client)?.as_ref());
        let request = request.attempt(|| format!("can't compare {shown} with the snapshot")).map_err(|failure| {
            let next = format!("{} If the database does not exist yet, leave --delta out.", failure.next());
            if failure.code() == Code::SourceUnreachable { failure.advise(next) } else { failure }
        })?;
        before_reading(&reader.manifests().name(run.snapshot.manifest.head().source))?;
        let mut details = vec!["--delta".to_owned()];
        details.extend(self.to.role.map(|role| format!("--role {role}")));
        let mut report = run.run(&request, details, self.is_plan_only, approve)?;
        if let Some(report) = &mut report {
            report.carried.findings.extend(catch_up(target, &outline));
            if !report.carried.has_written() {
                report
                    .carried
                    .findings
                    .push(Finding::note("sequences", "any that are behind the snapshot are advanced"));
            }
        }
        Ok(report)
    }
}

pub(super) fn deltas_of(target: &dyn Target) -> Result<&dyn DeltaTarget, Failure> {
    target.deltas().ok_or_else(|| {
        Failure::new(Code::Usage, "--delta applies only to PostgreSQL, MySQL, MariaDB and SQLite").advise(FULL_RESTORE)
    })
}

pub(super) fn outline(view: &SnapshotView<'_, DepotStore>, options: RestoreOptions) -> Result<Outline, Failure> {
    let blobs = view.native_blobs().attempt(|| UNREADABLE)?;
    let facts = blobs.iter().find(|blob| blob.role == "facts").map(|blob| serde_json::from_slice(&blob.content));
    let facts = facts.transpose().attempt(|| UNREADABLE)?.unwrap_or_default();
    Ok(Outline { facts, classes: view.classes().map(|class| class.schema().clone()).collect(), blobs, options })
}

/// Advances the sequences and recomputes the materialized views. Returns what failed.
pub(super) fn catch_up(target: &dyn DeltaTarget, outline: &Outline) -> Vec<Finding> {
    let failed = |error| vec![Finding::incomplete("sequences and materialized views", format!("{error}"))];
    target.catch_up(outline).unwrap_or_else(failed)
}

/// Why a delta restore that took effect does not end with exit code 0, if it does not.
pub fn failure(report: &PartialReport) -> Option<Failure> {
    let first = report.carried.all_findings().into_iter().find(|it| it.severity == Severity::Incomplete)?;
    let what =
        format!("the restore into {} is incomplete: {}: {}", report.subject.target, first.subject, first.message);
    let next =
        "Everything else is restored. Correct what is listed as INCOMPLETE above, and run the same command again.";
    Some(Failure::new(Code::RestoreIncomplete, text::shown(&what)).advise(next))
}
