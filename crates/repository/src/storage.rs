//! A directory or an object-store prefix, as a tree that holds repositories.

use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;

use strongroom_platform::disk::{Disk as _, DiskError, RealDisk};

use crate::backend::{Backend, BackendError, DirectoryBackend, Entries, ObjectBackend};
use crate::host_files;

/// One level of the tree. It need not exist.
#[derive(Clone)]
pub enum Storage {
    /// A local directory.
    Directory(PathBuf),
    /// A prefix in an object store.
    Store(Arc<ObjectBackend>),
}

/// The files of one repository.
#[derive(Clone)]
pub struct RepositoryFiles {
    /// The storage backend.
    pub backend: Arc<dyn Backend>,
    /// The same backend, if it is a directory.
    pub local: Option<Arc<DirectoryBackend>>,
}

impl Storage {
    /// The level at a relative path.
    #[must_use]
    pub fn join(&self, path: &str) -> Self {
        match self {
            Self::Directory(directory) => Self::Directory(directory.join(path)),
            Self::Store(store) => Self::Store(Arc::new(store.below(path))),
        }
    }

    /// The names directly at this level.
    pub(crate) fn entries(&self) -> Result<Entries, BackendError> {
        match self {
            Self::Directory(directory) => Ok(read_entries(directory)?),
            Self::Store(store) => Ok(store.entries()?),
        }
    }

    /// The directories at this level whose names are ids.
    pub fn children<Id: FromStr>(&self) -> Result<Vec<(Id, Self)>, BackendError> {
        let names = self.entries()?.directories;
        Ok(names.iter().filter_map(|name| Some((name.parse().ok()?, self.join(name)))).collect())
    }

    /// Free bytes on the local volume that receives packs.
    pub fn free_bytes(&self) -> Option<u64> {
        self.open().ok()?.backend.free_bytes()
    }

    /// Opens this level as a repository. Writes nothing.
    pub fn open(&self) -> Result<RepositoryFiles, BackendError> {
        Ok(match self {
            Self::Directory(directory) => {
                let disk = host_files::while_mounted(RealDisk::open(directory)?)?;
                let local = Arc::new(DirectoryBackend::new(Arc::new(disk)));
                RepositoryFiles { backend: Arc::clone(&local) as _, local: Some(local) }
            }
            Self::Store(store) => RepositoryFiles { backend: Arc::clone(store) as _, local: None },
        })
    }
}

impl fmt::Display for Storage {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(directory) => directory.display().fmt(out),
            Self::Store(store) => store.fmt(out),
        }
    }
}

fn read_entries(directory: &Path) -> Result<Entries, DiskError> {
    let mut entries = Entries::default();
    for entry in RealDisk::open(directory)?.list("")? {
        if entry.is_dir { &mut entries.directories } else { &mut entries.files }.push(entry.name);
    }
    Ok(entries)
}
