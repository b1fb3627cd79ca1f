//! File locks between the processes of a host. A lock ends with its process.

use std::fs::{File, OpenOptions, TryLockError};
use std::io::{ErrorKind, Read as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _, fchown};
use std::path::Path;
use std::time::Duration;

use rustix::process::geteuid;
use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_platform::clock::Clock;

/// How long readers wait: openings to be written take milliseconds.
const READING_WAITS_MAX: Duration = Duration::from_secs(10);

/// How long writers wait: some of them may queue, and building a member anew takes a while.
const WRITING_WAITS_MAX: Duration = Duration::from_mins(1);

/// The pause between two attempts.
pub const ATTEMPT_EVERY: Duration = Duration::from_millis(5);

/// The number of a process has fewer digits.
const HOLDER_BYTES_MAX: u64 = 16;

/// A lock that is held until it is dropped.
#[derive(Debug)]
pub struct FileLock {
    file: File,
    /// Whether the file names this process.
    is_named: bool,
}

impl FileLock {
    pub const fn of(file: File) -> Self {
        Self { file, is_named: false }
    }

    /// The lock of restores of classes and records, and their undos, whose safety copies lie beside this file: a run that is
    /// alive must not be taken for one that died.
    pub fn restores(lock: &Path) -> Result<Self, Failure> {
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

impl Drop for FileLock {
    fn drop(&mut self) {
        if self.is_named {
            self.file.set_len(0).ok();
        }
    }
}

/// What a lock protects that processes wait for.
pub struct Shared {
    /// What it is, in a sentence.
    pub name: &'static str,
}

/// Waits for a lock whose holders keep it for moments only.
pub fn wait_for(path: &Path) -> Result<FileLock, Failure> {
    let file = open(path)?;
    file.lock().attempt(|| format!("can't lock {}", path.display()))?;
    Ok(FileLock::of(file))
}

/// Takes a lock for this process alone.
pub fn alone(path: &Path, what: &Shared, clock: &dyn Clock) -> Result<FileLock, Failure> {
    let file = open(path)?;
    attempt_until(WRITING_WAITS_MAX, &file, path, what, clock, File::try_lock)?;
    // Only people read it: nothing is lost with it.
    file.set_len(0).and_then(|()| file.write_all_at(std::process::id().to_string().as_bytes(), 0)).ok();
    Ok(FileLock { file, is_named: true })
}

/// Takes a share of a lock, for those who only read; nothing where it can't be made, since nobody can write there.
pub fn shared(path: &Path, what: &Shared, clock: &dyn Clock) -> Result<Option<FileLock>, Failure> {
    let Some(file) = open_to_share(path)? else { return Ok(None) };
    attempt_until(READING_WAITS_MAX, &file, path, what, clock, File::try_lock_shared)?;
    Ok(Some(FileLock::of(file)))
}

pub fn open_to_share(path: &Path) -> Result<Option<File>, Failure> {
    match File::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => match open(path) {
            Err(failure) if is_read_only(&failure) => Ok(None),
            created => created.map(Some),
        },
        opened => opened.map(Some).attempt(|| format!("can't open the lock {}", path.display())),
    }
}

/// Whether something failed because nothing can be written there.
pub fn is_read_only(failure: &Failure) -> bool {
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

pub fn open(path: &Path) -> Result<File, Failure> {
    let opened = OpenOptions::new().create(true).truncate(false).write(true).mode(0o600).open(path);
    let file = opened.attempt(|| format!("can't open the lock {}", path.display()))?;
    // A lock that root creates must not shut out the room's owner.
    if let Some(parent) = path.parent().and_then(|parent| parent.metadata().ok()).filter(|_| geteuid().is_root()) {
        fchown(&file, Some(parent.uid()), Some(parent.gid())).ok();
    }
    Ok(file)
}
