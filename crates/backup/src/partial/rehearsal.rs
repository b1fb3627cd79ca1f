//! Tries a plan's writes in a transaction that is rolled back, so that the plan shows what only the server can know:
//! expression indexes, check constraints, triggers, row security, and values that don't fit their columns.

use strongroom_connector::live::{Intent, LiveClass, LiveTarget};
use strongroom_connector::source::Finding;
use strongroom_core::digest::IdFunctions;
use strongroom_core::error::Code;

use super::conflict::Conflict;
use super::error::PartialError;
use super::plan::{Plan, Step};
use super::planning::{Rejections, plan_with};
use super::request::RestoreRequest;
use super::session::CachedSession;
use super::triggers::silence;
use super::write::{batches, read_back, write_batch};
use crate::capture::Progress;

/// Each rejected record that is skipped takes another trial.
const TRIALS_MAX: usize = 1_000;

/// The result of a trial.
enum Trial {
    Passed,
    /// These records were rejected, each with the reason.
    Rejected(Vec<(usize, String)>),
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
    for _ in 0..TRIALS_MAX {
        if !plan.is_possible() || plan.steps.is_empty() {
            return Ok(plan);
        }
        let mut connection = target.connect()?;
        let trial = try_out(&mut CachedSession::new(connection.as_mut(), ids, progress), request, &plan, suspect);
        // Closing the connection rolls back too, but would release the locks later.
        drop(connection.roll_back());
        let is_busy = |error: &PartialError| matches!(error.code(), Code::Busy | Code::SourceLocked);
        match trial
            .or_else(|error| if is_busy(&error) { Ok(Trial::NotPossible(error.to_string())) } else { Err(error) })?
        {
            Trial::Passed => return Ok(plan),
            Trial::BatchRejected(batch) => suspect = Some(batch),
            Trial::Refused(reason) => plan.refusals.push(format!("these records: {reason}")),
            Trial::Rejected(records) => {
                for (at, reason) in records {
                    let name = plan.records.get(at).map(|it| (it.triple.class, it.triple.key.clone()));
                    rejections.extend(name.map(|name| (name, Conflict::Rejected { reason })));
                }
                plan = plan_with(request, target, ids, progress, &rejections)?;
            }
            Trial::NotPossible(reason) => {
                let message = format!("the writes were not tried, so the target may still reject them: {reason}");
                plan.findings.push(Finding::warning("plan", message));
                return Ok(plan);
            }
        }
    }
    plan.refusals.push(format!("these records: the target rejects more than {} of them", rejections.len()));
    Ok(plan)
}

/// Writes the plan. The steps of the `suspect` batch are written one by one.
fn try_out(
    session: &mut CachedSession<'_>,
    request: &dyn RestoreRequest,
    plan: &Plan,
    suspect: Option<usize>,
) -> Result<Trial, PartialError> {
    if !session.session.is_atomic() {
        return Ok(Trial::NotPossible("it has no transactions".to_owned()));
    }
    session.session.begin(Intent::Write, &[])?;
    let classes: Vec<&LiveClass> = plan.classes.iter().map(|class| &class.live).collect();
    let names: Vec<_> = classes.iter().map(|it| (it.schema.name.as_str(), request.schema(&it.schema.name))).collect();
    session.describe(&names)?;
    if !session.session.can_rehearse(&classes)? {
        return Ok(Trial::NotPossible("a rollback might not take all their effects back".to_owned()));
    }
    silence(session, plan, &request.context().rules)?;
    for (number, batch) in batches(plan).enumerate() {
        for steps in batch.chunks(if suspect == Some(number) { 1 } else { batch.len() }) {
            if let Err(error) = write_batch(session.session, plan, steps) {
                let reason = session.session.rejection().ok_or(error)?;
                let record = steps.first().map(Step::record).filter(|_| steps.len() == 1);
                return Ok(record.map_or(Trial::BatchRejected(number), |at| Trial::Rejected(vec![(at, reason)])));
            }
        }
    }
    if let Err(error) = session.session.check() {
        return Ok(Trial::Refused(session.session.rejection().ok_or(error)?));
    }
    let altered = read_back(session, plan, request)?.altered;
    let altered: Vec<_> = altered.into_iter().map(|(at, error)| (at, error.to_string())).collect();
    Ok(if altered.is_empty() { Trial::Passed } else { Trial::Rejected(altered) })
}
