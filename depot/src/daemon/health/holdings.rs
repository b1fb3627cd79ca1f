//! Counts the bytes and packs in a depot's directory or object store.
//!
//! The count reads only names and lengths, and opens no file. Files added or removed during the count may be missed.

use strongroom_platform::disk::{Disk, DiskError, RealDisk};

use crate::backend::BackendError;
use crate::storage::Storage;

/// The amount of data that a depot stores.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Holdings {
    /// Total size of all files.
    pub(super) bytes: u64,
    /// Number of completely received packs.
    pub(super) packs: u64,
}

/// Counts all files or objects.
pub(super) fn count(storage: &Storage) -> Result<Holdings, BackendError> {
    match storage {
        Storage::Directory(directory) => Ok(count_files(&RealDisk::open(directory)?)?),
        Storage::Store(store) => {
            let objects = store.object_sizes()?;
            let packs = objects.iter().map(|(_, is_pack)| u64::from(*is_pack)).sum();
            Ok(Holdings { bytes: objects.iter().map(|(bytes, _)| bytes).sum(), packs })
        }
    }
}

fn count_files(disk: &dyn Disk) -> Result<Holdings, DiskError> {
    let mut held = Holdings::default();
    let mut folders = vec![String::new()];
    while let Some(folder) = folders.pop() {
        let entries = match disk.list(&folder) {
            Err(DiskError::NotFound { .. }) => continue,
            entries => entries?,
        };
        for entry in entries {
            if entry.is_dir {
                let below = if folder.is_empty() { entry.name } else { format!("{folder}/{}", entry.name) };
                folders.push(below);
            } else {
                held.bytes += entry.len;
                held.packs += u64::from(entry.name.strip_suffix(".pack").is_some());
            }
        }
    }
    Ok(held)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use strongroom_core::id::PackId;
    use strongroom_platform::clock::SystemClock;
    use strongroom_platform::disk::{SimDisk, durable_write};
    use strongroom_testkit::emulator::{Emulator, s3_credentials};

    use super::*;
    use crate::backend::object::ObjectLocation;
    use crate::backend::{ObjectBackend, RepositoryWriter as _};

    #[test]
    fn slow_objects_of_all_sources_are_counted() {
        let Some(server) = Emulator::seaweedfs("holdings::objects_of_all_sources_are_counted") else { return };
        server.make_bucket("depot", "");
        let (_directory, credentials) = s3_credentials();
        let url = format!("s3://depot?endpoint=http://{}&credentials_file={credentials}", server.address);
        let store = ObjectBackend::open(&ObjectLocation::parse(&url).unwrap(), Arc::new(SystemClock)).unwrap();
        for prefix in ["p/a", "p/b", "pq"] {
            let mut sink = store.below(prefix).put_pack(PackId([1; 16])).unwrap();
            sink.write(&[0; 10]).unwrap();
            sink.commit().unwrap();
        }
        store.below("p/a").put_format(b"format").unwrap();
        let bucket = Storage::Store(Arc::new(store));
        assert_eq!(count(&bucket.join("p")).unwrap(), Holdings { bytes: 26, packs: 2 });
        assert_eq!(count(&bucket).unwrap(), Holdings { bytes: 36, packs: 3 });
    }

    #[test]
    fn files_of_all_sources_are_counted() {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::from_seed(1));
        assert_eq!(count_files(disk.as_ref()).unwrap(), Holdings::default());
        for (folder, name) in [("a/b/packs/00", "00.pack"), ("a/c/packs/01", "01.pack"), ("a/c/incoming", "02.part")] {
            disk.create_dir_all(folder).unwrap();
            durable_write(&disk, &format!("{folder}/{name}"), &[0; 10]).unwrap();
        }
        assert_eq!(count_files(disk.as_ref()).unwrap(), Holdings { bytes: 30, packs: 2 });
    }
}
