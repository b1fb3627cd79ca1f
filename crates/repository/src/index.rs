//! The index from object ids to candidate packs, frames and slots.
//!
//! It is a disposable cache of the packs' encrypted directories, stored outside the depot. [`Index::add`] records a new
//! pack, and [`Index::catch_up`] synchronises it with the depot. An unusable file is deleted and rebuilt. The index
//! holds each pack's header, so that decrypting a frame takes one read.
//!
//! ```text
//!   objects   hint (6) · pack number (4) · ordinal (4)  → kind
//!   frames    pack number · first ordinal               → frame number, offset, lengths, objects
//!   packs     pack id                                   → pack number, size, header
//! ```
//!
//! Hints are short: several objects may share one, so every answer is a list of candidates, and the reader checks the
//! full id.

pub(crate) mod catch_up;
mod directories;
pub(crate) mod on_demand;
mod tables;
#[cfg(test)]
mod tests;

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

pub use catch_up::CaughtUp;
use redb::backends::InMemoryBackend;
use redb::{
    Database, DatabaseError, ReadOnlyDatabase, ReadOnlyTable, ReadableDatabase, ReadableTable as _, StorageError,
    TableError, WriteTransaction,
};
use strongroom_core::error::Code;
use strongroom_core::frame::ObjectKind;
use strongroom_core::id::{ObjectId, PackId};
use strongroom_core::limits::PART_PLACES_MAX;
use strongroom_core::pack::{Directory, PackError, PackHeader, SealedPack};
use tables::{FRAMES, META, NUMBERS, OBJECTS, PACKS, object_key};

use crate::backend::{BackendError, RepositoryReader, StoredPack};

const VERSION: u64 = 1;
/// Memory for redb's own cache.
const CACHE_BYTES: usize = 16 << 20;

/// The index can't be used.
#[derive(Debug, thiserror::Error)]
pub enum IndexError {
    /// Another process has the index open.
    #[error("another process uses the depot's index {}", path.display())]
    Busy {
        /// The index file.
        path: PathBuf,
    },
    /// The file is not an index of this version, and can be deleted.
    #[error("the depot's index is unusable and must be rebuilt")]
    Unusable,
    /// The database failed.
    #[error("the depot's index failed")]
    Database(#[source] Box<redb::Error>),
    /// The unusable file can't be removed.
    #[error("the depot's index {} can't be removed", path.display())]
    Remove {
        /// The index file.
        path: PathBuf,
        /// The operating system's error.
        #[source]
        source: std::io::Error,
    },
    /// The pack numbers are exhausted.
    #[error("the depot's index can't hold more packs")]
    Full,
    /// The depot can't be read.
    #[error(transparent)]
    Backend(#[from] BackendError),
    /// A pack's header in the index can't be parsed.
    #[error(transparent)]
    Pack(#[from] PackError),
}

impl IndexError {
    /// The stable code of the error.
    pub const fn code(&self) -> Code {
        match self {
            Self::Busy { .. } => Code::Busy,
            Self::Unusable | Self::Full => Code::Internal,
            Self::Database(_) | Self::Remove { .. } => Code::VolumeFailed,
            Self::Backend(error) => error.code(),
            Self::Pack(error) => error.code(),
        }
    }

    fn database(error: impl Into<redb::Error>) -> Self {
        Self::Database(Box::new(error.into()))
    }
}

/// A candidate location of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Location {
    /// The pack.
    pub pack: PackId,
    /// The frame's number in the pack.
    pub frame: u32,
    /// The object's slot in the frame.
    pub slot: u32,
    /// The form of the object.
    pub kind: ObjectKind,
    /// The frame's offset in the file.
    pub offset: u64,
    /// The frame's length in the file.
    pub sealed_len: u32,
}

/// A depot's index. Usable from several threads.
pub struct Index<D: ?Sized = Database> {
    /// Kept open until the next commit, because opening them costs more than a lookup.
    lookup: Mutex<Option<Arc<LookupTables>>>,
    database: D,
}

/// The tables that locate an object, as of one moment.
struct LookupTables {
    objects: ReadOnlyTable<&'static [u8; 14], u8>,
    frames: ReadOnlyTable<(u32, u32), (u32, u64, u32)>,
    numbers: ReadOnlyTable<u32, &'static [u8; 16]>,
}

impl LookupTables {
    fn open(database: &(impl ReadableDatabase + ?Sized)) -> Result<Self, IndexError> {
        let read = database.begin_read().map_err(IndexError::database)?;
        Ok(Self {
            objects: read.open_table(OBJECTS).map_err(IndexError::database)?,
            frames: read.open_table(FRAMES).map_err(IndexError::database)?,
            numbers: read.open_table(NUMBERS).map_err(IndexError::database)?,
        })
    }
}

/// An index for lookups, whether writable or not.
pub type AnyIndex = Index<dyn ReadableDatabase + Send + Sync>;

impl Index<ReadOnlyDatabase> {
    /// Opens an existing index read-only, which several processes can do at once. If that fails, [`Index::open`]
    /// reports why or creates one.
    pub fn look(path: &Path) -> Option<Self> {
        let database = Database::builder().set_cache_size(CACHE_BYTES).open_read_only(path).ok()?;
        let index = Self { lookup: Mutex::default(), database };
        matches!(index.version(), Ok(Some(VERSION))).then_some(index)
    }

    /// Opens the index read-only if it lists exactly the stored packs.
    pub fn look_if_current(path: &Path, backend: &dyn RepositoryReader) -> Result<Option<Self>, IndexError> {
        // An open reader blocks writers, so list the store first.
        let stored = backend.list_packs()?.items;
        let Some(index) = Self::look(path) else { return Ok(None) };
        Ok(index.difference(stored)?.is_empty().then_some(index))
    }
}

impl Index {
    /// Opens or creates the index at a path. Replaces an unusable file.
    pub fn open(path: &Path) -> Result<Self, IndexError> {
        let mut builder = Database::builder();
        builder.set_cache_size(CACHE_BYTES);
        let open = || {
            let database = builder.create(path).map_err(|error| unusable_or_failed(error, path))?;
            Self::new(database)
        };
        match open() {
            Err(IndexError::Unusable) => {
                Self::discard(path)?;
                open()
            }
            opened => opened,
        }
    }

    /// Deletes the index file after [`IndexError::Unusable`], so that it is rebuilt.
    pub fn discard(path: &Path) -> Result<(), IndexError> {
        std::fs::remove_file(path).map_err(|source| IndexError::Remove { path: path.into(), source })
    }

    /// An index that is gone when it is dropped, for a single command and for tests.
    pub fn in_memory() -> Result<Self, IndexError> {
        let database = Database::builder().create_with_backend(InMemoryBackend::new());
        Self::new(database.map_err(IndexError::database)?)
    }

    fn new(database: Database) -> Result<Self, IndexError> {
        let index = Self { lookup: Mutex::default(), database };
        match index.version()? {
            Some(VERSION) => return Ok(index),
            Some(_) => return Err(IndexError::Unusable),
            None => {}
        }
        let write = index.database.begin_write().map_err(IndexError::database)?;
        write.open_table(PACKS).map_err(IndexError::database)?;
        write.open_table(NUMBERS).map_err(IndexError::database)?;
        write.open_table(FRAMES).map_err(IndexError::database)?;
        write.open_table(OBJECTS).map_err(IndexError::database)?;
        let mut meta = write.open_table(META).map_err(IndexError::database)?;
        meta.insert("version", VERSION).map_err(IndexError::database)?;
        drop(meta);
        write.commit().map_err(IndexError::database)?;
        Ok(index)
    }

    /// Adds a pack that has just been stored.
    pub fn add(&self, pack: &SealedPack) -> Result<(), IndexError> {
        self.add_directory(&pack.header, pack.bytes, &pack.directory)
    }

    /// Adds a pack from its header and directory, unless it is already indexed.
    pub fn add_directory(&self, header: &PackHeader, bytes: u64, directory: &Directory) -> Result<(), IndexError> {
        let write = self.database.begin_write().map_err(IndexError::database)?;
        tables::insert(&write, header, bytes, directory)?;
        self.commit(write)
    }

    /// Commits a change, and makes it visible to lookups.
    fn commit(&self, write: WriteTransaction) -> Result<(), IndexError> {
        let committed = write.commit().map_err(IndexError::database);
        *self.lookup.lock().unwrap_or_else(PoisonError::into_inner) = None;
        committed
    }
}

impl<D: ReadableDatabase + ?Sized> Index<D> {
    fn lookup(&self) -> Result<Arc<LookupTables>, IndexError> {
        let mut open = self.lookup.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(tables) = &*open {
            return Ok(Arc::clone(tables));
        }
        Ok(Arc::clone(open.insert(Arc::new(LookupTables::open(&self.database)?))))
    }

    /// The version that the file states; none if it is empty.
    fn version(&self) -> Result<Option<u64>, IndexError> {
        let read = self.database.begin_read().map_err(IndexError::database)?;
        let meta = match read.open_table(META) {
            Ok(meta) => meta,
            Err(TableError::TableDoesNotExist(_)) => return Ok(None),
            Err(_) => return Err(IndexError::Unusable),
        };
        let version = meta.get("version").map_err(IndexError::database)?.ok_or(IndexError::Unusable)?;
        Ok(Some(version.value()))
    }

    /// The packs that the index knows, ascending.
    pub fn packs(&self) -> Result<Vec<StoredPack>, IndexError> {
        let read = self.database.begin_read().map_err(IndexError::database)?;
        let packs = read.open_table(PACKS).map_err(IndexError::database)?;
        let mut known = Vec::new();
        for entry in packs.iter().map_err(IndexError::database)? {
            let (pack, value) = entry.map_err(IndexError::database)?;
            known.push(StoredPack { pack: PackId(*pack.value()), bytes: value.value().1 });
        }
        Ok(known)
    }

    /// A pack's header.
    pub fn header(&self, pack: PackId) -> Result<Option<PackHeader>, IndexError> {
        let read = self.database.begin_read().map_err(IndexError::database)?;
        let packs = read.open_table(PACKS).map_err(IndexError::database)?;
        let found = packs.get(&pack.0).map_err(IndexError::database)?;
        Ok(found.map(|value| PackHeader::parse(value.value().2)).transpose()?)
    }

    /// The candidate locations of an object in the wanted packs, newest first; at most [`PART_PLACES_MAX`]. Omits kinds
    /// that don't match the id.
    pub fn locate(&self, id: &ObjectId, is_wanted: &dyn Fn(PackId) -> bool) -> Result<Vec<Location>, IndexError> {
        let hint = id.hint();
        let lookup = self.lookup()?;
        let LookupTables { objects, frames, numbers } = &*lookup;
        let (first, last) = (object_key(hint, 0, 0), object_key(hint, u32::MAX, u32::MAX));
        let mut found = Vec::new();
        for entry in objects.range::<&[u8; 14]>(&first..=&last).map_err(IndexError::database)?.rev() {
            let (key, kind) = entry.map_err(IndexError::database)?;
            let (number, ordinal) = tables::split_key(key.value());
            let kind = ObjectKind::from_byte(kind.value()).map_err(|_| IndexError::Unusable)?;
            let pack = numbers.get(number).map_err(IndexError::database)?.ok_or(IndexError::Unusable)?;
            let pack = PackId(*pack.value());
            if !kind.fits(id) || !is_wanted(pack) {
                continue;
            }
            if found.len() == PART_PLACES_MAX {
                break;
            }
            let frame = frames.range((number, 0)..=(number, ordinal)).map_err(IndexError::database)?.next_back();
            let (frame_key, frame) = frame.ok_or(IndexError::Unusable)?.map_err(IndexError::database)?;
            let (frame, offset, sealed_len) = frame.value();
            let slot = ordinal - frame_key.value().1;
            found.push(Location { pack, frame, slot, kind, offset, sealed_len });
        }
        Ok(found)
    }
}

/// A corrupt file may be deleted, but one that is temporarily unreadable must be kept.
fn unusable_or_failed(error: DatabaseError, path: &Path) -> IndexError {
    match error {
        DatabaseError::DatabaseAlreadyOpen => IndexError::Busy { path: path.into() },
        DatabaseError::Storage(StorageError::Io(source))
            if !matches!(source.kind(), ErrorKind::InvalidData | ErrorKind::UnexpectedEof) =>
        {
            IndexError::database(StorageError::Io(source))
        }
        _ => IndexError::Unusable,
    }
}
