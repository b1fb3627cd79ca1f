//! Stores the cluster state on disk, as key-value rows in one `redb` database file that is modified in place.
//!
//! The state machine collects changed rows in memory, and a *flush* writes them here. Each flush is one transaction
//! with a two-phase commit. A crash leaves the state of either the previous flush or this one, and needs no repair.
//!
//! `redb` does its I/O through the `Disk` trait, so simulation tests use the same engine. Each state file has a
//! generation number, and the Raft log records which generation is current.
//!
//! All reads share one `redb` read transaction. Each flush replaces it, because a read transaction that outlived many
//! flushes would make the file grow without bound.
//!
//! **A corrupt file** always results in an error, which `redb` alone does not guarantee:
//!
//! - `redb` may panic. The panic is converted into an error.
//! - It may return wrong data. Each row therefore has a checksum, and is never returned if the checksum does not match.
//! - It may omit rows. An incremental integrity scan detects that.
//!
//! Earlier builds wrote no checksums. Their files are recognised by the table name, and are not reported as corrupt.
//!
//! **A full disk** fails only the flush, which can be retried later. `redb` rejects all calls after an I/O error, so
//! the store reopens the file, which still holds the last successful flush. Concurrent reads wait until it is open.

mod backend;
mod panic_guard;
mod building;
pub(crate) mod copy;
mod count;
mod page;
#[cfg(test)]
mod tests;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard};

use redb::{Builder, Database, Durability, ReadOnlyTable, ReadableDatabase, StorageError, TableDefinition, TableError};
use strongroom_platform::disk::{Disk, DiskError, DiskUpdate};

use crate::state::{Base, Layer, RawRows, Unreadable};
use backend::DiskBackend;
pub use building::StateBuilder;
pub use copy::copy;
use count::Count;
pub use count::Counted;
use page::{Budget, rows_in};
pub(crate) use panic_guard::with_panic_callback;
pub use panic_guard::{DatabasePanic, Panic, judge_panic};
use panic_guard::{Guarded, catch_panic};

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::{DatabasePanic as Contradiction, StateBuilder as Building};

/// The directory of the state's files.
pub const DIR: &str = "state";
/// All state rows. Each key starts with the tag of its table. Each value is followed by a CRC-32C over the key and the
/// value.
const ROWS: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("sealed rows");
/// The table in which earlier builds stored the rows, without checksums.
const EARLIER_ROWS: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("rows");
/// Size of a row's checksum.
const CHECKSUM_BYTES: usize = 4;
/// Size of the `redb` page cache.
const CACHE_BYTES: usize = 64 * 1024 * 1024;

/// An error of the state store.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// A disk operation failed.
    #[error("failed to access the state file")]
    Disk(#[source] DiskError),
    /// The disk has no space for a flush. The state is unchanged, and the flush may be retried.
    #[error("the disk has no space for the state")]
    NoSpace,
    /// `redb` returned an error: the file is corrupt, or a disk operation failed.
    #[error("the state's database failed")]
    Engine(#[source] Box<redb::Error>),
    /// The file is intact but has an unsupported format.
    #[error("the state has a format that this build does not support")]
    OtherForm(#[source] EarlierBuild),
    /// The file is corrupt and made `redb` panic.
    #[error(transparent)]
    Contradictory(#[from] DatabasePanic),
}

impl StoreError {
    /// Whether the error means that the file is corrupt.
    fn is_corruption(&self) -> bool {
        match self {
            Self::Contradictory(_) => true,
            Self::Engine(error) => matches!(**error, redb::Error::Corrupted(_)),
            Self::Disk(_) | Self::NoSpace | Self::OtherForm(_) => false,
        }
    }
}

/// The file was written by an earlier build, without checksums.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("an earlier build wrote it")]
pub struct EarlierBuild;

impl From<DiskError> for StoreError {
    fn from(error: DiskError) -> Self {
        Self::Disk(error)
    }
}

impl<E: Into<redb::Error>> From<EngineError<E>> for StoreError {
    fn from(error: EngineError<E>) -> Self {
        Self::Engine(Box::new(error.0.into()))
    }
}

/// Classifies a `redb` error. If it contains an I/O error, which `redb` does not expose through `source()`, returns the
/// result of `judge` for that I/O error. Returns `Some(true)` if it reports an earlier I/O failure, or a file from
/// another `redb` version. Returns `None` for any other error.
pub fn is_refused(
    error: &(dyn std::error::Error + 'static),
    judge: impl FnOnce(&std::io::Error) -> bool,
) -> Option<bool> {
    let boxed = error.downcast_ref::<Box<redb::Error>>().map(AsRef::as_ref);
    match (boxed.or_else(|| error.downcast_ref::<redb::Error>()), error.downcast_ref::<StorageError>()) {
        (Some(redb::Error::Io(io)), _) | (_, Some(StorageError::Io(io))) => Some(judge(io)),
        // A file from another version of `redb` is not corrupt.
        (Some(redb::Error::PreviousIo | redb::Error::UpgradeRequired(_)), _) | (_, Some(StorageError::PreviousIo)) => {
            Some(true)
        }
        _ => None,
    }
}

/// Wraps any of the `redb` error types.
struct EngineError<E>(E);

/// Converts the error of a `redb` result into a `StoreError`.
fn engine<T, E: Into<redb::Error>>(result: Result<T, E>) -> Result<T, StoreError> {
    Ok(result.map_err(EngineError)?)
}

/// The path of the state file with this generation number.
pub fn path(generation: u64) -> String {
    format!("{DIR}/{generation:016x}.redb")
}

/// Returns the generation numbers of the state files on a disk, in ascending order.
pub fn generations(disk: &dyn Disk) -> Result<Vec<u64>, DiskError> {
    let number = |name: &str| u64::from_str_radix(name.strip_suffix(".redb")?, 16).ok();
    Ok(disk.list(DIR)?.iter().filter_map(|entry| number(&entry.name)).collect())
}

/// The temporary path at which a state file is built before it gets its generation number.
pub fn staged_path(name: &str) -> String {
    format!("{DIR}/{name}.staged")
}

/// Removes a file from the state directory, if it exists.
pub fn discard(disk: &Arc<dyn Disk>, path: &str) -> Result<(), DiskError> {
    match disk.remove(path) {
        Ok(()) | Err(DiskError::NotFound { .. }) => Ok(()),
        Err(error) => Err(error),
    }
}

/// An open state store.
pub struct Store {
    file: Arc<dyn DiskUpdate>,
    open: RwLock<Open>,
    /// The integrity scan's progress. The mutex is held during each scan step and each write, including any reopening
    /// of the database after a failed write.
    changing: Mutex<Count>,
}

/// The open database, and a read transaction that sees the last flush.
#[derive(Clone)]
struct Open {
    database: Arc<Guarded<Database>>,
    view: Arc<Guarded<View>>,
    is_disk_full: Arc<AtomicBool>,
}

type View = ReadOnlyTable<&'static [u8], &'static [u8]>;

impl Open {
    fn on(file: &Arc<dyn DiskUpdate>, rows: Option<&Layer>) -> Result<Self, StoreError> {
        let (backend, is_disk_full) = DiskBackend::new(Arc::clone(file));
        let opened = catch_panic(|| Builder::new().set_cache_size(CACHE_BYTES).create_with_backend(backend))?;
        let database = Arc::new(Guarded::new(engine(opened)?));
        if let Some(rows) = rows {
            write(&database, rows, &mut Count::default())?;
        }
        let view = view(&database)?;
        Ok(Self { database, view, is_disk_full })
    }

    /// Replaces the shared read transaction with a new one, which sees the database's current contents.
    fn renewed(self) -> Result<Self, StoreError> {
        Ok(Self { view: view(&self.database)?, ..self })
    }
}

impl Store {
    /// Durably creates a state file with these rows at `path`, which must not exist.
    pub fn create(disk: &Arc<dyn Disk>, path: &str, rows: &Layer) -> Result<(), StoreError> {
        StateBuilder::begin(disk, staged_path("new"), rows)?.finish(path)
    }

    /// Opens an existing state file.
    pub fn open(disk: &dyn Disk, path: &str) -> Result<Self, StoreError> {
        Self::open_with(disk, path, None)
    }

    fn open_with(disk: &dyn Disk, path: &str, rows: Option<&Layer>) -> Result<Self, StoreError> {
        let file: Arc<dyn DiskUpdate> = Arc::from(disk.open_update(path)?);
        let open = RwLock::new(Open::on(&file, rows)?);
        Ok(Self { file, open, changing: Mutex::default() })
    }

    /// Writes a layer of changed rows to the file atomically. May be retried after [`StoreError::NoSpace`].
    pub fn flush(&self, layer: &Layer) -> Result<(), StoreError> {
        let mut count = self.lock_changes();
        let open = self.current().clone();
        let mut changed = count.clone();
        match write(&open.database, layer, &mut changed) {
            Ok(()) => {
                self.renew(open.renewed()?);
                *count = changed;
                Ok(())
            }
            Err(_) if open.is_disk_full.load(Ordering::Acquire) => {
                self.renew(Open::on(&self.file, None)?);
                Err(StoreError::NoSpace)
            }
            Err(error) => Err(error),
        }
    }

    fn lock_changes(&self) -> MutexGuard<'_, Count> {
        self.changing.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn current(&self) -> RwLockReadGuard<'_, Open> {
        self.open.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn view(&self) -> Arc<Guarded<View>> {
        Arc::clone(&self.current().view)
    }

    fn renew(&self, open: Open) {
        *self.open.write().unwrap_or_else(PoisonError::into_inner) = open;
    }

    /// Runs `look` in the shared read transaction, which sees the last flush.
    fn try_read<T>(
        &self,
        look: impl FnOnce(&View) -> Result<T, StorageError>,
    ) -> Result<Result<T, StorageError>, Unreadable> {
        let view = self.view();
        let looked = catch_panic(|| look(&view));
        view.mark_corrupt_if(matches!(looked, Err(_) | Ok(Err(StorageError::Corrupted(_)))));
        looked.map_err(unreadable)
    }

    /// Runs a read, and retries it once if the database was being reopened.
    fn look<T>(&self, look: impl Fn(&View) -> Result<T, StorageError>) -> Result<T, Unreadable> {
        match self.try_read(&look)? {
            Err(StorageError::PreviousIo) => {
                drop(self.lock_changes());
                self.try_read(&look)?.map_err(unreadable)
            }
            looked => looked.map_err(unreadable),
        }
    }
}

impl Base for Store {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Unreadable> {
        self.look(|view| value_in(view, key))
    }

    fn scan(&self, prefix: &[u8], from: &[u8], limit: usize) -> Result<RawRows, Unreadable> {
        Ok(self.look(|view| rows_in(view, prefix, from, Budget { rows: limit, bytes: usize::MAX }))?.rows)
    }
}

fn value_in(view: &View, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
    let Some(value) = view.get(key)? else { return Ok(None) };
    Ok(Some(verified(key, value.value())?.to_vec()))
}

/// Returns a value with its checksum appended, as it is stored.
fn checksummed(key: &[u8], value: &[u8]) -> Vec<u8> {
    let mut checksummed = Vec::with_capacity(value.len() + CHECKSUM_BYTES);
    checksummed.extend_from_slice(value);
    checksummed.extend_from_slice(&checksum(key, value).to_be_bytes());
    checksummed
}

/// Verifies a stored value's checksum and returns the value without it.
fn verified<'a>(key: &[u8], checksummed: &'a [u8]) -> Result<&'a [u8], StorageError> {
    let parts = checksummed.split_last_chunk::<CHECKSUM_BYTES>();
    let whole = parts.filter(|(value, sum)| checksum(key, value) == u32::from_be_bytes(**sum));
    whole.map(|(value, _)| value).ok_or_else(|| StorageError::Corrupted("a row is corrupt".to_owned()))
}

fn checksum(key: &[u8], value: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(key), value)
}

/// Writes changed rows in one transaction. If the integrity scan has already passed a changed row, the scan's digest in
/// `count` is updated too.
fn write(database: &Guarded<Database>, layer: &Layer, count: &mut Count) -> Result<(), StoreError> {
    guarded_call(database, || {
        let mut transaction = engine(database.begin_write())?;
        engine(transaction.set_durability(Durability::Immediate))?;
        transaction.set_two_phase_commit(true);
        transaction.set_quick_repair(true);
        {
            let mut table = engine(transaction.open_table(ROWS))?;
            for (key, value) in layer.iter() {
                let old = match value {
                    Some(value) => engine(table.insert(key, checksummed(key, value).as_slice()))?,
                    None => engine(table.remove(key))?,
                };
                if count.has(key) {
                    match old.as_ref().map(|old| verified(key, old.value())).transpose() {
                        Ok(old) => count.change(key, old, value),
                        // The old value became corrupt after the integrity scan read it, so it can't be removed from
                        // the scan's digest. Restart the scan.
                        Err(_) => *count = Count::default(),
                    }
                }
            }
        }
        engine(transaction.commit())
    })
}

/// Calls `redb`, and converts a panic into an error. Marks the database as corrupt if the error indicates corruption.
fn guarded_call<T>(
    database: &Guarded<Database>,
    call: impl FnOnce() -> Result<T, StoreError>,
) -> Result<T, StoreError> {
    let answer = catch_panic(call).unwrap_or_else(|contradiction| Err(contradiction.into()));
    answer.inspect_err(|error| database.mark_corrupt_if(error.is_corruption()))
}

fn view(database: &Guarded<Database>) -> Result<Arc<Guarded<View>>, StoreError> {
    guarded_call(database, || {
        let transaction = engine(database.begin_read())?;
        match transaction.open_table(ROWS) {
            Err(TableError::TableDoesNotExist(_)) if transaction.open_table(EARLIER_ROWS).is_ok() => {
                Err(StoreError::OtherForm(EarlierBuild))
            }
            opened => Ok(Arc::new(database.beside(engine(opened)?))),
        }
    })
}

fn unreadable(error: impl std::error::Error + Send + Sync + 'static) -> Unreadable {
    Unreadable::Base(Box::new(error))
}
