//! The file system interface, through which depots, spools, caches and coordinators do all their file access.
//!
//! A [`Disk`] gives access to one *volume*: the files under one root directory. It does not interpret their contents.
//! Most files are written once, sequentially, under a new name, and are afterwards only read, renamed or removed. The
//! coordinator's Raft log and state store are the two exceptions. They are updated in place through [`DiskUpdate`], and
//! their formats are designed for that.
//!
//! **Paths** are relative to the root, and consist of names joined by `/`. No name may be empty, `.` or `..`. The empty
//! path is the root itself. Any other path is rejected with [`DiskError::InvalidPath`], so that no untrusted id or name
//! can escape the root. New files (0600) and directories (0700) are accessible only to their owner.
//!
//! **Durability.** After a crash, a file may be present, missing or incomplete, unless all of these hold:
//!
//! - The file was synced.
//! - The file's directory was synced after the file got its name.
//! - Likewise, for each directory on the file's path, its parent was synced after the directory got its name.
//!
//! [`durable`] implements the required sequence of calls, shown here with the effects of a failure:
//!
//! ```text
//!   create_new ──► write_all … ──► sync ──► rename_no_replace ──► sync_dir ──► the file is durable
//!                      │             │                               │
//!                      │             └───────────────┬───────────────┘
//!                      ▼ a write fails               ▼ a sync fails
//!            the file is unfinished       the volume becomes read-only
//! ```
//!
//! **A failed sync poisons the volume:** every later change returns `Poisoned`, but reads still work. The reason is
//! that the kernel may have dropped the pages that it could not write, and reports that only once. A second sync could
//! succeed although the data is lost, so a sync is never retried. Even a restarted process may read cached data that
//! never reached the disk. It therefore rewrites any data whose durability it relies on.

pub mod durable;
mod error;
pub mod failpoint;
mod lock;
mod overlay;
mod path;
mod pieces;
mod poison;
mod real;
mod sim;
#[cfg(test)]
mod tests;

pub use durable::{DurableFile, durable_replace, durable_write};
pub use error::{DiskError, DiskOp};
pub use failpoint::{FailpointDisk, Fault, LoggedOp};
pub use lock::DiskLock;
pub use overlay::OverlayDisk;
pub use pieces::Pieces;
pub use real::RealDisk;
pub use sim::{SimDisk, Unsynced};

/// One volume under one root directory. See the [module](self) for paths, durability and poisoning.
///
/// Implementations are handles: they can be shared between threads, and a file stays open when its disk is dropped.
pub trait Disk: Send + Sync {
    /// Creates an empty file for writing. Returns [`DiskError::AlreadyExists`] if anything has that name.
    fn create_new(&self, path: &str) -> Result<Box<dyn DiskFile>, DiskError>;

    /// Opens a file for reading.
    fn open_read(&self, path: &str) -> Result<Box<dyn DiskRead>, DiskError>;

    /// Opens a file for in-place updates.
    fn open_update(&self, path: &str) -> Result<Box<dyn DiskUpdate>, DiskError>;

    /// Renames a file atomically. Returns [`DiskError::AlreadyExists`] and changes nothing if `to` exists.
    fn rename_no_replace(&self, from: &str, to: &str) -> Result<(), DiskError>;

    /// Renames a file atomically, replacing any file at `to`. The replacement is durable once the directory is synced.
    fn rename_replace(&self, from: &str, to: &str) -> Result<(), DiskError>;

    /// Hard-links a synced local file into this volume. Returns `false` if that is not possible, for example across
    /// volumes. The link is durable once its directory is synced.
    fn hard_link(&self, _from: &std::path::Path, _to: &str) -> bool {
        false
    }

    /// Makes a directory's current entries durable.
    fn sync_dir(&self, dir: &str) -> Result<(), DiskError>;

    /// Lists a directory's entries, in byte order of their names.
    fn list(&self, dir: &str) -> Result<Vec<DirEntry>, DiskError>;

    /// Lists the names of a directory's files, in any order. Unlike [`Self::list`], this need not stat each file.
    fn file_names(&self, dir: &str) -> Result<Vec<String>, DiskError> {
        Ok(self.list(dir)?.into_iter().filter(|entry| !entry.is_dir).map(|entry| entry.name).collect())
    }

    /// Creates a directory and any missing parents, and makes all of them durable.
    ///
    /// Existing directories are made durable too, because their creator may have crashed before syncing them.
    fn create_dir_all(&self, dir: &str) -> Result<(), DiskError>;

    /// Removes a file. Until its directory is synced, the file may reappear after a crash.
    fn remove(&self, path: &str) -> Result<(), DiskError>;

    /// Whether a file or directory exists at `path`, durably or not.
    fn exists(&self, path: &str) -> Result<bool, DiskError>;

    /// Takes the lock at `path` without waiting. Returns [`DiskError::Locked`] if it is held, even by this process.
    ///
    /// The lock file is created if it is missing, and remains after the lock is released.
    fn lock(&self, path: &str) -> Result<DiskLock, DiskError>;

    /// Bytes that can still be written.
    fn free_space(&self) -> Result<u64, DiskError>;

    /// The size of the volume, if it is known.
    fn volume_bytes(&self) -> Option<u64> {
        None
    }

    /// Reads a whole file. Returns [`DiskError::TooLarge`] if it is longer than `max_len`.
    fn read(&self, path: &str, max_len: u64) -> Result<Vec<u8>, DiskError> {
        let file = self.open_read(path)?;
        let len = file.len()?;
        let too_large = || DiskError::TooLarge { path: path.into(), len, max_len };
        if len > max_len {
            return Err(too_large());
        }
        let mut bytes = vec![0; usize::try_from(len).map_err(|_| too_large())?];
        file.read_at(0, &mut bytes)?;
        Ok(bytes)
    }

    /// Like [`Self::read`], but returns `None` if the file does not exist.
    fn read_if_there(&self, path: &str, max_len: u64) -> Result<Option<Vec<u8>>, DiskError> {
        match self.read(path, max_len) {
            Ok(bytes) => Ok(Some(bytes)),
            Err(DiskError::NotFound { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// A file that is being written sequentially.
pub trait DiskFile: Send {
    /// Appends all of `bytes`. After an error, any part of them may have been written.
    fn write_all(&mut self, bytes: &[u8]) -> Result<(), DiskError>;

    /// Makes everything written so far durable. The directory entry needs a separate [`Disk::sync_dir`].
    fn sync(&mut self) -> Result<(), DiskError>;
}

/// A file that is updated in place, at any offset and from any thread.
///
/// After a crash, each 512-byte sector that was written since the last sync has either its old or its new content. If
/// the file has grown since the last sync, the added bytes are undefined after a crash.
pub trait DiskUpdate: DiskRead {
    /// Writes all of `bytes` at `offset`. Writing past the end of the file fills the gap with zeros.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), DiskError>;

    /// Truncates the file, or extends it with zeros.
    fn set_len(&self, len: u64) -> Result<(), DiskError>;

    /// Makes everything written so far durable, including the length. The directory entry needs a separate
    /// [`Disk::sync_dir`].
    fn sync_data(&self) -> Result<(), DiskError>;

    /// Hints that a range of the file is final and will not be read soon. The system may start writing it back, which
    /// shortens the next sync, and may evict it from the page cache. Guarantees nothing.
    fn release(&self, _offset: u64, _len: u64) {}
}

/// A file that is open for reading, at any offset and from any thread.
pub trait DiskRead: Send + Sync {
    /// The file's length in bytes.
    fn len(&self) -> Result<u64, DiskError>;

    /// Whether the file is empty.
    fn is_empty(&self) -> Result<bool, DiskError> {
        Ok(self.len()? == 0)
    }

    /// Fills `bytes` from `offset`. Returns [`DiskError::UnexpectedEnd`] if the file is too short.
    fn read_at(&self, offset: u64, bytes: &mut [u8]) -> Result<(), DiskError>;

    /// Asks the system to evict the file from the page cache, so that the next read comes from the disk. This is only a
    /// hint.
    fn forget(&self) {}
}

/// An entry of a directory.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct DirEntry {
    /// The name, without the directory's path. Invalid UTF-8 is replaced by U+FFFD, and such an entry can't be opened.
    pub name: String,
    /// The file's length in bytes; zero for a directory.
    pub len: u64,
    /// Whether this is a directory.
    pub is_dir: bool,
}
