//! Keeps a files source from releasing the locks of a SQLite capture in the same process.
//!
//! Closing any descriptor of a file drops all POSIX locks that the process holds on it. While a database is being read,
//! descriptors of its files are therefore parked here instead of closed.

use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};

static LOCKED: Mutex<Locked> = Mutex::new(Locked { paths: Vec::new(), parked: Vec::new() });

struct Locked {
    /// Once for each guard.
    paths: Vec<PathBuf>,
    parked: Vec<OwnedFd>,
}

impl Locked {
    fn get() -> MutexGuard<'static, Self> {
        LOCKED.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn covers(paths: &[PathBuf], file: &OwnedFd) -> bool {
        let is_file = |path: &PathBuf| {
            let identities = path.metadata().ok().zip(rustix::fs::fstat(file).ok());
            identities.is_some_and(|(named, open)| (named.dev(), named.ino()) == (open.st_dev, open.st_ino))
        };
        paths.iter().any(is_file)
    }
}

/// Declares that this process may hold locks on some files, until it is dropped.
pub struct LockGuard(Vec<PathBuf>);

impl LockGuard {
    /// Starts guarding these paths.
    pub fn new(paths: Vec<PathBuf>) -> Self {
        Locked::get().paths.extend(paths.iter().cloned());
        Self(paths)
    }
}

impl Drop for LockGuard {
    fn drop(&mut self) {
        let Locked { paths, parked } = &mut *Locked::get();
        for own in &self.0 {
            if let Some(at) = paths.iter().position(|path| path == own) {
                paths.swap_remove(at);
            }
        }
        parked.retain(|file| Locked::covers(paths, file));
    }
}

/// Closes a file, now or once no lock depends on it.
pub fn close(file: OwnedFd) {
    let mut locked = Locked::get();
    if Locked::covers(&locked.paths, &file) {
        locked.parked.push(file);
    } else {
        drop(file);
    }
}
