//! Runs as this member has brought them about, by source.
//!
//! Owns what a request says of a run before it is proposed, since nothing but its outcome comes back. Whatever was agreed
//! on while another member led is counted there: the sum over all members is that of the group.

use std::collections::BTreeMap;

use strongroom_core::id::SourceId;

use crate::state::registry::sources::SOURCES_MAX;
use crate::state::schedule::runs::{RunOutcome, RunRow};
use crate::state::{Command, Rows, query};

/// What a request does to a run of a source, if it is agreed on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Backup {
    /// Starts it.
    Attempt(SourceId),
    /// Ends it with a complete snapshot.
    Success(SourceId),
    /// Ends it without.
    Failure(SourceId),
}

impl Backup {
    /// What a command does; nothing if it is about no run that is under way, or is to be.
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

/// Runs of one source since the member was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BackupCounts {
    /// Started.
    pub attempts: u64,
    /// Ended with a complete snapshot.
    pub successes: u64,
    /// Ended without.
    pub failures: u64,
}

/// The same, of all sources.
#[derive(Clone, Debug, Default)]
pub(super) struct Backups(BTreeMap<SourceId, BackupCounts>);

impl Backups {
    pub(super) fn note(&mut self, backup: Backup) {
        let (Backup::Attempt(source) | Backup::Success(source) | Backup::Failure(source)) = backup;
        // Sources come and go: those beyond what an installation has at once are left out, not those that are counted.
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
