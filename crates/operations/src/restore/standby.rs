//! Brings the database of a warm standby to a snapshot or a point, by a delta restore.
//!
//! Strongroom has created that database and is its only writer, so this needs no approval and is not recorded as a
//! restore. Whatever somebody else has written there is kept in a safety copy.

use strongroom_backup::repair::partial::{
    DeltaJob, FromDelta, Job, PartialError, TargetState, Tracker, carry_out_locked, make_locked_plan, why_full_restore,
};
use strongroom_backup::snapshot::profile::current_profile_of;
use strongroom_backup::snapshot::progress::Progress;
use strongroom_connector::source::Finding;
use strongroom_connector::target::RestoreOptions;
use strongroom_core::entropy::random_array;
use strongroom_core::error::Code;
use strongroom_core::id::RestoreId;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_repository::decryptor::OpenSnapshot;

use super::Destination;
use super::delta::{catch_up, deltas_of, outline};
use super::session::{Vault, require_possible};
use crate::Client;

/// A warm standby's database.
pub(crate) struct StandbyDatabase<'a> {
    pub(crate) client: &'a Client,
    pub(crate) to: Destination<'a>,
    pub(crate) options: RestoreOptions,
    /// Its state after the previous update, if that is known.
    pub(crate) state: Option<&'a TargetState>,
}

/// How an update has ended.
pub(crate) enum Outcome {
    Updated(Update),
    /// Nothing was written, because the database no longer equals the base.
    Modified,
    /// Nothing was written, for this reason.
    NeedsFullRestore(String),
}

/// A verified update.
pub(crate) struct Update {
    pub(crate) state: Option<TargetState>,
    /// Whether somebody else had written to the database.
    pub(crate) was_modified: bool,
    /// The restore whose safety copy has what they wrote.
    pub(crate) saved: Option<RestoreId>,
    pub(crate) findings: Vec<Finding>,
}

impl StandbyDatabase<'_> {
    fn unusable(&self) -> String {
        format!("can't update the warm standby {}", self.client.redact(self.to.url))
    }

    /// Whether its engine has delta restores.
    pub(crate) fn is_supported(&self) -> Result<bool, Failure> {
        Ok(self.to.target(self.client)?.deltas().is_some())
    }

    pub(crate) fn exists(&self) -> Result<bool, Failure> {
        self.to.open(self.client, |connector, url, options| {
            connector.sandboxes().map_or(Ok(false), |engine| engine.exists(url, options))
        })
    }

    pub(crate) fn remove(&self) -> Result<(), Failure> {
        self.to.open(self.client, |connector, url, options| {
            connector.sandboxes().map_or(Ok(()), |engine| engine.remove(url, options))
        })
    }

    /// Whether it is known that nobody else has written to it.
    pub(crate) fn is_untouched(&self, snapshot: &OpenSnapshot) -> Result<bool, Failure> {
        let Some(state) = self.state else { return Ok(false) };
        let (target, live) = (self.to.target(self.client)?, self.to.live(self.client)?);
        let outline = outline(&snapshot.view()?, self.options)?;
        state
            .is_current(deltas_of(target.as_ref())?, live.as_ref(), &outline, &snapshot.ids)
            .attempt(|| self.unusable())
    }

    /// Writes what differs. `base` is the snapshot of the previous update.
    pub(crate) fn update(
        &self,
        source: &str,
        snapshot: &OpenSnapshot,
        base: Option<&OpenSnapshot>,
    ) -> Result<Outcome, Failure> {
        let (client, failed) = (self.client, || self.unusable());
        let (view, base) = (snapshot.view()?, base.and_then(|it| it.view().ok()));
        let (target, live, progress) = (self.to.target(client)?, self.to.live(client)?, Progress::default());
        let (target, outline) = (deltas_of(target.as_ref())?, outline(&view, self.options)?);
        let (tracker, profile) = (Tracker::new(self.state, base.as_ref()), current_profile_of(&view).attempt(failed)?);
        let scratch = client.installation().agents.scratch(client)?;
        let job = DeltaJob {
            view: &view,
            outline: &outline,
            target,
            profile: profile.as_ref(),
            findings: Vec::new(),
            readers: client.readers_or_default(None),
            spool: &scratch.spill_area(client)?,
            progress: &progress,
            tracker: Some(&tracker),
        };
        let request = FromDelta::new(job, live.as_ref()).attempt(failed)?;
        let (plan, lock) = make_locked_plan(&request, live.as_ref(), &snapshot.ids, &progress).attempt(failed)?;
        if tracker.was_modified() && base.is_some() {
            return Ok(Outcome::Modified);
        }
        if let Some(reason) = why_full_restore(&plan) {
            return Ok(Outcome::NeedsFullRestore(reason.to_owned()));
        }
        require_possible(&plan)?;
        // The standby's own lock keeps other updates out. An operator's restore on this host must not have to wait.
        let (vault, restore) = (Vault::open(client, true)?, RestoreId(random_array(&*client.entropy).attempt(failed)?));
        let job = Job {
            intention: &request,
            target: live.as_ref(),
            ids: &snapshot.ids,
            vault: vault.copies(),
            restore,
            snapshot: snapshot.manifest.head().snapshot,
            source,
            undoes: None,
            progress: &progress,
            observer: &|_| Ok(()),
        };
        let carried = match carry_out_locked(&job, &plan, lock) {
            Err(error) if needs_full_restore(&error) => return Ok(Outcome::NeedsFullRestore(error.to_string())),
            carried => carried.attempt(failed)?,
        };
        let keeps_copy = carried.has_written() && (tracker.was_modified() || self.state.is_none());
        if carried.has_written() && !keeps_copy {
            vault.copies().remove(restore).attempt(failed)?;
        }
        Ok(Outcome::Updated(Update {
            state: tracker.state(),
            was_modified: tracker.was_modified(),
            saved: keeps_copy.then_some(restore),
            findings: [carried.all_findings(), catch_up(target, &outline)].concat(),
        }))
    }
}

/// Whether the target's triggers or constraints refuse single records, which a full restore loads before them.
fn needs_full_restore(error: &PartialError) -> bool {
    matches!(error.code(), Code::RestoreAltered | Code::RestoreTooLarge | Code::RestoreConflict | Code::TargetFailed)
}
