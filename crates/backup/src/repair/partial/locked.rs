//! Makes a plan in the transaction that will commit it, for callers who ask nobody in between.
//!
//! The plan is then made once instead of twice, and its trial is kept instead of rolled back. Other writers wait meanwhile.

use strongroom_connector::live::{Intent, LiveClass, LiveSession, LiveTarget};
use strongroom_core::digest::IdFunctions;
use strongroom_core::error::Code;

use super::error::PartialError;
use super::execute::{Carried, Job, Written, commit, write};
use super::plan::Plan;
use super::planning::{Rejections, begin_and_plan};
use super::rehearsal::{NOT_REVERSIBLE, make_rehearsed_plan, not_tried};
use super::request::RestoreRequest;
use super::session::CachedSession;
use super::undrop;
use crate::snapshot::progress::Progress;

/// The open transaction in which a plan was made. Dropping it changes nothing.
pub struct PlanLock {
    session: Box<dyn LiveSession>,
    /// Set once the plan's steps are written.
    written: Option<Written>,
}

/// Makes the plan like [`make_plan`](super::make_plan), and keeps its rows locked.
pub fn make_locked_plan(
    request: &dyn RestoreRequest,
    target: &dyn LiveTarget,
    ids: &IdFunctions,
    progress: &Progress,
) -> Result<(Plan, PlanLock), PartialError> {
    lock(undrop::connect(request, target)?, request, ids, progress)
}

fn lock(
    mut session: Box<dyn LiveSession>,
    request: &dyn RestoreRequest,
    ids: &IdFunctions,
    progress: &Progress,
) -> Result<(Plan, PlanLock), PartialError> {
    let mut plan = begin_and_plan(session.as_mut(), Intent::Write, request, ids, progress, &Rejections::new())?;
    plan.findings.extend(request.omissions(&plan)?);
    Ok((plan, PlanLock { session, written: None }))
}

/// Makes the plan like [`make_rehearsed_plan`]. If the target accepts all of it at once, the trial's transaction is
/// returned too.
pub fn make_tried_plan(
    request: &dyn RestoreRequest,
    target: &dyn LiveTarget,
    ids: &IdFunctions,
    progress: &Progress,
) -> Result<(Plan, Option<PlanLock>), PartialError> {
    let session = undrop::connect(request, target)?;
    if session.is_atomic() {
        match lock(session, request, ids, progress).and_then(|locked| try_out(locked, request, ids, progress)) {
            Ok((plan, lock)) => return Ok((plan, Some(lock))),
            Err(error) if error.code() == Code::Interrupted => return Err(error),
            // The trials that are rolled back find the cause.
            Err(_) => {}
        }
    }
    Ok((make_rehearsed_plan(request, target, ids, progress)?, None))
}

fn try_out(
    (mut plan, mut lock): (Plan, PlanLock),
    request: &dyn RestoreRequest,
    ids: &IdFunctions,
    progress: &Progress,
) -> Result<(Plan, PlanLock), PartialError> {
    if !plan.is_possible() || plan.steps.is_empty() || plan.changes_definitions() {
        return Ok((plan, lock));
    }
    let classes: Vec<&LiveClass> = plan.classes.iter().map(|class| &class.live).collect();
    if !lock.session.can_rehearse(&classes)? {
        plan.findings.push(not_tried(NOT_REVERSIBLE));
        return Ok((plan, lock));
    }
    let written = write(&mut CachedSession::new(lock.session.as_mut(), ids, progress), &plan, request, &|_| Ok(()));
    // Closing the connection rolls back too, but would release the locks later.
    lock.written = Some(written.inspect_err(|_| drop(lock.session.roll_back()))?);
    Ok((plan, lock))
}

/// Carries out a plan in the transaction in which it was made.
pub fn carry_out_locked(job: &Job<'_>, plan: &Plan, lock: PlanLock) -> Result<Carried, PartialError> {
    if !plan.is_possible() {
        return Err(PartialError::Stopped);
    }
    let PlanLock { mut session, written } = lock;
    let mut cached = CachedSession::new(session.as_mut(), job.ids, job.progress);
    let written = written.map_or_else(|| write(&mut cached, plan, job.intention, job.observer), Ok)?;
    commit(job, session, plan.clone(), written)
}
