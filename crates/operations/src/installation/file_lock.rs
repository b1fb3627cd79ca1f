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

/// The timeout for a shared lock. Writers usually hold the lock for milliseconds.
const SHARED_TIMEOUT: Duration = Duration::from_secs(10);

/// The timeout for an exclusive lock. Writers may queue, and rebuilding a member is slow.
const EXCLUSIVE_TIMEOUT: Duration = Duration::from_mins(1);

/// The pause between two attempts.
pub const RETRY_INTERVAL: Duration = Duration::from_millis(5);

/// An upper bound on the length of a process id.
const HOLDER_BYTES_MAX: u64 = 16;

/// A lock that is held until it is dropped.
#[derive(Debug)]
pub struct FileLock {
    file: File,
    /// Whether the file names this process.
    is_named: bool,
}

impl FileLock {
    /// Wraps a file that the caller has locked.
    pub const fn of(file: File) -> Self {
        Self { file, is_named: false }
    }

    /// Locks the safety copies for a partial restore or an undo, so that a running restore is not mistaken for a
    /// crashed one.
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

/// The resource that a lock protects.
pub struct LockedResource {
    /// Its name in error messages.
    pub name: &'static str,
}

/// Waits without a timeout for a short-lived exclusive lock.
pub fn wait_for(path: &Path) -> Result<FileLock, Failure> {
    let file = open(path)?;
    file.lock().attempt(|| format!("can't lock {}", path.display()))?;
    Ok(FileLock::of(file))
}

/// Takes an exclusive lock, with a timeout.
pub fn exclusive(path: &Path, what: &LockedResource, clock: &dyn Clock) -> Result<FileLock, Failure> {
    let file = open(path)?;
    lock_with_timeout(EXCLUSIVE_TIMEOUT, &file, path, what, clock, File::try_lock)?;
    // The process id is only a diagnostic, so a failed write is harmless.
    file.set_len(0).and_then(|()| file.write_all_at(std::process::id().to_string().as_bytes(), 0)).ok();
    Ok(FileLock { file, is_named: true })
}

/// Takes a shared lock, with a timeout. Returns `None` if the lock file is missing and its directory is read-only.
pub fn shared(path: &Path, what: &LockedResource, clock: &dyn Clock) -> Result<Option<FileLock>, Failure> {
    let Some(file) = open_to_share(path)? else { return Ok(None) };
    lock_with_timeout(SHARED_TIMEOUT, &file, path, what, clock, File::try_lock_shared)?;
    Ok(Some(FileLock::of(file)))
}

/// Opens or creates a file for a shared lock. Returns `None` if it is missing and its directory is read-only.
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

/// Retries a lock until it succeeds or the timeout expires.
fn lock_with_timeout(
    timeout: Duration,
    file: &File,
    path: &Path,
    what: &LockedResource,
    clock: &dyn Clock,
    attempt: impl Fn(&File) -> Result<(), TryLockError>,
) -> Result<(), Failure> {
    let began = clock.monotonic();
    loop {
        match attempt(file) {
            Ok(()) => return Ok(()),
            Err(TryLockError::Error(error)) => return Err(error).attempt(|| format!("can't lock {}", path.display())),
            Err(TryLockError::WouldBlock) if clock.monotonic().since(began) >= timeout => {
                let (name, waited) = (what.name, timeout.as_secs());
                let by = holder(path).map_or_else(|| "another process".to_owned(), |id| format!("process {id}"));
                let message = format!("{name} is still locked after {waited} seconds: {by} holds it");
                return Err(Failure::new(Code::Busy, message));
            }
            Err(TryLockError::WouldBlock) => std::thread::park_timeout(RETRY_INTERVAL),
        }
    }
}

/// The process id in a lock file, if that process exists.
fn holder(path: &Path) -> Option<u32> {
    let mut text = String::new();
    File::open(path).ok()?.take(HOLDER_BYTES_MAX).read_to_string(&mut text).ok()?;
    let id: u32 = text.parse().ok()?;
    Path::new("/proc").join(id.to_string()).exists().then_some(id)
}

/// Opens or creates a lock file, without locking it.
pub fn open(path: &Path) -> Result<File, Failure> {
    let opened = OpenOptions::new().create(true).truncate(false).write(true).mode(0o600).open(path);
    let file = opened.attempt(|| format!("can't open the lock {}", path.display()))?;
    inherit_owner(&file, path);
    Ok(file)
}

/// Gives a file that root has opened to the owner of its directory, who would otherwise be shut out.
pub(crate) fn inherit_owner(file: &File, path: &Path) {
    if let Some(parent) = path.parent().and_then(|parent| parent.metadata().ok()).filter(|_| geteuid().is_root()) {
        fchown(file, Some(parent.uid()), Some(parent.gid())).ok();
    }
}
