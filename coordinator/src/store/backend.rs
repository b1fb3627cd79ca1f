//! Implements the `redb` storage backend on a file of the injectable `Disk`.
//!
//! The backend records whether the disk was full, because `redb` reports all I/O failures alike and rejects every later
//! call.

use std::fmt;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use redb::StorageBackend;
use strongroom_platform::disk::{DiskError, DiskUpdate};

/// The unit in which the database file grows.
const PAGE_BYTES: u64 = 4_096;

/// The database file.
pub(super) struct DiskBackend {
    file: Arc<dyn DiskUpdate>,
    is_disk_full: Arc<AtomicBool>,
}

impl DiskBackend {
    /// Returns the backend, and a flag that is set when an operation fails on a full disk.
    pub(super) fn new(file: Arc<dyn DiskUpdate>) -> (Self, Arc<AtomicBool>) {
        let is_disk_full = Arc::new(AtomicBool::new(false));
        (Self { file, is_disk_full: Arc::clone(&is_disk_full) }, is_disk_full)
    }

    fn record_result(&self, result: Result<(), DiskError>) -> io::Result<()> {
        if matches!(result, Err(DiskError::NoSpace { .. })) {
            self.is_disk_full.store(true, Ordering::Release);
        }
        result.map_err(to_io)
    }
}

impl fmt::Debug for DiskBackend {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("DiskBackend")
    }
}

impl StorageBackend for DiskBackend {
    fn len(&self) -> io::Result<u64> {
        // After a power failure during growth, the file may end within a page, which `redb` treats as corruption. That
        // partial page holds no flushed data.
        let len = self.file.len().map_err(to_io)?;
        Ok(len - len % PAGE_BYTES)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.file.read_at(offset, out).map_err(to_io)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.record_result(self.file.set_len(len))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.record_result(self.file.sync_data())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.record_result(self.file.write_at(offset, data))
    }
}

fn to_io(error: DiskError) -> io::Error {
    let kind = match &error {
        DiskError::NotFound { .. } => io::ErrorKind::NotFound,
        DiskError::NoSpace { .. } => io::ErrorKind::StorageFull,
        DiskError::UnexpectedEnd { .. } => io::ErrorKind::UnexpectedEof,
        _ => io::ErrorKind::Other,
    };
    io::Error::new(kind, error)
}
