//! Tries a plan's writes in a transaction that is rolled back, so that the plan shows what only the server can know:
//! expression indexes, check constraints, triggers, row security, and values that don't fit their columns.

use strongroom_connector::live::{Intent, LiveClass, LiveTarget};
use strongroom_connector::source::Finding;
use strongroom_core::digest::IdFunctions;
use strongroom_core::error::Code;

use super::conflict::Conflict;
use super::error::PartialError;
use super::keyless::LiveCopies;
use super::plan::{Action, OnConflict, Plan, Step};
use super::planning::{Rejections, plan_with};
use super::request::RestoreRequest;
use super::session::CachedSession;
use super::triggers::silence;
use super::write::{batches, read_back, write_batch};
use crate::snapshot::progress::Progress;

/// Each rejected record that is skipped takes another trial.
const TRIALS_MAX: usize = 1_000;

pub(super) const NOT_REVERSIBLE: &str = "a rollback might not take all their effects back";

/// The finding of a plan whose writes could not be tried.
pub(super) fn not_tried(reason: &str) -> Finding {
    Finding::warning("plan", format!("the writes were not tried, so the target may still reject them: {reason}"))
}

/// The result of a trial.
enum Trial {
    Passed,
    /// These records were not stored as they were written, each with the reason.
    Altered(Vec<(usize, String)>),
    /// The write of this record was rejected, which ended the trial.
    WriteRejected(usize, String),
    /// One of the steps in the batch with this number was rejected.
    BatchRejected(usize),
    /// A deferred constraint failed, which names no record.
    Refused(String),
    NotPossible(String),
}

/// Makes the plan like [`make_plan`](super::make_plan), and adds a conflict to each record that the target rejects. The
/// written rows are locked during the trial.
pub fn make_rehearsed_plan(
    request: &dyn RestoreRequest,
    target: &dyn LiveTarget,
    ids: &IdFunctions,
    progress: &Progress,
) -> Result<Plan, PartialError> {
    let (mut rejections, mut suspect) = (Rejections::new(), None);
    let mut plan = plan_with(request, target, ids, progress, &rejections)?;
    let mut trials = 0..TRIALS_MAX;
    let mut run = |write: &mut dyn FnMut(&mut CachedSession<'_>) -> Result<Trial, PartialError>| {
        trials.next().map(|_| rolled_back(target, ids, progress, write)).transpose()
    };
    loop {
        if !plan.is_possible() || plan.steps.is_empty() || plan.changes_definitions() {
            return Ok(plan);
        }
        let mut rejected = Vec::new();
        match run(&mut |session| try_out(session, request, &plan, suspect))? {
            None => break,
            Some(Trial::Passed) => return Ok(plan),
            Some(Trial::BatchRejected(batch)) => suspect = Some(batch),
            Some(Trial::Refused(reason)) => plan.refusals.push(format!("these records: {reason}")),
            Some(Trial::Altered(records)) => rejected = records,
            Some(Trial::WriteRejected(first, reason)) => {
                rejected.push((first, reason));
                // Planning and writing everything again for each rejected record would take quadratic time.
                let later = plan.steps.iter().skip_while(|step| step.record() != first).skip(1);
                let mut later = later.filter(|step| is_independent(&plan, step)).peekable();
                while request.policy().blocked == OnConflict::Skip
                    && later.peek().is_some()
                    && let Some(Trial::WriteRejected(at, reason)) =
                        run(&mut |session| try_singly(session, request, &plan, &mut later))?
                {
                    rejected.push((at, reason));
                }
            }
            Some(Trial::NotPossible(reason)) => {
                plan.findings.push(not_tried(&reason));
                return Ok(plan);
            }
        }
        if !rejected.is_empty() {
            for (at, reason) in rejected {
                let name = plan.records.get(at).map(|it| (it.triple.class, it.triple.key.clone()));
                rejections.extend(name.map(|name| (name, Conflict::Rejected { reason })));
            }
            plan = plan_with(request, target, ids, progress, &rejections)?;
        }
    }
    plan.refusals.push(format!("these records: the target rejects more than {} of them", rejections.len()));
    Ok(plan)
}

/// Runs a trial on a connection of its own.
fn rolled_back(
    target: &dyn LiveTarget,
    ids: &IdFunctions,
    progress: &Progress,
    write: &mut dyn FnMut(&mut CachedSession<'_>) -> Result<Trial, PartialError>,
) -> Result<Trial, PartialError> {
    let mut connection = target.connect()?;
    let trial = write(&mut CachedSession::new(connection.as_mut(), ids, progress));
    // Closing the connection rolls back too, but would release the locks later.
    drop(connection.roll_back());
    let is_busy = |error: &PartialError| matches!(error.code(), Code::Busy | Code::SourceLocked);
    trial.or_else(|error| if is_busy(&error) { Ok(Trial::NotPossible(error.to_string())) } else { Err(error) })
}

/// Whether a step needs no earlier one that the planner knows of: it updates neither a unique key nor a reference. If it
/// needs one for an expression index or a trigger, it is listed as rejected, and a second run writes it.
fn is_independent(plan: &Plan, step: &Step) -> bool {
    let Some(record) = plan.records.get(step.record()).filter(|it| it.action == Action::Overwrite) else {
        return false;
    };
    let triple = &record.triple;
    let (Step::Write { .. }, Some(class), Some(wanted), Some(live)) =
        (step, plan.class_of(triple), &triple.wanted, &triple.live)
    else {
        return false;
    };
    let (changed, uniques) =
        (wanted.differing(live, &class.common), class.live.uniques.iter().flat_map(|it| &it.columns));
    !uniques.chain(class.live.references.iter().flat_map(|it| &it.columns)).any(|column| changed.contains(column))
}

/// Begins the transaction of a trial. Returns the reason if the target allows none.
fn begin(
    session: &mut CachedSession<'_>,
    request: &dyn RestoreRequest,
    plan: &Plan,
) -> Result<Option<&'static str>, PartialError> {
    if !session.session.is_atomic() {
        return Ok(Some("it has no transactions"));
    }
    session.session.begin(Intent::Write, &[])?;
    let classes: Vec<&LiveClass> = plan.classes.iter().map(|class| &class.live).collect();
    let names: Vec<_> = classes.iter().map(|it| (it.schema.name.as_str(), request.schema(&it.schema.name))).collect();
    session.describe(&names)?;
    if !session.session.can_rehearse(&classes)? {
        return Ok(Some(NOT_REVERSIBLE));
    }
    silence(session, plan, &request.context().rules)?;
    Ok(None)
}

/// Writes steps one by one, up to the first that is rejected.
fn try_singly(
    session: &mut CachedSession<'_>,
    request: &dyn RestoreRequest,
    plan: &Plan,
    steps: &mut dyn Iterator<Item = &Step>,
) -> Result<Trial, PartialError> {
    if let Some(reason) = begin(session, request, plan)? {
        return Ok(Trial::NotPossible(reason.to_owned()));
    }
    for step in steps {
        if let Err(error) = write_batch(session, plan, std::slice::from_ref(step)) {
            return Ok(Trial::WriteRejected(step.record(), session.session.rejection().ok_or(error)?));
        }
    }
    Ok(Trial::Passed)
}

/// Writes the plan. The steps of the `suspect` batch are written one by one.
fn try_out(
    session: &mut CachedSession<'_>,
    request: &dyn RestoreRequest,
    plan: &Plan,
    suspect: Option<usize>,
) -> Result<Trial, PartialError> {
    if let Some(reason) = begin(session, request, plan)? {
        return Ok(Trial::NotPossible(reason.to_owned()));
    }
    let copies = LiveCopies::read(session, plan, request)?;
    for (number, batch) in batches(plan).enumerate() {
        for steps in batch.chunks(if suspect == Some(number) { 1 } else { batch.len() }) {
            if let Err(error) = write_batch(session, plan, steps) {
                let reason = session.session.rejection().ok_or(error)?;
                let record = steps.first().map(Step::record).filter(|_| steps.len() == 1);
                return Ok(record.map_or(Trial::BatchRejected(number), |at| Trial::WriteRejected(at, reason)));
            }
        }
    }
    if let Err(error) = session.session.check() {
        return Ok(Trial::Refused(session.session.rejection().ok_or(error)?));
    }
    let altered = read_back(session, plan, request, &copies)?.altered;
    let altered: Vec<_> = altered.into_iter().map(|(at, error)| (at, error.to_string())).collect();
    Ok(if altered.is_empty() { Trial::Passed } else { Trial::Altered(altered) })
}
