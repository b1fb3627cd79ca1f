//! The flag that marks a volume as *poisoned*: a sync has failed, so all further changes are refused.
//!
//! There is one flag per volume, shared by all its handles and open files. The first failed sync sets it, and it stays
//! set until the process exits. The flag need not survive a restart, because a new process rewrites any data whose
//! durability it relies on.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::DiskError;

/// Whether a sync has failed on a volume.
#[derive(Debug, Clone, Default)]
pub(crate) struct Poison {
    is_set: Arc<AtomicBool>,
}

impl Poison {
    /// Rejects a change to `path` if an earlier sync failed.
    pub(crate) fn check(&self, path: &Path) -> Result<(), DiskError> {
        if self.is_set.load(Ordering::Acquire) {
            return Err(DiskError::Poisoned { path: path.to_path_buf() });
        }
        Ok(())
    }

    /// Records that `path` could not be synced, so that the volume rejects all later changes. Returns the error to
    /// report.
    pub(crate) fn record_failure(&self, path: &Path, source: std::io::Error) -> DiskError {
        self.is_set.store(true, Ordering::Release);
        DiskError::SyncFailed { path: path.to_path_buf(), source }
    }
}
