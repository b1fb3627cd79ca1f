//! The lock on a member's directory.
//!
//! Only one process may write there at a time, because two processes could both vote under the same id. The lock is
//! taken before anything is read or removed. Every job that may write to the directory holds a share (a
//! reference-counted handle) of the lock, so the lock is released only after the last job finishes. It is also released
//! when the process exits, for any reason.

use std::sync::{Arc, Weak};

use strongroom_platform::disk::{Disk, DiskError, DiskLock};

use super::error::OpenError;

/// The path of the lock file. The file can exist without any process holding the lock.
const PATH: &str = "member.lock";

/// A reference-counted handle to the lock on a member's directory. The lock is released when the last handle is
/// dropped.
#[derive(Clone, Debug)]
pub struct FolderLock {
    held: Arc<DiskLock>,
}

/// A weak handle to the lock on a member's directory. It can be upgraded to a `FolderLock` for as long as the lock is
/// held.
#[derive(Clone, Debug)]
pub struct FolderShares {
    held: Weak<DiskLock>,
}

impl FolderLock {
    /// Takes the lock, or fails if another process holds it.
    pub(crate) fn take(disk: &dyn Disk) -> Result<Self, OpenError> {
        match disk.lock(PATH) {
            Ok(held) => Ok(Self { held: Arc::new(held) }),
            Err(DiskError::Locked { .. }) => Err(OpenError::InUse),
            Err(error) => Err(error.into()),
        }
    }

    /// Removes the lock file, so that a trial start can take its own lock while the real lock is held. Use this only on
    /// an overlay disk that discards its changes.
    pub(crate) fn forget(disk: &dyn Disk) -> Result<(), OpenError> {
        match disk.remove(PATH) {
            Ok(()) | Err(DiskError::NotFound { .. }) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns a weak handle, which does not keep the lock held.
    pub(super) fn shares(&self) -> FolderShares {
        FolderShares { held: Arc::downgrade(&self.held) }
    }
}

impl FolderShares {
    /// Returns a handle that keeps the directory locked while the caller writes to it. Returns `None` once the member
    /// and its jobs have been dropped.
    pub fn take(&self) -> Option<FolderLock> {
        self.held.upgrade().map(|held| FolderLock { held })
    }
}
