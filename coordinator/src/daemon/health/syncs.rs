//! Measures the latency of Raft log fsyncs.
//!
//! A `Disk` wrapper times the syncs and changes no behaviour. Only the log's files are measured, because a commit waits
//! for no other disk operation.

use std::sync::{Arc, Mutex, PoisonError};

use strongroom_platform::clock::Clock;
use strongroom_platform::disk::{DirEntry, Disk, DiskError, DiskFile, DiskLock, DiskRead, DiskUpdate};

use crate::server::engine::Histogram;

/// The Raft log's path within a member's data directory.
const LOG: &str = "log/";

/// Latency of Raft log fsyncs since the process started.
#[derive(Clone, Default)]
pub struct Syncs(Arc<Mutex<Histogram>>);

impl Syncs {
    /// Returns the current histogram.
    pub fn histogram(&self) -> Histogram {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Wraps `disk` so that the latency of each Raft log fsync is recorded in this histogram.
    pub fn over(&self, disk: Arc<dyn Disk>, clock: Arc<dyn Clock>) -> Arc<dyn Disk> {
        Arc::new(Measured { disk, clock, syncs: self.clone() })
    }
}

struct Measured {
    disk: Arc<dyn Disk>,
    clock: Arc<dyn Clock>,
    syncs: Syncs,
}

struct MeasuredFile {
    file: Box<dyn DiskUpdate>,
    clock: Arc<dyn Clock>,
    syncs: Syncs,
}

impl DiskRead for MeasuredFile {
    fn len(&self) -> Result<u64, DiskError> {
        self.file.len()
    }

    fn read_at(&self, offset: u64, bytes: &mut [u8]) -> Result<(), DiskError> {
        self.file.read_at(offset, bytes)
    }
}

impl DiskUpdate for MeasuredFile {
    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        self.file.write_at(offset, bytes)
    }

    fn set_len(&self, len: u64) -> Result<(), DiskError> {
        self.file.set_len(len)
    }

    fn sync_data(&self) -> Result<(), DiskError> {
        let begun = self.clock.monotonic();
        let synced = self.file.sync_data();
        let took = self.clock.monotonic().since(begun);
        self.syncs.0.lock().unwrap_or_else(PoisonError::into_inner).note(took);
        synced
    }
}

impl Disk for Measured {
    fn create_new(&self, path: &str) -> Result<Box<dyn DiskFile>, DiskError> {
        self.disk.create_new(path)
    }

    fn open_read(&self, path: &str) -> Result<Box<dyn DiskRead>, DiskError> {
        self.disk.open_read(path)
    }

    fn open_update(&self, path: &str) -> Result<Box<dyn DiskUpdate>, DiskError> {
        let file = self.disk.open_update(path)?;
        if !path.starts_with(LOG) {
            return Ok(file);
        }
        Ok(Box::new(MeasuredFile { file, clock: Arc::clone(&self.clock), syncs: self.syncs.clone() }))
    }

    fn rename_no_replace(&self, from: &str, to: &str) -> Result<(), DiskError> {
        self.disk.rename_no_replace(from, to)
    }

    fn rename_replace(&self, from: &str, to: &str) -> Result<(), DiskError> {
        self.disk.rename_replace(from, to)
    }

    fn sync_dir(&self, dir: &str) -> Result<(), DiskError> {
        self.disk.sync_dir(dir)
    }

    fn list(&self, dir: &str) -> Result<Vec<DirEntry>, DiskError> {
        self.disk.list(dir)
    }

    fn create_dir_all(&self, dir: &str) -> Result<(), DiskError> {
        self.disk.create_dir_all(dir)
    }

    fn remove(&self, path: &str) -> Result<(), DiskError> {
        self.disk.remove(path)
    }

    fn exists(&self, path: &str) -> Result<bool, DiskError> {
        self.disk.exists(path)
    }

    fn lock(&self, path: &str) -> Result<DiskLock, DiskError> {
        self.disk.lock(path)
    }

    fn free_space(&self) -> Result<u64, DiskError> {
        self.disk.free_space()
    }
}

#[cfg(test)]
mod tests {
    use strongroom_platform::clock::SystemClock;
    use strongroom_platform::disk::SimDisk;

    use super::*;

    #[test]
    fn only_log_syncs_are_measured() {
        let syncs = Syncs::default();
        let disk = syncs.over(Arc::new(SimDisk::from_seed(1)), Arc::new(SystemClock));
        for folder in ["log", "state"] {
            disk.create_dir_all(folder).unwrap();
            let path = format!("{folder}/file");
            disk.create_new(&path).unwrap().sync().unwrap();
            let file = disk.open_update(&path).unwrap();
            file.write_at(0, b"entry").unwrap();
            file.sync_data().unwrap();
        }
        assert_eq!(syncs.histogram().number(), 1);
        assert_eq!(disk.read("log/file", 9).unwrap(), b"entry");
    }
}
