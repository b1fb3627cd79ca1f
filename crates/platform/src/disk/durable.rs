//! Writes files atomically and durably, so that a crash never leaves an incomplete file under its final name.
//!
//! The steps are: create a temporary file, write it, sync it, rename it to the final name, and sync the directory.
//! After a crash at any step, the final name is either unchanged or refers to the complete file. A temporary file may
//! remain, which [`clear_temporaries`] removes.
//!
//! What an error means for the caller:
//!
//! - An error before the rename leaves the final name untouched.
//! - [`DiskError::SyncFailed`] from the directory sync leaves the outcome *unknown*: the file exists, but may not
//!   survive a crash. The caller must not report the file either as stored or as absent.
//! - [`DiskError::AlreadyExists`] means that another writer wrote the complete file. That file may not be durable,
//!   because its writer may have crashed before syncing the directory. To rule this out, call [`clear_temporaries`]
//!   before using a directory. That call also syncs the directory, which makes every existing entry durable.

use std::mem;
use std::sync::Arc;

use super::path;
use super::{Disk, DiskError, DiskFile};
use crate::mutant::{Mutant, is_active};

/// The suffix of a temporary file's name.
const TEMPORARY_SUFFIX: &str = ".tmp";

/// The maximum number of temporary names that are tried for one file. More than a few names are in use only if writers
/// crash repeatedly and their temporary files are never removed.
const TEMPORARY_NAMES_MAX: u32 = 1_000;

/// A file that gets its final name only when it is complete.
///
/// Dropping it without a commit removes the temporary file, on a best-effort basis.
pub struct DurableFile {
    disk: Arc<dyn Disk>,
    file: Box<dyn DiskFile>,
    temporary: String,
    path: String,
    len: u64,
    is_renamed: bool,
}

impl DurableFile {
    /// Starts a file that will be named `path`. Its directory must exist.
    pub fn create(disk: &Arc<dyn Disk>, path: &str) -> Result<Self, DiskError> {
        path::check_file(path)?;
        let (file, temporary) = create_temporary(disk.as_ref(), path)?;
        Ok(Self { disk: Arc::clone(disk), file, temporary, path: path.to_owned(), len: 0, is_renamed: false })
    }

    /// Appends all of `bytes`.
    pub fn write_all(&mut self, bytes: &[u8]) -> Result<(), DiskError> {
        self.file.write_all(bytes)?;
        self.len = self.len.saturating_add(bytes.len() as u64);
        Ok(())
    }

    /// Bytes written so far.
    pub const fn len(&self) -> u64 {
        self.len
    }

    /// Whether nothing has been written yet.
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Makes the file durable under its final name. Returns [`DiskError::AlreadyExists`] if that name is taken.
    pub fn commit(mut self) -> Result<(), DiskError> {
        self.sync()?;
        self.disk.rename_no_replace(&self.temporary, &self.path)?;
        self.finish()
    }

    /// Makes the file durable under its final name, replacing any existing file.
    pub fn commit_replacing(mut self) -> Result<(), DiskError> {
        self.sync()?;
        self.disk.rename_replace(&self.temporary, &self.path)?;
        self.finish()
    }

    fn sync(&mut self) -> Result<(), DiskError> {
        if is_active(Mutant::FileUnsynced) { Ok(()) } else { self.file.sync() }
    }

    fn finish(&mut self) -> Result<(), DiskError> {
        self.is_renamed = true;
        self.disk.sync_dir(path::parent(&self.path))
    }
}

impl Drop for DurableFile {
    fn drop(&mut self) {
        if !mem::replace(&mut self.is_renamed, true) {
            // If this fails, the next `clear_temporaries` removes the file. Until then, its temporary name keeps it
            // from being mistaken for a complete file.
            drop(self.disk.remove(&self.temporary));
        }
    }
}

/// Writes a new file durably. Returns [`DiskError::AlreadyExists`] and changes nothing if the name is taken.
pub fn durable_write(disk: &Arc<dyn Disk>, path: &str, bytes: &[u8]) -> Result<(), DiskError> {
    let mut file = DurableFile::create(disk, path)?;
    file.write_all(bytes)?;
    file.commit()
}

/// Writes a file durably, replacing any existing one. A crash leaves either the old or the new file.
pub fn durable_replace(disk: &Arc<dyn Disk>, path: &str, bytes: &[u8]) -> Result<(), DiskError> {
    let mut file = DurableFile::create(disk, path)?;
    file.write_all(bytes)?;
    file.commit_replacing()
}

/// Prepares a directory for use after a possible crash: removes its temporary files and syncs it.
///
/// The directory must have no active writers. Returns the number of files removed.
pub fn clear_temporaries(disk: &dyn Disk, dir: &str) -> Result<usize, DiskError> {
    clear_temporaries_among(disk, dir, &disk.file_names(dir)?)
}

/// Like [`clear_temporaries`], for a caller that has already listed the directory's files.
pub fn clear_temporaries_among(disk: &dyn Disk, dir: &str, names: &[String]) -> Result<usize, DiskError> {
    let mut removed = 0;
    for name in names.iter().filter(|name| is_temporary(name)) {
        disk.remove(&path::join(dir, name))?;
        removed += 1;
    }
    disk.sync_dir(dir)?;
    Ok(removed)
}

/// Whether `name` is that of a temporary, uncommitted file.
pub fn is_temporary(name: &str) -> bool {
    name.starts_with('.') && name.ends_with(TEMPORARY_SUFFIX)
}

fn create_temporary(disk: &dyn Disk, path: &str) -> Result<(Box<dyn DiskFile>, String), DiskError> {
    let (dir, name) = (path::parent(path), path::name(path));
    let mut taken = DiskError::AlreadyExists { path: path.into() };
    for number in 0..TEMPORARY_NAMES_MAX {
        let temporary = path::join(dir, &format!(".{name}.{number}{TEMPORARY_SUFFIX}"));
        match disk.create_new(&temporary) {
            Ok(file) => return Ok((file, temporary)),
            Err(error @ DiskError::AlreadyExists { .. }) => taken = error,
            Err(error) => return Err(error),
        }
    }
    Err(taken)
}
