//! Undoes a partial restore, except for records that have changed since.
//!
//! It needs no key: the safety copy is encrypted with this host's key.

use std::collections::BTreeMap;
use std::sync::Arc;

use strongroom_backup::repair::partial::{FromSafetyCopy, OnConflict, Outcome, PartialError, Policy, Undrop};
use strongroom_core::digest::{IdFunctions, IdKey};
use strongroom_core::entropy::random_array;
use strongroom_core::error::Code;
use strongroom_core::id::RestoreId;
use strongroom_core::profile::Profile;
use strongroom_model::failure::{Attempt as _, Failure};

use super::Destination;
use super::series::{Position, Ran, Series, SeriesObserver};
use super::session::{self, Approve, ConflictRule, PartialReport, Run, Subject, Vault};
use crate::Client;

/// The partial restore to undo.
pub struct UndoRequest<'a> {
    /// Its id, or the beginning of it.
    pub restore: &'a str,
    /// The database.
    pub to: Destination<'a>,
    /// What happens to records with conflicts.
    pub on_conflict: Option<ConflictRule>,
    /// Whether the caller only wants the plan. Then no lock is taken, and earlier restores are not settled.
    pub is_plan_only: bool,
}

/// A profile that only marks these columns as secret.
fn secret_rules(secrets: &BTreeMap<String, Vec<String>>) -> Profile {
    let mut profile = Profile::default();
    for (class, columns) in secrets {
        profile.classes.entry(class.clone()).or_default().secret = Some(columns.clone());
    }
    profile
}

/// Whether the caller has the safety copy of a restore, and that restore went into this database.
pub fn has_safety_copy(client: &Client, restore: RestoreId, to: Destination<'_>) -> Result<bool, Failure> {
    let (vault, what) = (Vault::open(client, true)?, || format!("can't read the safety copy of the restore {restore}"));
    let copies = vault.copies();
    Ok(copies.list().attempt(what)?.contains(&restore)
        && copies.went_into(&to.place(client)?, restore).attempt(what)?)
}

/// Undoes a restore. Returns `None` if the plan was not approved.
pub fn undo(
    client: &Client,
    options: &UndoRequest<'_>,
    approve: Approve<'_>,
) -> Result<Option<PartialReport>, Failure> {
    undo_one(client, options, approve, Earlier::Undone(&[]))
}

/// Undoes a restore with the earlier transactions of its series, the newest first. Those are reported to `observer`,
/// and `None` is returned.
#[doc(hidden)]
pub fn undo_all(
    client: &Client,
    options: &UndoRequest<'_>,
    approve: Approve<'_>,
    observer: &dyn SeriesObserver,
    is_consented: bool,
) -> Result<Option<PartialReport>, Failure> {
    let mut steps = Vec::new();
    let report = undo_one(client, options, approve, Earlier::List(&mut steps))?;
    if steps.is_empty() {
        return Ok(report);
    }
    let series = Series { steps, observer, is_plan_only: options.is_plan_only, is_consented };
    let mut run = |restore: &RestoreId, position: Position, earlier: &[RestoreId]| {
        let options = UndoRequest { restore: &restore.to_string(), is_plan_only: position.is_preview, ..*options };
        Ok(Ran::Done(undo_one(client, &options, approve, Earlier::Undone(earlier))?.map(Box::new)))
    };
    series.run(&|| Ok(()), &mut run).map(|()| None)
}

/// How the undo of one transaction treats the others of its series.
enum Earlier<'a> {
    /// If there are any, nothing is undone. This gets the ids of all that took effect, the newest first.
    List(&'a mut Vec<RestoreId>),
    /// These undos of the same series have run before it.
    Undone(&'a [RestoreId]),
}

fn undo_one(
    client: &Client,
    options: &UndoRequest<'_>,
    approve: Approve<'_>,
    earlier: Earlier<'_>,
) -> Result<Option<PartialReport>, Failure> {
    let restore = options.restore;
    let what = || format!("can't undo the restore {restore}");
    // Rows are compared by their bytes: any id functions will do.
    let key = random_array(client.entropy.as_ref()).attempt(what)?;
    let vault = Vault::open(client, options.is_plan_only)?;
    let ids = IdFunctions::new(vault.profile(), &IdKey::from_bytes(key));
    let target = vault.target(options.to, client, &ids)?;
    let (mut copy, mut context) =
        vault.copies().load_with_context(restore).attempt(what).map_err(|failure| match failure.code() {
            Code::NotFound => failure.advise("Give the id that the restore printed, on the host where it ran."),
            _ => failure,
        })?;
    if copy.place != target.place() {
        return Err(PartialError::OtherTarget { restore: copy.restore, place: copy.place }).attempt(what);
    }
    let outcome = vault.copies().outcome(copy.restore);
    match earlier {
        Earlier::List(_) if context.earlier.is_empty() => {}
        Earlier::List(all) => {
            all.extend((!matches!(outcome, Ok(Some(Outcome::Gone)))).then_some(copy.restore));
            all.extend(context.earlier.iter().rev());
            return Ok(None);
        }
        Earlier::Undone(undos) => context.earlier = undos.to_vec(),
    }
    match outcome {
        Ok(Some(Outcome::Gone)) => return Err(PartialError::NothingToUndo { restore: copy.restore }).attempt(what),
        Ok(_) => {}
        Err(error) => client.warn(format!("{error}: whether it took effect is unknown, and undoing it is safe")),
    }
    let eraser = crate::govern::erasure::for_undo(client, &copy.source, copy.snapshot)?;
    if let Some(eraser) = &eraser {
        eraser.apply_to_copy(&mut copy).attempt(what)?;
    }
    context.undrop = context.undrop.take().map(Undrop::reversed);
    // A record can't be skipped if its table or column is dropped.
    let is_dropping = context.undrop.as_ref().is_some_and(Undrop::is_undo);
    if is_dropping && options.on_conflict == Some(ConflictRule::Skip) {
        let failure = Failure::new(Code::Usage, "this undo drops a table or column, so it can't skip records");
        return Err(failure.advise("Leave --on-conflict out to see the conflicts, or use --on-conflict overwrite."));
    }
    let default = if is_dropping { OnConflict::Stop } else { OnConflict::Skip };
    let (changed, blocked) = session::rules(options.on_conflict, default);
    let policy = Policy { changed, blocked, remake: false, overwrite_needed: true };
    let shown = options.to.shown(client)?;
    let run = Run {
        client,
        vault: vault.copies(),
        to: options.to,
        target: target.as_ref(),
        intention: &FromSafetyCopy::new(&copy, policy).with_context(&context).with_erasures(eraser.as_ref()),
        ids: &ids,
        origin: None,
        progress: &Arc::default(),
        is_plan_only: options.is_plan_only,
        is_consented: false,
        eraser: eraser.as_ref(),
        about: Subject {
            snapshot: copy.snapshot,
            taken: None,
            point: None,
            source: copy.source.clone(),
            target: shown,
            complete: true,
            undoes: Some(copy.restore),
            rebuild_steps: context.rebuild_steps.clone(),
            profile: Some(secret_rules(&context.secrets)),
        },
    };
    run.run(approve)
}
