//! The steps that partial restores and undos share: safety copies, the plan, its approval, and the run.

use std::error::Error as _;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use strongroom_backup::repair::partial::{
    Action, Carried, Conflict, FieldStates, Job, OnConflict, Outcome, PartialError, Plan, PlanLock, PlannedRecord,
    RestoreRequest, SafetyVault, Settled, Triple, carry_out, carry_out_locked, make_locked_plan, make_plan,
    make_rehearsed_plan, make_tried_plan, settle, why_full_restore,
};
use strongroom_backup::snapshot::names::NameColumns;
use strongroom_backup::snapshot::profile::Recovery;
use strongroom_backup::snapshot::progress::Progress;
use strongroom_backup::snapshot::secrets::ClassSecrets;
use strongroom_backup::snapshot::view::Fields;
use strongroom_connector::live::LiveTarget;
use strongroom_core::digest::{CipherSuite, IdFunctions};
use strongroom_core::entropy::random_array;
use strongroom_core::error::Code;
use strongroom_core::id::{RestoreId, SnapshotId, SourceId};
use strongroom_core::profile::RebuildStep;
use strongroom_core::time::WallTime;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::restores::RestoreKind;
use strongroom_model::text;

use super::Destination;
use super::advice::{FULL_RESTORE, conflict_advice, error_advice, plan_advice, revert_advice, stopping};
use super::audit::{self, Ended};
use super::plan_filter::PlanFilter;
use crate::Client;
use crate::installation::file_lock::FileLock;
use crate::installation::host::SafetyDirectory;
use crate::installation::observer::Operation;
use crate::read::point::RecoveryPoint;
use crate::read::reader::SnapshotReader;
use strongroom_backup::snapshot::erasure::Eraser;

/// The safety copies of a room or an operator, with the writers' lock.
pub(super) struct Vault<'a> {
    copies: SafetyVault<'a>,
    profile: CipherSuite,
    /// `None` for read-only use.
    held: Option<FileLock>,
}

impl<'a> Vault<'a> {
    /// Opens the safety copies, exclusively if anything will be restored.
    pub(super) fn open(client: &'a Client, is_plan_only: bool) -> Result<Self, Failure> {
        let SafetyDirectory { disk, folder, host, profile, held, .. } =
            client.installation().host.safety_copies(client, !is_plan_only)?;
        let opened = SafetyVault::open(disk, folder, host, client.entropy.as_ref());
        Ok(Self { copies: opened.attempt(|| "can't use the safety copies")?, profile, held })
    }

    /// The algorithms in use.
    pub(super) const fn profile(&self) -> CipherSuite {
        self.profile
    }

    /// The copies.
    pub(super) const fn copies(&self) -> &SafetyVault<'a> {
        &self.copies
    }

    /// Opens the target, and resolves the outcomes of interrupted restores into it. A plan skips that, because a
    /// restore without an outcome may still be running.
    pub(super) fn target(
        &self,
        to: Destination<'_>,
        client: &Client,
        ids: &IdFunctions,
    ) -> Result<Box<dyn LiveTarget>, Failure> {
        let target = to.live(client)?;
        super::id_log::attach(client, &to, target.id_log())?;
        if self.held.is_some() {
            let what = || format!("can't determine the outcome of an earlier restore into {}", client.redact(to.url));
            for settled in settle(&self.copies, target.as_ref(), ids).attempt(what)? {
                client.warn(became(&settled));
            }
        }
        Ok(target)
    }
}

/// Describes a restore's outcome.
fn became((restore, outcome): &Settled) -> String {
    let restore = text::short(restore);
    match outcome {
        Ok(Outcome::Committed) => format!("the restore {restore} was interrupted: it took effect, and can be undone"),
        Ok(Outcome::Gone) => format!("the restore {restore} was interrupted: it did not take effect"),
        Err(PartialError::Unknown { source, .. }) => format!(
            "the restore {restore} was interrupted: whether it took effect is unknown ({source}); undoing it is safe \
             either way"
        ),
        Err(error) => {
            let below = error.source().map_or_default(|source| format!(": {source}"));
            format!("can't determine the outcome of the restore {restore}: {error}{below}")
        }
    }
}

/// Converts a conflict option into the planner's rules. The default is `changed`.
pub(super) fn rules(rule: Option<ConflictRule>, changed: OnConflict) -> (OnConflict, OnConflict) {
    match rule {
        None => (changed, OnConflict::Stop),
        Some(ConflictRule::Stop) => (OnConflict::Stop, OnConflict::Stop),
        Some(ConflictRule::Skip) => (OnConflict::Skip, OnConflict::Skip),
        Some(ConflictRule::Overwrite) => (OnConflict::Overwrite, OnConflict::Stop),
    }
}

/// A run, from plan to report.
pub(super) struct Run<'a> {
    pub(super) client: &'a Client,
    pub(super) vault: &'a SafetyVault<'a>,
    pub(super) to: Destination<'a>,
    pub(super) target: &'a dyn LiveTarget,
    pub(super) intention: &'a dyn RestoreRequest,
    pub(super) ids: &'a IdFunctions,
    pub(super) progress: &'a Arc<Progress>,
    pub(super) is_plan_only: bool,
    /// Whether nobody is asked about the plan, so that it can be made under the locks of its transaction.
    pub(super) is_consented: bool,
    pub(super) about: Subject,
    pub(super) eraser: Option<&'a Eraser>,
    /// The repository and the source of the records; `None` for an undo.
    pub(super) origin: Option<(&'a SnapshotReader, SourceId)>,
}

impl Run<'_> {
    fn plan(&self) -> Result<(Plan, Option<PlanLock>), Failure> {
        let Self { intention, target, ids, progress, .. } = *self;
        let description = format!("planning the restore into {}", self.about.target);
        let _watch = self.client.track(Operation::Query, description, progress);
        // A restore that stops at the first rejected record is its own trial.
        let needs_trial = self.is_plan_only || intention.policy().blocked == OnConflict::Skip;
        let plan = match (needs_trial, self.is_consented && !self.is_plan_only) {
            (true, true) => make_tried_plan(intention, target, ids, progress),
            (true, false) => make_rehearsed_plan(intention, target, ids, progress).map(|plan| (plan, None)),
            (false, true) => make_locked_plan(intention, target, ids, progress).map(|(plan, lock)| (plan, Some(lock))),
            (false, false) => make_plan(intention, target, ids, progress).map(|plan| (plan, None)),
        };
        advised(plan, format!("can't plan the restore into {}", self.about.target))
    }

    /// Plans the restore and, if the plan is approved, carries it out.
    pub(super) fn run(self, approve: Approve<'_>) -> Result<Option<PartialReport>, Failure> {
        let began = self.client.clock.monotonic();
        let (plan, lock) = self.plan()?;
        let filter = PlanFilter { profile: self.about.profile.as_ref(), eraser: self.eraser };
        let shown = filter.shown(&plan)?;
        if !approve(&self.about, shown.as_ref().unwrap_or(&plan))? {
            return Ok(None);
        }
        require_possible(shown.as_ref().unwrap_or(&plan))?;
        drop(shown);
        if self.origin.is_some() {
            crate::read::erasure_cache::remember_guards(self.client);
        }
        let restore =
            RestoreId(random_array(self.client.entropy.as_ref()).attempt(|| "can't generate an id for the restore")?);
        let job = Job {
            intention: self.intention,
            target: self.target,
            ids: self.ids,
            vault: self.vault,
            restore,
            snapshot: self.about.snapshot,
            source: &self.about.source,
            undoes: self.about.undoes,
            progress: self.progress,
            observer: &|_| Ok(()),
        };
        // Without a lock, all that was read for the plan is read again.
        let read = self.progress.records.swap(0, Ordering::Relaxed);
        self.progress.expected.store(plan.rows() + if lock.is_some() { 0 } else { read }, Ordering::Relaxed);
        let watch =
            self.client.track(Operation::Restore, format!("restoring into {}", self.about.target), self.progress);
        let Subject { source, snapshot, undoes, .. } = &self.about;
        let kind = if undoes.is_some() { RestoreKind::Undo } else { RestoreKind::Partial };
        let reporter = (plan.rows() > 0).then(|| {
            self.client.installation().host.report_restore(self.client, source, kind, *snapshot, self.progress)
        });
        let carried = lock.map_or_else(|| carry_out(&job, &plan), |lock| carry_out_locked(&job, &plan, lock));
        drop((watch, reporter));
        let undo =
            matches!(carried, Err(PartialError::Partly { .. })).then(|| self.to.undo_command(self.client, restore));
        let carried = advised(carried, format!("the restore into {} failed", self.about.target));
        let carried = carried.map_err(|failure| self.explained(filter.failure(&plan, failure), undo));
        let took = self.client.clock.monotonic().since(began);
        if carried.as_ref().map_or(true, Carried::has_written) {
            let failure = carried.as_ref().err().map(Failure::code);
            if let Ok(carried) = &carried {
                let watch = audit::Watch { restore: undoes.unwrap_or(restore), source, ids: self.ids };
                watch.records(self.client, self.target, undoes.is_none().then_some(&carried.plan));
            }
            let (point, contents) =
                (self.about.point.as_ref(), self.contents(carried.as_ref().map_or(&plan, |it| &it.plan)));
            audit::record(self.client, &Ended { restore, source, snapshot: *snapshot, point, kind, failure, contents });
        }
        let mut carried = carried?;
        if let Some(shown) = filter.shown(&carried.plan)? {
            carried.plan = shown;
        }
        Ok(Some(PartialReport { subject: self.about, restore, carried, took }))
    }

    fn contents<'p>(&'p self, plan: &'p Plan) -> audit::Contents<'p> {
        if let Some((reader, source)) = self.origin {
            let skipped = plan.records.iter().filter(|it| it.action == Action::Skipped).count() as u64;
            let left = self.intention.records_left() + skipped;
            return audit::Contents::Records { reader, source, target: &self.about.target, plan, left };
        }
        let records = plan.records.iter().filter(|it| it.action.is_change()).count() as u64;
        audit::Contents::SafetyCopy { undoes: self.about.undoes, records }
    }

    /// Names the record that the target rejected, as `--plan` would have. `undo` is the command that takes back the
    /// records that were written before the failure, if there are any.
    fn explained(&self, failure: Failure, undo: Option<String>) -> Failure {
        if let Some(undo) = undo {
            return failure
                .advise(format!("Correct the cause and run the same command again, or take the changes back: {undo}"));
        }
        if !matches!(failure.code(), Code::TargetFailed | Code::RestoreConflict) {
            return failure;
        }
        let Ok(plan) = make_rehearsed_plan(self.intention, self.target, self.ids, self.progress) else {
            return failure;
        };
        match stopping(&plan).first() {
            Some((record, Conflict::Rejected { .. })) => {
                let record = plan.name_of(&record.triple);
                failure.advise(format!(
                    "Nothing was restored, because the target rejects {record}. {}",
                    plan_advice(&plan)
                ))
            }
            _ => failure,
        }
    }
}

pub(super) fn advised<T>(result: Result<T, PartialError>, what: String) -> Result<T, Failure> {
    let advice = result.as_ref().err().and_then(error_advice);
    result.attempt(|| what).map_err(|failure| advice.into_iter().fold(failure, Failure::advise))
}

/// What a partial restore is about.
pub struct Subject {
    /// The snapshot.
    pub snapshot: SnapshotId,
    /// When it was taken; `None` for an undo.
    pub taken: Option<WallTime>,
    /// The point in the journal, of which the snapshot is the base.
    pub point: Option<RecoveryPoint>,
    /// Its source.
    pub source: String,
    /// The target, without secrets.
    pub target: String,
    /// Whether the snapshot is complete.
    pub complete: bool,
    /// The restore that it undoes.
    pub undoes: Option<RestoreId>,
    /// The profile's steps after a partial restore.
    pub rebuild_steps: Vec<RebuildStep>,
    /// The snapshot's profile, which says how records are named.
    pub profile: Option<strongroom_core::profile::Profile>,
}

impl Subject {
    /// The name of each record of a plan, in its order.
    pub fn names(&self, plan: &Plan) -> Vec<Option<String>> {
        let columns: Vec<NameColumns> =
            plan.classes.iter().map(|it| NameColumns::new(&it.live.schema, self.profile.as_ref())).collect();
        let name = |it: &Triple| columns.get(it.class)?.name(it.wanted.as_ref().or(it.live.as_ref())?.as_bytes());
        plan.records.iter().map(|record| name(&record.triple)).collect()
    }

    /// The fields that a record's restore changes, for people. Secrets are hidden unless `reveal` is set.
    pub fn shown_fields(&self, plan: &Plan, triple: &Triple, reveal: bool) -> Vec<FieldStates> {
        let mut fields = plan.fields(triple);
        fields.retain(|field| field.wanted != field.live);
        self.filtered(plan, triple, fields, reveal)
    }

    /// The same with the fields that only the target has changed.
    #[doc(hidden)]
    pub fn fields(&self, plan: &Plan, triple: &Triple, reveal: bool) -> Vec<FieldStates> {
        self.filtered(plan, triple, plan.fields(triple), reveal)
    }

    /// Whether a plan that is printed for a program keeps its secrets.
    #[doc(hidden)]
    pub fn reveals_secrets(&self, client: &Client, plan: &Plan) -> bool {
        let has_secrets = plan.records.iter().any(|it| self.fields(plan, &it.triple, false) != plan.fields(&it.triple));
        has_secrets && !crate::read::secret_columns::hides_from_programs(client)
    }

    fn filtered(&self, plan: &Plan, triple: &Triple, mut fields: Vec<FieldStates>, reveal: bool) -> Vec<FieldStates> {
        let class = plan.class_of(triple).filter(|_| !reveal && !fields.is_empty());
        let (Some(class), Some(row)) = (class, &triple.live) else { return fields };
        let secrets = ClassSecrets::new(self.profile.as_slice(), &class.live.schema.name);
        let record = Fields::new(&class.live.schema, row.as_bytes(), &[]).ok();
        for FieldStates { name, wanted, base, live } in &mut fields {
            for value in [wanted, live].into_iter().chain(base) {
                let hidden =
                    record.as_ref().map_or_else(|| secrets.hide(name, value), |it| secrets.hide_in(it, name, value));
                if let Some(hidden) = hidden {
                    *value = hidden;
                }
            }
        }
        fields
    }

    /// How to resolve one conflict, with commands that name this snapshot and target.
    pub fn advice(&self, plan: &Plan, record: &PlannedRecord, conflict: &Conflict) -> String {
        self.advice_with(plan, record, conflict, &text::quoted(&self.target))
    }

    /// The same, given the shell words that follow `--to`.
    #[doc(hidden)]
    pub fn advice_with(&self, plan: &Plan, record: &PlannedRecord, conflict: &Conflict, to: &str) -> String {
        let selector =
            self.point.as_ref().map_or_else(|| text::short(self.snapshot), |it| it.exact_selector(&self.source));
        let advice = revert_advice(record, conflict, &selector, to);
        advice.unwrap_or_else(|| conflict_advice(plan, record, conflict))
    }

    /// What is to be done once a plan has been carried out.
    pub fn recovery(&self, plan: &Plan) -> Recovery {
        Recovery::after_writing(&self.rebuild_steps, &plan.written_classes())
    }
}

/// Records that have conflicts.
pub fn conflicts(plan: &Plan) -> u64 {
    plan.records.iter().filter(|record| !record.conflicts.is_empty()).count() as u64
}

/// Refuses a plan that can't be carried out.
pub fn require_possible(plan: &Plan) -> Result<(), Failure> {
    if let Some(reason) = why_full_restore(plan) {
        return Err(Failure::new(Code::TargetFailed, text::shown(reason)).advise(FULL_RESTORE));
    }
    if let Some(refusal) = plan.refusals.first() {
        return Err(Failure::new(Code::TargetFailed, format!("can't restore {refusal}")).advise(
            "Remove the cause in the target, restore only other classes, or restore the full snapshot into a new database. \
             If the source's login is read-only, store one that may write: strongroom source set NAME --write-url URL \
             --write-password-file FILE",
        ));
    }
    if plan.is_stopped {
        let number = text::plural(conflicts(plan), "record has conflicts", "records have conflicts");
        let first =
            stopping(plan).first().map(|(record, it)| format!("; {}: {}", plan.name_of(&record.triple), it.sentence()));
        let what = format!("nothing was restored: {number}{}", first.unwrap_or_default());
        return Err(Failure::new(Code::RestoreConflict, what).advise(plan_advice(plan)));
    }
    Ok(())
}

/// Receives the plan, and decides whether it is carried out.
pub type Approve<'a> = &'a dyn Fn(&Subject, &Plan) -> Result<bool, Failure>;

/// What happens to records that have conflicts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConflictRule {
    /// Nothing is restored.
    Stop,
    /// They are left as they are.
    Skip,
    /// Changed records are overwritten; records that can't be written stop the restore.
    Overwrite,
}

/// A partial restore or an undo that was carried out.
pub struct PartialReport {
    /// What was restored where.
    pub subject: Subject,
    /// The id with which it can be undone.
    pub restore: RestoreId,
    /// What was written.
    pub carried: Carried,
    /// How long it took.
    pub took: Duration,
}
