//! A copy-on-write disk that keeps its changes in memory.
//!
//! Makes a directory appear writable to code that has to open its files but must not change them, such as tools that
//! inspect a member's data. The base disk is never written, and all changes are discarded when the overlay is dropped.
//! Memory use grows with the amount written, so this is only for short inspections.

mod patched;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::path;
use super::{DirEntry, Disk, DiskError, DiskFile, DiskLock, DiskOp, DiskRead, DiskUpdate};
use patched::Patched;

/// A writable overlay on a base disk, which is only read.
pub struct OverlayDisk {
    below: Arc<dyn Disk>,
    changed: Mutex<BTreeMap<String, Changed>>,
    locked: Arc<Mutex<BTreeSet<String>>>,
    has_own_locks: bool,
}

/// The overlay's change to a path.
#[derive(Clone)]
enum Changed {
    File(Arc<Patched>),
    Dir,
    Removed,
}

/// The kind of entry at a path.
enum Kind {
    Patched(Arc<Patched>),
    FileBelow,
    Dir,
    Absent,
}

impl OverlayDisk {
    /// Creates an overlay on `below`.
    pub fn over(below: Arc<dyn Disk>) -> Self {
        Self { below, changed: Mutex::default(), locked: Arc::default(), has_own_locks: false }
    }

    /// Like [`Self::over`], but takes no locks on the base disk. Use this if the volume is read-only, or if the caller
    /// already holds a shared or exclusive lock that keeps writers out.
    pub fn with_own_locks(below: Arc<dyn Disk>) -> Self {
        Self { has_own_locks: true, ..Self::over(below) }
    }

    fn changed(&self) -> MutexGuard<'_, BTreeMap<String, Changed>> {
        self.changed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn kind(&self, path: &str) -> Result<Kind, DiskError> {
        let changed = self.changed().get(path).cloned();
        match changed {
            Some(Changed::File(file)) => return Ok(Kind::Patched(file)),
            Some(Changed::Dir) => return Ok(Kind::Dir),
            Some(Changed::Removed) => return Ok(Kind::Absent),
            None => {}
        }
        if path.is_empty() {
            return Ok(Kind::Dir);
        }
        if !self.below.exists(path)? {
            return Ok(Kind::Absent);
        }
        match self.below.list(path) {
            Ok(_) => Ok(Kind::Dir),
            Err(DiskError::Io { source, .. }) if source.kind() == io::ErrorKind::NotADirectory => Ok(Kind::FileBelow),
            // A directory that can't be listed must not be mistaken for a file.
            Err(error) => Err(error),
        }
    }

    /// Fails unless `dir` is a directory.
    fn require_dir(&self, op: DiskOp, dir: &str) -> Result<(), DiskError> {
        match self.kind(dir)? {
            Kind::Dir => Ok(()),
            Kind::Absent => Err(DiskError::NotFound { path: dir.into() }),
            Kind::Patched(_) | Kind::FileBelow => Err(refused(op, dir, io::ErrorKind::NotADirectory)),
        }
    }

    /// Returns the file at `path` as a copy-on-write file.
    fn file(&self, op: DiskOp, path: &str) -> Result<Arc<Patched>, DiskError> {
        path::check_file(path)?;
        match self.kind(path)? {
            Kind::Patched(file) => Ok(file),
            Kind::FileBelow => {
                let file = Arc::new(Patched::over(path, self.below.open_read(path)?)?);
                self.set(path, Changed::File(Arc::clone(&file)));
                Ok(file)
            }
            Kind::Dir => Err(refused(op, path, io::ErrorKind::IsADirectory)),
            Kind::Absent => Err(DiskError::NotFound { path: path.into() }),
        }
    }

    fn rename(&self, op: DiskOp, from: &str, to: &str) -> Result<(), DiskError> {
        path::check_file(to)?;
        let file = self.file(op, from)?;
        self.require_dir(op, path::parent(to))?;
        match self.kind(to)? {
            Kind::Dir => return Err(refused(op, to, io::ErrorKind::IsADirectory)),
            Kind::Absent => {}
            _ if op == DiskOp::RenameReplace => {}
            _ => return Err(DiskError::AlreadyExists { path: to.into() }),
        }
        self.set(from, Changed::Removed);
        self.set(to, Changed::File(file));
        Ok(())
    }

    fn set(&self, path: &str, changed: Changed) {
        self.changed().insert(path.to_owned(), changed);
    }
}

impl Disk for OverlayDisk {
    fn create_new(&self, path: &str) -> Result<Box<dyn DiskFile>, DiskError> {
        path::check_file(path)?;
        self.require_dir(DiskOp::CreateNew, path::parent(path))?;
        if !matches!(self.kind(path)?, Kind::Absent) {
            return Err(DiskError::AlreadyExists { path: path.into() });
        }
        let file = Arc::new(Patched::empty(path));
        self.set(path, Changed::File(Arc::clone(&file)));
        Ok(Box::new(NewFile { file, len: 0 }))
    }

    fn open_read(&self, path: &str) -> Result<Box<dyn DiskRead>, DiskError> {
        Ok(Box::new(self.file(DiskOp::OpenRead, path)?))
    }

    fn open_update(&self, path: &str) -> Result<Box<dyn DiskUpdate>, DiskError> {
        Ok(Box::new(self.file(DiskOp::OpenUpdate, path)?))
    }

    fn rename_no_replace(&self, from: &str, to: &str) -> Result<(), DiskError> {
        self.rename(DiskOp::RenameNoReplace, from, to)
    }

    fn rename_replace(&self, from: &str, to: &str) -> Result<(), DiskError> {
        self.rename(DiskOp::RenameReplace, from, to)
    }

    fn sync_dir(&self, dir: &str) -> Result<(), DiskError> {
        path::check_dir(dir)?;
        self.require_dir(DiskOp::SyncDir, dir)
    }

    fn list(&self, dir: &str) -> Result<Vec<DirEntry>, DiskError> {
        path::check_dir(dir)?;
        self.require_dir(DiskOp::List, dir)?;
        let below = match self.below.list(dir) {
            Ok(entries) => entries,
            // The directory exists only in the overlay.
            Err(DiskError::NotFound { .. }) => Vec::new(),
            Err(error) => return Err(error),
        };
        let mut entries: BTreeMap<String, DirEntry> =
            below.into_iter().map(|entry| (entry.name.clone(), entry)).collect();
        for (path, changed) in self.changed().iter().filter(|(path, _)| path::parent(path) == dir) {
            let name = path::name(path).to_owned();
            match changed {
                Changed::Removed => drop(entries.remove(&name)),
                Changed::Dir => drop(entries.insert(name.clone(), DirEntry { name, len: 0, is_dir: true })),
                Changed::File(file) => {
                    entries.insert(name.clone(), DirEntry { name, len: file.len()?, is_dir: false });
                }
            }
        }
        Ok(entries.into_values().collect())
    }

    fn create_dir_all(&self, dir: &str) -> Result<(), DiskError> {
        path::check_dir(dir)?;
        for ancestor in path::ancestors(dir) {
            match self.kind(ancestor)? {
                Kind::Dir => {}
                Kind::Absent => self.set(ancestor, Changed::Dir),
                _ => return Err(DiskError::AlreadyExists { path: ancestor.into() }),
            }
        }
        Ok(())
    }

    fn remove(&self, path: &str) -> Result<(), DiskError> {
        self.file(DiskOp::Remove, path)?;
        self.set(path, Changed::Removed);
        Ok(())
    }

    fn exists(&self, path: &str) -> Result<bool, DiskError> {
        path::check_dir(path)?;
        Ok(!matches!(self.kind(path)?, Kind::Absent))
    }

    fn lock(&self, path: &str) -> Result<DiskLock, DiskError> {
        path::check_file(path)?;
        let is_forgotten = self.has_own_locks || self.changed().contains_key(path);
        if !is_forgotten && self.below.exists(path)? {
            // The lock file already exists on the base disk, so locking it there modifies nothing. Holding that lock
            // keeps writers out.
            match self.below.lock(path) {
                // The lock can't be taken on a read-only file system, but no writer can run there either.
                Err(DiskError::Io { source, .. }) if source.kind() == io::ErrorKind::ReadOnlyFilesystem => {}
                taken => return taken,
            }
        }
        match self.kind(path)? {
            Kind::Absent => drop(self.create_new(path)?),
            Kind::Dir => return Err(refused(DiskOp::Lock, path, io::ErrorKind::IsADirectory)),
            Kind::Patched(_) | Kind::FileBelow => {}
        }
        let mut locked = self.locked.lock().unwrap_or_else(PoisonError::into_inner);
        if !locked.insert(path.to_owned()) {
            return Err(DiskError::Locked { path: path.into() });
        }
        Ok(DiskLock::new(OverlayLock { path: path.to_owned(), locked: Arc::clone(&self.locked) }))
    }

    fn free_space(&self) -> Result<u64, DiskError> {
        self.below.free_space()
    }
}

/// A lock that exists only in the overlay.
struct OverlayLock {
    path: String,
    locked: Arc<Mutex<BTreeSet<String>>>,
}

impl Drop for OverlayLock {
    fn drop(&mut self) {
        self.locked.lock().unwrap_or_else(PoisonError::into_inner).remove(&self.path);
    }
}

/// A new file that is being written.
struct NewFile {
    file: Arc<Patched>,
    len: u64,
}

impl DiskFile for NewFile {
    fn write_all(&mut self, bytes: &[u8]) -> Result<(), DiskError> {
        self.file.write_at(self.len, bytes)?;
        self.len += bytes.len() as u64;
        Ok(())
    }

    fn sync(&mut self) -> Result<(), DiskError> {
        Ok(())
    }
}

fn refused(op: DiskOp, path: &str, kind: io::ErrorKind) -> DiskError {
    DiskError::Io { op, path: Path::new(path).to_path_buf(), source: kind.into() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{SimDisk, durable_replace, durable_write};

    #[test]
    fn the_base_disk_is_never_changed() {
        let below: Arc<dyn Disk> = Arc::new(SimDisk::from_seed(1));
        below.create_dir_all("dir").unwrap();
        durable_write(&below, "dir/a", &[7; 10_000]).unwrap();
        durable_write(&below, "b", b"below").unwrap();
        let overlay: Arc<dyn Disk> = Arc::new(OverlayDisk::over(Arc::clone(&below)));
        let file = overlay.open_update("dir/a").unwrap();
        file.write_at(4_090, &[1; 20]).unwrap();
        file.set_len(5_000).unwrap();
        file.set_len(5_004).unwrap();
        durable_replace(&overlay, "b", b"above").unwrap();
        overlay.remove("b").unwrap();
        overlay.create_dir_all("new/er").unwrap();
        overlay.rename_no_replace("dir/a", "new/er/a").unwrap();
        let mut expected = vec![7; 5_000];
        expected[4_090..4_110].fill(1);
        expected.extend([0; 4]);
        assert_eq!(overlay.read("new/er/a", 10_000).unwrap(), expected);
        assert!(overlay.list("dir").unwrap().is_empty());
        assert_eq!(below.read("dir/a", 10_000).unwrap(), [7; 10_000]);
        assert_eq!(below.read("b", 10).unwrap(), b"below");
        assert_eq!(below.list("").unwrap().len(), 2);
    }

    #[test]
    fn with_own_locks_neither_takes_nor_respects_base_disk_locks() {
        let below: Arc<dyn Disk> = Arc::new(SimDisk::from_seed(1));
        durable_write(&below, "lock", b"").unwrap();
        let theirs = below.lock("lock").unwrap();
        assert!(OverlayDisk::over(Arc::clone(&below)).lock("lock").is_err());
        let looks = [OverlayDisk::with_own_locks(Arc::clone(&below)), OverlayDisk::with_own_locks(Arc::clone(&below))];
        let held: Vec<_> = looks.iter().map(|disk| disk.lock("lock").unwrap()).collect();
        assert!(looks[0].lock("lock").is_err());
        drop(theirs);
        let theirs = below.lock("lock").unwrap();
        drop((held, theirs));
    }

    #[test]
    fn a_base_disk_lock_is_used_unless_the_overlay_removed_its_file() {
        let below: Arc<dyn Disk> = Arc::new(SimDisk::from_seed(1));
        drop(below.lock("lock").unwrap());
        let overlay = OverlayDisk::over(Arc::clone(&below));
        let held = overlay.lock("lock").unwrap();
        assert!(matches!(below.lock("lock"), Err(DiskError::Locked { .. })));
        let other = OverlayDisk::over(Arc::clone(&below));
        assert!(matches!(other.lock("lock"), Err(DiskError::Locked { .. })));
        other.remove("lock").unwrap();
        let own = other.lock("lock").unwrap();
        assert!(matches!(other.lock("lock"), Err(DiskError::Locked { .. })));
        drop((held, own));
        assert!(below.lock("lock").is_ok() && other.lock("lock").is_ok());
    }

    /// A read-only medium, on which even a lock file can't be opened for writing.
    struct ReadOnly(SimDisk);

    impl ReadOnly {
        fn refuse<T>(op: DiskOp, path: &str) -> Result<T, DiskError> {
            Err(refused(op, path, io::ErrorKind::ReadOnlyFilesystem))
        }
    }

    impl Disk for ReadOnly {
        fn create_new(&self, path: &str) -> Result<Box<dyn DiskFile>, DiskError> {
            Self::refuse(DiskOp::CreateNew, path)
        }

        fn open_read(&self, path: &str) -> Result<Box<dyn DiskRead>, DiskError> {
            self.0.open_read(path)
        }

        fn open_update(&self, path: &str) -> Result<Box<dyn DiskUpdate>, DiskError> {
            Self::refuse(DiskOp::OpenUpdate, path)
        }

        fn rename_no_replace(&self, from: &str, _to: &str) -> Result<(), DiskError> {
            Self::refuse(DiskOp::RenameNoReplace, from)
        }

        fn rename_replace(&self, from: &str, _to: &str) -> Result<(), DiskError> {
            Self::refuse(DiskOp::RenameReplace, from)
        }

        fn sync_dir(&self, dir: &str) -> Result<(), DiskError> {
            Self::refuse(DiskOp::SyncDir, dir)
        }

        fn list(&self, dir: &str) -> Result<Vec<DirEntry>, DiskError> {
            self.0.list(dir)
        }

        fn create_dir_all(&self, dir: &str) -> Result<(), DiskError> {
            Self::refuse(DiskOp::CreateDirAll, dir)
        }

        fn remove(&self, path: &str) -> Result<(), DiskError> {
            Self::refuse(DiskOp::Remove, path)
        }

        fn exists(&self, path: &str) -> Result<bool, DiskError> {
            self.0.exists(path)
        }

        fn lock(&self, path: &str) -> Result<DiskLock, DiskError> {
            Self::refuse(DiskOp::Lock, path)
        }

        fn free_space(&self) -> Result<u64, DiskError> {
            Ok(0)
        }
    }

    #[test]
    fn files_on_a_read_only_medium_can_be_locked_and_changed() {
        let disk = SimDisk::from_seed(1);
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        durable_write(&shared, "a", b"below").unwrap();
        drop(disk.lock("lock").unwrap());
        let overlay: Arc<dyn Disk> = Arc::new(OverlayDisk::over(Arc::new(ReadOnly(disk))));
        let held = overlay.lock("lock").unwrap();
        assert!(matches!(overlay.lock("lock"), Err(DiskError::Locked { .. })));
        durable_replace(&overlay, "a", b"above").unwrap();
        overlay.create_dir_all("new").unwrap();
        assert_eq!(overlay.read("a", 10).unwrap(), b"above");
        drop(held);
    }
}
