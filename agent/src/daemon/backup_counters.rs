//! Counts the outcomes of this process's backups, per source.
//!
//! The counters are only for monitoring; no decision depends on them.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use strongroom_backup::capture::backup::BackupOutcome;
use strongroom_core::id::SourceId;
use strongroom_core::time::WallTime;

use super::job::JobError;

/// The backup counters of all sources.
#[derive(Debug, Default)]
pub(super) struct BackupCounters(Mutex<BTreeMap<SourceId, SourceCounters>>);

/// The backup counters of one source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct SourceCounters {
    /// Backups that captured everything.
    pub(super) complete: u64,
    /// Backups that could not read everything.
    pub(super) incomplete: u64,
    /// Backups that produced no snapshot.
    pub(super) failed: u64,
    /// Bytes that were read from the source.
    pub(super) bytes_read: u64,
    /// Bytes that were written to the spool.
    pub(super) bytes_stored: u64,
    /// The duration of the newest backup, whatever its outcome.
    pub(super) took: Duration,
    /// When the newest complete snapshot was taken.
    pub(super) last_success: Option<WallTime>,
}

impl BackupCounters {
    /// Records the outcome of a backup.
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

    /// A copy of all counters.
    pub(super) fn read(&self) -> BTreeMap<SourceId, SourceCounters> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}
