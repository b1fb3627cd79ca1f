//! Starts and finishes runs in the coordinator's log, as the scheduler does while `up` is running.
//!
//! The caller holds the source's lock, so a run that the coordinator lists as running belongs to a process that has died.

use strongroom_coordinator::state::catalog::uploads::CloseUpload;
use strongroom_coordinator::state::schedule::runs::commands::{FinishRun, StartRun};
use strongroom_coordinator::state::schedule::runs::{RunCause, RunPlan, ScheduleSeen};
use strongroom_coordinator::state::{Command, query};
use strongroom_core::error::Code;
use strongroom_core::id::{RunId, SnapshotId, SourceId};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::runs::RunOutcome;

use super::coordinator::{RoomCoordinator, state_unreadable};

impl RoomCoordinator<'_> {
    /// Starts a run of a source.
    pub(crate) fn start_run(&mut self, run: RunId, source: SourceId, name: &str) -> Result<(), Failure> {
        let seen = query::schedule(self.rows(), &source).attempt(state_unreadable)?.unwrap_or_default().seen;
        let mut commands = self.abandon_commands(source)?;
        // A manual backup ignores the concurrency limits, which runs of dead processes could otherwise use up.
        let plan = RunPlan { source, period: 0, attempt: 1, cause: RunCause::Forced };
        commands.push(StartRun { run, plan, seen: ScheduleSeen { running: None, ..seen } }.into());
        self.submit(commands, || format!("can't begin a run of {name}")).map(drop)
    }

    /// Finishes a run whose snapshot is stored. Returns whether the snapshot is protected.
    pub(crate) fn finish_run(&mut self, run: RunId, snapshot: SnapshotId) -> Result<bool, Failure> {
        let row = query::snapshot(self.rows(), &snapshot).attempt(state_unreadable)?;
        let outcome = match &row {
            Some(row) if row.facts.is_complete => RunOutcome::Succeeded { snapshot },
            Some(_) => RunOutcome::Failed { code: Code::Incomplete.number() },
            None => RunOutcome::Failed { code: Code::ChainGap.number() },
        };
        self.submit(vec![FinishRun { run, outcome }.into()], || {
            format!("can't finish the run of snapshot {snapshot}")
        })?;
        Ok(row.is_some_and(|row| row.protected_ms.is_some()))
    }

    /// Finishes a run that has failed, and closes its upload.
    pub(crate) fn fail_run(&mut self, run: RunId, source: SourceId, code: Code) -> Result<(), Failure> {
        let epoch = query::epoch(self.rows(), &source).attempt(state_unreadable)?.unwrap_or_default();
        let close = epoch.live.map(|upload| CloseUpload { source, upload, epoch: epoch.epoch }.into());
        let finish = FinishRun { run, outcome: RunOutcome::Failed { code: code.number() } };
        self.submit(close.into_iter().chain([finish.into()]).collect(), || "can't end the run").map(drop)
    }

    /// The command that ends the run of a dead process, if a source has one.
    pub(crate) fn abandon_commands(&self, source: SourceId) -> Result<Vec<Command>, Failure> {
        let running = query::schedule(self.rows(), &source).attempt(state_unreadable)?.unwrap_or_default().seen.running;
        Ok(running.map(|run| FinishRun { run, outcome: RunOutcome::Abandoned }.into()).into_iter().collect())
    }
}
