//! Executes a plan in one transaction on one connection, rereading everything before writing it.
//!
//! Any error before the COMMIT rolls the transaction back. Before the COMMIT, the written rows are read back and
//! compared, and the safety copy is stored.

use std::collections::BTreeMap;

use strongroom_connector::caveat::Caveat;
use strongroom_connector::live::{CommitReport, Intent, LiveSession, LiveTarget, RecordKey};
use strongroom_connector::row::{Row, Value, key_columns};
use strongroom_connector::source::{Finding, Severity, SourceError};
use strongroom_core::digest::IdFunctions;
use strongroom_core::id::{RestoreId, SnapshotId};

use super::assigned_ids::match_copy;
use super::error::PartialError;
use super::keyless::LiveCopies;
use super::plan::{Action, Plan, PlannedRecord};
use super::planning::{plan_in, rejections_of};
use super::recovery::find_out;
use super::request::{RestoreContext, RestoreRequest};
use super::safety::{Outcome, SafetyCopy, SafetyVault, SavedRecord};
use super::session::{CachedSession, advance};
use super::triggers::silence;
use super::undrop;
use super::unenforced::dangling_referrers;
use super::write::{ReadBack, batches, read_back, write_batch};
use crate::snapshot::progress::Progress;

/// A step of carrying a plan out, told before it is made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartialStep {
    /// The transaction begins.
    Begin,
    /// Everything is locked and read again.
    Read,
    /// Something is written.
    Write,
    /// The engine checks what it would check at the end.
    Check,
    /// The safety copy is kept.
    Keep,
    /// The transaction is made to take effect.
    Commit,
    /// The outcome is noted.
    Note,
}

/// What carrying out needs.
pub struct Job<'a> {
    /// What is to be done.
    pub intention: &'a dyn RestoreRequest,
    /// Where.
    pub target: &'a dyn LiveTarget,
    /// The id functions under which rows are read.
    pub ids: &'a IdFunctions,
    /// Where the safety copy goes.
    pub vault: &'a SafetyVault<'a>,
    /// The id of this restore.
    pub restore: RestoreId,
    /// The snapshot that it is from.
    pub snapshot: SnapshotId,
    /// The source of that.
    pub source: &'a str,
    /// The restore that it undoes.
    pub undoes: Option<RestoreId>,
    /// Counters to keep: of the rows that are read as for the plan, and of [`Plan::rows`].
    pub progress: &'a Progress,
    /// Told of each step before it is made; an error ends the run there, as if it had died.
    pub observer: &'a dyn Fn(PartialStep) -> Result<(), SourceError>,
}

/// What was carried out.
#[derive(Clone, Debug)]
pub struct Carried {
    /// The plan, as it was carried out.
    pub plan: Plan,
    /// Records that were written or deleted.
    pub records_written: u64,
    /// What a person should know beside the plan.
    pub findings: Vec<Finding>,
}

impl Carried {
    /// Whether the target has changed.
    #[doc(hidden)]
    pub fn has_written(&self) -> bool {
        self.records_written > 0 || self.plan.changes_definitions()
    }

    /// The plan's warnings, such as those about related records that stay missing, and the findings of the run.
    pub fn all_findings(&self) -> Vec<Finding> {
        let is_repeated = |it: &&Finding| {
            it.severity != Severity::Info
                || matches!(Caveat::of(&it.message), Some(Caveat::LeftAlone | Caveat::ChangesDefinition))
        };
        self.plan.findings.iter().filter(is_repeated).chain(&self.findings).cloned().collect()
    }
}

/// Carries out a plan that was agreed to.
pub fn carry_out(job: &Job<'_>, agreed: &Plan) -> Result<Carried, PartialError> {
    if !agreed.is_possible() {
        return Err(PartialError::Stopped);
    }
    (job.observer)(PartialStep::Begin)?;
    let mut session = undrop::connect(job.intention, job.target)?;
    session.begin(Intent::Write, &job.intention.whole())?;
    (job.observer)(PartialStep::Read)?;
    let mut cached = CachedSession::new(session.as_mut(), job.ids, job.progress);
    let mut plan = plan_in(&mut cached, job.intention, Intent::Write, &rejections_of(agreed))?;
    if !plan.is_same(agreed) {
        return Err(PartialError::Moved);
    }
    plan.findings.clone_from(&agreed.findings);
    let written = write(&mut cached, &plan, job.intention, job.observer)?;
    commit(job, session, plan, written)
}

/// What a transaction has written, for its safety copy.
pub(super) struct Written {
    saved: Vec<SavedRecord>,
    context: RestoreContext,
}

/// Writes the steps of a plan, and checks the result.
pub(super) fn write(
    cached: &mut CachedSession<'_>,
    plan: &Plan,
    request: &dyn RestoreRequest,
    observer: &dyn Fn(PartialStep) -> Result<(), SourceError>,
) -> Result<Written, PartialError> {
    let triggers = silence(cached, plan, &request.context().rules)?;
    let dangling = dangling_referrers(cached, plan, request)?;
    let copies = LiveCopies::read(cached, plan, request)?;
    for steps in batches(plan) {
        observer(PartialStep::Write)?;
        write_batch(cached, plan, steps)?;
        advance(cached.progress, steps.len())?;
    }
    observer(PartialStep::Check)?;
    cached.session.check()?;
    let ReadBack { saved, context, altered } = read_back(cached, plan, request, &copies)?;
    if let Some((_, error)) = altered.into_iter().next() {
        return Err(error);
    }
    // Only the triggers that fire cause a warning.
    request.before_commit(cached, plan, triggers.iter().any(|finding| finding.severity != Severity::Info))?;
    Ok(Written { saved, context: RestoreContext { dangling, ids: cached.session.id_map(), ..context } })
}

/// Stores the safety copy, commits, and records the outcome.
pub(super) fn commit(
    job: &Job<'_>,
    mut session: Box<dyn LiveSession>,
    mut plan: Plan,
    Written { saved, context }: Written,
) -> Result<Carried, PartialError> {
    let mut findings = plan.partly_written();
    plan.findings.retain(|it| !findings.contains(it));
    findings.extend(move_sequences(session.as_mut(), &plan)?);
    let mut records_written = saved.len() as u64;
    if saved.is_empty() && context.undrop.is_none() {
        session.roll_back()?;
        return Ok(Carried { plan, records_written, findings });
    }
    let copy = SafetyCopy {
        restore: job.restore,
        snapshot: job.snapshot,
        source: job.source.to_owned(),
        place: job.target.place(),
        mark: session.mark()?,
        undoes: job.undoes,
        classes: plan.classes.iter().map(|class| class.live.schema.clone()).collect(),
        records: saved,
    };
    (job.observer)(PartialStep::Keep)?;
    job.vault.keep_with(&copy, &context)?;
    (job.observer)(PartialStep::Commit)?;
    let committed = session.commit();
    (job.observer)(PartialStep::Note)?;
    if !session.is_atomic() {
        let mut session = CachedSession::new(session.as_mut(), job.ids, job.progress);
        findings.extend(record_result(job, &mut session, &mut plan, copy, context, committed)?);
        records_written = plan.records.iter().filter(|record| record.action.is_change()).count() as u64;
    } else if let Err(error) = committed {
        drop(session);
        if find_out(&copy, &context.ids, job.target, job.ids)? == Outcome::Gone {
            // What is not noted, the next run finds out in the same way.
            drop(job.vault.note(job.restore, Outcome::Gone));
            return Err(error.into());
        }
    } else {
        findings.extend(session.commit_report().findings);
    }
    findings.extend(noted(job).err());
    Ok(Carried { plan, records_written, findings })
}

/// After a commit that is not atomic: makes the safety copy list the records as they are now, so that an undo is exact
/// even if only some were written. Returns the findings of the commit.
fn record_result(
    job: &Job<'_>,
    session: &mut CachedSession<'_>,
    plan: &mut Plan,
    mut copy: SafetyCopy,
    mut context: RestoreContext,
    committed: Result<(), SourceError>,
) -> Result<Vec<Finding>, PartialError> {
    let (restore, planned) = (job.restore, copy.records.len());
    let CommitReport { created, mut findings } = session.session.commit_report();
    findings.retain(|it| !plan.findings.contains(it));
    context.ids = session.session.id_map();
    // The records of a request whose response was lost exist under ids that are not known yet.
    let is_in_doubt = committed.is_err() && context.ids.values().any(|ids| !ids.missing.is_empty());
    let reread = || {
        if is_in_doubt {
            match_copy(session, &copy, &context.ids)?;
            context.ids = session.session.id_map();
        }
        for (number, class) in plan.classes.iter().enumerate() {
            let saved: Vec<&mut SavedRecord> = copy.records.iter_mut().filter(|it| it.class == number).collect();
            let rows = saved.iter().filter_map(|record| record.after.as_ref().or(record.before.as_ref()));
            let keys: Vec<Vec<Value>> = rows.filter_map(|row| row.values(key_columns(&class.live.schema))).collect();
            let mut found = session.by_keys(&class.live, &keys)?;
            for record in saved {
                record.after = found.remove(&record.key);
            }
        }
        save_created(job, session, &mut copy, created)
    };
    if reread().is_err() {
        return committed
            .map(|()| findings)
            .map_err(|error| PartialError::Unknown { restore, source: Box::new(error) });
    }
    adopt_result(plan, &copy);
    let changed = copy.records.iter().enumerate().filter(|(_, record)| record.before != record.after);
    context.relinked =
        changed.enumerate().filter_map(|(new, (old, _))| context.relinked.contains(&old).then_some(new)).collect();
    copy.records.retain(|record| record.before != record.after);
    if copy.records.is_empty() && committed.is_err() {
        drop(job.vault.note(restore, Outcome::Gone));
        return Ok(committed.map(|()| findings)?);
    }
    // The copy from before the commit remains valid if it can't be replaced.
    drop(job.vault.replace(&copy, &context));
    committed.map(|()| findings).map_err(|error| {
        drop(job.vault.note(restore, Outcome::Committed));
        let next = format!("Correct the cause and repeat the restore, or undo the restore {restore}.");
        PartialError::Partly { changed: copy.records.len(), planned, source: Box::new(error.advise(next)) }
    })
}

/// Makes a plan show its overwritten records as the server has stored them. A value that the server keeps, such as one
/// that it derives, must count neither as written nor, at the next backup, as damaged again.
fn adopt_result(plan: &mut Plan, copy: &SafetyCopy) {
    let stored: BTreeMap<_, _> = copy.records.iter().map(|it| ((it.class, it.key.as_slice()), &it.after)).collect();
    for record in plan.records.iter_mut().filter(|record| record.action == Action::Overwrite) {
        let after = stored.get(&(record.triple.class, record.triple.key.as_slice())).and_then(|it| (*it).clone());
        if after == record.triple.live {
            record.action = Action::Unchanged;
        }
        record.triple.wanted = after.or(record.triple.wanted.take());
    }
}

/// Adds the records that the server has created by itself to a safety copy, so that an undo deletes them.
fn save_created(
    job: &Job<'_>,
    session: &mut CachedSession<'_>,
    copy: &mut SafetyCopy,
    created: Vec<RecordKey>,
) -> Result<(), PartialError> {
    let mut by_class = BTreeMap::<String, Vec<Vec<Value>>>::new();
    for record in created {
        by_class.entry(record.class).or_default().push(record.values);
    }
    for (name, keys) in by_class {
        let Some(live) = session.class(&name, job.intention.schema(&name))? else { continue };
        let class = copy.classes.iter().position(|it| it.name == name).unwrap_or_else(|| {
            copy.classes.push(live.schema.clone());
            copy.classes.len() - 1
        });
        let mut found = session.by_keys(&live, &keys)?;
        for planned in copy.records.iter().filter(|it| it.class == class) {
            found.remove(&planned.key);
        }
        for (key, row) in found {
            let key_text = row.key_text(&live.schema);
            copy.records.push(SavedRecord { class, key, key_text, before: None, after: Some(row) });
        }
    }
    Ok(())
}

/// Notes that the restore took effect. It did, whether that can be noted or not.
fn noted(job: &Job<'_>) -> Result<(), Finding> {
    let unnoted = |error: PartialError| {
        let below = std::error::Error::source(&error).map_or_default(|source| format!(": {source}"));
        let message = format!(
            "the restore {} took effect and can be undone, but its outcome could not be recorded: {error}{below}; the \
             next restore into the same target detects the outcome",
            job.restore
        );
        Finding { severity: Severity::Warning, subject: job.target.place(), message }
    };
    job.vault.note(job.restore, Outcome::Committed).map_err(unnoted)
}

/// Moves sequences past what was made.
fn move_sequences(session: &mut dyn LiveSession, plan: &Plan) -> Result<Vec<Finding>, PartialError> {
    let mut findings = Vec::new();
    for (number, class) in plan.classes.iter().enumerate() {
        let is_made = |record: &&PlannedRecord| record.triple.class == number && record.action == Action::Create;
        let made: Vec<&Row> =
            plan.records.iter().filter(is_made).filter_map(|record| record.triple.wanted.as_ref()).collect();
        if !made.is_empty() {
            findings.extend(session.advance(&class.live, &made)?);
        }
    }
    Ok(findings)
}
