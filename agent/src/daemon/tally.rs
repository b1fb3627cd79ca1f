//! What became of this process's backups, in numbers.
//!
//! Owns counters by source. They are for people who watch; no decision rests on them.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use strongroom_backup::backup::BackupOutcome;
use strongroom_core::id::SourceId;
use strongroom_core::time::WallTime;

use super::job::JobError;

/// Backups of all sources.
#[derive(Debug, Default)]
pub(super) struct Tally(Mutex<BTreeMap<SourceId, Backups>>);

/// What became of one source's backups.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Backups {
    /// Those that captured everything.
    pub(super) complete: u64,
    /// Those that could not read everything.
    pub(super) incomplete: u64,
    /// Those that left no snapshot.
    pub(super) failed: u64,
    /// Bytes that were read from the source.
    pub(super) bytes_read: u64,
    /// Bytes that went into the spool.
    pub(super) bytes_stored: u64,
    /// How long the newest one took, whatever became of it.
    pub(super) took: Duration,
    /// When the newest complete one was taken.
    pub(super) last_success: Option<WallTime>,
}

impl Tally {
    /// Notes the end of a backup.
    pub(super) fn note(&self, source: SourceId, took: Duration, taken: &Result<BackupOutcome, JobError>) {
        let mut sources = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let backups = sources.entry(source).or_default();
        backups.took = took;
        let Ok(outcome) = taken else {
            backups.failed += 1;
            return;
        };
        backups.bytes_read += outcome.bytes_read;
        backups.bytes_stored += outcome.bytes_stored;
        if outcome.complete {
            backups.complete += 1;
            backups.last_success = Some(outcome.started);
        } else {
            backups.incomplete += 1;
        }
    }

    /// All of them.
    pub(super) fn read(&self) -> BTreeMap<SourceId, Backups> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}
