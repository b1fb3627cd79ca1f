//! Disk errors, classified so that callers can act on them.
//!
//! `RealDisk` prefixes the paths in errors with its root directory, so that an operator can find the file.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

use thiserror::Error;

/// Why a disk operation failed.
#[derive(Debug, Error)]
pub enum DiskError {
    /// The path, or one of its parent directories, does not exist.
    #[error("{} does not exist", path.display())]
    NotFound {
        /// The requested path.
        path: PathBuf,
    },
    /// The path to be created already exists. It may not be durable yet.
    #[error("{} already exists", path.display())]
    AlreadyExists {
        /// The existing path.
        path: PathBuf,
    },
    /// The path escapes the root, or is not in canonical form.
    #[error("{path:?} is not a relative path of names separated by '/'")]
    InvalidPath {
        /// The path as it was given.
        path: String,
    },
    /// The volume is full, or the user's quota is exhausted.
    #[error("no space is left for {}", path.display())]
    NoSpace {
        /// The file that was being written, or the directory that was to get a new entry.
        path: PathBuf,
    },
    /// The file is longer than the caller's limit.
    #[error("{} has {len} bytes, more than the expected maximum of {max_len}", path.display())]
    TooLarge {
        /// The file.
        path: PathBuf,
        /// The file's length in bytes.
        len: u64,
        /// The caller's limit in bytes.
        max_len: u64,
    },
    /// The file ends before the end of the requested range.
    #[error("{} ends before byte {end}", path.display())]
    UnexpectedEnd {
        /// The file.
        path: PathBuf,
        /// The end of the requested range.
        end: u64,
    },
    /// The lock is already held, by this process or another.
    #[error("{} is locked by another process", path.display())]
    Locked {
        /// The lock file.
        path: PathBuf,
    },
    /// A sync failed. Unsynced data may be lost, and the volume accepts no more changes.
    #[error("failed to sync {} to disk; no further writes are made to this volume", path.display())]
    SyncFailed {
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        #[source]
        source: io::Error,
    },
    /// An earlier sync on this volume failed, so it accepts no more changes. Reads still work.
    #[error("{} was not changed: an earlier sync on this volume failed", path.display())]
    Poisoned {
        /// The file or directory that was to be changed.
        path: PathBuf,
    },
    /// The simulated process has been killed. A real disk never returns this.
    #[error("the simulated process is dead")]
    Killed,
    /// Any other error from the operating system.
    #[error("cannot {op} {}", path.display())]
    Io {
        /// The operation that failed.
        op: DiskOp,
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        #[source]
        source: io::Error,
    },
}

impl DiskError {
    /// Classifies the operating system's error for `op` on `path`.
    pub fn from_io(op: DiskOp, path: &Path, source: io::Error) -> Self {
        let path = path.to_path_buf();
        match source.kind() {
            io::ErrorKind::NotFound => Self::NotFound { path },
            io::ErrorKind::AlreadyExists => Self::AlreadyExists { path },
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Self::NoSpace { path },
            _ => Self::Io { op, path, source },
        }
    }
}

/// A kind of disk operation, as named in errors and counted by `FailpointDisk` for fault injection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum DiskOp {
    /// Creating a file.
    CreateNew,
    /// Opening a file for reading.
    OpenRead,
    /// Opening a file for in-place updates.
    OpenUpdate,
    /// Getting a file's length.
    Len,
    /// Reading from a file.
    ReadAt,
    /// Appending to a file.
    WriteAll,
    /// Writing into a file, at an offset.
    WriteAt,
    /// Truncating or extending a file.
    SetLen,
    /// Syncing a file.
    Sync,
    /// Renaming without replacing an existing file.
    RenameNoReplace,
    /// Renaming, replacing any existing file.
    RenameReplace,
    /// Syncing a directory.
    SyncDir,
    /// Listing a directory.
    List,
    /// Creating a directory.
    CreateDirAll,
    /// Removing a file.
    Remove,
    /// Checking whether a path exists.
    Exists,
    /// Taking a lock.
    Lock,
    /// Getting the free space.
    FreeSpace,
}

impl DiskOp {
    /// Whether the operation makes something durable.
    pub const fn is_sync(self) -> bool {
        matches!(self, Self::Sync | Self::SyncDir | Self::CreateDirAll)
    }

    /// Whether the operation changes the disk's state. This includes changes that become visible only after a crash,
    /// such as those of a sync.
    pub const fn is_change(self) -> bool {
        let is_change = matches!(
            self,
            Self::CreateNew
                | Self::WriteAll
                | Self::WriteAt
                | Self::SetLen
                | Self::RenameNoReplace
                | Self::RenameReplace
                | Self::Remove
        );
        is_change || self.is_sync()
    }
}

impl fmt::Display for DiskOp {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::CreateNew => "create",
            Self::OpenRead | Self::OpenUpdate => "open",
            Self::Len => "get the length of",
            Self::ReadAt => "read from",
            Self::WriteAll | Self::WriteAt => "write to",
            Self::SetLen => "set the length of",
            Self::Sync | Self::SyncDir => "sync",
            Self::RenameNoReplace | Self::RenameReplace => "rename",
            Self::List => "list",
            Self::CreateDirAll => "create the directory",
            Self::Remove => "remove",
            Self::Exists => "look for",
            Self::Lock => "lock",
            Self::FreeSpace => "get the free space of",
        })
    }
}

#[cfg(test)]
mod tests {
    use std::error::Error as _;

    use super::*;

    #[test]
    fn an_error_message_does_not_repeat_its_source() {
        let error = DiskError::from_io(DiskOp::WriteAll, Path::new("packs/a"), io::Error::other("the cable is out"));
        assert_eq!(error.to_string(), "cannot write to packs/a");
        assert_eq!(error.source().unwrap().to_string(), "the cable is out");
    }

    #[test]
    fn a_full_quota_is_a_full_disk() {
        let full = io::Error::from(io::ErrorKind::QuotaExceeded);
        let error = DiskError::from_io(DiskOp::WriteAll, Path::new("packs/a"), full);
        assert!(matches!(error, DiskError::NoSpace { .. }));
    }
}
