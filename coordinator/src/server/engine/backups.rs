//! Counts, per source, the runs that this member started and finished as leader.
//!
//! Whether a request starts or finishes a run is determined before it is proposed, because the answer contains only the
//! outcome, not the request. Each member counts only its own proposals, so the sum over all members is the cluster's
//! total.

use std::collections::BTreeMap;

use strongroom_core::id::SourceId;

use crate::state::registry::sources::SOURCES_MAX;
use crate::state::schedule::runs::{RunOutcome, RunRow};
use crate::state::{Command, Rows, query};

/// The effect of a request on a source's run, if the request is committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Backup {
    /// Starts the run.
    Attempt(SourceId),
    /// Finishes the run with a complete snapshot.
    Success(SourceId),
    /// Finishes the run without a complete snapshot.
    Failure(SourceId),
}

impl Backup {
    /// Classifies a command. Returns `None` unless it starts a run or finishes a running one.
    pub(super) fn of(command: &Command, rows: &Rows) -> Option<Self> {
        match command {
            Command::StartRun(it) => Some(Self::Attempt(it.plan.source)),
            Command::FinishRun(it) => {
                let run = query::run(rows, &it.run).ok().flatten().filter(RunRow::is_running)?;
                Some(match it.outcome {
                    RunOutcome::Succeeded { .. } | RunOutcome::Durable { .. } => Self::Success(run.source),
                    RunOutcome::Failed { .. } | RunOutcome::Abandoned => Self::Failure(run.source),
                })
            }
            _ => None,
        }
    }
}

/// The run counts of one source since the member was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BackupCounts {
    /// Runs started.
    pub attempts: u64,
    /// Runs finished with a complete snapshot.
    pub successes: u64,
    /// Runs finished without a complete snapshot.
    pub failures: u64,
}

/// The run counts of all sources.
#[derive(Clone, Debug, Default)]
pub(super) struct Backups(BTreeMap<SourceId, BackupCounts>);

impl Backups {
    pub(super) fn note(&mut self, backup: Backup) {
        let (Backup::Attempt(source) | Backup::Success(source) | Backup::Failure(source)) = backup;
        // Sources are added and removed over time. To bound this map, ignore new sources once it is full.
        if self.0.len() as u64 >= SOURCES_MAX && !self.0.contains_key(&source) {
            return;
        }
        let counts = self.0.entry(source).or_default();
        match backup {
            Backup::Attempt(_) => counts.attempts += 1,
            Backup::Success(_) => counts.successes += 1,
            Backup::Failure(_) => counts.failures += 1,
        }
    }

    pub(super) fn all(&self) -> BTreeMap<SourceId, BackupCounts> {
        self.0.clone()
    }
}
