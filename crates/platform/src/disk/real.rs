//! A [`Disk`] backed by a local directory.
//!
//! Writes go straight to the kernel without buffering, so callers should write reasonably large pieces. The result of a
//! sync is trusted. A device that falsely confirms a sync can only be detected by reading the data back.

use std::fs::{DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt, fchown, lchown};
use std::path::{Path, PathBuf};
use std::{fs, iter};

#[cfg(target_os = "linux")]
use rustix::fs::{Advice, fadvise};
use rustix::fs::{CWD, Mode, OFlags, RenameFlags, renameat_with, statvfs};
use rustix::io::Errno;
use rustix::process::geteuid;

use super::path;
use super::poison::Poison;
use super::{DirEntry, Disk, DiskError, DiskFile, DiskLock, DiskOp, DiskRead, DiskUpdate};

const FILE_MODE: u32 = 0o600;
const DIR_MODE: u32 = 0o700;

/// A local directory. Clones are handles to the same volume.
#[derive(Debug, Clone)]
pub struct RealDisk {
    root: PathBuf,
    poison: Poison,
    /// The user and group that are to own new files and directories. If `None`, their creator owns them.
    new_file_owner: Option<(u32, u32)>,
    /// A file whose absence means that the volume is no longer mounted.
    mount_marker: Option<PathBuf>,
}

impl RealDisk {
    /// Opens an existing directory.
    pub fn open(root: impl Into<PathBuf>) -> Result<Self, DiskError> {
        let root = root.into();
        let stat = fs::metadata(&root).map_err(|source| DiskError::from_io(DiskOp::List, &root, source))?;
        if !stat.is_dir() {
            let source = io::Error::from(io::ErrorKind::NotADirectory);
            return Err(DiskError::from_io(DiskOp::List, &root, source));
        }
        Ok(Self { root, poison: Poison::default(), new_file_owner: None, mount_marker: None })
    }

    /// Opens a directory, durably creating it and any missing parents first.
    pub fn create(root: impl Into<PathBuf>) -> Result<Self, DiskError> {
        let disk = Self { root: root.into(), poison: Poison::default(), new_file_owner: None, mount_marker: None };
        let is_missing = |dir: &&Path| !dir.as_os_str().is_empty() && !dir.exists();
        let mut missing: Vec<&Path> = disk.root.ancestors().take_while(is_missing).collect();
        missing.reverse();
        for dir in missing {
            make_dir(dir)?;
            sync_dir(disk_parent(dir), &disk.poison)?;
        }
        Self::open(disk.root)
    }

    /// If this process runs as root, gives new files and directories to the owner of this disk's directory. A service
    /// can then read files that an operator has written as root.
    pub fn for_its_owner(self) -> Result<Self, DiskError> {
        let stat = fs::metadata(&self.root).map_err(|source| DiskError::from_io(DiskOp::List, &self.root, source))?;
        let has_other_owner = geteuid().is_root() && stat.uid() != 0;
        Ok(Self { new_file_owner: has_other_owner.then(|| (stat.uid(), stat.gid())), ..self })
    }

    /// If this file exists now, creates no file or directory while it is missing. The root directory is then an empty
    /// mount point, and whatever is written there disappears when the volume returns.
    pub fn with_mount_marker(self, path: &str) -> Result<Self, DiskError> {
        let mount_marker = self.exists(path)?.then(|| self.root.join(path));
        Ok(Self { mount_marker, ..self })
    }

    fn require_mounted(&self, op: DiskOp) -> Result<(), DiskError> {
        let failed = |source| DiskError::from_io(op, &self.root, source);
        let is_mounted = self.mount_marker.as_deref().map_or(Ok(true), Path::try_exists).map_err(failed)?;
        if is_mounted { Ok(()) } else { Err(failed(io::Error::other("it is not mounted"))) }
    }

    /// The path of the root directory.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Hard-links a local file into this volume, or copies it if that is not possible, for example across volumes. The
    /// new entry is durable once its directory is synced.
    pub fn link(&self, from: &Path, to: &str) -> Result<(), DiskError> {
        match fs::hard_link(from, self.file(to)?) {
            Ok(()) => Ok(()),
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::AlreadyExists) => {
                Err(rename_error(DiskOp::CreateNew, from, &self.file(to)?, error))
            }
            Err(_) => self.copy(from, to),
        }
    }

    /// Copies a local file and syncs the copy, but not its directory.
    fn copy(&self, from: &Path, to: &str) -> Result<(), DiskError> {
        let to = self.file(to)?;
        self.poison.check(&to)?;
        let failed = |source| DiskError::from_io(DiskOp::CreateNew, &to, source);
        let opened = OpenOptions::new().write(true).create_new(true).mode(FILE_MODE).open(&to);
        let mut copy = opened.and_then(|file| self.set_owner(file)).map_err(failed)?;
        let read = File::open(from).and_then(|mut from| io::copy(&mut from, &mut copy));
        read.map_err(|source| DiskError::from_io(DiskOp::OpenRead, from, source))?;
        copy.sync_all().map_err(|source| self.poison.record_failure(&to, source))
    }

    /// Applies [`Self::link`] to all files under a local directory. The files must not be changed afterwards.
    pub fn link_tree(&self, from: &Path, to: &str) -> Result<(), DiskError> {
        self.import_tree(from, to, &Self::link)
    }

    /// Copies all files under a local directory. The files must not change during the copy.
    pub fn copy_tree(&self, from: &Path, to: &str) -> Result<(), DiskError> {
        self.import_tree(from, to, &Self::copy)
    }

    fn import_tree(
        &self,
        from: &Path,
        to: &str,
        take: &impl Fn(&Self, &Path, &str) -> Result<(), DiskError>,
    ) -> Result<(), DiskError> {
        self.create_dir_all(to)?;
        for entry in list(from).map_err(|source| DiskError::from_io(DiskOp::List, from, source))? {
            let (from, to) = (from.join(&entry.name), format!("{to}/{}", entry.name));
            if entry.is_dir {
                self.import_tree(&from, &to, take)?;
            } else {
                take(self, &from, &to)?;
            }
        }
        self.sync_dir(to)
    }

    fn file(&self, path: &str) -> Result<PathBuf, DiskError> {
        path::check_file(path)?;
        Ok(self.root.join(path))
    }

    fn dir(&self, path: &str) -> Result<PathBuf, DiskError> {
        path::check_dir(path)?;
        Ok(if path.is_empty() { self.root.clone() } else { self.root.join(path) })
    }

    /// Changes the owner of a newly opened file, if an owner is configured.
    fn set_owner(&self, file: File) -> io::Result<File> {
        if let Some((user, group)) = self.new_file_owner {
            fchown(&file, Some(user), Some(group))?;
        }
        Ok(file)
    }
}

impl Disk for RealDisk {
    fn create_new(&self, path: &str) -> Result<Box<dyn DiskFile>, DiskError> {
        let path = self.file(path)?;
        self.poison.check(&path)?;
        self.require_mounted(DiskOp::CreateNew)?;
        let opened = OpenOptions::new().append(true).create_new(true).mode(FILE_MODE).open(&path);
        let owned = opened.and_then(|file| self.set_owner(file));
        let file = owned.map_err(|source| DiskError::from_io(DiskOp::CreateNew, &path, source))?;
        Ok(Box::new(Writer { file, path, poison: self.poison.clone() }))
    }

    fn open_read(&self, path: &str) -> Result<Box<dyn DiskRead>, DiskError> {
        let path = self.file(path)?;
        let file = open_file(&path).map_err(|source| DiskError::from_io(DiskOp::OpenRead, &path, source))?;
        Ok(Box::new(Reader { file, path }))
    }

    fn open_update(&self, path: &str) -> Result<Box<dyn DiskUpdate>, DiskError> {
        let path = self.file(path)?;
        self.poison.check(&path)?;
        let opened = OpenOptions::new().read(true).write(true).open(&path);
        let file = opened.map_err(|source| DiskError::from_io(DiskOp::OpenUpdate, &path, source))?;
        Ok(Box::new(Updater { reader: Reader { file, path }, poison: self.poison.clone() }))
    }

    fn rename_no_replace(&self, from: &str, to: &str) -> Result<(), DiskError> {
        let (from, to) = (self.file(from)?, self.file(to)?);
        self.poison.check(&from)?;
        rename_no_replace(&from, &to).map_err(|source| rename_error(DiskOp::RenameNoReplace, &from, &to, source))
    }

    fn rename_replace(&self, from: &str, to: &str) -> Result<(), DiskError> {
        let (from, to) = (self.file(from)?, self.file(to)?);
        self.poison.check(&from)?;
        fs::rename(&from, &to).map_err(|source| rename_error(DiskOp::RenameReplace, &from, &to, source))
    }

    fn hard_link(&self, from: &Path, to: &str) -> bool {
        self.file(to).is_ok_and(|to| self.poison.check(&to).is_ok() && fs::hard_link(from, to).is_ok())
    }

    fn sync_dir(&self, dir: &str) -> Result<(), DiskError> {
        sync_dir(&self.dir(dir)?, &self.poison)
    }

    fn list(&self, dir: &str) -> Result<Vec<DirEntry>, DiskError> {
        let dir = self.dir(dir)?;
        let mut entries = list(&dir).map_err(|source| DiskError::from_io(DiskOp::List, &dir, source))?;
        entries.sort();
        Ok(entries)
    }

    fn file_names(&self, dir: &str) -> Result<Vec<String>, DiskError> {
        let dir = self.dir(dir)?;
        file_names(&dir).map_err(|source| DiskError::from_io(DiskOp::List, &dir, source))
    }

    fn create_dir_all(&self, dir: &str) -> Result<(), DiskError> {
        let path = self.dir(dir)?;
        self.poison.check(&path)?;
        for (parent, dir) in iter::once("").chain(path::ancestors(dir)).zip(path::ancestors(dir)) {
            let path = self.root.join(dir);
            self.require_mounted(DiskOp::CreateDirAll)?;
            match make_dir(&path) {
                Ok(()) => {
                    if let Some((user, group)) = self.new_file_owner {
                        let given = lchown(&path, Some(user), Some(group));
                        given.map_err(|source| DiskError::from_io(DiskOp::CreateDirAll, &path, source))?;
                    }
                }
                Err(DiskError::AlreadyExists { path }) if path.is_dir() => {}
                Err(error) => return Err(error),
            }
            sync_dir(&self.dir(parent)?, &self.poison)?;
        }
        Ok(())
    }

    fn remove(&self, path: &str) -> Result<(), DiskError> {
        let path = self.file(path)?;
        self.poison.check(&path)?;
        fs::remove_file(&path).map_err(|source| DiskError::from_io(DiskOp::Remove, &path, source))
    }

    fn exists(&self, path: &str) -> Result<bool, DiskError> {
        let path = self.dir(path)?;
        path.try_exists().map_err(|source| DiskError::from_io(DiskOp::Exists, &path, source))
    }

    fn lock(&self, path: &str) -> Result<DiskLock, DiskError> {
        let path = self.file(path)?;
        let failed = |source| DiskError::from_io(DiskOp::Lock, &path, source);
        let opened = OpenOptions::new().write(true).create(true).truncate(false).mode(FILE_MODE).open(&path);
        let file = opened.and_then(|file| self.set_owner(file)).map_err(failed)?;
        match file.try_lock() {
            // The kernel releases the lock when the file is closed, at the latest when the process dies.
            Ok(()) => Ok(DiskLock::new(file)),
            Err(TryLockError::WouldBlock) => Err(DiskError::Locked { path }),
            Err(TryLockError::Error(source)) => Err(failed(source)),
        }
    }

    fn free_space(&self) -> Result<u64, DiskError> {
        let stat =
            statvfs(&self.root).map_err(|errno| DiskError::from_io(DiskOp::FreeSpace, &self.root, errno.into()))?;
        Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
    }

    fn volume_bytes(&self) -> Option<u64> {
        statvfs(&self.root).ok().map(|stat| stat.f_blocks.saturating_mul(stat.f_frsize)).filter(|bytes| *bytes > 0)
    }
}

/// A file that is being written.
struct Writer {
    file: File,
    path: PathBuf,
    poison: Poison,
}

impl DiskFile for Writer {
    fn write_all(&mut self, bytes: &[u8]) -> Result<(), DiskError> {
        self.poison.check(&self.path)?;
        self.file.write_all(bytes).map_err(|source| DiskError::from_io(DiskOp::WriteAll, &self.path, source))
    }

    fn sync(&mut self) -> Result<(), DiskError> {
        self.poison.check(&self.path)?;
        self.file.sync_all().map_err(|source| self.poison.record_failure(&self.path, source))
    }
}

/// A file that is being read.
struct Reader {
    file: File,
    path: PathBuf,
}

impl DiskRead for Reader {
    fn len(&self) -> Result<u64, DiskError> {
        let stat = self.file.metadata().map_err(|source| DiskError::from_io(DiskOp::Len, &self.path, source))?;
        Ok(stat.len())
    }

    fn read_at(&self, offset: u64, bytes: &mut [u8]) -> Result<(), DiskError> {
        self.file.read_exact_at(bytes, offset).map_err(|source| match source.kind() {
            io::ErrorKind::UnexpectedEof => {
                DiskError::UnexpectedEnd { path: self.path.clone(), end: offset.saturating_add(bytes.len() as u64) }
            }
            _ => DiskError::from_io(DiskOp::ReadAt, &self.path, source),
        })
    }

    #[cfg(target_os = "linux")]
    fn forget(&self) {
        fadvise(&self.file, 0, None, Advice::DontNeed).ok();
    }
}

/// A file that is updated in place.
struct Updater {
    reader: Reader,
    poison: Poison,
}

impl DiskRead for Updater {
    fn len(&self) -> Result<u64, DiskError> {
        self.reader.len()
    }

    fn read_at(&self, offset: u64, bytes: &mut [u8]) -> Result<(), DiskError> {
        self.reader.read_at(offset, bytes)
    }
}

impl DiskUpdate for Updater {
    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        let Reader { file, path } = &self.reader;
        self.poison.check(path)?;
        file.write_all_at(bytes, offset).map_err(|source| DiskError::from_io(DiskOp::WriteAt, path, source))
    }

    fn set_len(&self, len: u64) -> Result<(), DiskError> {
        let Reader { file, path } = &self.reader;
        self.poison.check(path)?;
        file.set_len(len).map_err(|source| DiskError::from_io(DiskOp::SetLen, path, source))
    }

    fn sync_data(&self) -> Result<(), DiskError> {
        let Reader { file, path } = &self.reader;
        self.poison.check(path)?;
        // Syncs data and length. No reader relies on the other metadata, such as timestamps and owner.
        file.sync_data().map_err(|source| self.poison.record_failure(path, source))
    }

    #[cfg(target_os = "linux")]
    fn release(&self, offset: u64, len: u64) {
        // Linux starts writing back the dirty pages, and evicts the clean ones.
        fadvise(&self.reader.file, offset, len.try_into().ok(), Advice::DontNeed).ok();
    }
}

fn open_file(path: &Path) -> io::Result<File> {
    let file = File::open(path)?;
    if file.metadata()?.is_dir() { Err(io::ErrorKind::IsADirectory.into()) } else { Ok(file) }
}

/// Renames atomically without replacing `to`. If the file system does not support such a rename, falls back to a hard
/// link and an unlink.
///
/// A crash between the link and the unlink leaves the file under both names. That is harmless, because the old name is
/// only a leftover temporary file.
fn rename_no_replace(from: &Path, to: &Path) -> io::Result<()> {
    match renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE) {
        Err(Errno::NOSYS | Errno::INVAL | Errno::OPNOTSUPP) => rename_by_link(from, to),
        outcome => Ok(outcome?),
    }
}

fn rename_by_link(from: &Path, to: &Path) -> io::Result<()> {
    fs::hard_link(from, to)?;
    fs::remove_file(from)
}

/// Converts the error of a rename. The result names `to` rather than `from` if the error concerns the target, because
/// that is where an operator has to look.
fn rename_error(op: DiskOp, from: &Path, to: &Path, source: io::Error) -> DiskError {
    let is_about_target = matches!(source.kind(), io::ErrorKind::AlreadyExists | io::ErrorKind::StorageFull);
    DiskError::from_io(op, if is_about_target { to } else { from }, source)
}

fn make_dir(dir: &Path) -> Result<(), DiskError> {
    let made = DirBuilder::new().mode(DIR_MODE).create(dir);
    made.map_err(|source| DiskError::from_io(DiskOp::CreateDirAll, dir, source))
}

fn sync_dir(dir: &Path, poison: &Poison) -> Result<(), DiskError> {
    poison.check(dir)?;
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let opened = rustix::fs::open(dir, flags, Mode::empty());
    let opened = opened.map_err(|errno| DiskError::from_io(DiskOp::SyncDir, dir, errno.into()))?;
    File::from(opened).sync_all().map_err(|source| poison.record_failure(dir, source))
}

/// The parent of a directory; the current directory for a relative path with one component.
fn disk_parent(dir: &Path) -> &Path {
    match dir.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    }
}

fn list(dir: &Path) -> io::Result<Vec<DirEntry>> {
    let mut entries = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        // Skip an entry that another thread has renamed or removed since the directory was read.
        match fs::metadata(entry.path()) {
            Ok(stat) if stat.is_dir() => entries.push(DirEntry { name, len: 0, is_dir: true }),
            Ok(stat) => entries.push(DirEntry { name, len: stat.len(), is_dir: false }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    Ok(entries)
}

fn file_names(dir: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if !entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            names.push(entry.file_name().to_string_lossy().into_owned());
        }
    }
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rename_by_link_does_not_replace_an_existing_file() {
        let dir = tempfile::TempDir::new().unwrap();
        let (from, to) = (dir.path().join("from"), dir.path().join("to"));
        fs::write(&from, b"new").unwrap();
        fs::write(&to, b"old").unwrap();
        assert_eq!(rename_by_link(&from, &to).unwrap_err().kind(), io::ErrorKind::AlreadyExists);
        assert_eq!(fs::read(&to).unwrap(), b"old");
        fs::remove_file(&to).unwrap();
        rename_by_link(&from, &to).unwrap();
        assert_eq!(fs::read(&to).unwrap(), b"new");
        assert!(!from.exists());
    }

    #[test]
    fn for_its_owner_gives_new_files_to_the_directory_owner() {
        let dir = tempfile::TempDir::new().unwrap();
        let nobody = 65_534;
        if geteuid().is_root() {
            std::os::unix::fs::chown(dir.path(), Some(nobody), Some(nobody)).unwrap();
        }
        let owner = |path: &Path| fs::metadata(path).map(|stat| (stat.uid(), stat.gid())).unwrap();
        let disk = RealDisk::open(dir.path()).unwrap().for_its_owner().unwrap();
        disk.create_dir_all("a/b").unwrap();
        drop((disk.create_new("a/b/c").unwrap(), disk.lock("lock").unwrap()));
        for made in ["a", "a/b", "a/b/c", "lock"] {
            assert_eq!(owner(&dir.path().join(made)), owner(dir.path()), "{made}");
        }
    }

    #[test]
    fn a_failed_sync_poisons_every_handle_of_the_volume() {
        let dir = tempfile::TempDir::new().unwrap();
        let disk = RealDisk::open(dir.path()).unwrap();
        let mut open = disk.create_new("open").unwrap();
        let other = disk.clone();
        let failed = disk.poison.record_failure(&dir.path().join("a"), Errno::IO.into());
        assert!(matches!(failed, DiskError::SyncFailed { .. }));
        assert!(matches!(open.write_all(b"x"), Err(DiskError::Poisoned { .. })));
        assert!(matches!(open.sync(), Err(DiskError::Poisoned { .. })));
        assert!(matches!(other.create_new("a"), Err(DiskError::Poisoned { .. })));
        assert!(matches!(other.sync_dir(""), Err(DiskError::Poisoned { .. })));
        assert_eq!(other.list("").unwrap().len(), 1);
        // Reopening the directory, as a new process would, allows writes again after the failed sync.
        assert!(RealDisk::open(dir.path()).unwrap().create_new("a").is_ok());
    }
}
