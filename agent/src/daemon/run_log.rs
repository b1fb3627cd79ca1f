//! Logs the start and the end of each run, and adds it to the source's history.

use strongroom_backup::capture::backup::BackupOutcome;
use strongroom_core::id::{RunId, SourceId};
use strongroom_core::time::WallTime;
use strongroom_host::program::BACKUP_TARGET;

use super::agent_state::AgentState;
use crate::history::{self, RunRecord};
use crate::report::Failed;

/// A run that has started.
pub(super) struct RunLog<'a> {
    agent: &'a AgentState,
    source: SourceId,
    name: String,
    run: Option<RunId>,
    started: WallTime,
}

impl<'a> RunLog<'a> {
    /// Logs the start of a run. `run` is `None` if the agent started the run without an order from the coordinator.
    pub(super) fn start(agent: &'a AgentState, source: SourceId, run: Option<RunId>) -> Self {
        let name = agent.context().registered(source).map_or_else(|_| source.to_string(), |it| it.name);
        tracing::info!(name, with_coordinator = run.is_some(), "run started");
        Self { agent, source, name, run, started: agent.machine().clock.wall() }
    }

    /// Logs and records the result.
    pub(super) fn finish(self, outcome: Result<&BackupOutcome, &Failed>) {
        let Self { agent, source, name, run, started } = self;
        let ended = agent.machine().clock.wall();
        let duration_ms = ended.0.saturating_sub(started.0) / 1_000;
        let record = match outcome {
            Ok(outcome) => {
                let BackupOutcome { snapshot, bytes_stored, complete, .. } = outcome;
                if *complete {
                    tracing::info!(target: BACKUP_TARGET, name, %snapshot, bytes_stored, duration_ms, "run succeeded");
                } else {
                    tracing::warn!(name, %snapshot, bytes_stored, duration_ms, "run took an incomplete snapshot");
                }
                history::of_outcome(run, started, ended, outcome)
            }
            Err(failed) => {
                tracing::warn!(name, code = %failed.code, why = failed.why(), duration_ms, "run failed");
                let error = Some(failed.details.clone());
                RunRecord { run, started, ended, snapshot: None, failed: failed.code.number(), error }
            }
        };
        history::append(agent.folder(), source, record, agent.machine().entropy.as_ref());
    }
}
