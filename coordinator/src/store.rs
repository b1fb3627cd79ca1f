//! The state's database: rows below the overlay, in one file that is changed in place.
//!
//! Owns the use of `redb`, over the disk seam, so that the same engine runs in simulation. One flush is one transaction
//! in two phases; a crash leaves the state as of the last flush or as of this one, and opening needs no repair. The file
//! is trusted for what its checksums hold; whether it is the right one is for the log to say, which names its generation.
//!
//! Reads go through one view that is renewed by each flush: a view that outlived many would make the file grow without
//! end.
//!
//! **A damaged file** is an error, however the engine takes it: it panics on some, and on others it reads what was never
//! written. So each value has a checksum over its row, and no row is given out that is not as it was written. Rows that
//! are gone altogether are found by counting them, a few at a time. A file that an earlier build wrote is whole, and is
//! told apart by the name of its table.
//!
//! **A full disk** fails a flush and nothing else. The engine takes no more calls after an error of its file, so it is
//! opened anew on the same file, which stands where the last flush left it; the layer can be flushed again later. A read
//! that meets the engine in between waits for that.

mod backend;
mod borne;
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
pub(crate) use borne::with_will;
pub use borne::{Contradiction, Panic, judge_panic};
use borne::{Kept, bear};
pub use building::Building;
pub use copy::copy;
use count::Count;
pub use count::Counted;
use page::{Room, rows_in};

/// The folder of the state's files.
pub const DIR: &str = "state";
/// All rows, under their tagged keys. Behind each value is a CRC-32C over key and value.
const ROWS: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("sealed rows");
/// Where earlier builds had them, without checksums.
const EARLIER_ROWS: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("rows");
/// Bytes of a checksum.
const CHECKSUM_BYTES: usize = 4;
/// Memory that the engine may use for pages.
const CACHE_BYTES: usize = 64 * 1024 * 1024;

/// Why the database can't be used.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The disk refused.
    #[error("failed to access the state file")]
    Disk(#[source] DiskError),
    /// The disk has no space for a flush. The state is as it was before, and the flush may be tried again.
    #[error("the disk has no space for the state")]
    NoSpace,
    /// The engine refused: the file is damaged, or the disk failed below it.
    #[error("the state's database failed")]
    Engine(#[source] Box<redb::Error>),
    /// The file is whole, and has another form.
    #[error("the state has a format that this build does not support")]
    OtherForm(#[source] EarlierBuild),
    /// The file is damaged, and the engine panicked on it.
    #[error(transparent)]
    Contradictory(#[from] Contradiction),
}

impl StoreError {
    /// Whether it tells that the file is damaged.
    fn tells_damage(&self) -> bool {
        match self {
            Self::Contradictory(_) => true,
            Self::Engine(error) => matches!(**error, redb::Error::Corrupted(_)),
            Self::Disk(_) | Self::NoSpace | Self::OtherForm(_) => false,
        }
    }
}

/// The file is that of an earlier build, which had no checksums.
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

/// What is to be thought of what the operating system said below an error of the engine, if the error is one of those that
/// the engine makes of it: the engine's errors have no sources. One that only remembers a refusal was refused.
pub fn is_refused(
    error: &(dyn std::error::Error + 'static),
    judge: impl FnOnce(&std::io::Error) -> bool,
) -> Option<bool> {
    let boxed = error.downcast_ref::<Box<redb::Error>>().map(AsRef::as_ref);
    match (boxed.or_else(|| error.downcast_ref::<redb::Error>()), error.downcast_ref::<StorageError>()) {
        (Some(redb::Error::Io(io)), _) | (_, Some(StorageError::Io(io))) => Some(judge(io)),
        // A file of another version of the engine is whole.
        (Some(redb::Error::PreviousIo | redb::Error::UpgradeRequired(_)), _) | (_, Some(StorageError::PreviousIo)) => {
            Some(true)
        }
        _ => None,
    }
}

/// An error of the engine, of whichever of its many types.
struct EngineError<E>(E);

/// Turns a result of the engine into ours.
fn engine<T, E: Into<redb::Error>>(result: Result<T, E>) -> Result<T, StoreError> {
    Ok(result.map_err(EngineError)?)
}

/// The path of a generation of the state.
pub fn path(generation: u64) -> String {
    format!("{DIR}/{generation:016x}.redb")
}

/// The generations of the state that lie in a folder, ascending.
pub fn generations(disk: &dyn Disk) -> Result<Vec<u64>, DiskError> {
    let number = |name: &str| u64::from_str_radix(name.strip_suffix(".redb")?, 16).ok();
    Ok(disk.list(DIR)?.iter().filter_map(|entry| number(&entry.name)).collect())
}

/// Where a state is staged before it gets its generation.
pub fn staged_path(name: &str) -> String {
    format!("{DIR}/{name}.staged")
}

/// Removes a file of the state's folder that may be gone already.
pub fn discard(disk: &Arc<dyn Disk>, path: &str) -> Result<(), DiskError> {
    match disk.remove(path) {
        Ok(()) | Err(DiskError::NotFound { .. }) => Ok(()),
        Err(error) => Err(error),
    }
}

/// An open state.
pub struct Store {
    file: Arc<dyn DiskUpdate>,
    open: RwLock<Open>,
    /// Held while the file is changed, until the engine can be asked again, and while rows are counted.
    changing: Mutex<Count>,
}

/// The engine on its file, and the view of what was flushed last.
#[derive(Clone)]
struct Open {
    database: Arc<Kept<Database>>,
    view: Arc<Kept<View>>,
    has_run_full: Arc<AtomicBool>,
}

type View = ReadOnlyTable<&'static [u8], &'static [u8]>;

impl Open {
    fn on(file: &Arc<dyn DiskUpdate>, rows: Option<&Layer>) -> Result<Self, StoreError> {
        let (backend, has_run_full) = DiskBackend::new(Arc::clone(file));
        let opened = bear(|| Builder::new().set_cache_size(CACHE_BYTES).create_with_backend(backend))?;
        let database = Arc::new(Kept::new(engine(opened)?));
        if let Some(rows) = rows {
            write(&database, rows, &mut Count::default())?;
        }
        let view = view(&database)?;
        Ok(Self { database, view, has_run_full })
    }

    /// The same, with a view of what is there now.
    fn renewed(self) -> Result<Self, StoreError> {
        Ok(Self { view: view(&self.database)?, ..self })
    }
}

impl Store {
    /// Makes a state of these rows, durably, under a name that is free.
    pub fn create(disk: &Arc<dyn Disk>, path: &str, rows: &Layer) -> Result<(), StoreError> {
        Building::begin(disk, staged_path("new"), rows)?.finish(path)
    }

    /// Opens a state that is there.
    pub fn open(disk: &dyn Disk, path: &str) -> Result<Self, StoreError> {
        Self::open_with(disk, path, None)
    }

    fn open_with(disk: &dyn Disk, path: &str, rows: Option<&Layer>) -> Result<Self, StoreError> {
        let file: Arc<dyn DiskUpdate> = Arc::from(disk.open_update(path)?);
        let open = RwLock::new(Open::on(&file, rows)?);
        Ok(Self { file, open, changing: Mutex::default() })
    }

    /// Puts a layer into the file, whole or not at all. After [`StoreError::NoSpace`] it may be tried again.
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
            Err(_) if open.has_run_full.load(Ordering::Acquire) => {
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

    fn view(&self) -> Arc<Kept<View>> {
        Arc::clone(&self.current().view)
    }

    fn renew(&self, open: Open) {
        *self.open.write().unwrap_or_else(PoisonError::into_inner) = open;
    }

    /// Looks at the rows as they were flushed last.
    fn ask<T>(
        &self,
        look: impl FnOnce(&View) -> Result<T, StorageError>,
    ) -> Result<Result<T, StorageError>, Unreadable> {
        let view = self.view();
        let looked = bear(|| look(&view));
        view.doubt_if(matches!(looked, Err(_) | Ok(Err(StorageError::Corrupted(_)))));
        looked.map_err(unreadable)
    }

    /// The same, and once more if the engine was given up meanwhile.
    fn look<T>(&self, look: impl Fn(&View) -> Result<T, StorageError>) -> Result<T, Unreadable> {
        match self.ask(&look)? {
            Err(StorageError::PreviousIo) => {
                drop(self.lock_changes());
                self.ask(&look)?.map_err(unreadable)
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
        Ok(self.look(|view| rows_in(view, prefix, from, Room { rows: limit, bytes: usize::MAX }))?.rows)
    }
}

fn value_in(view: &View, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
    let Some(value) = view.get(key)? else { return Ok(None) };
    Ok(Some(unsealed(key, value.value())?.to_vec()))
}

/// A value as it lies in the file.
fn sealed(key: &[u8], value: &[u8]) -> Vec<u8> {
    let mut sealed = Vec::with_capacity(value.len() + CHECKSUM_BYTES);
    sealed.extend_from_slice(value);
    sealed.extend_from_slice(&checksum(key, value).to_be_bytes());
    sealed
}

/// A value as it was written, or that it is not.
fn unsealed<'a>(key: &[u8], sealed: &'a [u8]) -> Result<&'a [u8], StorageError> {
    let parts = sealed.split_last_chunk::<CHECKSUM_BYTES>();
    let whole = parts.filter(|(value, sum)| checksum(key, value) == u32::from_be_bytes(**sum));
    whole.map(|(value, _)| value).ok_or_else(|| StorageError::Corrupted("a row is corrupt".to_owned()))
}

fn checksum(key: &[u8], value: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(key), value)
}

/// Writes a layer in one transaction. What it changes in rows that are counted already, it changes in the count.
fn write(database: &Kept<Database>, layer: &Layer, count: &mut Count) -> Result<(), StoreError> {
    bear_on(database, || {
        let mut transaction = engine(database.begin_write())?;
        engine(transaction.set_durability(Durability::Immediate))?;
        transaction.set_two_phase_commit(true);
        transaction.set_quick_repair(true);
        {
            let mut table = engine(transaction.open_table(ROWS))?;
            for (key, value) in layer.iter() {
                let old = match value {
                    Some(value) => engine(table.insert(key, sealed(key, value).as_slice()))?,
                    None => engine(table.remove(key))?,
                };
                if count.has(key) {
                    match old.as_ref().map(|old| unsealed(key, old.value())).transpose() {
                        Ok(old) => count.change(key, old, value),
                        // It rotted since it was counted, and is gone now: what is there instead is for a new count.
                        Err(_) => *count = Count::default(),
                    }
                }
            }
        }
        engine(transaction.commit())
    })
}

/// Asks an engine for something, and notes it if the answer tells that its file is damaged.
fn bear_on<T>(database: &Kept<Database>, ask: impl FnOnce() -> Result<T, StoreError>) -> Result<T, StoreError> {
    let answer = bear(ask).unwrap_or_else(|contradiction| Err(contradiction.into()));
    answer.inspect_err(|error| database.doubt_if(error.tells_damage()))
}

fn view(database: &Kept<Database>) -> Result<Arc<Kept<View>>, StoreError> {
    bear_on(database, || {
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
