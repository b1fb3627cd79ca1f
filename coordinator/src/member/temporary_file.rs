//! A temporary file in the member's directory: a copy of the state, or a received snapshot.
//!
//! The file is removed when its handle is dropped. Files left by a killed process are removed when the member is
//! opened. The handle keeps the directory locked, so that the removal can't race with a later start.

use std::sync::Arc;

use strongroom_platform::disk::Disk;

use super::lock::FolderLock;
use crate::store;

/// A file that is removed on drop, unless it has been renamed.
pub struct TemporaryFile {
    disk: Arc<dyn Disk>,
    path: String,
    lock: FolderLock,
}

impl TemporaryFile {
    /// Creates a handle for `path`, which need not exist yet.
    pub(super) fn new(disk: &Arc<dyn Disk>, path: String, lock: FolderLock) -> Self {
        Self { disk: Arc::clone(disk), path, lock }
    }

    /// Creates a handle for another file on the same disk.
    pub(super) fn beside(&self, path: String) -> Self {
        Self { disk: Arc::clone(&self.disk), path, lock: self.lock.clone() }
    }

    /// The disk that stores the file.
    pub fn disk(&self) -> &dyn Disk {
        self.disk.as_ref()
    }

    /// Returns a shared handle to the disk that stores the file, for callers that keep writing to the disk.
    pub(super) const fn shared_disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    /// The file's path.
    pub fn path(&self) -> &str {
        &self.path
    }
}

impl Drop for TemporaryFile {
    fn drop(&mut self) {
        if let Err(error) = store::discard(&self.disk, &self.path) {
            tracing::warn!(%error, path = self.path, "a file was not removed; the next start of the member removes it");
        }
    }
}
