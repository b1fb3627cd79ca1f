//! A wrapper around any disk that injects a fault at the N-th operation.
//!
//! Run a scenario once without a fault to count its operations, then once for each operation with the fault injected
//! there. This covers every point at which the disk can fail, without having to name them.
//!
//! ```
//! use std::sync::Arc;
//! use strongroom_platform::disk::failpoint::{FailpointDisk, Fault};
//! use strongroom_platform::disk::{Disk, DiskError, SimDisk, durable_write};
//!
//! let scenario = |disk: &Arc<dyn Disk>| durable_write(disk, "head", b"new");
//! let counting = Arc::new(FailpointDisk::counting(Arc::new(SimDisk::from_seed(1))));
//! let disk: Arc<dyn Disk> = counting.clone();
//! scenario(&disk)?;
//! for at in 0..counting.log().len() {
//!     let sim = SimDisk::from_seed(at as u64);
//!     let disk: Arc<dyn Disk> = Arc::new(FailpointDisk::failing(Arc::new(sim.clone()), at, Fault::Kill));
//!     assert!(scenario(&disk).is_err());
//!     sim.crash();
//!     // Check the scenario's guarantees on `sim` here.
//! }
//! # Ok::<(), DiskError>(())
//! ```
//!
//! A failed sync poisons this disk as it would a real one, and makes nothing durable. A failed write has no effect or a
//! partial effect, and the caller must handle both.

use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustix::io::Errno;

use super::poison::Poison;
use super::{DirEntry, Disk, DiskError, DiskFile, DiskLock, DiskOp, DiskRead, DiskUpdate};

/// The fault to inject.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// The operation fails with an I/O error and has no effect. If the operation is a sync, the disk also rejects all
    /// later changes.
    Eio,
    /// The next operation that needs space fails with [`DiskError::NoSpace`] and has no effect.
    NoSpace,
    /// The next write stores half of its bytes, then fails with an I/O error.
    TornWrite,
    /// The next sync fails, after which the disk rejects all changes.
    SyncFails,
    /// The process dies: this operation and all later ones have no effect and return [`DiskError::Killed`].
    Kill,
}

impl Fault {
    /// Whether the fault applies to this kind of operation. If not, the fault waits for the next applicable operation.
    pub const fn strikes(self, op: DiskOp) -> bool {
        match self {
            Self::Eio | Self::Kill => true,
            Self::NoSpace => op.is_change() && !matches!(op, DiskOp::Sync | DiskOp::SyncDir | DiskOp::Remove),
            Self::TornWrite => matches!(op, DiskOp::WriteAll | DiskOp::WriteAt),
            Self::SyncFails => op.is_sync(),
        }
    }
}

/// One logged disk operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoggedOp {
    /// The kind of operation.
    pub op: DiskOp,
    /// The file or directory. For a rename, the old path.
    pub path: String,
}

/// A disk that counts its operations and can fail at one of them.
pub struct FailpointDisk {
    inner: Arc<dyn Disk>,
    injector: Injector,
}

impl FailpointDisk {
    /// Creates a disk that counts operations and never fails.
    pub fn counting(inner: Arc<dyn Disk>) -> Self {
        Self { inner, injector: Injector::default() }
    }

    /// Creates a disk that injects `fault` once: at operation number `at`, counted from zero, or at the first later
    /// operation to which the fault applies.
    pub fn failing(inner: Arc<dyn Disk>, at: usize, fault: Fault) -> Self {
        let disk = Self::counting(inner);
        disk.injector.journal().armed = Some((at, fault));
        disk
    }

    /// The operations so far, in order, including failed ones.
    pub fn log(&self) -> Vec<LoggedOp> {
        self.injector.journal().log.clone()
    }

    /// Whether the fault has been injected.
    pub fn has_struck(&self) -> bool {
        self.injector.journal().injected
    }
}

impl Disk for FailpointDisk {
    fn create_new(&self, path: &str) -> Result<Box<dyn DiskFile>, DiskError> {
        self.injector.pass(DiskOp::CreateNew, path)?;
        let inner = self.inner.create_new(path)?;
        Ok(Box::new(CountedFile { inner, path: path.to_owned(), injector: self.injector.clone() }))
    }

    fn open_read(&self, path: &str) -> Result<Box<dyn DiskRead>, DiskError> {
        self.injector.pass(DiskOp::OpenRead, path)?;
        let inner = self.inner.open_read(path)?;
        Ok(Box::new(CountedFile { inner, path: path.to_owned(), injector: self.injector.clone() }))
    }

    fn open_update(&self, path: &str) -> Result<Box<dyn DiskUpdate>, DiskError> {
        self.injector.pass(DiskOp::OpenUpdate, path)?;
        let inner = self.inner.open_update(path)?;
        Ok(Box::new(CountedFile { inner, path: path.to_owned(), injector: self.injector.clone() }))
    }

    fn rename_no_replace(&self, from: &str, to: &str) -> Result<(), DiskError> {
        self.injector.pass(DiskOp::RenameNoReplace, from)?;
        self.inner.rename_no_replace(from, to)
    }

    fn rename_replace(&self, from: &str, to: &str) -> Result<(), DiskError> {
        self.injector.pass(DiskOp::RenameReplace, from)?;
        self.inner.rename_replace(from, to)
    }

    fn sync_dir(&self, dir: &str) -> Result<(), DiskError> {
        self.injector.pass(DiskOp::SyncDir, dir)?;
        self.inner.sync_dir(dir)
    }

    fn list(&self, dir: &str) -> Result<Vec<DirEntry>, DiskError> {
        self.injector.pass(DiskOp::List, dir)?;
        self.inner.list(dir)
    }

    fn create_dir_all(&self, dir: &str) -> Result<(), DiskError> {
        self.injector.pass(DiskOp::CreateDirAll, dir)?;
        self.inner.create_dir_all(dir)
    }

    fn remove(&self, path: &str) -> Result<(), DiskError> {
        self.injector.pass(DiskOp::Remove, path)?;
        self.inner.remove(path)
    }

    fn exists(&self, path: &str) -> Result<bool, DiskError> {
        self.injector.pass(DiskOp::Exists, path)?;
        self.inner.exists(path)
    }

    fn lock(&self, path: &str) -> Result<DiskLock, DiskError> {
        self.injector.pass(DiskOp::Lock, path)?;
        self.inner.lock(path)
    }

    fn free_space(&self) -> Result<u64, DiskError> {
        self.injector.pass(DiskOp::FreeSpace, "")?;
        self.inner.free_space()
    }
}

/// An open file whose operations are counted.
struct CountedFile<F: ?Sized> {
    path: String,
    injector: Injector,
    inner: Box<F>,
}

impl DiskFile for CountedFile<dyn DiskFile> {
    fn write_all(&mut self, bytes: &[u8]) -> Result<(), DiskError> {
        match self.injector.next_fault(DiskOp::WriteAll, &self.path)? {
            Some(Fault::TornWrite) => {
                let (half, _) = bytes.split_at(bytes.len() / 2);
                self.inner.write_all(half)?;
                Err(eio(DiskOp::WriteAll, &self.path))
            }
            Some(fault) => Err(self.injector.error(fault, DiskOp::WriteAll, &self.path)),
            None => self.inner.write_all(bytes),
        }
    }

    fn sync(&mut self) -> Result<(), DiskError> {
        self.injector.pass(DiskOp::Sync, &self.path)?;
        self.inner.sync()
    }
}

impl<F: DiskRead + ?Sized> DiskRead for CountedFile<F> {
    fn len(&self) -> Result<u64, DiskError> {
        self.injector.pass(DiskOp::Len, &self.path)?;
        self.inner.len()
    }

    fn read_at(&self, offset: u64, bytes: &mut [u8]) -> Result<(), DiskError> {
        self.injector.pass(DiskOp::ReadAt, &self.path)?;
        self.inner.read_at(offset, bytes)
    }
}

impl DiskUpdate for CountedFile<dyn DiskUpdate> {
    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        match self.injector.next_fault(DiskOp::WriteAt, &self.path)? {
            Some(Fault::TornWrite) => {
                let (half, _) = bytes.split_at(bytes.len() / 2);
                self.inner.write_at(offset, half)?;
                Err(eio(DiskOp::WriteAt, &self.path))
            }
            Some(fault) => Err(self.injector.error(fault, DiskOp::WriteAt, &self.path)),
            None => self.inner.write_at(offset, bytes),
        }
    }

    fn set_len(&self, len: u64) -> Result<(), DiskError> {
        self.injector.pass(DiskOp::SetLen, &self.path)?;
        self.inner.set_len(len)
    }

    fn sync_data(&self) -> Result<(), DiskError> {
        self.injector.pass(DiskOp::Sync, &self.path)?;
        self.inner.sync_data()
    }
}

/// Logs the operations of a disk and its open files in one sequence, and decides which operation fails.
#[derive(Debug, Clone, Default)]
struct Injector {
    journal: Arc<Mutex<Journal>>,
    poison: Poison,
}

#[derive(Debug, Default)]
struct Journal {
    log: Vec<LoggedOp>,
    armed: Option<(usize, Fault)>,
    injected: bool,
    is_dead: bool,
}

impl Injector {
    /// Counts an operation, and returns an error if it is to fail.
    fn pass(&self, op: DiskOp, path: &str) -> Result<(), DiskError> {
        match self.next_fault(op, path)? {
            Some(fault) => Err(self.error(fault, op, path)),
            None => Ok(()),
        }
    }

    /// Counts an operation, and returns the fault to inject into it, if any.
    fn next_fault(&self, op: DiskOp, path: &str) -> Result<Option<Fault>, DiskError> {
        let mut journal = self.journal();
        let number = journal.log.len();
        journal.log.push(LoggedOp { op, path: path.to_owned() });
        if journal.is_dead {
            return Err(DiskError::Killed);
        }
        if op.is_change() {
            self.poison.check(Path::new(path))?;
        }
        let injected = journal.armed.filter(|(at, fault)| number >= *at && fault.strikes(op)).map(|(_, fault)| fault);
        if let Some(fault) = injected {
            journal.armed = None;
            journal.injected = true;
            journal.is_dead = fault == Fault::Kill;
        }
        Ok(injected)
    }

    fn error(&self, fault: Fault, op: DiskOp, path: &str) -> DiskError {
        match fault {
            Fault::Kill => DiskError::Killed,
            Fault::NoSpace => DiskError::NoSpace { path: path.into() },
            Fault::Eio | Fault::SyncFails if op.is_sync() => {
                self.poison.record_failure(Path::new(path), Errno::IO.into())
            }
            Fault::Eio | Fault::SyncFails | Fault::TornWrite => eio(op, path),
        }
    }

    fn journal(&self) -> MutexGuard<'_, Journal> {
        self.journal.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn eio(op: DiskOp, path: &str) -> DiskError {
    DiskError::Io { op, path: path.into(), source: Errno::IO.into() }
}
