//! Restores and undos: their plans, and the threads that carry them out.
//!
//! Jobs hold the names of records, so they are kept in memory only. The audit log and the safety copies outlast them.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use strongroom_backup::capture::Progress;
use strongroom_backup::partial::{Action, Origin, Plan};
use strongroom_connector::value_text::FieldValue;
use strongroom_core::error::Code;
use strongroom_core::id::{RestoreId, SnapshotId};
use strongroom_core::time::WallTime;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::observer::{Activity, LogObserver, Tracker};
use strongroom_operations::restore::after_restore::AfterRestore;
use strongroom_operations::restore::partial::{self, PartialRequest};
use strongroom_operations::restore::undo::{self, UndoRequest};
use strongroom_operations::restore::{Approve, ConflictRule, Destination, PartialReport, Subject, require_possible};
use strongroom_operations::{Client, Observer};

use crate::settings::Target;
use crate::{locked, new_secret};

const JOBS_MAX: usize = 200;

/// What a person has asked for.
#[derive(Clone)]
pub(crate) struct Order {
    pub(crate) source: String,
    pub(crate) target: Target,
    pub(crate) on_conflict: Option<ConflictRule>,
    pub(crate) work: Work,
}

#[derive(Clone)]
pub(crate) enum Work {
    Restore { snapshot: String, records: Vec<String>, with_references: bool, with_owned: bool, delete_extra: bool },
    Undo(RestoreId),
}

/// A plan, as pages show it.
#[derive(Clone)]
pub(crate) struct PlanView {
    pub(crate) snapshot: SnapshotId,
    pub(crate) taken: Option<WallTime>,
    pub(crate) target: String,
    pub(crate) lines: Vec<Line>,
    pub(crate) notes: Vec<String>,
    /// What must be done in the application afterwards.
    pub(crate) steps: Vec<String>,
    /// Why it can't be carried out.
    pub(crate) obstacle: Option<String>,
}

/// One record of a plan.
#[derive(Clone, Debug)]
pub(crate) struct Line {
    pub(crate) class: String,
    pub(crate) key: String,
    pub(crate) name: Option<String>,
    pub(crate) action: Action,
    pub(crate) origin: Origin,
    pub(crate) conflicts: Vec<String>,
    /// The fields that are overwritten: name, present value and restored value.
    pub(crate) fields: Vec<(String, FieldValue, FieldValue)>,
}

impl PlanView {
    fn new(subject: &Subject, plan: &Plan) -> Self {
        let line = |(record, name): (&strongroom_backup::partial::PlannedRecord, Option<String>)| {
            let fields = if record.action == Action::Overwrite { plan.fields(&record.triple) } else { Vec::new() };
            Line {
                class: plan.class_of(&record.triple).map(|it| it.live.schema.name.clone()).unwrap_or_default(),
                key: record.triple.key_text.clone(),
                name,
                action: record.action,
                origin: record.triple.origin,
                conflicts: record.conflicts.iter().map(strongroom_backup::partial::Conflict::sentence).collect(),
                fields: fields
                    .into_iter()
                    .filter(|it| it.live != it.wanted)
                    .map(|it| (it.name, it.live, it.wanted))
                    .collect(),
            }
        };
        Self {
            snapshot: subject.snapshot,
            taken: subject.taken,
            target: subject.target.clone(),
            lines: plan.records.iter().zip(subject.names(plan)).map(line).collect(),
            notes: plan.findings.iter().map(|it| format!("{}: {}", it.subject, it.message)).collect(),
            steps: subject
                .recovery(plan)
                .after_restore
                .into_iter()
                .map(|it| format!("{} ({})", it.step, it.why))
                .collect(),
            obstacle: require_possible(plan).err().map(|failure| failure.to_string()),
        }
    }

    pub(crate) fn changes(&self) -> u64 {
        self.lines.iter().filter(|line| line.action.is_change()).count() as u64
    }

    /// Identifies what a person has seen, so that nothing else is carried out.
    pub(crate) fn digest(&self) -> String {
        let text = format!("{} {} {:?}", self.snapshot, self.target, self.lines);
        hex::encode(aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, text.as_bytes()))
    }
}

impl Order {
    fn destination(&self) -> Destination<'_> {
        Destination {
            url: &self.target.url,
            password_file: self.target.password_file.as_deref(),
            password: None,
            role: None,
            environment: None,
            may_cross_environments: false,
        }
    }

    fn run(&self, client: &Client, is_plan_only: bool, approve: Approve<'_>) -> Result<Option<PartialReport>, Failure> {
        let to = self.destination();
        let on_conflict = self.on_conflict;
        let is_own = |subject: &Subject, plan: &Plan| {
            if subject.source == self.source {
                return approve(subject, plan);
            }
            Err(Failure::new(Code::Usage, format!("the snapshot is not one of {}", self.source))
                .advise("Choose the records again."))
        };
        match &self.work {
            Work::Restore { snapshot, records, with_references, with_owned, delete_extra } => {
                let request = PartialRequest {
                    snapshot,
                    classes: &[],
                    records,
                    with_references: *with_references,
                    with_owned: *with_owned,
                    overwrite_references: false,
                    delete_extra: *delete_extra,
                    to,
                    on_conflict,
                    is_plan_only,
                };
                partial::restore(client, &request, &is_own)
            }
            Work::Undo(restore) => undo::undo(
                client,
                &UndoRequest { restore: &restore.to_string(), to, on_conflict, is_plan_only },
                &is_own,
            ),
        }
    }

    /// Plans it. Nothing is written.
    pub(crate) fn plan(&self, client: &Client) -> Result<PlanView, Failure> {
        let seen = Mutex::new(None);
        self.run(client, true, &|subject, plan| {
            *locked(&seen) = Some(PlanView::new(subject, plan));
            Ok(false)
        })?;
        locked(&seen).take().ok_or_else(|| Failure::new(Code::Internal, "the restore has no plan"))
    }
}

/// A restore or an undo that was started.
pub(crate) struct Job {
    pub(crate) id: String,
    /// The operator who started it.
    pub(crate) operator: String,
    pub(crate) started: WallTime,
    pub(crate) order: Order,
    /// The digest of the plan that was confirmed.
    pub(crate) confirmed: String,
    pub(crate) state: Mutex<State>,
}

#[derive(Default)]
pub(crate) struct State {
    /// The current step, and its counters.
    pub(crate) activity: Option<(String, Arc<Progress>)>,
    pub(crate) warnings: Vec<String>,
    pub(crate) ended: Option<Result<Done, Failure>>,
    /// Who signed it off or flagged it, and which.
    pub(crate) review: Option<(String, bool)>,
    pub(crate) is_undone: bool,
}

/// A job that has succeeded.
pub(crate) struct Done {
    pub(crate) restore: RestoreId,
    pub(crate) records: u64,
    pub(crate) took: std::time::Duration,
    pub(crate) plan: PlanView,
    /// The result of the source's `after_restore` hook, if one ran.
    pub(crate) hook: Option<Result<(), Failure>>,
}

impl Observer for Job {
    fn warning(&self, message: &str) {
        locked(&self.state).warnings.push(message.to_owned());
    }

    fn notice(&self, message: &str) {
        self.warning(message);
    }

    fn begin(&self, activity: Activity) -> Box<dyn Tracker> {
        locked(&self.state).activity = Some((activity.description, activity.progress));
        Box::new(LogObserver)
    }
}

impl Job {
    fn carry_out(&self, client: &Client) -> Result<Done, Failure> {
        let began = client.clock.monotonic();
        let is_confirmed = |subject: &Subject, plan: &Plan| Ok(PlanView::new(subject, plan).digest() == self.confirmed);
        let report = self.order.run(client, false, &is_confirmed)?.ok_or_else(|| {
            Failure::new(Code::RestoreMoved, "nothing was written: the records have changed since you saw the plan")
                .advise("Review the new plan, and confirm it.")
        })?;
        let hook = AfterRestore::of_partial(client, &self.order.destination(), &report).map(|hook| {
            locked(&self.state).activity = Some(("running the after_restore hook".to_owned(), Arc::default()));
            hook.run()
        });
        let PartialReport { subject, restore, carried, .. } = report;
        let took = client.clock.monotonic().since(began);
        locked(&self.state)
            .warnings
            .extend(carried.findings.iter().map(|it| format!("{}: {}", it.subject, it.message)));
        Ok(Done { restore, records: carried.records_written, took, plan: PlanView::new(&subject, &carried.plan), hook })
    }

    /// The id with which it can be undone, once it has succeeded.
    pub(crate) fn restore(&self) -> Option<RestoreId> {
        locked(&self.state).ended.as_ref()?.as_ref().ok().map(|done| done.restore)
    }
}

/// The most recent jobs, the newest first.
#[derive(Default)]
pub(crate) struct Jobs(Mutex<VecDeque<Arc<Job>>>);

impl Jobs {
    pub(crate) fn all(&self) -> Vec<Arc<Job>> {
        locked(&self.0).iter().cloned().collect()
    }

    pub(crate) fn remove(&self, id: &str) {
        locked(&self.0).retain(|job| job.id != id);
    }

    /// Starts a job as a person, and returns its id.
    pub(crate) fn start(
        &self,
        client: &Client,
        operator: &str,
        order: Order,
        confirmed: &str,
    ) -> Result<String, Failure> {
        let id: String = new_secret(client)?.chars().take(16).collect();
        let undone = if let Work::Undo(restore) = order.work {
            self.all().into_iter().find(|it| it.restore() == Some(restore))
        } else {
            None
        };
        let (operator, started, confirmed) = (operator.to_owned(), client.clock.wall(), confirmed.to_owned());
        let job = Arc::new(Job { id: id.clone(), operator, started, order, confirmed, state: Mutex::default() });
        let (mut client, running) = (client.clone(), Arc::clone(&job));
        client.observer = Arc::clone(&job) as _;
        let work = move || {
            let ended = running.carry_out(&client);
            if let Some(undone) = undone.filter(|_| ended.is_ok()) {
                locked(&undone.state).is_undone = true;
            }
            locked(&running.state).ended = Some(ended);
        };
        std::thread::Builder::new().name("restore".to_owned()).spawn(work).attempt(|| "can't start the restore")?;
        let mut all = locked(&self.0);
        all.push_front(job);
        all.truncate(JOBS_MAX);
        Ok(id)
    }
}
