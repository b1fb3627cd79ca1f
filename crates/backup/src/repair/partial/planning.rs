//! Makes a plan: selects the records, queries the target, and judges them.

use std::collections::{HashMap, HashSet};

use strongroom_connector::live::{Intent, LiveSession, LiveTarget, PlannedWrite};
use strongroom_connector::row::{Row, Value, key_columns};
use strongroom_core::digest::IdFunctions;

use super::assigned_ids;
use super::cascades::Cascades;
use super::conflict::Conflict;
use super::error::PartialError;
use super::keyless::is_copy;
use super::plan::{Action, OnConflict, Plan, Policy, Triple};
use super::planner::judge;
use super::request::{Gathered, RestoreRequest};
use super::session::CachedSession;
use super::target_state::learn;
use super::triggers::silence;
use super::undrop::{self, Undrop};
use super::unenforced::enforce;
use crate::snapshot::progress::Progress;

/// The conflicts that trials have found, by the record's class and key.
pub(super) type Rejections = HashMap<(usize, Vec<u8>), Conflict>;

/// Makes the plan. Nothing is locked or written.
pub fn make_plan(
    intention: &dyn RestoreRequest,
    target: &dyn LiveTarget,
    ids: &IdFunctions,
    progress: &Progress,
) -> Result<Plan, PartialError> {
    plan_with(intention, target, ids, progress, &Rejections::new())
}

pub(super) fn plan_with(
    request: &dyn RestoreRequest,
    target: &dyn LiveTarget,
    ids: &IdFunctions,
    progress: &Progress,
    rejections: &Rejections,
) -> Result<Plan, PartialError> {
    let mut connection = undrop::connect(request, target)?;
    let mut plan = begin_and_plan(connection.as_mut(), Intent::Look, request, ids, progress, rejections)?;
    connection.roll_back()?;
    plan.findings.extend(request.omissions(&plan)?);
    Ok(plan)
}

/// Begins a transaction, and makes a plan with the target's findings about it.
pub(super) fn begin_and_plan(
    connection: &mut dyn LiveSession,
    intent: Intent,
    request: &dyn RestoreRequest,
    ids: &IdFunctions,
    progress: &Progress,
    rejections: &Rejections,
) -> Result<Plan, PartialError> {
    connection.begin(intent, &request.whole())?;
    let mut session = CachedSession::new(&mut *connection, ids, progress);
    let mut plan = plan_in(&mut session, request, intent, rejections)?;
    let triggers = silence(&mut session, &plan, &request.context().rules)?;
    plan.findings.extend(triggers);
    for (number, class) in plan.classes.iter().enumerate() {
        let changed = plan.records.iter().filter(|it| it.triple.class == number && it.action.is_change());
        let writes: Vec<_> = changed
            .map(|it| PlannedWrite { live: it.triple.live.as_ref(), wanted: it.triple.wanted.as_ref() })
            .collect();
        if !writes.is_empty() {
            let mut findings = connection.review(&class.live, &writes)?;
            let known: HashSet<_> = plan.findings.iter().map(|it| (&it.subject, &it.message)).collect();
            findings.retain(|it| !known.contains(&(&it.subject, &it.message)));
            plan.findings.extend(findings);
        }
    }
    plan.findings.extend(assigned_ids::findings(&connection.id_map(), &plan));
    Ok(plan)
}

/// The rejections that a plan contains.
pub(super) fn rejections_of(plan: &Plan) -> Rejections {
    let rejected = plan.records.iter().filter_map(|record| {
        let conflict = record.conflicts.iter().find(|it| matches!(it, Conflict::Rejected { .. }))?;
        Some(((record.triple.class, record.triple.key.clone()), conflict.clone()))
    });
    rejected.collect()
}

/// Makes the plan in a transaction that has begun.
pub(super) fn plan_in(
    session: &mut CachedSession<'_>,
    request: &dyn RestoreRequest,
    intent: Intent,
    rejections: &Rejections,
) -> Result<Plan, PartialError> {
    let (mut gathered, dependencies) = request.select(session)?;
    let mut cascades = Cascades::follow(session, &mut gathered, request)?;
    if intent == Intent::Write {
        lock_deletions(session, &gathered)?;
    }
    let policy = request.policy();
    let mut facts = learn(session, &gathered.classes, &gathered.triples, policy, request)?;
    facts.children.append(&mut cascades.children);
    enforce(&mut facts, &gathered, request);
    facts.seen.extend(gathered.seen);
    for (at, triple) in gathered.triples.iter().enumerate().filter(|_| !rejections.is_empty()) {
        facts.seen.extend(rejections.get(&(triple.class, triple.key.clone())).map(|it| (at, it.clone())));
    }
    let mut plan = judge(gathered.classes, gathered.triples, &facts, policy);
    if plan.is_stopped && !dependencies.optional.is_empty() {
        let triples = plan.records.iter().map(|record| record.triple.clone()).collect();
        let lenient = judge(plan.classes.clone(), triples, &facts, Policy { blocked: OnConflict::Skip, ..policy });
        if dependencies.skips_only_optional(&lenient) {
            plan = lenient;
        }
    }
    while !plan.is_stopped && plan.count(Action::Skipped) > 0 {
        let mut orphans = dependencies.orphans(&plan);
        orphans.extend(cascades.orphans(&plan));
        orphans.extend(assigned_ids::orphans(&plan));
        if orphans.is_empty() {
            break;
        }
        facts.seen.extend(orphans);
        let triples = plan.records.into_iter().map(|record| record.triple).collect();
        plan = judge(plan.classes, triples, &facts, Policy { blocked: OnConflict::Skip, ..policy });
    }
    plan.unchanged = gathered.unchanged;
    plan.extra = gathered.extra;
    plan.findings.extend(request.context().undrop.iter().flat_map(Undrop::findings));
    plan.findings.extend(gathered.findings);
    plan.refusals = gathered.refusals;
    request.conclude(&mut plan);
    Ok(plan)
}

/// Locks the rows to delete before their referrers are looked up. The lock on a whole class does not prevent new
/// references to its rows; this waits for any that are being made.
fn lock_deletions(session: &mut CachedSession<'_>, gathered: &Gathered) -> Result<(), PartialError> {
    for (number, class) in gathered.classes.iter().enumerate() {
        let own = gathered.triples.iter().filter(|triple| triple.class == number && triple.wanted.is_none());
        let own = own.filter(|triple| !is_copy(&triple.key));
        let deleted: Vec<(&Triple, &Row)> = own.filter_map(|triple| Some((triple, triple.live.as_ref()?))).collect();
        let keys: Vec<Vec<Value>> =
            deleted.iter().filter_map(|(_, row)| row.values(key_columns(&class.live.schema))).collect();
        let held = session.by_keys(&class.live, &keys)?;
        if deleted.iter().any(|(triple, row)| held.get(&triple.key) != Some(*row)) {
            return Err(PartialError::Moved);
        }
    }
    Ok(())
}
