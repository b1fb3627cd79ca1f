//! Locks between processes that work on one room. All of them end with their process, however that ends.
//!
//! A process waits for short-lived locks up to a timeout, and then reports the holder. An exclusive holder writes its
//! process id into the lock file. The id is only a diagnostic, and is not shown if that process has exited.

use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};
use std::time::Duration;

use strongroom_agent::daemon::LOCK as AGENT_LOCK;
use strongroom_backup::snapshot::spill::SpillArea;
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::installation::file_lock::{
    FileLock, LockedResource, RETRY_INTERVAL, exclusive, open, open_to_share,
};
use strongroom_platform::clock::Clock;

use super::Room;
use super::daemons::{AGENT, MEMBER};
use crate::layout::paths;

/// The lock of the coordinator member.
pub(super) const COORDINATOR: LockedResource = LockedResource { name: "the room's coordinator" };

impl Room {
    /// The lock of one source: one backup, or comparison, at a time.
    pub(crate) fn lock_source(&self, source: SourceId, name: &str) -> Result<FileLock, Failure> {
        let dir = self.agent_dir(source);
        self.disk().create_dir_all(&dir).attempt(|| format!("can't use the state of {name}"))?;
        let file = open(&self.root().join(dir).join("lock"))?;
        match file.try_lock() {
            Ok(()) => Ok(FileLock::of(file)),
            Err(TryLockError::WouldBlock) => {
                Err(Failure::new(Code::Busy, format!("another run is in progress for the source {name}")))
            }
            Err(TryLockError::Error(error)) => Err(error).attempt(|| format!("can't lock the source {name}")),
        }
    }

    /// Takes the shared lock for writing to the depot. If there is no other writer, first cleans up after crashed runs.
    pub(crate) fn lock_depot(&self) -> Result<FileLock, Failure> {
        self.require_own_depot()?;
        self.share("state/depot.lock", || {
            let removed = self.backend().recover().attempt(|| "can't clean up the depot")?;
            if removed > 0 {
                tracing::info!(removed, "unfinished files of an earlier run removed from the depot");
            }
            Ok(())
        })
    }

    /// Locks the depot exclusively, unless it has a writer. Backups wait until the lock is dropped.
    pub(super) fn try_lock_depot_exclusive(&self) -> Option<FileLock> {
        open(&self.root().join("state/depot.lock")).ok().filter(|file| file.try_lock().is_ok()).map(FileLock::of)
    }

    /// Creates the readers' lock file, because readers write nothing.
    pub(super) fn create_readers_lock(&self) -> Result<(), Failure> {
        open(&self.root().join(paths::READERS_LOCK)).map(drop)
    }

    /// Keeps garbage collection from deleting anything. `None` if nothing has been collected in this room yet.
    pub(super) fn begin_read(&self) -> Option<FileLock> {
        File::open(self.root().join(paths::READERS_LOCK))
            .ok()
            .filter(|file| file.lock_shared().is_ok())
            .map(FileLock::of)
    }

    /// Whether any process reads snapshots.
    pub(super) fn has_readers(&self) -> bool {
        File::open(self.root().join(paths::READERS_LOCK)).is_ok_and(|file| file.try_lock().is_err())
    }

    /// Takes the spool's shared lock, with the same clean-up.
    pub(crate) fn lock_spool(&self) -> Result<FileLock, Failure> {
        self.share("state/spool.lock", || {
            SpillArea::remove_strays(self.disk().as_ref(), paths::SPOOL).attempt(|| "can't clean up the spool")
        })
    }

    fn share(&self, lock: &str, clean: impl FnOnce() -> Result<(), Failure>) -> Result<FileLock, Failure> {
        let what = || format!("can't lock {lock}");
        let file = open(&self.root().join(lock))?;
        if file.try_lock().is_ok() {
            clean()?;
            file.unlock().attempt(what)?;
        }
        file.lock_shared().attempt(what)?;
        Ok(FileLock::of(file))
    }
}

/// Whether a room's daemons are running.
pub fn is_up(root: &Path) -> bool {
    exclude_up(root).is_err_and(|failure| failure.code() == Code::Busy)
}

/// Keeps `up` from starting in a room, and fails if it is running. `None` on a read-only volume that lacks the lock file.
pub(crate) fn exclude_up(root: &Path) -> Result<Option<FileLock>, Failure> {
    let file = open_to_share(&root.join(paths::UP_LOCK))?;
    if file.as_ref().is_some_and(is_taken) || has_daemon(root) {
        let failure = Failure::new(Code::Busy, format!("`strongroom up` is starting in the room {}", root.display()));
        return Err(failure.advise("Run the command again: it will use the room's daemons."));
    }
    Ok(file.map(FileLock::of))
}

/// Whether a daemon holds its own lock. That shows an `up` of release 0.1.0, and daemons that were started one by one.
fn has_daemon(root: &Path) -> bool {
    if !root.join(AGENT).exists() {
        return false;
    }
    let is_held = |path: PathBuf| File::open(path).is_ok_and(|file| is_taken(&file));
    // A command holds the member's own lock too, but only while it has the room's lock of the member.
    let no_command = File::open(root.join(paths::MEMBER_LOCK)).ok().filter(|file| file.try_lock_shared().is_ok());
    is_held(root.join(AGENT).join(AGENT_LOCK))
        || (no_command.is_some() && is_held(root.join(MEMBER).join("member.lock")))
}

/// Whether another process has locked a file exclusively. If not, the file is now locked shared.
fn is_taken(file: &File) -> bool {
    matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock))
}

/// Takes a room for `up`, once the commands that host it themselves have ended. `on_wait` is called if there are any.
pub(crate) fn take_for_up(root: &Path, clock: &dyn Clock, on_wait: impl FnOnce()) -> Result<FileLock, Failure> {
    let (file, mut on_wait) = (open(&root.join(paths::UP_LOCK))?, Some(on_wait));
    let began = clock.monotonic();
    loop {
        if is_up(root) {
            let what = format!("`strongroom up` is already running in the room {}", root.display());
            return Err(Failure::new(Code::Busy, what).advise("Use it as it is, or stop it first."));
        }
        match file.try_lock() {
            Ok(()) => break,
            Err(TryLockError::Error(error)) => return Err(error).attempt(|| "can't lock the room"),
            Err(TryLockError::WouldBlock) => std::thread::park_timeout(RETRY_INTERVAL),
        }
        if let Some(on_wait) = on_wait.take_if(|_| clock.monotonic().since(began) > Duration::from_secs(1)) {
            on_wait();
        }
    }
    // A command may keep the member open after it has closed the room.
    drop(exclusive(&root.join(paths::MEMBER_LOCK), &COORDINATOR, clock)?);
    Ok(FileLock::of(file))
}
