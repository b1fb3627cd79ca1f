//! Determines the outcome of a partial restore that crashed or lost its connection during COMMIT.
//!
//! The engine is asked for the transaction's status. If it can't report one, the records decide: a transaction is
//! atomic, so it committed if at least one record is in its written state and none is in its previous state. Records
//! are never consulted while the transaction may still be running. If they contradict the engine, neither is trusted,
//! because transaction ids lost in a crash are reused.
//!
//! The caller must have exclusive use of the vault: the safety copy of a running restore looks like that of a crashed
//! one.

use strongroom_connector::assigned_ids::IdMap;
use strongroom_connector::live::{Fate, Intent, LiveTarget};
use strongroom_connector::source::SourceError;
use strongroom_core::digest::IdFunctions;
use strongroom_core::error::Code;
use strongroom_core::id::RestoreId;

use super::assigned_ids::match_copy;
use super::columns::common_columns;
use super::error::PartialError;
use super::keyless::saved_rows;
use super::safety::{Outcome, SafetyCopy, SafetyVault};
use super::session::CachedSession;
use crate::snapshot::progress::Progress;

/// What became of a restore, or why that can't be told.
pub type Settled = (RestoreId, Result<Outcome, PartialError>);

/// Finds out what became of restores into a target that have no outcome noted, and notes it. A copy that can't be read
/// is passed over, with the reason.
pub fn settle(
    vault: &SafetyVault<'_>,
    target: &dyn LiveTarget,
    ids: &IdFunctions,
) -> Result<Vec<Settled>, PartialError> {
    let mut settled = Vec::new();
    for restore in vault.list()? {
        if let Some(became) = settle_one(vault, restore, target, ids).transpose() {
            settled.push((restore, became));
        }
    }
    Ok(settled)
}

/// Settles one restore; nothing if that is done, or is not of this target.
fn settle_one(
    vault: &SafetyVault<'_>,
    restore: RestoreId,
    target: &dyn LiveTarget,
    ids: &IdFunctions,
) -> Result<Option<Outcome>, PartialError> {
    if vault.outcome(restore)?.is_some() {
        return Ok(None);
    }
    let Some((copy, context)) = vault.open_copy_of(&target.place(), restore)? else { return Ok(None) };
    let outcome = find_out(&copy, &context.ids, target, ids)?;
    vault.note(restore, outcome)?;
    Ok(Some(outcome))
}

/// Finds out what became of one restore.
pub(super) fn find_out(
    copy: &SafetyCopy,
    map: &IdMap,
    target: &dyn LiveTarget,
    ids: &IdFunctions,
) -> Result<Outcome, PartialError> {
    let unknown = |source| PartialError::Unknown { restore: copy.restore, source: Box::new(source) };
    let mut session = target.connect().map_err(unknown)?;
    session.begin(Intent::Look, &[]).map_err(unknown)?;
    let fate = match &copy.mark {
        Some(mark) => session.fate(mark).map_err(unknown)?,
        None => Fate::Unknown,
    };
    if fate == Fate::Running {
        return Err(untold(copy, "its transaction has not ended yet".to_owned()));
    }
    // What the engine says of now, an earlier look at the records may not show.
    session.roll_back().map_err(unknown)?;
    session.begin(Intent::Look, &[]).map_err(unknown)?;
    let by_records = by_records(copy, map, &mut CachedSession::new(session.as_mut(), ids, &Progress::default()));
    let outcome = match (fate, by_records) {
        (Fate::Committed, Ok(Outcome::Gone)) | (Fate::Gone, Ok(Outcome::Committed)) => {
            return Err(untold(copy, "the target's transaction status contradicts its records".to_owned()));
        }
        (Fate::Committed, _) => Outcome::Committed,
        (Fate::Gone, _) => Outcome::Gone,
        (_, Err(PartialError::Target(source))) => return Err(unknown(source)),
        (_, by_records) => by_records?,
    };
    // All is known: how the session ends says nothing more.
    drop(session);
    Ok(outcome)
}

fn untold(copy: &SafetyCopy, message: String) -> PartialError {
    let source = Box::new(SourceError::engine(Code::RestoreUnknown, &copy.place, message));
    PartialError::Unknown { restore: copy.restore, source }
}

fn by_records(copy: &SafetyCopy, map: &IdMap, asker: &mut CachedSession<'_>) -> Result<Outcome, PartialError> {
    match_copy(asker, copy, map)?;
    let (mut as_before, mut as_after) = (0_u64, 0_u64);
    for (number, schema) in copy.classes.iter().enumerate() {
        let Some(live) = asker.class(&schema.name, Some(schema))? else { continue };
        let mut live = (*live).clone();
        live.schema.key.clone_from(&schema.key);
        let saved: Vec<_> = copy.records.iter().filter(|record| record.class == number).collect();
        let found = saved_rows(asker, &live, &common_columns(&live, schema), &saved)?;
        for record in saved {
            let now = found.get(&record.key);
            as_before += u64::from(now == record.before.as_ref());
            as_after += u64::from(now == record.after.as_ref());
        }
    }
    match (as_before, as_after) {
        (0, after) if after > 0 => Ok(Outcome::Committed),
        (before, 0) if before > 0 => Ok(Outcome::Gone),
        _ => Err(untold(
            copy,
            format!(
                "{as_before} of its records are as they were before, and {as_after} as they were written: other \
                 sessions have changed them since, or the target has no transactions"
            ),
        )),
    }
}
