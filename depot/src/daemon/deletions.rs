//! Lists and withdraws a depot's pending deletions through its directory, so only someone on its host can do that.

use std::path::Path;

use strongroom_core::id::SourceId;
use strongroom_host::layout::role_directory;
use strongroom_host::{Home, HostError};

use super::{DaemonError, Settings};
use crate::delay::{CLUSTER, WITHDRAWN, is_withdrawn, load};

/// The pending deletions of a depot on this host.
pub struct LocalDeletions {
    home: Home,
    /// The depot's delay, if it has one.
    pub delete_after_s: Option<u32>,
    /// The directory or URL of its repositories, which `rescue` reads.
    pub location: String,
    /// Whether it deletes nothing.
    pub is_withdrawn: bool,
    /// The orders that wait.
    pub pending: Vec<PendingDeletion>,
}

/// An order that waits.
pub struct PendingDeletion {
    /// The source.
    pub source: SourceId,
    /// What the depot was ordered to do.
    pub order: &'static str,
    /// How long the depot must still run until it has carried out all of it.
    pub wait_ms: u64,
}

impl LocalDeletions {
    /// Reads the directory of a depot, or of its host.
    pub fn of(folder: &Path) -> Result<Self, DaemonError> {
        let path = role_directory(folder, "depot");
        let home = Home::open(&path)?;
        let settings: Settings = home.settings()?.ok_or_else(|| HostError::NoFolder { path: path.clone() })?;
        let ((counted_ms, ledgers), delete_after_s) = (load(&home), settings.delete_after_s);
        let delay_ms = u64::from(delete_after_s.unwrap_or_default()) * 1_000;
        let mut pending = Vec::new();
        for (source, ledger) in ledgers.into_iter().filter(|(source, _)| *source != CLUSTER) {
            let summaries = ledger.summaries(counted_ms, delay_ms);
            pending.extend(summaries.map(|it| PendingDeletion {
                source,
                order: it.scope.order(),
                wait_ms: it.wait_ms,
            }));
        }
        let location = settings.store.clone().unwrap_or_else(|| settings.data_directory(&path).display().to_string());
        Ok(Self { is_withdrawn: is_withdrawn(&home), home, delete_after_s, location, pending })
    }

    /// Stops all deletions, or lets them go on. A running depot obeys at once.
    pub fn set_withdrawn(&mut self, is_wanted: bool) -> Result<(), DaemonError> {
        if is_wanted {
            self.home.write(WITHDRAWN, "")?;
        } else if self.is_withdrawn {
            let removed = std::fs::remove_file(self.home.path().join(WITHDRAWN));
            removed.map_err(|error| DaemonError::Settings { what: format!("can't remove {WITHDRAWN}: {error}") })?;
        }
        self.is_withdrawn = is_wanted;
        Ok(())
    }
}
