//! An in-memory disk that can lose unsynced data in a simulated crash, for testing crash safety.
//!
//! This is the simulated counterpart of [`RealDisk`](super::RealDisk). It keeps two states: the *visible* state, which
//! the running process sees, and the *durable* state, which survives a crash. A sync copies a file's bytes, or a
//! directory's entries, from the visible state to the durable state.
//!
//! [`SimDisk::crash`] decides at random, from the disk's seed, what happens to unsynced data. It is harsher than most
//! file systems:
//!
//! - Unsynced bytes are lost, kept or *torn*. A torn write is cut off at a random length, and each of its remaining
//!   512-byte sectors is intact, zeroed or garbage.
//! - In a file that is updated in place, each sector written since the last sync has its old or its new content,
//!   independently of its neighbours.
//! - A directory keeps its unsynced changes up to a random point, and loses the later ones. The point is chosen
//!   separately for each directory. A rename across directories can therefore leave both names, or neither.
//! - Every open file returns [`DiskError::Killed`] from then on, and all locks are released.
//!
//! After a failed sync, reads can still return data that will never reach the disk ([`Unsynced::Shown`]).
//!
//! A test can also inject media faults: flipped bits, misdirected or lost sector writes, and ignored syncs. Without
//! such faults, a file always survives a crash once its bytes and its directory entry are synced. A new directory needs
//! no sync: it is durable as soon as it is created.

mod content;
mod crash;
mod volume;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::{DirEntry, Disk, DiskError, DiskFile, DiskLock, DiskRead, DiskUpdate};
use crate::rng::stream_of;
use content::Content;
use volume::{FileHandle, Volume};

pub use crash::Unsynced;

/// A simulated volume. Clones are handles to the same volume, and a handle remains usable after a crash.
#[derive(Debug, Clone)]
pub struct SimDisk {
    volume: Arc<Mutex<Volume>>,
}

impl SimDisk {
    /// Creates an empty volume of unlimited size. `seed` determines which unsynced data survives each simulated crash.
    pub fn from_seed(seed: u64) -> Self {
        Self { volume: Arc::new(Mutex::new(Volume::empty(stream_of(seed)))) }
    }

    /// Limits the total size of the volume's files to `bytes`.
    pub fn set_capacity(&self, bytes: u64) {
        self.volume().set_capacity(bytes);
    }

    /// Simulates a power failure. The seed decides what happens to unsynced data.
    pub fn crash(&self) {
        self.crash_with(Unsynced::BySeed);
    }

    /// Simulates a crash. `unsynced` decides what happens to unsynced data.
    pub fn crash_with(&self, unsynced: Unsynced) {
        self.volume().crash(unsynced);
    }

    /// Flips one bit of a file, as a failing medium would.
    pub fn flip_bit(&self, path: &str, bit: u64) -> Result<(), DiskError> {
        self.volume().flip_bit(path, bit)
    }

    /// Simulates a misdirected write, by copying one sector of a file over another.
    pub fn misdirect(&self, path: &str, from: u64, to: u64) -> Result<(), DiskError> {
        self.volume().put_sector(path, Some(from), to)
    }

    /// Simulates a write that the device confirmed but lost, by zeroing a sector of a file.
    pub fn lose_write(&self, path: &str, sector: u64) -> Result<(), DiskError> {
        self.volume().put_sector(path, None, sector)
    }

    /// Until the next crash, every sync reports success but makes nothing durable.
    pub fn forget_syncs(&self) {
        self.volume().ignores_syncs = true;
    }

    fn volume(&self) -> MutexGuard<'_, Volume> {
        lock(&self.volume)
    }

    fn open(&self, path: &str, file: FileHandle) -> OpenFile {
        let generation = self.volume().generation();
        OpenFile { volume: Arc::clone(&self.volume), path: path.to_owned(), file, generation }
    }
}

impl Disk for SimDisk {
    fn create_new(&self, path: &str) -> Result<Box<dyn DiskFile>, DiskError> {
        let file = self.volume().create_new(path)?;
        Ok(Box::new(self.open(path, file)))
    }

    fn open_read(&self, path: &str) -> Result<Box<dyn DiskRead>, DiskError> {
        let file = self.volume().find_file(path)?;
        Ok(Box::new(self.open(path, file)))
    }

    fn open_update(&self, path: &str) -> Result<Box<dyn DiskUpdate>, DiskError> {
        let file = self.volume().find_file(path)?;
        Ok(Box::new(self.open(path, file)))
    }

    fn rename_no_replace(&self, from: &str, to: &str) -> Result<(), DiskError> {
        self.volume().rename(from, to, false)
    }

    fn rename_replace(&self, from: &str, to: &str) -> Result<(), DiskError> {
        self.volume().rename(from, to, true)
    }

    fn sync_dir(&self, dir: &str) -> Result<(), DiskError> {
        self.volume().sync_dir(dir)
    }

    fn list(&self, dir: &str) -> Result<Vec<DirEntry>, DiskError> {
        self.volume().list(dir)
    }

    fn create_dir_all(&self, dir: &str) -> Result<(), DiskError> {
        self.volume().create_dir_all(dir)
    }

    fn remove(&self, path: &str) -> Result<(), DiskError> {
        self.volume().remove(path)
    }

    fn exists(&self, path: &str) -> Result<bool, DiskError> {
        self.volume().exists(path)
    }

    fn lock(&self, path: &str) -> Result<DiskLock, DiskError> {
        Ok(DiskLock::new(self.volume().lock(path)?))
    }

    fn free_space(&self) -> Result<u64, DiskError> {
        Ok(self.volume().free_space())
    }
}

/// An open file, usable until the simulated process that opened it crashes.
struct OpenFile {
    volume: Arc<Mutex<Volume>>,
    path: String,
    file: FileHandle,
    generation: u64,
}

impl OpenFile {
    fn no_space(&self) -> DiskError {
        DiskError::NoSpace { path: self.path.clone().into() }
    }

    fn make_durable(&self) -> Result<(), DiskError> {
        let ignores_syncs = lock(&self.volume).ignores_syncs;
        self.with(|content, _| {
            if !ignores_syncs {
                content.sync();
            }
        })
    }

    /// Calls `act` with the file's content and the free space, unless the process that opened the file has crashed.
    fn with<T>(&self, act: impl FnOnce(&mut Content, u64) -> T) -> Result<T, DiskError> {
        let volume = lock(&self.volume);
        if volume.generation() != self.generation {
            return Err(DiskError::Killed);
        }
        let free = volume.free_space();
        Ok(act(&mut lock(&self.file), free))
    }
}

impl DiskFile for OpenFile {
    fn write_all(&mut self, bytes: &[u8]) -> Result<(), DiskError> {
        let fitted = self.with(|content, free| content.append(bytes, free))?;
        if fitted < bytes.len() { Err(self.no_space()) } else { Ok(()) }
    }

    fn sync(&mut self) -> Result<(), DiskError> {
        self.make_durable()
    }
}

impl DiskUpdate for OpenFile {
    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        let fits = self.with(|content, free| content.write_at(offset, bytes, free))?;
        if fits { Ok(()) } else { Err(self.no_space()) }
    }

    fn set_len(&self, len: u64) -> Result<(), DiskError> {
        let fits = self.with(|content, free| content.set_len(len, free))?;
        if fits { Ok(()) } else { Err(self.no_space()) }
    }

    fn sync_data(&self) -> Result<(), DiskError> {
        self.make_durable()
    }
}

impl DiskRead for OpenFile {
    fn len(&self) -> Result<u64, DiskError> {
        self.with(|content, _| content.len())
    }

    fn read_at(&self, offset: u64, bytes: &mut [u8]) -> Result<(), DiskError> {
        if self.with(|content, _| content.read_at(offset, bytes))? {
            return Ok(());
        }
        let end = offset.saturating_add(bytes.len() as u64);
        Err(DiskError::UnexpectedEnd { path: self.path.clone().into(), end })
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
