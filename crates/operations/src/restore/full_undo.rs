//! Undoes a full restore in place, by restoring its safety copy in the same way. On an API, the records that the
//! restore created are deleted too.

use std::sync::Arc;

use serde::Serialize;
use strongroom_backup::capture::backup::safety_snapshot::{SafetySnapshot, SavedFor};
use strongroom_backup::repair::partial::PartialError;
use strongroom_backup::snapshot::cache::SnapshotCache;
use strongroom_backup::snapshot::erasure::Reading;
use strongroom_backup::snapshot::profile::Recovery;
use strongroom_backup::snapshot::progress::Progress;
use strongroom_backup::snapshot::replay::{Layered, Patched};
use strongroom_backup::snapshot::restore::{RestoreError, RestoreJob, overwrites, plan, plan_deletions, restore};
use strongroom_backup::snapshot::view::SnapshotView;
use strongroom_connector::journal::{JournalEntry, Journals};
use strongroom_connector::source::Finding;
use strongroom_connector::target::{OnDifference, RestoreOptions};
use strongroom_core::entropy::random_array;
use strongroom_core::id::{RestoreId, SnapshotId};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::restores::RestoreKind;
use strongroom_model::text;

use super::Destination;
use super::after_restore::{AfterRestore, Written};
use super::audit::{self, Ended, Watch};
use super::full::{self, Restored};
use super::safety_snapshot::{self, SafetyPlan};
use crate::Client;
use crate::govern::access::approvals::LiveRestore;
use crate::installation::coordinator::Coordinator;
use crate::installation::host::{ScratchSpace, copies};
use crate::installation::observer::Operation;
use crate::read::reader::SelectedSnapshot;

/// What the undo of a full restore would do.
#[derive(Serialize, schemars::JsonSchema)]
#[non_exhaustive]
pub struct FullUndoPlan {
    /// The restore that is undone.
    pub undoes: RestoreId,
    /// The snapshot that it restored.
    pub snapshot: SnapshotId,
    /// The source of that snapshot.
    pub source: String,
    /// The target, without secrets.
    pub target: String,
    /// The number of records in the safety copy.
    pub records: u64,
    /// What happens to the target, and what the safety copy lacks.
    pub findings: Vec<Finding>,
}

/// An undo that is planned and has written nothing yet.
pub struct FullUndo<'a> {
    client: &'a Client,
    to: Destination<'a>,
    id: RestoreId,
    options: RestoreOptions,
    copy: SafetySnapshot,
    /// The copy with its erased records masked.
    erased: Patched,
    journal: Vec<JournalEntry>,
    plan: FullUndoPlan,
    takes_safety_copy: bool,
    scratch: ScratchSpace,
}

impl<'a> FullUndo<'a> {
    /// Plans the undo. Returns `None` unless `prefix` starts the id of a full restore with a safety copy on this host.
    pub fn prepare(
        client: &'a Client,
        prefix: &str,
        to: Destination<'a>,
        mut options: RestoreOptions,
    ) -> Result<Option<Self>, Failure> {
        let what = || format!("can't undo the restore {prefix}");
        let directory = client.installation().host.safety_copies(client, false)?;
        let copies = copies(client, &directory);
        let Some(undoes) = copies.find(prefix) else { return Ok(None) };
        let copy = copies.open(undoes).attempt(what)?;
        let SavedFor { snapshot, source, place, .. } = copy.saved_for.clone();
        if place != to.place(client)? {
            return Err(PartialError::OtherTarget { restore: undoes, place }).attempt(what);
        }
        let records = copy.body.classes.iter().map(|class| class.records).sum();
        // The copy is often of a damaged database.
        if options.on_difference == OnDifference::Report {
            options.on_difference = OnDifference::Accept;
        }
        let erased = match crate::govern::erasure::for_undo(client, &source, snapshot)? {
            Some(eraser) => eraser.apply(&copy.view().attempt(what)?, Reading::default()).attempt(what)?,
            None => Patched::new(copy.body.clone()),
        };
        let mut undo = Self {
            client,
            to,
            id: RestoreId(random_array(client.entropy.as_ref()).attempt(what)?),
            options,
            copy,
            erased,
            journal: copies.journal(undoes).attempt(what)?,
            plan: FullUndoPlan { undoes, snapshot, source, target: to.shown(client)?, records, findings: Vec::new() },
            takes_safety_copy: false,
            scratch: ScratchSpace::temporary()?,
        };
        undo.plan.findings = undo.with_job(&Progress::default(), plan)?;
        let deletions = undo.with_job(&Progress::default(), |job| plan_deletions(job, &undo.journal))?;
        undo.plan.findings.extend(deletions);
        if undo.with_job(&Progress::default(), overwrites)? {
            let safety = SafetyPlan::new(client, &to, undo.id, &undo.copy.body)?;
            undo.takes_safety_copy = safety.is_taken;
            undo.plan.findings.extend(safety.findings);
        }
        Ok(Some(undo))
    }

    /// What it would do.
    pub const fn plan(&self) -> &FullUndoPlan {
        &self.plan
    }

    /// For a plan that is only shown. A later run has another id, so the findings get a placeholder for it.
    #[must_use]
    pub fn into_preview(mut self) -> Self {
        full::replace_id(self.id, &mut self.plan.findings);
        self
    }

    /// Fails if it needs an approval that it lacks, and files the request. An approval is not used up.
    pub fn request_approval(&self) -> Result<(), Failure> {
        self.authorize(false)
    }

    /// It overwrites later changes too, so it needs the same approval as `--replace`. Only that takes a key.
    fn authorize(&self, uses: bool) -> Result<(), Failure> {
        let Self { client, plan, .. } = self;
        if client.location.from_agent.is_some() || !Coordinator::look(client)?.access()?.settings.needs_approvals {
            return Ok(());
        }
        let selected = SelectedSnapshot::open(client, &plan.snapshot.to_string())
            .or_else(|_| SelectedSnapshot::open(client, &format!("{}@latest", plan.source)))?;
        let mut details =
            vec![format!("replace all of {}", self.to.resolved(client)?), format!("--undo {}", plan.undoes)];
        details.extend(self.options.no_owner.then(|| "--no-owner".to_owned()));
        details.extend(self.options.no_privileges.then(|| "--no-privileges".to_owned()));
        LiveRestore { reader: &selected.reader, snapshot: &selected.snapshot, details, writes: None }
            .authorize(client, uses)
    }

    /// Restores the safety copy. Also returns the hook that the caller must run, if the target is a source with one.
    pub fn run(&self) -> Result<(Restored, Option<AfterRestore>), Failure> {
        self.authorize(true)?;
        let Self { client, to, plan, copy, .. } = self;
        let (id, began, source, snapshot) = (self.id, client.clock.monotonic(), &plan.source, plan.snapshot);
        let saved_for = SavedFor { restore: id, ..copy.saved_for.clone() };
        let unsaved =
            self.takes_safety_copy.then(|| safety_snapshot::take(client, to, saved_for, &self.scratch)).transpose()?;
        let progress = Arc::new(Progress::expecting(plan.records.saturating_mul(2)));
        let tracker = client.track(Operation::Restore, format!("restoring into {}", plan.target), &progress);
        let outcome = safety_snapshot::with_journal(client, self.takes_safety_copy.then_some(id), |own| {
            self.with_job(&progress, |job| restore(job, Journals { own, undone: &self.journal }))
        });
        drop(tracker);
        let failure = match &outcome {
            Ok(outcome) => full::failure(&plan.target, outcome).map(|it| it.code()),
            Err(failure) => Some(failure.code()),
        };
        let contents = audit::Contents::SafetyCopy { undoes: Some(plan.undoes), records: plan.records };
        audit::record(
            client,
            &Ended { point: None, restore: id, source, snapshot, kind: RestoreKind::Undo, failure, contents },
        );
        let mut outcome = outcome?;
        outcome.findings.extend(unsaved.into_iter().flatten());
        full::drop_repeated(&mut outcome, &plan.findings);
        let hook = outcome.published.then(|| {
            Watch { restore: id, source, ids: &copy.ids }.full_undo(client, &copy.saved_for.place);
            let classes = copy.body.classes.iter().map(|class| class.name.clone()).collect();
            AfterRestore::find(client, to, source, || Written::full(id, snapshot, classes))
        });
        let (took, references_broken) = (client.clock.monotonic().since(began), outcome.verdict.references_broken);
        Ok((Restored { id, outcome, recovery: Recovery::default(), took, references_broken }, hook.flatten()))
    }

    fn with_job<'s, T>(
        &'s self,
        progress: &Progress,
        run: impl FnOnce(&RestoreJob<'_, Layered<'s, SnapshotCache>>) -> Result<T, RestoreError>,
    ) -> Result<T, Failure> {
        let what = || format!("can't undo the restore {}", text::short(self.plan.undoes));
        let target = self.to.target(self.client)?;
        super::id_log::attach(self.client, &self.to, target.id_log())?;
        let store = self.erased.store(self.copy.view().attempt(what)?.store());
        run(&RestoreJob {
            view: &SnapshotView::new(&store, &self.copy.ids, &self.erased.body).attempt(what)?,
            target: target.as_ref(),
            over: true,
            token: &text::short(self.id),
            loaders: self.client.readers_or_default(None),
            options: self.options,
            masker: None,
            spool: &self.scratch.spill_area(self.client)?,
            progress,
        })
        .attempt(what)
    }
}
