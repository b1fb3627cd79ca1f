//! The files that a single host keeps beside its repository, so that another host can take over: `host/NAME`.

use std::sync::Arc;

use strongroom_platform::disk::{Disk, DiskError, RealDisk, durable_replace};

use crate::backend::BackendError;
use crate::storage::Storage;

const DIRECTORY: &str = "host";

/// Names the host that may change the repository. No daemon writes it, so its absence shows an unmounted directory.
pub const OWNER: &str = "owner";

const FILE_BYTES_MAX: u64 = 4 << 30;

fn path(name: &str) -> String {
    format!("{DIRECTORY}/{name}")
}

/// Keeps the disk of a directory that has an owner from writing into its mount point after an unmount.
pub fn while_mounted(disk: RealDisk) -> Result<RealDisk, DiskError> {
    disk.with_mount_marker(&path(OWNER))
}

/// Reads a file, if it exists.
pub fn read(storage: &Storage, name: &str) -> Result<Option<Vec<u8>>, BackendError> {
    match storage {
        Storage::Store(store) => Ok(store.read_object(&path(name), FILE_BYTES_MAX)?),
        Storage::Directory(directory) => match RealDisk::open(directory) {
            Err(DiskError::NotFound { .. }) => Ok(None),
            disk => Ok(disk?.read_if_there(&path(name), FILE_BYTES_MAX)?),
        },
    }
}

/// Creates or replaces a file, atomically and durably.
pub fn write(storage: &Storage, name: &str, bytes: Vec<u8>) -> Result<(), BackendError> {
    match storage {
        Storage::Store(store) => Ok(store.overwrite_object(&path(name), bytes)?),
        Storage::Directory(directory) => {
            let disk: Arc<dyn Disk> = Arc::new(RealDisk::open(directory)?.for_its_owner()?);
            disk.create_dir_all(DIRECTORY)?;
            Ok(durable_replace(&disk, &path(name), &bytes)?)
        }
    }
}

/// Deletes a file. One that a bucket's default retention protects stays.
pub fn delete(storage: &Storage, name: &str) -> Result<(), BackendError> {
    match storage {
        Storage::Store(store) => Ok(store.delete_object(&path(name)).map(drop)?),
        Storage::Directory(directory) => Ok(RealDisk::open(directory)?.remove(&path(name))?),
    }
}
