//! Locks between processes that work on one room. All of them end with their process, however that ends.
//!
//! Owns who waits for whom, and for how long: a lock that is held for moments is waited for, up to a deadline, and then
//! the process that holds it is named. Whoever has such a lock for itself writes its number into the lock's file; that
//! is a hint for people and nothing else, and a number that no process has any more is not shown.

use std::fs::{File, OpenOptions, TryLockError};
use std::io::{ErrorKind, Read as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _, fchown};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::process::geteuid;
use strongroom_agent::daemon::LOCK as AGENT_LOCK;
use strongroom_backup::capture::SpillArea;
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_platform::clock::Clock;

use super::daemons::{AGENT, MEMBER};
use super::{Room, paths};
use crate::failure::{Attempt as _, Failure};

/// How long readers wait: openings to be written take milliseconds.
const READING_WAITS_MAX: Duration = Duration::from_secs(10);
/// How long writers wait: some of them may queue, and building a member anew takes a while.
const WRITING_WAITS_MAX: Duration = Duration::from_mins(1);
/// The pause between two attempts.
const ATTEMPT_EVERY: Duration = Duration::from_millis(5);
/// The number of a process has fewer digits.
const HOLDER_BYTES_MAX: u64 = 16;

/// A lock that is held until it is dropped.
#[derive(Debug)]
pub(crate) struct Held {
    file: File,
    /// Whether the file names this process.
    is_named: bool,
}

impl Held {
    const fn of(file: File) -> Self {
        Self { file, is_named: false }
    }

    /// The lock of restores of classes and records, and their undos, whose safety copies lie beside this file: a run that is
    /// alive must not be taken for one that died.
    pub(crate) fn restores(lock: &Path) -> Result<Self, Failure> {
        let file = open(lock)?;
        match file.try_lock() {
            Ok(()) => Ok(Self::of(file)),
            Err(TryLockError::WouldBlock) => {
                Err(Failure::new(Code::Busy, "another partial restore is in progress on this host"))
            }
            Err(TryLockError::Error(error)) => Err(error).attempt(|| "can't lock the safety copies"),
        }
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        if self.is_named {
            self.file.set_len(0).ok();
        }
    }
}

/// What a lock protects that processes wait for.
pub(crate) struct Shared {
    /// What it is, in a sentence.
    pub(crate) name: &'static str,
}

/// The lock of the coordinator member.
pub(super) const COORDINATOR: Shared = Shared { name: "the room's coordinator" };

impl Room {
    /// The lock of one source: one backup, or comparison, at a time.
    pub(crate) fn lock_source(&self, source: SourceId, name: &str) -> Result<Held, Failure> {
        let dir = self.agent_dir(source);
        self.disk().create_dir_all(&dir).attempt(|| format!("can't use the state of {name}"))?;
        let file = open(&self.root().join(dir).join("lock"))?;
        match file.try_lock() {
            Ok(()) => Ok(Held::of(file)),
            Err(TryLockError::WouldBlock) => {
                Err(Failure::new(Code::Busy, format!("another run is in progress for the source {name}")))
            }
            Err(TryLockError::Error(error)) => Err(error).attempt(|| format!("can't lock the source {name}")),
        }
    }

    /// The right to write into the depot, which any number of runs may have at once. Whoever is alone first removes what
    /// a run left behind that died.
    pub(crate) fn lock_depot(&self) -> Result<Held, Failure> {
        self.share("state/depot.lock", || {
            let removed = self.backend().recover().attempt(|| "can't clean up the depot")?;
            if removed > 0 {
                tracing::info!(removed, "unfinished files of an earlier run removed from the depot");
            }
            Ok(())
        })
    }

    /// The depot's lock for this process alone, if nobody writes. Backups wait until it is dropped.
    pub(super) fn try_lock_depot_alone(&self) -> Option<Held> {
        open(&self.root().join("state/depot.lock")).ok().filter(|file| file.try_lock().is_ok()).map(Held::of)
    }

    /// Creates the readers' lock file, because readers write nothing.
    pub(super) fn create_readers_lock(&self) -> Result<(), Failure> {
        open(&self.root().join(paths::READERS_LOCK)).map(drop)
    }

    /// Keeps garbage collection from deleting anything. `None` if nothing has been collected in this room yet.
    pub(super) fn begin_read(&self) -> Option<Held> {
        File::open(self.root().join(paths::READERS_LOCK)).ok().filter(|file| file.lock_shared().is_ok()).map(Held::of)
    }

    /// Whether any process reads snapshots.
    pub(super) fn has_readers(&self) -> bool {
        File::open(self.root().join(paths::READERS_LOCK)).is_ok_and(|file| file.try_lock().is_err())
    }

    /// The right to use the spool, in the same way.
    pub(crate) fn lock_spool(&self) -> Result<Held, Failure> {
        self.share("state/spool.lock", || {
            SpillArea::remove_strays(self.disk().as_ref(), paths::SPOOL).attempt(|| "can't clean up the spool")
        })
    }

    fn share(&self, lock: &str, clean: impl FnOnce() -> Result<(), Failure>) -> Result<Held, Failure> {
        let what = || format!("can't lock {lock}");
        let file = open(&self.root().join(lock))?;
        if file.try_lock().is_ok() {
            clean()?;
            file.unlock().attempt(what)?;
        }
        file.lock_shared().attempt(what)?;
        Ok(Held::of(file))
    }
}

/// Whether a room's daemons are running.
pub(crate) fn is_up(root: &Path) -> bool {
    exclude_up(root).is_err_and(|failure| failure.code() == Code::Busy)
}

/// Keeps `up` from starting in a room, and fails if it is running. `None` on a read-only volume that lacks the lock file.
pub(super) fn exclude_up(root: &Path) -> Result<Option<Held>, Failure> {
    let file = open_to_share(&root.join(paths::UP_LOCK))?;
    if file.as_ref().is_some_and(is_taken) || has_daemon(root) {
        let failure = Failure::new(Code::Busy, format!("`strongroom up` is starting in the room {}", root.display()));
        return Err(failure.advise("Run the command again: it will use the room's daemons."));
    }
    Ok(file.map(Held::of))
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
pub(crate) fn take_for_up(root: &Path, clock: &dyn Clock, on_wait: impl FnOnce()) -> Result<Held, Failure> {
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
            Err(TryLockError::WouldBlock) => std::thread::park_timeout(ATTEMPT_EVERY),
        }
        if let Some(on_wait) = on_wait.take_if(|_| clock.monotonic().since(began) > Duration::from_secs(1)) {
            on_wait();
        }
    }
    // A command may keep the member open after it has closed the room.
    drop(alone(&root.join(paths::MEMBER_LOCK), &COORDINATOR, clock)?);
    Ok(Held::of(file))
}

/// Waits for a lock whose holders keep it for moments only.
pub(crate) fn wait_for(path: &Path) -> Result<Held, Failure> {
    let file = open(path)?;
    file.lock().attempt(|| format!("can't lock {}", path.display()))?;
    Ok(Held::of(file))
}

/// Takes a lock for this process alone.
pub(crate) fn alone(path: &Path, what: &Shared, clock: &dyn Clock) -> Result<Held, Failure> {
    let file = open(path)?;
    attempt_until(WRITING_WAITS_MAX, &file, path, what, clock, File::try_lock)?;
    // Only people read it: nothing is lost with it.
    file.set_len(0).and_then(|()| file.write_all_at(std::process::id().to_string().as_bytes(), 0)).ok();
    Ok(Held { file, is_named: true })
}

/// Takes a share of a lock, for those who only read; nothing where it can't be made, since nobody can write there.
pub(crate) fn shared(path: &Path, what: &Shared, clock: &dyn Clock) -> Result<Option<Held>, Failure> {
    let Some(file) = open_to_share(path)? else { return Ok(None) };
    attempt_until(READING_WAITS_MAX, &file, path, what, clock, File::try_lock_shared)?;
    Ok(Some(Held::of(file)))
}

fn open_to_share(path: &Path) -> Result<Option<File>, Failure> {
    match File::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => match open(path) {
            Err(failure) if is_read_only(&failure) => Ok(None),
            created => created.map(Some),
        },
        opened => opened.map(Some).attempt(|| format!("can't open the lock {}", path.display())),
    }
}

/// Whether something failed because nothing can be written there.
pub(crate) fn is_read_only(failure: &Failure) -> bool {
    let mut next: Option<&(dyn std::error::Error + 'static)> = Some(failure);
    while let Some(error) = next {
        let kind = error.downcast_ref::<std::io::Error>().map(std::io::Error::kind);
        if matches!(kind, Some(ErrorKind::ReadOnlyFilesystem | ErrorKind::PermissionDenied)) {
            return true;
        }
        next = error.source();
    }
    false
}

/// Attempts to lock until it succeeds, or patience ends.
fn attempt_until(
    patience: Duration,
    file: &File,
    path: &Path,
    what: &Shared,
    clock: &dyn Clock,
    attempt: impl Fn(&File) -> Result<(), TryLockError>,
) -> Result<(), Failure> {
    let began = clock.monotonic();
    loop {
        match attempt(file) {
            Ok(()) => return Ok(()),
            Err(TryLockError::Error(error)) => return Err(error).attempt(|| format!("can't lock {}", path.display())),
            Err(TryLockError::WouldBlock) if clock.monotonic().since(began) >= patience => {
                let (name, waited) = (what.name, patience.as_secs());
                let by = holder(path).map_or_else(|| "another process".to_owned(), |id| format!("process {id}"));
                let told = format!("{name} is still locked after {waited} seconds: {by} holds it");
                return Err(Failure::new(Code::Busy, told));
            }
            Err(TryLockError::WouldBlock) => std::thread::park_timeout(ATTEMPT_EVERY),
        }
    }
}

/// The process that says that it holds a lock, if there is such a process.
fn holder(path: &Path) -> Option<u32> {
    let mut text = String::new();
    File::open(path).ok()?.take(HOLDER_BYTES_MAX).read_to_string(&mut text).ok()?;
    let id: u32 = text.parse().ok()?;
    Path::new("/proc").join(id.to_string()).exists().then_some(id)
}

fn open(path: &Path) -> Result<File, Failure> {
    let opened = OpenOptions::new().create(true).truncate(false).write(true).mode(0o600).open(path);
    let file = opened.attempt(|| format!("can't open the lock {}", path.display()))?;
    // A lock that root creates must not shut out the room's owner.
    if let Some(parent) = path.parent().and_then(|parent| parent.metadata().ok()).filter(|_| geteuid().is_root()) {
        fchown(&file, Some(parent.uid()), Some(parent.gid())).ok();
    }
    Ok(file)
}
